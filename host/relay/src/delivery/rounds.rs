//! Decides whether an outbox is quiet or busy. It does no I/O, and takes the time as an argument.
//!
//! A quiet relay reacts to each message at once, which takes several statements per message. A busy
//! one works in *rounds*: once per interval it saves the results that are ready, and claims what is
//! due. It is busy once a round would have several messages.
//!
//! The load is measured with a leaky bucket. Each message adds time to it, and it empties as time
//! passes.

use std::time::Duration;

use tokio::time::Instant;

/// The bucket fills if more messages than this arrive per round.
const MESSAGES_PER_ROUND: u32 = 2;

/// The relay becomes busy once the bucket holds this many rounds, so a short burst leaves it quiet.
const ROUNDS_TO_BECOME_BUSY: u32 = 6;

/// The size of the bucket, in rounds and as a minimum. A relay stays busy for this long without
/// messages, because each change between quiet and busy costs several statements.
const ROUNDS_MAX: u32 = 20;
const BUSY_FOR_MIN: Duration = Duration::from_secs(1);

/// The most messages of one claim that count. Rounds save nothing if messages arrive together.
const MESSAGES_PER_CLAIM_MAX: usize = 8;

/// The load of one outbox.
#[derive(Default)]
pub struct Load {
    round_interval: Duration,
    /// When the bucket will be empty.
    empty_at: Option<Instant>,
    /// Whether the bucket has reached [`ROUNDS_TO_BECOME_BUSY`] since it was last empty.
    has_filled: bool,
    /// Whether a notification was counted whose message has not been claimed.
    expects_message: bool,
}

impl Load {
    pub fn new(round_interval: Duration) -> Self {
        Load { round_interval, ..Load::default() }
    }

    pub fn is_busy(&self, now: Instant) -> bool {
        self.has_filled && self.empty_at.is_some_and(|at| now < at)
    }

    /// Counts a producer's notification. It causes statements even if another relay takes its
    /// message.
    pub fn record_notification(&mut self, now: Instant) {
        self.add(1, now);
        self.expects_message = true;
    }

    /// Counts the messages of a claim.
    pub fn record_claim(&mut self, messages: usize, now: Instant) {
        let counted = usize::from(std::mem::take(&mut self.expects_message));
        self.add(messages.min(MESSAGES_PER_CLAIM_MAX).saturating_sub(counted) as u32, now);
    }

    fn add(&mut self, messages: u32, now: Instant) {
        let was_busy = self.is_busy(now);
        let size = (self.round_interval * ROUNDS_MAX).max(BUSY_FOR_MIN);
        let before = self.empty_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(now));
        let level = before + self.round_interval * messages / MESSAGES_PER_ROUND;
        let becomes_busy = !was_busy && level >= self.round_interval * ROUNDS_TO_BECOME_BUSY;
        self.has_filled = was_busy || becomes_busy;
        self.empty_at = Some(now + if becomes_busy { size } else { level.min(size) });
    }
}

/// A busy relay's current round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Round {
    /// When it read the due topics.
    pub started_at: Instant,
    pub interval: Duration,
}

impl Round {
    /// Returns the next time at which results are saved, which is in the middle of a round. A fast
    /// target has responded by then, and the next claim finds the keys free. The times repeat, so
    /// results are saved even while a claim hangs.
    pub fn next_save(self, now: Instant) -> Instant {
        let first = self.started_at + self.interval / 2;
        let missed = now.saturating_duration_since(first).div_duration_f64(self.interval).ceil();
        first + self.interval.mul_f64(missed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const ROUND: Duration = Duration::from_millis(50);

    /// Returns whether a relay is busy after ten seconds of these arrivals.
    fn is_busy_after(every: Duration, notifies: bool, claimed: usize) -> bool {
        let mut load = Load::new(ROUND);
        let mut now = Instant::now();
        let end = now + Duration::from_secs(10);
        while now < end {
            now += every;
            if notifies && !load.is_busy(now) {
                load.record_notification(now);
            }
            load.record_claim(claimed, now);
        }
        load.is_busy(now)
    }

    #[test]
    fn a_relay_is_busy_once_rounds_would_have_several_messages() {
        for (what, every_ms, notifies, claimed, expected) in [
            ("one a second", 1000u32, true, 1, false),
            ("30 a second", 33, true, 1, false),
            ("100 a second", 10, true, 1, true),
            ("100 a second, without notifications", 80, false, 8, true),
            ("a large transaction each second", 1000, true, 100, false),
            ("100 a second for other relays", 10, true, 0, true),
        ] {
            assert_eq!(is_busy_after(every_ms * MS, notifies, claimed), expected, "{what}");
        }
    }

    #[test]
    fn a_relay_is_quiet_a_second_after_its_last_message() {
        let now = Instant::now();
        let mut load = Load::new(ROUND);
        (0..1000).for_each(|_| load.record_claim(16, now));

        assert!(load.is_busy(now + 999 * MS));
        assert!(!load.is_busy(now + 1000 * MS));
        load.record_claim(1, now + 1000 * MS);
        assert!(!load.is_busy(now + 1000 * MS), "one message doesn't make it busy again");
    }

    #[test]
    fn results_are_saved_in_the_middle_of_each_round() {
        let round = Round { started_at: Instant::now(), interval: ROUND };
        for (now_ms, expected_ms) in [(0u32, 25), (25, 25), (26, 75), (1000, 1025)] {
            let save_at = round.next_save(round.started_at + now_ms * MS);

            assert_eq!((save_at - round.started_at).as_millis(), expected_ms);
        }
    }
}
