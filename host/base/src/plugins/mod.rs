//! The interface between the relay and its plugins.
//!
//! The relay asks [`Plugins`] for the [`Route`] of a topic, and calls the route's [`Handler`] for
//! each attempt. It passes a [`CallControl`] and gets a [`CallResult`].
//!
//! No trait method has a default. Otherwise a wrapper could turn a feature off by leaving a method
//! out.

mod checkpoints;
pub mod pacing;
mod result;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::concurrency::Restraint;
use outboxd_core::failure::Previous;
use outboxd_core::header_keys::HeaderKeys;
use outboxd_core::lost_keys::LostKey;
use outboxd_core::{
    Admission, BatchLimits, Claim, Lease, Order, Outcome, Rate, RetryPolicy, Routing,
};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;

pub use self::checkpoints::{CheckpointError, Checkpoints};
use self::pacing::CallPacing;
pub use self::result::{BatchBackoff, CallResult, Evidence};
use crate::endpoints::{Endpoints, Recipient};
use crate::schedule::Schedule;

/// Delivers messages. Every failure is returned as an outcome, not as an error.
#[async_trait]
pub trait Handler: Send + Sync {
    /// Makes one attempt, and enforces its own deadline. If `call.stop` is cancelled, it returns
    /// promptly with the host fault `interrupted`.
    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: CallControl,
    ) -> CallResult;

    /// Returns the runtime that its calls run on, if that is not the relay's. Running the whole
    /// attempt there saves two thread switches.
    fn threads(&self) -> Option<Handle>;
}

/// What the relay provides to one call.
#[derive(Clone, Default)]
pub struct CallControl {
    /// Cancelled when the lease is lost or the relay shuts down.
    pub stop: CancellationToken,
    /// Cancelled earlier, when the grace period of a shutdown begins.
    pub stopping: Option<CancellationToken>,
    /// `None` if there is no outbox. The call then starts without a checkpoint, and those it saves
    /// are not stored.
    pub checkpoints: Option<Arc<dyn Checkpoints>>,
    /// The name of the message's outbox. `None` if the relay has a single database.
    pub outbox: Option<Arc<str>>,
    /// The customer endpoints of the message's outbox.
    pub endpoints: Option<Arc<dyn Endpoints>>,
    /// The endpoint of an endpoint copy, once the plugin host has loaded and checked it.
    pub recipient: Option<Arc<Recipient>>,
    /// A batch may wait for more messages until this is cancelled. `None` if the relay won't send
    /// enough to fill one.
    pub batch_wait: Option<CancellationToken>,
    /// Set if the plugin is paced. Each request must then ask it for permission before it is sent.
    pub pacing: Option<Arc<CallPacing>>,
    /// Set if the plugin has batches. The relay's limits count calls, but it starts single
    /// messages. So each batch call must pass this gate.
    pub batch_gate: Option<Arc<dyn BatchGate>>,
    /// Dropped when this message has joined a batch. Through the token's tracker, a batch can wait
    /// for the other messages of the same claim.
    pub joining: Option<TaskTrackerToken>,
    /// Set if the message was claimed in a run that is sent in one batch.
    pub run: Option<RunMember>,
    /// Those of the message's earlier attempts.
    pub header_keys: HeaderKeys,
    pub lost_keys: Vec<LostKey>,
}

/// A message of a run with `batch.runs`. The relay starts all of the run's attempts at once, so the
/// handler must send a message only together with those before it, or after they were delivered.
#[derive(Clone)]
pub struct RunMember {
    pub place: RunPlace,
    /// Dropped when the message has reached its batch, or never will. Through the token's tracker,
    /// the batch waits for the rest of the run.
    pub arriving: TaskTrackerToken,
}

#[derive(Clone, Copy, Debug)]
pub struct RunPlace {
    /// Identifies the run.
    pub head: Lease,
    /// The head has 0.
    pub index: usize,
}

/// Admits the calls of a plugin with batches.
#[async_trait]
pub trait BatchGate: Send + Sync {
    /// Returns the longest time that a batch may wait for more messages.
    fn fill_wait_max(&self) -> Duration;

    /// Waits behind the earlier batches, if they are waiting for a slowed destination. A batch can
    /// grow meanwhile, so that small ones don't use up the destination's few requests. Retries and
    /// first attempts wait only for their own kind.
    async fn wait_for_paced_requests(&self, _batch: OpenBatch) {}

    /// Returns a permit, which the caller keeps until the call ends. `messages` is the size of the
    /// batch. If the limits have no room within a few seconds, it fails with the outcome for each
    /// of those messages.
    async fn enter(&self, messages: usize) -> Result<Box<dyn Send>, Outcome>;
}

/// A batch whose call has not started.
#[derive(Clone, Copy, Debug)]
pub struct OpenBatch {
    pub is_retry: bool,
    pub is_full: bool,
}

/// Routes topics to handlers. A reload changes the routes, but an attempt in flight keeps its
/// handler.
pub trait Plugins: Send + Sync {
    /// Returns the route of `topic`, or `None` if no plugin handles it. Its messages then wait.
    fn route(&self, topic: &str) -> Option<Route>;

    /// Returns how many plugins share the relay's concurrency.
    fn count(&self) -> usize;

    /// Returns the digest of the version that handles `topic`. Messages that failed on another one
    /// are retried early.
    fn digest(&self, topic: &str) -> Option<Arc<str>>;

    /// Returns the topics that get an event when a message of `topic` is dead-lettered.
    fn dead_letter_topics(&self, topic: &str) -> Vec<String>;

    /// Returns the schedules of the running plugins.
    fn schedules(&self) -> Vec<Schedule>;

    /// Returns which messages each running plugin gets.
    fn routing(&self) -> Vec<Routing>;

    /// Returns whether plugins are still being loaded for the first time.
    fn is_loading(&self) -> bool;

    /// Returns what limits each plugin that has had messages. Only a relay knows that.
    fn statuses(&self) -> Vec<PluginStatus>;
}

/// Middleware around other plugins, such as for metrics or traces. It can change their routes and
/// statuses, and implements [`Plugins`] by forwarding everything else.
pub trait Layer: Send + Sync {
    /// Returns the plugins that this layer wraps.
    fn inner(&self) -> &dyn Plugins;

    /// Changes a route of the inner plugins, usually by wrapping its handler.
    fn wrap_route(&self, route: Route) -> Route;

    /// Returns the statuses to report: those of the inner plugins, or the layer's own.
    fn wrap_statuses(&self) -> Vec<PluginStatus>;
}

impl<L: Layer> Plugins for L {
    fn route(&self, topic: &str) -> Option<Route> {
        Some(self.wrap_route(self.inner().route(topic)?))
    }

    fn statuses(&self) -> Vec<PluginStatus> {
        self.wrap_statuses()
    }

    fn count(&self) -> usize {
        self.inner().count()
    }

    fn digest(&self, topic: &str) -> Option<Arc<str>> {
        self.inner().digest(topic)
    }

    fn dead_letter_topics(&self, topic: &str) -> Vec<String> {
        self.inner().dead_letter_topics(topic)
    }

    fn schedules(&self) -> Vec<Schedule> {
        self.inner().schedules()
    }

    fn routing(&self) -> Vec<Routing> {
        self.inner().routing()
    }

    fn is_loading(&self) -> bool {
        self.inner().is_loading()
    }
}

/// The handler of a topic, and the limits that apply to it.
#[derive(Clone)]
pub struct Route {
    /// The plugin's name. All of its topics share its limits.
    pub plugin: Arc<str>,
    pub handler: Arc<dyn Handler>,
    pub policy: Arc<RetryPolicy>,
    pub limits: PluginLimits,
    /// How messages with the same key are ordered or limited.
    pub order: Order,
    /// The per-key rate limit, as the minimum interval between calls across all relays. Zero means
    /// no limit.
    pub spacing: Duration,
    /// Whether its messages may be claimed now.
    pub admission: Admission,
}

impl Route {
    /// Returns whether the plugin is parked, which means that it fails on every message. It still
    /// gets new messages, and the failed ones wait.
    pub fn is_parked(&self) -> bool {
        self.admission != Admission::Open
    }
}

/// The limits that all topics of a plugin share.
#[derive(Clone, Debug, Default)]
pub struct PluginLimits {
    /// The most concurrent calls, unless the relay chooses the concurrency.
    pub concurrency: usize,
    /// Set if the relay may choose the concurrency.
    pub scaling: Option<Scaling>,
    /// Set if the handler collects its attempts into batches. Each of its calls then serves many of
    /// them.
    pub batch: Option<BatchLimits>,
    /// The rate limit on each relay.
    pub rate: Option<Rate>,
    /// The name of its shared limit.
    pub shared: Option<Arc<str>>,
    /// Whether the plugin is paced. `None` if its manifest leaves that to the relay's default.
    pub pacing: Option<bool>,
    /// Whether the plugin's calls may go to different servers. A slow server must then not take the
    /// slots of the others.
    pub has_several_servers: bool,
    /// The longest time that a call can take, if that is known.
    pub deadline: Option<Duration>,
    /// `retry.at_most_once`: each lease must be durable before its call, and its expiry puts the
    /// message in doubt.
    pub at_most_once: bool,
    /// How many messages of the largest size fit into the memory that is left, for the claims of
    /// all plugins together. It is zero while a call of this plugin waits for memory.
    pub messages_that_fit: Option<usize>,
}

/// The facts about a plugin that limit how far the relay raises its concurrency.
#[derive(Clone, Copy, Debug)]
pub struct Scaling {
    /// The longest time that a call can take.
    pub deadline: Duration,
}

/// How many calls a plugin may run now, and why not more.
#[derive(Clone, Debug)]
pub struct PluginConcurrency {
    pub plugin: Arc<str>,
    pub limit: usize,
    pub is_automatic: bool,
    pub restraint: Restraint,
}

/// What limits a plugin on this relay.
#[derive(Clone, Debug, Default)]
pub struct PluginStatus {
    pub plugin: Arc<str>,
    /// `None` if it has batches.
    pub concurrency: Option<PluginConcurrency>,
    /// What keeps its due messages waiting, if anything does.
    pub waits_for: Option<Bottleneck>,
    /// How many of its destinations have refused a request lately.
    pub paced_destinations: usize,
    /// How many of its servers are paused, because their messages keep ending in doubt.
    pub paused_servers: usize,
}

/// A limit that can keep a message from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bottleneck {
    /// The relay's slots.
    Relay,
    /// The plugin's slots, or an outbox's or the retries' part of them.
    Plugin,
    /// The relay's memory.
    Memory,
    /// The plugin's rate limit.
    Rate,
    /// A limit that all relays share. If it lets nothing start at all, `problem` says why.
    Shared { name: Arc<str>, problem: Option<Arc<str>> },
}
