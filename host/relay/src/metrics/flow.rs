//! Decides whether a topic's messages are getting ever later. Nothing here reads a clock or the
//! database.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// A backlog is tracked from this age. Until then, a bulk insert may still be running.
pub(super) const TRACKED_FROM: Duration = Duration::from_secs(180);
/// A backlog is compared with what it was this long ago, or at least [`TREND_WINDOW_MIN`].
const TREND_WINDOW: Duration = Duration::from_secs(240);
/// The alert rule bridges this time after a restart.
const TREND_WINDOW_MIN: Duration = Duration::from_secs(30);
/// The most topics whose last delivery is remembered.
const TOPICS_MAX: usize = 10_000;

/// A topic's backlog in one count of the outbox.
#[derive(Clone, Copy)]
pub struct Backlog {
    pub at: Instant,
    /// The unfinished messages, without scheduled ones.
    pub waiting: u64,
    pub is_estimate: bool,
    /// How long the oldest message has waited for nothing but its turn.
    pub lag: Duration,
}

#[derive(Default)]
pub struct Flow {
    /// From this relay's results.
    last_deliveries: HashMap<Arc<str>, Instant>,
    /// See `stops.rs`.
    pub(super) stopped: HashSet<String>,
    /// Each late topic's recent counts, the oldest first.
    backlogs: HashMap<String, VecDeque<Backlog>>,
}

impl Flow {
    pub fn delivered(&mut self, topic: &Arc<str>, at: Instant) {
        if self.last_deliveries.len() >= TOPICS_MAX && !self.last_deliveries.contains_key(topic) {
            // Forget about half of them, so that this is rare.
            let mut times = Vec::from_iter(self.last_deliveries.values().copied());
            let median = *times.select_nth_unstable(TOPICS_MAX / 2).1;
            self.last_deliveries.retain(|_, at| *at > median);
        }
        let last = self.last_deliveries.entry(topic.clone()).or_insert(at);
        *last = at.max(*last);
    }

    pub fn has_delivered_within(&self, topic: &str, time: Duration, now: Instant) -> bool {
        self.last_deliveries.get(topic).is_some_and(|at| now < *at + time)
    }

    /// Takes a count of all topics that should flow, and forgets the others.
    pub fn observe(&mut self, backlogs: Vec<(String, Backlog)>) {
        let mut earlier = std::mem::take(&mut self.backlogs);
        for (topic, latest) in backlogs.into_iter().filter(|(_, it)| it.lag >= TRACKED_FROM) {
            let mut counts = earlier.remove(&topic).unwrap_or_default();
            counts.push_back(latest);
            while counts.get(1).is_some_and(|next| next.at + TREND_WINDOW <= latest.at) {
                counts.pop_front();
            }
            self.backlogs.insert(topic, counts);
        }
    }

    /// Returns the topic's lag, if its backlog is not shrinking.
    pub fn growing_lag(&self, topic: &str) -> Option<Duration> {
        let counts = self.backlogs.get(topic)?;
        let (before, after) = counts.front().zip(counts.back())?;
        let window = after.at - before.at;
        let is_shrinking = if before.is_estimate || after.is_estimate {
            // Two estimates of the same number differ.
            self.has_delivered_within(topic, window, after.at)
                && after.waiting <= before.waiting + before.waiting / 10
        } else {
            after.waiting < before.waiting
        };
        (window >= TREND_WINDOW_MIN && !is_shrinking).then_some(after.lag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tests/sim/pages.rs` has the cases with exact counts.
    #[test]
    fn an_estimated_backlog_grows_if_nothing_is_delivered_or_it_is_a_tenth_larger() {
        let grows = |delivers: bool, waiting: u64| {
            let mut flow = Flow::default();
            let start = Instant::now();
            for (at, waiting) in [(start, 900_000), (start + TREND_WINDOW, waiting)] {
                if delivers {
                    flow.delivered(&"a".into(), at);
                }
                let backlog = Backlog { at, waiting, is_estimate: true, lag: TREND_WINDOW };
                flow.observe(vec![("a".into(), backlog)]);
            }
            flow.growing_lag("a").is_some()
        };

        let all = [grows(false, 890_000), grows(true, 950_000), grows(true, 1_000_000)];

        assert_eq!(all, [true, false, true]);
    }
}
