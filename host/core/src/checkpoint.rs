use crate::MessageId;

/// The most that a handler may save beside its message. Bytes.
pub const CHECKPOINT_BYTES_MAX: usize = 64 << 10;

/// A handler's note of how far it has come with a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The number of checkpoints up to this one, counted from 1.
    pub step: u32,
    pub bytes: Vec<u8>,
}

impl Checkpoint {
    /// The checkpoint that follows `last`. The same bytes again are no new step: a handler that saves what it has just
    /// read must keep its idempotency key.
    pub fn after(last: Option<&Checkpoint>, bytes: Vec<u8>) -> Option<Checkpoint> {
        match last {
            Some(last) if last.bytes == bytes => None,
            _ => Some(Checkpoint { step: last.map_or(0, |last| last.step).saturating_add(1), bytes }),
        }
    }

    /// The idempotency key of the step after `last`. Each step has its own: an attempt that skips the first step would
    /// otherwise send the second under the first one's key, and a target would drop it as a repetition.
    pub fn idempotency_key(last: Option<&Checkpoint>, id: MessageId) -> String {
        last.map_or_else(|| id.to_string(), |last| format!("{id}-s{}", last.step))
    }

    /// The value of the column `checkpoint`: the step in four bytes, the highest first, and the handler's bytes.
    pub fn to_column(&self) -> Vec<u8> {
        [&self.step.to_be_bytes()[..], &self.bytes].concat()
    }

    /// Reads the column. A value without a step is no checkpoint.
    pub fn from_column(column: &[u8]) -> Option<Checkpoint> {
        let (step, bytes) = column.split_first_chunk()?;
        Some(Checkpoint { step: u32::from_be_bytes(*step), bytes: bytes.to_vec() })
    }
}
