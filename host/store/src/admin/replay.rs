//! The operations behind a replay: making finished messages pending again, and copying a delivered
//! message for a subscriber or an endpoint that never got it.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{MessageId, State};
use serde_json::{Value, json};

use crate::OutboxError;
use crate::from_row::from_row;
use crate::row::{milliseconds, parse_headers};
use crate::text::Text;

/// Replays messages. A purge may run at the same time: each row is either replayed or deleted,
/// never both.
#[async_trait]
pub trait OutboxReplay: Send + Sync {
    /// Reads what a replay needs beyond a listing, for those of the messages that exist.
    async fn replay_facts(&self, ids: &[MessageId]) -> Result<Vec<ReplayFacts>, OutboxError>;

    /// Returns when the oldest message that is still kept was delivered. Milliseconds since the
    /// epoch.
    async fn oldest_delivery(&self) -> Result<Option<i64>, OutboxError>;

    /// Makes the messages pending again that are still in the expected state, and returns how many.
    /// Attempts restart at 0, and an expiry that has passed is removed. A delivered message loses
    /// its checkpoint, so its handler starts over.
    async fn requeue(&self, messages: &[Requeue]) -> Result<u64, OutboxError>;

    /// Inserts copies in the given order, and returns how many. It skips a copy whose ID exists or
    /// whose original is gone.
    async fn insert_copies(&self, copies: &[NewCopy]) -> Result<u64, OutboxError>;
}

/// What a replay needs to know about a message, beyond its summary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayFacts {
    pub id: MessageId,
    /// The position in publish order, which IDs only approximate.
    pub seq: i64,
    /// The headers, in the form that a handler receives.
    pub headers: Vec<(String, String)>,
    /// Whether the message has expired, or was cancelled or replaced.
    pub is_expired: bool,
}

/// A finished message to send again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requeue {
    pub id: MessageId,
    /// The state that the message is expected to be in.
    pub state: State,
    /// Whether to clear the dedup key. A copy needs that, or it would suppress the copy of a newer
    /// message while it waits.
    pub frees_dedup_key: bool,
    /// The delay until the message is due.
    pub after: Duration,
}

/// A copy of a message. It gets the original's payload, headers and age, and its expiry unless that
/// has passed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewCopy {
    pub id: MessageId,
    pub original: MessageId,
    pub topic: String,
    /// Replaces the original's key.
    pub key: Option<String>,
    /// Added to the original's headers.
    pub headers: Vec<(String, String)>,
    /// The delay until the copy is due.
    pub after: Duration,
}

impl NewCopy {
    pub(crate) fn headers_json(&self) -> Value {
        self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
    }
}

/// The argument of requeue.sql on PostgreSQL and SQLite.
pub(crate) fn requeue_json(messages: &[Requeue]) -> String {
    let row = |message: &Requeue| {
        json!({
            "id": message.id.to_string(),
            "state": message.state.as_str(),
            "frees_dedup_key": message.frees_dedup_key,
            "after_ms": milliseconds(message.after),
        })
    };
    Value::from_iter(messages.iter().map(row)).to_string()
}

/// The argument of insert_replay_copies.sql on PostgreSQL and SQLite.
pub(crate) fn copies_json(copies: &[NewCopy]) -> String {
    let row = |copy: &NewCopy| {
        json!({
            "id": copy.id.to_string(),
            "original": copy.original.to_string(),
            "topic": copy.topic,
            "key": copy.key,
            "headers": copy.headers_json(),
            "after_ms": milliseconds(copy.after),
        })
    };
    Value::from_iter(copies.iter().map(row)).to_string()
}

from_row! {
    pub(crate) struct FactsRow {
        id: Text,
        seq: i64,
        headers: Text,
        is_expired: bool,
    }
}

pub fn facts(rows: Vec<FactsRow>) -> Vec<ReplayFacts> {
    let decode = |row: FactsRow| {
        let id = MessageId(row.id.0.parse().ok()?);
        Some(ReplayFacts {
            id,
            seq: row.seq,
            headers: parse_headers(&row.headers.0),
            is_expired: row.is_expired,
        })
    };
    rows.into_iter().filter_map(decode).collect()
}
