//! Converts between the released traits (`Handlers`, `Handler`) and the internal ones in
//! `plugins/`.
//!
//! - Blanket implementations give outboxd's own plugins the released traits.
//! - `ForeignHandlers` and `ForeignHandler` give the internal traits to another program's handlers,
//!   so that a relay can call them.

use std::sync::Arc;

use async_trait::async_trait;
use outboxd_core::concurrency::CONCURRENCY_START;
use outboxd_core::failure::{CallDetails, Past, Previous};
use outboxd_core::{Claim, EventTypes, Routing};
use tokio::runtime::Handle;

use super::{CallControl, Handled, Handler, Handlers, PluginConcurrency, Route, Scaling};
use crate::plugins::{self, CallResult, PluginLimits, PluginStatus, Plugins};
use crate::schedule::Schedule;

/// Returns the internal interface for handlers that implement the released one.
pub fn adapt(handlers: Arc<dyn Handlers>) -> Arc<dyn Plugins> {
    handlers.clone().as_plugins().unwrap_or_else(|| Arc::new(ForeignHandlers(handlers)))
}

impl<P: Plugins + 'static> Handlers for P {
    fn as_plugins(self: Arc<Self>) -> Option<Arc<dyn Plugins>> {
        Some(self)
    }

    fn route(&self, topic: &str) -> Option<Route> {
        let plugins::Route { plugin, handler, policy, limits, order, spacing, admission } =
            Plugins::route(self, topic)?;
        let PluginLimits { concurrency, batch, rate, .. } = limits;
        Some(Route {
            plugin,
            handler: Arc::new(handler),
            policy,
            concurrency,
            batch,
            order,
            spacing,
            rate,
            admission,
        })
    }

    fn plugins(&self) -> usize {
        self.count()
    }

    fn concurrency(&self) -> Vec<PluginConcurrency> {
        self.statuses().into_iter().filter_map(|status| status.concurrency).collect()
    }

    fn scaling(&self, plugin: &str) -> Option<Scaling> {
        Plugins::scaling(self, plugin)
    }

    fn digest(&self, topic: &str) -> Option<Arc<str>> {
        Plugins::digest(self, topic)
    }

    fn dead_letter_topics(&self, topic: &str) -> Vec<String> {
        Plugins::dead_letter_topics(self, topic)
    }

    fn schedules(&self) -> Vec<Schedule> {
        Plugins::schedules(self)
    }

    fn routing(&self) -> Vec<Routing> {
        Plugins::routing(self)
    }

    fn is_loading(&self) -> bool {
        Plugins::is_loading(self)
    }
}

#[async_trait]
impl<H: plugins::Handler + ?Sized> Handler for Arc<H> {
    async fn handle(&self, claim: &Arc<Claim>, call: CallControl) -> Handled {
        let (handled, _details) = self.attempt(claim, &Past::default(), call).await;
        handled
    }

    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        past: &Past,
        call: CallControl,
    ) -> (Handled, CallDetails) {
        let CallControl { stop, checkpoints, outbox, endpoints, recipient, batch_wait } = call;
        let call = plugins::CallControl {
            stop,
            checkpoints,
            outbox,
            endpoints,
            recipient,
            batch_wait,
            ..Default::default()
        };
        let CallResult { handled, contacts, log, .. } =
            H::attempt(self, claim, &past.clone().into(), call).await;
        (handled, CallDetails { contacts, log })
    }

    fn threads(&self) -> Option<Handle> {
        H::threads(self)
    }
}

/// Another program's [`Handlers`], which the relay uses as [`Plugins`].
struct ForeignHandlers(Arc<dyn Handlers>);

impl Plugins for ForeignHandlers {
    fn route(&self, topic: &str) -> Option<plugins::Route> {
        let Route { plugin, handler, policy, concurrency, batch, order, spacing, rate, admission } =
            self.0.route(topic)?;
        // The relay chooses the concurrency only if the route has the default value and no batches.
        let may_scale = concurrency == CONCURRENCY_START && batch.is_none();
        let offered_scaling = self.0.scaling(&plugin);
        let scaling = if may_scale { offered_scaling } else { None };
        // The released `CallControl` has no field for pacing, so these handlers can't be paced.
        let limits = PluginLimits {
            concurrency,
            scaling,
            batch,
            rate,
            pacing: Some(false),
            ..PluginLimits::default()
        };
        Some(plugins::Route {
            plugin,
            handler: Arc::new(ForeignHandler(handler)),
            policy,
            limits,
            order,
            spacing,
            admission,
        })
    }

    fn count(&self) -> usize {
        self.0.plugins()
    }

    fn statuses(&self) -> Vec<PluginStatus> {
        let status = |limit: PluginConcurrency| PluginStatus {
            plugin: limit.plugin.clone(),
            concurrency: Some(limit),
            ..PluginStatus::default()
        };
        self.0.concurrency().into_iter().map(status).collect()
    }

    fn scaling(&self, plugin: &str) -> Option<Scaling> {
        self.0.scaling(plugin)
    }

    fn digest(&self, topic: &str) -> Option<Arc<str>> {
        self.0.digest(topic)
    }

    fn dead_letter_topics(&self, topic: &str) -> Vec<String> {
        self.0.dead_letter_topics(topic)
    }

    fn schedules(&self) -> Vec<Schedule> {
        self.0.schedules()
    }

    fn routing(&self) -> Vec<Routing> {
        self.0.routing()
    }

    fn event_types(&self, _: &str) -> Option<EventTypes> {
        None
    }

    fn is_loading(&self) -> bool {
        self.0.is_loading()
    }
}

/// Another program's [`Handler`], which the relay uses as a [`plugins::Handler`].
struct ForeignHandler(Arc<dyn Handler>);

#[async_trait]
impl plugins::Handler for ForeignHandler {
    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: plugins::CallControl,
    ) -> CallResult {
        let plugins::CallControl {
            stop,
            checkpoints,
            outbox,
            endpoints,
            recipient,
            batch_wait,
            ..
        } = call;
        let call = CallControl { stop, checkpoints, outbox, endpoints, recipient, batch_wait };
        let (handled, CallDetails { contacts, log }) =
            self.0.attempt(claim, &previous.past, call).await;
        CallResult { contacts, log, ..handled.into() }
    }

    fn threads(&self) -> Option<Handle> {
        self.0.threads()
    }
}
