//! Decides whether a settle may claim the next messages of its ordered keys, without the delivery loop.
//!
//! That must not keep any other message waiting. So it is allowed only shortly after a claim has found fewer messages than the
//! plugin had room for. Whatever else the loop checks before a claim is therefore checked several times a second.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::accounts::{Reach, Request};
use super::calls::Capacity;
use super::message::OutboxId;
use super::plugin::PluginAccount;

/// How long after such a claim a settle may claim successors.
pub(super) const DRAINED_FOR: Duration = Duration::from_millis(250);

impl<M> PluginAccount<M> {
    /// Returns whether successors would pass no message that waits for this plugin.
    pub(super) fn allows_successors(&self, outbox: OutboxId, now: Instant) -> bool {
        let is_drained = self.outboxes.of(outbox).drained_at.is_some_and(|at| now < at + DRAINED_FOR);
        let has_waiting = self.outboxes.others_in_line(outbox) > 0;
        // Only a claim takes start times.
        let needs_claim = self.limits.rate.is_some() || self.limits.shared.is_some();
        is_drained && !has_waiting && !needs_claim
    }
}

impl<M> Capacity<M> {
    /// Ends the reservation of a claim whose messages are queued. It has found fewer than it could take for the `drained` plugins.
    pub fn end_claim(&mut self, outbox: OutboxId, drained: &[Arc<str>], now: Instant) {
        for name in drained {
            self.running_plugin(name).outboxes.change(outbox, |account| account.drained_at = Some(now));
        }
        self.end_reservation(outbox, now);
    }

    /// Returns whether `count` successors of a plugin's messages may be claimed. Their slots are not reserved, or a frozen database
    /// would keep them from other outboxes. At worst, the successors queue behind the messages of a claim.
    pub fn admits_successors(&mut self, outbox: OutboxId, name: &str, count: usize, now: Instant) -> bool {
        let Some(plugin) = self.plugins.get_mut(name).filter(|plugin| plugin.allows_successors(outbox, now)) else {
            return false;
        };
        // The outbox's own claim in flight has reserved all that was free, and is expected to find little.
        let reserved = plugin.outboxes.of(outbox).reserved;
        plugin.outboxes.change(outbox, |account| account.reserved -= reserved);
        let (room, _) =
            self.room(&Request { outbox, plugin: name, calls_max: usize::MAX, reach: Reach::Successors, now });
        self.running_plugin(name).outboxes.change(outbox, |account| account.reserved += reserved);
        room.all() >= count
    }
}
