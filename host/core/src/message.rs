//! A message as the relay reads it from the outbox.

use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

use crate::{LARGE_HEADERS_BYTES, binary};

/// A message's UUID. It is the same in every attempt and is never reused, so receivers can use it
/// as an idempotency key.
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

impl Message {
    /// Returns the value of the header with exactly this name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns the size of the payload, the key and the headers together.
    pub fn bytes(&self) -> usize {
        let key = self.key.as_ref().map_or(0, String::len);
        self.payload.as_bytes().len() + key + self.headers_bytes()
    }

    /// Returns whether its claim may have left out other messages. See [`LARGE_HEADERS_BYTES`].
    pub fn has_large_headers(&self) -> bool {
        self.payload == Payload::HEADERS_TOO_LARGE
            || self.headers_bytes() as u64 > LARGE_HEADERS_BYTES
    }

    fn headers_bytes(&self) -> usize {
        self.headers.iter().map(|(name, value)| name.len() + value.len()).sum()
    }

    /// Turns the payload from its stored form into the bytes that were published, and applies
    /// `payload_max` to those.
    pub fn decode_payload(&mut self, payload_bytes_max: u64) {
        let is_binary = self.headers.iter().any(|(name, _)| name == binary::CONTENT_TYPE_HEADER);
        if is_binary {
            match &mut self.payload {
                Payload::Bytes(stored) => *stored = binary::decode(std::mem::take(stored)),
                // At least 1, because 0 stands for `HEADERS_TOO_LARGE`.
                Payload::TooLarge { bytes } => *bytes = binary::estimated_bytes(*bytes).max(1),
            }
        }
        let bytes = self.payload.as_bytes().len() as u64;
        if bytes > payload_bytes_max {
            self.payload = Payload::TooLarge { bytes };
        }
    }
}

/// The payload of a claimed message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The bytes that the producer wrote, unchanged.
    Bytes(Vec<u8>),
    /// The payload exceeds `payload_max`, so only its length was read.
    TooLarge { bytes: u64 },
}

impl Payload {
    /// Marks a message whose headers were too large to read. It is unambiguous, since an empty
    /// payload is never too large.
    pub const HEADERS_TOO_LARGE: Payload = Payload::TooLarge { bytes: 0 };

    /// Returns the bytes, or an empty slice if the payload was too large to read.
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Payload::Bytes(bytes) => bytes,
            Payload::TooLarge { .. } => &[],
        }
    }
}
