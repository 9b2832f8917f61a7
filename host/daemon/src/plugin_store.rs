//! Connects the plugin host to an outbox's database.

use std::sync::Arc;

use async_trait::async_trait;
use outboxd_admin::operations::surplus;
use outboxd_base::problems::Report;
use outboxd_core::{KeyBacklog, MessageId};
use outboxd_plugin::PluginStore;
use outboxd_relay::metrics::Recent;
use outboxd_store::{OutboxAdmin, StoreError};
use tokio::time::Instant;

pub struct StoreForPlugins {
    admin: Arc<dyn OutboxAdmin>,
    recent: Arc<Recent>,
    proofs: Report,
}

impl StoreForPlugins {
    pub fn new(admin: Arc<dyn OutboxAdmin>, recent: Arc<Recent>) -> Self {
        StoreForPlugins { admin, proofs: recent.reports.add_on_demand("deploys"), recent }
    }
}

#[async_trait]
impl PluginStore for StoreForPlugins {
    async fn proofs(&self) -> Result<Vec<String>, String> {
        self.admin.deploys().map_err(line)?.proofs().await.map_err(line)
    }

    async fn add_proof(&self, plugin: &str, id: &str) -> Result<(), String> {
        let added = self.admin.deploys().map_err(line)?.add_proof(plugin, id).await.map_err(line);
        self.proofs.set(
            added.as_ref().err().map(|error| format!("recording which plugin versions have delivered fails: {error}")),
        );
        added
    }

    async fn sightings(&self) -> Result<(i64, Vec<String>), String> {
        self.admin.deploys().map_err(line)?.sightings().await.map_err(line)
    }

    async fn change_sightings(&self, add: &[String], remove: &[String]) -> Result<(), String> {
        self.admin.deploys().map_err(line)?.change_sightings(add, remove).await.map_err(line)
    }

    async fn key_backlog(&self, topic: &str, key: &str, before: MessageId) -> Result<KeyBacklog, String> {
        self.admin.deploys().map_err(line)?.key_backlog(topic, key, before).await.map_err(line)
    }

    async fn discard_untried(
        &self,
        topics: &(dyn for<'a> Fn(&'a str) -> bool + Sync),
        since: Instant,
    ) -> Result<(), String> {
        for stats in self.admin.bounded_stats().await.map_err(line)? {
            if stats.live() > 0 && topics(&stats.topic) {
                surplus::discard(&*self.admin, &stats.topic, since).await.map_err(line)?;
                // An idle outbox is not counted, so its metrics would keep the old numbers.
                self.recent.activity.note();
            }
        }
        Ok(())
    }
}

fn line(error: StoreError) -> String {
    error.to_string()
}
