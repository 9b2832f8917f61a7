//! Decides whether a settle may claim the next messages of its ordered keys, without the delivery loop.
//!
//! That must not keep any other message waiting. So it is allowed only shortly after a claim has found fewer messages than the
//! plugin had room for. Whatever else the loop checks before a claim is therefore checked several times a second.

use std::time::{Duration, Instant};

use super::accounts::Capacity;
use super::message::OutboxId;
use super::outboxes::OutboxAccount;

/// How long after such a claim a settle may claim successors.
const DRAINED_FOR: Duration = Duration::from_millis(250);

impl OutboxAccount {
    /// Returns whether a recent claim has left no due message waiting for a slot.
    pub(super) fn is_drained(self, now: Instant) -> bool {
        self.drained_at.is_some_and(|at| now < at + DRAINED_FOR)
    }
}

impl<M> Capacity<M> {
    /// Ends the reservation of a claim whose messages are queued, and notes the plugins that it has drained.
    pub fn end_claim(&mut self, outbox: OutboxId, now: Instant) {
        for plugin in self.plugins.values_mut().filter(|plugin| plugin.outboxes.of(outbox).reserved > 0) {
            plugin.outboxes.change(outbox, |account| account.drained_at = Some(now));
        }
        self.end_reservation(outbox, now);
    }

    /// Returns whether `count` successors of a plugin's messages may be claimed. Their slots are not reserved, or a frozen database
    /// would keep them from other outboxes. At worst, the successors queue behind the messages of a claim.
    pub fn admits_successors(&mut self, outbox: OutboxId, name: &str, count: usize, now: Instant) -> bool {
        let others = || self.plugins.iter().filter(|(other, _)| ***other != *name).map(|(_, plugin)| plugin);
        let used: usize = others().map(|plugin| plugin.calls_for(plugin.messages())).sum();
        let busy_plugins = 1 + others().filter(|plugin| plugin.messages() > 0).count();
        let calls_max = self.calls_max.saturating_sub(used + self.plugin_count.saturating_sub(busy_plugins));
        let Some(plugin) = self.plugins.get_mut(name) else { return false };

        let account = plugin.outboxes.of(outbox);
        let has_waiting = plugin.outboxes.others_in_line(outbox) > 0 || !plugin.held_back.is_empty();
        // Only a claim takes start times, or fills a batch.
        let needs_claim =
            plugin.limits.rate.is_some() || plugin.limits.shared.is_some() || plugin.limits.batch.is_some();
        // The outbox's own claim in flight has reserved all that was free, and is expected to find little.
        let messages = plugin.messages() - account.reserved + count;
        let has_room = messages <= plugin.slots() + plugin.prefetch_max(now) && plugin.calls_for(messages) <= calls_max;
        account.is_drained(now) && has_room && !has_waiting && !needs_claim
    }
}
