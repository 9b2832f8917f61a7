//! One plugin's account: its slots, the shares of retries and failing endpoints, and its rate limit.

use std::time::Instant;

use outboxd_base::plugins::{Account, PluginLimits};
use outboxd_core::concurrency::{AutomaticSlots, Restraint};
use outboxd_core::failure::{Dependency, retry_slots};
use outboxd_core::pacing::{Reply, Ticket};
use outboxd_core::{Bucket, EndpointCalls, EndpointStanding};

use super::batches::{BatchLoad, BatchSize};
use super::held_back::HeldBack;
use super::message::{OutboxId, Queued, Slot};
use super::outboxes::Outboxes;
use super::prefetch::{Prefetch, claim_min};
use super::retries::{self, ClaimShare, OddSlot};

pub(super) struct PluginAccount<M> {
    pub limits: PluginLimits,
    pub automatic: AutomaticSlots,
    pub outboxes: Outboxes<M>,
    pub held_back: HeldBack<M>,
    pub prefetch: Prefetch,
    /// How many of its messages have started so far.
    pub starts: u64,
    /// Set if it takes batches. Each of its messages then starts at once, and waits in the plugin's collector.
    batch: Option<BatchSize>,
    /// Its batch calls in flight, and their messages.
    pub batch_calls: usize,
    pub batched_messages: usize,
    endpoint_calls: EndpointCalls,
    /// The rate limit's token bucket, and when it was last refilled.
    bucket: Option<(Bucket, Instant)>,
    odd_slot: OddSlot,
    /// When a call last ended while a fixed limit was reached.
    pub full: Option<(Instant, Restraint)>,
    /// When its due messages were last refused, and by whom.
    pub refused: Option<(Instant, Account)>,
}

impl<M> PluginAccount<M> {
    pub fn new(now: Instant) -> Self {
        PluginAccount {
            limits: PluginLimits::default(),
            automatic: AutomaticSlots::new(now),
            outboxes: Outboxes::new(),
            held_back: HeldBack::new(),
            prefetch: Prefetch::new(now),
            starts: 0,
            batch: None,
            batch_calls: 0,
            batched_messages: 0,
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
        if self.outboxes.total.running == 0 {
            self.automatic.idle(now);
        }
    }

    /// Returns the most concurrent calls.
    pub fn slots(&self) -> usize {
        // After automatic slots were halved, the retries in flight would leave none for first attempts.
        let excess = self.outboxes.total.running_retries.saturating_sub(retry_slots(self.limit()));
        self.limit() + if self.limits.scaling.is_some() { excess } else { 0 }
    }

    fn limit(&self) -> usize {
        if self.limits.scaling.is_some() { self.automatic.limit } else { self.limits.concurrency.max(1) }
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

    /// Returns how many messages to wake for the pace of an [`super::Overflow`], or `None` if that slows nothing.
    pub fn wanted(&self, cause: Dependency, now: Instant) -> Option<usize> {
        self.held_back.wanted(cause, self.batch_load().map(|load| load.per_call), now)
    }

    /// Returns how many messages may queue. Under a rate limit, they would only wait.
    pub fn prefetch_max(&mut self, now: Instant) -> usize {
        if self.limits.batch.is_some() || self.bucket.is_some() { 0 } else { self.prefetch.ahead(self.slots(), now) }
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
        self.bucket(self.messages() - self.outboxes.total.running, now)
    }

    fn bucket(&self, upcoming: usize, now: Instant) -> Option<Bucket> {
        let (mut bucket, filled) = self.bucket?;
        bucket.fill(now.saturating_duration_since(filled));
        (0..upcoming).for_each(|_| bucket.take());
        Some(bucket)
    }

    /// Sets slots aside for an outbox's claim, and returns the retries' share of them.
    pub fn reserve(&mut self, outbox: OutboxId, slots: usize, now: Instant) -> ClaimShare {
        let retries = self.outboxes.total.running_retries + self.outboxes.total.queued_retries;
        let mut share = self.odd_slot.divide(self.messages(), retries, slots, now);
        share.is_optional &= self.limits.batch.is_none();
        self.outboxes.change(outbox, |account| {
            account.reserved += slots;
            account.last_claim = 0;
        });
        share
    }

    fn may_retry(&self) -> bool {
        self.batch.is_some() || retries::may_start(self.outboxes.total.running_retries, self.limit())
    }

    pub fn push(&mut self, queued: Queued<M>) {
        self.batch =
            self.limits.batch.map(|limits| BatchSize::after(self.batch, limits, queued.facts.bytes)).or(self.batch);
        self.prefetch.claimed(queued.facts.bytes);
        self.outboxes.push(queued, self.slots());
    }

    /// Returns when its own limits let a waiting message start, unless that takes a finished call.
    pub fn next_start(&self, now: Instant) -> Option<Instant> {
        let total = self.outboxes.total;
        if (total.queued == 0 && self.held_back.is_empty())
            || (self.limits.batch.is_none() && total.running >= self.slots())
        {
            return None;
        }
        let has_queued = total.queued > if self.may_retry() { 0 } else { total.queued_retries };
        let turn = if has_queued { now } else { self.held_back.next_turn(self.may_retry(), now)?.0 };
        Some(self.bucket(0, now).map_or(turn, |bucket| turn.max(now + bucket.until_next())))
    }

    /// Starts the message that [`PluginAccount::next_start`] allows now.
    pub fn start(&mut self, now: Instant) -> Option<(Queued<M>, Option<Ticket>)> {
        let (queued, turn) = match self.held_back.pop(self.may_retry(), self.slots(), now) {
            Some((queued, turn)) => (queued, Some(turn)),
            None => (self.outboxes.pop(self.may_retry())?, None),
        };
        self.starts += 1;
        self.bucket = self.bucket(1, now).map(|bucket| (bucket, now));
        self.outboxes.change(queued.facts.outbox, |account| {
            account.running += 1;
            account.running_retries += usize::from(queued.facts.is_retry);
        });
        if queued.facts.has_lost_lease {
            self.automatic.saw_crash_suspect();
        }
        Some((queued, turn))
    }

    /// Counts a started message for its endpoint, unless failing endpoints already have their share of the slots.
    pub fn start_endpoint_call(&mut self, standing: EndpointStanding, now: Instant) -> bool {
        self.endpoint_calls.start(standing, self.limit(), now)
    }

    pub fn finish(&mut self, slot: &Slot, now: Instant) {
        if let Some(standing) = slot.facts.endpoint.filter(|_| !slot.is_over_share) {
            self.endpoint_calls.end(standing);
        }
        self.outboxes.change(slot.facts.outbox, |account| {
            account.running -= 1;
            account.running_retries -= usize::from(slot.facts.is_retry);
        });
        if let Some(unused) = slot.turn {
            self.held_back.paces.end(unused, Reply::Other, now);
        }
        if slot.facts.is_retry {
            self.odd_slot.retry_ended(now - slot.started, now);
        }
    }

    /// Returns the token of a call that sent nothing.
    pub fn refund_rate(&mut self) {
        if let Some((bucket, _)) = &mut self.bucket {
            bucket.fill(bucket.rate().interval());
        }
    }
}
