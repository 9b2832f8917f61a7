//! Decides whether a topic's messages have stopped, or are getting ever later. Nothing here reads a
//! clock or the database.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// How often a relay adds its counts to the rollups, from which the others learn of its deliveries.
pub const SHARE_EVERY: Duration = Duration::from_secs(10);
/// Fewer messages than this may just be bad ones.
const MESSAGES_MIN: usize = 5;
/// Delivery has stopped once it has failed for this long.
pub(super) const STOPPED_AFTER: Duration = Duration::from_secs(300);
/// Dead letters alone count only while the latest is younger than this. It is shorter than
/// [`STOPPED_AFTER`], so that a single burst of them is no stop.
const DEAD_LETTER_AGE_MAX: Duration = Duration::from_secs(240);
/// A backlog is tracked from this age. Until then, a bulk insert may still be running.
pub(super) const TRACKED_FROM: Duration = Duration::from_secs(180);
/// A backlog is compared with what it was this long ago, or at least [`TREND_WINDOW_MIN`].
const TREND_WINDOW: Duration = Duration::from_secs(240);
/// The alert rule bridges this time after a restart.
const TREND_WINDOW_MIN: Duration = Duration::from_secs(30);
/// The most topics whose last delivery is remembered.
const TOPICS_MAX: usize = 10_000;

/// A message that has failed, and is waiting or dead.
#[derive(Clone)]
pub struct Failed {
    pub since: Instant,
    pub died: Option<Instant>,
    /// Whether enough messages for a stop are held behind it.
    pub has_queue: bool,
    /// Set if it is for a customer's endpoint.
    pub tenant: Option<String>,
    /// When that endpoint began to fail.
    pub endpoint_failing_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stop {
    No,
    /// It is one if nothing changes.
    Soon,
    Yes,
}

impl Stop {
    /// Only failures that began after the last delivery count. Earlier ones may be bad messages or
    /// departed customers, which also fail on a quiet night.
    pub fn of(failed: &[Failed], last_delivery: Option<Instant>, now: Instant) -> Stop {
        let counted = failed.iter().filter(|message| message.began_after(last_delivery));
        let is_widespread = |select: &dyn Fn(&&Failed) -> bool| {
            let messages = counted.clone().filter(select);
            let tenants = HashSet::<_>::from_iter(messages.clone().map(|it| &it.tenant));
            (tenants.len() > 1 || tenants.contains(&None))
                && (messages.clone().any(|it| it.has_queue) || messages.count() >= MESSAGES_MIN)
        };
        let has_new_dead_letter =
            counted.clone().any(|it| it.died.is_some_and(|at| now < at + DEAD_LETTER_AGE_MAX));
        if !is_widespread(&|it| has_new_dead_letter || it.died.is_none() || it.has_queue) {
            Stop::No
        } else if is_widespread(&|it| it.since + STOPPED_AFTER <= now) {
            Stop::Yes
        } else {
            Stop::Soon
        }
    }
}

impl Failed {
    pub fn began_after(&self, delivery: Option<Instant>) -> bool {
        Some(self.endpoint_failing_since.map_or(self.since, |at| at.min(self.since))) > delivery
    }
}

/// Returns the topics that have stopped, or soon will. A plugin's topics also count together, since
/// each may have few messages.
pub(super) fn stopped_topics(
    failed: &HashMap<String, Vec<Failed>>,
    last_deliveries: &HashMap<Arc<str>, Instant>,
    plugin_of: impl Fn(&str) -> Option<Arc<str>>,
    now: Instant,
) -> Vec<(String, Stop)> {
    let mut plugins = HashMap::<_, (Vec<Failed>, Option<Instant>)>::new();
    for (topic, messages) in failed {
        plugins.entry(plugin_of(topic)).or_default().0.extend_from_slice(messages);
    }
    for (topic, at) in last_deliveries {
        plugins.entry(plugin_of(topic)).and_modify(|(_, last)| *last = Some(*at).max(*last));
    }
    let plugins: HashMap<_, _> = (plugins.into_iter())
        .map(|(plugin, (failed, last))| (plugin, (Stop::of(&failed, last, now), last)))
        .collect();
    let stops = failed.iter().filter_map(|(topic, messages)| {
        let (of_plugin, last) = *plugins.get(&Some(plugin_of(topic)?))?;
        let own = Stop::of(messages, last_deliveries.get(&**topic).copied(), now);
        let shares = messages.iter().any(|message| message.began_after(last));
        Some((topic.clone(), if shares { own.max(of_plugin) } else { own }))
    });
    stops.filter(|(_, stop)| *stop != Stop::No).collect()
}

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
    /// From this relay's results, and from the rollups.
    pub(super) last_deliveries: HashMap<Arc<str>, Instant>,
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

    /// `tests/sim/pages.rs` has the cases with exact counts, and the stops.
    #[test]
    fn an_estimated_backlog_grows_if_nothing_is_delivered_or_it_is_a_tenth_larger() {
        let grows = |delivers: bool, waiting: u64| {
            let mut flow = Flow::default();
            let start = Instant::now();
            for (at, waiting) in [(start, 900_000), (start + TREND_WINDOW, waiting)] {
                if delivers {
                    flow.delivered(&"a".into(), at);
                }
                let backlog = Backlog { at, waiting, is_estimate: true, lag: STOPPED_AFTER };
                flow.observe(vec![("a".into(), backlog)]);
            }
            flow.growing_lag("a").is_some()
        };

        let all = [grows(false, 890_000), grows(true, 950_000), grows(true, 1_000_000)];

        assert_eq!(all, [true, false, true]);
    }
}
