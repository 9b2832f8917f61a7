//! Decides whether a settle may also claim *successors*: the next messages of the ordered keys that
//! it frees. That saves a pass through the delivery loop.
//!
//! A successor must not take a slot that another message is waiting for. So successors are allowed
//! only shortly after a claim has *drained* the plugin, which means that it found fewer messages
//! than there was room for. The delivery loop therefore still claims several times a second, and so
//! keeps making the checks that precede a claim.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::accounts::{ClaimMode, RoomRequest};
use super::calls::Capacity;
use super::message::OutboxId;
use super::plugin::PluginAccount;

/// How long settles may claim successors after a claim has drained the plugin.
pub(super) const SUCCESSORS_ALLOWED_FOR: Duration = Duration::from_millis(250);

impl<M> PluginAccount<M> {
    /// Returns whether successors may be claimed without overtaking a message that waits for this
    /// plugin.
    pub(super) fn allows_successors(&self, outbox: OutboxId, now: Instant) -> bool {
        let is_drained = self
            .outboxes
            .account(outbox)
            .drained_at
            .is_some_and(|at| now < at + SUCCESSORS_ALLOWED_FOR);
        let other_outboxes_wait = self.outboxes.others_waiting(outbox) > 0;
        // Under a rate limit or a limit that relays share, only a claim of the delivery loop gets
        // permission to start calls.
        let needs_claim = self.limits.rate.is_some() || self.limits.shared.is_some();
        is_drained && !other_outboxes_wait && !needs_claim
    }
}

impl<M> Capacity<M> {
    /// Frees the slots that were reserved for a claim, once its messages have been queued. It also
    /// notes the plugins that the claim has `drained`, which allows their successors for a while.
    pub fn end_claim(&mut self, outbox: OutboxId, drained: &[Arc<str>], now: Instant) {
        for name in drained {
            self.existing_plugin(name)
                .outboxes
                .change(outbox, |account| account.drained_at = Some(now));
        }
        self.end_reservation(outbox, now);
    }

    /// Returns whether a settle may claim `count` successors for a plugin.
    ///
    /// No slots are reserved for them, because a database that hangs would keep those slots from
    /// other outboxes. At worst, the successors are queued behind the messages of a claim.
    pub fn admits_successors(
        &mut self,
        outbox: OutboxId,
        name: &str,
        count: usize,
        now: Instant,
    ) -> bool {
        let Some(plugin) =
            self.plugins.get_mut(name).filter(|plugin| plugin.allows_successors(outbox, now))
        else {
            return false;
        };
        // If the outbox has a claim in flight, that claim has reserved all free slots, but is
        // expected to find little. So its reservation is left out while the room is computed.
        let reserved = plugin.outboxes.account(outbox).reserved;
        plugin.outboxes.change(outbox, |account| account.reserved -= reserved);
        let (room, _bottleneck) = self.room(&RoomRequest {
            outbox,
            plugin: name,
            calls_max: usize::MAX,
            mode: ClaimMode::Successors,
            now,
        });
        self.existing_plugin(name).outboxes.change(outbox, |account| account.reserved += reserved);
        room.total() >= count
    }
}
