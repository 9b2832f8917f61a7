//! The store's interface for operators: searches, bulk changes, purging, rollups and the audit log.
//!
//! This module has the traits and their types. `database/` implements them for the three databases.
//!
//! To *stamp* an outbox is to mark it with its environment. No method has a default, or a wrapper
//! could turn a feature off by leaving it out.

pub(crate) mod contents;
pub(crate) mod delivered_summary;
pub mod needle;
pub(crate) mod operator_changes;
pub(crate) mod progress;
pub(crate) mod purge;
pub(crate) mod recipient_search;
pub mod record_rows;
pub(crate) mod records;
pub(crate) mod replay;
pub(crate) mod rollups;
mod selection;
pub(crate) mod submissions;
pub mod waits;
pub(crate) mod whole_words;

use std::str::FromStr;
use std::time::Duration;

use crate::{
    OutboxContents, OutboxDeploys, OutboxEndpoints, OutboxLimits, OutboxReplay, OutboxSchedules,
};
use async_trait::async_trait;
use outboxd_core::transcript::Transcript;
use outboxd_core::{MessageId, State, binary};
pub use selection::{Operation, Selection};
use serde::{Deserialize, Serialize};

use crate::from_row::from_row;
use crate::{OutboxError, OutboxRecords};

/// The largest payload that [`OutboxAdmin::show`] loads. Bytes.
pub const PAYLOAD_SHOWN_BYTES_MAX: i64 = 64 << 10;

/// The operations that operators perform on the outbox, such as inspecting, redriving, purging and
/// pausing.
#[async_trait]
pub trait OutboxAdmin:
    OutboxRecords
    + OutboxContents
    + OutboxReplay
    + OutboxSchedules
    + OutboxEndpoints
    + OutboxDeploys
    + OutboxLimits
    + operator_changes::OutboxChanges
    + submissions::OutboxSubmissions
{
    /// Lists the messages that match, newest first. To get the next page, pass the ID of the last
    /// message as `after`.
    async fn list(
        &self,
        filter: &MessageFilter,
        after: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<MessageSummary>, OutboxError>;

    /// Loads one message with its payload, headers and history. Returns `None` if it doesn't exist.
    async fn show(&self, id: MessageId) -> Result<Option<MessageDetail>, OutboxError>;

    /// Returns the message counts of every topic that has a message or is paused, sorted by name.
    /// The cost grows with the number of undelivered messages, not of delivered ones.
    async fn stats(&self) -> Result<Vec<TopicStats>, OutboxError>;

    /// Like [`OutboxAdmin::stats`], but its cost is bounded. See [`TopicStats::is_estimate`]. If
    /// the outbox has more than 100,000 dead or 200,000 undelivered messages, smaller counts may be
    /// estimates too.
    async fn bounded_stats(&self) -> Result<Vec<TopicStats>, OutboxError>;

    /// Returns whether an index finds delivered messages by key. [`crate::index_keys`] adds it.
    async fn finds_keys(&self) -> Result<bool, OutboxError>;

    /// Returns how long each topic's failed and held messages have been waiting, in no order. It
    /// costs less than [`OutboxAdmin::stats`].
    async fn waits(&self) -> Result<Vec<crate::TopicWaits>, OutboxError>;

    /// Returns the ages of a topic's two oldest messages that are held for different keys. It
    /// leaves out keys that are blocked, paused, failing or wait for a delay.
    async fn oldest_held(&self, topic: &str) -> Result<Vec<Duration>, OutboxError>;

    /// Reads the head and the pause of one key.
    async fn key_wait(&self, topic: &str, key: &str) -> Result<crate::KeyWait, OutboxError>;

    /// Counts the enabled endpoints. One is newly failing if its failures started `within` this
    /// time. It reads all endpoints.
    async fn endpoint_counts(&self, within: Duration)
    -> Result<crate::EndpointCounts, OutboxError>;

    /// Returns up to ten tenants that have a failing endpoint, the latest first. It reads all
    /// endpoints.
    async fn failing_tenants(&self) -> Result<Vec<String>, OutboxError>;

    /// Makes at most `limit` of the selected dead letters pending again, in the order in which they
    /// were dead-lettered, and returns how many.
    ///
    /// Each keeps its ID. Its attempts and lease expiries restart at 0, and its `expires_at` is
    /// removed if that time has passed. The first message is due after `first_after`, and each
    /// further one `spacing` later. A message that was discarded before its first attempt keeps its
    /// delay.
    async fn redrive(
        &self,
        selection: &Selection,
        limit: u32,
        first_after: Duration,
        spacing: Duration,
    ) -> Result<u64, OutboxError>;

    /// Dead-letters at most `limit` of the selected messages with the reason `discarded`, and
    /// returns how many.
    ///
    /// A message in flight loses its lease. In an ordered topic, the keys continue without the
    /// discarded messages. A replayed message that has had no attempt yet goes back to the state
    /// `delivered` instead.
    async fn discard(&self, selection: &Selection, limit: u32) -> Result<u64, OutboxError>;

    /// Makes at most `limit` of the selected pending messages due now, and returns how many. An
    /// overdue message counts, and keeps its place in the queue.
    async fn retry_now(&self, selection: &Selection, limit: u32) -> Result<u64, OutboxError>;

    /// Deletes at most `limit` messages of `state` that finished more than `older_than` ago, except
    /// those that block their key. Returns how many.
    async fn purge(
        &self,
        state: Finished,
        older_than: Duration,
        limit: u32,
    ) -> Result<u64, OutboxError>;

    /// Deletes those of the messages that are delivered or dead, and returns how many. Discard a
    /// dead letter first, since it may block its key.
    async fn erase(&self, ids: &[MessageId]) -> Result<u64, OutboxError>;

    /// Returns the environments that the outbox is marked as belonging to. There is at most one,
    /// except while [`OutboxAdmin::stamp`] changes it.
    async fn environments(&self) -> Result<Vec<String>, OutboxError>;

    /// Marks the outbox as belonging to an environment, replacing any earlier one. `None` removes
    /// the marker.
    async fn stamp(&self, environment: Option<&str>) -> Result<(), OutboxError>;

    /// Returns the age and size of the delivered messages that are still stored, or `None` if there
    /// are none. It reads a bounded number of rows.
    async fn kept(&self) -> Result<Option<crate::Kept>, OutboxError>;

    /// Stops all relays from claiming `topic` until it is resumed. Returns whether that changed
    /// anything.
    async fn pause(&self, topic: &str) -> Result<Changed, OutboxError>;

    /// Resumes a paused topic. Returns whether that changed anything.
    async fn resume(&self, topic: &str) -> Result<Changed, OutboxError>;

    /// Lists the keys with messages in topics that are ordered or limited by key, longest wait
    /// first.
    async fn keys(&self, filter: &KeyFilter, limit: u32) -> Result<Vec<KeySummary>, OutboxError>;

    /// Pauses a key, so that none of its messages gets a slot for `time`. If its head is due but
    /// not yet claimed, the head loses its slot.
    async fn pause_key(&self, topic: &str, key: &str, time: Duration) -> Result<(), OutboxError>;

    /// Ends a key's pause, and makes its head due if that is delayed. Returns whether the key was
    /// paused or the head was delayed.
    async fn resume_key(&self, topic: &str, key: &str) -> Result<Changed, OutboxError>;

    /// Lists the topics whose due messages wait only for a per-key rate limit. Paused topics are
    /// left out.
    async fn spaced(&self) -> Result<Vec<SpacedTopic>, OutboxError>;

    /// Lists the topics that are, or were, ordered or limited by key. Costs one index probe per
    /// topic.
    async fn ordered_topics(&self) -> Result<Vec<String>, OutboxError>;

    /// Cleans up a topic that is no longer ordered or limited by key. It makes at most `limit` held
    /// messages pending, and deletes the topic's keys once none is held. Returns how many rows it
    /// changed, so 0 means that the cleanup is complete.
    async fn unorder(&self, topic: &str, limit: u32) -> Result<u64, OutboxError>;

    /// Completes at most `limit` cancellations that producers have recorded, and returns how many.
    /// It deletes cancelled messages whose last attempt has ended, frees their keys, and cancels
    /// their copies for the next call to complete.
    async fn complete_cancellations(&self, limit: u32) -> Result<u64, OutboxError>;

    /// Deletes at most `limit` replace keys whose messages are finished and were due more than
    /// `older_than` ago, and returns how many.
    async fn purge_replacements(
        &self,
        older_than: Duration,
        limit: u32,
    ) -> Result<u64, OutboxError>;

    /// Returns `Ok(Some(error))` if the schema is too old or too new for this binary. That may
    /// change while a relay runs.
    async fn schema_error(&self) -> Result<Option<OutboxError>, OutboxError>;

    /// Succeeds if the database responds.
    async fn ping(&self) -> Result<(), OutboxError>;

    /// Finds the holder of the oldest snapshot, which keeps the database from removing dead rows.
    /// Returns `None` if the database has no such snapshot.
    async fn oldest_snapshot(&self) -> Result<Option<SnapshotHolder>, OutboxError>;

    /// Returns whether notifications reach this process. It doesn't query the database.
    fn listening(&self) -> Listening;
}

from_row! {
    /// The holder of a database's oldest snapshot.
    #[derive(Clone, Debug, PartialEq)]
    pub struct SnapshotHolder {
        /// The pid of a session, or the name of a prepared transaction or a replication slot.
        pub holder: String,
        /// The snapshot's age in seconds, or `None` if it is unknown. For a replication slot or a
        /// standby, it is a lower bound.
        pub age_s: Option<f64>,
        /// The query that the holder runs, or ran last.
        pub query: Option<String>,
    }
}

impl SnapshotHolder {
    /// Describes the snapshot's age, its holder and the query on one line.
    pub fn told(&self) -> String {
        let age = self
            .age_s
            .map_or("for an unknown time".into(), |age| format!("for {}", format_seconds(age)));
        let query = self
            .query
            .as_deref()
            .map(|query| query.split_whitespace().collect::<Vec<_>>().join(" "));
        let query = query
            .map(|query| format!(": {}", query.chars().take(120).collect::<String>()))
            .unwrap_or_default();
        format!("{age} by {}{query}", self.holder)
    }
}

/// Formats a duration in seconds, minutes or hours, as in `5 min`.
pub(crate) fn format_seconds(seconds: f64) -> String {
    match seconds {
        s if s < 120.0 => format!("{s:.0} s"),
        s if s < 7200.0 => format!("{:.0} min", s / 60.0),
        s => format!("{:.0} h", s / 3600.0),
    }
}

/// Whether a relay is notified of new messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Listening {
    /// The relay doesn't listen, because its settings or its database don't allow it.
    #[default]
    Never,
    Yes,
    /// The connection was lost, and the relay is reconnecting. Meanwhile, polling finds due
    /// messages.
    Lost,
}

/// Whether an operation changed anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changed {
    Yes,
    No,
}

impl Changed {
    pub fn from_rows(rows: u64) -> Self {
        if rows > 0 { Changed::Yes } else { Changed::No }
    }
}

/// The two states that a purge may delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finished {
    Delivered,
    Dead,
}

/// A filter for messages. Empty fields match everything.
#[derive(Clone, Debug, Default)]
pub struct MessageFilter {
    pub state: Option<State>,
    pub topic: Option<String>,
    pub reason: Option<String>,
}

/// A filter for keys. Empty fields match everything.
#[derive(Clone, Debug, Default)]
pub struct KeyFilter {
    pub topic: Option<String>,
    pub state: Option<KeyState>,
}

/// The state of a key in a topic that is ordered or limited by key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyState {
    /// The next message may be claimed.
    Ready,
    Processing,
    /// The next message is due later: it waits for a retry, or was published with a delay.
    Waiting,
    /// The key is paused, because its plugin or its target asked for it, its circuit breaker is
    /// open, or it has a rate limit.
    Paused,
    /// A dead letter blocks the key.
    Blocked,
}

impl KeyState {
    pub const ALL: [KeyState; 5] = [
        KeyState::Ready,
        KeyState::Processing,
        KeyState::Waiting,
        KeyState::Paused,
        KeyState::Blocked,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            KeyState::Ready => "ready",
            KeyState::Processing => "processing",
            KeyState::Waiting => "waiting",
            KeyState::Paused => "paused",
            KeyState::Blocked => "blocked",
        }
    }
}

impl FromStr for KeyState {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        KeyState::ALL.into_iter().find(|state| state.as_str() == text).ok_or_else(|| {
            format!(
                "state {text:?} is not one of {}",
                KeyState::ALL.map(KeyState::as_str).join(", ")
            )
        })
    }
}

/// A key of a topic that is ordered or limited by key. Times are milliseconds since the epoch;
/// waits are on the database's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, utoipa::ToSchema)]
pub struct KeySummary {
    pub topic: String,
    pub key: String,
    /// `ready`, `processing`, `waiting`, `paused` or `blocked`.
    pub state: String,
    /// The ID of the message at the head of the key's queue, which blocks the key if it is dead.
    pub head: Option<String>,
    /// The death of the head, or its publishing if it is not dead; for a key without a head, the
    /// time since which it is free.
    pub since_ms: i64,
    /// Why the key is paused, or else the reason of the head's last failure.
    pub reason: Option<String>,
    pub error: Option<String>,
    /// The time until the key's pause ends, or its head is due. Milliseconds.
    pub due_in_ms: Option<u64>,
    /// The number of messages that wait behind the head, counted up to 100,000.
    pub depth: u64,
}

/// The most messages of one key that are counted.
pub const KEY_DEPTH_MAX: u64 = 100_000;

/// A message without its payload. Times are milliseconds since the epoch; ages and waits are on the
/// database's clock.
#[derive(Clone, Debug, Default, Serialize, utoipa::ToSchema)]
pub struct MessageSummary {
    pub id: String,
    pub topic: String,
    pub key: Option<String>,
    pub state: String,
    pub attempts: u32,
    /// The number of lease expiries since the last attempt that ended.
    pub lapses: u32,
    pub reason: Option<String>,
    pub last_error: Option<String>,
    pub created_at_ms: i64,
    /// The time when the message is due, or when its lease ends.
    pub available_at_ms: i64,
    pub expires_at_ms: Option<i64>,
    pub delivered_at_ms: Option<i64>,
    pub dead_at_ms: Option<i64>,
}

impl MessageSummary {
    /// Returns whether the message has a reason for more than having waited inside a relay.
    pub fn has_failed(&self) -> bool {
        let finished_attempts = self.attempts.saturating_sub((self.state == "processing").into());
        let reason = self.reason.as_deref();
        let is_waiting = self.state != "dead"
            && crate::retries::has_only_waited(
                finished_attempts,
                reason,
                self.last_error.as_deref(),
            );
        reason.is_some() && !is_waiting
    }
}

/// One message with all its details.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct MessageDetail {
    #[serde(flatten)]
    pub summary: MessageSummary,
    pub dedup_key: Option<String>,
    pub headers: serde_json::Value,
    /// The payload as text, with invalid UTF-8 replaced. Null if it is binary or larger than 64
    /// KiB.
    pub payload: Option<String>,
    /// A binary payload, in base64. Null if the payload is JSON or larger than 64 KiB.
    pub payload_base64: Option<String>,
    /// The content type of a binary payload. Null if the payload is JSON.
    pub content_type: Option<String>,
    pub payload_bytes: u64,
    pub history: Vec<HistoryEntry>,
}

impl MessageDetail {
    /// The bytes of a binary payload, unless it was too large to load.
    pub fn binary_payload(&self) -> Option<Vec<u8>> {
        binary::from_base64(self.payload_base64.as_ref()?).ok()
    }

    /// Fills in the payload's fields from its stored form, which is `None` if it was not loaded.
    /// `payload_bytes` must be the stored size. A payload of more than `bytes_max` is left out.
    pub fn with_payload(mut self, stored: Option<Vec<u8>>, bytes_max: u64) -> MessageDetail {
        let header = self.headers.get(binary::CONTENT_TYPE_HEADER);
        self.content_type =
            header.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        let is_json = self.content_type.is_none();
        if is_json {
            self.payload = match stored {
                Some(bytes) if self.payload_bytes <= bytes_max => {
                    Some(String::from_utf8_lossy(&bytes).into_owned())
                }
                _ => None,
            };
            return self;
        }
        // A binary payload is stored as base64, so its real size is smaller than the stored one.
        let decoded = stored.map(binary::decode);
        self.payload_bytes = match &decoded {
            Some(bytes) => bytes.len() as u64,
            None => binary::estimated_bytes(self.payload_bytes),
        };
        self.payload_base64 = match decoded {
            Some(bytes) if self.payload_bytes <= bytes_max => Some(binary::to_base64(&bytes)),
            _ => None,
        };
        self
    }
}

/// One delivery attempt.
#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::ToSchema)]
pub struct HistoryEntry {
    /// When the attempt ended: milliseconds since the epoch, on the database's clock.
    pub at_ms: i64,
    pub attempt: u32,
    /// The duration of the attempt. Milliseconds.
    pub took_ms: u64,
    /// `delivered`, `retry`, `released` or `dead`.
    pub result: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_status: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The method and the URL of the last request, without secrets. Recorded only for failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// The last request got no response, so `http_status` belongs to an earlier one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unanswered: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace_id: Option<String>,
    /// The number of copies, if this attempt only fanned the message out.
    #[serde(skip_serializing)]
    pub copies: Option<u32>,
    /// The last lines that the handler has logged.
    #[serde(skip_serializing)]
    pub log: Option<String>,
    /// The transcript in its compact stored form. See [`Transcript::expand`].
    #[serde(skip)]
    pub transcript: Transcript,
}

impl HistoryEntry {
    /// Parses a stored history. It may have been edited by hand, so invalid entries are skipped.
    pub(crate) fn parse_all(history: &str) -> Vec<HistoryEntry> {
        let entries: Vec<serde_json::Value> = serde_json::from_str(history).unwrap_or_default();
        // The transcript's fields are stored beside the entry's own.
        let parse = |stored| {
            let transcript = Transcript::deserialize(stored).unwrap_or_default();
            Some(HistoryEntry { transcript, ..HistoryEntry::deserialize(stored).ok()? })
        };
        entries.iter().filter_map(parse).collect()
    }
}

/// A topic whose due messages wait only for a per-key rate limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpacedTopic {
    pub topic: String,
    /// The time until the first of its keys may continue, on the database's clock.
    pub wait: Duration,
}

// `OutboxAdmin::bounded_stats` first makes a quick count, which reads few rows. If that is not
// exact, it makes a larger one, unless the outbox is huge. Beyond the rows that it reads, a count
// is an estimate.

/// The most messages of one topic and state that are counted exactly, unless the outbox is huge.
const EXACT_COUNT_MAX: u64 = 100_000;
/// The most rows that the larger count reads from one range of an index. It exceeds
/// [`EXACT_COUNT_MAX`] because a range also contains the messages in flight.
pub(crate) const COUNTED_ROWS_MAX: i64 = 110_000;
/// The same limit for the quick count, which is exact for a small outbox.
pub(crate) const QUICK_ROWS_MAX: i64 = 5000;
/// If the quick count estimates at least this many undelivered messages, the outbox is huge:
/// those estimates are used, and no larger count is made.
const QUICK_ESTIMATE_FROM: u64 = 200_000;

/// The numbers of one topic.
#[derive(Clone, Debug, Default, Serialize, utoipa::ToSchema)]
pub struct TopicStats {
    pub topic: String,
    pub pending: u64,
    /// The pending messages that were published with a delay and are not due yet.
    pub scheduled: u64,
    pub processing: u64,
    pub held: u64,
    pub delivered: u64,
    /// The number is an estimate from a sample, since the table is large. A topic with few messages
    /// may be missing from the sample.
    pub delivered_is_estimate: bool,
    pub dead: u64,
    /// The part of `dead` that was discarded. Only a redrive by ID or by that reason sends them.
    pub discarded: u64,
    /// The time that the oldest due message has been waiting, also if it is held back for its
    /// destination. Milliseconds.
    pub oldest_due_ms: Option<u64>,
    /// Keys whose messages wait behind a dead letter.
    pub blocked_keys: u64,
    /// Keys that are paused because their target or plugin asked for it, or their circuit breaker
    /// is open.
    pub resting_keys: u64,
    /// An operator has paused the topic.
    pub paused: bool,
    /// The last error of the live or dead message that failed last. Among more than 1,000
    /// undelivered messages, it is that of a recent one.
    pub last_error: Option<String>,
}

impl TopicStats {
    /// The number of messages that are not finished.
    pub fn live(&self) -> u64 {
        self.pending + self.processing + self.held
    }

    /// Whether [`OutboxAdmin::bounded_stats`] may have estimated the undelivered messages of this
    /// topic.
    pub fn is_estimate(&self) -> bool {
        // Pending and processing messages are counted together, from one range of an index.
        [self.pending + self.processing, self.held, self.dead]
            .into_iter()
            .any(|count| count > EXACT_COUNT_MAX)
    }

    /// Whether [`OutboxAdmin::bounded_stats`] may have estimated the counts of any topic, because
    /// of the outbox's size.
    pub fn are_estimated(all: &[TopicStats]) -> bool {
        TopicStats::are_too_many(all) || TopicStats::are_dead_estimated(all)
    }

    /// Whether the outbox has so many undelivered messages that only the quick count is made.
    pub(crate) fn are_too_many(all: &[TopicStats]) -> bool {
        all.iter().map(|stats| stats.live() + stats.dead).sum::<u64>() >= QUICK_ESTIMATE_FROM
    }

    /// Whether [`OutboxAdmin::bounded_stats`] may have estimated the dead messages of every topic,
    /// and missed those of a small one.
    pub fn are_dead_estimated(all: &[TopicStats]) -> bool {
        all.iter().map(|stats| stats.dead).sum::<u64>() >= COUNTED_ROWS_MAX.unsigned_abs()
    }

    /// The number of dead letters that wait for an operator.
    pub fn dead_letters(&self) -> u64 {
        self.dead.saturating_sub(self.discarded)
    }

    /// Formats the number of delivered messages, with `~` before an estimate.
    pub fn delivered_told(&self) -> String {
        let about = if self.delivered_is_estimate && self.delivered > 0 { "~" } else { "" };
        format!("{about}{}", self.delivered)
    }
}
