//! The side effects of a settle: publishing follow-ups and dead-letter events, and deleting
//! checkpoints.
//!
//! Effects have separate statements, which run before the settle's statement, in the same
//! transaction and under the same fence. So a settle without effects needs neither the insert
//! privilege nor the `checkpoint` column.
//!
//! A copy inherits its original's dedup key, because the original may be deleted before a
//! subscriber gets the event. Only a copy that is still waiting suppresses a new copy with the same
//! key. A finished or expired copy loses its dedup key instead, because the producer has already
//! been told that its message is new.

use std::collections::BTreeMap;

use outboxd_core::{
    Checkpoint, Draft, FollowUp, Lease, LeaseStatus, Lineage, Settlement, Transition,
};

use crate::OutboxError;
use crate::row::fence;

/// The effects of a batch of results. Each is fenced by the [`Lease`] of its message.
#[derive(Clone, Default)]
pub struct Effects {
    pub copies: Vec<(Lease, NewCopy)>,
    /// The other messages to publish: handlers' follow-ups and dead-letter events.
    pub drafts: Vec<(Lease, Draft)>,
    /// The messages whose checkpoint is deleted.
    pub checkpoints: Vec<Lease>,
}

/// How a copy differs from the message that it is copied from.
#[derive(Clone, Default)]
pub struct NewCopy {
    pub topic: String,
    /// `None` keeps the message's key.
    pub key: Option<String>,
    /// Added to the message's headers.
    pub headers: BTreeMap<String, String>,
    /// A prefix for the copy's dedup key, which keeps the copies of different endpoints apart. It
    /// is empty for a subscriber, whose copies have their own topic.
    pub dedup_scope: String,
}

impl Effects {
    /// Collects the effects of these results.
    pub fn of(settlements: &[Settlement]) -> Effects {
        let mut effects = Effects::default();
        for settlement in settlements {
            let held = fence(settlement);
            for follow_up in settlement.published() {
                match follow_up.clone() {
                    FollowUp::Copy { topic } => {
                        let headers = BTreeMap::from([Lineage::header_of_copies(held.id)]);
                        effects
                            .copies
                            .push((held, NewCopy { topic, headers, ..NewCopy::default() }));
                    }
                    FollowUp::EndpointCopy(copy) => {
                        let dedup_scope = copy.dedup_scope();
                        let topic = copy.topic;
                        let key = Some(copy.endpoint);
                        let headers = copy.headers;
                        effects.copies.push((held, NewCopy { topic, key, headers, dedup_scope }));
                    }
                    FollowUp::New(draft) => effects.drafts.push((held, draft)),
                }
            }
            effects.drafts.extend(settlement.events.iter().map(|event| (held, event.clone())));
            if settlement.has_checkpoint && settlement.transition == Transition::Delivered {
                effects.checkpoints.push(held);
            }
        }
        effects
    }

    pub fn is_empty(&self) -> bool {
        !self.publishes() && self.checkpoints.is_empty()
    }

    pub fn publishes(&self) -> bool {
        !self.copies.is_empty() || !self.drafts.is_empty()
    }

    /// Turns a permanent error, such as a missing insert privilege, into `Refused` if these effects
    /// publish anything. The relay then isolates the results that publish, and writes the others.
    pub(crate) fn refusal(&self, error: OutboxError) -> OutboxError {
        if !error.is_broken() || !self.publishes() {
            return error;
        }
        // The relay has checked its own schema, so the application's trigger names what is missing,
        // and a migration can't help.
        if error.is_missing_object() {
            return OutboxError::refused(format!(
                "{}; check the outbox's triggers",
                error.message()
            ));
        }
        OutboxError::refused(error.reason())
    }
}

/// Interprets the result of `load_checkpoint.sql`, which has no row if the lease is lost.
pub(crate) fn loaded_checkpoint(row: Option<Option<Vec<u8>>>) -> (LeaseStatus, Option<Checkpoint>) {
    match row {
        Some(column) => (LeaseStatus::Held, column.as_deref().and_then(Checkpoint::from_column)),
        None => (LeaseStatus::Lost, None),
    }
}

/// Interprets the row count of `save_checkpoint.sql`.
pub(crate) fn lease_status(rows: u64) -> LeaseStatus {
    if rows > 0 { LeaseStatus::Held } else { LeaseStatus::Lost }
}
