//! Doubles a plugin's slots while its calls stay as fast, and halves them when they don't.
//!
//! The slots are reconsidered after each *round*: one success per slot, or one timeout. Only calls that started in the round
//! count, so a few that hang among many fast ones change nothing. Refusals are left to pacing, unless most calls get one.

use std::time::{Duration, Instant};

use super::{CONCURRENCY_MAX, CONCURRENCY_START, CallEnd, Headroom, Restraint};

/// A shorter round would measure noise.
const ROUND_MIN: Duration = Duration::from_millis(150);
/// Calls that take this many times as long as with the fewest slots are queued somewhere. If a target queues the
/// calls that a doubling has added, half of all take twice as long, and their geometric mean rises by the root of 2.
const SLOWED: f64 = 1.4;
/// If the target queued the additional calls, they must still end within this share of the deadline on average.
const DEADLINE_SHARE: f64 = 0.68;
/// A plugin that has been idle for this long starts again with the fewest slots.
const OUTDATED: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct AutomaticSlots {
    pub limit: usize,
    pub restraint: Restraint,
    /// The typical duration of a call that isn't queued. Seconds.
    base: f64,
    /// The slots of the round before, whose calls may still have been queued during this one.
    previous_limit: usize,
    last_end: Instant,
    round_start: Instant,
    round: Round,
}

#[derive(Clone, Debug, Default)]
struct Round {
    ended: usize,
    successes: usize,
    refusals: usize,
    /// The most calls in flight.
    peak: usize,
    /// The durations of the successes together. Seconds.
    seconds: f64,
    /// The sum of their logarithms. A geometric mean ignores the few that take very long.
    logarithms: f64,
    has_timeout: bool,
    has_crash_suspect: bool,
}

impl AutomaticSlots {
    pub fn new(now: Instant) -> AutomaticSlots {
        AutomaticSlots {
            limit: CONCURRENCY_START,
            restraint: Restraint::Demand,
            base: f64::INFINITY,
            previous_limit: CONCURRENCY_START,
            last_end: now,
            round_start: now,
            round: Round::default(),
        }
    }

    /// Notes that no call is running.
    pub fn idle(&mut self, now: Instant) {
        if now >= self.last_end + OUTDATED {
            *self = AutomaticSlots::new(now);
        }
    }

    /// Notes a message that may have crashed a relay. More calls beside it would share its fate.
    pub fn saw_crash_suspect(&mut self) {
        self.round.has_crash_suspect = true;
    }

    /// Counts the end of one of `running` calls, and returns whether it is time for [`AutomaticSlots::adjust`].
    pub fn end(&mut self, started: Instant, end: CallEnd, running: usize, now: Instant) -> bool {
        self.last_end = now;
        let round = &mut self.round;
        round.peak = round.peak.max(running);
        if started < self.round_start {
            return false;
        }
        round.ended += 1;
        match end {
            CallEnd::Success => {
                let seconds = (now - started).as_secs_f64().max(1e-6);
                round.successes += 1;
                round.seconds += seconds;
                round.logarithms += seconds.ln();
            }
            CallEnd::Refused => round.refusals += 1,
            CallEnd::TimedOut => round.has_timeout = true,
            CallEnd::Other => {}
        }
        let all_fail = round.successes == 0 && round.ended - round.refusals >= 4 * self.limit;
        (round.successes >= self.limit || round.has_timeout || all_fail) && now >= self.round_start + ROUND_MIN
    }

    /// Ends the round, and chooses the slots for the next one.
    pub fn adjust(&mut self, headroom: Headroom, now: Instant) {
        let round = std::mem::take(&mut self.round);
        let mean = round.seconds / round.successes.max(1) as f64;
        let in_time = self.limit as f64 * DEADLINE_SHARE * headroom.deadline.as_secs_f64() / mean;
        let bounds = [
            (headroom.slots.min(CONCURRENCY_MAX), Restraint::Maximum),
            (headroom.instances, Restraint::Memory),
            self.wanted(&round),
            (in_time as usize, Restraint::Latency),
        ];
        let (limit, restraint) = bounds.into_iter().min_by_key(|(limit, _)| *limit).unwrap_or(bounds[0]);
        self.previous_limit = std::mem::replace(&mut self.limit, limit.max(CONCURRENCY_START));
        self.restraint = restraint;
        self.round_start = now;
    }

    fn wanted(&mut self, round: &Round) -> (usize, Restraint) {
        if round.has_timeout || round.successes == 0 {
            return (self.limit / 2, Restraint::Failures);
        }
        let typical = (round.logarithms / round.successes as f64).exp();
        // One round of unusually fast calls proves little.
        self.base = if self.limit.max(self.previous_limit) == CONCURRENCY_START {
            typical
        } else {
            typical.clamp(0.9 * self.base, self.base)
        };
        if typical > SLOWED * self.base {
            (self.limit / 2, Restraint::Latency)
        } else if round.refusals > round.successes {
            (self.limit / 2, Restraint::Refusals)
        } else if round.has_crash_suspect {
            (self.limit, Restraint::Failures)
        } else {
            (2 * round.peak.min(self.limit), Restraint::Demand)
        }
    }
}
