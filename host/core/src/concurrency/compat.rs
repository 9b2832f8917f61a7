//! The released controller, for programs that use it. A relay uses [`super::Limit`] and pacing instead.
//!
//! The *level* doubles while its slots are in use and successful calls don't slow down. A *brake* below it follows the
//! target's refusals.

use std::time::{Duration, Instant};

use super::{CONCURRENCY_MAX, CONCURRENCY_START, CallEnd, Headroom, Restraint};

/// The level is reconsidered after this many calls and this long, or two calls' time if that is more.
const WINDOW: (u32, Duration) = (64, Duration::from_millis(250));
/// Calls that take this many times as long as at the lowest level are queued somewhere.
const SLOWED: f64 = 1.5;
/// This many successes return a slot that a refusal has taken.
const SUCCESSES_PER_SLOT: f64 = 7.0;
/// If this many calls are refused although each ran alone, load is not the cause, and the brake is released for a while.
const RELEASE: (u32, Duration) = (3, Duration::from_secs(30));
/// A call that fails after this long has probably waited for a proxy's timeout.
const SLOW_FAILURE: Duration = Duration::from_secs(2);
/// What was measured this long ago may no longer hold.
const OUTDATED: Duration = Duration::from_secs(10);
/// Retries say more about their messages than about the load, unless this many have started without a first attempt between them.
const ONLY_RETRIES: u32 = 4;

/// A call in flight.
#[derive(Clone, Copy, Debug)]
pub struct Started {
    pub at: Instant,
    is_retry: bool,
    is_alone: bool,
}

/// One plugin's concurrency on one relay.
#[derive(Clone, Debug)]
pub struct Concurrency {
    level: usize,
    /// The level, less what the brake takes.
    limit: f64,
    restraint: Restraint,
    braked_by: Restraint,
    running: usize,
    /// When `running` or the level last changed.
    counted_at: Instant,
    changed_at: Instant,
    retries_in_a_row: u32,
    released_until: Instant,
    lone_refusals: u32,
    /// The duration of a successful call at the lowest level, and in the last window. Seconds.
    base: f64,
    typical: f64,
    window: Window,
}

#[derive(Clone, Debug)]
struct Window {
    opened_at: Instant,
    /// The time of all calls in flight together. Seconds.
    busy: f64,
    ended: u32,
    successes: u32,
    /// The sum of the logarithms of their durations. A geometric mean ignores the few that take very long.
    logarithms: f64,
    has_suspect: bool,
}

impl Window {
    fn new(opened_at: Instant) -> Window {
        Window { opened_at, busy: 0.0, ended: 0, successes: 0, logarithms: 0.0, has_suspect: false }
    }
}

impl Concurrency {
    pub fn new(now: Instant) -> Concurrency {
        Concurrency {
            level: CONCURRENCY_START,
            limit: CONCURRENCY_START as f64,
            restraint: Restraint::Demand,
            braked_by: Restraint::Refusals,
            running: 0,
            counted_at: now,
            changed_at: now,
            retries_in_a_row: 0,
            released_until: now,
            lone_refusals: 0,
            base: f64::INFINITY,
            typical: 0.0,
            window: Window::new(now),
        }
    }

    /// Returns how many calls may run. A plugin that has been idle starts again at the lowest level.
    pub fn limit(&mut self, now: Instant) -> usize {
        if self.running == 0 && now >= self.counted_at + OUTDATED {
            self.set_level(CONCURRENCY_START, now);
            self.limit = CONCURRENCY_START as f64;
            (self.restraint, self.window, self.counted_at) = (Restraint::Demand, Window::new(now), now);
        }
        self.limit as usize
    }

    pub fn running(&self) -> usize {
        self.running
    }

    pub fn restraint(&self) -> Restraint {
        if self.limit + 1.0 <= self.level as f64 { self.braked_by } else { self.restraint }
    }

    /// `has_lost_lease` marks a message that may have crashed a relay. More calls beside it would share its fate.
    pub fn start(&mut self, now: Instant, is_retry: bool, has_lost_lease: bool) -> Started {
        self.count(now);
        self.running += 1;
        self.window.has_suspect |= has_lost_lease;
        self.retries_in_a_row = if is_retry { self.retries_in_a_row.saturating_add(1) } else { 0 };
        Started { at: now, is_retry, is_alone: self.limit < 2.0 }
    }

    /// Counts the end of a call, and returns whether it is time for [`Concurrency::adjust`].
    pub fn end(&mut self, now: Instant, call: Started, end: CallEnd) -> bool {
        self.count(now);
        self.running -= 1;
        self.brake(now, call, end);
        if call.at >= self.changed_at {
            self.window.ended += 1;
            if end == CallEnd::Success {
                self.window.successes += 1;
                self.window.logarithms += (now - call.at).as_secs_f64().max(1e-6).ln();
            }
        }
        let lasted = now - self.window.opened_at;
        self.window.ended >= WINDOW.0 && lasted >= WINDOW.1 && lasted.as_secs_f64() >= 2.0 * self.typical
    }

    /// Chooses the level for the next calls.
    pub fn adjust(&mut self, now: Instant, headroom: Headroom) {
        // Two calls may have ended at once, on different threads.
        if self.window.ended < WINDOW.0 {
            return;
        }
        let window = std::mem::replace(&mut self.window, Window::new(now));
        let (wanted, restraint) = self.wanted(&window, now, headroom.deadline);
        let bounds = [
            (wanted, restraint),
            (headroom.slots.min(CONCURRENCY_MAX), Restraint::Maximum),
            (headroom.instances, Restraint::Memory),
        ];
        let (level, restraint) = bounds.into_iter().min_by_key(|(level, _)| *level).unwrap_or(bounds[0]);
        self.restraint = restraint;
        self.set_level(level.max(CONCURRENCY_START), now);
    }

    fn wanted(&mut self, window: &Window, now: Instant, deadline: Duration) -> (usize, Restraint) {
        let level = self.level;
        if window.successes == 0 {
            return (CONCURRENCY_START, Restraint::Failures);
        }
        self.typical = (window.logarithms / f64::from(window.successes)).exp();
        if level == CONCURRENCY_START && (self.typical < self.base || now >= self.changed_at + OUTDATED) {
            self.base = self.typical;
        }
        // The target may have been slow at the start. One window of quick calls proves little.
        self.base = self.base.min(self.typical.max(0.8 * self.base));
        let used = window.busy / (now - window.opened_at).as_secs_f64() / level as f64;
        match used {
            _ if self.typical > SLOWED * self.base => {
                ((level as f64 * self.base / self.typical) as usize, Restraint::Latency)
            }
            ..0.25 => (level / 2, Restraint::Demand),
            ..0.6 => (level, Restraint::Demand),
            _ if window.has_suspect => (level, Restraint::Failures),
            _ if self.typical >= deadline.as_secs_f64() / 4.0 => (level, Restraint::Latency),
            _ => (2 * level, Restraint::Demand),
        }
    }

    fn brake(&mut self, now: Instant, call: Started, end: CallEnd) {
        let counts = !call.is_retry || self.retries_in_a_row >= ONLY_RETRIES;
        match end {
            CallEnd::Success => self.limit = (self.limit + 1.0 / SUCCESSES_PER_SLOT).min(self.level as f64),
            CallEnd::TimedOut if counts && self.limit > CONCURRENCY_START as f64 => {
                (self.limit, self.braked_by) = ((self.limit - 1.0).max(CONCURRENCY_START as f64), Restraint::Failures);
            }
            CallEnd::Refused if counts && now >= self.released_until => {
                (self.limit, self.braked_by) = ((self.limit - 1.0).max(1.0), Restraint::Refusals);
                self.lone_refusals += u32::from(call.is_alone);
            }
            _ => {}
        }
        // A call that hangs in the only slot would otherwise hold back every other message, again and again.
        let has_hung = end == CallEnd::TimedOut || (end == CallEnd::Other && now >= call.at + SLOW_FAILURE);
        if self.lone_refusals >= RELEASE.0 || (call.is_alone && has_hung) {
            (self.limit, self.released_until) = (self.level as f64, now + RELEASE.1);
        }
        if self.limit >= 2.0 {
            self.lone_refusals = 0;
        }
    }

    fn set_level(&mut self, level: usize, now: Instant) {
        if level != self.level {
            self.limit = (self.limit + level.saturating_sub(self.level) as f64).min(level as f64);
            (self.level, self.changed_at) = (level, now);
        }
    }

    fn count(&mut self, now: Instant) {
        self.window.busy += self.running as f64 * now.saturating_duration_since(self.counted_at).as_secs_f64();
        self.counted_at = now;
    }
}
