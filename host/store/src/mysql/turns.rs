//! Per-key slots on MySQL. A transaction locks keys, reads their messages, arranges them, and writes the changes.
//!
//! A settle locks its messages first and then waits for their keys. To avoid deadlocks, every lock that is taken after
//! a key's uses `skip locked`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use outboxd_core::due_bounds::Starts;
use outboxd_core::failure::{Pick, Position};
use outboxd_core::{Held, KEY_FAILURES_MAX, Lane, LeaseId, MessageId, Order};
use serde_json::json;
use uuid::Uuid;

use super::Statements;
use super::literal::{Sql, fill, list};
use super::session::Session;
use crate::from_row::from_row;
use crate::key_updates::{KeyUpdate, StoredKey};
use crate::turns::{
    ArrangeMode, KeyChange, KeyRow, LOCKED_KEY, arrange, keys_max, lacking_first_attempts, per_key_max, window,
};

/// The most free keys of a topic that are read at once, so that the statements fit into a packet.
const FREE_KEYS_MAX: i64 = 1000;

/// A key as it is stored: a producer may have written bytes that are not UTF-8.
type Name = Vec<u8>;

/// A key, its first pending message and its first held one.
pub(super) type FirstWaiting = (Name, Option<Uuid>, Option<Uuid>);

from_row! {
    /// A due message with the state of its key.
    pub(super) struct DueMessage {
        pub(super) id: Uuid,
        key: Option<Name>,
        pub(super) has_turn: bool,
        /// The key has no row yet.
        is_new: bool,
        /// The key has no head, or is paused.
        is_free: bool,
    }
}

from_row! {
    /// A message that this transaction has locked.
    pub(super) struct Locked {
        pub(super) id: Uuid,
        lease_id: Option<Uuid> = None,
        topic: Vec<u8>,
        key: Option<Name>,
    }
}

from_row! {
    struct LockedKey {
        key: Name,
        head: Option<String>,
        turns: String,
        free_at: i64,
        now: i64,
        failures: i64,
        cause: Option<String>,
    }
}

from_row! {
    struct KeyMessage {
        key: Option<Name>,
        id: String,
        seq: i64,
        state: String,
        is_due: bool,
        is_first: bool,
    }
}

/// The keys of one topic that are to be arranged.
#[derive(Default)]
struct Asked {
    keys: BTreeSet<Name>,
    due: Vec<Uuid>,
    updates: HashMap<String, KeyUpdate<String>>,
}

#[derive(Default)]
struct Arranged {
    /// How many keys had no locked message, or were paused for one.
    changed: u64,
    /// The messages that got a slot.
    given: Vec<Uuid>,
}

/// The messages to which a settle has passed a slot, by topic.
pub(super) type Promoted = BTreeMap<Vec<u8>, Vec<Uuid>>;

/// Reads the first due messages of a lane.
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
    let (has_slot, only_first) = (has_slot(session.sql, lane), pick == Pick::FirstAttempts);
    let start = start(session.sql, starts.of(&lane.topic));
    session.rows(fill!(session.sql.due_with_keys, lane.topic, window, lapses_max, has_slot, only_first, start)).await
}

pub(super) fn start(sql: &Statements, position: Position) -> Sql {
    if position.due_us > 0 { fill!(sql.is_from_position, position.due_us, position.id.0) } else { fill!("true") }
}

pub(super) fn has_slot(sql: &Statements, lane: &Lane) -> Sql {
    fill!(sql.has_slot, matches!(lane.order, Order::ByKey { .. }), KEY_FAILURES_MAX)
}

/// Arranges the free keys of these lanes and the keys of their due messages. Returns how many changed.
pub(super) async fn arrange_lanes(
    session: &mut Session<'_>,
    lanes: &[Lane],
    mode: ArrangeMode,
    pick: Pick,
    starts: &Starts,
    free_from: &Starts,
) -> sqlx::Result<u64> {
    let (sql, mut changed) = (session.sql, 0);
    for lane in lanes {
        let (mut asked, mut new) = (Asked::default(), BTreeSet::new());
        for message in due_with_keys(session, lane, window(lanes, mode), u32::MAX, pick, starts).await? {
            let Some(key) = message.key.filter(|_| mode == ArrangeMode::Idle || message.is_free) else { continue };
            if message.is_new {
                new.insert(key.clone());
            }
            asked.keys.insert(key);
            asked.due.push(message.id);
        }
        if !new.is_empty() {
            session.queue(fill!(sql.add_keys, list(new.iter().map(|key| fill!("(?1, ?2)", lane.topic, key)))));
        }
        let free = fill!(
            sql.keys_with_free_slot,
            lane.topic,
            keys_max(lanes).min(FREE_KEYS_MAX),
            free_from.of(&lane.topic).due_us
        );
        asked.keys.extend(session.column::<Name>(free).await?);
        changed += arrange_keys(session, lane.topic.as_bytes(), lanes, mode, pick, asked).await?.changed;
    }
    Ok(changed)
}

/// Applies results to their keys, and passes the slots that are freed in `lanes` to the next messages. It must run
/// before a finished message is deleted. Returns those next messages by topic, and leaves them locked.
pub(super) async fn update_keys(
    session: &mut Session<'_>,
    lanes: &[Lane],
    messages: &[Locked],
    update_of: impl Fn(&Locked) -> Option<KeyUpdate<String>>,
) -> sqlx::Result<Promoted> {
    let mut topics: BTreeMap<Vec<u8>, Asked> = BTreeMap::new();
    for message in messages {
        let (Some(key), Some(update)) = (&message.key, update_of(message)) else { continue };
        let asked = topics.entry(message.topic.clone()).or_default();
        asked.keys.insert(key.clone());
        asked.updates.insert(update.id.clone(), update);
    }
    let mut promoted = Promoted::new();
    for (topic, asked) in topics {
        let arranged = arrange_keys(session, &topic, lanes, ArrangeMode::Ended, Pick::OLDEST, asked).await?;
        promoted.insert(topic, arranged.given);
    }
    Ok(promoted)
}

async fn arrange_keys(
    session: &mut Session<'_>,
    topic: &[u8],
    lanes: &[Lane],
    mode: ArrangeMode,
    pick: Pick,
    Asked { keys, due, updates }: Asked,
) -> sqlx::Result<Arranged> {
    if keys.is_empty() {
        return Ok(Arranged::default());
    }
    let skip = fill!(if updates.is_empty() { "skip locked" } else { "" });
    let mut keys: Vec<LockedKey> = session.rows(fill!(session.sql.lock_keys, topic, list(keys), skip)).await?;
    keys.retain(|key| updates.is_empty() || key.turns().iter().any(|id| updates.contains_key(id)));
    if keys.is_empty() {
        return Ok(Arranged::default());
    }
    let lane = lanes.iter().find(|lane| lane.topic.as_bytes() == topic).map(std::slice::from_ref).unwrap_or_default();
    let messages = read_messages(session, topic, lane, &keys, due).await?;
    let places: HashMap<&Name, usize> = keys.iter().enumerate().map(|(place, key)| (&key.key, place)).collect();
    let beside = |one: KeyMessage| {
        let place = *places.get(one.key.as_ref()?)?;
        Some(keys[place].row(place, Some(one)))
    };
    let alone = keys.iter().enumerate().map(|(place, key)| key.row(place, None));
    let mut rows: Vec<KeyRow> = alone.chain(messages.into_iter().filter_map(beside)).collect();
    for row in lacking_first_attempts(&rows, lane) {
        let Ok(key) = row.place.parse().map(|place: usize| &keys[place].key) else { continue };
        let (count, direction) = if row.is_probed() { (1, "desc") } else { (per_key_max(lane), "asc") };
        session.queue(fill!(session.sql.held_first_attempts, topic, key, count, fill!(direction)));
    }
    rows.extend(session.send::<KeyMessage>().await?.into_iter().filter_map(beside));
    let mut changes = arrange(rows, lane, mode, pick, &updates);
    let yielded: Vec<Uuid> = changes.iter().filter_map(|change| unhex(change.yielded.as_ref()?)).collect();
    if !yielded.is_empty() {
        let lock = fill!(session.sql.lock_messages, list(yielded), list(["pending"]), fill!("skip locked"));
        let ours: HashSet<String> = session.column(lock).await?.into_iter().map(hex).collect();
        changes.retain(|change| change.yielded.as_ref().is_none_or(|id| ours.contains(id)));
    }
    let arranged = write_messages(session, &keys, &mut changes).await?;
    write_keys(session, topic, &keys, changes);
    Ok(arranged)
}

/// Reads the messages that are due or have a slot, plus the first waiting ones if the topic has a lane.
async fn read_messages(
    session: &mut Session<'_>,
    topic: &[u8],
    lane: &[Lane],
    keys: &[LockedKey],
    mut ids: Vec<Uuid>,
) -> sqlx::Result<Vec<KeyMessage>> {
    let (sql, per_key) = (session.sql, per_key_max(lane));
    ids.extend(keys.iter().flat_map(LockedKey::turns).filter_map(|id| unhex(&id)));
    if !lane.is_empty() {
        let first = fill!(sql.first_waiting, topic, list(keys.iter().map(|key| &key.key)));
        for (key, pending, held) in session.rows::<FirstWaiting>(first).await? {
            ids.extend(pending.into_iter().chain(held));
            if held.is_some() && per_key > 1 {
                session.queue(fill!(sql.read_held, topic, key, per_key));
            }
        }
    }
    session.rows(fill!(sql.read_messages, list(ids))).await
}

/// Makes the messages that get a slot pending, and holds the others. If one that should get a slot is locked, its key
/// gets no head and is arranged again later.
async fn write_messages(
    session: &mut Session<'_>,
    keys: &[LockedKey],
    changes: &mut [KeyChange],
) -> sqlx::Result<Arranged> {
    let sql = session.sql;
    let ids: Vec<Uuid> =
        changes.iter().flat_map(|one| one.given.iter().chain(&one.held)).filter_map(|id| unhex(id)).collect();
    if ids.is_empty() {
        return Ok(Arranged { changed: changes.len() as u64, given: Vec::new() });
    }
    let lock = fill!(sql.lock_messages, list(ids), list(["pending", "processing", "held"]), fill!("skip locked"));
    let ours: HashSet<String> = session.column(lock).await?.into_iter().map(hex).collect();
    let (mut given, mut held, mut complete) = (Vec::new(), Vec::new(), 0);
    for change in changes {
        if change.given.iter().any(|id| !ours.contains(id)) {
            change.key.head = None;
            change.key.turns.retain(|id| ours.contains(id) || !change.given.contains(id));
        }
        let is_paused = change.place.parse().is_ok_and(|place: usize| keys[place].pause_if_locked(change, &ours));
        complete += u64::from(is_paused || change.given.iter().chain(&change.held).all(|id| ours.contains(id)));
        given.extend(change.given.iter().filter(|id| ours.contains(*id)).filter_map(|id| unhex(id)));
        held.extend(change.held.iter().filter(|id| ours.contains(*id)).filter_map(|id| unhex(id)));
    }
    for (statement, ids) in [(&sql.unhold_messages, &given), (&sql.hold_messages, &held)] {
        if !ids.is_empty() {
            session.queue(fill!(statement, list(ids)));
        }
    }
    Ok(Arranged { changed: complete, given })
}

fn write_keys(session: &mut Session<'_>, topic: &[u8], keys: &[LockedKey], changes: Vec<KeyChange>) {
    const ROW: &str = "(?1, ?2, ?3, ?4, timestamp '1970-01-01 00:00:00' + interval ?5 * 1000 microsecond, ?6, ?7)";
    let (mut over, mut rows) = (Vec::new(), Vec::new());
    for change in changes {
        let Ok(name) = change.place.parse().map(|place: usize| &keys[place].key) else { continue };
        let StoredKey { head, turns, free_at, failures, cause } = change.key;
        let (head, turns) = (head.as_deref().and_then(unhex), json!(turns).to_string());
        match change.is_over {
            true => over.push(name),
            false => rows.push(fill!(ROW, topic, name, head, turns, free_at, failures, cause)),
        }
    }
    if !rows.is_empty() {
        session.queue(fill!(session.sql.write_key_slots, list(rows)));
    }
    if !over.is_empty() {
        session.queue(fill!(session.sql.delete_keys, topic, list(over)));
    }
}

impl Locked {
    pub(super) fn held(&self) -> Option<Held> {
        Some(Held { id: MessageId(self.id), lease_id: LeaseId(self.lease_id?) })
    }
}

impl LockedKey {
    /// Returns the head and all messages that have a slot.
    fn turns(&self) -> Vec<String> {
        let mut turns: Vec<String> = serde_json::from_str(&self.turns).unwrap_or_default();
        turns.extend(self.head.clone());
        turns
    }

    fn pause_if_locked(&self, KeyChange { key, given, .. }: &mut KeyChange, ours: &HashSet<String>) -> bool {
        let (after_ms, pause_ms, cause) = LOCKED_KEY;
        let was_locked = !given.is_empty() && key.cause.take_if(|before| before == cause).is_some();
        let is_locked = self.head.is_none() && !given.is_empty() && !given.iter().any(|id| ours.contains(id));
        let pauses = is_locked && (was_locked || key.free_at < self.now - after_ms);
        if pauses {
            (key.free_at, key.cause) = (self.now + pause_ms[usize::from(was_locked)], Some(cause.into()));
        }
        pauses
    }

    fn row(&self, place: usize, message: Option<KeyMessage>) -> KeyRow {
        KeyRow {
            lane: 0,
            place: place.to_string(),
            version: String::new(),
            head: self.head.clone(),
            turns: self.turns.clone(),
            free_at: self.free_at,
            now: self.now,
            failures: self.failures,
            cause: self.cause.clone(),
            seq: message.as_ref().map(|one| one.seq),
            is_due: message.as_ref().map(|one| one.is_due),
            is_first: message.as_ref().map(|one| one.is_first),
            state: message.as_ref().map(|one| one.state.clone()),
            id: message.map(|one| one.id),
        }
    }
}

/// An id as the server's `hex()` writes it.
pub(super) fn hex(id: Uuid) -> String {
    format!("{:X}", id.simple())
}

pub(super) fn unhex(id: &str) -> Option<Uuid> {
    id.parse().ok()
}
