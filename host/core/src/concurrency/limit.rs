//! The adaptive limit on the number of concurrent calls to one destination.
//!
//! The limit is normally equal to the *level*, which starts at 16. It reacts to three signals:
//!
//! - **Latency.** A *round* ends after about one successful call per slot. The level then doubles
//!   if the slots were in use and calls were as fast as before. It halves if calls got slower.
//! - **A timeout** suggests that requests are queued at the target. The limit drops to two until
//!   that queue has drained. The level is then set from how many calls the target finished in time.
//! - **A refusal**, such as a 429, puts a temporary *cap* on the limit, which rises again over a
//!   few seconds. If the target also refuses calls at its usual load, a cap doesn't help, and is
//!   removed.

use std::time::{Duration, Instant};

use super::{CONCURRENCY_MAX, CONCURRENCY_START, CallEnd, Headroom, Restraint};

/// The lowest limit. It leaves one call for retries, and one for first attempts.
const CALLS_MIN: usize = 2;
/// The shortest round. A shorter one would only measure noise.
const ROUND_MIN: Duration = Duration::from_millis(150);
/// If calls take this many times as long as the baseline, they are being queued somewhere.
///
/// The value is about the square root of 2. If a target queues the calls that a doubling has added,
/// half of all calls take twice as long, so their geometric mean rises by that factor.
const QUEUED_LATENCY_FACTOR: f64 = 1.4;
/// The level is kept so low that calls would end within this share of their timeout, even if the
/// target queued all of them.
const TIMEOUT_SHARE: f64 = 0.68;
/// After a timeout, the target has room for more calls if they take at most this many times as long
/// as in the first round after its queue drained.
const UNQUEUED_LATENCY_FACTOR: f64 = 1.1;
/// A timeout is forgotten after this multiple of its duration. A level that it has lowered then
/// grows again, however long calls take.
const TIMEOUT_STALE_FACTOR: u32 = 20;
/// What was learned from latency or refusals may no longer be true after this long.
const STALE_AFTER: Duration = Duration::from_secs(10);
/// A cap rises by one call at this interval.
const CAP_RISES_EVERY: Duration = Duration::from_millis(250);
/// The cap is removed after this many refusals at the usual load. One is not enough evidence,
/// because calls that start together arrive in any order.
const USUAL_LOAD_REFUSALS_MAX: u8 = 3;

/// The concurrency limit of one destination, and the measurements that it is based on.
#[derive(Clone, Debug)]
pub struct Limit {
    /// The limit without a cap.
    level: usize,
    /// Why the level is not higher.
    restraint: Restraint,
    running: usize,
    /// The number of successful calls so far.
    successes: usize,
    last_end: Instant,
    round_start: Instant,
    round: Round,
    /// The typical duration of a call that isn't queued.
    baseline_seconds: f64,
    timeout: Option<Timeout>,
    /// The latest start of a call that succeeded within a third of its deadline.
    latest_fast_call_start: Instant,
    /// The cap that the last refusal has set, and the time of that refusal.
    cap: Option<(usize, Instant)>,
    /// A moving average of how many calls the target works on at a time.
    usual_load: f64,
    /// Rises with each refusal at or below the usual load, and falls with each one above it.
    usual_load_refusals: u8,
    /// Refusals are ignored until this time, because a cap didn't help.
    no_cap_until: Instant,
}

/// A call in flight. It is counted until [`Limit::end`] or [`Limit::leave`] is called for it.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub started: Instant,
    /// The calls in flight at its start, including itself.
    load: usize,
    /// [`Limit::successes`] at the call's start.
    successes_before: usize,
}

/// The measurements of the current round. Only the results of calls that started in it count.
#[derive(Clone, Debug, Default)]
struct Round {
    successes: usize,
    failures: usize,
    /// The most calls in flight.
    peak: usize,
    /// The duration of the slowest successful call.
    slowest_seconds: f64,
    /// The sum of the logarithms of the successful calls' durations.
    log_seconds_sum: f64,
    has_crash_suspect: bool,
}

/// The last timeout that showed an overload.
#[derive(Clone, Copy, Debug)]
struct Timeout {
    /// When the timeout happened, or later when the draining ended. If a call that started before
    /// this times out too, it is due to the same overload.
    at: Instant,
    took: Duration,
    /// No later call has succeeded, so the target may still be working on the requests that timed out.
    is_draining: bool,
    /// The typical duration of a call in the first round after the draining.
    first_typical_seconds: Option<f64>,
}

impl Round {
    /// Returns the geometric mean of the durations, which ignores the few calls that take very long.
    fn typical_seconds(&self) -> f64 {
        (self.log_seconds_sum / self.successes as f64).exp()
    }
}

impl Limit {
    pub fn new(now: Instant) -> Limit {
        Limit {
            level: CONCURRENCY_START,
            restraint: Restraint::Demand,
            running: 0,
            successes: 0,
            last_end: now,
            round_start: now,
            round: Round::default(),
            baseline_seconds: f64::INFINITY,
            timeout: None,
            latest_fast_call_start: now,
            cap: None,
            usual_load: 0.0,
            usual_load_refusals: 0,
            no_cap_until: now,
        }
    }

    /// Returns the current limit, and the reason why it is not higher.
    pub fn get(&self, now: Instant) -> (usize, Restraint) {
        if self.timeout.is_some_and(|timeout| timeout.is_draining) {
            return (CALLS_MIN, Restraint::Failures);
        }
        let is_stale = self.level > CONCURRENCY_START && self.idle_for(now) >= STALE_AFTER;
        let level = if is_stale { (CONCURRENCY_START, Restraint::Demand) } else { (self.level, self.restraint) };
        let current_cap =
            |(cap, since): (usize, Instant)| cap + (now - since).div_duration_f64(CAP_RISES_EVERY) as usize;
        self.cap.map(current_cap).filter(|cap| *cap < level.0).map_or(level, |cap| (cap, Restraint::Refusals))
    }

    pub fn running(&self) -> usize {
        self.running
    }

    pub fn idle_for(&self, now: Instant) -> Duration {
        if self.running == 0 { now - self.last_end } else { Duration::ZERO }
    }

    /// Counts a call that starts. A *crash suspect* is a message that may have crashed a relay. The
    /// level doesn't grow in a round with one, since another crash would also end all other calls.
    pub fn start(&mut self, is_crash_suspect: bool, now: Instant) -> Call {
        if self.idle_for(now) >= STALE_AFTER {
            self.set_level(self.level.min(CONCURRENCY_START), Restraint::Demand, now);
        }
        self.running += 1;
        self.round.peak = self.round.peak.max(self.running);
        self.round.has_crash_suspect |= is_crash_suspect;
        Call { started: now, load: self.running, successes_before: self.successes }
    }

    /// Stops counting a call that says nothing about the load.
    pub fn leave(&mut self, now: Instant) {
        self.running -= 1;
        self.last_end = now;
    }

    /// Records how a call ended, and adjusts the level if that completes the round.
    pub fn end(&mut self, call: Call, end: CallEnd, headroom: Headroom, now: Instant) {
        let load = self.running;
        self.leave(now);
        match end {
            CallEnd::Success => self.record_success(call, headroom.deadline, now),
            CallEnd::Refused => self.record_refusal(load.max(call.load), now),
            CallEnd::TimedOut => self.record_timeout(call, now),
            CallEnd::Other => {}
        }
        let round = &mut self.round;
        round.peak = round.peak.max(load);
        if call.started < self.round_start {
            return;
        }
        if end == CallEnd::Success {
            let seconds = (now - call.started).as_secs_f64().max(1e-6);
            round.successes += 1;
            round.slowest_seconds = round.slowest_seconds.max(seconds);
            round.log_seconds_sum += seconds.ln();
        } else {
            round.failures += 1;
        }
        let is_complete = round.successes >= self.level || round.failures >= 4 * self.level;
        if is_complete && now >= self.round_start + ROUND_MIN {
            self.end_round(headroom, now);
        }
    }

    fn record_success(&mut self, call: Call, deadline: Duration, now: Instant) {
        self.successes += 1;
        // The number of calls that succeed during one call estimates how many the target works on
        // at a time.
        let load = (self.successes - call.successes_before) as f64;
        self.usual_load += (load - self.usual_load) / 8.0;
        if now - call.started < deadline / 3 {
            self.latest_fast_call_start = self.latest_fast_call_start.max(call.started);
        }
        // A call that started after the timeout has succeeded, so the target's queue has drained.
        // Setting the same level starts a new round.
        if let Some(timeout) = self.timeout.as_mut().filter(|timeout| timeout.is_draining && call.started >= timeout.at)
        {
            timeout.is_draining = false;
            timeout.at = now;
            self.set_level(self.level, self.restraint, now);
        }
    }

    fn record_refusal(&mut self, load: usize, now: Instant) {
        if now < self.no_cap_until {
            return;
        }
        let usual = (self.usual_load.round() as usize).max(CALLS_MIN);
        self.usual_load_refusals =
            if load <= usual { self.usual_load_refusals + 1 } else { self.usual_load_refusals.saturating_sub(1) };
        self.cap = Some((self.running.max(usual), now));
        if self.usual_load_refusals >= USUAL_LOAD_REFUSALS_MAX {
            self.usual_load_refusals = 0;
            self.cap = None;
            self.no_cap_until = now + STALE_AFTER;
        }
    }

    fn record_timeout(&mut self, call: Call, now: Instant) {
        let is_same_overload = self.timeout.is_some_and(|timeout| timeout.is_draining || call.started < timeout.at);
        // A call that hung by itself says nothing about the load. It was not stuck in a queue if a
        // later call has succeeded quickly, or if hardly any others are running.
        let hung_alone = self.latest_fast_call_start > call.started || self.running < CALLS_MIN;
        if is_same_overload || hung_alone {
            return;
        }
        // The calls that succeeded while this one ran show how many the target can finish within a
        // timeout.
        let level = match self.successes - call.successes_before {
            0 => self.level / 2,
            finished => self.level.min((TIMEOUT_SHARE * finished as f64) as usize),
        };
        self.timeout =
            Some(Timeout { at: now, took: now - call.started, is_draining: true, first_typical_seconds: None });
        self.set_level(level.max(CALLS_MIN), Restraint::Failures, now);
    }

    /// Sets the level to the lowest of its bounds.
    fn end_round(&mut self, headroom: Headroom, now: Instant) {
        let bounds = [
            (headroom.slots.clamp(CONCURRENCY_START, CONCURRENCY_MAX), Restraint::Maximum),
            (headroom.instances.max(CONCURRENCY_START), Restraint::Memory),
            self.wanted_level(),
            (self.level_within_timeout(headroom.deadline, now), Restraint::Latency),
        ];
        let (level, restraint) = bounds.into_iter().min_by_key(|(level, _)| *level).unwrap_or(bounds[0]);
        if let Some(timeout) = self.timeout.as_mut().filter(|_| self.round.successes > 0) {
            timeout.first_typical_seconds.get_or_insert(self.round.typical_seconds());
        }
        // A round never lowers the level below the initial one. Only a timeout does.
        self.set_level(level.max(self.level.min(CONCURRENCY_START)), restraint, now);
    }

    /// Returns the level that the round's failures, latency and demand suggest, and updates the
    /// baseline.
    fn wanted_level(&mut self) -> (usize, Restraint) {
        let round = &self.round;
        if round.failures > round.successes {
            return (self.level / 2, Restraint::Failures);
        }
        let typical_seconds = round.typical_seconds();
        // Above the initial level, the baseline can only fall, and by at most a tenth per round.
        // One round of unusually fast calls proves little.
        self.baseline_seconds = if self.level <= CONCURRENCY_START {
            typical_seconds
        } else {
            typical_seconds.clamp(0.9 * self.baseline_seconds, self.baseline_seconds)
        };
        if typical_seconds > QUEUED_LATENCY_FACTOR * self.baseline_seconds {
            (self.level / 2, Restraint::Latency)
        } else if round.has_crash_suspect {
            (self.level, Restraint::Failures)
        } else {
            (CONCURRENCY_START.max(2 * round.peak.min(self.level)), Restraint::Demand)
        }
    }

    /// Returns how many concurrent calls would still end in time if the target queued them. The
    /// time allowed is the duration of a recent timeout, or else the deadline.
    fn level_within_timeout(&self, deadline: Duration, now: Instant) -> usize {
        let round = &self.round;
        // Use the slowest call, because the first calls of a round find a shorter queue than the
        // last. Cap it, because a single slow call says little.
        let seconds = round.slowest_seconds.min(1.5 * round.typical_seconds());
        let calls_within = |timeout: Duration| {
            (round.peak.min(self.level) as f64 * TIMEOUT_SHARE * timeout.as_secs_f64() / seconds) as usize
        };
        let recent_timeout = self.timeout.filter(|timeout| now < timeout.at + TIMEOUT_STALE_FACTOR * timeout.took);
        let is_unqueued = |timeout: Timeout| {
            timeout
                .first_typical_seconds
                .is_some_and(|first| round.typical_seconds() <= UNQUEUED_LATENCY_FACTOR * first)
        };
        // Let a lowered level grow back to the initial one in steps. Otherwise it would stay low
        // forever if calls take most of their timeout even without a queue.
        let growth = if recent_timeout.is_none_or(is_unqueued) { 1 + self.level / 4 } else { 0 };
        calls_within(recent_timeout.map_or(deadline, |timeout| timeout.took))
            .max(CONCURRENCY_START.min(self.level + growth))
    }

    /// Sets the level, and starts a new round.
    fn set_level(&mut self, level: usize, restraint: Restraint, now: Instant) {
        self.level = level;
        self.restraint = restraint;
        self.round_start = now;
        self.round = Round::default();
    }
}
