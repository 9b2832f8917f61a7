//! Records in an outbox which plugins have run in the relay's environment, so that a leftover override holds back only new
//! ones. Messages can't tell, since they are copied and purged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use outboxd_plugin::Holds;
use outboxd_store::{OutboxAdmin, Period, StoreError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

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
    pub async fn sync_until(mut self, end: CancellationToken) {
        let mut changes = self.holds.subscribe();
        self.sync().await;
        while end.run_until_cancelled(changes.changed()).await.is_some() {
            self.sync().await;
        }
    }

    /// Reads the record once, adds the plugins that are newly known, and logs those that are newly held.
    pub async fn sync(&mut self) {
        if let Err(error) = self.try_sync().await {
            // The delivery loop reports an outage.
            debug!("cannot record which plugins have loaded: {error}");
        }
    }

    async fn try_sync(&mut self) -> Result<(), StoreError> {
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
