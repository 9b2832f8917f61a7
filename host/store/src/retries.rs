//! The part of a store that the failure policy needs: claims that tell retries from first attempts, results that
//! record why a message waits, and waking such messages early.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::failure::{LastAttempt, Past, Pick, Position, Sleeper, Wait};
use outboxd_core::{Draft, Lane, LeaseStatus, MessageId, Reason, Settlement};
use serde::Deserialize;

use crate::from_row::from_row;
use crate::row::RowId;
use crate::text::Text;
use crate::{Claimed, StoreError};

/// A message that the relay released for one of these reasons has not reached a plugin.
pub(crate) const UNCALLED: [Reason; 3] = [Reason::Interrupted, Reason::Overload, Reason::Unrouted];

/// The parameters of a claim that all of its lanes share.
#[derive(Clone, Copy, Debug)]
pub struct ClaimTerms {
    pub lease: Duration,
    pub lapses_max: u32,
    pub pick: Pick,
}

/// What is written together with a result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Note {
    /// Why a retried or released message waits.
    pub wait: Option<Wait>,
    /// The events to publish for a dead letter.
    pub events: Vec<Draft>,
    /// The last lines that the handler of a failed attempt has logged.
    pub log: Option<String>,
}

/// The notes of those results that have one.
pub type Notes = BTreeMap<MessageId, Note>;

/// Extends [`crate::OutboxStore`], whose `claim`, `settle` and `release` are these operations without their extras.
#[async_trait]
pub trait OutboxRetries: Send + Sync {
    /// Claims messages, and returns the past of each in the same order.
    async fn claim_with(&self, lanes: &[Lane], terms: ClaimTerms) -> Result<(Claimed, Vec<Past>), StoreError>;

    async fn settle_with(&self, settlements: &[Settlement], notes: &Notes) -> Result<Vec<LeaseStatus>, StoreError>;

    /// Releases messages. In a topic that is limited by key, one that failed and has a [`Wait`] frees its slot.
    async fn release_with(&self, released: &[Settlement], notes: &Notes) -> Result<Vec<LeaseStatus>, StoreError>;

    /// Lists the topics that are not paused and have a live message, each with the milliseconds for which it has been
    /// due. A negative number is the time until it will be.
    async fn live_topics(&self) -> Result<Vec<(i64, String)>, StoreError>;

    /// Reads a page of a topic's pending messages that have failed before and are not due yet, soonest first.
    async fn sleepers(&self, page: SleeperPage<'_>) -> Result<Vec<Sleeper>, StoreError>;

    /// Makes messages of a topic due now, unless they have moved or are locked. Returns how many it did.
    async fn wake(&self, topic: &str, messages: &[Position]) -> Result<u64, StoreError>;
}

/// The bounds of [`OutboxRetries::sleepers`].
#[derive(Clone, Copy, Debug)]
pub struct SleeperPage<'a> {
    pub topic: &'a str,
    pub after: Option<Position>,
    /// Messages that are due later than this are not read. A topic may have millions that were published with a delay.
    pub within: Duration,
    pub limit: u32,
}

impl ClaimTerms {
    pub(crate) fn any(lease: Duration, lapses_max: u32) -> ClaimTerms {
        ClaimTerms { lease, lapses_max, pick: Pick::OLDEST }
    }

    pub(crate) fn only_first(self) -> bool {
        self.pick == Pick::FirstAttempts
    }
}

impl SleeperPage<'_> {
    pub(crate) fn start(&self) -> Position {
        self.after.unwrap_or(Position { due_us: 0, id: MessageId(uuid::Uuid::nil()) })
    }
}

/// The fields of a history entry that the failure policy reads.
#[derive(Deserialize)]
struct StoredEntry {
    at_ms: i64,
    attempt: u32,
    result: String,
    reason: Option<String>,
    digest: Option<String>,
    wait: Option<Wait>,
}

impl StoredEntry {
    /// The history may have been edited by hand, so an invalid entry counts as none.
    fn parse(json: Option<&str>) -> Option<StoredEntry> {
        serde_json::from_str(json?).ok()
    }

    fn at(self, now_ms: i64) -> LastAttempt {
        let was_fault = match self.reason.and_then(|reason| reason.parse().ok()) {
            Some(Reason::Trap | Reason::Cpu | Reason::Memory | Reason::Denied) => true,
            Some(Reason::Retry) => self.result == "released",
            _ => false,
        };
        let (age, digest) = (since(self.at_ms, now_ms), self.digest.map(Into::into));
        LastAttempt { age, attempt: self.attempt, digest, was_fault, wait: self.wait }
    }
}

fn since(earlier_ms: i64, later_ms: i64) -> Duration {
    Duration::from_millis(later_ms.saturating_sub(earlier_ms).max(0) as u64)
}

/// Builds a claimed message's past from its columns. `last_entry` is JSON.
pub(crate) fn past(is_first: bool, last_entry: Option<&str>, expires_at_ms: Option<i64>, now_ms: i64) -> Past {
    let last = StoredEntry::parse(last_entry).map(|entry| Box::new(entry.at(now_ms)));
    Past { is_retry: !is_first, last, expires_in: expires_at_ms.map(|at_ms| since(now_ms, at_ms)) }
}

pub(crate) fn sleeper(position: Position, last_entry: Option<&str>, now_ms: i64) -> Sleeper {
    /// The entry's time and the message's may be read from the clock one after the other. Milliseconds.
    const SKEW_MS_MAX: u64 = 100;
    let is_unmoved = |entry: &StoredEntry| {
        let due_ms = entry.wait.map(|wait| entry.at_ms.saturating_add_unsigned(wait.delay_ms));
        due_ms.is_some_and(|due_ms| due_ms.abs_diff(position.due_us / 1000) <= SKEW_MS_MAX)
    };
    Sleeper { position, last: StoredEntry::parse(last_entry).filter(is_unmoved).map(|entry| entry.at(now_ms)) }
}

from_row! {
    /// A row of `sleepers.sql`.
    pub(crate) struct SleeperRow {
        id: Text,
        due_us: i64,
        last_entry: Option<Text>,
        now_ms: i64,
    }
}

pub(crate) fn sleepers(rows: Vec<SleeperRow>) -> Result<Vec<Sleeper>, StoreError> {
    let read = |row: SleeperRow| {
        let position = Position { due_us: row.due_us, id: MessageId(row.id.0.uuid()?) };
        Ok(sleeper(position, row.last_entry.as_ref().map(|text| &*text.0), row.now_ms))
    };
    rows.into_iter().map(read).collect()
}
