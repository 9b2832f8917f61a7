//! Updates a key's row when one of its attempts ends.
//!
//! MySQL, SQLite and the memory store use this code. PostgreSQL implements the same rules in
//! `update_keys.sql`. The core's `key_slots.rs` explains keys and their slots.

use std::collections::HashMap;

use outboxd_core::{MessageId, free_key_slots};

use crate::change::Change;

/// A key's row. [`outboxd_core::Key`] describes `head` and `turns`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredKey {
    pub head: Option<MessageId>,
    pub turns: Vec<MessageId>,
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
pub struct KeyUpdate {
    pub id: MessageId,
    /// Whether the message frees its slot.
    frees_slot: bool,
    /// The next message of its run, which takes over that slot.
    follower: Option<MessageId>,
    /// How long to pause the key.
    pause_ms: i64,
    /// Why the key is paused.
    cause: Option<&'static str>,
    /// The new failure count, or `None` if the call did not reach the target.
    failures: Option<u32>,
}

pub type KeyUpdates = HashMap<MessageId, KeyUpdate>;

impl StoredKey {
    /// Returns a key that has not assigned any slot yet.
    pub fn new(now: i64) -> Self {
        StoredKey { head: None, turns: Vec::new(), free_at: now, failures: 0, cause: None }
    }

    /// Returns whether the row can be deleted, unless one of the key's messages is held.
    pub fn is_unused(&self, now: i64) -> bool {
        self.head.is_none() && self.turns.is_empty() && self.failures == 0 && self.free_at <= now
    }

    /// Applies the updates of the messages that have a slot, and returns whether there were any.
    /// It applies them together, since one statement can settle several messages of a key.
    pub fn apply(&mut self, updates: &KeyUpdates, now: i64) -> bool {
        let listed = self.head.iter().chain(&self.turns);
        let updates = Vec::from_iter(listed.filter_map(|id| updates.get(id)));
        let freeing = updates.iter().filter(|update| update.frees_slot);
        let ended = Vec::from_iter(freeing.map(|update| update.id));
        let follower = (self.turns.iter().copied().find(|id| !ended.contains(id)))
            .filter(|next| updates.iter().any(|update| update.follower == Some(*next)));
        let frees_slot = free_key_slots(&mut self.head, &mut self.turns, &ended, follower)
            && self.head.is_none();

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
        !updates.is_empty()
    }
}

impl KeyUpdate {
    /// Returns the update for a discarded message. It frees the slot and leaves the failure count
    /// unchanged.
    pub fn discarded(id: MessageId) -> Self {
        KeyUpdate { id, frees_slot: true, follower: None, pause_ms: 0, cause: None, failures: None }
    }

    pub fn of(change: &Change) -> Self {
        KeyUpdate {
            id: change.id,
            frees_slot: change.frees_key,
            follower: change.follower,
            pause_ms: change.pause_ms,
            cause: change.cause,
            failures: change.key_failures,
        }
    }
}
