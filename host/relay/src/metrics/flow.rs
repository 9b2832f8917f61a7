//! Decides whether a topic's messages have stopped, or are getting ever later. One count of the
//! outbox can't tell: a backlog that drains is late too, and a few bad messages fail for days.
//!
//! Nothing here reads a clock or the database.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::MessageId;
use tokio::time::Instant;

/// Fewer messages than this may just be bad ones.
const MESSAGES_MIN: u64 = 5;
/// Delivery has stopped once it has failed for this long.
const STOPPED_AFTER: Duration = Duration::from_secs(300);
/// Failures that leave nothing waiting count only if they are less than this apart. It is shorter
/// than [`STOPPED_AFTER`], so that a single burst of dead letters is no stop.
const FAILURE_GAP_MAX: Duration = Duration::from_secs(240);
/// A backlog is tracked from this age. Until then, a bulk insert may still be running.
const TRACKED_FROM: Duration = Duration::from_secs(180);
/// A backlog is compared with what it was this long ago.
const TREND_WINDOW: Duration = Duration::from_secs(240);
/// The most topics whose results are kept between two counts.
const TOPICS_MAX: usize = 10_000;

/// A topic's state in one count of the outbox.
#[derive(Clone, Default)]
pub struct Reading {
    pub topic: Arc<str>,
    pub plugin: Option<Arc<str>>,
    /// The unfinished messages, without scheduled ones.
    pub waiting: u64,
    /// Those that are held behind the head of an ordered key, unless a dead letter blocks a key.
    pub held: u64,
    pub is_estimate: bool,
    /// How long the oldest message has waited for nothing but its turn.
    pub lag: Duration,
}

/// Failures are also added up by plugin, since each of its topics may have few messages.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Scope {
    Topic(Arc<str>),
    Plugin(Arc<str>),
}

/// What has happened since the last count.
#[derive(Default)]
struct Results {
    has_delivered: bool,
    /// An attempt has failed since the last delivery.
    has_failed: bool,
    /// Messages whose first attempt has failed since the last delivery.
    newly_failed: BTreeSet<MessageId>,
}

/// The failures since the last delivery.
struct Streak {
    /// The fewest messages that have been waiting during it.
    waiting_min: u64,
    newly_failed: BTreeSet<MessageId>,
    last_new_failure: Instant,
    /// Since when it has affected enough messages.
    widespread_since: Option<Instant>,
}

/// A topic's recent readings while it is late, the oldest first.
#[derive(Default)]
struct Backlog {
    readings: VecDeque<(Instant, Reading)>,
    last_delivery: Option<Instant>,
}

#[derive(Default)]
pub struct Flow {
    results: HashMap<Arc<str>, Results>,
    streaks: HashMap<Scope, Streak>,
    backlogs: HashMap<Arc<str>, Backlog>,
    observed_at: Option<Instant>,
}

impl Flow {
    pub fn delivered(&mut self, topic: &Arc<str>) {
        if let Some(results) = self.results_of(topic) {
            *results = Results { has_delivered: true, ..Results::default() };
        }
    }

    /// Records a failed attempt. `new_message` is set if it was the message's first.
    pub fn failed(&mut self, topic: &Arc<str>, new_message: Option<MessageId>) {
        if let Some(results) = self.results_of(topic) {
            results.has_failed = true;
            add_until_enough(&mut results.newly_failed, new_message);
        }
    }

    fn results_of(&mut self, topic: &Arc<str>) -> Option<&mut Results> {
        let fits = self.results.len() < TOPICS_MAX || self.results.contains_key(topic);
        fits.then(|| self.results.entry(topic.clone()).or_default())
    }

    /// Takes a count of all topics that should flow, and forgets the others.
    pub fn observe(&mut self, readings: Vec<Reading>, now: Instant) {
        let mut results = std::mem::take(&mut self.results);
        let mut backlogs = std::mem::take(&mut self.backlogs);
        let mut scopes: HashMap<Scope, (u64, u64, Results)> = HashMap::new();
        for reading in readings {
            let topic = reading.topic.clone();
            let results = results.remove(&topic).unwrap_or_default();
            let plugin = reading.plugin.clone().map(Scope::Plugin);
            for scope in plugin.into_iter().chain([Scope::Topic(topic.clone())]) {
                let (waiting, held, total) = scopes.entry(scope).or_default();
                *waiting += reading.waiting;
                *held += reading.held;
                total.has_delivered |= results.has_delivered;
                total.has_failed |= results.has_failed;
                total.newly_failed.extend(&results.newly_failed);
            }
            if reading.lag >= TRACKED_FROM {
                let mut backlog = backlogs.remove(&topic).unwrap_or_default();
                backlog.add(reading, results.has_delivered, now);
                self.backlogs.insert(topic, backlog);
            }
        }
        let mut streaks = std::mem::take(&mut self.streaks);
        for (scope, (waiting, held, results)) in scopes {
            let continued = streaks.remove(&scope).filter(|_| !results.has_delivered);
            let started = results.has_failed.then(|| Streak::new(waiting, now));
            if let Some(mut streak) = continued.or(started) {
                streak.add(waiting, held, results.newly_failed, now);
                self.streaks.insert(scope, streak);
            }
        }
        self.observed_at = Some(now);
    }

    /// The topics with results since the last count. That count misses a topic whose messages are
    /// deleted on delivery.
    pub fn active_topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.results.keys()
    }

    /// Whether every attempt of the topic, or of its whole plugin, has failed for a while.
    pub fn has_stopped(&self, topic: &str, plugin: &Arc<str>) -> bool {
        self.streaks.get(&Scope::Topic(topic.into())).is_some_and(|own| {
            let of_plugin = self.streaks.get(&Scope::Plugin(plugin.clone()));
            self.is_stop(own) || of_plugin.is_some_and(|streak| self.is_stop(streak))
        })
    }

    pub fn has_any_stop(&self) -> bool {
        self.streaks.values().any(|streak| self.is_stop(streak))
    }

    fn is_stop(&self, streak: &Streak) -> bool {
        streak.widespread_since.is_some_and(|since| self.observed_at >= Some(since + STOPPED_AFTER))
    }

    /// Returns the topic's lag if that is growing, and its backlog is not shrinking.
    pub fn growing_lag(&self, topic: &str) -> Option<Duration> {
        let Backlog { readings, last_delivery } = self.backlogs.get(topic)?;
        let ((then, before), (now, after)) = readings.front().zip(readings.back())?;
        let is_shrinking = if before.is_estimate || after.is_estimate {
            // Two estimates of the same number differ.
            *last_delivery > Some(*then) && after.waiting <= before.waiting + before.waiting / 10
        } else {
            after.waiting < before.waiting
        };
        (*now >= *then + TREND_WINDOW && after.lag > before.lag && !is_shrinking)
            .then_some(after.lag)
    }

    /// Whether this relay has lately delivered a message of a topic that is late.
    pub fn delivers_despite_lag(&self, topic: &str) -> bool {
        let last_delivery = self.backlogs.get(topic).and_then(|backlog| backlog.last_delivery);
        last_delivery.is_some_and(|at| self.observed_at < Some(at + TREND_WINDOW))
    }
}

impl Backlog {
    fn add(&mut self, reading: Reading, has_delivered: bool, now: Instant) {
        if has_delivered {
            self.last_delivery = Some(now);
        }
        self.readings.push_back((now, reading));
        while self.readings.get(1).is_some_and(|(at, _)| *at + TREND_WINDOW <= now) {
            self.readings.pop_front();
        }
    }
}

impl Streak {
    fn new(waiting: u64, now: Instant) -> Streak {
        Streak {
            waiting_min: waiting,
            newly_failed: BTreeSet::new(),
            last_new_failure: now,
            widespread_since: None,
        }
    }

    fn add(&mut self, waiting: u64, held: u64, newly_failed: BTreeSet<MessageId>, now: Instant) {
        if !newly_failed.is_empty() {
            self.last_new_failure = now;
        }
        add_until_enough(&mut self.newly_failed, newly_failed);
        self.waiting_min = self.waiting_min.min(waiting);
        // Messages also pile up untried, as behind the failing head of an ordered key.
        let piles_up = waiting >= self.waiting_min + MESSAGES_MIN
            || (held >= MESSAGES_MIN && !self.newly_failed.is_empty());
        let keeps_failing = self.newly_failed.len() as u64 >= MESSAGES_MIN
            && (waiting >= MESSAGES_MIN || now < self.last_new_failure + FAILURE_GAP_MAX);
        self.widespread_since =
            (piles_up || keeps_failing).then(|| self.widespread_since.unwrap_or(now));
    }
}

fn add_until_enough(ids: &mut BTreeSet<MessageId>, more: impl IntoIterator<Item = MessageId>) {
    if (ids.len() as u64) < MESSAGES_MIN {
        ids.extend(more);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What happens in a minute.
    #[derive(Default)]
    struct Minute {
        delivers: bool,
        new_failures: u64,
        retry_fails: bool,
        waiting: u64,
        held: u64,
        lag_s: u64,
    }

    /// Returns the first minute of an hour in which the flow is a problem.
    fn first_problem(topics: u64, day: fn(u64) -> Minute) -> Option<u64> {
        let (mut flow, start, plugin) = (Flow::default(), Instant::now(), Arc::from("plugin"));
        let topics = Vec::from_iter((0..topics).map(|n| Arc::<str>::from(n.to_string())));
        let mut ids = (0..).map(|n| format!("{n:032}").parse().ok().map(MessageId));
        (0..60).find(|minute| {
            let Minute { delivers, new_failures, retry_fails, waiting, held, lag_s } = day(*minute);
            let mut readings = Vec::new();
            for topic in &topics {
                if delivers {
                    flow.delivered(topic);
                }
                ids.by_ref().take(new_failures as usize).for_each(|id| flow.failed(topic, id));
                if retry_fails {
                    flow.failed(topic, None);
                }
                readings.push(Reading {
                    topic: topic.clone(),
                    plugin: Some(Arc::clone(&plugin)),
                    waiting,
                    held,
                    is_estimate: waiting > 100_000,
                    lag: Duration::from_secs(lag_s),
                });
            }
            flow.observe(readings, start + Duration::from_secs(60 * minute));
            flow.has_stopped("0", &plugin) || flow.growing_lag("0").is_some()
        })
    }

    fn late(delivers: bool, waiting: u64, lag_s: u64) -> Minute {
        Minute { delivers, waiting, lag_s, ..Minute::default() }
    }

    fn failing(new_failures: u64, waiting: u64) -> Minute {
        Minute { new_failures, waiting, retry_fails: waiting > 0, ..Minute::default() }
    }

    #[test]
    fn a_backlog_is_a_problem_only_while_it_gets_later_and_no_smaller() {
        assert_eq!(first_problem(1, |n| late(false, 1, 60 * n)), Some(7));
        assert_eq!(first_problem(1, |n| late(true, 100 * n, 30 * n)), Some(10));
        assert_eq!(first_problem(1, |n| late(false, 900_000 - n % 3, 60 * n)), Some(7));
        assert_eq!(first_problem(1, |n| late(true, 9000 - n, 60 * n)), None);
        assert_eq!(first_problem(1, |n| late(true, 900_000 + n % 3 * 9000, 60 * n)), None);
        assert_eq!(first_problem(1, |n| late(true, 9000 + n, 9000 - n)), None);
    }

    #[test]
    fn failures_are_a_stop_only_if_they_last_and_affect_several_new_messages() {
        assert_eq!(first_problem(1, |n| failing(1, n + 1)), Some(9));
        assert_eq!(first_problem(1, |_| failing(9, 0)), Some(5), "all become dead letters");
        assert_eq!(first_problem(1, |n| failing(0, 9 * n + 1)), Some(6), "an ordered key");
        assert_eq!(
            first_problem(1, |n| Minute { held: 99, ..failing((n == 0).into(), 100) }),
            Some(5)
        );
        assert_eq!(first_problem(9, |n| failing((n == 0).into(), 1)), Some(5), "many topics");
        assert_eq!(first_problem(1, |_| failing(0, 50)), None, "old bad messages at night");
        assert_eq!(first_problem(1, |n| failing(if n == 0 { 99 } else { 0 }, 0)), None);
        assert_eq!(
            first_problem(1, |n| Minute { delivers: n % 4 == 0, ..failing(9, 9 * n) }),
            None
        );
    }
}
