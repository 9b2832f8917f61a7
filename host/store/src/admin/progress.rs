//! The facts that show whether a topic has stopped: its last delivery, and the messages that have
//! failed since.
//!
//! The outbox table can't show them, because its rows may be replaced or deleted. They are rows of
//! the rollup table instead, so they need no further privilege and no further write. Their
//! `slot_ms` is 0, `slot` is their kind, `cause` names the message, and `waited_ms` is their time
//! in milliseconds since the epoch.

use std::time::Duration;

use outboxd_core::MessageId;
use serde::Serialize;

use super::waits::duration;
use crate::row::milliseconds;
use crate::text::Text;

const DELIVERED_SLOT: i64 = 0;
const FAILED_SLOT: i64 = 1;

/// Something that has happened in a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fact {
    /// See [`Fact::topic_name`].
    pub topic: String,
    pub event: Event,
    pub age: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    Delivered,
    /// A message began to fail. `endpoint` is set if it is for a customer's endpoint.
    Failed {
        id: MessageId,
        endpoint: Option<String>,
    },
}

/// The stored facts. There are none unless one of them is a failure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The database's time, in milliseconds since the epoch.
    pub now_ms: i64,
    pub facts: Vec<Fact>,
}

/// What has become of a message that has failed, if its row still exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedMessage {
    pub id: MessageId,
    pub is_discarded: bool,
    /// Whether at least four messages are held for its key.
    pub has_queue: bool,
}

/// A fact as it is written.
#[derive(Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FactRow {
    pub(crate) slot: i64,
    pub(crate) topic: String,
    pub(crate) cause: String,
    pub(crate) age_ms: i64,
}

impl Fact {
    /// Older facts are ignored, and then deleted.
    pub const AGE_MAX: Duration = Duration::from_secs(7 * 86_400);

    /// Returns the name under which a topic's facts are stored. The table holds 500 bytes of it.
    pub fn topic_name(topic: &str) -> &str {
        &topic[..topic.floor_char_boundary(500)]
    }

    pub fn failed_id(&self) -> Option<MessageId> {
        match self.event {
            Event::Delivered => None,
            Event::Failed { id, .. } => Some(id),
        }
    }

    /// Returns the rows in the order in which all relays lock them, to avoid deadlocks.
    pub(crate) fn rows(facts: &[Fact]) -> Vec<FactRow> {
        let mut rows = Vec::from_iter(facts.iter().map(|Fact { topic, event, age }| {
            let (slot, cause) = match event {
                Event::Delivered => (DELIVERED_SLOT, String::new()),
                Event::Failed { id, endpoint } => {
                    (FAILED_SLOT, format!("{id}{}", endpoint.as_deref().unwrap_or_default()))
                }
            };
            FactRow { slot, topic: topic.clone(), cause, age_ms: milliseconds(*age) }
        }));
        rows.sort();
        rows
    }
}

impl Progress {
    pub fn failed_ids(&self) -> Vec<MessageId> {
        self.facts.iter().filter_map(Fact::failed_id).collect()
    }

    /// Reads the result of `read_progress.sql`.
    pub(crate) fn from_rows(rows: Vec<(i64, Text, Text, i64, i64)>) -> Progress {
        let now_ms = rows.first().map_or(0, |(.., now_ms)| *now_ms);
        let facts = rows.into_iter().filter_map(|(slot, Text(topic), Text(cause), at_ms, _)| {
            let event = if slot == DELIVERED_SLOT {
                Event::Delivered
            } else {
                let (id, endpoint) = cause.split_at_checked(uuid::fmt::Hyphenated::LENGTH)?;
                let endpoint = (!endpoint.is_empty()).then(|| endpoint.to_owned());
                Event::Failed { id: MessageId(id.parse().ok()?), endpoint }
            };
            Some(Fact { topic, event, age: duration(now_ms - at_ms) })
        });
        Progress { now_ms, facts: facts.collect() }
    }
}

impl FailedMessage {
    /// Reads the result of `failed_messages.sql`.
    pub(crate) fn from_rows(rows: Vec<(Text, bool, bool)>) -> Vec<FailedMessage> {
        let read = |(Text(id), is_discarded, has_queue)| {
            Some(FailedMessage { id: MessageId(id.parse().ok()?), is_discarded, has_queue })
        };
        rows.into_iter().filter_map(read).collect()
    }
}
