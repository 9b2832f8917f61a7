//! Logs rows that the database rejects, with a rate limit.

use std::fmt::Display;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::warn;

use crate::OutboxError;
use crate::delivery::Claimed;

/// The minimum interval between log lines. Otherwise a table that rejects every result would flood
/// the log.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Logs a rejection and what was done about it, at most once a minute.
#[derive(Default)]
pub(crate) struct RefusalLog {
    logged_at: Mutex<Option<Instant>>,
}

impl RefusalLog {
    pub(crate) fn log(&self, action: &str, error: &dyn Display) {
        if self.should_log(Instant::now()) {
            warn!("{action}: {error}");
        }
    }

    /// Logs and ignores a rejection that a claim by key couldn't work around. Other topics can
    /// still be claimed.
    pub(crate) fn ignore_refusal(
        &self,
        claimed: Result<Claimed, OutboxError>,
    ) -> Result<Claimed, OutboxError> {
        match claimed {
            Err(error) if error.is_refused() => {
                self.log(
                    "the database rejects holding or releasing messages for their keys",
                    &error,
                );
                Ok(Claimed::default())
            }
            claimed => claimed,
        }
    }

    fn should_log(&self, now: Instant) -> bool {
        let mut logged_at = self.logged_at.lock();
        let should_log = logged_at
            .is_none_or(|logged_at| now.saturating_duration_since(logged_at) >= LOG_INTERVAL);
        if should_log {
            *logged_at = Some(now);
        }
        should_log
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_logged_at_most_once_a_minute() {
        let refusals = RefusalLog::default();
        let start = Instant::now();

        assert!(refusals.should_log(start));
        assert!(!refusals.should_log(start + LOG_INTERVAL / 2));
        assert!(refusals.should_log(start + LOG_INTERVAL));
    }
}
