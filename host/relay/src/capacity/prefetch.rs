//! Measures a plugin's throughput to size its prefetch: it may queue as many messages as it finishes in 50 ms.
//!
//! Claims and settles then handle hundreds of messages, and calls continue during a claim. A prefetched message is
//! released without using an attempt if it waits more than a second for a slot, or the relay stops.

use std::time::{Duration, Instant};

/// How much work a plugin may prefetch. This is enough to hide a claim's latency, and small enough that a shutdown, a
/// crash or a hang affects few messages.
const AHEAD: Duration = Duration::from_millis(50);

/// The most messages that a relay may prefetch.
pub const AHEAD_MAX: usize = 2048;

/// The most bytes of payloads and headers that one plugin may prefetch, estimated from its largest recent message.
const AHEAD_BYTES_MAX: usize = 8 << 20;

/// A new plugin starts prefetching early once it has finished this many calls per worker. Otherwise a backlog would be
/// claimed in small batches for the first [`AHEAD`].
const FAST_START_CALLS: usize = 4;

/// A prefetch claims at least this many messages, or half of the plugin's queue size if that is less. A small claim
/// costs as much as a large one, and the queued messages keep the plugin busy meanwhile.
const CLAIM_MIN: usize = 512;

/// Counts the calls that a plugin finished since its throughput was last measured.
pub struct Prefetch {
    since: Instant,
    ended: usize,
    message_bytes_max: usize,
    ahead: usize,
    /// The measurement before `ahead`.
    previous: usize,
}

impl Prefetch {
    pub fn new(now: Instant) -> Self {
        Prefetch { since: now, ended: 0, message_bytes_max: 1, ahead: 0, previous: 0 }
    }

    pub fn claimed(&mut self, message_bytes: usize) {
        self.message_bytes_max = self.message_bytes_max.max(message_bytes);
    }

    /// Counts a finished call. Messages released without a call don't count.
    pub fn call_ended(&mut self) {
        self.ended += 1;
    }

    /// Returns how many calls it lately finished within [`AHEAD`], if that is more than chance. It hides a claim's latency
    /// when a shared limit keeps the plugin from filling its own slots.
    pub fn finished_per_claim(&self) -> usize {
        self.ahead.min(self.previous)
    }

    /// Returns how many messages may queue for `concurrency` workers. It is zero unless a worker finishes more than one
    /// call per [`AHEAD`], so slow calls that end together don't look fast.
    pub fn ahead(&mut self, concurrency: usize, now: Instant) -> usize {
        let elapsed = now - self.since;
        let is_fast_start = self.ahead == 0 && self.ended >= FAST_START_CALLS * concurrency && !elapsed.is_zero();
        if elapsed >= AHEAD || is_fast_start {
            let ended = self.ended as f64 * (AHEAD.as_secs_f64() / elapsed.as_secs_f64());
            self.previous = self.ahead;
            self.ahead = (ended as usize).min(AHEAD_MAX).min(AHEAD_BYTES_MAX / self.message_bytes_max);
            // The largest size decays with a half-life of about seven seconds, since another large payload may follow.
            let remembered = self.message_bytes_max - self.message_bytes_max.div_ceil(200);
            (self.since, self.ended, self.message_bytes_max) = (now, 0, remembered.max(1));
        }
        if self.ahead > concurrency { self.ahead } else { 0 }
    }
}

/// Returns the minimum size of a prefetch if `ahead` messages may queue.
pub fn claim_min(ahead: usize) -> usize {
    ahead.div_ceil(2).min(CLAIM_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// How many messages a new plugin with eight calls may have ahead when it has ended this many in this time.
    fn ahead(ended: usize, elapsed: Duration, message_bytes: usize) -> usize {
        let began = Instant::now();
        let mut prefetch = Prefetch::new(began);
        prefetch.claimed(message_bytes);
        (0..ended).for_each(|_| prefetch.call_ended());
        prefetch.ahead(8, began + elapsed)
    }

    #[test]
    fn a_plugin_has_ahead_what_it_ends_in_50_ms() {
        for (what, ended, elapsed, message_bytes, expected) in [
            ("a quick plugin", 100, AHEAD, 150, 100),
            ("a quick plugin that was measured for longer", 100, AHEAD * 2, 150, 50),
            ("more than the relay may have ahead", 10_000, AHEAD, 150, AHEAD_MAX),
            ("large payloads", 10_000, AHEAD, MIB / 2, 16),
            ("slow calls that end together", 8, AHEAD, 150, 0),
            ("one message more than that", 9, AHEAD, 150, 9),
            ("a burst of slow calls, early", 8, AHEAD / 10, 150, 0),
            ("not quite four messages a call, early", 31, AHEAD / 10, 150, 0),
            ("four messages a call, early", 32, AHEAD / 10, 150, 320),
        ] {
            assert_eq!(ahead(ended, elapsed, message_bytes), expected, "{what}");
        }
    }

    #[test]
    fn a_plugin_that_begins_to_hang_has_nothing_ahead() {
        let began = Instant::now();
        let mut prefetch = Prefetch::new(began);
        (0..100).for_each(|_| prefetch.call_ended());

        assert_eq!(prefetch.ahead(8, began + AHEAD), 100);
        assert_eq!(prefetch.ahead(8, began + AHEAD * 2), 0);
    }

    #[test]
    fn a_large_payload_is_remembered_for_seconds() {
        let mut now = Instant::now();
        let mut prefetch = Prefetch::new(now);
        prefetch.claimed(MIB / 2);
        let mut ahead_after = |seconds: u32| {
            for _ in 0..seconds * 20 {
                now += AHEAD;
                (0..1000).for_each(|_| prefetch.call_ended());
                prefetch.ahead(8, now);
            }
            prefetch.ahead(8, now)
        };

        assert!(ahead_after(1) < 20);
        assert!(ahead_after(60) == 1000);
    }
}
