//! What the plugin host needs from an outbox's database. The daemon implements it.

use async_trait::async_trait;
use outboxd_core::MessageId;

/// The database operations that the plugin host needs from one outbox. Each error is one line.
#[async_trait]
pub trait PluginStore: Send + Sync {
    /// Returns the plugin and the proof ID of each version that has delivered a message.
    async fn proofs(&self) -> Result<Vec<(String, String)>, String>;

    /// Records that the version with this proof ID has delivered a message.
    async fn add_proof(&self, plugin: &str, id: &str) -> Result<(), String>;

    /// Returns the database's time in milliseconds, and the records of [`crate::sightings`].
    async fn sightings(&self) -> Result<(i64, Vec<String>), String>;

    /// Inserts and deletes sightings.
    async fn change_sightings(&self, add: &[String], remove: &[String]) -> Result<(), String>;

    /// Returns whether `topic` may have unfinished messages of `key` that precede `before`.
    async fn may_have_backlog(
        &self,
        topic: &str,
        key: &str,
        before: MessageId,
    ) -> Result<bool, String>;
}
