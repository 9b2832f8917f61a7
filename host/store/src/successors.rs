//! Lets a settle claim the next message of the ordered keys that it frees, so that a busy key needs
//! one round trip per message.
//!
//! A message that is claimed in this way is a *successor*. It must be due for its first attempt,
//! and must never have lost a lease. If a key's next message doesn't qualify, it only gets the
//! key's slot, and waits for an ordinary claim.

use std::time::Duration;

use outboxd_core::failure::Previous;
use outboxd_core::{Claim, Lane, LeaseId, LeaseStatus, Settlement, Transition};
use uuid::Uuid;

use crate::OutboxError;
use crate::database::{Database, Parameter, query};
use crate::key_slots::{frees_slot, lanes_with_freed_slots};

/// Asks a settle to claim successors.
#[derive(Clone, Debug)]
pub struct Successors {
    /// The topics in which to claim, chosen from [`Successors::possible`]. A [`Lane`] is a topic
    /// with the most messages to claim in it.
    pub lanes: Vec<Lane>,
    pub lease: Duration,
    /// The lease ID for all successors. The relay chooses it in advance, so that it can release
    /// them if the settle's response is lost.
    pub lease_id: LeaseId,
}

/// The result of a settle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settled {
    /// The status of each message's lease, in the order of the settlements.
    pub statuses: Vec<LeaseStatus>,
    /// The claimed successors, each with what is known about its earlier attempts.
    pub successors: Vec<(Claim, Previous)>,
}

impl Successors {
    pub fn new(lanes: Vec<Lane>, lease: Duration) -> Successors {
        Successors { lanes, lease, lease_id: LeaseId(Uuid::new_v4()) }
    }

    /// Returns the lanes in which a settle of these results may claim successors. Each allows one
    /// message for every key that is freed.
    ///
    /// An ordered topic qualifies only if all results that free its keys are deliveries that don't
    /// pause the key and that set its count of failures to zero. So a successor's key never has
    /// failures.
    pub fn possible(settlements: &[Settlement]) -> Vec<Lane> {
        let is_success = |settlement: &Settlement| {
            let key_pause = &settlement.rest;
            settlement.transition == Transition::Delivered
                && key_pause.time.is_zero()
                && key_pause.failures == Some(0)
        };
        let mut lanes = lanes_with_freed_slots(settlements);
        for unsuccessful in settlements
            .iter()
            .filter(|settlement| frees_slot(settlement) && !is_success(settlement))
        {
            lanes.retain(|lane| lane.topic != unsuccessful.topic);
        }
        lanes
    }

    pub fn topics(&self) -> Vec<String> {
        self.lanes.iter().map(|lane| lane.topic.to_string()).collect()
    }

    pub fn lane(&self, topic: &str) -> Option<&Lane> {
        self.lanes.iter().find(|lane| *lane.topic == *topic)
    }
}

impl Settled {
    /// Returns whether a key's slot was freed that no successor has taken, so that a claim may find
    /// something.
    pub fn leaves_free_slots(&self, settlements: &[Settlement]) -> bool {
        settlements.iter().filter(|settlement| frees_slot(settlement)).count()
            > self.successors.len()
    }
}

impl From<Vec<LeaseStatus>> for Settled {
    fn from(statuses: Vec<LeaseStatus>) -> Settled {
        Settled { statuses, successors: Vec::new() }
    }
}

/// Releases the successors of a settle whose response was lost. It implements
/// [`crate::delivery::DeliveryStore::release_successors`].
pub async fn release(
    database: &impl Database,
    successors: &Successors,
) -> Result<u64, OutboxError> {
    let lease_id = Parameter::Id(Some(successors.lease_id.0));
    let release =
        query!(database.sql().release_successors, successors.topics(), lease_id, successors.lease);
    database.wake_relay_after(database.execute_for_attempt(release).await)
}
