//! Locks and writes the rows of keys on MySQL, and applies results to them.
//!
//! A settle locks its messages first, and then waits for their keys. To avoid deadlocks, every lock
//! that is taken after a key's lock uses `skip locked`.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::{Lease, LeaseId, MessageId};
use serde_json::json;
use uuid::Uuid;

use super::literal::{fill, list};
use super::session::Session;
use crate::from_row::from_row;
use crate::key_rows::StoredKeyRow;
use crate::key_updates::{KeyUpdate, KeyUpdates, StoredKey};

/// A key as it is stored. It is not a `String`, because a producer may have written invalid UTF-8.
pub(super) type KeyBytes = Vec<u8>;

/// A key, its first pending message, its first held one, and whether a second one is pending.
pub(super) type FirstWaiting = (KeyBytes, Option<Uuid>, Option<Uuid>, bool);

from_row! {
    /// A message that this transaction has locked.
    pub(super) struct LockedMessage {
        pub(super) id: Uuid,
        lease_id: Option<Uuid> = None,
        topic: Vec<u8>,
        key: Option<KeyBytes>,
    }
}

impl LockedMessage {
    /// Returns the message's ID with the ID of its lease, if it has one.
    pub(super) fn lease(&self) -> Option<Lease> {
        Some(Lease { id: MessageId(self.id), lease_id: LeaseId(self.lease_id?) })
    }
}

from_row! {
    /// A row of `lock_keys.sql`.
    pub(super) struct LockedKey {
        ..stored: StoredKeyRow,
        pub(super) key: KeyBytes,
    }
}

impl LockedKey {
    /// Returns the row, and the database's time.
    pub(super) fn read(&self) -> (StoredKey, i64) {
        (self.stored.read(), self.stored.now)
    }
}

/// Applies results to their keys, and deletes the keys that are no longer needed.
pub(super) async fn update_keys(
    session: &mut Session<'_>,
    messages: &[LockedMessage],
    update_of: impl Fn(&LockedMessage) -> Option<KeyUpdate>,
) -> sqlx::Result<()> {
    let sql = session.sql;
    let mut topics: BTreeMap<&[u8], BTreeSet<&KeyBytes>> = BTreeMap::new();
    let mut updates = KeyUpdates::new();
    for message in messages {
        let (Some(key), Some(update)) = (&message.key, update_of(message)) else { continue };
        topics.entry(&message.topic).or_default().insert(key);
        updates.insert(update.id, update);
    }
    for (topic, keys) in topics {
        // The empty fragment leaves out `skip locked`.
        let locked: Vec<LockedKey> =
            session.rows(fill!(sql.lock_keys, topic, list(keys), fill!(""))).await?;
        let mut changed = BTreeMap::new();
        let mut unused = Vec::new();
        for row in &locked {
            let (mut key, now) = row.read();
            if key.apply(&updates, now) {
                unused.extend(key.is_unused(now).then_some(&row.key));
                changed.insert(&row.key, key);
            }
        }
        if !unused.is_empty() {
            let mut waiting: Vec<FirstWaiting> =
                session.rows(fill!(sql.first_waiting, topic, list(unused), false)).await?;
            waiting.retain(|(key, _, first_held, _)| {
                first_held.is_none() && changed.remove(key).is_some()
            });
            session.queue(fill!(sql.delete_keys, topic, list(waiting.iter().map(|(key, ..)| key))));
        }
        write_keys(session, changed.iter().map(|(key, stored)| (topic, *key, stored)));
    }
    Ok(())
}

/// Queues the write of locked keys, each given with its topic.
pub(super) fn write_keys<'a>(
    session: &mut Session<'_>,
    keys: impl Iterator<Item = (&'a [u8], &'a KeyBytes, &'a StoredKey)>,
) {
    const ROW: &str = "(?1, ?2, ?3, ?4, timestamp '1970-01-01 00:00:00' + interval ?5 * 1000 microsecond, ?6, ?7)";
    // `turns` has the format of the server's `hex()`.
    let hex = |id: &MessageId| format!("{:X}", id.0.simple());
    let rows = Vec::from_iter(keys.map(|(topic, key, stored)| {
        let StoredKey { head, turns, free_at, failures, cause } = stored;
        let turns = json!(Vec::from_iter(turns.iter().map(hex))).to_string();
        fill!(ROW, topic, key, head.map(|id| id.0), turns, free_at, failures, cause)
    }));
    if !rows.is_empty() {
        session.queue(fill!(session.sql.write_keys, list(rows)));
    }
}
