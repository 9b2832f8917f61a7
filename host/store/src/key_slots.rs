//! Assigns per-key slots, in topics that are ordered or limited by key.
//!
//! A message in such a topic can only be claimed once it has one of its key's slots. An ordered key
//! has one slot, stored in its `head` column. A limited key has several, stored in its `turns`
//! column.
//!
//! To *arrange* a key is to give its free slots to its waiting messages, and to mark its other due
//! messages as `held`, so that claims no longer read them. [`Key::arrange`] in the core makes that
//! decision. This module converts the rows that a database has read ([`KeyRow`]) into the core's
//! input, and the core's output into the changes to write ([`KeyChange`]).
//!
//! A [`Lane`] is one topic of a claim. Its `slots` are not those of a key: they are the number of
//! messages to claim. Its `idle` is how many of those could start immediately.

use std::collections::{BTreeMap, HashMap};

use outboxd_core::failure::Pick;
use outboxd_core::{Arranged, KEY_FAILURES_MAX, Key, KeyMessage, Lane, Order, Settlement, State};
use serde::Serialize;

use crate::from_row::from_row;
use crate::key_updates::{KeyUpdate, StoredKey};

/// How a key is paused while its next message is locked by another session. Free keys are read
/// oldest first, so without the pause, many such keys would hide all others. `write_key_slots.sql`
/// has the same values for PostgreSQL. The parts are:
///
/// - How long the key must have been free before it is paused, in milliseconds.
/// - The first pause and each later one, in milliseconds. The first is short, since most locks end
///   quickly.
/// - The cause that is stored with the pause.
pub(crate) const LOCKED_KEY: (i64, [i64; 2], &str) = (1000, [100, 2000], "locked");

/// Why keys are being arranged, which decides which keys are read and which messages are held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArrangeMode {
    /// The relay has idle capacity. All due messages without a slot are held, so that claims no
    /// longer scan them.
    Idle,
    /// The relay is saturated. Messages that wait behind a running one are not held, since its slot
    /// is usually freed soon and holding a message costs two writes.
    Busy,
    /// Slots were just freed. Only free keys are read.
    SlotsFreed,
}

from_row! {
    /// A key, joined with one of its messages if it has any.
    #[derive(Clone)]
    pub(crate) struct KeyRow {
        /// The lane's index, or -1 if the topic has no per-key limits.
        pub lane: i64,
        /// Identifies the key's row, in a format that each database chooses. On PostgreSQL it is
        /// the `ctid`. It is empty if the statement that read the key has only just added it.
        pub place: String,
        /// Changes with each write of the key, for optimistic locking. Empty on SQLite and MySQL,
        /// which lock instead.
        pub(crate) version: String = String::new(),
        pub head: Option<String>,
        /// The IDs of the messages that have a slot, as a JSON array.
        pub turns: String,
        /// When its slot became free or its pause ends, on the same clock as `now`.
        pub free_at: i64,
        pub now: i64,
        pub failures: i64,
        pub cause: Option<String> = None,
        /// This and the following fields describe the joined message.
        pub id: Option<String>,
        pub seq: Option<i64>,
        pub state: Option<String>,
        pub is_due: Option<bool>,
        /// Whether the message's current or next attempt is its first.
        pub(crate) is_first: Option<bool>,
    }
}

/// A change of a key, as the statements write it.
#[derive(Debug, Serialize)]
pub(crate) struct KeyChange {
    pub place: String,
    pub(crate) version: String,
    #[serde(flatten)]
    pub key: StoredKey<String>,
    /// The messages that get a slot.
    pub given: Vec<String>,
    /// The messages that become `held`.
    pub held: Vec<String>,
    /// A retry that has to give up its slot to a first attempt. The whole change is dropped if a
    /// relay has claimed that retry meanwhile.
    pub(crate) yielded: Option<String>,
    /// Whether the key has no unfinished message left, so that its row is deleted.
    pub is_over: bool,
}

/// Applies `updates` to the keys in `rows`, arranges them, and returns those that changed.
/// `updates` are the results that are being settled, by message ID. `pick` says whether first
/// attempts or retries are preferred.
pub(crate) fn arrange(
    mut rows: Vec<KeyRow>,
    lanes: &[Lane],
    mode: ArrangeMode,
    pick: Pick,
    updates: &HashMap<String, KeyUpdate<String>>,
) -> Vec<KeyChange> {
    rows.retain(|row| !row.is_new());
    // Group the rows by key, with each message once and in publish order.
    rows.sort_unstable_by(|a, b| (&a.place, a.seq, &a.id).cmp(&(&b.place, b.seq, &b.id)));
    rows.dedup_by(|a, b| a.place == b.place && a.id == b.id);
    rows.chunk_by(|a, b| a.place == b.place)
        .filter_map(|rows| arrange_key(rows, lanes, mode, pick, updates))
        .collect()
}

/// Finds the limited keys for which the caller has to read more messages, and returns one row of
/// each.
///
/// Only a key's oldest held messages are read, and they may hide a first attempt that should get a
/// slot. That can happen if one of them is a retry, or if the key's circuit breaker is open. The
/// caller adds the first attempts that it finds with [`KeyRow::with_first_attempt`].
pub(crate) fn keys_with_hidden_first_attempts(rows: &[KeyRow], lanes: &[Lane]) -> Vec<KeyRow> {
    let may_hide_first_attempt = |row: &&KeyRow| {
        let is_held = row.state.as_deref() == Some(State::Held.as_str());
        let is_limited = matches!(row.order(lanes), Order::Limited { .. });
        let is_paused = row.free_at > row.now;
        is_held && is_limited && !is_paused && (row.is_retry() || row.is_circuit_open())
    };
    let keys: BTreeMap<&str, &KeyRow> =
        rows.iter().filter(may_hide_first_attempt).map(|row| (&*row.place, row)).collect();
    keys.into_values().cloned().collect()
}

/// Applies the updates to one key and arranges it. `rows` are all rows of that key. Returns `None`
/// if nothing changes.
fn arrange_key(
    rows: &[KeyRow],
    lanes: &[Lane],
    mode: ArrangeMode,
    pick: Pick,
    updates: &HashMap<String, KeyUpdate<String>>,
) -> Option<KeyChange> {
    // All rows have the same values in the key's columns.
    let key_row = rows.first()?;
    let mut key = StoredKey {
        head: key_row.head.clone(),
        turns: serde_json::from_str(&key_row.turns).unwrap_or_default(),
        free_at: key_row.free_at,
        failures: u32::try_from(key_row.failures).unwrap_or(u32::MAX),
        cause: key_row.cause.clone(),
    };

    // Only the result of a message that has a slot changes the key.
    let own_updates = rows.iter().filter_map(|row| updates.get(row.id.as_ref()?));
    let applied: Vec<&KeyUpdate<String>> =
        own_updates.filter(|update| key.has_slot(&update.id)).collect();
    key.apply(&applied, key_row.now);

    let messages = rows.iter().filter_map(|row| row.message(updates)).collect();
    let retries: Vec<String> =
        rows.iter().filter(|row| row.is_retry()).filter_map(|row| row.id.clone()).collect();
    let arranged =
        mode.arrange(&key.to_key(key_row.order(lanes), key_row.now, messages), &retries, pick);
    if applied.is_empty() && arranged.is_none() {
        return None;
    }

    let mut change = KeyChange {
        place: key_row.place.clone(),
        version: key_row.version.clone(),
        key,
        given: Vec::new(),
        held: Vec::new(),
        yielded: None,
        is_over: false,
    };
    if let Some(arranged) = arranged {
        if pick == Pick::FirstAttempts {
            change.yielded = yielding_retry(rows, &change.key.turns, &arranged.held);
        }
        change.key.head = arranged.head;
        change.key.turns = arranged.turns;
        change.given = arranged.given;
        change.held = arranged.held;
        change.is_over = arranged.is_over;
    }
    Some(change)
}

/// Finds a pending message that had a slot and is now held, because a first attempt gets that slot.
fn yielding_retry(rows: &[KeyRow], had_slot: &[String], now_held: &[String]) -> Option<String> {
    let pending = rows.iter().filter(|row| row.state.as_deref() == Some(State::Pending.as_str()));
    pending
        .filter_map(|row| row.id.as_ref())
        .find(|id| had_slot.contains(id) && now_held.contains(id))
        .cloned()
}

impl ArrangeMode {
    /// Arranges a key. Returns `None` if it does not change.
    pub fn arrange<Id: Clone + PartialEq>(
        self,
        key: &Key<Id>,
        retries: &[Id],
        pick: Pick,
    ) -> Option<Arranged<Id>> {
        let only_free_keys = self == ArrangeMode::SlotsFreed;
        let is_paused = key.rests;
        let is_free = key.head.is_none() && !is_paused;
        if key.order == Order::None || (only_free_keys && !is_free) {
            return None;
        }
        let holds_all = self == ArrangeMode::Idle;
        let arranged = key.arrange_with(holds_all, retries, pick);
        // A limited key that has just freed a slot keeps its row even without messages, since its
        // next one usually arrives soon.
        let keeps_row = only_free_keys && matches!(key.order, Order::Limited { .. });
        let is_over = arranged.is_over && !keeps_row;
        let is_changed = is_over
            || arranged.head != key.head
            || arranged.turns != key.turns
            || !arranged.held.is_empty();
        is_changed.then_some(Arranged { is_over, ..arranged })
    }
}

impl KeyRow {
    /// Whether the key was added by the statement that read it.
    pub fn is_new(&self) -> bool {
        self.place.is_empty()
    }

    /// Whether the key's circuit breaker is open. Only one message may then start, as a probe, and
    /// it is the key's newest first attempt.
    pub(crate) fn is_circuit_open(&self) -> bool {
        self.failures >= i64::from(KEY_FAILURES_MAX)
    }

    /// Returns the same key, joined with one of its held first attempts.
    pub(crate) fn with_first_attempt(&self, id: String, seq: Option<i64>) -> KeyRow {
        KeyRow { id: Some(id), seq, is_first: Some(true), ..self.clone() }
    }

    fn is_retry(&self) -> bool {
        self.is_first == Some(false)
    }

    fn order(&self, lanes: &[Lane]) -> Order {
        usize::try_from(self.lane)
            .ok()
            .and_then(|lane| lanes.get(lane))
            .map_or(Order::None, |lane| lane.order)
    }

    /// Returns the joined message, in its next state if it is being settled.
    fn message(&self, updates: &HashMap<String, KeyUpdate<String>>) -> Option<KeyMessage<String>> {
        let id = self.id.clone()?;
        let (state, is_due) = match updates.get(&id) {
            Some(update) => (update.state, update.is_due),
            None => (State::parse(self.state.as_deref()?)?, self.is_due?),
        };
        Some(KeyMessage { id, state, is_due })
    }
}

/// Returns the size of the *window*: how many due messages of a topic one statement reads.
///
/// The window is small, because each message costs a key lookup, and those that can start usually
/// come first. A busy relay doesn't hold the messages that cannot start, so it needs a larger
/// window to fill a large claim.
pub(crate) fn window_size(lanes: &[Lane], mode: ArrangeMode) -> i64 {
    if mode == ArrangeMode::SlotsFreed {
        return 0;
    }
    let claim_size = slots_max(lanes);
    let is_busy = lanes.iter().all(|lane| lane.idle == 0);
    let rows_max = if is_busy { claim_size.clamp(500, 2000) } else { 500 };
    // Read several claims' worth, because some of the messages can't start.
    (8 * claim_size).clamp(200, rows_max)
}

/// Returns how many free keys of a topic one statement reads, which is enough for a few claims.
pub(crate) fn keys_max(lanes: &[Lane]) -> i64 {
    4 * slots_max(lanes)
}

/// Returns whether a claim has changed so many rows that it may have reached the end of its window,
/// or of the free keys that it reads.
pub(crate) fn is_backlog(changed_rows: u64, lanes: &[Lane]) -> bool {
    let rows_min = keys_max(lanes).min(window_size(lanes, ArrangeMode::Idle) / 2);
    changed_rows >= rows_min as u64
}

/// Counts the messages that these changes make `held`.
pub(crate) fn count_held(changes: &[KeyChange]) -> u64 {
    changes.iter().map(|change| change.held.len() as u64).sum()
}

/// Returns the most messages that any of these lanes claims.
pub(crate) fn slots_max(lanes: &[Lane]) -> i64 {
    i64::from(lanes.iter().map(|lane| lane.slots).max().unwrap_or(0))
}

/// Returns the highest per-key concurrency in these lanes.
pub(crate) fn per_key_max(lanes: &[Lane]) -> i64 {
    let per_key = |lane: &Lane| match lane.order {
        Order::Limited { per_key } => i64::from(per_key),
        Order::None | Order::ByKey { .. } => 1,
    };
    lanes.iter().map(per_key).max().unwrap_or(1).max(1)
}

/// Whether this settlement frees one of its key's slots.
pub(crate) fn frees_slot(settlement: &Settlement) -> bool {
    settlement.order != Order::None
        && settlement.has_key
        && settlement.order.frees_key(&settlement.transition)
}

/// Returns the ordered topics in which these settlements free a slot, as lanes. The settle passes
/// those slots on itself, while the slots of limited keys wait for the next claim.
pub fn lanes_with_freed_slots(settlements: &[Settlement]) -> Vec<Lane> {
    let mut lanes: Vec<Lane> = Vec::new();
    let frees_ordered_slot = |settlement: &&Settlement| {
        matches!(settlement.order, Order::ByKey { .. }) && frees_slot(settlement)
    };
    for settlement in settlements.iter().filter(frees_ordered_slot) {
        match lanes.iter_mut().find(|lane| lane.topic == settlement.topic) {
            Some(lane) => lane.slots += 1,
            None => lanes.push(Lane {
                topic: settlement.topic.clone(),
                slots: 1,
                idle: 0,
                order: settlement.order,
            }),
        }
    }
    lanes
}
