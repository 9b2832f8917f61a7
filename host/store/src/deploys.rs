//! What a relay reads and writes when plugins are deployed, renamed or removed.
//!
//! The records are rows of the control table, whose formats are in `database/deploys.rs`.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{KeyBacklog, MessageId, TopicPattern};

use crate::StoreError;

/// A topic or a pattern that is paused because its plugin is paused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginPause {
    pub plugin: String,
    pub paused: Paused,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Paused {
    /// A topic pattern from the plugin's manifest. If it is a prefix, no topic that matches it is
    /// due. Older relays ignore this record.
    Pattern(TopicPattern),
    /// A topic that got an ordinary topic pause, which ends when the plugin is resumed.
    Topic(String),
}

impl PluginPause {
    /// Whether this is a pattern that matches `topic`.
    pub fn covers(&self, topic: &str) -> bool {
        matches!(&self.paused, Paused::Pattern(pattern) if pattern.matches(topic))
    }
}

/// The operations behind deploys. They work on every released schema, with a relay's usual
/// privileges.
#[async_trait]
pub trait OutboxDeploys: Send + Sync {
    async fn plugin_pauses(&self) -> Result<Vec<PluginPause>, StoreError>;

    async fn add_plugin_pause(&self, pause: &PluginPause) -> Result<(), StoreError>;

    async fn remove_plugin_pause(&self, pause: &PluginPause) -> Result<(), StoreError>;

    /// Returns the IDs of the plugin versions that have a *proof*: a record that the version has
    /// delivered a message.
    async fn proofs(&self) -> Result<Vec<String>, StoreError>;

    /// Records that a plugin version has delivered a message. Only the plugin's latest few versions
    /// are remembered.
    async fn add_proof(&self, plugin: &str, id: &str) -> Result<(), StoreError>;

    /// Returns the plugins that have run in `environment`, or `None` if nothing was ever recorded
    /// for any environment.
    async fn loaded_plugins(&self, environment: &str) -> Result<Option<Vec<String>>, StoreError>;

    /// Records that a plugin has run in `environment`. Without a `plugin`, it only makes
    /// `loaded_plugins` return a list instead of `None`.
    async fn add_loaded_plugin(
        &self,
        environment: &str,
        plugin: Option<&str>,
    ) -> Result<(), StoreError>;

    /// Returns the database's time in milliseconds since the epoch, and the *sightings*: the
    /// records of the subscribers that relays have seen recently.
    async fn sightings(&self) -> Result<(i64, Vec<String>), StoreError>;

    /// Adds sightings and then removes others. Each is a JSON object.
    async fn change_sightings(&self, add: &[String], remove: &[String]) -> Result<(), StoreError>;

    /// Checks whether a key of an ordered topic has unfinished messages whose ID is less than
    /// `before`. This keeps the key's order across the rename of a plugin.
    async fn key_backlog(
        &self,
        topic: &str,
        key: &str,
        before: MessageId,
    ) -> Result<KeyBacklog, StoreError>;

    /// Returns at most `limit` waiting messages that have had no attempt and became due in the last
    /// `within`, oldest first.
    async fn unattempted_messages(
        &self,
        topic: &str,
        within: Duration,
        limit: u32,
    ) -> Result<Vec<MessageId>, StoreError>;
}
