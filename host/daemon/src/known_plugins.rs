//! Records in an outbox which plugins have run in the relay's environment.
//!
//! Suppose that `outboxd.toml` overrides a URL in `[plugin.billing]`, and that plugin is renamed to
//! `invoices`. The override then matches no plugin, and `invoices` would send to the URL in its
//! manifest, which may be another environment's. The plugin host therefore *blocks* a plugin that
//! has no overrides but defines the settings of an unmatched one: it gets no messages, unless it is
//! *known* to have run here before.
//!
//! The messages can't show which plugins have run, because they are purged, and copied between
//! environments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use outboxd_plugin::OverrideGuard;
use outboxd_relay::maintenance::Cadence;
use outboxd_store::{OutboxAdmin, OutboxError};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::warn;

const RETRY_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct KnownPlugins {
    store: Arc<dyn OutboxAdmin>,
    environment: String,
    /// The plugin host's state, with the known plugins and those that are blocked.
    guard: watch::Sender<OverrideGuard>,
    /// The plugins that the outbox has recorded. `None` until they have been read.
    recorded: Option<BTreeSet<String>>,
    /// The blocked plugins that have been logged, each with its error.
    logged_errors: BTreeMap<String, String>,
}

impl KnownPlugins {
    pub fn new(
        store: Arc<dyn OutboxAdmin>,
        environment: String,
        guard: watch::Sender<OverrideGuard>,
    ) -> KnownPlugins {
        KnownPlugins { store, environment, guard, recorded: None, logged_errors: BTreeMap::new() }
    }

    /// Syncs whenever the plugin host changes `guard`, which it does when it scans the plugin
    /// folder or activates a version. A failed sync is reported as a problem, and retried.
    pub async fn sync_until(mut self, cadence: Cadence) {
        let mut changes = self.guard.subscribe();
        let mut outage = cadence.outage("deploys", "recording which plugins have loaded");
        loop {
            let synced = self.sync().await;
            outage.track(&synced);
            // After a success, only a change ends the wait.
            let wait = if synced.is_ok() { Duration::MAX } else { RETRY_AFTER };
            if cadence.end.run_until_cancelled(timeout(wait, changes.changed())).await.is_none() {
                return;
            }
        }
    }

    /// Reads the record if it has not been read yet, adds the newly known plugins to it, and logs
    /// those that are newly blocked.
    pub async fn sync(&mut self) -> Result<(), OutboxError> {
        if self.recorded.is_none() {
            self.recorded = Some(self.read_recorded().await?);
        }
        let recorded = self.recorded.get_or_insert_default();
        // The difference of the two sets.
        let newly_known = &self.guard.borrow().known - recorded;
        for plugin in newly_known {
            self.store.add_loaded_plugin(&self.environment, &plugin).await?;
            recorded.insert(plugin);
        }
        let blocked = self.guard.borrow().errors();
        for (plugin, error) in
            blocked.iter().filter(|(plugin, _)| !self.logged_errors.contains_key(*plugin))
        {
            warn!(%plugin, "plugin {plugin} is held back: {error}");
        }
        self.logged_errors = blocked;
        Ok(())
    }

    /// Reads the recorded plugins, and tells the plugin host that they are known.
    async fn read_recorded(&self) -> Result<BTreeSet<String>, OutboxError> {
        let recorded = self.store.loaded_plugins(&self.environment).await?;
        let recorded = BTreeSet::from_iter(recorded);
        self.guard.send_if_modified(|guard| {
            let known_before = guard.known.len();
            guard.known.extend(recorded.iter().cloned());
            guard.known.len() > known_before
        });
        Ok(recorded)
    }
}
