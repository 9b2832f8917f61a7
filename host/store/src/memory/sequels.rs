use outboxd_core::{Draft, ORIGINAL_HEADER, planted};

use super::{MemoryMessage, Table};
use crate::sequels::Sequels;

impl Table {
    /// Writes the sequels of messages whose lease is still held.
    pub(super) fn write_sequels(&mut self, sequels: Sequels) {
        for (held, topic) in sequels.copies {
            let original = planted!(35, self.rows.get_mut(&held.id), self.held(held.id, held.lease_id));
            let Some(original) = original.cloned() else { continue };
            let (key, payload, mut headers) = (original.key, original.payload, original.headers);
            headers.insert(ORIGINAL_HEADER.into(), held.id.to_string());
            let id = self.insert(MemoryMessage { topic, key, payload, headers, ..MemoryMessage::default() });
            self.rows.entry(id).and_modify(|copy| {
                (copy.created_at, copy.expires_at) = (original.created_at, original.expires_at);
            });
        }
        for (held, Draft { topic, key, payload, headers, delay }) in sequels.drafts {
            if self.held(held.id, held.lease_id).is_some() {
                let payload = payload.into_bytes();
                self.insert(MemoryMessage { topic, key, payload, headers, delay, ..MemoryMessage::default() });
            }
        }
        for held in sequels.checkpoints {
            if let Some(row) = self.held(held.id, held.lease_id) {
                row.checkpoint = None;
            }
        }
    }
}
