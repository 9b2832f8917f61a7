//! Decides whether a settle also claims its ordered keys' next messages, and starts them.

use std::sync::Arc;
use std::time::Duration;

use outboxd_core::{Admission, Claim, Lane, Order, Settlement};
use outboxd_store::delivery::Successors;
use tokio::time::Instant;

use super::attempt::Attempts;
use super::writer::SuccessorClaim;

impl Attempts {
    /// Asks for the successors of these results, in the topics in which a claim could take them now.
    pub fn successor_claim(self: Arc<Self>, results: &[Settlement], lease: Duration) -> Option<SuccessorClaim> {
        let mut lanes = Successors::possible(results);
        lanes.retain(|lane| self.admits_successors(lane));
        if lanes.is_empty() || self.suspects_all() {
            return None;
        }
        // It is taken first, so that a shutdown either is seen here or waits for the successors.
        let running = self.running.token();
        if self.stopping.is_cancelled() {
            return None;
        }
        let requested_at = Instant::now();
        let start = move |claims: Vec<_>| {
            let is_empty = claims.is_empty();
            self.enqueue_claims(claims, requested_at);
            if self.stopping.is_cancelled() {
                self.release_waiting();
            }
            drop(running);
            if is_empty {
                // A single run may be waiting for its last message.
                self.slots.room.notify_one();
            }
        };
        Some(SuccessorClaim { successors: Successors::new(lanes, lease), start: Box::new(start) })
    }

    pub fn may_have_successor(&self, claim: &Claim) -> bool {
        matches!(claim.order, Order::ByKey { .. }) && claim.message.key.is_some() && !self.suspects_all()
    }

    /// With a limit of one lease expiry, every message is a crash suspect.
    fn suspects_all(&self) -> bool {
        self.max_lapses <= 1
    }

    fn admits_successors(&self, lane: &Lane) -> bool {
        let Some(route) = self.plugins.route(&lane.topic) else { return false };
        route.order == lane.order
            && !matches!(route.admission, Admission::Parked { .. })
            && !self.results.locked.stops(&lane.topic)
            && self.slots.all.with(|capacity, now| {
                capacity.set_limits(&route.plugin, &route.limits, now);
                capacity.admits_successors(self.slots.id, &route.plugin, lane.slots as usize, now)
            })
    }
}
