//! Cancel and replace in the memory store. This is the reference for the databases' functions,
//! procedures and triggers.
//!
//! A producer deletes the messages that are waiting, and records each cancellation for the relays
//! to complete. `cancellations.rs` explains those records.
//!
//! In a database, a replace locks its row in `<table>_replacements`, publishes the new message, and
//! cancels the previous one by ID. So the outbox table needs no new column or index, and MySQL
//! takes no gap locks.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Ancestors, Lineage, MessageId, State};

use super::{MemoryMessage, MemoryStore, Row, Table};
use crate::StoreError;
use crate::cancellations::{Cancellation, CancellationOperations, Descendant, Fate, Kind, PastMaxWait, Step};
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
    /// The latest message.
    message_id: Option<MessageId>,
    /// An earlier message that had reached its maximum wait when it was replaced, and so was not
    /// cancelled. The column is `spared_id`.
    past_max_wait_id: Option<MessageId>,
    /// The start of the maximum wait.
    wait_started_at: i64,
    /// When the latest message is due.
    due_at: i64,
    /// Whether the maximum wait decided `due_at`.
    is_forced: bool,
}

/// How far a message has got, as far as a replace is concerned.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Waiting for its first attempt.
    New,
    /// Waiting for a retry, or dead.
    Failed,
    /// In flight, delivered or gone.
    Started,
}

impl MemoryStore {
    /// Cancels the unfinished messages with this topic and key, and their copies. If one of them is
    /// in flight, the follow-ups that it publishes with the same topic and key are cancelled too.
    pub fn cancel(&self, topic: &str, key: &str) -> MemoryCancelled {
        let mut table = self.table();
        let mut found = Vec::new();
        for (id, row) in table.unfinished() {
            let original = row.lineage().original().filter(|source| source.topic == topic && source.key == Some(key));
            if original.is_some() || (row.topic == topic && row.key.as_deref() == Some(key)) {
                let original = original.and_then(|source| source.message_id());
                let series =
                    (row.state == State::Processing).then(|| row.ancestors().series.or(original).unwrap_or(id));
                found.push((id, original, series));
            }
        }
        for (_, original, series) in &found {
            let kinds = [original.zip(Some(Kind::CopiesCancelled)), series.zip(Some(Kind::Series { key: key.into() }))];
            table.cancellations.extend(kinds.into_iter().flatten().map(|record| (record, topic.into())));
        }
        table.cancel_messages(found.into_iter().map(|(id, ..)| id))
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
            table.cancellations.insert((id, Kind::CopiesCancelled), topic);
        }
        table.cancel_messages(found)
    }

    /// Publishes a message that supersedes the earlier ones with its topic and replace key.
    ///
    /// A message that has reached its maximum wait is not cancelled, and still gets one attempt.
    /// Otherwise the producers of a busy key would keep it locked, or delete it or its copies,
    /// before any relay could claim it. While it waits for that attempt, no further message gets
    /// this exception. After the attempt, the relays delete it, or pass its record on to its
    /// copies.
    pub fn replace(&self, replace_key: &str, message: MemoryMessage, max_wait: Option<Duration>) -> MessageId {
        let mut table = self.table();
        let (now, name) = (table.now(), (message.topic.clone(), replace_key.to_owned()));
        let old = table.replacements.get(&name).copied().unwrap_or_default();
        let (last, earlier) = (table.progress(old.message_id), table.progress(old.past_max_wait_id));
        // Decide which message keeps its one attempt: one that is still waiting for it, or else the
        // latest message if that has just reached its maximum wait.
        let past_max_wait_id = match earlier {
            Progress::New => old.past_max_wait_id,
            _ if old.is_forced && old.due_at <= now && last != Progress::Failed => old.message_id,
            Progress::Started => old.past_max_wait_id,
            Progress::Failed => None,
        };
        // The maximum wait keeps running only if this replaces a message that has had no attempt.
        let wait_started_at = if last == Progress::New && past_max_wait_id != old.message_id { old.wait_started_at } else { now };
        let delayed_until = now + milliseconds(message.delay);
        let forced_at = max_wait.map(|wait| wait_started_at + milliseconds(wait)).filter(|end| *end <= delayed_until);
        // Without a delay, the message takes its predecessor's place in the queue.
        let due_at = forced_at.unwrap_or(if message.delay.is_zero() { wait_started_at } else { delayed_until });

        let key = message.key.clone().or_else(|| Some(replace_key.into()));
        let id = table.insert(MemoryMessage { key, ..message });
        table.rows.entry(id).and_modify(|row| row.available_at = due_at);
        let failed = old.past_max_wait_id.filter(|_| earlier == Progress::Failed);
        for superseded in [old.message_id, failed].into_iter().flatten().filter(|id| Some(*id) != past_max_wait_id) {
            table.cancel_message(name.0.clone(), superseded);
        }
        if let Some(newly_past_max_wait) = past_max_wait_id.filter(|id| Some(*id) == old.message_id) {
            table.cancellations.insert((newly_past_max_wait, Kind::PastMaxWait), name.0.clone());
        }
        let is_forced = forced_at.is_some();
        table.replacements.insert(name, Replacement { message_id: Some(id), past_max_wait_id, wait_started_at, due_at, is_forced });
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
    /// Whether a record cancels this message, one of its ancestors or its series. This matches
    /// `not_cancelled.sql`.
    pub(super) fn is_cancelled(&self, id: MessageId, row: &Row) -> bool {
        if self.cancellations.is_empty() {
            return false;
        }
        let Ancestors { original, via, series } = row.ancestors();
        let is_recorded = |record| self.cancellations.contains_key(&record);
        let had_attempt = row.attempts > u32::from(row.state == State::Processing);
        let key = row.lineage().original().map_or(row.key.as_deref(), |source| source.key);
        let has_cancellation = |id| is_recorded((id, Kind::Started)) || (had_attempt && is_recorded((id, Kind::PastMaxWait)));
        [Some(id), original, via].into_iter().flatten().any(has_cancellation)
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
        let is_undelivered = |id: &MessageId| self.rows.get(id).is_some_and(|row| row.state != State::Delivered);
        let is_old =
            |replacement: &Replacement| replacement.due_at < before && !replacement.message_id.iter().chain(&replacement.past_max_wait_id).any(is_undelivered);
        let old = self.replacements.iter().filter(|(_, replacement)| is_old(replacement)).map(|(name, _)| name.clone());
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

    fn cancel_messages(&mut self, ids: impl IntoIterator<Item = MessageId>) -> MemoryCancelled {
        let mut counts = MemoryCancelled::default();
        for id in ids {
            let row = &self.rows[&id];
            match row.state {
                State::Processing => counts.in_flight += 1,
                _ if row.attempts > 0 || row.reason.is_some() => counts.attempted += 1,
                _ => counts.cancelled += 1,
            }
            self.cancel_message(row.topic.clone(), id);
        }
        counts
    }

    /// Records the cancellation, and deletes the message unless it is in flight or delivered.
    fn cancel_message(&mut self, topic: String, id: MessageId) {
        let mut kind = Kind::Started;
        match self.rows.get_mut(&id) {
            // Clear the dedup key, so that the cancelled message doesn't suppress a new one.
            Some(row) if row.state == State::Processing => row.dedup_key = None,
            Some(row) if row.state != State::Delivered => {
                self.rows.remove(&id);
                kind = Kind::Deleted;
            }
            _ => {}
        }
        self.cancellations.insert((id, kind), topic);
    }

    /// Returns `None` while the record cannot be completed: the message is in flight, or is past
    /// its maximum wait and still waiting for its attempt.
    fn fate(&self, id: MessageId, kind: &Kind) -> Option<Fate> {
        let Some(row) = self.rows.get(&id).filter(|_| *kind != Kind::Deleted) else { return Some(Fate::Gone) };
        match (row.state, row.delivered_at) {
            (State::Processing, _) if row.available_at > self.now() => None,
            _ if *kind == Kind::PastMaxWait && self.progress(Some(id)) == Progress::New => None,
            (State::Delivered, at_ms) => Some(Fate::FannedOut { at_ms: at_ms.unwrap_or_default() }),
            _ => Some(Fate::Undelivered),
        }
    }
}

#[async_trait]
impl CancellationOperations for MemoryStore {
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

    async fn replaced_past_max_wait(&self, cancellations: &[Cancellation]) -> Result<Vec<PastMaxWait>, StoreError> {
        let table = self.table();
        let waits =
            |id| table.cancellations.contains_key(&(id, Kind::PastMaxWait)) && table.progress(Some(id)) == Progress::New;
        let waiting =
            table.unfinished().filter(|(id, row)| waits(*id) && cancellations.iter().any(|record| record.topic == row.topic));
        let convert = |(id, row): (MessageId, &Row)| {
            let original_key = row.lineage().original()?.key.map(str::to_owned);
            Some(PastMaxWait { id, topic: row.topic.clone(), key: row.key.clone(), original_key })
        };
        Ok(waiting.filter_map(convert).collect())
    }

    async fn perform(&self, step: Step, cancellations: &[Cancellation]) -> Result<u64, StoreError> {
        let table = &mut *self.table();
        let (now, mut changed) = (table.now(), 0);
        for Cancellation { id, kind, topic } in cancellations.iter().cloned() {
            match step {
                Step::DeleteMessages if table.fate(id, &kind) == Some(Fate::Undelivered) => {
                    changed += u64::from(table.rows.remove(&id).is_some());
                }
                Step::DeleteMessages => {}
                Step::FreeKeys => {
                    // A producer may have reused the ID for a new message. That message's own key
                    // keeps its head.
                    let reused = table.rows.get(&id).filter(|row| row.state != State::Delivered);
                    let reused_key = reused.and_then(|row| Some((row.topic.clone(), row.key.clone()?)));
                    let heads = table.keys.iter_mut().filter(|(_, key)| key.head == Some(id));
                    for (_, key) in heads.filter(|(name, _)| Some(*name) != reused_key.as_ref()) {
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
                Step::WriteRecords => changed += u64::from(table.cancellations.insert((id, kind), topic).is_none()),
                Step::DeleteRecords => changed += u64::from(table.cancellations.remove(&(id, kind)).is_some()),
            }
        }
        Ok(changed)
    }
}
