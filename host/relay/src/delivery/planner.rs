//! Decides the next step of an outbox's delivery loop: read the due topics, claim, wait, or exit.
//! It does no I/O, and takes the time as an argument.
//!
//! The loop in `relay.rs` calls [`Planner::step`], carries the step out, and reports the result
//! through one of the `record_` methods. The list of due topics is cached, so that a backlog needs
//! fewer reads than claims. A *read* is always that query for the due topics.
//!
//! To *prefetch* is to claim more messages than can start at once, so that a fast plugin never
//! waits for the database. A *shared limit* is a concurrency or rate limit that all relays share.
//! If several outboxes compete for a plugin's slots, they take turns through its *wait list*.

use std::sync::Arc;
use std::time::Duration;

use outboxd_core::{Jitter, Lane, Order};
use outboxd_store::delivery::Claimed;
use outboxd_store::{Due, DueTopic};
use tokio::time::Instant;

use crate::capacity::{ClaimMode, ClaimPlan, Reservation};

/// The minimum interval between reads of the due topics, unless a claim or a producer shows that
/// they changed. A thousand retries per second then cost fifty reads, and one plugin's backlog
/// delays another's first message only briefly.
///
/// It is also the longest wait while prefetched messages are queued. Keep it under 25 ms: for so
/// short a wait, the store doesn't ask producers for a notification, which saves two statements.
const READ_INTERVAL_MIN: Duration = Duration::from_millis(20);

/// During a backlog, the due topics are cached for this multiple of the time it took to read them.
/// That limits the cost of reads on a distant database.
const CACHE_TIME_FACTOR: u32 = 10;

/// Added to the wait for the next due time. The database rounds times to milliseconds, and a read
/// that comes slightly early finds nothing.
const ROUNDING_MARGIN: Duration = Duration::from_millis(1);

/// The poll interval of an outbox that has nothing due, if its store reports new work by itself.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Debug, PartialEq)]
pub enum Step {
    ReadDue,
    Claim(ClaimRequest),
    Wait(WaitFor),
    /// Exit, because nothing due can start and nothing is in flight. Only `run --once` gets this.
    End,
}

/// What the loop waits for.
#[derive(Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// Until the result buffer has space.
    Buffer,
    /// Until all results are written.
    Results,
    /// Until something may be due or a plugin has capacity, but no longer than this.
    Work(Duration),
}

/// What ended a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Woken {
    /// A plugin has capacity.
    Room,
    /// Other topics may be due.
    Work,
    /// A result was written that makes a message or a key due later, so the next due time may have
    /// changed.
    Retry,
}

/// When the delivery loop exits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Until {
    /// At shutdown.
    #[default]
    Stopped,
    /// As soon as all due messages are delivered, for `run --once`.
    NothingIsDue,
}

/// The current state of one outbox's delivery, which is the planner's input.
pub struct RelayState {
    pub now: Instant,
    /// Whether any message is claimed and has no result yet. For `run --once`, held-back messages
    /// count too.
    pub has_messages: bool,
    /// Whether any claimed message waits for a slot.
    pub has_queued: bool,
    /// How many more calls can start before the result buffer is full.
    pub buffer_free: usize,
    /// Whether no result waits to be written.
    pub all_is_written: bool,
    /// The most lease expiries that a message may have had to be claimed.
    pub lease_expiries_max: u32,
    pub jitter: Jitter,
}

/// The parameters of a claim.
#[derive(Debug, PartialEq)]
pub struct ClaimRequest {
    /// The topics to claim from, and the most messages of each.
    lanes: Vec<Lane>,
    /// The slots that are set aside for this claim, for each plugin.
    pub reservations: Vec<Reservation>,
    /// The most lease expiries that a claimed message may have had.
    pub lease_expiries_max: u32,
    has_shared_limit: bool,
    mode: ClaimMode,
    /// Whether the claim skips messages that have had a lease expire, because it prefetches.
    skips_expired_leases: bool,
}

impl ClaimRequest {
    pub fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.lanes.iter().map(|lane| &lane.topic)
    }
}

/// Decides the loop's steps, from what the earlier ones have found.
#[derive(Default)]
pub struct Planner {
    until: Until,
    poll_interval: Duration,
    /// The cached due topics.
    due: Vec<DueTopic>,
    /// When the cached due topics expire. `None` if they must be read again now.
    due_cached_until: Option<Instant>,
    /// The earliest time for a read that no claim or producer has prompted.
    earliest_read: Option<Instant>,
    /// The last claim found nothing that can start.
    found_nothing: bool,
    /// When to read the due topics again, even without a notification.
    next_read: Option<Instant>,
    /// When to claim again even if nothing else happens, for example because a rate limit has its
    /// next token.
    claim_again_at: Option<Instant>,
    /// Whether due messages wait for room in a limit that all relays share.
    waits_for_shared_limit: bool,
    /// Until this time, claims may prefetch. Otherwise they are *careful*: limited to each plugin's
    /// concurrency. See [`Planner::claim_request`].
    prefetch_until: Option<Instant>,
    /// Nothing was in flight when the due topics were read, and nothing has been claimed since.
    idle_since_read: bool,
    /// Whether any message was claimed, or held for its key.
    pub has_claimed: bool,
    /// The plugins that have due messages here, but are busy with other outboxes. This outbox is on
    /// their wait lists.
    pub awaited_plugins: Vec<Arc<str>>,
    /// The outbox has just been woken while it was on a wait list, so it may be the next to claim.
    may_be_next_to_claim: bool,
    /// Whether the store reports new work by itself, so that an idle outbox needs no polling.
    pub store_reports_work: bool,
}

impl Planner {
    pub fn new(until: Until, poll_interval: Duration) -> Self {
        Planner { until, poll_interval, ..Planner::default() }
    }

    /// Returns the next step. `reserve` sets slots aside for the due topics, and is called only if
    /// a claim is considered.
    pub fn step(
        &mut self,
        state: &RelayState,
        reserve: impl Fn(&[DueTopic], ClaimMode) -> ClaimPlan,
    ) -> Step {
        if state.buffer_free == 0 {
            return Step::Wait(WaitFor::Buffer);
        }
        // If this outbox's turn on a wait list may have come, claim from the cached topics at once.
        // During a read, another outbox would get the free slots.
        if std::mem::take(&mut self.may_be_next_to_claim)
            && let Some(claim_request) = self.claim_request(state, &reserve)
        {
            return Step::Claim(claim_request);
        }
        if !self.found_nothing {
            if self.due_cached_until.is_none_or(|until| state.now >= until) {
                return self.start_read(state);
            }
            if let Some(claim_request) = self.claim_request(state, &reserve) {
                return Step::Claim(claim_request);
            }
        }
        match self.until {
            Until::Stopped => Step::Wait(WaitFor::Work(self.wait_max(state))),
            Until::NothingIsDue => self.end_or_wait(state),
        }
    }

    /// Records the due topics, whose query started at `requested_at`.
    pub fn record_due(&mut self, due: Due, requested_at: Instant, now: Instant) {
        let took = now - requested_at;
        let cache_time_max = self.poll_interval.max(READ_INTERVAL_MIN);
        let cache_time = (took * CACHE_TIME_FACTOR).clamp(READ_INTERVAL_MIN, cache_time_max);
        self.due = due.topics;
        self.due_cached_until = Some(now + cache_time);
        self.earliest_read = Some(now + READ_INTERVAL_MIN);
        self.next_read =
            due.next.map(|due_in| now + (due_in + ROUNDING_MARGIN).max(READ_INTERVAL_MIN));
    }

    /// Records the result of a claim.
    pub fn record_claim(&mut self, claim_request: &ClaimRequest, claimed: &Claimed, now: Instant) {
        let Claimed { claims, more: may_find_more } = claimed;
        // If the claim found fewer messages than it asked for, a topic is empty, so the cached due
        // topics are stale. With a shared limit they are always read again, because a stale list
        // would make this relay ask for a share of that limit which other relays need.
        if claims.len() < total_slots(claim_request.lanes.iter()) || claim_request.has_shared_limit
        {
            self.due_cached_until = None;
        }

        // A claim that skips messages with an expired lease and finds too few may have left such
        // messages behind, so the next one is careful. Only topics without ordering or per-key
        // limits count for that, because the others usually return fewer than requested.
        let unkeyed_found = claims.iter().filter(|(claim, _)| claim.order == Order::None).count();
        let unkeyed_requested =
            total_slots(claim_request.lanes.iter().filter(|lane| lane.order == Order::None));
        let found_too_few = claims.is_empty() || unkeyed_found < unkeyed_requested;
        if claim_request.skips_expired_leases && found_too_few {
            self.prefetch_until = None;
        }
        // If a careful claim finds no such message, claims may prefetch for one poll interval.
        if claim_request.mode == ClaimMode::Careful {
            let has_expired_lease = claims.iter().any(|(claim, _)| claim.lapses > 0);
            self.prefetch_until =
                if has_expired_lease { None } else { Some(now + self.poll_interval) };
        }

        let is_empty = claims.is_empty() && !may_find_more;
        // An empty claim that has skipped messages doesn't show that nothing can start.
        self.found_nothing = is_empty && !claim_request.skips_expired_leases;
        if !is_empty {
            self.has_claimed = true;
            self.idle_since_read = false;
        }
    }

    /// Returns whether the loop exits if the next read finds nothing. That read must then be a full
    /// scan, which misses nothing.
    pub fn may_end(&self) -> bool {
        self.until == Until::NothingIsDue && self.idle_since_read
    }

    /// Records a failed statement.
    pub fn record_failure(&mut self) {
        self.found_nothing = false;
        self.due_cached_until = None;
        self.awaited_plugins.clear();
    }

    /// Records what has ended a wait.
    pub fn record_wakeup(&mut self, by: Woken) {
        self.may_be_next_to_claim = !self.awaited_plugins.is_empty();
        match by {
            // On a wait list, keep the cached topics until they expire. Busy producers would
            // otherwise keep this outbox reading, and other outboxes overtake it while it reads.
            Woken::Work if self.may_be_next_to_claim => {
                self.found_nothing = false;
                self.next_read = self.due_cached_until;
            }
            Woken::Room => self.found_nothing = false,
            Woken::Work => {
                self.found_nothing = false;
                self.due_cached_until = None;
            }
            // Don't read immediately, since hundreds of results can arrive per second.
            Woken::Retry => {
                self.next_read = self.earliest_read;
                self.idle_since_read = false;
            }
        }
    }

    fn start_read(&mut self, state: &RelayState) -> Step {
        self.found_nothing = false;
        self.idle_since_read = state.is_idle();
        Step::ReadDue
    }

    /// Returns the next claim, or `None` if nothing due can start.
    ///
    /// A message whose lease has expired may be what kills relays. If it were prefetched with
    /// hundreds of others, they would all lose their leases too. So it is only taken by an
    /// occasional careful claim, which is limited to each plugin's concurrency.
    fn claim_request(
        &mut self,
        state: &RelayState,
        reserve: impl Fn(&[DueTopic], ClaimMode) -> ClaimPlan,
    ) -> Option<ClaimRequest> {
        let mode = match self.prefetch_until {
            Some(until) if state.now < until => ClaimMode::Prefetch,
            _ => ClaimMode::Careful,
        };
        let plan = reserve(&self.due, mode);
        self.claim_again_at = plan.claim_again_at.map(Into::into);
        self.waits_for_shared_limit = plan.waits_for_shared_limit;
        self.awaited_plugins = plan.awaited_plugins;
        let skips_expired_leases = plan.prefetches && mode == ClaimMode::Prefetch;
        let lease_expiries_max = if skips_expired_leases { 0 } else { state.lease_expiries_max };
        let ClaimPlan { reservations, has_shared_limit, .. } = plan;
        let already_claimed = 0;
        let lanes = Vec::from_iter(reservations.iter().flat_map(|reservation| {
            reservation.lanes(&reservation.topics, reservation.slots, already_claimed)
        }));
        if lanes.is_empty() {
            return None;
        }
        Some(ClaimRequest {
            lanes,
            reservations,
            lease_expiries_max,
            has_shared_limit,
            mode,
            skips_expired_leases,
        })
    }

    /// Returns the longest time to wait for a notification before the next step.
    fn wait_max(&self, state: &RelayState) -> Duration {
        // A due topic without a plugin keeps the outbox polling, because the store can't tell when
        // one is loaded.
        let needs_polling = !self.store_reports_work || !self.due.is_empty();
        let interval = if needs_polling {
            self.poll_interval
        } else {
            IDLE_POLL_INTERVAL.max(self.poll_interval)
        };
        // Jitter of ±25% keeps relays that started together from polling in lockstep.
        let mut wait = interval.mul_f64(0.75 + 0.5 * state.jitter.share());
        // If the outbox joined a wait list and its claim then found nothing, its turn may have come
        // while it was still claiming. So it must soon look again by itself.
        let may_have_missed_wakeup = self.found_nothing && !self.awaited_plugins.is_empty();
        if state.has_queued || may_have_missed_wakeup {
            wait = wait.min(READ_INTERVAL_MIN);
        }
        for deadline in [self.next_read, self.claim_again_at].into_iter().flatten() {
            wait = wait.min(deadline.saturating_duration_since(state.now));
        }
        wait
    }

    /// The step of `run --once` when nothing can be claimed. It exits if nothing is in flight and
    /// nothing waits for a limit. It reads once more first, because a result written since the last
    /// read may have unblocked another message.
    fn end_or_wait(&mut self, state: &RelayState) -> Step {
        let wait_for_work = || Step::Wait(WaitFor::Work(self.wait_max(state)));
        if !state.is_idle() {
            return if state.has_messages { wait_for_work() } else { Step::Wait(WaitFor::Results) };
        }
        if !self.awaited_plugins.is_empty() || self.waits_for_shared_limit {
            return wait_for_work();
        }
        if !self.idle_since_read {
            return self.start_read(state);
        }
        if self.claim_again_at.is_some() { wait_for_work() } else { Step::End }
    }
}

impl RelayState {
    fn is_idle(&self) -> bool {
        !self.has_messages && self.all_is_written
    }
}

fn total_slots<'a>(lanes: impl Iterator<Item = &'a Lane>) -> usize {
    lanes.map(|lane| lane.slots as usize).sum()
}

#[cfg(test)]
mod tests {
    use outboxd_core::Claim;

    use super::*;
    use crate::delivery::fakes::claim;

    const POLL: Duration = Duration::from_secs(1);
    const MS: Duration = Duration::from_millis(1);

    /// An idle relay.
    fn idle(now: Instant) -> RelayState {
        RelayState {
            now,
            has_messages: false,
            has_queued: false,
            buffer_free: 100,
            all_is_written: true,
            lease_expiries_max: 2,
            jitter: Jitter::new(0.5),
        }
    }

    /// A relay with calls in flight.
    fn busy(now: Instant) -> RelayState {
        RelayState { has_messages: true, ..idle(now) }
    }

    /// The plugin has 16 slots. It prefetches 100 messages once it is busy, and is full once some
    /// are queued.
    fn step(planner: &mut Planner, state: &RelayState) -> Step {
        planner.step(state, |due, mode| {
            let slots = if state.has_messages && mode == ClaimMode::Prefetch { 100 } else { 16 };
            let reservation = |due: &DueTopic| Reservation {
                topics: vec![(due.topic.as_str().into(), Order::None)],
                slots,
                ..Reservation::default()
            };
            ClaimPlan {
                reservations: due.iter().filter(|_| !state.has_queued).map(reservation).collect(),
                prefetches: state.has_messages,
                ..ClaimPlan::default()
            }
        })
    }

    /// Returns a planner that has just read these due topics. Another topic will be due in
    /// `due_in`.
    fn having_read(
        until: Until,
        topics: &[&str],
        due_in: Option<Duration>,
        now: Instant,
    ) -> Planner {
        let mut planner = Planner::new(until, POLL);
        assert_eq!(step(&mut planner, &idle(now)), Step::ReadDue);
        let topics = topics
            .iter()
            .map(|topic| DueTopic { topic: (*topic).into(), oldest_due: Duration::ZERO });
        planner.record_due(Due { topics: topics.collect(), next: due_in }, now, now);
        planner
    }

    /// Takes the next step, which must be a claim, and records that it found these messages.
    fn claim_finding(
        planner: &mut Planner,
        state: &RelayState,
        claims: Vec<Claim>,
        more: bool,
    ) -> ClaimRequest {
        let Step::Claim(claim_request) = step(planner, state) else { panic!("it claims nothing") };
        let claims = claims.into_iter().map(|claim| (claim, Default::default())).collect();
        planner.record_claim(&claim_request, &Claimed { claims, more }, state.now);
        claim_request
    }

    fn wait(time: Duration) -> Step {
        Step::Wait(WaitFor::Work(time))
    }

    #[test]
    fn a_relay_waits_until_the_next_topic_is_due_but_reads_at_most_fifty_times_a_second() {
        let now = Instant::now();
        for (what, due_in, expected) in [
            ("nothing will be due", None, POLL),
            ("a retry is due soon", Some(50 * MS), 51 * MS),
            ("retries are due all the time", Some(MS), READ_INTERVAL_MIN),
            ("a retry is due after the poll", Some(POLL * 2), POLL),
        ] {
            let mut planner = having_read(Until::Stopped, &[], due_in, now);

            assert_eq!(step(&mut planner, &idle(now)), wait(expected), "{what}");
        }
    }

    #[test]
    fn the_due_topics_are_read_soon_after_any_wakeup() {
        let now = Instant::now();
        for (what, by, after, expected) in [
            ("a publish", Woken::Work, MS, Step::ReadDue),
            ("a call ended", Woken::Room, MS, wait(POLL)),
            ("a call ended later", Woken::Room, READ_INTERVAL_MIN, Step::ReadDue),
            ("a retry was written", Woken::Retry, MS, wait(READ_INTERVAL_MIN - MS)),
            ("a retry was written later", Woken::Retry, READ_INTERVAL_MIN, Step::ReadDue),
        ] {
            let mut planner = having_read(Until::Stopped, &[], None, now);
            assert_eq!(step(&mut planner, &idle(now)), wait(POLL));

            planner.record_wakeup(by);

            assert_eq!(step(&mut planner, &idle(now + after)), expected, "{what}");
        }
    }

    #[test]
    fn the_due_topics_are_reused_until_a_claim_finds_too_few_messages() {
        let now = Instant::now();
        let full = || vec![claim("shop.a", 0); 16];
        for (what, claims, more, expected) in [
            ("a short claim", vec![claim("shop.a", 0)], false, Step::ReadDue),
            ("an empty claim", vec![], false, wait(POLL)),
            ("an empty claim that held messages for their key", vec![], true, Step::ReadDue),
        ] {
            let mut planner = having_read(Until::Stopped, &["shop.a"], None, now);
            claim_finding(&mut planner, &idle(now), full(), false);

            claim_finding(&mut planner, &idle(now), claims, more);

            assert_eq!(step(&mut planner, &idle(now)), expected, "{what}");
        }
    }

    #[test]
    fn the_due_topics_are_cached_for_ten_times_as_long_as_their_read_took() {
        let now = Instant::now();
        for (took, after, is_read_again) in
            [(MS, 19u32, false), (MS, 20, true), (5 * MS, 49, false), (5 * MS, 50, true)]
        {
            let mut planner = Planner::new(Until::Stopped, POLL);
            planner.record_due(Due::default(), now, now + took);

            let step = step(&mut planner, &idle(now + took + after * MS));

            assert_eq!(step == Step::ReadDue, is_read_again, "{after} ms after a read of {took:?}");
        }
    }

    #[test]
    fn a_busy_relay_waits_for_buffer_space_or_a_slot() {
        let now = Instant::now();
        for (what, relay_state, expected) in [
            (
                "the result buffer is full",
                RelayState { buffer_free: 0, ..idle(now) },
                Step::Wait(WaitFor::Buffer),
            ),
            (
                "prefetched messages are queued",
                RelayState { has_queued: true, ..busy(now) },
                wait(READ_INTERVAL_MIN),
            ),
        ] {
            let mut planner = having_read(Until::Stopped, &["shop.a"], None, now);

            assert_eq!(step(&mut planner, &relay_state), expected, "{what}");
        }
    }

    #[test]
    fn messages_that_lost_a_lease_are_claimed_carefully_and_never_prefetched() {
        let now = Instant::now();
        let fast_relay = busy(now);
        let many = |lapses| vec![claim("shop.a", lapses); 16];
        let mut planner = having_read(Until::Stopped, &["shop.a"], None, now);

        let first = claim_finding(&mut planner, &fast_relay, many(1), false);
        assert_eq!(
            (first.lanes[0].slots, first.lease_expiries_max),
            (16, 2),
            "careful, since nothing is known"
        );

        let second = claim_finding(&mut planner, &fast_relay, many(0), false);
        assert_eq!(
            (second.lanes[0].slots, second.lease_expiries_max),
            (16, 2),
            "careful, since one had lost a lease"
        );

        let third = claim_finding(&mut planner, &fast_relay, vec![], false);
        assert_eq!(
            (third.lanes[0].slots, third.lease_expiries_max),
            (100, 0),
            "prefetching, without those that lost a lease"
        );
        assert_eq!(step(&mut planner, &fast_relay), Step::ReadDue, "those may be due");
        planner.record_due(Due { topics: planner.due.clone(), next: None }, now, now);

        let last = claim_finding(&mut planner, &fast_relay, vec![], false);
        assert_eq!((last.lanes[0].slots, last.lease_expiries_max), (16, 2), "careful again");
    }

    #[test]
    fn run_once_ends_when_nothing_is_in_flight_or_due() {
        let now = Instant::now();
        let unwritten = || RelayState { all_is_written: false, ..idle(now) };
        let mut planner = having_read(Until::NothingIsDue, &["shop.a"], Some(50 * MS), now);
        claim_finding(&mut planner, &idle(now), vec![claim("shop.a", 0)], false);
        assert_eq!(step(&mut planner, &busy(now)), Step::ReadDue);
        planner.record_due(Due { topics: vec![], next: Some(50 * MS) }, now, now);

        assert_eq!(step(&mut planner, &busy(now)), wait(51 * MS), "a call is in flight");
        assert_eq!(
            step(&mut planner, &unwritten()),
            Step::Wait(WaitFor::Results),
            "its result is not written"
        );
        assert_eq!(
            step(&mut planner, &idle(now)),
            Step::ReadDue,
            "its result may have unblocked another message"
        );
        planner.record_due(Due::default(), now, now);
        assert_eq!(step(&mut planner, &idle(now)), Step::End);
        assert!(planner.has_claimed);
    }
}
