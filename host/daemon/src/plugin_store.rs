//! Gives the plugin host access to an outbox's database.
//!
//! The host stores two kinds of records there. A *proof* says that a plugin version has delivered a
//! message. A *sighting* says that a relay has seen a subscriber.

use std::sync::Arc;

use async_trait::async_trait;
use outboxd_base::problems::Report;
use outboxd_core::MessageId;
use outboxd_plugin::PluginStore;
use outboxd_relay::metrics::Recent;
use outboxd_store::{OutboxAdmin, OutboxError};

pub struct StoreForPlugins {
    admin: Arc<dyn OutboxAdmin>,
    /// Lists a failure to record a proof among the relay's problems.
    proof_report: Report,
}

impl StoreForPlugins {
    pub fn new(admin: Arc<dyn OutboxAdmin>, recent: &Recent) -> Self {
        StoreForPlugins { admin, proof_report: recent.reports.add_on_demand("deploys") }
    }
}

#[async_trait]
impl PluginStore for StoreForPlugins {
    async fn proofs(&self) -> Result<Vec<(String, String)>, String> {
        self.admin.proofs().await.map_err(to_text)
    }

    async fn add_proof(&self, plugin: &str, id: &str) -> Result<(), String> {
        let added = self.admin.add_proof(plugin, id).await.map_err(to_text);
        self.proof_report.set(
            added.as_ref().err().map(|error| {
                format!("recording which plugin versions have delivered fails: {error}")
            }),
        );
        added
    }

    /// Returns the database's time in milliseconds, and the sightings.
    async fn sightings(&self) -> Result<(i64, Vec<String>), String> {
        self.admin.sightings().await.map_err(to_text)
    }

    async fn change_sightings(&self, add: &[String], remove: &[String]) -> Result<(), String> {
        self.admin.change_sightings(add, remove).await.map_err(to_text)
    }

    async fn may_have_backlog(
        &self,
        topic: &str,
        key: &str,
        before: MessageId,
    ) -> Result<bool, String> {
        self.admin.may_have_backlog(topic, key, before).await.map_err(to_text)
    }
}

fn to_text(error: OutboxError) -> String {
    error.to_string()
}
