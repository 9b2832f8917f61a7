//! The retries' share of a claim. Retries may all hang, and a new message must still find a free slot.

use std::ops::Range;
use std::time::{Duration, Instant};

use outboxd_core::failure::RetryShare;

/// Taking turns is fair enough for retries that are faster than this.
const SLOW_RETRY: Duration = Duration::from_millis(250);
/// Retries that never stop still get an odd slot in this part of each five minutes, or a busy key's would starve. Seconds.
const RETRIES_FAVORED: Range<u64> = 290..300;

/// Decides who gets a slot that can't be split, such as the only one of a plugin or a key.
pub(super) struct OddSlot {
    /// First attempts get as much time as the retries before them took.
    first_attempts_favored: Range<Instant>,
    claims: usize,
}

/// How many of a claim's messages may be retries.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ClaimShare {
    pub share: RetryShare,
    pub gets_odd_slot: bool,
    /// Whether a claim that expects no retries may ignore the share. If it finds some, only their share of them starts.
    pub is_optional: bool,
}

impl OddSlot {
    pub(super) fn new(now: Instant) -> OddSlot {
        OddSlot { first_attempts_favored: now..now, claims: 0 }
    }

    /// Divides a claim of `slots` messages. The plugin already has `messages`, of which `retries` are retries.
    pub(super) fn divide(&mut self, messages: usize, retries: usize, slots: usize, now: Instant) -> ClaimShare {
        let lasted = now.saturating_duration_since(self.first_attempts_favored.start).as_secs();
        let gets_odd_slot =
            now >= self.first_attempts_favored.end || RETRIES_FAVORED.contains(&(lasted % RETRIES_FAVORED.end));
        self.claims = self.claims.wrapping_add(1);
        let share = RetryShare::of(messages, retries, slots, if gets_odd_slot { self.claims } else { 0 });
        ClaimShare { share, gets_odd_slot, is_optional: retries == 0 && messages + slots >= 4 }
    }

    pub(super) fn retry_ended(&mut self, took: Duration, now: Instant) {
        if took >= SLOW_RETRY {
            let favored = &self.first_attempts_favored;
            let start = if favored.contains(&now) { favored.start } else { now };
            self.first_attempts_favored = start..favored.end.max(now + took);
        }
    }
}
