use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

/// The identity of a message: a UUID, the same on every attempt, never used again. Receivers use it as their
/// idempotency key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct MessageId(pub Uuid);

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A message as its producer wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub id: MessageId,
    pub topic: Arc<str>,
    pub key: Option<String>,
    pub payload: Payload,
    /// Sorted by name.
    pub headers: Vec<(String, String)>,
    /// Milliseconds since the epoch, on the database's clock.
    pub created_at_ms: u64,
}

/// The payload as the claim found it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The bytes that the producer wrote, unchanged.
    Bytes(Vec<u8>),
    /// The payload is larger than the store's limit: it stayed in the database, and only its length was read.
    TooLarge { bytes: u64 },
}

impl Payload {
    /// Stands for the payload of a message whose headers stayed in the database. No real payload of 0 bytes is too large.
    pub const HEADERS_TOO_LARGE: Payload = Payload::TooLarge { bytes: 0 };

    /// The bytes; empty if they stayed in the database.
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Payload::Bytes(bytes) => bytes,
            Payload::TooLarge { .. } => &[],
        }
    }
}
