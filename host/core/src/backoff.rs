//! Computes the delay between a message's attempts.

use std::time::Duration;

use crate::Attempt;

/// Capped exponential backoff with full jitter: the wait after attempt n is drawn from
/// `[0, min(max, base · 2^(n-1))]` (Brooker, "Exponential Backoff and Jitter", AWS 2015).
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Backoff {
    /// Default 1 s.
    pub base: Duration,
    /// The longest delay, even if a plugin or a target asks for more. Default 1 h.
    pub max: Duration,
    /// The fraction of the delay that is random: 1.0 is full jitter, and 0.0 is none. Default 1.0.
    pub jitter: f64,
}

impl Default for Backoff {
    fn default() -> Self {
        Backoff { base: Duration::from_secs(1), max: Duration::from_secs(3600), jitter: 1.0 }
    }
}

/// A random number in `[0, 1]`. The caller supplies it, so that decisions stay deterministic.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Jitter(f64);

impl Jitter {
    /// Returns the number.
    pub fn share(self) -> f64 {
        self.0
    }

    /// Clamps the number to `[0, 1]`; NaN becomes 1.
    pub fn new(random: f64) -> Self {
        Jitter(if random.is_nan() { 1.0 } else { random.clamp(0.0, 1.0) })
    }
}

impl Backoff {
    /// Returns the delay after `attempt` failed. It never overflows and never exceeds `max`.
    pub fn delay(&self, attempt: Attempt, jitter: Jitter) -> Duration {
        // More than 31 doublings would overflow the shift below.
        let doublings = attempt.0.saturating_sub(1).min(31);
        let full = self.base.saturating_mul(1 << doublings).min(self.max);
        let random_fraction = self.jitter.clamp(0.0, 1.0);
        let taken_off = random_fraction * (1.0 - jitter.0);
        full.mul_f64(1.0 - taken_off).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_delay_never_exceeds_the_maximum(attempt: u32, random in 0.0..=1.0f64, base_ms in 0u64..u64::MAX / 2, max_ms in 0u64..1 << 40, jitter in 0.0..=1.0f64) {
            let backoff = Backoff { base: Duration::from_millis(base_ms), max: Duration::from_millis(max_ms), jitter };

            prop_assert!(backoff.delay(Attempt(attempt), Jitter::new(random)) <= backoff.max);
        }

        #[test]
        fn without_jitter_delays_never_shrink(attempt in 1u32..u32::MAX) {
            let backoff = Backoff { jitter: 0.0, ..Backoff::default() };

            prop_assert!(backoff.delay(Attempt(attempt), Jitter::new(0.3)) <= backoff.delay(Attempt(attempt + 1), Jitter::new(0.3)));
        }
    }

    #[test]
    fn a_huge_attempt_number_gets_the_maximum_delay() {
        let backoff = Backoff::default();

        assert_eq!(backoff.delay(Attempt(1 << 31), Jitter::new(1.0)), backoff.max);
        assert_eq!(backoff.delay(Attempt(u32::MAX), Jitter::new(1.0)), backoff.max);
    }

    #[test]
    fn the_first_delays_double_from_the_base() {
        let delays =
            [1, 2, 3, 4].map(|n| Backoff::default().delay(Attempt(n), Jitter::new(1.0)).as_secs());

        assert_eq!(delays, [1, 2, 4, 8]);
    }

    #[test]
    fn full_jitter_reaches_zero() {
        assert_eq!(Backoff::default().delay(Attempt(9), Jitter::new(0.0)), Duration::ZERO);
    }
}
