//! Reads and saves a message's checkpoint, for the functions `saved` and `save` of the WIT
//! interface `context`.

use std::sync::Arc;

use outboxd_base::plugins::Checkpoints;
use outboxd_core::{CHECKPOINT_BYTES_MAX, Checkpoint};

use super::halt::Halt;

/// A call that saves more checkpoints than this fails, since each one waits for the database's
/// disk.
const SAVES_MAX: u32 = 64;

/// Per-call state: the checkpoint, and where it is stored.
#[derive(Default)]
pub(crate) struct CallCheckpoint {
    /// The last checkpoint that the call has read or saved.
    pub(crate) last: Option<Checkpoint>,
    /// The message's checkpoint in the database. Without it, a checkpoint is only kept in `last`.
    outbox: Option<Arc<dyn Checkpoints>>,
    has_read: bool,
    saves: u32,
}

impl CallCheckpoint {
    pub(crate) fn new(outbox: Option<Arc<dyn Checkpoints>>) -> CallCheckpoint {
        CallCheckpoint { outbox, ..CallCheckpoint::default() }
    }

    /// Returns the number of the last checkpoint, or zero.
    pub(crate) fn step(&self) -> u32 {
        self.last.as_ref().map_or(0, |last| last.step)
    }

    /// Saves a checkpoint, and returns whether it has changed.
    ///
    /// It fails if the call has already published a follow-up. Follow-ups are written only when the
    /// call succeeds, so an attempt that resumed from this checkpoint would skip that publish.
    pub(crate) async fn save(&mut self, bytes: Vec<u8>, has_published: bool) -> Result<bool, Halt> {
        let describe = |why: &str| format!("cannot save a checkpoint: {why}");
        let over_limit = |why: String| Err(Halt::OverLimit(describe(&why)));
        if bytes.len() > CHECKPOINT_BYTES_MAX {
            return over_limit(format!(
                "it has {} bytes; at most {CHECKPOINT_BYTES_MAX} fit",
                bytes.len()
            ));
        }
        if has_published {
            return Err(Halt::Denied(describe(
                "a later attempt would skip the publish before it; publish after the last save",
            )));
        }
        self.saves += 1;
        if self.saves > SAVES_MAX {
            return over_limit(format!(
                "a call saves at most {SAVES_MAX} times; return a retry to continue"
            ));
        }
        // There is no next checkpoint if the bytes are unchanged.
        let Some(next) = Checkpoint::after(self.last.as_ref(), bytes) else { return Ok(false) };
        if let Some(outbox) = &self.outbox {
            outbox.write(next.clone()).await?;
        }
        self.last = Some(next);
        Ok(true)
    }

    /// Reads the checkpoint at most once, and only on request, so that other messages cost no
    /// query.
    pub(crate) async fn saved(&mut self) -> Result<Option<Vec<u8>>, Halt> {
        let is_known = self.has_read || self.last.is_some();
        if !is_known && let Some(outbox) = &self.outbox {
            self.last = outbox.read().await?;
            self.has_read = true;
        }
        Ok(self.last.as_ref().map(|checkpoint| checkpoint.bytes.clone()))
    }

    /// Returns whether the call has saved a checkpoint.
    pub(crate) fn has_saved(&self) -> bool {
        self.saves > 0
    }
}
