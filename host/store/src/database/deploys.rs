//! Implements [`OutboxDeploys`] for all databases. It records what relays must know about plugins
//! across deploys: which are paused, have delivered or have loaded, and which are subscribers.
//!
//! Each record is a *marker*: a row of the control table with an empty topic, whose key is a fixed
//! prefix followed by the data. Cancellations are in the same table. Their keys are a message ID
//! of 36 characters, or end in a word such as ` deleted`, so no marker's key may look like that.

use async_trait::async_trait;
use outboxd_core::{MessageId, TopicPattern};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Database, Query, Reader, query};
use crate::text::Text;
use crate::{Feature, OutboxDeploys, OutboxError, PauseChange, Paused, PluginPause};

/// The prefix of a [`Proof`], which follows as JSON. The key's length and its closing brace keep
/// relays from mistaking it for a cancellation.
const PROOF: &str = "this plugin version has delivered: ";

/// The prefix for a plugin that has loaded. A JSON pair of the environment and the plugin follows.
/// A pair whose plugin is null only records that tracking has started.
const LOADED: &str = "this environment has loaded this plugin: ";

/// The prefix for a *sighting*: a subscriber that a relay has seen recently. A JSON object follows.
const SIGHTING: &str = "a relay has seen this subscriber lately: ";

/// The prefix for a pattern that is paused with its plugin. The pattern follows, and then the
/// plugin in quotes. `due_topics.sql` finds these markers by the prefix's first letter.
const PAUSED_PATTERN: &str = "paused with their plugin are the topics: ";

/// The prefix for a topic that is paused with its plugin, in the same format.
const PAUSED_TOPIC: &str = "this topic was paused with its plugin: ";

/// The longest key that the control table holds on MySQL, which would truncate a longer one.
const KEY_BYTES_MAX: usize = 1001;

/// The most proofs of one plugin. That leaves room for a canary, a rolling deploy and a rollback.
const PROOFS_MAX: usize = 5;

/// No index finds pending messages by key, so `key_backlog` reads at most this many of a topic.
const PENDING_READ_MAX: i64 = 1000;

/// Records that a plugin version has delivered a message.
#[derive(Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
struct Proof {
    plugin: String,
    /// Orders the proofs of a plugin.
    number: u64,
    /// Identifies the version.
    id: String,
}

impl Proof {
    fn key(&self) -> String {
        format!(
            "{PROOF}{}",
            serde_json::to_string(self).expect("strings and numbers are valid JSON")
        )
    }
}

/// Returns the statement that deletes one marker.
fn delete_marker(database: &impl Database, key: String) -> Query {
    // The statement deletes all markers with a prefix, except for one. Here the prefix is the whole
    // key, and there is no exception.
    query!(database.sql().delete_markers, key, "")
}

/// Reads the markers with this prefix, and parses the JSON after it. Invalid ones are skipped.
pub(super) async fn read_markers<T: DeserializeOwned>(
    database: &impl Database,
    prefix: &str,
) -> Result<Vec<T>, OutboxError> {
    let keys: Vec<(Text,)> = database.rows(query!(database.sql().list_markers, prefix)).await?;
    Ok(keys
        .iter()
        .filter_map(|(key,)| serde_json::from_str(key.0.strip_prefix(prefix)?).ok())
        .collect())
}

fn encode_pause(PluginPause { plugin, paused }: &PluginPause) -> String {
    match paused {
        Paused::Pattern(pattern) => format!("{PAUSED_PATTERN}{pattern} \"{plugin}\""),
        Paused::Topic(topic) => format!("{PAUSED_TOPIC}{topic} \"{plugin}\""),
    }
}

fn pause_query(database: &impl Database, change: &PauseChange) -> Result<Query, OutboxError> {
    Ok(match change {
        PauseChange::Add(pause) => {
            let key = encode_pause(pause);
            if key.len() > KEY_BYTES_MAX {
                return Err(OutboxError::refused(format!(
                    "a topic of plugin {:?} is too long; pause it by its name",
                    pause.plugin
                )));
            }
            query!(database.sql().add_marker, key)
        }
        PauseChange::Remove(pause) => delete_marker(database, encode_pause(pause)),
        PauseChange::PauseTopic(topic) => {
            database.check_topic(topic)?;
            query!(database.sql().pause_topic, topic)
        }
        PauseChange::ResumeTopic(topic) => query!(database.sql().resume_topic, topic),
    })
}

fn decode_pause(key: &str) -> Option<PluginPause> {
    let (rest, plugin) = key.strip_suffix('"')?.rsplit_once(" \"")?;
    let paused = match rest.strip_prefix(PAUSED_PATTERN) {
        Some(pattern) => Paused::Pattern(TopicPattern::parse(pattern).ok()?),
        None => Paused::Topic(rest.strip_prefix(PAUSED_TOPIC)?.into()),
    };
    Some(PluginPause { plugin: plugin.into(), paused })
}

#[async_trait]
impl<D: Database> OutboxDeploys for D {
    async fn plugin_pauses(&self) -> Result<Vec<PluginPause>, OutboxError> {
        // Pauses have two prefixes, so list all markers.
        let mut keys: Vec<(Text,)> = self.rows(query!(self.sql().list_markers, "")).await?;
        keys.sort_by(|(a,), (b,)| a.0.cmp(&b.0));
        Ok(keys.iter().filter_map(|(key,)| decode_pause(&key.0)).collect())
    }

    async fn change_pauses(
        &self,
        required: Option<&PluginPause>,
        changes: &[PauseChange],
    ) -> Result<bool, OutboxError> {
        // Deleting the required record and adding it again locks it, in every database.
        let lock = required.map(|pause| delete_marker(self, encode_pause(pause)));
        let restore = required.cloned().map(PauseChange::Add);
        let queries = restore.iter().chain(changes).map(|change| pause_query(self, change));
        let queries = queries.collect::<Result<_, _>>()?;
        self.wake_relay_after(self.transaction(lock, queries).await)
    }

    async fn missing_privileges(&self, feature: Feature) -> Result<Option<String>, OutboxError> {
        crate::privileges::missing(self, feature).await
    }

    async fn proofs(&self) -> Result<Vec<(String, String)>, OutboxError> {
        let proofs = read_markers::<Proof>(self, PROOF).await?;
        Ok(proofs.into_iter().map(|proof| (proof.plugin, proof.id)).collect())
    }

    async fn add_proof(&self, plugin: &str, id: &str) -> Result<(), OutboxError> {
        let mut earlier = read_markers::<Proof>(self, PROOF).await?;
        earlier.retain(|proof| proof.plugin == plugin);
        if earlier.iter().any(|proof| proof.id == id) {
            return Ok(());
        }
        earlier.sort();
        let number = earlier.last().map_or(1, |last| last.number.saturating_add(1));
        self.execute(query!(
            self.sql().add_marker,
            Proof { plugin: plugin.into(), number, id: id.into() }.key()
        ))
        .await?;
        // Keep the newest proofs, of which the one just added is the first.
        for old in earlier.iter().rev().skip(PROOFS_MAX - 1) {
            self.execute(delete_marker(self, old.key())).await?;
        }
        Ok(())
    }

    async fn loaded_plugins(&self, environment: &str) -> Result<Vec<String>, OutboxError> {
        let markers: Vec<(String, String)> = read_markers(self, LOADED).await?;
        Ok(markers
            .into_iter()
            .filter(|(name, _)| name == environment)
            .map(|(_, plugin)| plugin)
            .collect())
    }

    async fn add_loaded_plugin(&self, environment: &str, plugin: &str) -> Result<(), OutboxError> {
        let key = format!("{LOADED}{}", serde_json::json!([environment, plugin]));
        self.execute(query!(self.sql().add_marker, key)).await?;
        Ok(())
    }

    async fn sightings(&self) -> Result<(i64, Vec<String>), OutboxError> {
        let rows: Vec<(i64, Option<Text>)> = self
            .rows_for(Reader::Attempt, query!(self.sql().list_markers_with_time, SIGHTING))
            .await?;
        let records = rows
            .iter()
            .filter_map(|(_, key)| Some(key.as_ref()?.0.strip_prefix(SIGHTING)?.to_owned()));
        // Every row has the database's time. If there is no marker, one row has only that.
        let (now_ms, _) = rows.first().ok_or(sqlx::Error::RowNotFound)?;
        Ok((*now_ms, records.collect()))
    }

    async fn change_sightings(&self, add: &[String], remove: &[String]) -> Result<(), OutboxError> {
        let (add, too_long): (Vec<_>, Vec<_>) =
            add.iter().partition(|record| SIGHTING.len() + record.len() <= KEY_BYTES_MAX);
        for record in add {
            self.execute_for_attempt(query!(self.sql().add_marker, format!("{SIGHTING}{record}")))
                .await?;
        }
        for record in remove {
            self.execute_for_attempt(delete_marker(self, format!("{SIGHTING}{record}"))).await?;
        }
        match too_long.first() {
            Some(record) => {
                Err(OutboxError::refused(format!("this subscription is too long: {record}")))
            }
            None => Ok(()),
        }
    }

    async fn may_have_backlog(
        &self,
        topic: &str,
        key: &str,
        before: MessageId,
    ) -> Result<bool, OutboxError> {
        let counts = query!(self.sql().key_backlog, topic, key, PENDING_READ_MAX, before);
        // The row has the size of a sample of the topic's unfinished messages, and how many of
        // those have the key. A sample that has reached its limit may have missed the key.
        let counts = self.rows_for::<(i64, i64)>(Reader::Attempt, counts).await?;
        Ok(!matches!(counts[..], [(..PENDING_READ_MAX, 0)]))
    }
}
