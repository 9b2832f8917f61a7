//! The interface between the relay and its plugins. Tests implement it with fakes.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::concurrency::Restraint;
use outboxd_core::failure::{CallDetails, Past};
use outboxd_core::{
    Admission, BatchLimits, Checkpoint, Claim, Clues, FollowUp, MessageId, Order, Outcome, Rate, RetryPolicy, Target,
};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::endpoints::{Endpoints, Recipient};
use crate::schedule::Schedule;

/// Delivers messages. Every failure is returned as an outcome, not as an error.
#[async_trait]
pub trait Handler: Send + Sync {
    /// Handles one attempt, and enforces its own deadline. If `call.stop` is cancelled, it returns promptly with the
    /// host fault `interrupted`.
    async fn handle(&self, claim: &Arc<Claim>, call: CallControl) -> Handled;

    /// Like [`Handler::handle`], and also returns what the call has used, so that a failure reaches no further than its
    /// cause. The relay calls this one. By default, every failure is attributed to the plugin as a whole.
    async fn attempt(&self, claim: &Arc<Claim>, _past: &Past, call: CallControl) -> (Handled, CallDetails) {
        (self.handle(claim, call).await, CallDetails::default())
    }

    /// Returns the runtime that its calls run on, if that is not the relay's. Running the whole attempt there saves two
    /// thread switches.
    fn threads(&self) -> Option<Handle> {
        None
    }
}

/// What the relay provides to one call.
#[derive(Clone, Default)]
pub struct CallControl {
    /// Cancelled when the lease is lost or the relay shuts down.
    pub stop: CancellationToken,
    /// `None` if there is no outbox. The call then starts without a checkpoint, and those it saves are not stored.
    pub checkpoints: Option<Arc<dyn Checkpoints>>,
    /// The name of the message's outbox. `None` if the relay has a single database.
    pub outbox: Option<Arc<str>>,
    /// The customer endpoints of the message's outbox.
    pub endpoints: Option<Arc<dyn Endpoints>>,
    /// The endpoint of an endpoint copy, once the plugin host has loaded and checked it.
    pub recipient: Option<Arc<Recipient>>,
    /// A batch may wait for more messages until this is cancelled. `None` if the relay won't send enough to fill one.
    pub batch_wait: Option<CancellationToken>,
}

/// Reads and writes one message's checkpoint, fenced by its lease. The futures are safe to cancel.
#[async_trait]
pub trait Checkpoints: Send + Sync {
    async fn read(&self) -> Result<Option<Checkpoint>, CheckpointError>;

    /// Returns when the checkpoint is durable.
    async fn write(&self, checkpoint: Checkpoint) -> Result<(), CheckpointError>;

    /// Returns those of the outbox's messages in flight that a producer has cancelled, or none after an error. It is here
    /// because [`CallControl`] is released and cannot grow.
    async fn cancelled(&self, _ids: Vec<MessageId>) -> Vec<MessageId> {
        Vec::new()
    }
}

/// Why a checkpoint could not be read or written. The call must not continue.
#[derive(Debug)]
pub enum CheckpointError {
    LeaseLost,
    /// Another attempt may succeed.
    Unavailable(String),
    /// An operator has to fix the table.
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
    /// Further details, if the attempt has failed.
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

/// Routes topics to handlers. A reload changes the routes, but an attempt in flight keeps its handler.
pub trait Handlers: Send + Sync {
    /// Returns the route of `topic`, or `None` if no plugin handles it. Its messages then wait.
    fn route(&self, topic: &str) -> Option<Route>;

    /// Returns how many plugins share the relay's concurrency.
    fn plugins(&self) -> usize;

    /// Returns the digest of the version that handles `topic`. Messages that failed on another one are retried early.
    fn digest(&self, _topic: &str) -> Option<Arc<str>> {
        None
    }

    /// Returns the topics that get an event when a message of `topic` is dead-lettered.
    fn dead_letter_topics(&self, _topic: &str) -> Vec<String> {
        Vec::new()
    }

    /// Returns the schedules of the running plugins.
    fn schedules(&self) -> Vec<Schedule> {
        Vec::new()
    }

    /// Returns which messages each running plugin gets.
    fn routing(&self) -> Vec<outboxd_core::Routing> {
        Vec::new()
    }

    /// Returns whether plugins are still being loaded for the first time.
    fn is_loading(&self) -> bool {
        false
    }

    /// Returns `None` unless the relay may choose the plugin's concurrency.
    fn scaling(&self, _plugin: &str) -> Option<Scaling> {
        None
    }

    /// Returns the current limit of each plugin that has had messages, except those with batches.
    fn concurrency(&self) -> Vec<PluginConcurrency> {
        Vec::new()
    }
}

/// What limits the growth of a plugin's concurrency.
#[derive(Clone, Copy, Debug)]
pub struct Scaling {
    pub deadline: Duration,
    /// The size of its recent instances.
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

/// The handler of a topic, and the limits that apply to it.
#[derive(Clone)]
pub struct Route {
    /// The plugin's name. All of its topics share its concurrency.
    pub plugin: Arc<str>,
    pub handler: Arc<dyn Handler>,
    pub policy: Arc<RetryPolicy>,
    /// The plugin's maximum number of concurrent calls.
    pub concurrency: usize,
    /// Set if the handler collects its attempts into batches. Each of its calls then serves many of them.
    pub batch: Option<BatchLimits>,
    /// How messages with the same key are ordered or limited.
    pub order: Order,
    /// The per-key rate limit, as the minimum interval between calls across all relays. Zero means no limit.
    pub spacing: Duration,
    /// The plugin's rate limit on each relay.
    pub rate: Option<Rate>,
    /// Whether its messages may be claimed now.
    pub admission: Admission,
}

impl Route {
    /// Returns whether the plugin fails in general. It still gets new messages, and the failed ones wait.
    pub fn is_parked(&self) -> bool {
        self.admission != Admission::Open
    }
}
