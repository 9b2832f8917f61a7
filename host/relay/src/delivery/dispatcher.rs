//! Assembles a relay: it creates each outbox's delivery loop, and owns the state that the loops
//! share. The binary, the simulations and the benchmarks all use it.

use std::collections::BTreeMap;
use std::sync::Arc;

use outboxd_base::plugins::{Layer, PluginStatus, Plugins, Route};
use outboxd_core::shared_limit::SharedLimit;
use outboxd_store::OutboxLimits;
use outboxd_store::delivery::DeliveryStore;
use tokio_util::sync::CancellationToken;

use super::attempt::DrawJitter;
use super::relay::{Relay, SharedState};
use super::settings::RelayOptions;
use super::shared_limits::Renewer;
use crate::metrics::MeteredHandlers;

/// Holds the plugins and the capacity of one process, and creates the delivery loops that use them.
///
/// It is a [`Layer`] around the plugins, and every layer implements [`Plugins`]. This one reports
/// what limits each plugin, which only the capacity knows.
pub struct Dispatcher {
    plugins: Arc<dyn Plugins>,
    state: SharedState,
    draw_jitter: DrawJitter,
    settings: RelayOptions,
}

impl Dispatcher {
    pub fn new(
        plugins: Arc<dyn Plugins>,
        settings: RelayOptions,
        draw_jitter: DrawJitter,
    ) -> Arc<Dispatcher> {
        let plugins = Arc::new(MeteredHandlers::new(plugins));
        Arc::new(Dispatcher {
            plugins,
            state: SharedState::new(settings.concurrency),
            draw_jitter,
            settings,
        })
    }

    /// Returns the delivery loop of one outbox, which is what a [`Relay`] value is. `outbox` is its
    /// name, if the process has several.
    pub fn relay(&self, store: Arc<dyn DeliveryStore>, outbox: Option<Arc<str>>) -> Relay {
        Relay::new(
            store,
            self.plugins.clone(),
            self.state.clone(),
            outbox,
            self.draw_jitter.clone(),
            self.settings,
        )
    }

    /// Replaces the definitions of the limits that all relays share. A plugin whose limit is not
    /// among them starts no calls.
    pub fn set_limits(&self, limits: BTreeMap<String, SharedLimit>) {
        self.state.slots.update(|capacity, now| capacity.define_shared(limits, now));
    }

    /// Keeps renewing this relay's share of a limit whenever it has messages for it. Cancel `end`
    /// after the calls have drained; the share is then given up.
    pub async fn share_limit(
        &self,
        name: &str,
        store: Arc<dyn OutboxLimits>,
        end: CancellationToken,
    ) {
        Renewer::new(
            name,
            store,
            self.state.slots.clone(),
            self.settings.lease,
            self.draw_jitter.clone(),
        )
        .run(end)
        .await;
    }
}

impl Layer for Dispatcher {
    fn inner(&self) -> &dyn Plugins {
        &*self.plugins
    }

    fn wrap_route(&self, route: Route) -> Route {
        route
    }

    fn wrap_statuses(&self) -> Vec<PluginStatus> {
        // These replace the statuses of the inner plugins.
        self.state.slots.with(|capacity, now| capacity.statuses(now))
    }
}
