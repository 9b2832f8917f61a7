//! Gauges for messages that wait without being due, because they have failed or are held for their
//! key, and for failing customer endpoints. The age of the oldest due message shows none of these.

use std::time::Duration;

use metrics::{Label, gauge};
use outboxd_core::CopyTopic;
use outboxd_store::{EndpointCounts, Fact, OutboxAdmin, OutboxError, TopicStats, TopicWaits};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::flow::Flow;
use super::stops::STOPPED_AFTER;

/// An endpoint counts as newly failing for this long. Some customers' endpoints are always broken,
/// so only new failures can show a common cause.
const NEWLY_FAILING_FOR: Duration = Duration::from_secs(6 * 3600);

/// A topic whose oldest message is younger than this isn't searched for held-back messages.
const HELD_BACK_MS_MIN: u64 = 1000;

/// An outbox's latest reading. It is passed from the task that polls the outbox to the task that
/// exports the gauges of several outboxes.
#[derive(Default)]
pub struct LatestWaits {
    waits: Mutex<Waits>,
    flow: Mutex<Flow>,
}

/// How a topic's messages are getting on.
#[derive(Clone, Copy, Default)]
pub struct TopicProgress {
    /// How long the oldest unfinished message that has failed has been failing.
    pub failing_for: Option<Duration>,
    /// How long the oldest message that is held for its key has waited.
    pub held_for: Duration,
    /// Every attempt has failed for minutes.
    pub has_stopped: bool,
    /// Set if the messages are getting ever later.
    pub growing_lag: Option<Duration>,
}

impl LatestWaits {
    pub fn progress(&self, topic: &str) -> TopicProgress {
        let ages = self.lock().ages(topic);
        let has_failed =
            self.lock().topics.iter().any(|waits| waits.topic == topic && waits.failed.is_some());
        let flow = self.flow();
        TopicProgress {
            failing_for: has_failed.then_some(ages.failed),
            held_for: ages.held,
            has_stopped: flow.stopped.contains(Fact::topic_name(topic))
                && !flow.has_delivered_within(topic, STOPPED_AFTER, Instant::now()),
            growing_lag: flow.growing_lag(topic),
        }
    }

    /// Returns the topics that have stopped, even if none of their messages is left.
    pub fn stopped_topics(&self) -> Vec<String> {
        self.flow().stopped.iter().cloned().collect()
    }

    /// Returns up to ten customers whose endpoints fail, the latest first.
    pub fn failing_tenants(&self) -> Vec<String> {
        self.lock().failing_tenants.clone()
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Waits> {
        self.waits.lock()
    }

    pub(super) fn flow(&self) -> MutexGuard<'_, Flow> {
        self.flow.lock()
    }
}

/// One reading of an outbox.
#[derive(Clone, Default)]
pub(super) struct Waits {
    topics: Vec<TopicWaits>,
    read_at: Option<Instant>,
    /// `None` until the outbox has had a message for an endpoint.
    pub(super) endpoints: Option<EndpointCounts>,
    failing_tenants: Vec<String>,
}

/// The ages of a topic's oldest waiting messages.
#[derive(Clone, Copy, Default)]
pub(super) struct Ages {
    pub(super) failed: Duration,
    pub(super) held: Duration,
    pub(super) held_back: Duration,
}

impl Waits {
    /// Updates the reading. It skips the statements that `counts` show to be unnecessary. After an
    /// error, whatever was not read keeps its last value.
    pub(super) async fn read(
        &mut self,
        store: &dyn OutboxAdmin,
        counts: &[TopicStats],
    ) -> Result<(), OutboxError> {
        let may_wait = |stats: &TopicStats| {
            let may_be_held_back = stats.oldest_due_ms > Some(HELD_BACK_MS_MIN)
                || (stats.pending > 0 && CopyTopic::is_for_endpoints(&stats.topic));
            stats.held > 0 || may_be_held_back || (stats.live() > 0 && stats.last_error.is_some())
        };
        self.topics = if counts.iter().any(may_wait) { store.waits().await? } else { Vec::new() };
        self.read_at = Some(Instant::now());
        if self.endpoints.is_some()
            || counts.iter().any(|stats| CopyTopic::is_for_endpoints(&stats.topic))
        {
            let counts = store.endpoint_counts(NEWLY_FAILING_FOR).await?;
            self.endpoints = Some(counts);
            self.failing_tenants = match counts.newly_failing + counts.failing {
                0 => Vec::new(),
                _ => store.failing_tenants().await?,
            };
        }
        Ok(())
    }

    /// Returns a topic's current ages. They keep growing after the reading, because an idle outbox
    /// is not read again for minutes.
    pub(super) fn ages(&self, topic: &str) -> Ages {
        let Some((waits, read_at)) =
            self.topics.iter().find(|waits| waits.topic == topic).zip(self.read_at)
        else {
            return Ages::default();
        };
        let current_age =
            |age: Option<Duration>| age.map_or(Duration::ZERO, |age| age + read_at.elapsed());
        Ages {
            failed: current_age(waits.failed),
            held: current_age(waits.held),
            held_back: current_age(waits.held_back),
        }
    }
}

impl Ages {
    pub(super) fn longest(self, other: Ages) -> Ages {
        Ages {
            failed: self.failed.max(other.failed),
            held: self.held.max(other.held),
            held_back: self.held_back.max(other.held_back),
        }
    }

    pub(super) fn export(self, labels: &[Label]) {
        for (cause, age) in [("failure", self.failed), ("key", self.held)] {
            gauge!("outboxd_oldest_waiting_seconds", with_label(labels, "cause", cause))
                .set(age.as_secs_f64());
        }
    }
}

pub(super) fn export_endpoints(labels: &[Label], counts: EndpointCounts) {
    let EndpointCounts { healthy, newly_failing, failing, .. } = counts;
    for (state, count) in
        [("healthy", healthy), ("newly-failing", newly_failing), ("failing", failing)]
    {
        gauge!("outboxd_endpoints", with_label(labels, "state", state)).set(count as f64);
    }
}

fn with_label(labels: &[Label], name: &'static str, value: &'static str) -> Vec<Label> {
    labels.iter().cloned().chain([Label::new(name, value)]).collect()
}
