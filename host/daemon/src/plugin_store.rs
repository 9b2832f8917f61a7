//! Gives the plugin host access to an outbox's database.
//!
//! The host stores two kinds of records there. A *proof* says that a plugin version has delivered a
//! message. A *sighting* says that a relay has seen a subscriber.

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
    /// Lists a failure to record a proof among the relay's problems.
    proof_report: Report,
}

impl StoreForPlugins {
    pub fn new(admin: Arc<dyn OutboxAdmin>, recent: Arc<Recent>) -> Self {
        StoreForPlugins { admin, proof_report: recent.reports.add_on_demand("deploys"), recent }
    }
}

#[async_trait]
impl PluginStore for StoreForPlugins {
    async fn proofs(&self) -> Result<Vec<String>, String> {
        self.admin.deploys().map_err(to_text)?.proofs().await.map_err(to_text)
    }

    async fn add_proof(&self, plugin: &str, id: &str) -> Result<(), String> {
        let added =
            self.admin.deploys().map_err(to_text)?.add_proof(plugin, id).await.map_err(to_text);
        self.proof_report.set(
            added.as_ref().err().map(|error| {
                format!("recording which plugin versions have delivered fails: {error}")
            }),
        );
        added
    }

    /// Returns the database's time in milliseconds, and the sightings.
    async fn sightings(&self) -> Result<(i64, Vec<String>), String> {
        self.admin.deploys().map_err(to_text)?.sightings().await.map_err(to_text)
    }

    async fn change_sightings(&self, add: &[String], remove: &[String]) -> Result<(), String> {
        self.admin.deploys().map_err(to_text)?.change_sightings(add, remove).await.map_err(to_text)
    }

    async fn key_backlog(
        &self,
        topic: &str,
        key: &str,
        before: MessageId,
    ) -> Result<KeyBacklog, String> {
        self.admin
            .deploys()
            .map_err(to_text)?
            .key_backlog(topic, key, before)
            .await
            .map_err(to_text)
    }

    /// Discards the copies that were made for a subscriber after it disappeared at `since`, unless
    /// they have had an attempt. `is_selected` picks that subscriber's topics.
    async fn discard_untried(
        &self,
        is_selected: &(dyn for<'a> Fn(&'a str) -> bool + Sync),
        since: Instant,
    ) -> Result<(), String> {
        for stats in self.admin.bounded_stats().await.map_err(to_text)? {
            if stats.live() > 0 && is_selected(&stats.topic) {
                surplus::discard(&*self.admin, &stats.topic, since).await.map_err(to_text)?;
                // Make the relay count again. It doesn't count an idle outbox, so the metrics would
                // keep the old numbers.
                self.recent.activity.note();
            }
        }
        Ok(())
    }
}

fn to_text(error: StoreError) -> String {
    error.to_string()
}
