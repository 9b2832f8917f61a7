//! Publishes follow-ups and deletes checkpoints in the memory store.

use outboxd_core::{Draft, State};

use super::{MemoryMessage, Table};
use outboxd_store::effects::Effects;

impl Table {
    /// Clears the dedup key of an earlier copy that has finished or expired, so that a new copy can
    /// use it. Returns false if a waiting copy still has it.
    fn free_dedup_key(&mut self, topic: &str, dedup_key: &str) -> bool {
        let now = self.now();
        let earlier = self
            .rows
            .values_mut()
            .find(|row| row.topic == topic && row.dedup_key.as_deref() == Some(dedup_key));
        let Some(earlier) = earlier else { return true };
        if matches!(earlier.state, State::Delivered | State::Dead)
            || earlier.expires_at.is_some_and(|at| at <= now)
        {
            earlier.dedup_key = None;
        }
        earlier.dedup_key.is_none()
    }

    /// Writes the effects of messages whose lease is still held.
    pub(super) fn write_effects(&mut self, effects: Effects) {
        for (held, copy) in effects.copies {
            let original = self.leased_row(held.id, held.lease_id);
            let Some(original) = original.cloned() else { continue };
            let topic = copy.topic;
            let dedup_key = original.dedup_key.map(|dedup_key| copy.dedup_scope + &dedup_key);
            if let Some(dedup_key) = &dedup_key
                && !self.free_dedup_key(&topic, dedup_key)
            {
                // The new copy would be a duplicate of the waiting one.
                continue;
            }
            let key = copy.key.or(original.key);
            let payload = original.payload;
            let mut headers = original.headers;
            headers.extend(copy.headers);
            let id = self.insert(MemoryMessage {
                topic,
                key,
                payload,
                headers,
                dedup_key,
                ..MemoryMessage::default()
            });
            self.rows.entry(id).and_modify(|copy| {
                copy.created_at = original.created_at;
                copy.expires_at = original.expires_at;
            });
        }
        for (held, Draft { topic, key, payload, headers, delay }) in effects.drafts {
            if self.leased_row(held.id, held.lease_id).is_some() {
                let payload = payload.into_bytes();
                self.insert(MemoryMessage {
                    topic,
                    key,
                    payload,
                    headers,
                    delay,
                    ..MemoryMessage::default()
                });
            }
        }
        for held in effects.checkpoints {
            if let Some(row) = self.leased_row(held.id, held.lease_id) {
                row.checkpoint = None;
            }
        }
    }
}
