//! The adaptive limit on the calls in flight at one destination.
//!
//! - **Latency** is reconsidered after each *round* of one success per slot. The limit doubles while calls stay as fast, and
//!   halves when they don't.
//! - **A timeout** lowers it to two until the target's queue has drained, and then to what the target finished in time.
//! - **A refusal** caps it for a few seconds, if the target accepts lower loads.

use std::time::{Duration, Instant};

use super::{CONCURRENCY_MAX, CONCURRENCY_START, CallEnd, Headroom, Restraint};

/// One call for retries, and one for first attempts.
const CALLS_MIN: usize = 2;
/// A shorter round would measure noise.
const ROUND_MIN: Duration = Duration::from_millis(150);
/// Calls that take this many times as long as at the start are queued somewhere. If a target queues the
/// calls that a doubling has added, half of all take twice as long, and their geometric mean rises by the root of 2.
const SLOWED: f64 = 1.4;
/// If the target queued all calls, they must still end within this share of their timeout.
const TIMEOUT_SHARE: f64 = 0.68;
/// After a timeout, calls that take at most this many times as long as at first show that the target has room.
const UNQUEUED: f64 = 1.1;
/// After this many times a timeout, a limit that it has lowered grows again, however long calls take.
const TIMEOUT_OUTDATED: u32 = 20;
/// What latency or refusals showed this long ago may no longer hold.
const OUTDATED: Duration = Duration::from_secs(10);
/// A cap rises by one call in this time.
const RISE_EVERY: Duration = Duration::from_millis(250);
/// Calls that start together arrive in any order, so one refusal at a usual load doesn't disprove a cap.
const DOUBTS_MAX: u8 = 3;

#[derive(Clone, Debug)]
pub struct Limit {
    /// The limit without a cap.
    level: usize,
    restraint: Restraint,
    running: usize,
    successes: usize,
    last_end: Instant,
    round_start: Instant,
    round: Round,
    /// The typical duration of a call that isn't queued. Seconds.
    base: f64,
    timeout: Option<Timeout>,
    /// When the newest call started that succeeded promptly.
    prompt_start: Instant,
    /// The calls in flight at a refusal, and its time.
    cap: Option<(usize, Instant)>,
    /// How many calls the target usually works on.
    usual_load: f64,
    /// By how many the refusals at that load outnumber the others.
    doubts: u8,
    no_cap_until: Instant,
}

/// A call that counts until it is passed to [`Limit::end`] or [`Limit::leave`].
#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub started: Instant,
    /// The calls in flight at its start, including itself.
    load: usize,
    successes_before: usize,
}

/// Only calls that started in a round count for it.
#[derive(Clone, Debug, Default)]
struct Round {
    successes: usize,
    failures: usize,
    /// The most calls in flight.
    peak: usize,
    /// The durations of the successes: the longest, and the sum of their logarithms. Seconds.
    slowest: f64,
    logarithms: f64,
    has_crash_suspect: bool,
}

/// The last timeout that showed an overload.
#[derive(Clone, Copy, Debug)]
struct Timeout {
    /// When it happened, or when the draining ended. Calls that started earlier met the same overload.
    at: Instant,
    took: Duration,
    /// No later call has succeeded, so the target may still be working on the requests that timed out.
    is_draining: bool,
    /// The typical duration of a call in the first round after that. Seconds.
    first_typical: Option<f64>,
}

impl Round {
    /// Returns the geometric mean of the durations, which ignores the few calls that take very long.
    fn typical(&self) -> f64 {
        (self.logarithms / self.successes as f64).exp()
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
            base: f64::INFINITY,
            timeout: None,
            prompt_start: now,
            cap: None,
            usual_load: 0.0,
            doubts: 0,
            no_cap_until: now,
        }
    }

    /// Returns the most calls in flight, and the reason.
    pub fn get(&self, now: Instant) -> (usize, Restraint) {
        if self.timeout.is_some_and(|timeout| timeout.is_draining) {
            return (CALLS_MIN, Restraint::Failures);
        }
        let is_outdated = self.level > CONCURRENCY_START && self.idle_for(now) >= OUTDATED;
        let level = if is_outdated { (CONCURRENCY_START, Restraint::Demand) } else { (self.level, self.restraint) };
        let risen = |(cap, since): (usize, Instant)| cap + (now - since).div_duration_f64(RISE_EVERY) as usize;
        self.cap.map(risen).filter(|cap| *cap < level.0).map_or(level, |cap| (cap, Restraint::Refusals))
    }

    pub fn running(&self) -> usize {
        self.running
    }

    pub fn idle_for(&self, now: Instant) -> Duration {
        if self.running == 0 { now - self.last_end } else { Duration::ZERO }
    }

    /// A crash suspect stops the growth, since more calls beside it would share its fate.
    pub fn start(&mut self, is_crash_suspect: bool, now: Instant) -> Call {
        if self.idle_for(now) >= OUTDATED {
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

    pub fn end(&mut self, call: Call, end: CallEnd, headroom: Headroom, now: Instant) {
        let load = self.running;
        self.leave(now);
        match end {
            CallEnd::Success => self.succeeded(call, headroom.deadline, now),
            CallEnd::Refused => self.refused(load.max(call.load), now),
            CallEnd::TimedOut => self.timed_out(call, now),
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
            round.slowest = round.slowest.max(seconds);
            round.logarithms += seconds.ln();
        } else {
            round.failures += 1;
        }
        let is_complete = round.successes >= self.level || round.failures >= 4 * self.level;
        if is_complete && now >= self.round_start + ROUND_MIN {
            self.end_round(headroom, now);
        }
    }

    fn succeeded(&mut self, call: Call, deadline: Duration, now: Instant) {
        self.successes += 1;
        // As many calls succeed during one call as the target works on at a time.
        let load = (self.successes - call.successes_before) as f64;
        self.usual_load += (load - self.usual_load) / 8.0;
        if now - call.started < deadline / 3 {
            self.prompt_start = self.prompt_start.max(call.started);
        }
        if let Some(timeout) = self.timeout.as_mut().filter(|timeout| timeout.is_draining && call.started >= timeout.at)
        {
            timeout.is_draining = false;
            timeout.at = now;
            self.set_level(self.level, self.restraint, now);
        }
    }

    fn refused(&mut self, load: usize, now: Instant) {
        if now < self.no_cap_until {
            return;
        }
        let usual = (self.usual_load.round() as usize).max(CALLS_MIN);
        self.doubts = if load <= usual { self.doubts + 1 } else { self.doubts.saturating_sub(1) };
        self.cap = Some((self.running.max(usual), now));
        if self.doubts >= DOUBTS_MAX {
            self.doubts = 0;
            self.cap = None;
            self.no_cap_until = now + OUTDATED;
        }
    }

    fn timed_out(&mut self, call: Call, now: Instant) {
        let is_known = self.timeout.is_some_and(|timeout| timeout.is_draining || call.started < timeout.at);
        // In a queue, no later call would have passed it.
        let hung_alone = self.prompt_start > call.started || self.running < CALLS_MIN;
        if is_known || hung_alone {
            return;
        }
        let level = match self.successes - call.successes_before {
            0 => self.level / 2,
            finished => self.level.min((TIMEOUT_SHARE * finished as f64) as usize),
        };
        self.timeout = Some(Timeout { at: now, took: now - call.started, is_draining: true, first_typical: None });
        self.set_level(level.max(CALLS_MIN), Restraint::Failures, now);
    }

    fn end_round(&mut self, headroom: Headroom, now: Instant) {
        let bounds = [
            (headroom.slots.clamp(CONCURRENCY_START, CONCURRENCY_MAX), Restraint::Maximum),
            (headroom.instances.max(CONCURRENCY_START), Restraint::Memory),
            self.wanted(),
            (self.in_time(headroom.deadline, now), Restraint::Latency),
        ];
        let (level, restraint) = bounds.into_iter().min_by_key(|(level, _)| *level).unwrap_or(bounds[0]);
        if let Some(timeout) = self.timeout.as_mut().filter(|_| self.round.successes > 0) {
            timeout.first_typical.get_or_insert(self.round.typical());
        }
        self.set_level(level.max(self.level.min(CONCURRENCY_START)), restraint, now);
    }

    fn wanted(&mut self) -> (usize, Restraint) {
        let round = &self.round;
        if round.failures > round.successes {
            return (self.level / 2, Restraint::Failures);
        }
        let typical = round.typical();
        // One round of unusually fast calls proves little.
        self.base = if self.level <= CONCURRENCY_START { typical } else { typical.clamp(0.9 * self.base, self.base) };
        if typical > SLOWED * self.base {
            (self.level / 2, Restraint::Latency)
        } else if round.has_crash_suspect {
            (self.level, Restraint::Failures)
        } else {
            (CONCURRENCY_START.max(2 * round.peak.min(self.level)), Restraint::Demand)
        }
    }

    /// Returns how many calls would end in time if the target queued them.
    fn in_time(&self, deadline: Duration, now: Instant) -> usize {
        let round = &self.round;
        // The first calls of a round find a shorter queue than the last, but a single slow call says little.
        let seconds = round.slowest.min(1.5 * round.typical());
        let calls = |timeout: Duration| {
            (round.peak.min(self.level) as f64 * TIMEOUT_SHARE * timeout.as_secs_f64() / seconds) as usize
        };
        let recent = self.timeout.filter(|timeout| now < timeout.at + TIMEOUT_OUTDATED * timeout.took);
        let is_unqueued =
            |timeout: Timeout| timeout.first_typical.is_some_and(|first| round.typical() <= UNQUEUED * first);
        // Calls that take most of their timeout even when they are alone would otherwise keep a lowered limit forever.
        let step = if recent.is_none_or(is_unqueued) { 1 + self.level / 4 } else { 0 };
        calls(recent.map_or(deadline, |timeout| timeout.took)).max(CONCURRENCY_START.min(self.level + step))
    }

    fn set_level(&mut self, level: usize, restraint: Restraint, now: Instant) {
        self.level = level;
        self.restraint = restraint;
        self.round_start = now;
        self.round = Round::default();
    }
}
