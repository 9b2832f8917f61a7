//! Decides how many *followers* a claim may lease: the messages right behind the head of an ordered
//! key, which form a *run* with it.
//!
//! With `batch.runs`, followers start with their head, so a run's messages all count against the
//! claim's slots. Otherwise a follower has no slot until the result before it is saved, and is then
//! queued like any claimed message. So a run doesn't keep a new key from starting. Waiting
//! followers only take memory, and have the same limits as prefetched messages.

use std::time::Duration;

use outboxd_core::RunLimits;

use super::calls::Capacity;
use super::message::OutboxId;
use super::plugin::PluginAccount;

/// How long a run should take. That leaves a margin, since a follower is released after a second.
const RUN_TIME: Duration = Duration::from_millis(400);
/// A crash costs each follower an attempt, and a failure releases all of them.
const RUN_LENGTH_MAX: u32 = 50;

/// How long a call with batched runs should take. A longer one keeps new keys waiting, and loses
/// all of its progress at its deadline.
const BATCHED_RUN_TIME: Duration = Duration::from_secs(2);

impl<M> PluginAccount<M> {
    /// Notes how many messages a batch call can take in time, judging by one that has ended.
    pub(super) fn measure_batch(&mut self, messages: usize, took: Duration) {
        let time =
            BATCHED_RUN_TIME.min(self.limits.deadline.map_or(Duration::MAX, |time| time / 2));
        // Rounding up lets runs grow if the time doesn't depend on their length.
        let fitting = (messages as f64 * time.div_duration_f64(took)).ceil() as u32;
        // One quick call says little about a target that was slow a moment ago.
        self.messages_in_time = fitting.min(self.messages_in_time.max(1).saturating_mul(2));
    }

    /// Returns the limits of the runs in a claim of `claim_size` messages. `save_time` is how long
    /// the outbox takes to save a result.
    pub(super) fn run_limits(&self, claim_size: usize, save_time: Duration) -> RunLimits {
        let limits = &self.limits;
        if let Some(batch) = limits.batch.filter(|batch| batch.runs) {
            let length = self.batch_load().map_or(batch.count, |load| load.messages_per_call);
            let messages = self.messages_in_time.min(claim_size as u32);
            return RunLimits { length: length as u32, messages, is_batched: true };
        }
        // Under a rate limit or a shared limit, only a claim gets permission to start calls. With
        // `at_most_once`, a crash would put the followers in doubt.
        let forbids_runs = limits.rate.is_some() || limits.shared.is_some() || limits.at_most_once;
        let Some(call_time) = self.last_call_duration.filter(|_| !forbids_runs) else {
            return RunLimits::default();
        };
        let length = RUN_TIME.div_duration_f64(call_time + save_time) as u32;
        let fitting = limits.messages_that_fit.map_or(usize::MAX, |fitting| fitting / 2);
        let followers = (self.prefetch.messages_max().saturating_sub(self.followers))
            .min(fitting.saturating_sub(claim_size));
        RunLimits {
            length: length.min(RUN_LENGTH_MAX),
            messages: followers as u32,
            is_batched: false,
        }
    }
}

impl<M> Capacity<M> {
    /// Counts followers that begin to wait, or with a negative `change`, that no longer do.
    pub fn count_followers(&mut self, name: &str, change: isize) {
        if let Some(plugin) = self.plugins.get_mut(name) {
            plugin.followers = plugin.followers.saturating_add_signed(change);
        }
    }

    /// Notes that an outbox's due messages got no slot of `waiting_plugin`. A call with a follower
    /// then wakes the outbox when it ends, which it otherwise need not. If the relay is full, that
    /// applies to the calls of every plugin.
    pub(super) fn note_refusal(
        &mut self,
        outbox: OutboxId,
        waiting_plugin: &str,
        is_relay_full: bool,
    ) {
        for (name, plugin) in &mut self.plugins {
            if is_relay_full || **name == *waiting_plugin {
                plugin.outboxes.change(outbox, |account| account.was_refused = true);
            }
        }
    }
}
