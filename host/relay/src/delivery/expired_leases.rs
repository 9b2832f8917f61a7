//! Decides when claims leave out the messages whose lease has expired. It does no I/O.
//!
//! An expired lease normally means that a relay has crashed. But leases also expire while the
//! database is unavailable or a row is locked. A relay may then still have the message's result,
//! and claiming the message before that is saved would send it again.

use std::time::Duration;

use tokio::time::Instant;

/// The longest that such messages are left out while the database works.
const SKIP_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct ExpiredLeases {
    unavailable_since: Option<Instant>,
    /// Until then, other relays may still be saving what they have kept through an outage.
    recovery_ends: Option<Instant>,
    /// While results wait for locked rows, when to look for a crashed relay's messages anyway.
    next_search: Option<Instant>,
}

impl ExpiredLeases {
    pub fn are_skipped(&self, now: Instant) -> bool {
        self.unavailable_since.is_some() || self.skipped_until(now).is_some()
    }

    /// Returns when the skipping ends, if the database is available.
    pub fn skipped_until(&self, now: Instant) -> Option<Instant> {
        self.recovery_ends.max(self.next_search).filter(|until| now < *until)
    }

    pub fn record_unavailable(&mut self, now: Instant) {
        self.unavailable_since.get_or_insert(now);
    }

    /// Ends an outage. The recovery lasts as long as it did, so a single error delays nothing much.
    pub fn record_available(&mut self, now: Instant) {
        if let Some(since) = self.unavailable_since.take() {
            self.recovery_ends = self.recovery_ends.max(Some(now + (now - since).min(SKIP_MAX)));
        }
    }

    pub fn set_has_locked_results(&mut self, has_any: bool, now: Instant) {
        self.next_search = has_any.then(|| self.next_search.unwrap_or(now + SKIP_MAX));
    }

    /// Records a claim that could take expired leases, and found none.
    pub fn record_none_found(&mut self) {
        self.next_search = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn they_are_skipped_during_an_outage_and_for_a_limited_time_after_it() {
        for (outage, recovery) in [(SECOND, SECOND), (600 * SECOND, SKIP_MAX)] {
            let mut expired = ExpiredLeases::default();
            let start = Instant::now();
            let end = start + outage;

            expired.record_unavailable(start);
            assert!(expired.are_skipped(end));
            expired.record_available(end);

            assert_eq!(expired.skipped_until(end), Some(end + recovery));
            assert!(!expired.are_skipped(end + recovery));
        }
    }

    #[test]
    fn a_locked_row_delays_the_messages_of_a_crashed_relay_but_does_not_stop_them() {
        let mut expired = ExpiredLeases::default();
        let start = Instant::now();
        let later = start + SKIP_MAX;

        expired.set_has_locked_results(true, start);
        assert!(expired.are_skipped(start));
        expired.set_has_locked_results(true, later);
        assert!(!expired.are_skipped(later));
        expired.record_none_found();
        expired.set_has_locked_results(true, later);
        assert!(expired.are_skipped(later));
        expired.set_has_locked_results(false, later);
        assert!(!expired.are_skipped(later));
    }
}
