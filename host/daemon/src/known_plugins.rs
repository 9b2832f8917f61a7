//! Records in an outbox which plugins have run in the relay's environment, so that a leftover override holds back only new
//! ones. Messages can't tell, since they are copied and purged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use outboxd_plugin::Holds;
use outboxd_relay::maintenance::Cadence;
use outboxd_store::{OutboxAdmin, Period, StoreError};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::warn;

const RETRY_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct KnownPlugins {
    store: Arc<dyn OutboxAdmin>,
    environment: String,
    holds: watch::Sender<Holds>,
    /// `None` until the outbox's record has been read.
    recorded: Option<BTreeSet<String>>,
    logged: BTreeMap<String, String>,
}

impl KnownPlugins {
    pub fn new(store: Arc<dyn OutboxAdmin>, environment: String, holds: watch::Sender<Holds>) -> KnownPlugins {
        KnownPlugins { store, environment, holds, recorded: None, logged: BTreeMap::new() }
    }

    /// Syncs after each scan of the folder, and after each activation.
    pub async fn sync_until(mut self, cadence: Cadence) {
        let mut changes = self.holds.subscribe();
        let mut outage = cadence.outage("deploys", "recording which plugins have loaded");
        loop {
            let synced = self.sync().await;
            outage.track(&synced);
            let wait = if synced.is_ok() { Duration::MAX } else { RETRY_AFTER };
            if cadence.end.run_until_cancelled(timeout(wait, changes.changed())).await.is_none() {
                return;
            }
        }
    }

    /// Reads the record once, adds the plugins that are newly known, and logs those that are newly held.
    pub async fn sync(&mut self) -> Result<(), StoreError> {
        if self.recorded.is_none() {
            self.recorded = Some(self.read().await?);
        }
        let recorded = self.recorded.get_or_insert_default();
        let new = &self.holds.borrow().known - recorded;
        for plugin in new {
            self.store.deploys()?.add_loaded_plugin(&self.environment, Some(&plugin)).await?;
            recorded.insert(plugin);
        }
        let held = self.holds.borrow().errors();
        for (plugin, error) in held.iter().filter(|(plugin, _)| !self.logged.contains_key(*plugin)) {
            warn!(%plugin, "plugin {plugin} is held back: {error}");
            // Without any record, the next start could take it for a plugin that ran before an upgrade.
            self.store.deploys()?.add_loaded_plugin(&self.environment, None).await?;
        }
        self.logged = held;
        Ok(())
    }

    async fn read(&self) -> Result<BTreeSet<String>, StoreError> {
        let recorded = self.store.deploys()?.loaded_plugins(&self.environment).await?;
        let is_upgrade = recorded.is_none() && has_delivered(&*self.store).await?;
        let recorded = BTreeSet::from_iter(recorded.unwrap_or_default());
        self.holds.send_if_modified(|holds| {
            let count = holds.known.len();
            holds.known.extend(recorded.iter().cloned());
            if is_upgrade {
                holds.trust_first_scan();
            }
            holds.known.len() > count
        });
        Ok(recorded)
    }
}

/// The rollups outlast a purge, but schema 4 has none.
async fn has_delivered(store: &dyn OutboxAdmin) -> Result<bool, StoreError> {
    let rollups = store.tallies(Period::Day).await.map(|rollups| rollups.rows).unwrap_or_default();
    Ok(rollups.iter().any(|(_, rollup)| rollup.delivered + rollup.failed > 0)
        || store.replays()?.oldest_delivery().await?.is_some())
}
