//! Checkpoints, which let a handler resume a message's work in a later attempt.

use crate::MessageId;

/// The largest checkpoint. Bytes.
pub const CHECKPOINT_BYTES_MAX: usize = 64 << 10;

/// The progress that a handler saved for a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The checkpoint's sequence number, starting at 1.
    pub step: u32,
    pub bytes: Vec<u8>,
}

impl Checkpoint {
    /// Returns the checkpoint that follows `last`, or `None` if the bytes are unchanged. A handler
    /// that saves what it just read must keep its idempotency key.
    pub fn after(last: Option<&Checkpoint>, bytes: Vec<u8>) -> Option<Checkpoint> {
        match last {
            Some(last) if last.bytes == bytes => None,
            _ => {
                Some(Checkpoint { step: last.map_or(0, |last| last.step).saturating_add(1), bytes })
            }
        }
    }

    /// Returns the idempotency key for the step after `last`. Each step needs its own. Otherwise an
    /// attempt that resumes at step 2 would reuse step 1's key, and the target would drop the
    /// request as a duplicate.
    pub fn idempotency_key(last: Option<&Checkpoint>, id: MessageId) -> String {
        last.map_or_else(|| id.to_string(), |last| format!("{id}-s{}", last.step))
    }

    /// Encodes the `checkpoint` column: the step as four big-endian bytes, then the handler's
    /// bytes.
    pub fn to_column(&self) -> Vec<u8> {
        [&self.step.to_be_bytes()[..], &self.bytes].concat()
    }

    /// Decodes the column. Returns `None` if it is too short.
    pub fn from_column(column: &[u8]) -> Option<Checkpoint> {
        let (step, bytes) = column.split_first_chunk()?;
        Some(Checkpoint { step: u32::from_be_bytes(*step), bytes: bytes.to_vec() })
    }
}
