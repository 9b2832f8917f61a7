//! Decodes what the failure policy has stored in a message's last history entry.
//!
//! A claim reads it to learn about the message's earlier attempts. The relay also reads it for
//! delayed messages, to decide which retries to make due early.

use std::time::Duration;

use outboxd_core::failure::{
    Carryover, DelayedMessage, HELD_BACK, LastAttempt, Pick, Position, Previous, Wait,
};
use outboxd_core::{Attempt, CopyTopic, MessageId, Reason};
use serde::Deserialize;

use crate::OutboxError;
use crate::delivery::{Waiting, WaitingPage};
use crate::from_row::from_row;
use crate::row::RowId;
use crate::text::Text;

/// If the relay released a message for one of these reasons, no plugin was called with it.
pub const NOT_CALLED_REASONS: [Reason; 3] =
    [Reason::Interrupted, Reason::Overload, Reason::Unrouted];

/// Returns whether an unfinished message only has a reason because it has waited inside a relay,
/// which is no failure. The SQL slot `{has_only_waited}` is the same.
pub fn has_only_waited(finished_attempts: u32, reason: Option<&str>, error: Option<&str>) -> bool {
    finished_attempts == 0
        && (reason == Some(Reason::Interrupted.as_str()) || error == Some(HELD_BACK))
}

/// Returns whether the age of a topic's held-back messages is part of its lag. That of a customer's
/// endpoint counts as a wait for its key instead, because one slow customer must not page anyone.
pub fn counts_held_back_as_due(topic: &str) -> bool {
    !CopyTopic::is_for_endpoints(topic)
}

/// The parameters of a claim that all of its lanes share.
#[derive(Clone, Copy, Debug)]
pub struct ClaimTerms {
    pub lease: Duration,
    /// The most lease expiries that a claimed message may have.
    pub lapses_max: u32,
    pub pick: Pick,
}

/// Selects a page of a topic's delayed messages ("sleepers"), which are pending but not due yet.
#[derive(Clone, Copy, Debug)]
pub struct SleeperPage<'a> {
    pub topic: &'a str,
    pub after: Option<Position>,
    /// Messages that are due later than this are not read. A topic may have millions that were
    /// published with a delay.
    pub within: Duration,
    pub limit: u32,
}

impl ClaimTerms {
    /// Whether the claim takes only first attempts, and no retries.
    pub fn only_first(self) -> bool {
        self.pick == Pick::FirstAttempts
    }
}

impl SleeperPage<'_> {
    pub fn start(&self) -> Position {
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
    /// Why the retry waits, and for how long.
    wait: Option<Wait>,
    /// State that one attempt passes to the next, such as the number of throttled calls.
    #[serde(default)]
    carryover: Carryover,
}

impl StoredEntry {
    /// Returns `None` for an invalid entry, since the history may have been edited by hand.
    fn parse(json: Option<&str>) -> Option<StoredEntry> {
        serde_json::from_str(json?).ok()
    }

    /// Whether the message's due time is still the one that this entry gave it. A redrive, for
    /// example, changes it.
    fn is_due_at(&self, position: Position) -> bool {
        /// The two times may come from separate reads of the clock, so they can differ slightly.
        const SKEW_MS_MAX: u64 = 100;
        let due_ms = self.wait.map(|wait| self.at_ms.saturating_add_unsigned(wait.delay_ms));
        due_ms.is_some_and(|due_ms| due_ms.abs_diff(position.due_us / 1000) <= SKEW_MS_MAX)
    }

    /// Forgets the retry schedule if the message was redriven since this entry, which shows in an
    /// `attempt` that the entry had already used. A message that is discarded while it waits gets
    /// no final entry, so its last one still describes that wait.
    fn reset_if_redriven(mut self, attempt: Attempt) -> StoredEntry {
        let attempts_used = self.attempt.saturating_sub(u32::from(self.result == "released"));
        if attempt.0 <= attempts_used {
            self.wait = None;
            self.carryover = self.carryover.for_redrive();
        }
        self
    }

    fn into_last_attempt(self, now_ms: i64) -> LastAttempt {
        // A fault is a failure of the plugin itself, rather than of its target.
        let was_fault = match self.reason.and_then(|reason| reason.parse().ok()) {
            Some(Reason::Trap | Reason::Cpu | Reason::Memory | Reason::Denied) => true,
            // A retry that was released used no attempt. That happens if the plugin was blamed for
            // it, and also if the target throttled the call, which is no fault.
            Some(Reason::Retry) => self.result == "released" && self.carryover.throttled == 0,
            _ => false,
        };
        let age = duration_between(self.at_ms, now_ms);
        let digest = self.digest.map(Into::into);
        LastAttempt { age, attempt: self.attempt, digest, was_fault, wait: self.wait }
    }
}

fn duration_between(earlier_ms: i64, later_ms: i64) -> Duration {
    Duration::from_millis(later_ms.saturating_sub(earlier_ms).max(0) as u64)
}

/// The times of a claimed message, on the database's clock.
pub struct MessageTimes {
    pub created_at_ms: i64,
    pub expires_at_ms: Option<i64>,
    pub now_ms: i64,
}

/// Decodes what a claimed row says about the message's earlier attempts. `is_first` says whether
/// no plugin has been called with it yet, and `last_entry` is JSON.
pub fn decode_previous(
    attempt: Attempt,
    is_first: bool,
    last_entry: Option<&str>,
    times: MessageTimes,
) -> Previous {
    let MessageTimes { created_at_ms, expires_at_ms, now_ms } = times;
    let entry = StoredEntry::parse(last_entry).map(|entry| entry.reset_if_redriven(attempt));
    let (carryover, last) = match entry {
        // A replay starts over. The time of the delivery before it tells it from other replays.
        Some(entry) if entry.result == "delivered" => {
            (Carryover { replay: Some(entry.at_ms.to_string()), ..Carryover::default() }, None)
        }
        Some(entry) => (entry.carryover.clone(), Some(Box::new(entry.into_last_attempt(now_ms)))),
        None => Default::default(),
    };
    Previous {
        // A throttled call uses no attempt, but repeating it is still a retry.
        is_retry: !is_first || carryover.throttled > 0,
        last,
        expires_in: expires_at_ms.map(|at_ms| duration_between(now_ms, at_ms)),

        carryover,
        age: duration_between(created_at_ms, now_ms),
        ..Previous::default()
    }
}

from_row! {
    /// A row of `delayed_messages.sql`.
    pub struct DelayedMessageRow {
        pub id: Text,
        pub due_us: i64,
        pub last_entry: Option<Text>,
        pub now_ms: i64,
        /// Whether the message is pending, with the requested reason.
        pub is_wanted: bool,
        /// Whether the statement stopped at this row, because it reads only a bounded number.
        pub is_at_bound: bool,
    }
}

impl Waiting {
    /// Returns the SQL `like` pattern that matches the `reason` of these messages.
    pub fn reason(self) -> &'static str {
        if self == Waiting::HeldBack { Reason::Overload.as_str() } else { "%" }
    }

    /// Converts the rows of `delayed_messages.sql` to a page of the messages of this kind: all that
    /// wait after a retry or a release (`Failed`), or only those that are held back.
    pub fn page(
        self,
        rows: Vec<DelayedMessageRow>,
        limit: u32,
    ) -> Result<WaitingPage, OutboxError> {
        let is_full = rows.len() >= limit as usize;
        let mut page = WaitingPage::default();
        for row in rows {
            let position = Position { due_us: row.due_us, id: MessageId(row.id.0.uuid()?) };
            // The last row's position remains, as the start of the next page.
            let may_have_more = is_full || row.is_at_bound;
            page.next = may_have_more.then_some(position);
            let entry = StoredEntry::parse(row.last_entry.as_ref().map(|text| &*text.0));
            // If the due time has changed since, the entry no longer says why the message waits.
            let entry = entry.filter(|entry| entry.is_due_at(position));
            let is_of_this_kind = match self {
                Waiting::Failed => true,
                Waiting::HeldBack => entry.as_ref().is_some_and(|entry| entry.carryover.held_back),
            };
            if row.is_wanted && is_of_this_kind {
                page.messages.push(DelayedMessage {
                    position,
                    last: entry.map(|entry| entry.into_last_attempt(row.now_ms)),
                });
            }
        }
        Ok(page)
    }
}
