//! Computes the delay after a rejected login. Servers lock an account, or ban an address, after
//! about ten rejected logins, and the ban continues even after the password is corrected.

use std::time::Duration;

use tokio::time::Instant;

const DELAY_MIN: Duration = Duration::from_secs(1);
const FACTOR: u32 = 5;
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(15 * 60);

/// The backoff state of one secret. Reset it to the default when the secret changes or is accepted.
#[derive(Debug, Default)]
pub struct LoginBackoff {
    rejections: u32,
    until: Option<Instant>,
}

impl LoginBackoff {
    /// Records a rejection, and returns the earliest time for the next login.
    pub fn note(&mut self, now: Instant) -> Instant {
        self.record_with_max(DELAY_MAX, now)
    }

    pub(crate) fn record_with_max(&mut self, delay_max: Duration, now: Instant) -> Instant {
        // Logins that were in flight together count once.
        if let Some(until) = self.until.filter(|until| now < *until) {
            return until;
        }
        let delay = DELAY_MIN.saturating_mul(FACTOR.saturating_pow(self.rejections)).min(delay_max);
        self.rejections = self.rejections.saturating_add(1);
        *self.until.insert(now + delay)
    }

    /// Whether a login may be tried at `now`.
    pub fn allows(&self, now: Instant) -> bool {
        self.until.is_none_or(|until| now >= until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_to_a_quarter_of_an_hour_and_concurrent_rejections_count_once() {
        let mut backoff = LoginBackoff::default();
        let mut now = Instant::now();

        for seconds in [1, 5, 25, 125, 625].into_iter().chain([900; 40]) {
            let until = now + Duration::from_secs(seconds);
            assert_eq!([backoff.note(now), backoff.note(now)], [until; 2]);
            assert!(!backoff.allows(now) && backoff.allows(until));
            now = until;
        }
    }
}
