//! Lets a settle claim the next message of the ordered keys that it frees, so that a busy key needs one round trip per message.
//!
//! Such a *successor* is a first attempt that a claim could take at that moment, and whose lease has never expired. Any other
//! gets its key's slot as usual, and waits for a claim.

use std::time::Duration;

use outboxd_core::failure::Previous;
use outboxd_core::{Claim, Lane, LeaseId, LeaseStatus, Settlement, Transition};
use uuid::Uuid;

use crate::StoreError;
use crate::database::{Database, Parameter, query};
use crate::turns::{ended, frees_slot};

/// Asks a settle to claim successors.
#[derive(Clone, Debug)]
pub struct Successors {
    /// Some of the lanes of [`Successors::possible`]. The settle may fill all of their slots.
    pub lanes: Vec<Lane>,
    pub lease: Duration,
    /// The relay knows it in advance, so it can release the messages if the response is lost.
    pub lease_id: LeaseId,
}

/// The result of a settle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settled {
    /// In the order of the settlements.
    pub statuses: Vec<LeaseStatus>,
    pub successors: Vec<(Claim, Previous)>,
}

impl Successors {
    pub fn new(lanes: Vec<Lane>, lease: Duration) -> Successors {
        Successors { lanes, lease, lease_id: LeaseId(Uuid::new_v4()) }
    }

    /// Returns the ordered topics in which every key that these results free was successful, each with the number of those keys.
    /// A successor's key therefore has no failures.
    pub fn possible(settlements: &[Settlement]) -> Vec<Lane> {
        let is_success = |one: &Settlement| {
            one.transition == Transition::Delivered && one.rest.time.is_zero() && one.rest.failures == Some(0)
        };
        let mut lanes = ended(settlements);
        for other in settlements.iter().filter(|one| frees_slot(one) && !is_success(one)) {
            lanes.retain(|lane| lane.topic != other.topic);
        }
        lanes
    }

    pub(crate) fn topics(&self) -> Vec<String> {
        self.lanes.iter().map(|lane| lane.topic.to_string()).collect()
    }

    pub(crate) fn lane(&self, topic: &str) -> Option<&Lane> {
        self.lanes.iter().find(|lane| *lane.topic == *topic)
    }
}

impl Settled {
    /// Returns whether a slot was freed that no successor has taken, so that a claim may find something.
    pub(crate) fn leaves_free_slots(&self, settlements: &[Settlement]) -> bool {
        settlements.iter().filter(|one| frees_slot(one)).count() > self.successors.len()
    }
}

impl From<Vec<LeaseStatus>> for Settled {
    fn from(statuses: Vec<LeaseStatus>) -> Settled {
        Settled { statuses, successors: Vec::new() }
    }
}

/// Implements [`crate::delivery::DeliveryStore::release_successors`].
pub(crate) async fn release(database: &impl Database, successors: &Successors) -> Result<u64, StoreError> {
    let lease_id = Parameter::Id(Some(successors.lease_id.0));
    let release = query!(database.sql().release_successors, successors.topics(), lease_id, successors.lease);
    database.waking(database.execute_for_attempt(release).await)
}
