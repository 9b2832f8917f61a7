//! The released interface between a relay and its handlers, for programs that embed outboxd. Its
//! public path is `outboxd_base::handler`.
//!
//! These traits and types can't grow, so outboxd itself uses those in `plugins/`. `adapters.rs`
//! converts between the two.

mod adapters;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::failure::{CallDetails, Past};
use outboxd_core::{Admission, BatchLimits, Claim, Order, Rate, RetryPolicy};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

pub use self::adapters::adapt;
use crate::endpoints::{Endpoints, Recipient};
pub use crate::plugins::types::{
    CheckpointError, Checkpoints, Handled, PluginConcurrency, Scaling,
};
use crate::schedule::Schedule;

/// Delivers messages. Every failure is returned as an outcome, not as an error.
#[async_trait]
pub trait Handler: Send + Sync {
    /// Handles one attempt, and enforces its own deadline. If `call.stop` is cancelled, it returns
    /// promptly with the host fault `interrupted`.
    async fn handle(&self, claim: &Arc<Claim>, call: CallControl) -> Handled;

    /// Like [`Handler::handle`], and also returns which dependencies the call has used, so that a
    /// failure slows only the retries that share its cause. The relay calls this method. By
    /// default, every failure is attributed to the plugin as a whole.
    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        _past: &Past,
        call: CallControl,
    ) -> (Handled, CallDetails) {
        (self.handle(claim, call).await, CallDetails::default())
    }

    /// Returns the runtime that its calls run on, if that is not the relay's. Running the whole
    /// attempt there saves two thread switches.
    fn threads(&self) -> Option<Handle> {
        None
    }
}

/// What the relay provides to one call.
#[derive(Clone, Default)]
pub struct CallControl {
    /// Cancelled when the lease is lost or the relay shuts down.
    pub stop: CancellationToken,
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
}

/// Routes topics to handlers. A reload changes the routes, but an attempt in flight keeps its
/// handler.
pub trait Handlers: Send + Sync {
    /// Returns the route of `topic`, or `None` if no plugin handles it. Its messages then wait.
    fn route(&self, topic: &str) -> Option<Route>;

    /// Returns how many plugins share the relay's concurrency.
    fn plugins(&self) -> usize;

    /// Returns the digest of the version that handles `topic`. Messages that failed on another one
    /// are retried early.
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

    /// Returns the internal interface if these are outboxd's own plugins, which need no adapter.
    fn as_plugins(self: Arc<Self>) -> Option<Arc<dyn crate::plugins::Plugins>> {
        None
    }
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
    /// Set if the handler collects its attempts into batches. Each of its calls then serves many of
    /// them.
    pub batch: Option<BatchLimits>,
    /// How messages with the same key are ordered or limited.
    pub order: Order,
    /// The per-key rate limit, as the minimum interval between calls across all relays. Zero means
    /// no limit.
    pub spacing: Duration,
    /// The plugin's rate limit on each relay.
    pub rate: Option<Rate>,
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
