//! Cancel and replace in the memory store. This is the reference for the databases' functions, procedures and triggers.
//!
//! A replace locks its row in `<table>_replacements`, publishes, and cancels its predecessor by ID. So the outbox table
//! needs no new column or index, and MySQL takes no gap locks.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Ancestors, Lineage, MessageId, State};

use super::{MemoryMessage, MemoryStore, Row, Table};
use crate::StoreError;
use crate::cancellations::{Cancellation, Cancellations, Descendant, Fate, Kind, Spared, Step};
use crate::row::milliseconds;

/// The messages that a cancel found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryCancelled {
    /// Deleted before their first attempt.
    pub cancelled: u64,
    /// Deleted after an attempt.
    pub attempted: u64,
    /// Their current attempt continues, and is their last.
    pub in_flight: u64,
}

/// The state of a replace key.
#[derive(Clone, Copy, Default)]
pub(super) struct Replacement {
    message_id: Option<MessageId>,
    /// An earlier message that reached its maximum wait.
    spared_id: Option<MessageId>,
    /// The start of the maximum wait.
    first_at: i64,
    due_at: i64,
    /// Whether the maximum wait decided `due_at`.
    is_forced: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    New,
    Failed,
    /// In flight, delivered or gone.
    Started,
}

impl MemoryStore {
    /// Cancels the messages of a topic and key, their copies, and the follow-ups with that topic and key of those in flight.
    pub fn cancel(&self, topic: &str, key: &str) -> MemoryCancelled {
        let mut table = self.table();
        let mut found = Vec::new();
        for (id, row) in table.unfinished() {
            let original = row.lineage().original().filter(|of| of.topic == topic && of.key == Some(key));
            if original.is_some() || (row.topic == topic && row.key.as_deref() == Some(key)) {
                let original = original.and_then(|of| of.message_id());
                let series =
                    (row.state == State::Processing).then(|| row.ancestors().series.or(original).unwrap_or(id));
                found.push((id, original, series));
            }
        }
        for (_, original, series) in &found {
            let kinds = [original.zip(Some(Kind::Copied)), series.zip(Some(Kind::Series { key: key.into() }))];
            table.cancellations.extend(kinds.into_iter().flatten().map(|record| (record, topic.into())));
        }
        table.withdraw_all(found.into_iter().map(|(id, ..)| id))
    }

    /// Cancels one message, or its copies if it was copied already.
    pub fn cancel_id(&self, id: MessageId) -> MemoryCancelled {
        let mut table = self.table();
        let matches = |(own, row): &(MessageId, &Row)| {
            [Some(*own), row.ancestors().original, row.ancestors().via].contains(&Some(id))
        };
        let found: Vec<MessageId> = table.unfinished().filter(matches).map(|(id, _)| id).collect();
        if let Some(original) = table.rows.get(&id).filter(|row| row.state == State::Delivered && !found.is_empty()) {
            let topic = original.topic.clone();
            table.cancellations.insert((id, Kind::Copied), topic);
        }
        table.withdraw_all(found)
    }

    /// Publishes a message that supersedes the earlier ones with its topic and replace key.
    ///
    /// A message that has reached its maximum wait is spared. Otherwise the publishers of a busy key would keep it locked,
    /// or delete it or its copies, before any relay could claim it. No further one is spared while it waits for its
    /// attempt. After that attempt the relays delete it, or pass its record on to its copies.
    pub fn replace(&self, replace_key: &str, message: MemoryMessage, max_wait: Option<Duration>) -> MessageId {
        let mut table = self.table();
        let (now, name) = (table.now(), (message.topic.clone(), replace_key.to_owned()));
        let old = table.replacements.get(&name).copied().unwrap_or_default();
        let (last, spared) = (table.progress(old.message_id), table.progress(old.spared_id));
        let spared_id = match spared {
            Progress::New => old.spared_id,
            _ if old.is_forced && old.due_at <= now && last != Progress::Failed => old.message_id,
            Progress::Started => old.spared_id,
            Progress::Failed => None,
        };
        let first_at = if last == Progress::New && spared_id != old.message_id { old.first_at } else { now };
        let delayed_until = now + milliseconds(message.delay);
        let forced_at = max_wait.map(|wait| first_at + milliseconds(wait)).filter(|end| *end <= delayed_until);
        // Without a delay, the message takes its predecessor's place in the queue.
        let due_at = forced_at.unwrap_or(if message.delay.is_zero() { first_at } else { delayed_until });

        let key = message.key.clone().or_else(|| Some(replace_key.into()));
        let id = table.insert(MemoryMessage { key, ..message });
        table.rows.entry(id).and_modify(|row| row.available_at = due_at);
        let failed = old.spared_id.filter(|_| spared == Progress::Failed);
        for superseded in [old.message_id, failed].into_iter().flatten().filter(|id| Some(*id) != spared_id) {
            table.withdraw(name.0.clone(), superseded);
        }
        if let Some(newly_spared) = spared_id.filter(|id| Some(*id) == old.message_id) {
            table.cancellations.insert((newly_spared, Kind::Spared), name.0.clone());
        }
        let is_forced = forced_at.is_some();
        table.replacements.insert(name, Replacement { message_id: Some(id), spared_id, first_at, due_at, is_forced });
        self.signal.raise();
        id
    }
}

impl Row {
    pub(super) fn lineage(&self) -> Lineage<'_> {
        Lineage::decode(&self.topic, self.key.as_deref(), |name| self.headers.get(name).map(String::as_str))
    }

    fn ancestors(&self) -> Ancestors {
        Ancestors::decode(&self.topic, self.key.as_deref(), |name| self.headers.get(name).map(String::as_str))
    }
}

impl Table {
    pub(super) fn is_cancelled(&self, id: MessageId, row: &Row) -> bool {
        if self.cancellations.is_empty() {
            return false;
        }
        let (Ancestors { original, via, series }, is_recorded) =
            (row.ancestors(), |record| self.cancellations.contains_key(&record));
        let had_attempt = row.attempts > u32::from(row.state == State::Processing);
        let key = row.lineage().original().map_or(row.key.as_deref(), |of| of.key);
        let is_withdrawn = |id| is_recorded((id, Kind::Started)) || (had_attempt && is_recorded((id, Kind::Spared)));
        [Some(id), original, via].into_iter().flatten().any(is_withdrawn)
            || series.zip(key).is_some_and(|(first, key)| is_recorded((first, Kind::Series { key: key.into() })))
    }

    fn unfinished(&self) -> impl Iterator<Item = (MessageId, &Row)> {
        self.rows
            .iter()
            .filter(|(_, row)| !matches!(row.state, State::Delivered | State::Dead))
            .map(|(id, row)| (*id, row))
    }

    pub(super) fn purge_replacements(&mut self, older_than: Duration, limit: u32) -> u64 {
        let before = self.now() - milliseconds(older_than);
        let is_open = |id: &MessageId| self.rows.get(id).is_some_and(|row| row.state != State::Delivered);
        let is_old =
            |one: &Replacement| one.due_at < before && !one.message_id.iter().chain(&one.spared_id).any(is_open);
        let old = self.replacements.iter().filter(|(_, one)| is_old(one)).map(|(name, _)| name.clone());
        let old: Vec<_> = old.take(limit as usize).collect();
        for name in &old {
            self.replacements.remove(name);
        }
        old.len() as u64
    }

    fn progress(&self, id: Option<MessageId>) -> Progress {
        match id.and_then(|id| self.rows.get(&id)) {
            None | Some(Row { state: State::Processing | State::Delivered, .. }) => Progress::Started,
            Some(row) if row.attempts > 0 || row.state == State::Dead => Progress::Failed,
            Some(_) => Progress::New,
        }
    }

    fn withdraw_all(&mut self, ids: impl IntoIterator<Item = MessageId>) -> MemoryCancelled {
        let mut counts = MemoryCancelled::default();
        for id in ids {
            let row = &self.rows[&id];
            match row.state {
                State::Processing => counts.in_flight += 1,
                _ if row.attempts > 0 || row.reason.is_some() => counts.attempted += 1,
                _ => counts.cancelled += 1,
            }
            self.withdraw(row.topic.clone(), id);
        }
        counts
    }

    /// Records the cancellation, and deletes the message unless it is in flight or delivered.
    fn withdraw(&mut self, topic: String, id: MessageId) {
        let mut kind = Kind::Started;
        match self.rows.get_mut(&id) {
            // It must not suppress a new message as its duplicate.
            Some(row) if row.state == State::Processing => row.dedup_key = None,
            Some(row) if row.state != State::Delivered => {
                self.rows.remove(&id);
                kind = Kind::Deleted;
            }
            _ => {}
        }
        self.cancellations.insert((id, kind), topic);
    }

    /// Returns `None` while the message is in flight, or is spared and waits for its attempt.
    fn fate(&self, id: MessageId, kind: &Kind) -> Option<Fate> {
        let Some(row) = self.rows.get(&id).filter(|_| *kind != Kind::Deleted) else { return Some(Fate::Gone) };
        match (row.state, row.delivered_at) {
            (State::Processing, _) if row.available_at > self.now() => None,
            _ if *kind == Kind::Spared && self.progress(Some(id)) == Progress::New => None,
            (State::Delivered, at_ms) => Some(Fate::Copied { at_ms: at_ms.unwrap_or_default() }),
            _ => Some(Fate::Undelivered),
        }
    }
}

#[async_trait]
impl Cancellations for MemoryStore {
    async fn cancellations(&self, limit: u32) -> Result<Vec<(Cancellation, Fate)>, StoreError> {
        let table = self.table();
        let due = table.cancellations.iter().filter_map(|((id, kind), topic)| {
            Some((Cancellation { id: *id, kind: kind.clone(), topic: topic.clone() }, table.fate(*id, kind)?))
        });
        Ok(due.take(limit as usize).collect())
    }

    async fn descendants(&self, _: &[Cancellation], _: Option<i64>) -> Result<Vec<Descendant>, StoreError> {
        let descendant = |(id, row): (&MessageId, &Row)| Descendant {
            topic: row.topic.clone(),
            id: *id,
            is_dead: row.state == State::Dead,
            ancestors: row.ancestors(),
        };
        Ok(self.table().rows.iter().filter(|(_, row)| row.state != State::Delivered).map(descendant).collect())
    }

    async fn spared(&self, like: &[Cancellation]) -> Result<Vec<Spared>, StoreError> {
        let table = self.table();
        let waits =
            |id| table.cancellations.contains_key(&(id, Kind::Spared)) && table.progress(Some(id)) == Progress::New;
        let waiting =
            table.unfinished().filter(|(id, row)| waits(*id) && like.iter().any(|one| one.topic == row.topic));
        let spared = |(id, row): (MessageId, &Row)| {
            let original_key = row.lineage().original()?.key.map(str::to_owned);
            Some(Spared { id, topic: row.topic.clone(), key: row.key.clone(), original_key })
        };
        Ok(waiting.filter_map(spared).collect())
    }

    async fn perform(&self, step: Step, cancellations: &[Cancellation]) -> Result<u64, StoreError> {
        let table = &mut *self.table();
        let (now, mut changed) = (table.now(), 0);
        for Cancellation { id, kind, topic } in cancellations.iter().cloned() {
            match step {
                Step::Remove if table.fate(id, &kind) == Some(Fate::Undelivered) => {
                    changed += u64::from(table.rows.remove(&id).is_some());
                }
                Step::Remove => {}
                Step::FreeKeys => {
                    let reused = table.rows.get(&id).filter(|row| row.state != State::Delivered);
                    let kept = reused.and_then(|row| Some((row.topic.clone(), row.key.clone()?)));
                    let heads = table.keys.iter_mut().filter(|(_, key)| key.head == Some(id));
                    for (_, key) in heads.filter(|(name, _)| Some(*name) != kept.as_ref()) {
                        (key.head, key.free_at) = (None, key.free_at.max(now));
                        changed += 1;
                        self.signal.raise();
                    }
                }
                Step::Expire => {
                    if let Some(row) = table.rows.get_mut(&id).filter(|row| row.state == State::Delivered) {
                        row.expires_at = Some(row.expires_at.map_or(now, |at| at.min(now)));
                        changed += 1;
                    }
                }
                Step::Record => changed += u64::from(table.cancellations.insert((id, kind), topic).is_none()),
                Step::Forget => changed += u64::from(table.cancellations.remove(&(id, kind)).is_some()),
            }
        }
        Ok(changed)
    }
}
