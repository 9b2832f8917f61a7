//! Updates a key's row when one of its attempts ends.
//!
//! MySQL, SQLite and the memory store use this code. PostgreSQL implements the same rules in its
//! settle statements. `key_slots.rs` explains keys and their slots.

use outboxd_core::{Key, KeyMessage, Order, State};
use serde::Serialize;

use crate::change::Change;

/// A key's row.
#[derive(Clone, Debug, Serialize)]
pub struct StoredKey<Id> {
    /// `None` means that the key has a free slot. Otherwise, for an ordered key, it is the message
    /// that has the slot. For a limited key, it is one of its messages, and marks the key as full.
    pub head: Option<Id>,
    /// For a limited key, the messages that have a slot. It is named after its column.
    pub turns: Vec<Id>,
    /// The time from which a free slot may be used. If it is in the future, the key is paused until
    /// then. Milliseconds since the epoch.
    pub free_at: i64,
    /// The consecutive failures of its target.
    pub failures: u32,
    /// The cause of its current or last pause.
    pub cause: Option<String>,
}

/// The effect of one message's result on its key.
#[derive(Clone)]
pub struct KeyUpdate<Id> {
    pub id: Id,
    /// Next state of the message.
    pub state: State,
    /// Whether the message has no delay in that state, and so can be given a slot at once.
    pub is_due: bool,
    /// Whether the message frees its slot.
    pub(crate) frees_slot: bool,
    /// How long to pause the key.
    pub(crate) pause_ms: i64,
    /// Why the key is paused.
    pub cause: Option<&'static str>,
    /// The new failure count, or `None` if the call did not reach the target.
    pub failures: Option<u32>,
}

impl<Id: PartialEq> StoredKey<Id> {
    /// Returns a key that has not assigned any slot yet.
    pub fn new(now: i64) -> Self {
        StoredKey { head: None, turns: Vec::new(), free_at: now, failures: 0, cause: None }
    }

    pub fn has_slot(&self, id: &Id) -> bool {
        self.head.as_ref() == Some(id) || self.turns.contains(id)
    }

    /// Combines the row with its messages, as input for [`Key::arrange`].
    pub fn to_key(&self, order: Order, now: i64, messages: Vec<KeyMessage<Id>>) -> Key<Id>
    where
        Id: Clone,
    {
        let head = self.head.clone();
        let turns = self.turns.clone();
        let is_paused = self.free_at > now;
        Key { order, head, turns, rests: is_paused, failures: self.failures, messages }
    }

    /// Applies the updates together, since one statement can settle several messages of a key.
    pub fn apply(&mut self, updates: &[&KeyUpdate<Id>], now: i64) {
        let frees_slot = updates.iter().any(|update| update.frees_slot);
        if frees_slot {
            // The key is no longer full, whichever of its messages `head` has named.
            self.head = None;
            self.turns
                .retain(|id| !updates.iter().any(|update| update.frees_slot && update.id == *id));
        }

        let longest_pause = updates
            .iter()
            .max_by_key(|update| update.pause_ms)
            .filter(|update| update.pause_ms > 0);
        if let Some(pause) = longest_pause {
            let paused_until = now + pause.pause_ms;
            // A new pause never shortens one that is already running.
            if paused_until >= self.free_at {
                self.free_at = paused_until;
                self.cause = pause.cause.map(str::to_owned);
            }
        } else if frees_slot {
            // The slot can be used from now on, or from the end of a running pause.
            self.free_at = self.free_at.max(now);
        }

        let failures = || updates.iter().filter_map(|update| update.failures);
        self.failures = match failures().min() {
            // A success reports zero failures, and resets the count. Otherwise the highest count
            // wins.
            Some(0) => 0,
            _ => failures().fold(self.failures, u32::max),
        };
    }
}

impl<Id> KeyUpdate<Id> {
    /// Returns the update for a discarded message. It frees the slot and leaves the failure count
    /// unchanged.
    pub fn discarded(id: Id) -> Self {
        KeyUpdate {
            id,
            state: State::Dead,
            is_due: false,
            frees_slot: true,
            pause_ms: 0,
            cause: None,
            failures: None,
        }
    }

    pub fn of(id: Id, change: &Change) -> Self {
        KeyUpdate {
            id,
            // If delivered messages are deleted at once, the change says `deleted`, which is no
            // `State`.
            state: State::parse(change.state).unwrap_or(State::Delivered),
            is_due: change.after_ms <= 0,
            frees_slot: change.frees_key,
            pause_ms: change.pause_ms,
            cause: change.cause,
            failures: change.key_failures,
        }
    }
}
