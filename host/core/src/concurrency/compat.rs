//! An earlier algorithm for automatic concurrency. It is released API, and stays for the programs
//! that use it. A relay uses [`super::Limit`] and [`crate::pacing`] instead.
//!
//! Calls are measured in *windows*. After each window, the *level* doubles if its slots were in use
//! and successful calls didn't slow down. The *limit* is what callers must keep to. It equals the
//! level, except that refusals and timeouts take slots off it, and successes restore them.

use std::time::{Duration, Instant};

use super::{CONCURRENCY_MAX, CONCURRENCY_START, CallEnd, Headroom, Restraint};

/// A window lasts for at least this many calls and this long, and for at least twice the typical
/// duration of a call.
const WINDOW_CALLS_MIN: u32 = 64;
const WINDOW_DURATION_MIN: Duration = Duration::from_millis(250);
/// The level halves if less than this share of its slots was in use.
const UTILIZATION_LOW: f64 = 0.25;
/// The level may double if at least this share of its slots was in use.
const UTILIZATION_HIGH: f64 = 0.6;
/// If calls take this many times as long as at the lowest level, they are being queued somewhere.
const QUEUED_LATENCY_FACTOR: f64 = 1.5;
/// This many successes restore one slot that a refusal or timeout has taken.
const SUCCESSES_PER_SLOT: f64 = 7.0;
/// If this many calls are refused although each ran alone, load is not the cause. The limit then
/// returns to the level, and refusals are ignored for a while.
const LONE_REFUSALS_MAX: u32 = 3;
const REFUSALS_IGNORED_FOR: Duration = Duration::from_secs(30);
/// A call that fails after this long has probably waited for a proxy's timeout.
const SLOW_FAILURE: Duration = Duration::from_secs(2);
/// Measurements may no longer be true after this long.
const STALE_AFTER: Duration = Duration::from_secs(10);
/// A failed retry says more about its message than about the load. It only lowers the limit if this
/// many retries have started without a first attempt between them.
const RETRIES_IN_A_ROW_MIN: u32 = 4;

/// A call in flight.
#[derive(Clone, Copy, Debug)]
pub struct Started {
    pub at: Instant,
    is_retry: bool,
    /// The limit allowed only one call when this one started.
    is_alone: bool,
}

/// One plugin's concurrency on one relay.
#[derive(Clone, Debug)]
pub struct Concurrency {
    level: usize,
    /// The level minus the slots that refusals and timeouts have taken.
    limit: f64,
    /// Why the level is not higher.
    restraint: Restraint,
    /// Why the limit is below the level, if it is.
    lowered_by: Restraint,
    running: usize,
    /// The time up to which `window.busy_seconds` has been added up.
    counted_at: Instant,
    level_changed_at: Instant,
    retries_in_a_row: u32,
    ignores_refusals_until: Instant,
    lone_refusals: u32,
    /// The typical duration of a successful call at the lowest level.
    baseline_seconds: f64,
    /// The typical duration of a successful call in the last window.
    typical_seconds: f64,
    window: Window,
}

#[derive(Clone, Debug)]
struct Window {
    opened_at: Instant,
    /// The time that calls were in flight, summed over all calls.
    busy_seconds: f64,
    ended: u32,
    successes: u32,
    /// The sum of the logarithms of the successful calls' durations. It gives their geometric mean,
    /// which ignores the few that take very long.
    log_seconds_sum: f64,
    has_crash_suspect: bool,
}

impl Window {
    fn new(opened_at: Instant) -> Window {
        Window {
            opened_at,
            busy_seconds: 0.0,
            ended: 0,
            successes: 0,
            log_seconds_sum: 0.0,
            has_crash_suspect: false,
        }
    }
}

impl Concurrency {
    pub fn new(now: Instant) -> Concurrency {
        Concurrency {
            level: CONCURRENCY_START,
            limit: CONCURRENCY_START as f64,
            restraint: Restraint::Demand,
            lowered_by: Restraint::Refusals,
            running: 0,
            counted_at: now,
            level_changed_at: now,
            retries_in_a_row: 0,
            ignores_refusals_until: now,
            lone_refusals: 0,
            baseline_seconds: f64::INFINITY,
            typical_seconds: 0.0,
            window: Window::new(now),
        }
    }

    /// Returns how many calls may run. A plugin that has been idle starts again at the lowest
    /// level.
    pub fn limit(&mut self, now: Instant) -> usize {
        let has_been_idle = self.running == 0 && now >= self.counted_at + STALE_AFTER;
        if has_been_idle {
            self.set_level(CONCURRENCY_START, now);
            self.limit = CONCURRENCY_START as f64;
            self.restraint = Restraint::Demand;
            self.window = Window::new(now);
            self.counted_at = now;
        }
        self.limit as usize
    }

    pub fn running(&self) -> usize {
        self.running
    }

    /// Returns the reason why the limit is not higher.
    pub fn restraint(&self) -> Restraint {
        let has_lost_a_slot = self.limit + 1.0 <= self.level as f64;
        if has_lost_a_slot { self.lowered_by } else { self.restraint }
    }

    /// Counts a call that starts. `has_lost_lease` marks a message that may have crashed a relay.
    /// The level doesn't grow in a window with one, since another crash would also end all other
    /// calls.
    pub fn start(&mut self, now: Instant, is_retry: bool, has_lost_lease: bool) -> Started {
        self.add_busy_time(now);
        self.running += 1;
        self.window.has_crash_suspect |= has_lost_lease;
        self.retries_in_a_row = if is_retry { self.retries_in_a_row.saturating_add(1) } else { 0 };
        Started { at: now, is_retry, is_alone: self.limit < 2.0 }
    }

    /// Counts the end of a call, and returns whether it is time for [`Concurrency::adjust`].
    pub fn end(&mut self, now: Instant, call: Started, end: CallEnd) -> bool {
        self.add_busy_time(now);
        self.running -= 1;
        self.update_limit(now, call, end);
        // A call that started at another level says nothing about this one.
        if call.at >= self.level_changed_at {
            self.window.ended += 1;
            if end == CallEnd::Success {
                self.window.successes += 1;
                // The minimum keeps the logarithm finite.
                self.window.log_seconds_sum += (now - call.at).as_secs_f64().max(1e-6).ln();
            }
        }
        let lasted = now - self.window.opened_at;
        self.window.ended >= WINDOW_CALLS_MIN
            && lasted >= WINDOW_DURATION_MIN
            && lasted.as_secs_f64() >= 2.0 * self.typical_seconds
    }

    /// Chooses the level for the next calls.
    pub fn adjust(&mut self, now: Instant, headroom: Headroom) {
        // Two calls that end at once on different threads may both ask for this. The second then
        // finds a new window, which has nothing to measure yet.
        if self.window.ended < WINDOW_CALLS_MIN {
            return;
        }
        let window = std::mem::replace(&mut self.window, Window::new(now));
        let (wanted, restraint) = self.wanted_level(&window, now, headroom.deadline);
        let bounds = [
            (wanted, restraint),
            (headroom.slots.min(CONCURRENCY_MAX), Restraint::Maximum),
            (headroom.instances, Restraint::Memory),
        ];
        let (level, restraint) =
            bounds.into_iter().min_by_key(|(level, _)| *level).unwrap_or(bounds[0]);
        self.restraint = restraint;
        self.set_level(level.max(CONCURRENCY_START), now);
    }

    /// Returns the level that the window's measurements suggest, and updates the baseline.
    fn wanted_level(
        &mut self,
        window: &Window,
        now: Instant,
        deadline: Duration,
    ) -> (usize, Restraint) {
        let level = self.level;
        if window.successes == 0 {
            return (CONCURRENCY_START, Restraint::Failures);
        }
        self.typical_seconds = (window.log_seconds_sum / f64::from(window.successes)).exp();
        self.update_baseline(now);
        let average_running = window.busy_seconds / (now - window.opened_at).as_secs_f64();
        let utilization = average_running / level as f64;
        if self.typical_seconds > QUEUED_LATENCY_FACTOR * self.baseline_seconds {
            // Lower the level by the factor by which calls have slowed down.
            (
                (level as f64 * self.baseline_seconds / self.typical_seconds) as usize,
                Restraint::Latency,
            )
        } else if utilization < UTILIZATION_LOW {
            (level / 2, Restraint::Demand)
        } else if utilization < UTILIZATION_HIGH {
            (level, Restraint::Demand)
        } else if window.has_crash_suspect {
            (level, Restraint::Failures)
        } else if self.typical_seconds >= deadline.as_secs_f64() / 4.0 {
            // Calls already take a quarter of their deadline, so more of them might time out.
            (level, Restraint::Latency)
        } else {
            (2 * level, Restraint::Demand)
        }
    }

    fn update_baseline(&mut self, now: Instant) {
        // At the lowest level, a faster window replaces the baseline. Once the level has stayed
        // there for a while, a slower one does too.
        if self.level == CONCURRENCY_START
            && (self.typical_seconds < self.baseline_seconds
                || now >= self.level_changed_at + STALE_AFTER)
        {
            self.baseline_seconds = self.typical_seconds;
        }
        // The target may have been slow at the start, so the baseline can fall at any level. It
        // falls by at most a fifth per window, because one window of fast calls proves little.
        let lowered_baseline = self.typical_seconds.max(0.8 * self.baseline_seconds);
        self.baseline_seconds = self.baseline_seconds.min(lowered_baseline);
    }

    /// Raises the limit after a success, and lowers it after a refusal or a timeout.
    fn update_limit(&mut self, now: Instant, call: Started, end: CallEnd) {
        let reflects_load = !call.is_retry || self.retries_in_a_row >= RETRIES_IN_A_ROW_MIN;
        match end {
            CallEnd::Success => {
                self.limit = (self.limit + 1.0 / SUCCESSES_PER_SLOT).min(self.level as f64)
            }
            CallEnd::TimedOut if reflects_load && self.limit > CONCURRENCY_START as f64 => {
                self.limit = (self.limit - 1.0).max(CONCURRENCY_START as f64);
                self.lowered_by = Restraint::Failures;
            }
            CallEnd::Refused if reflects_load && now >= self.ignores_refusals_until => {
                self.limit = (self.limit - 1.0).max(1.0);
                self.lowered_by = Restraint::Refusals;
                if call.is_alone {
                    self.lone_refusals += 1;
                }
            }
            _ => {}
        }
        // Restore the limit if even lone calls are refused, or if a call hung in the only slot.
        // Hanging calls would otherwise block every other message, again and again.
        let has_hung =
            end == CallEnd::TimedOut || (end == CallEnd::Other && now >= call.at + SLOW_FAILURE);
        if self.lone_refusals >= LONE_REFUSALS_MAX || (call.is_alone && has_hung) {
            self.limit = self.level as f64;
            self.ignores_refusals_until = now + REFUSALS_IGNORED_FOR;
        }
        let calls_run_alone = self.limit < 2.0;
        if !calls_run_alone {
            self.lone_refusals = 0;
        }
    }

    /// Sets the level. The limit gains the slots that are added, and never exceeds the level.
    fn set_level(&mut self, level: usize, now: Instant) {
        if level != self.level {
            let added = level.saturating_sub(self.level);
            self.limit = (self.limit + added as f64).min(level as f64);
            self.level = level;
            self.level_changed_at = now;
        }
    }

    fn add_busy_time(&mut self, now: Instant) {
        self.window.busy_seconds +=
            self.running as f64 * now.saturating_duration_since(self.counted_at).as_secs_f64();
        self.counted_at = now;
    }
}
