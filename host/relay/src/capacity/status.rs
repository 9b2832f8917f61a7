//! Says what limits each plugin, for the admin UI and the metrics.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_base::plugins::{PluginConcurrency, PluginStatus};
use outboxd_core::concurrency::Restraint;

use super::calls::Capacity;
use super::message::OutboxId;
use super::outboxes::OutboxAccount;
use super::plugin::PluginAccount;

/// A limit counts as the bottleneck for this long after it was reached.
const REACHED_FOR: Duration = Duration::from_secs(5);

impl<M> Capacity<M> {
    /// Returns why due messages of an outbox can't start at all, if a shared limit is unavailable.
    pub fn unavailable_limit(&self, outbox: OutboxId) -> Option<Arc<str>> {
        let mut refusing =
            self.shared.iter().filter(|(_, shared)| shared.refused_outboxes().any(|refused| refused == outbox));
        refusing.find_map(|(name, shared)| shared.problem(name))
    }

    /// Returns an outbox's account of one plugin.
    pub fn account(&self, outbox: OutboxId, plugin: &str) -> OutboxAccount {
        self.plugins.get(plugin).map(|plugin| plugin.outboxes.of(outbox)).unwrap_or_default()
    }

    /// Returns an outbox's accounts of all plugins.
    pub fn accounts(&self, outbox: OutboxId) -> impl Iterator<Item = OutboxAccount> {
        self.plugins.values().map(move |plugin| plugin.outboxes.of(outbox))
    }

    pub fn statuses(&mut self, now: Instant) -> Vec<PluginStatus> {
        self.plugins.iter_mut().map(|(name, plugin)| status(name, plugin, now)).collect()
    }
}

fn status<M>(name: &Arc<str>, plugin: &mut PluginAccount<M>, now: Instant) -> PluginStatus {
    plugin.update_slots(now);
    let is_automatic = plugin.limits.scaling.is_some();
    let restraint = match plugin.full {
        _ if plugin.held_back.is_slowed(now) => Restraint::Refusals,
        _ if is_automatic => plugin.automatic_limit(now).1,
        Some((at, restraint)) if now < at + REACHED_FOR => restraint,
        _ => Restraint::Demand,
    };
    let concurrency = PluginConcurrency { plugin: name.clone(), limit: plugin.slots(), is_automatic, restraint };
    PluginStatus {
        plugin: name.clone(),
        concurrency: plugin.limits.batch.is_none().then_some(concurrency),
        waits_for: plugin.refused.clone().filter(|(at, _)| now < *at + REACHED_FOR).map(|(_, account)| account),
        paced_destinations: plugin.held_back.paces.active(now),
    }
}
