//! Per-key slots and pauses in the memory store. `key_slots.rs` explains how slots are assigned.
//!
//! In a topic that is ordered or limited by key, a message needs one of its key's slots to be
//! claimed. To *arrange* a key is to give its free slots to waiting messages, and to hold its other
//! due ones. A [`StoredKey`] has these fields:
//!
//! - `head` is `None` if a slot is free. In an ordered topic, it is otherwise the message that has
//!   the only slot. In a limited topic, it is one of the key's messages, and marks the key as full.
//! - `turns` lists the messages that have a slot, in a limited topic.
//! - `free_at` is the time from which a free slot may be used. Until then, the key is paused.

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_core::failure::Pick;
use outboxd_core::{KEY_FAILURES_MAX, KeyMessage, KeyPauseCause, Lane, MessageId, Order, State};

use super::{Row, Table, is_live};
use outboxd_store::key_slots::ArrangeMode;
use outboxd_store::key_updates::{KeyUpdate, StoredKey};
use outboxd_store::{KEY_DEPTH_MAX, KeyFilter, KeyState, KeySummary, SpacedTopic};

/// A topic and one of its keys.
pub(super) type KeyName = (String, String);

pub(super) type StoredKeys = BTreeMap<KeyName, StoredKey<MessageId>>;

impl Row {
    fn key_name(&self) -> Option<KeyName> {
        Some((self.topic.clone(), self.key.clone()?))
    }

    fn is_waiting(&self) -> bool {
        matches!(self.state, State::Pending | State::Held)
    }

    fn is_due(&self, now: i64) -> bool {
        is_live(self.state) && self.available_at <= now
    }

    /// Holds the message until it gets a slot. If it was `processing`, its lease has expired, which
    /// counts as a lapse.
    fn hold(&mut self) {
        self.lapses = self.lapses.saturating_add(u32::from(self.state == State::Processing));
        self.lease_id = None;
        self.state = State::Held;
    }
}

impl Table {
    /// Arranges all keys of the topics in `lanes`, and returns how many changed. A lane is one
    /// topic's part of a claim. `pick` says whether retries may get slots.
    pub(super) fn arrange(&mut self, lanes: &[Lane], mode: ArrangeMode, pick: Pick) -> u64 {
        lanes.iter().map(|lane| self.arrange_topic(lane, mode, pick, |_| true)).sum()
    }

    /// Passes the freed slots of these keys to their next messages. Other keys wait for a claim.
    pub(super) fn pass_on_freed_slots(&mut self, lanes: &[Lane], keys: &[KeyName]) {
        for lane in lanes {
            self.arrange_topic(lane, ArrangeMode::SlotsFreed, Pick::OLDEST, |name| {
                keys.contains(name)
            });
        }
    }

    /// Arranges the chosen keys of one topic, and returns how many changed.
    fn arrange_topic(
        &mut self,
        lane: &Lane,
        mode: ArrangeMode,
        pick: Pick,
        is_chosen: impl Fn(&KeyName) -> bool,
    ) -> u64 {
        let now = self.now();
        // Group the topic's messages by key, and add the keys that don't exist yet.
        let mut messages_by_key: BTreeMap<KeyName, Vec<MessageId>> = BTreeMap::new();
        for (id, row) in self.rows.iter().filter(|(_, row)| *row.topic == *lane.topic) {
            let Some(name) = row.key_name() else { continue };
            if mode != ArrangeMode::SlotsFreed && row.is_due(now) {
                self.keys.entry(name.clone()).or_insert_with(|| StoredKey::new(now));
            }
            messages_by_key.entry(name).or_default().push(*id);
        }
        let chosen: Vec<KeyName> = self
            .keys
            .keys()
            .filter(|name| *name.0 == *lane.topic && is_chosen(name))
            .cloned()
            .collect();
        let mut changed = 0;
        for name in chosen {
            let mut ids = messages_by_key.remove(&name).unwrap_or_default();
            ids.sort_unstable_by_key(|id| (self.rows[id].seq, *id));
            changed += u64::from(self.arrange_key(&name, &ids, lane.order, mode, pick, now));
        }
        changed
    }

    /// Returns whether the key changed. `ids` are all of its messages, in publish order.
    fn arrange_key(
        &mut self,
        name: &KeyName,
        ids: &[MessageId],
        order: Order,
        mode: ArrangeMode,
        pick: Pick,
        now: i64,
    ) -> bool {
        let Some(stored) = self.keys.get_mut(name) else { return false };
        let is_paused = stored.free_at > now;
        let has_free_slot = stored.head.is_none();
        let has_due = ids.iter().any(|id| self.rows[id].is_due(now));
        // Select the same keys as the databases' statements do: those that can start a message, and
        // those with due messages to hold. An idle relay holds all of those. A busy one doesn't
        // hold messages behind a running one, because its slot is usually freed soon.
        let can_start = has_free_slot && !is_paused;
        let has_messages_to_hold = match mode {
            ArrangeMode::Idle => has_due,
            ArrangeMode::Busy => has_due && (has_free_slot || is_paused),
            ArrangeMode::SlotsFreed => false,
        };
        if !can_start && !has_messages_to_hold {
            return false;
        }

        let retries: Vec<MessageId> =
            ids.iter().copied().filter(|id| !self.rows[id].is_first_attempt()).collect();
        let mut messages = Vec::new();
        for id in ids {
            let row = &self.rows[id];
            let is_running = row.state == State::Processing && !row.is_due(now);
            // A message that runs without a slot started before the topic had per-key limits, and
            // blocks nothing.
            if is_running && !stored.has_slot(id) {
                continue;
            }
            messages.push(KeyMessage { id: *id, state: row.state, is_due: row.is_due(now) });
        }
        let Some(arranged) = mode.arrange(&stored.to_key(order, now, messages), &retries, pick)
        else {
            return false;
        };

        for id in &arranged.given {
            if let Some(row) = self.rows.get_mut(id).filter(|row| row.state == State::Held) {
                row.state = State::Pending;
                row.available_at = row.available_at.max(now);
            }
        }
        for id in &arranged.held {
            self.rows.entry(*id).and_modify(Row::hold);
        }
        stored.head = arranged.head;
        stored.turns = arranged.turns;
        // A key without waiting or running messages needs no row.
        if arranged.is_over {
            self.keys.remove(name);
        }
        true
    }

    /// Returns the keys with a free slot, each with the time when the slot became free or the pause
    /// ends.
    pub(super) fn free_keys(&self) -> impl Iterator<Item = (i64, &KeyName)> {
        self.keys
            .iter()
            .filter(|(_, key)| key.head.is_none())
            .map(|(name, key)| (key.free_at, name))
    }

    /// Returns whether a claim may take the message, because it needs no slot or has one.
    pub(super) fn may_start(&self, id: MessageId, order: Order, now: i64) -> bool {
        if order == Order::None {
            return true;
        }
        let Some(name) = self.rows.get(&id).and_then(Row::key_name) else { return true };
        self.keys.get(&name).is_some_and(|key| match order {
            Order::Limited { .. } => {
                // While the circuit breaker is open, only the head may start, as a probe.
                let passes_circuit_breaker =
                    key.failures < KEY_FAILURES_MAX || key.head == Some(id);
                key.free_at <= now && passes_circuit_breaker && key.turns.contains(&id)
            }
            // Entries in `turns` date from before the topic was ordered, and must finish first.
            _ => key.head == Some(id) && key.turns.is_empty(),
        })
    }

    /// Applies results to their keys and returns those keys. Results of messages without a slot are
    /// ignored.
    pub(super) fn update_keys(
        &mut self,
        updates: impl IntoIterator<Item = KeyUpdate<MessageId>>,
    ) -> Vec<KeyName> {
        let now = self.now();
        let mut by_key: BTreeMap<KeyName, Vec<KeyUpdate<MessageId>>> = BTreeMap::new();
        for update in updates {
            let Some(name) = self.rows.get(&update.id).and_then(Row::key_name) else { continue };
            if self.keys.get(&name).is_some_and(|key| key.has_slot(&update.id)) {
                by_key.entry(name).or_default().push(update);
            }
        }
        for (name, updates) in &by_key {
            self.keys
                .entry(name.clone())
                .and_modify(|key| key.apply(&updates.iter().collect::<Vec<_>>(), now));
        }
        by_key.into_keys().collect()
    }

    /// Returns the consecutive target failures of a message's key.
    pub(super) fn key_failures(&self, id: MessageId) -> u32 {
        let name = self.rows.get(&id).and_then(Row::key_name);
        name.and_then(|name| self.keys.get(&name)).map_or(0, |key| key.failures)
    }

    /// Returns whether a later message of a message's key waits.
    pub(super) fn has_later_waiting(&self, id: MessageId) -> bool {
        let Some(row) = self.rows.get(&id).filter(|row| row.key.is_some()) else { return false };
        self.rows.values().rev().any(|other| {
            let is_waiting = matches!(other.state, State::Pending | State::Held);
            is_waiting && other.seq > row.seq && other.key == row.key && other.topic == row.topic
        })
    }

    /// Whether a message is dead and blocks its key.
    pub(super) fn blocks_its_key(&self, id: MessageId) -> bool {
        let Some(row) = self.rows.get(&id).filter(|row| row.state == State::Dead) else {
            return false;
        };
        row.key_name().and_then(|name| self.keys.get(&name)).is_some_and(|key| key.head == Some(id))
    }

    /// Frees the slot of a blocked key, so that its next message can start. Returns whether it was
    /// blocked.
    pub(super) fn skip_key(&mut self, topic: &str, key: &str) -> bool {
        let now = self.now();
        let name = (topic.to_owned(), key.to_owned());
        let blocked = self.keys.get(&name).is_some_and(|key| self.is_blocked(key));
        if blocked {
            self.keys.entry(name).and_modify(|key| {
                key.head = None;
                key.free_at = key.free_at.max(now);
            });
        }
        blocked
    }

    /// Whether the message at the key's head is dead or deleted.
    fn is_blocked(&self, key: &StoredKey<MessageId>) -> bool {
        let is_unfinished = |id| {
            self.rows.get(id).is_some_and(|row| row.is_waiting() || row.state == State::Processing)
        };
        key.head.as_ref().is_some_and(|id| !is_unfinished(id))
    }

    pub(super) fn pause_key(&mut self, topic: &str, key: &str, time: Duration) {
        let now = self.now();
        let key = self
            .keys
            .entry((topic.to_owned(), key.to_owned()))
            .or_insert_with(|| StoredKey::new(now));
        key.free_at = key.free_at.max(now + outboxd_store::row::milliseconds(time));
        key.cause = None;
        // A head that is due but not claimed loses its slot, or it would start despite the pause.
        key.head.take_if(|head| {
            self.rows
                .get(head)
                .is_some_and(|row| row.state == State::Pending && row.available_at <= now)
        });
    }

    /// Ends the key's pause and the delay of its head. Returns whether there was either.
    pub(super) fn resume_key(&mut self, topic: &str, key: &str) -> bool {
        let now = self.now();
        let Some(key) = self.keys.get_mut(&(topic.to_owned(), key.to_owned())) else {
            return false;
        };
        let was_paused = key.free_at > now;
        key.free_at = key.free_at.min(now);
        let head = key.head;
        let is_delayed = |row: &&mut Row| row.state == State::Pending && row.available_at > now;
        let Some(row) = head.and_then(|head| self.rows.get_mut(&head)).filter(is_delayed) else {
            return was_paused;
        };
        row.available_at = now;
        true
    }

    pub(super) fn key_summaries(&self, filter: &KeyFilter, limit: u32) -> Vec<KeySummary> {
        let wanted = |key: &KeySummary| {
            filter.topic.as_ref().is_none_or(|topic| key.topic == *topic)
                && filter.state.is_none_or(|state| key.state == state.as_str())
        };
        let mut keys: Vec<KeySummary> = self
            .keys
            .iter()
            .map(|(name, key)| self.key_summary(name, key))
            .filter(wanted)
            .collect();
        keys.sort_by(|a, b| (a.since_ms, &a.topic, &a.key).cmp(&(b.since_ms, &b.topic, &b.key)));
        keys.truncate(limit as usize);
        keys
    }

    fn key_summary(&self, name: &KeyName, key: &StoredKey<MessageId>) -> KeySummary {
        let now = self.now();
        let head_row = key.head.and_then(|id| self.rows.get(&id));
        let head_state = head_row.map(|row| row.state);
        let delayed_head = head_row.filter(|row| row.is_waiting() && row.available_at > now);
        // A key that is both paused and blocked by a dead letter is shown as blocked.
        let is_paused = key.free_at > now && head_state != Some(State::Dead);
        let state = if is_paused {
            KeyState::Paused
        } else if key.head.is_none() {
            KeyState::Ready
        } else if delayed_head.is_some() {
            KeyState::Waiting
        } else {
            match head_state {
                Some(State::Pending | State::Held) => KeyState::Ready,
                Some(State::Processing) => KeyState::Processing,
                Some(State::Delivered | State::Dead) | None => KeyState::Blocked,
            }
        };
        let behind = self.rows.iter().filter(|(id, row)| {
            row.is_waiting() && row.key_name().as_ref() == Some(name) && key.head != Some(**id)
        });
        KeySummary {
            topic: name.0.clone(),
            key: name.1.clone(),
            state: state.as_str().into(),
            head: key.head.map(|id| id.to_string()),
            since_ms: match head_row {
                Some(row) => row.dead_at.unwrap_or(row.created_at),
                None => key.free_at.min(now),
            },
            reason: if is_paused {
                key.cause.clone()
            } else {
                head_row.and_then(|row| row.reason.clone())
            },
            error: head_row.and_then(|row| row.last_error.clone()),
            due_in_ms: if is_paused {
                Some((key.free_at - now) as u64)
            } else {
                delayed_head.map(|row| (row.available_at - now) as u64)
            },
            depth: (behind.count() as u64).min(KEY_DEPTH_MAX),
        }
    }

    /// Makes at most `limit` held messages pending. Once there are none, it deletes the topic's
    /// keys. Returns how many messages or keys it changed.
    pub(super) fn unhold_topic(&mut self, topic: &str, limit: u32) -> u64 {
        let held =
            self.rows.values_mut().filter(|row| row.topic == topic && row.state == State::Held);
        let mut changed = 0;
        for row in held.take(limit as usize) {
            row.state = State::Pending;
            changed += 1;
        }
        if changed > 0 {
            return changed;
        }
        let before = self.keys.len();
        self.keys.retain(|name, _| name.0 != topic);
        (before - self.keys.len()) as u64
    }

    /// Returns the topics in which a due message waits only for its key's rate limit, each with the
    /// shortest such wait.
    pub(super) fn rate_limited_topics(&self) -> Vec<SpacedTopic> {
        let now = self.now();
        let is_rate_limited = |key: &StoredKey<MessageId>| {
            key.head.is_none()
                && key.free_at > now
                && key.cause.as_deref() == Some(KeyPauseCause::Rate.as_str())
        };
        let has_due = |name: &KeyName| {
            self.rows.values().any(|row| {
                row.is_waiting() && row.available_at <= now && row.key_name().as_ref() == Some(name)
            })
        };
        let mut earliest_free_at: BTreeMap<&str, i64> = BTreeMap::new();
        for (name, key) in
            self.keys.iter().filter(|(name, key)| is_rate_limited(key) && has_due(name))
        {
            if !self.paused.contains(&name.0) {
                let until = earliest_free_at.entry(&name.0).or_insert(key.free_at);
                *until = key.free_at.min(*until);
            }
        }
        let wait = |until: i64| Duration::from_millis((until - now).max(0) as u64);
        earliest_free_at
            .into_iter()
            .map(|(topic, until)| SpacedTopic { topic: topic.into(), wait: wait(until) })
            .collect()
    }

    /// Counts the topic's paused keys, except those that are blocked or only rate-limited.
    pub(super) fn paused_keys(&self, topic: &str, now: i64) -> u64 {
        let has_other_cause = |key: &StoredKey<MessageId>| {
            key.cause.as_deref().is_some_and(|cause| cause != KeyPauseCause::Rate.as_str())
        };
        let is_paused = |key: &StoredKey<MessageId>| {
            key.free_at > now && has_other_cause(key) && !self.is_blocked(key)
        };
        self.keys.iter().filter(|(name, key)| name.0 == topic && is_paused(key)).count() as u64
    }

    pub(super) fn blocked_keys(&self, topic: &str) -> u64 {
        self.keys.iter().filter(|(name, key)| name.0 == topic && self.is_blocked(key)).count()
            as u64
    }
}
