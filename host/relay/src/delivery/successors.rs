//! Lets a settle also claim *successors*, and starts them. A successor is the next message of an
//! ordered key whose current message is being settled.
//!
//! Claiming it in the same transaction saves a pass through the delivery loop, which makes a busy
//! key faster. `capacity/successors.rs` decides whether the plugin has room.

use std::sync::Arc;
use std::time::Duration;

use outboxd_core::failure::Previous;
use outboxd_core::{Admission, Claim, Lane, Order, Settlement};
use outboxd_store::delivery::Successors;
use tokio::time::Instant;

use super::attempt::Attempts;
use super::writer::SuccessorClaim;

impl Attempts {
    /// Returns a claim for the successors of these results, or `None` if there can be none. It
    /// covers only topics in which an ordinary claim could take them now.
    pub fn successor_claim(
        self: Arc<Self>,
        results: &[Settlement],
        lease: Duration,
    ) -> Option<SuccessorClaim> {
        // A lane is one topic's part of a claim. These allow one message for each freed key.
        let mut lanes = Successors::possible(results);
        lanes.retain(|lane| self.admits_successors(lane));
        if lanes.is_empty() || self.all_are_crash_suspects() || self.results.stall.is_active() {
            return None;
        }
        // A shutdown waits until all tokens of `running` are dropped. Take one before checking for
        // a shutdown, which is then either seen here, or waits for the successors.
        let running = self.running.token();
        if self.stopping.is_cancelled() {
            return None;
        }
        let requested_at = Instant::now();
        // This runs after the settle, with the successors that it has claimed.
        let start = move |claims: Vec<_>| {
            let is_empty = claims.is_empty();
            self.enqueue_claims(claims, requested_at);
            if self.stopping.is_cancelled() {
                self.release_queued();
            }
            drop(running);
            if is_empty {
                // No new result will wake the delivery loop, so do that here: `run --once` may be
                // waiting for the token that was just dropped.
                self.slots.may_claim.notify_one();
            }
        };
        Some(SuccessorClaim { successors: Successors::new(lanes, lease), start: Box::new(start) })
    }

    pub fn may_have_successor(&self, claim: &Claim, previous: &Previous) -> bool {
        matches!(claim.order, Order::ByKey { .. })
            && previous.blocks_key
            && !self.all_are_crash_suspects()
    }

    /// If a single lease expiry dead-letters a message, every message is a crash suspect. Those run
    /// one at a time, so they can't be claimed as successors.
    fn all_are_crash_suspects(&self) -> bool {
        self.max_lapses <= 1
    }

    /// Returns whether an ordinary claim could take messages of this topic now. The topic must
    /// still be ordered as it was, and its plugin must have room and not be parked. It also must
    /// not have too many results that wait for locked rows.
    fn admits_successors(&self, lane: &Lane) -> bool {
        let Some(route) = self.plugins.route(&lane.topic) else { return false };
        route.order == lane.order
            && !matches!(route.admission, Admission::Parked { .. })
            && !self.results.locked.blocks_topic(&lane.topic)
            && self.slots.pool.with(|capacity, now| {
                capacity.set_limits(&route.plugin, &route.limits, now);
                capacity.admits_successors(
                    self.slots.outbox_id,
                    &route.plugin,
                    lane.slots as usize,
                    now,
                )
            })
    }
}
