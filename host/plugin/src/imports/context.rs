//! The interface `context`: facts about the current attempt, pausing its key, and checkpoints.
//!
//! A guest has a *placeholder* for each secret, which the host replaces with the value when it
//! sends a request.

use std::sync::Arc;
use std::time::Duration;

use outboxd_core::Checkpoint;

use super::checkpoint::CallCheckpoint;
use super::halt::Halt;
use crate::runtime::bindings::outboxd::plugin::context::Host;
use crate::runtime::call_state::CallState;

/// The producer may have set any value. One that is longer than this is not a traceparent.
const TRACEPARENT_BYTES_MAX: usize = 64;

/// Per-call state of this interface.
pub(crate) struct Context {
    /// `u32::MAX` means that there is no limit.
    max_attempts: u32,
    /// The name of the message's outbox, if the relay has several.
    outbox: Option<Arc<str>>,
    /// How long the guest wants its message's key to be paused.
    pub(crate) pause_key: Option<Duration>,
    pub(crate) checkpoint: CallCheckpoint,
}

impl Context {
    pub(crate) fn new(
        max_attempts: u32,
        outbox: Option<Arc<str>>,
        checkpoint: CallCheckpoint,
    ) -> Context {
        Context { max_attempts, outbox, pause_key: None, checkpoint }
    }
}

impl Host for CallState {
    fn max_attempts(&mut self) -> wasmtime::Result<Option<u32>> {
        Ok(Some(self.call.context.max_attempts).filter(|max| *max != u32::MAX))
    }

    fn deadline_ms(&mut self) -> wasmtime::Result<u64> {
        let left = self.call.bounds.deadline.time_left();
        Ok(u64::try_from(left.as_millis()).unwrap_or(u64::MAX))
    }

    fn idempotency_key(&mut self) -> wasmtime::Result<String> {
        if let Some(key) = self.call.batch_key() {
            return Ok(key);
        }
        let Some(claim) = &self.call.claim else { return Ok(String::new()) };
        let last_checkpoint = self.call.context.checkpoint.last.as_ref();
        Ok(Checkpoint::idempotency_key(last_checkpoint, claim.message.shown_id()))
    }

    fn traceparent(&mut self) -> wasmtime::Result<Option<String>> {
        // The messages of a batch belong to different traces.
        if self.call.batch.is_some() {
            return Ok(None);
        }
        let Some(claim) = &self.call.claim else { return Ok(None) };
        let header =
            claim.message.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("traceparent"));
        Ok(header
            .map(|(_, value)| value.clone())
            .filter(|value| value.len() <= TRACEPARENT_BYTES_MAX))
    }

    fn outbox(&mut self) -> wasmtime::Result<Option<String>> {
        Ok(self.call.context.outbox.as_deref().map(str::to_owned))
    }

    fn pause_key(&mut self, for_ms: u64) -> wasmtime::Result<()> {
        self.call.reject_in_batch("pause a key")?;
        self.call.context.pause_key = Some(Duration::from_millis(for_ms));
        Ok(())
    }

    async fn save(&mut self, checkpoint: Vec<u8>) -> wasmtime::Result<()> {
        // A call that is held back is run again as if it had never started. After a save, the
        // second run would see the checkpoint, so pacing no longer holds this call back.
        if let Some(pacing) = &self.call.bounds.pacing {
            pacing.rule_out_holding();
        }
        self.call.reject_in_batch("save a checkpoint")?;
        // A secret's placeholder is valid only in this call, so it must not be stored.
        self.call.egress.check_stored(&checkpoint).map_err(Halt::Denied)?;
        let has_published = !self.call.follow_ups.drafts.is_empty();
        // With `retry.at_most_once`, a call that has sent a `POST` may be retried if a checkpoint
        // tells the next attempt to skip that request. Only a changed checkpoint can do that.
        let has_changed = self.call.context.checkpoint.save(checkpoint, has_published).await?;
        if has_changed {
            self.call.egress.note_saved_checkpoint();
        }
        // In the attempt's record, label the following requests with this checkpoint's number.
        self.call.record_checkpoint_step();
        Ok(())
    }

    async fn saved(&mut self) -> wasmtime::Result<Option<Vec<u8>>> {
        self.call.reject_in_batch("read a checkpoint")?;
        let saved = self.call.context.checkpoint.saved().await?;
        // The requests so far can't depend on the checkpoint, so every attempt sends them again.
        // The attempt's record calls them its *prelude*.
        self.call.egress.end_prelude();
        self.call.record_checkpoint_step();
        if let Some(checkpoint) = &saved {
            // If the checkpoint contains the text `{{secret:NAME}}` and the guest copies it into a
            // request, the host must know that it is only data.
            self.call.egress.note_received(checkpoint);
        }
        Ok(saved)
    }
}
