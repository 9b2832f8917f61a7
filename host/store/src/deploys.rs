//! What a relay reads and writes when plugins are deployed, renamed or removed.
//!
//! The records are rows of the control table, whose formats are in `database/deploys.rs`.

use async_trait::async_trait;
use outboxd_core::{MessageId, TopicPattern};

use crate::{Feature, OutboxError};

/// A topic or a pattern that is paused because its plugin is paused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginPause {
    pub plugin: String,
    pub paused: Paused,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Paused {
    /// A topic pattern from the plugin's manifest. If it is a prefix, no topic that matches it is
    /// due.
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

/// One step of pausing or resuming a plugin.
#[derive(Clone, Debug)]
pub enum PauseChange {
    Add(PluginPause),
    Remove(PluginPause),
    PauseTopic(String),
    ResumeTopic(String),
}

/// The operations behind deploys. They need only a relay's usual privileges.
#[async_trait]
pub trait OutboxDeploys: Send + Sync {
    /// Always lists the pauses in the same order, in which changes should also lock them.
    async fn plugin_pauses(&self) -> Result<Vec<PluginPause>, OutboxError>;

    /// Makes the changes in one transaction, so that a relay never sees a part of them. If
    /// `required` is set and no longer stored, it changes nothing and returns false.
    async fn change_pauses(
        &self,
        required: Option<&PluginPause>,
        changes: &[PauseChange],
    ) -> Result<bool, OutboxError>;

    /// Returns the `grant` statements that this role still needs for a feature, or `None` if it
    /// lacks nothing.
    async fn missing_privileges(&self, feature: Feature) -> Result<Option<String>, OutboxError>;

    /// Returns the plugin and the ID of each version that has a *proof*: a record that it has
    /// delivered a message.
    async fn proofs(&self) -> Result<Vec<(String, String)>, OutboxError>;

    /// Records that a plugin version has delivered a message. Only the plugin's latest few versions
    /// are remembered.
    async fn add_proof(&self, plugin: &str, id: &str) -> Result<(), OutboxError>;

    /// Returns the plugins that have run in `environment`.
    async fn loaded_plugins(&self, environment: &str) -> Result<Vec<String>, OutboxError>;

    async fn add_loaded_plugin(&self, environment: &str, plugin: &str) -> Result<(), OutboxError>;

    /// Returns the database's time in milliseconds since the epoch, and the *sightings*: the
    /// records of the subscribers that relays have seen.
    async fn sightings(&self) -> Result<(i64, Vec<String>), OutboxError>;

    /// Adds sightings and then removes others. Each is a JSON object.
    async fn change_sightings(&self, add: &[String], remove: &[String]) -> Result<(), OutboxError>;

    /// Returns whether a key of an ordered topic has unfinished messages whose ID is less than
    /// `before`, or the topic has too many to tell. A dead letter that blocks its key is
    /// unfinished.
    async fn may_have_backlog(
        &self,
        topic: &str,
        key: &str,
        before: MessageId,
    ) -> Result<bool, OutboxError>;
}
