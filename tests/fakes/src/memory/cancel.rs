//! Cancel and replace in the memory store. This is the reference for the databases' functions,
//! procedures and triggers.
//!
//! A producer deletes the messages that are waiting, and records each cancellation for the relays
//! to complete. A record has a message's ID and a [`Kind`]:
//!
//! - `Started`: the message was in flight or delivered, so claims skip it and its copies.
//! - `Deleted`: the producer has deleted it, but its key may still have to be freed.
//! - `PastMaxWait`: it was replaced after its maximum wait, so it still gets one attempt.
//! - `CopiesCancelled`: its copies were cancelled, so a replay must not make new ones.
//! - `Series`: claims skip the later messages of the series that it started.
//!
//! In a database, a replace locks its row in `<table>_replacements`, publishes the new message, and
//! cancels the previous one by ID. So the outbox table needs no new column or index, and MySQL
//! takes no gap locks.
//!
//! Replacing a delayed message postpones its delivery, so a replace may set a *maximum wait*. A
//! *series* is a chain of follow-ups with the same topic and key, named by its first message's ID.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Ancestors, Lineage, MessageId, State};

use super::{MemoryMessage, MemoryStore, Row, Table};
use outboxd_store::OutboxError;
use outboxd_store::cancellations::{
    Cancellation, CancellationOperations, Descendant, Fate, Kind, PastMaxWait, Step,
};
use outboxd_store::row::milliseconds;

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
    is_due_by_max_wait: bool,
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
        let mut records = Vec::new();
        for (id, row) in table.unfinished() {
            let matches_itself = row.topic == topic && row.key.as_deref() == Some(key);
            let matching_original = row
                .lineage()
                .original()
                .filter(|original| original.topic == topic && original.key == Some(key));
            if !matches_itself && matching_original.is_none() {
                continue;
            }
            found.push(id);
            let original_id = matching_original.and_then(|original| original.message_id());
            if let Some(original_id) = original_id {
                records.push((original_id, Kind::CopiesCancelled));
            }
            // A message in flight may still publish follow-ups, so its whole series is cancelled.
            if row.state == State::Processing {
                let series_id = row.ancestors().series.or(original_id).unwrap_or(id);
                records.push((series_id, Kind::Series { key: key.into() }));
            }
        }
        for record in records {
            table.cancellations.insert(record, topic.into());
        }
        table.cancel_messages(found)
    }

    /// Cancels one message, or its copies if it was copied already.
    pub fn cancel_id(&self, id: MessageId) -> MemoryCancelled {
        let mut table = self.table();
        let is_message_or_copy = |(row_id, row): &(MessageId, &Row)| {
            // `via` is the copy that a copy for an endpoint was made from.
            let Ancestors { original, via, .. } = row.ancestors();
            *row_id == id || original == Some(id) || via == Some(id)
        };
        let found: Vec<MessageId> =
            table.unfinished().filter(is_message_or_copy).map(|(id, _)| id).collect();
        // If the message itself is delivered, everything that was found is a copy of it.
        if !found.is_empty()
            && let Some(original) = table.rows.get(&id)
            && original.state == State::Delivered
        {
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
    pub fn replace(
        &self,
        replace_key: &str,
        message: MemoryMessage,
        max_wait: Option<Duration>,
    ) -> MessageId {
        let mut table = self.table();
        let now = table.now();
        let name = (message.topic.clone(), replace_key.to_owned());
        let (topic, _) = &name;
        let old = table.replacements.get(&name).copied().unwrap_or_default();
        let previous_progress = table.progress(old.message_id);
        let past_max_wait_progress = table.progress(old.past_max_wait_id);

        // Decide which message is spared for one attempt. The *previous* message is the one that is
        // replaced now, and the *earlier* one is the one that was spared before, if any.
        let previous_reached_max_wait = old.is_due_by_max_wait && old.due_at <= now;
        let past_max_wait_id = match past_max_wait_progress {
            // The earlier message is still waiting for its attempt, so no other gets one.
            Progress::New => old.past_max_wait_id,
            _ if previous_reached_max_wait && previous_progress != Progress::Failed => {
                old.message_id
            }
            // The earlier message's attempt has started. Remember it until that is seen to fail.
            Progress::Started => old.past_max_wait_id,
            Progress::Failed => None,
        };
        let keeps_previous = past_max_wait_id == old.message_id;

        // Decide when the new message is due. The maximum wait keeps running only if this cancels a
        // message that has had no attempt.
        let continues_wait = previous_progress == Progress::New && !keeps_previous;
        let wait_started_at = if continues_wait { old.wait_started_at } else { now };
        let max_wait_ends_at = max_wait.map(|wait| wait_started_at + milliseconds(wait));
        let delayed_until = now + milliseconds(message.delay);
        let (due_at, is_due_by_max_wait) = match max_wait_ends_at {
            Some(ends_at) if ends_at <= delayed_until => (ends_at, true),
            // Without a delay, the message takes the previous one's place in the queue.
            _ if message.delay.is_zero() => (wait_started_at, false),
            _ => (delayed_until, false),
        };

        // A message without a key gets the replace key as its key.
        let key = message.key.clone().or_else(|| Some(replace_key.into()));
        let mut message = MemoryMessage { key, ..message };
        message.headers.insert(outboxd_core::REPLACE_KEY_HEADER.into(), replace_key.into());
        let id = table.insert(message);
        table.rows.entry(id).and_modify(|row| row.available_at = due_at);

        // Cancel the previous message, and an earlier one whose one attempt has failed.
        let failed_id =
            if past_max_wait_progress == Progress::Failed { old.past_max_wait_id } else { None };
        for superseded in [old.message_id, failed_id].into_iter().flatten() {
            if Some(superseded) != past_max_wait_id {
                table.cancel_message(topic.clone(), superseded);
            }
        }
        if keeps_previous && let Some(previous_id) = old.message_id {
            table.cancellations.insert((previous_id, Kind::PastMaxWait), topic.clone());
        }
        let new = Replacement {
            message_id: Some(id),
            past_max_wait_id,
            wait_started_at,
            due_at,
            is_due_by_max_wait,
        };
        table.replacements.insert(name, new);
        self.signal.raise();
        id
    }
}

impl Row {
    pub(super) fn lineage(&self) -> Lineage<'_> {
        Lineage::decode(&self.topic, self.key.as_deref(), |name| {
            self.headers.get(name).map(String::as_str)
        })
    }

    fn ancestors(&self) -> Ancestors {
        Ancestors::decode(&self.topic, self.key.as_deref(), |name| {
            self.headers.get(name).map(String::as_str)
        })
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
        // The attempt of a message in flight is already counted, but is not an earlier one.
        let had_earlier_attempt = row.attempts > u32::from(row.state == State::Processing);
        let has_cancellation = |id| {
            is_recorded((id, Kind::Started))
                || (had_earlier_attempt && is_recorded((id, Kind::PastMaxWait)))
        };
        if [Some(id), original, via].into_iter().flatten().any(has_cancellation) {
            return true;
        }
        // A series is recorded with the key of the original, not with that of a copy.
        let key = row.lineage().original().map_or(row.key.as_deref(), |original| original.key);
        let (Some(series_id), Some(key)) = (series, key) else { return false };
        is_recorded((series_id, Kind::Series { key: key.into() }))
    }

    fn unfinished(&self) -> impl Iterator<Item = (MessageId, &Row)> {
        self.rows
            .iter()
            .filter(|(_, row)| !matches!(row.state, State::Delivered | State::Dead))
            .map(|(id, row)| (*id, row))
    }

    /// Forgets old replace keys whose messages are all delivered or gone.
    pub(super) fn purge_replacements(&mut self, older_than: Duration, limit: u32) -> u64 {
        let before = self.now() - milliseconds(older_than);
        let is_undelivered =
            |id: &MessageId| self.rows.get(id).is_some_and(|row| row.state != State::Delivered);
        let is_old = |replacement: &Replacement| {
            let mut message_ids =
                replacement.message_id.iter().chain(&replacement.past_max_wait_id);
            replacement.due_at < before && !message_ids.any(is_undelivered)
        };
        let old = self
            .replacements
            .iter()
            .filter(|(_, replacement)| is_old(replacement))
            .map(|(name, _)| name.clone());
        let old: Vec<_> = old.take(limit as usize).collect();
        for name in &old {
            self.replacements.remove(name);
        }
        old.len() as u64
    }

    fn progress(&self, id: Option<MessageId>) -> Progress {
        match id.and_then(|id| self.rows.get(&id)) {
            None | Some(Row { state: State::Processing | State::Delivered, .. }) => {
                Progress::Started
            }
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
        let kind = match self.rows.get_mut(&id) {
            Some(row) if row.state == State::Processing => {
                // Clear the dedup key, so that the cancelled message doesn't suppress a new one.
                row.dedup_key = None;
                Kind::Started
            }
            Some(row) if row.state != State::Delivered => {
                self.rows.remove(&id);
                Kind::Deleted
            }
            // It is delivered, or was deleted after its delivery, so it may have copies.
            _ => Kind::Started,
        };
        self.cancellations.insert((id, kind), topic);
    }

    /// Returns what has happened to a record's message, or `None` while the record cannot be
    /// completed: the message is in flight, or is past its maximum wait and still waiting for its
    /// attempt.
    fn fate(&self, id: MessageId, kind: &Kind) -> Option<Fate> {
        // If the producer has deleted the message, a row with its ID is a new message.
        if *kind == Kind::Deleted {
            return Some(Fate::Gone);
        }
        let Some(row) = self.rows.get(&id) else { return Some(Fate::Gone) };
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
    async fn cancellations(&self, limit: u32) -> Result<Vec<(Cancellation, Fate)>, OutboxError> {
        let table = self.table();
        let ready = table.cancellations.iter().filter_map(|((id, kind), topic)| {
            Some((
                Cancellation { id: *id, kind: kind.clone(), topic: topic.clone() },
                table.fate(*id, kind)?,
            ))
        });
        Ok(ready.take(limit as usize).collect())
    }

    /// Returns the copies and follow-ups that the cancellations may affect. This store returns
    /// every undelivered message, since the caller checks their ancestors anyway.
    async fn descendants(
        &self,
        _: &[Cancellation],
        _: Option<i64>,
    ) -> Result<Vec<Descendant>, OutboxError> {
        let descendant = |(id, row): (&MessageId, &Row)| Descendant {
            topic: row.topic.clone(),
            id: *id,
            is_dead: row.state == State::Dead,
            ancestors: row.ancestors(),
        };
        Ok(self
            .table()
            .rows
            .iter()
            .filter(|(_, row)| row.state != State::Delivered)
            .map(descendant)
            .collect())
    }

    /// Returns the copies in these records' topics that are past their maximum wait, and are still
    /// waiting for their one attempt.
    async fn replaced_past_max_wait(
        &self,
        cancellations: &[Cancellation],
    ) -> Result<Vec<PastMaxWait>, OutboxError> {
        let table = self.table();
        let awaits_its_attempt = |id| {
            table.cancellations.contains_key(&(id, Kind::PastMaxWait))
                && table.progress(Some(id)) == Progress::New
        };
        let waiting = table.unfinished().filter(|(id, row)| {
            awaits_its_attempt(*id) && cancellations.iter().any(|record| record.topic == row.topic)
        });
        let convert = |(id, row): (MessageId, &Row)| {
            let original_key = row.lineage().original()?.key.map(str::to_owned);
            Some(PastMaxWait { id, topic: row.topic.clone(), key: row.key.clone(), original_key })
        };
        Ok(waiting.filter_map(convert).collect())
    }

    /// Applies one step of completing the cancellations, and returns how many rows it changed.
    async fn perform(
        &self,
        step: Step,
        cancellations: &[Cancellation],
    ) -> Result<u64, OutboxError> {
        let table = &mut *self.table();
        let now = table.now();
        let mut changed = 0;
        for Cancellation { id, kind, topic } in cancellations.iter().cloned() {
            match step {
                Step::DeleteMessages if table.fate(id, &kind) == Some(Fate::Undelivered) => {
                    changed += u64::from(table.rows.remove(&id).is_some());
                }
                Step::DeleteMessages => {}
                Step::FreeKeys => {
                    // Free the keys whose head is the cancelled message. A producer may have reused
                    // its ID for a new message, and that message's own key keeps its head.
                    let new_message =
                        table.rows.get(&id).filter(|row| row.state != State::Delivered);
                    let key_to_keep =
                        new_message.and_then(|row| Some((row.topic.clone(), row.key.clone()?)));
                    let headed_keys = table.keys.iter_mut().filter(|(_, key)| key.head == Some(id));
                    for (_, key) in
                        headed_keys.filter(|(name, _)| Some(*name) != key_to_keep.as_ref())
                    {
                        key.head = None;
                        key.free_at = key.free_at.max(now);
                        changed += 1;
                        self.signal.raise();
                    }
                }
                // A replay skips a delivered message that has expired.
                Step::Expire => {
                    if let Some(row) =
                        table.rows.get_mut(&id).filter(|row| row.state == State::Delivered)
                    {
                        row.expires_at = Some(row.expires_at.map_or(now, |at| at.min(now)));
                        changed += 1;
                    }
                }
                Step::WriteRecords => {
                    changed += u64::from(table.cancellations.insert((id, kind), topic).is_none())
                }
                Step::DeleteRecords => {
                    changed += u64::from(table.cancellations.remove(&(id, kind)).is_some())
                }
            }
        }
        Ok(changed)
    }
}
