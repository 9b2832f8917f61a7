//! The limits of a batch, and the search for the message that makes one fail.
//!
//! A failed batch that had no effect is halved within the same attempt. That search gives up after three costly failures in
//! a row. One that may have had an effect uses an attempt, and its messages get smaller batches from then on.

use std::collections::VecDeque;
use std::time::Duration;

/// The most messages in one batch.
pub const BATCH_COUNT_MAX: usize = 1000;

/// The search ends after this many messages have failed alone without a success in between. The plugin or its target
/// is then the likelier cause, and isolating every message would take twice as many calls as there are messages.
const FAILED_ALONE_MAX: usize = 3;

/// A batch shrinks by about this factor from one attempt to the next.
const SHRINK: usize = 8;

/// A manifest's `[batch]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchLimits {
    /// The most messages in one call.
    pub count: usize,
    /// The most bytes of payloads, keys and headers in one call. A larger message is delivered alone.
    pub bytes: usize,
    /// How long a batch waits for more messages.
    pub wait: Duration,
}

impl BatchLimits {
    /// Returns how many messages of this size fit into one call.
    pub fn fitting(&self, message_bytes: usize) -> usize {
        (self.bytes / message_bytes.max(1)).min(self.count).max(1)
    }

    /// Returns the most messages in a batch with this attempt. A final one runs alone, unless it is also the first.
    /// `batch_max` is what a failed batch has left for its messages.
    #[doc(hidden)]
    pub fn count_for(&self, attempt: crate::Attempt, max_attempts: u32, batch_max: Option<usize>) -> usize {
        let in_time =
            if attempt.0 <= 1 { usize::MAX } else { SHRINK.saturating_pow(max_attempts.saturating_sub(attempt.0)) };
        self.count.min(in_time).min(batch_max.unwrap_or(usize::MAX))
    }

    /// Returns the size of the batches that follow a failed one. Powers of two let the messages of several meet.
    #[doc(hidden)]
    pub fn after_failure_of(count: usize) -> usize {
        count.div_ceil(SHRINK).next_power_of_two()
    }
}

/// The parts of a batch that still need a call. A part that fails as a whole is halved, until its bad message is alone.
#[derive(Debug)]
pub struct Bisection<T> {
    /// Smallest first.
    parts: VecDeque<Vec<T>>,
    failed_alone: usize,
    /// Bad messages are often neighbours, so the search continues far from one that it has found.
    takes_largest: bool,
}

impl<T> Bisection<T> {
    pub fn new(batch: Vec<T>) -> Self {
        Bisection { parts: VecDeque::from([batch]), failed_alone: 0, takes_largest: false }
    }

    /// Returns the messages of the next call, or `None` if the search is over.
    pub fn next_part(&mut self) -> Option<Vec<T>> {
        match std::mem::take(&mut self.takes_largest) {
            _ if self.failed_alone >= FAILED_ALONE_MAX => None,
            true => self.parts.pop_back(),
            false => self.parts.pop_front(),
        }
    }

    /// Schedules each half of these messages for a call of its own.
    pub fn split(&mut self, mut first: Vec<T>) {
        let second = first.split_off(first.len() / 2);
        for half in [second, first].into_iter().filter(|half| !half.is_empty()) {
            self.parts.push_front(half);
        }
    }

    /// Records a call that delivered at least one message.
    pub fn succeeded(&mut self) {
        self.failed_alone = 0;
    }

    /// Records a call with one message that failed in a way that would have split a larger one.
    pub fn failed_alone(&mut self) {
        self.failed_alone += 1;
        self.takes_largest = true;
    }

    /// Returns the messages that the search gave up on.
    pub fn abandoned(self) -> impl Iterator<Item = T> {
        self.parts.into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default)]
    struct Searched {
        calls: usize,
        delivered: Vec<usize>,
        isolated: Vec<usize>,
        abandoned: Vec<usize>,
    }

    fn search(count: usize, is_bad: impl Fn(usize) -> bool) -> Searched {
        let (mut bisection, mut searched) = (Bisection::new((0..count).collect()), Searched::default());
        while let Some(part) = bisection.next_part() {
            searched.calls += 1;
            if !part.iter().copied().any(&is_bad) {
                bisection.succeeded();
                searched.delivered.extend(part);
            } else if part.len() == 1 {
                bisection.failed_alone();
                searched.isolated.extend(part);
            } else {
                bisection.split(part);
            }
        }
        Searched { abandoned: bisection.abandoned().collect(), ..searched }
    }

    #[test]
    fn one_bad_message_is_isolated_in_two_calls_per_halving() {
        for bad in 0..500 {
            let searched = search(500, |message| message == bad);

            assert_eq!((searched.isolated, searched.delivered.len()), (vec![bad], 499));
            assert!(searched.calls <= 1 + 2 * 9, "{}", searched.calls);
        }
    }

    #[test]
    fn a_run_of_bad_messages_at_the_start_does_not_hide_the_good_ones() {
        let searched = search(100, |message| message < 10);

        assert!(searched.delivered.len() >= 75, "{searched:?}");
    }

    #[test]
    fn a_plugin_that_fails_on_everything_ends_the_search_early() {
        let searched = search(1000, |_| true);

        assert_eq!((searched.isolated.len(), searched.abandoned.len()), (3, 997));
        assert!(searched.calls <= 3 * 10, "{}", searched.calls);
    }

    #[test]
    fn every_message_ends_in_exactly_one_place() {
        for bad in 0..1 << 9 {
            let searched = search(9, |message| bad & (1 << message) != 0);

            let mut all = [searched.delivered, searched.isolated, searched.abandoned].concat();
            all.sort_unstable();
            assert_eq!(all, Vec::from_iter(0..9));
        }
    }

    #[test]
    fn a_call_takes_at_least_one_message_and_at_most_its_count() {
        let limits = BatchLimits { count: 100, bytes: 1000, wait: Duration::ZERO };

        assert_eq!([0, 5, 50, 5000].map(|bytes| limits.fitting(bytes)), [100, 100, 20, 1]);
    }
}
