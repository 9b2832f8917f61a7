//! One plugin's slots, with the shares of retries and failing endpoints, and its rate limit.

use std::time::{Duration, Instant};

use outboxd_base::plugins::{Bottleneck, PluginLimits};
use outboxd_core::concurrency::{CONCURRENCY_START, Restraint};
use outboxd_core::failure::SlotUse;
use outboxd_core::{Bucket, EndpointCalls};

use super::automatic::{AutomaticSlots, Moved};
use super::batches::{BatchLoad, BatchSize};
use super::held_back::HeldBack;
use super::message::{Finished, OutboxId, Queued, Slot};
use super::outboxes::Outboxes;
use super::prefetch::{Prefetch, claim_min};
use super::retries::{ClaimShare, OddSlot};

/// A message that waits for such a call still starts within a second of its claim.
const QUICK_BATCH: Duration = Duration::from_millis(500);

pub(super) struct PluginAccount<M> {
    pub limits: PluginLimits,
    /// Its slots as of the last event, without those of calls that have moved to their server.
    own_slots: usize,
    pub automatic: AutomaticSlots,
    pub outboxes: Outboxes<M>,
    pub held_back: HeldBack,
    pub prefetch: Prefetch,
    /// How many of its messages have started so far.
    pub starts: u64,
    /// Set if it takes batches. Each of its messages then starts at once, and waits in the plugin's collector.
    batch: Option<BatchSize>,
    /// Its batch calls in flight, and their messages.
    pub batch_calls: usize,
    pub batched_messages: usize,
    /// How long its last call took.
    last_call: Duration,
    endpoint_calls: EndpointCalls,
    /// The rate limit's token bucket, and when it was last refilled.
    pub bucket: Option<(Bucket, Instant)>,
    odd_slot: OddSlot,
    /// When a call last ended while a fixed limit was reached.
    pub full: Option<(Instant, Restraint)>,
    /// When its due messages were last refused, and by whom.
    pub refused: Option<(Instant, Bottleneck)>,
}

impl<M> PluginAccount<M> {
    pub fn new(now: Instant) -> Self {
        PluginAccount {
            limits: PluginLimits::default(),
            own_slots: 1,
            automatic: AutomaticSlots::new(now),
            outboxes: Outboxes::new(),
            held_back: HeldBack::default(),
            prefetch: Prefetch::new(now),
            starts: 0,
            batch: None,
            batch_calls: 0,
            batched_messages: 0,
            last_call: Duration::ZERO,
            endpoint_calls: EndpointCalls::default(),
            bucket: None,
            odd_slot: OddSlot::new(now),
            full: None,
            refused: None,
        }
    }

    /// Follows the plugin's current version. The token bucket is reset only if the rate has changed.
    pub fn set_limits(&mut self, limits: PluginLimits, now: Instant) {
        if self.limits.rate != limits.rate {
            self.bucket = limits.rate.map(|rate| (Bucket::full(rate), now));
        }
        // The messages of a former version's batches would otherwise count as a call each, and fill the relay.
        self.batch = self.batch.filter(|_| limits.batch.is_some() || self.outboxes.total.running > limits.concurrency);
        self.limits = limits;
        self.update_slots(now);
    }

    pub fn update_slots(&mut self, now: Instant) {
        self.own_slots =
            if self.limits.scaling.is_some() { self.automatic_limit(now).0 } else { self.limits.concurrency.max(1) };
    }

    pub fn automatic_limit(&self, now: Instant) -> (usize, Restraint) {
        match self.automatic.own(now) {
            // No server has caused that cut, and the successes that would end it count for their servers.
            (slots, _) if slots < CONCURRENCY_START && self.moves_calls() => (CONCURRENCY_START, Restraint::Demand),
            limit => limit,
        }
    }

    /// Returns the most concurrent calls.
    pub fn slots(&self) -> usize {
        if self.limits.scaling.is_none() {
            return self.own_slots;
        }
        // After automatic slots were lowered, the retries in flight would leave none for first attempts.
        self.own_slots + self.moved().calls + self.own_use().excess_retries()
    }

    /// Returns whether each of its servers has a limit of its own. Only pacing sees where a call goes.
    pub fn moves_calls(&self) -> bool {
        self.limits.scaling.is_some() && self.limits.has_several_servers && self.limits.pacing != Some(false)
    }

    fn moved(&self) -> Moved {
        if self.limits.scaling.is_some() { self.automatic.moved(self.own_slots) } else { Moved::default() }
    }

    fn own_use(&self) -> SlotUse {
        SlotUse { slots: self.own_slots, retries: self.outboxes.total.running_retries - self.moved().retries }
    }

    /// Returns how many messages are running, queued or being claimed.
    pub fn messages(&self) -> usize {
        self.outboxes.total.claimed() + self.outboxes.total.reserved
    }

    /// Returns how many of the relay's slots so many of its messages use.
    pub fn calls_for(&self, messages: usize) -> usize {
        match self.batch {
            Some(size) => size.load(self.slots(), self.batch_calls, messages).calls(),
            None => messages.min(self.slots().max(self.outboxes.total.running)),
        }
    }

    /// Returns its load if it takes batches. Its first claim is that of any plugin, since no message's size is known.
    pub fn batch_load(&self) -> Option<BatchLoad> {
        Some(self.batch?.load(self.slots(), self.batch_calls, self.messages()))
    }

    /// Returns how many messages may queue. Under a rate limit they would only wait, and a crash would put those of
    /// `at_most_once` in doubt.
    pub fn prefetch_max(&mut self, now: Instant) -> usize {
        let may_prefetch = self.limits.batch.is_none() && self.bucket.is_none() && !self.limits.at_most_once;
        if may_prefetch { self.prefetch.ahead(self.slots(), now) } else { 0 }
    }

    /// Returns the size of a claim if its batches deliver as fast as a plugin that prefetches. Holding a backlog, to find more keys
    /// behind it, would then only slow them down. Such a claim may find only retries, so it stays within their share.
    pub fn fast_batch_claim(&mut self, now: Instant) -> Option<usize> {
        let is_quick = self.last_call < QUICK_BATCH && self.own_use().retries == 0;
        let load = self.batch_load().filter(|_| is_quick && self.limits.shared.is_none())?;
        let finished = self.prefetch.ahead(CONCURRENCY_START, now);
        (finished > 0).then(|| (4 * finished).clamp(load.per_call, self.own_use().retry_room() * load.per_call))
    }

    /// Returns whether there is room for a full-sized claim. Otherwise each finished call would cause a claim of one.
    pub fn has_room(&mut self, now: Instant) -> bool {
        if let Some(load) = self.batch_load() {
            return load.room(self.slots()) > 0;
        }
        let prefetch = self.prefetch_max(now);
        self.messages() <= self.slots() + prefetch - claim_min(prefetch)
    }

    /// Returns the token bucket as it is once the messages that are queued or being claimed have started.
    pub fn bucket_after_claims(&self, now: Instant) -> Option<Bucket> {
        self.bucket_after(self.messages() - self.outboxes.total.running, now)
    }

    pub fn bucket_after(&self, starts: usize, now: Instant) -> Option<Bucket> {
        let (mut bucket, filled) = self.bucket?;
        bucket.fill(now.saturating_duration_since(filled));
        (0..starts).for_each(|_| bucket.take());
        Some(bucket)
    }

    /// Sets slots aside for an outbox's claim, and returns the retries' share of them.
    pub fn reserve(&mut self, outbox: OutboxId, slots: usize, now: Instant) -> ClaimShare {
        let retries = self.own_use().retries + self.outboxes.total.queued_retries;
        let mut share = self.odd_slot.divide(self.messages() - self.moved().calls, retries, slots, now);
        share.is_optional &= self.limits.batch.is_none();
        self.outboxes.change(outbox, |account| {
            account.reserved += slots;
            account.last_claim = 0;
        });
        share
    }

    pub fn may_retry(&self) -> bool {
        self.batch.is_some() || self.own_use().retry_room() > 0
    }

    pub fn push(&mut self, queued: Queued<M>) {
        self.batch =
            self.limits.batch.map(|limits| BatchSize::after(self.batch, limits, queued.facts.bytes)).or(self.batch);
        self.prefetch.claimed(queued.facts.bytes);
        self.outboxes.push(queued, self.slots());
    }

    /// Counts a call, and returns whether its endpoint is over the failing endpoints' share.
    pub fn start(&mut self, slot: &Slot, now: Instant) -> bool {
        self.automatic.start(slot.number, slot.facts.has_lost_lease, now);
        let slots = if self.moves_calls() { self.automatic.ceiling() } else { self.own_slots };
        slot.facts.endpoint.is_some_and(|standing| !self.endpoint_calls.start(standing, slots, now))
    }

    pub fn finish(&mut self, slot: &Slot, finished: Finished, now: Instant) {
        if let Some(standing) = slot.facts.endpoint.filter(|_| !slot.is_over_share) {
            self.endpoint_calls.end(standing);
        }
        let end = finished.end().filter(|_| self.limits.scaling.is_some());
        self.automatic.finish(slot.number, slot.facts.is_retry, end, now);
        self.update_slots(now);
        if slot.facts.is_retry {
            self.odd_slot.retry_ended(now - slot.started, now);
        }
        if finished != Finished::NotCalled {
            self.prefetch.call_ended();
            self.last_call = now - slot.started;
        }
    }
}
