//! The things that a call leaves in the outbox: follow-ups and a checkpoint.
//!
//! A follow-up or checkpoint that is refused ends the call. An error as an answer could be overlooked, and the message
//! would be delivered without it.

use std::sync::Arc;
use std::time::Duration;

use outboxd_core::{CHECKPOINT_BYTES_MAX, Checkpoint, Draft, Message, TopicPattern, one_line};

use super::bindings::outboxd::plugin::outbox::NewMessage;
use crate::handler::{CheckpointError, Checkpoints};
use crate::plugin::limits::Limits;

/// A call that saves more checkpoints than this fails: each waits for the database's disk.
const SAVES_MAX: u32 = 64;
/// The follow-ups of one call may together be this many times as large as the largest payload.
const PAYLOADS_MAX: u64 = 4;

/// The follow-ups that a plugin may publish.
pub(super) struct PublishGrant {
    pub(super) topics: Vec<TopicPattern>,
    pub(super) limits: Limits,
    pub(super) payload_bytes_max: u64,
}

/// The host's reason to end a call amid `publish`, `save` or `saved`.
#[derive(Debug, thiserror::Error)]
pub(super) enum Halt {
    #[error("{0}")]
    Denied(String),
    /// The chain of follow-ups is too long, and stays so in every attempt.
    #[error("{0}")]
    TooManyHops(String),
    #[error("its checkpoint cannot be read or saved just now: {0}")]
    Unavailable(String),
    #[error("its lease is lost")]
    LeaseLost,
}

impl From<CheckpointError> for Halt {
    fn from(error: CheckpointError) -> Halt {
        match error {
            CheckpointError::LeaseLost => Halt::LeaseLost,
            CheckpointError::Unavailable(why) => Halt::Unavailable(why),
            CheckpointError::Refused(why) => Halt::Denied(format!("the database refuses checkpoints: {why}")),
        }
    }
}

/// The follow-ups and the checkpoint of one call.
#[derive(Default)]
pub(super) struct Sequels {
    pub(super) drafts: Vec<Draft>,
    /// The last checkpoint that the call has read or saved.
    pub(super) checkpoint: Option<Checkpoint>,
    outbox: Option<Arc<dyn Checkpoints>>,
    drafts_bytes: u64,
    has_read: bool,
    saves: u32,
}

impl Sequels {
    pub(super) fn new(outbox: Option<Arc<dyn Checkpoints>>) -> Sequels {
        Sequels { outbox, ..Sequels::default() }
    }

    /// Checks a follow-up of `cause`, and keeps it for the settle.
    pub(super) fn publish(&mut self, message: NewMessage, cause: &Message, grant: &PublishGrant) -> Result<(), Halt> {
        let shown = one_line(&message.topic, 100);
        let told = |why: String| format!("cannot publish to topic {shown:?}: {why}");
        let draft = self.admit(message, grant).map_err(|why| Halt::Denied(told(why)))?;
        self.drafts.push(draft.caused_by(cause, grant.limits.hops).map_err(|why| Halt::TooManyHops(told(why)))?);
        Ok(())
    }

    fn admit(&mut self, message: NewMessage, grant: &PublishGrant) -> Result<Draft, String> {
        let NewMessage { topic, key, payload, headers, delay_ms } = message;
        if !grant.topics.iter().any(|granted| granted.matches(&topic)) {
            return Err("it is not granted; add it to [grants] publish in the manifest".into());
        }
        if self.drafts.len() >= grant.limits.publishes as usize {
            return Err(format!("a call publishes at most {} messages (limits.publishes)", grant.limits.publishes));
        }
        let payload = String::from_utf8(payload).map_err(|_| "the payload is not JSON: it is not UTF-8")?;
        let (headers, delay) = (headers.into_iter().collect(), Duration::from_millis(delay_ms));
        let draft = Draft { topic, key, payload, headers, delay };
        draft.check(grant.payload_bytes_max)?;
        self.drafts_bytes += draft.bytes() as u64;
        if self.drafts_bytes > grant.payload_bytes_max.saturating_mul(PAYLOADS_MAX) {
            return Err(format!("the messages of one call are together at most {PAYLOADS_MAX} times payload_max"));
        }
        Ok(draft)
    }

    pub(super) async fn save(&mut self, bytes: Vec<u8>) -> Result<(), Halt> {
        let denied = |why: String| Err(Halt::Denied(format!("cannot save a checkpoint: {why}")));
        if bytes.len() > CHECKPOINT_BYTES_MAX {
            return denied(format!("it has {} bytes; at most {CHECKPOINT_BYTES_MAX} fit", bytes.len()));
        }
        if !self.drafts.is_empty() {
            return denied("a later attempt would skip the publish before it; publish after the last save".into());
        }
        self.saves += 1;
        if self.saves > SAVES_MAX {
            return denied(format!("a call saves at most {SAVES_MAX} times; answer with a retry to go on"));
        }
        let Some(next) = Checkpoint::after(self.checkpoint.as_ref(), bytes) else { return Ok(()) };
        if let Some(outbox) = &self.outbox {
            outbox.write(next.clone()).await?;
        }
        self.checkpoint = Some(next);
        Ok(())
    }

    /// Asks the outbox at most once, and only if the guest asks: other messages cost no statement.
    pub(super) async fn saved(&mut self) -> Result<Option<Vec<u8>>, Halt> {
        if let Some(outbox) = self.outbox.as_ref().filter(|_| !self.has_read && self.checkpoint.is_none()) {
            self.checkpoint = outbox.read().await?;
            self.has_read = true;
        }
        Ok(self.checkpoint.as_ref().map(|checkpoint| checkpoint.bytes.clone()))
    }

    /// Tells whether the call has come a step further.
    pub(super) fn has_saved(&self) -> bool {
        self.saves > 0
    }
}
