//! The results that one statement writes.

use std::collections::BTreeMap;

use outboxd_core::{Held, Settlement};
use outboxd_store::StoreError;
use outboxd_store::delivery::{DeliveryStore, Note, Notes, Settled, Successors};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use tracing::warn;

use super::locked::Locked;
use super::publishing::Publishing;

/// A failing batch is split into this many parts. Each part with a locked row costs one lock timeout, so isolating a
/// row among 500 takes three.
pub const PARTS: usize = 8;

/// A result to be written.
pub struct PendingResult {
    pub settlement: Settlement,
    pub note: Option<Note>,
    pub holds: Holds,
    /// The batch size at which this result is written without lingering.
    pub flush_at: usize,
    /// Counts the results of the same batch call that are still to come.
    pub siblings: Option<TaskTracker>,
}

/// A result's deadline, and the permits that are released with it.
pub struct Holds {
    /// No retry starts after this time, which is the lease's expiry plus a grace period.
    pub give_up_at: Instant,
    pub slot: Slot,
    /// A crash suspect keeps this until its result is written, because the next suspect may kill this relay.
    pub _suspect_permit: Option<OwnedSemaphorePermit>,
    /// Set if the result has follow-ups.
    pub publishing: Option<Publishing>,
}

/// Where an unwritten result is counted.
pub enum Slot {
    Buffer { _permit: OwnedSemaphorePermit },
    Locked { _entry: Locked },
}

impl PendingResult {
    /// Returns whether writing it inserts messages, which needs a privilege and may run the application's triggers.
    pub fn publishes(&self) -> bool {
        self.holds.publishing.is_some() || self.note.as_ref().is_some_and(|note| !note.events.is_empty())
    }
}

#[derive(Clone, Copy)]
pub enum Statement {
    Settle,
    Release,
}

/// `holds` has one entry per settlement.
pub struct Batch {
    statement: Statement,
    pub settlements: Vec<Settlement>,
    pub holds: Vec<Holds>,
    pub notes: Notes,
    /// An earlier try may have succeeded although its response was lost.
    pub may_be_written: bool,
}

impl Batch {
    pub fn new(statement: Statement, may_be_written: bool) -> Batch {
        Batch { statement, settlements: Vec::new(), holds: Vec::new(), notes: Notes::new(), may_be_written }
    }

    pub fn push(&mut self, settlement: Settlement, note: Option<Note>, holds: Holds) {
        self.notes.extend(note.map(|note| (settlement.id, note)));
        self.settlements.push(settlement);
        self.holds.push(holds);
    }

    pub fn leases(&self) -> impl Iterator<Item = Held> {
        self.settlements.iter().map(|settlement| Held { id: settlement.id, lease_id: settlement.lease_id })
    }

    pub async fn write(
        &self,
        store: &dyn DeliveryStore,
        successors: Option<&Successors>,
    ) -> Result<Settled, StoreError> {
        match self.statement {
            Statement::Settle => store.settle(&self.settlements, &self.notes, successors).await,
            Statement::Release => store.release(&self.settlements, &self.notes).await.map(Settled::from),
        }
    }

    /// Splits the batch by topic, since a trigger usually concerns one, or else into at most [`PARTS`] parts.
    pub fn parts(self) -> Vec<Batch> {
        let has_one_topic = self.settlements.windows(2).all(|pair| pair[0].topic == pair[1].topic);
        let size = if has_one_topic { self.settlements.len().div_ceil(PARTS) } else { usize::MAX };
        self.grouped(|place, settlement, _| (settlement.topic.clone(), place / size)).into_values().collect()
    }

    pub fn without_expired(self, now: Instant) -> Batch {
        let empty = Batch::new(self.statement, self.may_be_written);
        let mut by_expiry = self.grouped(|_, _, holds| now >= holds.give_up_at);
        for Settlement { id, .. } in by_expiry.remove(&true).into_iter().flat_map(|expired| expired.settlements) {
            metrics::counter!("outboxd_settles_unknown_total").increment(1);
            warn!(message.id = %id, "the result of message {id} could not be saved before its lease expired; it will be claimed again");
        }
        by_expiry.remove(&false).unwrap_or(empty)
    }

    fn grouped<K: Ord>(self, group: impl Fn(usize, &Settlement, &Holds) -> K) -> BTreeMap<K, Batch> {
        let Batch { statement, settlements, holds, mut notes, may_be_written } = self;
        let mut groups = BTreeMap::new();
        for (place, (settlement, holds)) in settlements.into_iter().zip(holds).enumerate() {
            let (group, note) = (group(place, &settlement, &holds), notes.remove(&settlement.id));
            groups.entry(group).or_insert_with(|| Batch::new(statement, may_be_written)).push(settlement, note, holds);
        }
        groups
    }
}
