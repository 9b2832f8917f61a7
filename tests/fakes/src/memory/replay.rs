//! Implements [`OutboxReplay`] for the memory store.

use async_trait::async_trait;
use outboxd_core::{MessageId, State};

use super::{MemoryMessage, MemoryStore};
use outboxd_store::cancellations::Kind;
use outboxd_store::row::milliseconds;
use outboxd_store::{NewCopy, OutboxError, OutboxReplay, ReplayFacts, Requeue};

#[async_trait]
impl OutboxReplay for MemoryStore {
    async fn replay_facts(&self, ids: &[MessageId]) -> Result<Vec<ReplayFacts>, OutboxError> {
        let table = self.table();
        let facts = |id: &MessageId| {
            let row = table.rows.get(id)?;
            let has_record = |kind| table.cancellations.contains_key(&(*id, kind));
            // These records say that the message was cancelled while in flight or delivered, that
            // it was replaced after its maximum wait, or that its copies were cancelled.
            let is_cancelled = [Kind::Started, Kind::PastMaxWait, Kind::CopiesCancelled]
                .into_iter()
                .any(has_record);
            // A cancelled message counts as expired, so that a replay skips it.
            let is_expired = row.expires_at.is_some_and(|at| at <= table.now()) || is_cancelled;
            Some(ReplayFacts {
                id: *id,
                seq: row.seq as i64,
                headers: Vec::from_iter(row.headers.clone()),
                is_expired,
            })
        };
        Ok(ids.iter().filter_map(facts).collect())
    }

    async fn oldest_delivery(&self) -> Result<Option<i64>, OutboxError> {
        Ok(self.table().rows.values().filter_map(|row| row.delivered_at).min())
    }

    async fn requeue(&self, messages: &[Requeue]) -> Result<u64, OutboxError> {
        let mut table = self.table();
        let now = table.now();
        let mut count = 0;
        for message in messages {
            let Some(row) =
                table.rows.get_mut(&message.id).filter(|row| row.state == message.state)
            else {
                continue;
            };
            if row.state == State::Delivered {
                row.checkpoint = None;
                row.reason = None;
                row.last_error = None;
            }
            row.carryover.unpublished = None;
            if message.frees_dedup_key {
                row.dedup_key = None;
            }
            row.state = State::Pending;
            row.attempts = 0;
            row.lapses = 0;
            row.lease_id = None;
            row.delivered_at = None;
            row.dead_at = None;
            row.expires_at = row.expires_at.filter(|at| *at > now);
            row.available_at = now + milliseconds(message.after);
            count += 1;
        }
        drop(table);
        self.signal.raise();
        Ok(count)
    }

    async fn insert_copies(&self, copies: &[NewCopy]) -> Result<u64, OutboxError> {
        let mut table = self.table();
        let now = table.now();
        let mut count = 0;
        for copy in copies {
            if table.rows.contains_key(&copy.id) {
                continue;
            }
            let Some(mut original) = table.rows.get(&copy.original).cloned() else { continue };
            original.headers.extend(copy.headers.clone());
            table.insert(MemoryMessage {
                id: Some(copy.id),
                topic: copy.topic.clone(),
                key: copy.key.clone().or(original.key),
                payload: original.payload,
                headers: original.headers,
                delay: copy.after,
                ..MemoryMessage::default()
            });
            table.rows.entry(copy.id).and_modify(|row| {
                row.created_at = original.created_at;
                row.expires_at = original.expires_at.filter(|at| *at > now);
            });
            count += 1;
        }
        drop(table);
        self.signal.raise();
        Ok(count)
    }
}
