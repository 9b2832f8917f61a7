//! The types that both interfaces between a relay and its plugins use: the internal one in
//! `plugins/`, and the released one in `compat/`. Adding a field or a variant to them would break
//! programs that embed outboxd.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::concurrency::Restraint;
use outboxd_core::{Checkpoint, Clues, FollowUp, MessageId, Outcome, Target};

/// Reads and writes one message's checkpoint, fenced by its lease. The futures are safe to cancel.
#[async_trait]
pub trait Checkpoints: Send + Sync {
    async fn read(&self) -> Result<Option<Checkpoint>, CheckpointError>;

    /// Returns when the checkpoint is durable.
    async fn write(&self, checkpoint: Checkpoint) -> Result<(), CheckpointError>;

    /// Returns which of these in-flight messages a producer has cancelled. After an error, it
    /// returns an empty list.
    async fn cancelled(&self, _ids: Vec<MessageId>) -> Vec<MessageId> {
        Vec::new()
    }
}

/// Why a checkpoint could not be read or written. The call must not continue.
#[derive(Debug)]
pub enum CheckpointError {
    LeaseLost,
    /// The database is unavailable, so another attempt may succeed.
    Unavailable(String),
    /// The database rejected the statement, and an operator has to fix the table.
    Refused(String),
}

/// The outcome of an attempt, and the details for its record.
#[derive(Clone, Debug)]
pub struct Handled {
    pub outcome: Outcome,
    /// The digest of the version that ran.
    pub digest: Option<Arc<str>>,
    pub http_status: Option<u16>,
    pub response_excerpt: Option<String>,
    /// The last request and the trace ID, if the attempt has failed.
    pub clues: Option<Box<Clues>>,
    /// How long the plugin asked to pause the message's key.
    pub pause_key: Option<Duration>,
    /// How the target behaved, as the host saw it.
    pub target: Target,
    /// The longest `Retry-After` of any failed response.
    pub retry_after: Option<Duration>,
    /// The messages to publish if the outcome is a success.
    pub follow_ups: Vec<FollowUp>,
    /// Whether the call read or saved a checkpoint.
    pub has_checkpoint: bool,
}

impl Handled {
    /// Wraps an outcome that has no further details.
    pub fn new(outcome: Outcome) -> Self {
        Handled {
            outcome,
            digest: None,
            http_status: None,
            response_excerpt: None,
            clues: None,
            pause_key: None,
            target: Target::Unseen,
            retry_after: None,
            follow_ups: Vec::new(),
            has_checkpoint: false,
        }
    }
}

/// The facts about a plugin that limit how far the relay raises its concurrency.
#[derive(Clone, Copy, Debug)]
pub struct Scaling {
    /// The longest time that a call can take.
    pub deadline: Duration,
    /// The size of the plugin's recent instances.
    pub instance_bytes: u64,
}

/// How many calls a plugin may run now, and why not more.
#[derive(Clone, Debug)]
pub struct PluginConcurrency {
    pub plugin: Arc<str>,
    pub limit: usize,
    pub is_automatic: bool,
    pub restraint: Restraint,
}
