//! Searches, the audit log and the rollups: what an operator reads to diagnose a problem.
//!
//! The outbox has no index for searches, because every producer would pay for it. Instead, a search
//! reads a *window* of a bounded number of rows, and reports where it stopped.
//!
//! Charts come from the rollups in `<table>_tallies`, since delivered messages may be deleted
//! immediately. The audit log is in `<table>_interventions`. A [`Tally`] is a rollup,
//! and an [`Intervention`] is an entry of the audit log.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use crate::RecipientSearch;
use crate::{Fact, FailedMessage, Progress};
use async_trait::async_trait;
use outboxd_core::{
    CAUSE_ERROR_CHARS, Checkpoint, Clues, ERROR_BYTES_MAX, MessageId, Reason, State,
};
use serde::Serialize;
use uuid::Uuid;

use super::needle::Needle;
use crate::statement::Statement;
use crate::{HistoryEntry, MessageDetail, MessageSummary, OutboxError, Period, Tallies, Tally};

/// Searches the outbox, and reads and writes the audit log and the rollups.
///
/// The methods for the audit log and the rollups fail for a role without privileges on their
/// tables.
#[async_trait]
pub trait OutboxRecords: Send + Sync {
    /// Examines the first `window` messages in the scope of `search`, and returns at most `limit`
    /// that match.
    async fn scan(&self, search: &Search, window: u32, limit: u32) -> Result<Scanned, OutboxError>;

    /// Like [`OutboxRecords::scan`], but also loads the matches, in order to group them by cause.
    /// They may be incomplete. Each needs only its ID, topic, state, the start of its error, and
    /// the fields that [`Listed::cause`] and [`Listed::is_redriven`] read.
    async fn scan_failures(
        &self,
        search: &Search,
        window: u32,
        limit: u32,
    ) -> Result<(Scanned, Vec<Listed>), OutboxError>;

    /// Loads the messages with these IDs for a list, newest first. Unknown IDs are skipped.
    async fn listed(&self, ids: &[MessageId], extent: Extent) -> Result<Vec<Listed>, OutboxError>;

    /// Reads the status of the messages with these IDs, ordered by ID. Unknown IDs are skipped.
    async fn statuses(&self, ids: &[MessageId]) -> Result<Vec<MessageStatus>, OutboxError>;

    /// Like [`crate::OutboxAdmin::show`], but loads a payload of any size that a relay would
    /// deliver.
    async fn whole(&self, id: MessageId) -> Result<Option<MessageDetail>, OutboxError>;

    /// Reads a message's checkpoint without a lease.
    async fn checkpoint(&self, id: MessageId) -> Result<Option<Checkpoint>, OutboxError>;

    /// Undoes a redrive: dead-letters the given messages again if they have had no attempt since,
    /// and returns how many. It skips a message with a key that is due or has its key's slot,
    /// because that dead letter would block the key.
    async fn take_back(&self, ids: &[MessageId]) -> Result<u64, OutboxError>;

    /// Deletes the follow-ups that these dead letters have kept, so that a redrive calls their
    /// handlers again.
    async fn drop_follow_ups(&self, ids: &[MessageId]) -> Result<(), OutboxError>;

    /// Writes an entry to the audit log, with the database's time. A second call with the same ID
    /// only updates `changed`.
    async fn keep(&self, intervention: &Intervention) -> Result<(), OutboxError>;

    /// Lists the latest entries of the audit log, newest first.
    async fn interventions(&self, limit: u32) -> Result<Vec<Intervention>, OutboxError>;

    /// Adds counts to the rollups, in the current time slot of each period. It also deletes the
    /// time slots that are older than their period. No two of `tallies` may have the same topic and
    /// cause.
    ///
    /// The same write stores `facts`, of which no two may have the same topic and event. Of a
    /// topic's deliveries, the latest stays. A failure keeps its first time, also after a redrive.
    async fn add_tallies(&self, tallies: &[Tally], facts: &[Fact]) -> Result<(), OutboxError>;

    /// Reads the facts that all relays have stored.
    async fn progress(&self) -> Result<Progress, OutboxError>;

    /// Reads what has become of these messages. Those that no longer exist are left out.
    async fn failed_messages(&self, ids: &[MessageId]) -> Result<Vec<FailedMessage>, OutboxError>;

    /// Deletes the facts that these messages have failed, and all facts that are too old.
    async fn forget_failures(&self, ids: &[MessageId]) -> Result<(), OutboxError>;

    /// Reads the rollups of a period, summed over all relays.
    async fn tallies(&self, period: Period) -> Result<Tallies, OutboxError>;
}

/// A search for messages.
///
/// Its *scope* is `states`, `ids` and `time_ms`, which can use an index. The other fields are
/// compared row by row. An empty list matches everything, and any other list matches any of its
/// values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
    pub states: Vec<State>,
    pub ids: RangeInclusive<Uuid>,
    /// When the message was delivered or dead-lettered. For other messages, when it was published.
    /// Milliseconds since the epoch.
    pub time_ms: Range<i64>,
    pub topics: Vec<String>,
    pub keys: Vec<String>,
    pub reasons: Vec<Reason>,
    /// A message must have all of these headers.
    pub headers: BTreeMap<String, String>,
    /// A part of the key, dedup key, headers, payload or last error, ignoring case and JSON
    /// escapes. A text of 8 characters or more also matches the end of the ID.
    pub text: Option<String>,
    /// The end of the ID, in lower case.
    pub id_end: Option<String>,
    /// Matches only messages that are dead or have failed, and that no operator has discarded.
    pub failed: bool,
    /// Matches only messages that are due later.
    pub not_due: bool,
    /// Starts at the least ID instead of the greatest.
    pub oldest_first: bool,
    pub recipients: RecipientSearch,
}

impl Default for Search {
    fn default() -> Self {
        Search {
            states: vec![],
            ids: Uuid::nil()..=Uuid::max(),
            time_ms: Search::ALWAYS,
            topics: vec![],
            keys: vec![],
            reasons: vec![],
            headers: BTreeMap::new(),
            text: None,
            id_end: None,
            failed: false,
            not_due: false,
            oldest_first: false,
            recipients: RecipientSearch::default(),
        }
    }
}

impl Search {
    /// The time range that matches everything: the years 1970 to 9998, which every database can
    /// represent.
    pub const ALWAYS: Range<i64> = 0..253_370_764_800_000;

    /// Whether the search includes messages in this state.
    pub fn takes(&self, state: State) -> bool {
        self.states.is_empty() || self.states.contains(&state)
    }

    /// Whether the scope covers most of the table. The window is then read by the primary key, and
    /// contains messages of every state.
    pub fn is_wide(&self) -> bool {
        self.takes(State::Delivered) && self.time_ms == Search::ALWAYS
    }

    pub(crate) fn state_names(&self) -> Vec<&'static str> {
        State::ALL.into_iter().filter(|state| self.takes(*state)).map(State::as_str).collect()
    }

    pub fn reason_names(&self) -> Vec<&'static str> {
        self.reasons.iter().map(|reason| reason.as_str()).collect()
    }

    pub fn needle(&self) -> Option<Needle> {
        self.text.as_deref().map(Needle::new)
    }

    pub(crate) fn direction(&self) -> &'static str {
        if self.oldest_first { "asc" } else { "desc" }
    }

    /// Fills the slots of `scan.sql` for PostgreSQL or SQLite. Returns the SQL, and the strings of
    /// the [`Needle`]'s replacements, which the caller binds as one array. `element` returns the
    /// SQL expression for an element of that array.
    pub(crate) fn statement(
        &self,
        scan: &Statement,
        element: fn(usize) -> String,
    ) -> (Arc<str>, Vec<String>) {
        let pairs = self.needle().unwrap_or_default().replacements;
        // The two slots surround the searched text, which gives nested calls such as
        // `replace(replace(TEXT, from, to), from, to)`. In the array, each `from` precedes its
        // `to`.
        let arguments = (0..pairs.len())
            .map(|pair| format!(", {}, {})", element(2 * pair), element(2 * pair + 1)));
        let sql = scan.with([
            ("direction", self.direction().into()),
            ("replace_calls", "replace(".repeat(pairs.len())),
            ("replace_arguments", arguments.collect()),
        ]);
        (sql, pairs.into_flattened())
    }

    pub(crate) fn headers_json(&self) -> Option<String> {
        (!self.headers.is_empty()).then(|| serde_json::json!(self.headers).to_string())
    }
}

/// The matches of one window.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scanned {
    /// In the order of the search.
    pub ids: Vec<MessageId>,
    /// The last message that was examined, if the scope has more that may match. The next window
    /// continues after it.
    pub stopped_at: Option<MessageId>,
}

/// The facts that decide whether an action applies to a message. Times are compared on the
/// database's clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageStatus {
    pub id: MessageId,
    pub state: State,
    /// The reason of the last failure, which a redrive keeps.
    pub reason: Option<String>,
    pub attempts: u32,
    pub dead_at_ms: Option<i64>,
    pub is_due: bool,
    pub is_expired: bool,
    /// The message is the head of its ordered key's queue. If it is dead, it blocks the key.
    pub is_head: bool,
    /// It has a key and is due within a second, so a relay may be making it the head right now.
    pub may_become_head: bool,
}

impl MessageStatus {
    pub fn is_discarded(&self) -> bool {
        self.state == State::Dead && self.reason.as_deref() == Some(Reason::Discarded.as_str())
    }
}

/// How much of each message's error and payload [`OutboxRecords::listed`] loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    pub error_chars: i64,
    pub payload_chars: i64,
}

impl Extent {
    /// Just enough of the error to find its cause, and no payload. It is cheap enough for thousands
    /// of messages.
    pub const CAUSES: Extent = Extent { error_chars: CAUSE_ERROR_CHARS as i64, payload_chars: 0 };
    /// The whole error, and the start of the payload.
    pub const ROWS: Extent = Extent { error_chars: ERROR_BYTES_MAX as i64, payload_chars: 200 };
}

/// A message in a list, with its latest attempt. The attempt's `error` and `response` are not
/// loaded.
#[derive(Clone, Debug)]
pub struct Listed {
    pub summary: MessageSummary,
    pub last: Option<HistoryEntry>,
    pub payload_start: String,
}

impl Listed {
    /// The cause of the latest failure.
    pub fn cause(&self) -> String {
        let MessageSummary { reason, last_error, .. } = &self.summary;
        let status = self.last.as_ref().and_then(|last| last.http_status);
        let clues = self.last.as_ref().map(|last| Clues {
            request: last.request.clone(),
            unanswered: last.unanswered,
            trace_id: None,
        });
        let reason = reason.as_deref().unwrap_or("unknown");
        let error = last_error.as_deref().unwrap_or_default();
        outboxd_core::cause(reason, error, status, &clues.unwrap_or_default())
    }

    /// Whether the message was redriven and has had no attempt since.
    pub fn is_redriven(&self) -> bool {
        // A redrive keeps the reason and the history, and restarts the attempts at 0.
        let was_discarded = self.summary.reason.as_deref() == Some(Reason::Discarded.as_str());
        let was_dead =
            was_discarded || self.last.as_ref().is_some_and(|last| last.result == "dead");
        was_dead && self.summary.state == "pending" && self.summary.attempts == 0
    }
}

/// An entry of the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, utoipa::ToSchema)]
pub struct Intervention {
    /// A UUID of version 7.
    pub id: String,
    /// Milliseconds since the epoch, on the database's clock.
    pub at_ms: i64,
    pub who: String,
    /// `command` (the CLI), `page` (the admin UI), `api`, `portal` or `relay`.
    pub via: String,
    /// A word such as `redrive` or `pause`.
    pub action: String,
    /// The messages, the topic or the key.
    pub what: String,
    /// The number of things that were changed. Null while the change runs, or if its process was
    /// killed.
    pub changed: Option<i64>,
}
