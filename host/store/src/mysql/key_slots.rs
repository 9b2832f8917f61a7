//! Assigns per-key slots on MySQL.
//!
//! To *arrange* a key is to give its free slots to its waiting messages, and to hold its other due
//! messages. A transaction locks the keys and reads their messages, [`arrange`] decides the
//! changes, and the transaction writes them. In an ordered topic, a key's `head` is the message
//! that has its one slot. In a limited topic, `turns` lists the messages that have a slot, and
//! `head` is set when none is free.
//!
//! A *lane* is a topic and the number of messages that a claim wants from it. `mode` says why keys
//! are arranged: the relay is idle or busy, or slots were just freed. `pick` says whether first
//! attempts or retries are preferred.
//!
//! A settle locks its messages first, and then waits for their keys. To avoid deadlocks, every lock
//! that is taken after a key's lock uses `skip locked`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use outboxd_core::due_bounds::Starts;
use outboxd_core::failure::{Pick, Position};
use outboxd_core::{KEY_FAILURES_MAX, Lane, Lease, LeaseId, MessageId, Order};
use serde_json::json;
use uuid::Uuid;

use super::Statements;
use super::literal::{Sql, fill, list};
use super::session::Session;
use crate::from_row::from_row;
use crate::key_slots::{
    ArrangeMode, KeyChange, KeyRow, LOCKED_KEY, arrange, keys_max, keys_with_hidden_first_attempts,
    per_key_max, window_size,
};
use crate::key_updates::{KeyUpdate, StoredKey};

/// The most free keys of a topic that are read at once, so that the statements fit into a packet.
const FREE_KEYS_MAX: i64 = 1000;

/// A key as it is stored. It is not a `String`, because a producer may have written invalid UTF-8.
type KeyBytes = Vec<u8>;

/// A key, its first pending message and its first held one.
pub(super) type FirstWaiting = (KeyBytes, Option<Uuid>, Option<Uuid>);

from_row! {
    /// A due message with the state of its key.
    pub(super) struct DueMessage {
        pub(super) id: Uuid,
        key: Option<KeyBytes>,
        /// The message has one of its key's slots, or has no key.
        pub(super) has_turn: bool,
        /// The key has no row yet.
        is_new: bool,
        /// The key has no head, or is paused.
        is_free: bool,
    }
}

from_row! {
    /// A message that this transaction has locked.
    pub(super) struct LockedMessage {
        pub(super) id: Uuid,
        lease_id: Option<Uuid> = None,
        topic: Vec<u8>,
        key: Option<KeyBytes>,
    }
}

from_row! {
    /// A key's row that this transaction has locked.
    struct LockedKey {
        key: KeyBytes,
        head: Option<String>,
        /// The IDs of the messages that have a slot, as JSON.
        turns: String,
        /// When its slot became free or its pause ends, in milliseconds like `now`.
        free_at: i64,
        now: i64,
        failures: i64,
        /// Why the key was paused.
        cause: Option<String>,
    }
}

from_row! {
    /// A message of a key that is being arranged.
    struct KeyMessage {
        key: Option<KeyBytes>,
        id: String,
        seq: i64,
        state: String,
        is_due: bool,
        /// Whether the message's current or next attempt is its first.
        is_first: bool,
    }
}

/// The keys of one topic that are to be arranged.
#[derive(Default)]
struct KeysToArrange {
    keys: BTreeSet<KeyBytes>,
    /// The due messages through which the keys were found.
    due: Vec<Uuid>,
    /// The results that a settle applies to the keys, by message ID in hexadecimal.
    updates: HashMap<String, KeyUpdate<String>>,
}

#[derive(Default)]
struct Arranged {
    /// The number of keys whose change was fully written, or that were paused because another
    /// transaction has locked their next message. The messages that were held are added to it.
    changed: u64,
    /// The messages that got a slot.
    given: Vec<Uuid>,
}

/// The messages to which a settle has passed a slot, by topic.
pub(super) type Promoted = BTreeMap<Vec<u8>, Vec<Uuid>>;

/// Reads the first `window` due messages of a lane, each with the state of its key.
pub(super) async fn due_with_keys(
    session: &mut Session<'_>,
    lane: &Lane,
    window: i64,
    lapses_max: u32,
    pick: Pick,
    starts: &Starts,
) -> sqlx::Result<Vec<DueMessage>> {
    if window == 0 {
        return Ok(Vec::new());
    }
    let has_slot = has_slot(session.sql, lane);
    let only_first = pick == Pick::FirstAttempts;
    let start = from_position(session.sql, starts.of(&lane.topic));
    session
        .rows(fill!(
            session.sql.due_with_keys,
            lane.topic,
            window,
            lapses_max,
            has_slot,
            only_first,
            start
        ))
        .await
}

/// Returns the condition that a message is at or after `position` in the queue.
pub(super) fn from_position(sql: &Statements, position: Position) -> Sql {
    let is_start_of_topic = position.due_us <= 0;
    if is_start_of_topic {
        fill!("true")
    } else {
        fill!(sql.is_from_position, position.due_us, position.id.0)
    }
}

/// Returns the condition that a message has one of its key's slots, and may start.
pub(super) fn has_slot(sql: &Statements, lane: &Lane) -> Sql {
    let is_ordered = matches!(lane.order, Order::ByKey { .. });
    fill!(sql.has_slot, is_ordered, KEY_FAILURES_MAX)
}

/// Arranges the keys of these lanes that have a free slot or a due message. Due messages are read
/// from `starts` on, and free keys from `free_from` on. Returns how many keys changed and messages
/// were held.
pub(super) async fn arrange_lanes(
    session: &mut Session<'_>,
    lanes: &[Lane],
    mode: ArrangeMode,
    pick: Pick,
    starts: &Starts,
    free_from: &Starts,
) -> sqlx::Result<u64> {
    let sql = session.sql;
    let mut changed = 0;
    for lane in lanes {
        let mut to_arrange = KeysToArrange::default();
        let mut new_keys = BTreeSet::new();
        // Collect the keys of the due messages, however many leases those have lost.
        let lapses_max = u32::MAX;
        for message in
            due_with_keys(session, lane, window_size(lanes, mode), lapses_max, pick, starts).await?
        {
            let Some(key) = message.key else { continue };
            // A key without a free slot can only have its messages marked as held. Only an idle
            // relay does that, because it costs two writes and the slot is usually freed soon.
            if !message.is_free && mode != ArrangeMode::Idle {
                continue;
            }
            if message.is_new {
                new_keys.insert(key.clone());
            }
            to_arrange.keys.insert(key);
            to_arrange.due.push(message.id);
        }
        if !new_keys.is_empty() {
            session.queue(fill!(
                sql.add_keys,
                list(new_keys.iter().map(|key| fill!("(?1, ?2)", lane.topic, key)))
            ));
        }
        // Add the keys that have a free slot, whose messages may all be held.
        let free = fill!(
            sql.keys_with_free_slot,
            lane.topic,
            keys_max(lanes).min(FREE_KEYS_MAX),
            free_from.of(&lane.topic).due_us
        );
        to_arrange.keys.extend(session.column::<KeyBytes>(free).await?);
        changed += arrange_keys(session, lane.topic.as_bytes(), lanes, mode, pick, to_arrange)
            .await?
            .changed;
    }
    Ok(changed)
}

/// Applies results to their keys, and passes the slots that are freed in `lanes` to the next
/// messages. It must run before a finished message is deleted. Returns those next messages by
/// topic, and leaves them locked.
pub(super) async fn update_keys(
    session: &mut Session<'_>,
    lanes: &[Lane],
    messages: &[LockedMessage],
    update_of: impl Fn(&LockedMessage) -> Option<KeyUpdate<String>>,
) -> sqlx::Result<Promoted> {
    let mut topics: BTreeMap<Vec<u8>, KeysToArrange> = BTreeMap::new();
    for message in messages {
        let (Some(key), Some(update)) = (&message.key, update_of(message)) else { continue };
        let to_arrange = topics.entry(message.topic.clone()).or_default();
        to_arrange.keys.insert(key.clone());
        to_arrange.updates.insert(update.id.clone(), update);
    }
    let mut promoted = Promoted::new();
    for (topic, to_arrange) in topics {
        let arranged =
            arrange_keys(session, &topic, lanes, ArrangeMode::SlotsFreed, Pick::OLDEST, to_arrange)
                .await?;
        promoted.insert(topic, arranged.given);
    }
    Ok(promoted)
}

/// Locks and arranges some keys of one topic, and queues the changes.
async fn arrange_keys(
    session: &mut Session<'_>,
    topic: &[u8],
    lanes: &[Lane],
    mode: ArrangeMode,
    pick: Pick,
    KeysToArrange { keys, due, updates }: KeysToArrange,
) -> sqlx::Result<Arranged> {
    if keys.is_empty() {
        return Ok(Arranged::default());
    }
    let is_settle = !updates.is_empty();
    // A settle must update its keys, so it waits for their locks.
    let skip = fill!(if is_settle { "" } else { "skip locked" });
    let mut keys: Vec<LockedKey> =
        session.rows(fill!(session.sql.lock_keys, topic, list(keys), skip)).await?;
    if is_settle {
        // A result changes a key only if its message has one of the key's slots.
        keys.retain(|key| key.slot_holders().iter().any(|id| updates.contains_key(id)));
    }
    if keys.is_empty() {
        return Ok(Arranged::default());
    }
    // The shared functions take a slice of lanes. This one has the topic's lane, or is empty.
    let lane = lanes
        .iter()
        .find(|lane| lane.topic.as_bytes() == topic)
        .map(std::slice::from_ref)
        .unwrap_or_default();
    let rows = read_key_rows(session, topic, lane, &keys, due).await?;
    let mut changes = arrange(rows, lane, mode, pick, &updates);
    // A pending retry can yield its slot to a first attempt. That change is dropped if the retry
    // can't be locked, since another relay may be claiming it.
    let yielded: Vec<Uuid> =
        changes.iter().filter_map(|change| unhex(change.yielded.as_ref()?)).collect();
    if !yielded.is_empty() {
        let locked_by_us = try_lock_messages(session, yielded, &["pending"]).await?;
        changes.retain(|change| change.yielded.as_ref().is_none_or(|id| locked_by_us.contains(id)));
    }
    let arranged = write_messages(session, &keys, &mut changes).await?;
    write_keys(session, topic, &keys, changes);
    Ok(arranged)
}

/// Reads the input for [`arrange`]: one row for each key, and one for each of the key's messages.
async fn read_key_rows(
    session: &mut Session<'_>,
    topic: &[u8],
    lane: &[Lane],
    keys: &[LockedKey],
    due: Vec<Uuid>,
) -> sqlx::Result<Vec<KeyRow>> {
    let messages = read_messages(session, topic, lane, keys, due).await?;
    let indexes: HashMap<&KeyBytes, usize> =
        keys.iter().enumerate().map(|(index, key)| (&key.key, index)).collect();
    let join_with_key = |message: KeyMessage| {
        let index = *indexes.get(message.key.as_ref()?)?;
        Some(keys[index].row(index, Some(message)))
    };
    let mut rows: Vec<KeyRow> =
        keys.iter().enumerate().map(|(index, key)| key.row(index, None)).collect();
    rows.extend(messages.into_iter().filter_map(join_with_key));
    // Only each key's oldest held messages were read. Add the first attempts that wait behind them.
    for row in keys_with_hidden_first_attempts(&rows, lane) {
        let Some(LockedKey { key, .. }) = key_at(keys, &row.place) else { continue };
        // While a key's circuit breaker is open, only its newest first attempt may start, as a
        // probe.
        let (count, direction) =
            if row.is_circuit_open() { (1, "desc") } else { (per_key_max(lane), "asc") };
        session.queue(fill!(session.sql.held_first_attempts, topic, key, count, fill!(direction)));
    }
    rows.extend(session.send::<KeyMessage>().await?.into_iter().filter_map(join_with_key));
    Ok(rows)
}

/// Returns the key that a row or a change is about. Its `place` is the key's index in `keys`.
fn key_at<'a>(keys: &'a [LockedKey], place: &str) -> Option<&'a LockedKey> {
    let index: usize = place.parse().ok()?;
    Some(&keys[index])
}

/// Locks the messages that are in one of `states`, except those that another transaction has
/// locked. Returns their IDs in hexadecimal.
async fn try_lock_messages(
    session: &mut Session<'_>,
    ids: Vec<Uuid>,
    states: &[&str],
) -> sqlx::Result<HashSet<String>> {
    let lock = fill!(session.sql.lock_messages, list(ids), list(states), fill!("skip locked"));
    Ok(session.column(lock).await?.into_iter().map(hex).collect())
}

/// Reads the messages that are due or have a slot, plus the first waiting ones if the topic has a
/// lane.
async fn read_messages(
    session: &mut Session<'_>,
    topic: &[u8],
    lane: &[Lane],
    keys: &[LockedKey],
    due: Vec<Uuid>,
) -> sqlx::Result<Vec<KeyMessage>> {
    let sql = session.sql;
    let per_key = per_key_max(lane);
    let mut ids = due;
    ids.extend(keys.iter().flat_map(LockedKey::slot_holders).filter_map(|id| unhex(&id)));
    if !lane.is_empty() {
        let first = fill!(sql.first_waiting, topic, list(keys.iter().map(|key| &key.key)));
        for (key, pending, held) in session.rows::<FirstWaiting>(first).await? {
            ids.extend(pending.into_iter().chain(held));
            // A key with several slots may need more held messages. They arrive with the rows
            // below.
            if held.is_some() && per_key > 1 {
                session.queue(fill!(sql.read_held, topic, key, per_key));
            }
        }
    }
    session.rows(fill!(sql.read_messages, list(ids))).await
}

/// Makes the messages that get a slot pending, and holds the others. If another transaction has
/// locked a message that should get a slot, its key gets no head and is arranged again later.
async fn write_messages(
    session: &mut Session<'_>,
    keys: &[LockedKey],
    changes: &mut [KeyChange],
) -> sqlx::Result<Arranged> {
    let sql = session.sql;
    let ids: Vec<Uuid> = changes
        .iter()
        .flat_map(|change| change.given.iter().chain(&change.held))
        .filter_map(|id| unhex(id))
        .collect();
    if ids.is_empty() {
        return Ok(Arranged { changed: changes.len() as u64, given: Vec::new() });
    }
    let locked_by_us = try_lock_messages(session, ids, &["pending", "processing", "held"]).await?;
    let mut given = Vec::new();
    let mut held = Vec::new();
    let mut changed_count = 0;
    for change in changes {
        // Take back the slots that were given to messages which we couldn't lock.
        if change.given.iter().any(|id| !locked_by_us.contains(id)) {
            change.key.head = None;
            change.key.turns.retain(|id| locked_by_us.contains(id) || !change.given.contains(id));
        }
        let is_paused = key_at(keys, &change.place)
            .is_some_and(|key| key.pause_if_locked(change, &locked_by_us));
        let is_fully_written =
            change.given.iter().chain(&change.held).all(|id| locked_by_us.contains(id));
        if is_paused || is_fully_written {
            changed_count += 1;
        }
        given.extend(
            change.given.iter().filter(|id| locked_by_us.contains(*id)).filter_map(|id| unhex(id)),
        );
        held.extend(
            change.held.iter().filter(|id| locked_by_us.contains(*id)).filter_map(|id| unhex(id)),
        );
    }
    for (statement, ids) in [(&sql.unhold_messages, &given), (&sql.hold_messages, &held)] {
        if !ids.is_empty() {
            session.queue(fill!(statement, list(ids)));
        }
    }
    Ok(Arranged { changed: changed_count + held.len() as u64, given })
}

/// Queues the writes of the changed keys, and deletes the keys that have no unfinished message
/// left.
fn write_keys(
    session: &mut Session<'_>,
    topic: &[u8],
    keys: &[LockedKey],
    changes: Vec<KeyChange>,
) {
    const ROW: &str = "(?1, ?2, ?3, ?4, timestamp '1970-01-01 00:00:00' + interval ?5 * 1000 microsecond, ?6, ?7)";
    let mut to_delete = Vec::new();
    let mut rows = Vec::new();
    for change in changes {
        let Some(LockedKey { key, .. }) = key_at(keys, &change.place) else { continue };
        let StoredKey { head, turns, free_at, failures, cause } = change.key;
        let head = head.as_deref().and_then(unhex);
        let turns = json!(turns).to_string();
        if change.is_over {
            to_delete.push(key);
        } else {
            rows.push(fill!(ROW, topic, key, head, turns, free_at, failures, cause));
        }
    }
    if !rows.is_empty() {
        session.queue(fill!(session.sql.write_key_slots, list(rows)));
    }
    if !to_delete.is_empty() {
        session.queue(fill!(session.sql.delete_keys, topic, list(to_delete)));
    }
}

impl LockedMessage {
    /// Returns the message's ID with the ID of its lease, if it has one.
    pub(super) fn lease(&self) -> Option<Lease> {
        Some(Lease { id: MessageId(self.id), lease_id: LeaseId(self.lease_id?) })
    }
}

impl LockedKey {
    /// Returns the head and all messages that have a slot.
    fn slot_holders(&self) -> Vec<String> {
        let mut ids: Vec<String> = serde_json::from_str(&self.turns).unwrap_or_default();
        ids.extend(self.head.clone());
        ids
    }

    /// Pauses the key if it has been free for a while, and other transactions have locked all
    /// messages that should get its slots. Many such keys would otherwise hide all other free keys.
    /// The pause is longer if the last one had the same cause. Returns whether the key was paused.
    ///
    /// `self` is the key as it was read, and `key` is its new state.
    fn pause_if_locked(
        &self,
        KeyChange { key, given, .. }: &mut KeyChange,
        locked_by_us: &HashSet<String>,
    ) -> bool {
        if given.is_empty() {
            return false;
        }
        let (free_for_ms, [first_pause_ms, later_pause_ms], cause) = LOCKED_KEY;
        // This also clears the cause. It is set again below if the messages are still locked.
        let was_paused_for_lock = key.cause.take_if(|previous| previous == cause).is_some();
        let has_waited = was_paused_for_lock || key.free_at < self.now - free_for_ms;
        let is_free = self.head.is_none();
        let are_all_locked_by_others = !given.iter().any(|id| locked_by_us.contains(id));
        let should_pause = is_free && has_waited && are_all_locked_by_others;
        if should_pause {
            let pause_ms = if was_paused_for_lock { later_pause_ms } else { first_pause_ms };
            key.free_at = self.now + pause_ms;
            key.cause = Some(cause.into());
        }
        should_pause
    }

    /// Returns the input for [`arrange`]: this key, joined with one of its messages or with none.
    fn row(&self, index: usize, message: Option<KeyMessage>) -> KeyRow {
        KeyRow {
            // `arrange` is given at most one lane.
            lane: 0,
            place: index.to_string(),
            // Only PostgreSQL needs a version, because it doesn't lock the key.
            version: String::new(),
            head: self.head.clone(),
            turns: self.turns.clone(),
            free_at: self.free_at,
            now: self.now,
            failures: self.failures,
            cause: self.cause.clone(),
            seq: message.as_ref().map(|message| message.seq),
            is_due: message.as_ref().map(|message| message.is_due),
            is_first: message.as_ref().map(|message| message.is_first),
            state: message.as_ref().map(|message| message.state.clone()),
            id: message.map(|message| message.id),
        }
    }
}

/// Formats an ID like the server's `hex()`.
pub(super) fn hex(id: Uuid) -> String {
    format!("{:X}", id.simple())
}

pub(super) fn unhex(id: &str) -> Option<Uuid> {
    id.parse().ok()
}
