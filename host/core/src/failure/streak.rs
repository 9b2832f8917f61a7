//! Counts failures since the last success.

use std::time::{Duration, Instant};

/// A streak of more failures than this is long.
const LONG_STREAK_FAILURES: u32 = 20;

/// Failures in a row, without a success in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Streak {
    since: Instant,
    pub failures: u32,
    /// How many of the failures were a message's first. Only these suggest that all messages fail,
    /// because one bad message can fail again and again.
    pub messages: u32,
}

impl Streak {
    /// Returns the streak `before` with one more failure, or starts a new streak if it is `None`.
    pub fn after(before: Option<Streak>, is_new_message: bool, now: Instant) -> Streak {
        let Streak { since, failures, messages } =
            before.unwrap_or(Streak { since: now, failures: 0, messages: 0 });
        Streak {
            since,
            failures: failures.saturating_add(1),
            messages: messages.saturating_add(is_new_message.into()),
        }
    }

    /// Returns whether there were more failures than a few bad messages would explain.
    pub fn is_long(self) -> bool {
        self.failures > LONG_STREAK_FAILURES
    }

    /// Returns the time since the first failure.
    pub fn lasted(self, now: Instant) -> Duration {
        now.saturating_duration_since(self.since)
    }
}
