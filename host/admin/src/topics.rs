//! Topics as this relay sees them: their cached counts, why their messages wait, and their attempts
//! over time.

use std::cmp::Reverse;
use std::time::Duration;

use outboxd_store::{OutboxError, Period, Tallies, TopicStats};
use serde::Serialize;
use tokio::time::timeout;

use super::Admin;
use crate::operations::activity::Activity;
use crate::operations::causes::{self, Causes};
use crate::operations::filter::Filter;

/// The timeout of the overview's queries. The overview must load even while the database hangs.
pub const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// A topic with its counts, as this relay sees it.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct Topic {
    #[serde(flatten)]
    pub stats: TopicStats,
    /// False until the first count has succeeded. The counts are then unknown, and their zeros mean
    /// nothing.
    pub is_counted: bool,
    /// The counts may be estimates, because the topic or its outbox has over 100,000 undelivered
    /// messages.
    pub is_estimate: bool,
    /// The counts are unknown or more than two minutes old, because counting fails or is slow.
    pub is_stale: bool,
    /// No plugin of this relay handles the topic: its messages wait and spend no attempt.
    pub unrouted: bool,
    /// The plugin keeps failing on this relay. New messages are still tried, and failed ones wait
    /// without using attempts.
    pub parked: bool,
}

impl Topic {
    /// Returns a function that adds what this relay knows to a topic's counts.
    fn builder(admin: &Admin) -> impl Fn(TopicStats) -> Topic {
        // The snapshot has the counts that a background task last read from the database.
        let snapshot = admin.snapshot.load_full();
        let are_estimated = TopicStats::are_estimated(&snapshot.topics);
        move |stats| {
            let route = admin.handlers.route(&stats.topic);
            Topic {
                is_counted: snapshot.counted_at.is_some(),
                is_estimate: are_estimated || stats.is_estimate(),
                is_stale: snapshot.is_stale(),
                unrouted: route.is_none(),
                parked: route.is_some_and(|route| route.is_parked()),
                stats,
            }
        }
    }

    /// Returns a sort key that is greater for a topic that needs attention sooner: whether it is
    /// stuck, has dead letters or is failing, and its longest wait. Waits below a second are
    /// ignored, or the rows would change places at every refresh.
    pub fn urgency(&self) -> (bool, bool, bool, Option<u64>) {
        let has_unfinished_messages = self.stats.live() > 0;
        let is_failing = has_unfinished_messages && self.stats.last_error.is_some();
        (
            self.is_stuck(),
            self.stats.dead_letters() > 0,
            is_failing,
            self.stats.oldest_due_ms.filter(|ms| *ms >= 1000),
        )
    }

    /// Whether messages wait until an operator does something.
    pub fn is_stuck(&self) -> bool {
        self.parked
            || self.stats.paused
            || self.stats.blocked_keys > 0
            || (self.unrouted && self.stats.live() > 0)
    }
}

/// Lists the topics by name.
pub fn by_name(admin: &Admin) -> Vec<Topic> {
    admin.snapshot.load().topics.iter().cloned().map(Topic::builder(admin)).collect()
}

/// Lists the topics, most urgent first: stuck ones, then those with dead letters, then failing
/// ones, and then by their longest wait.
pub fn by_urgency(admin: &Admin, activity: &Activity) -> Vec<Topic> {
    let mut topics = by_name(admin);
    let build_topic = Topic::builder(admin);
    // Add the topics that only have attempts. If delivered messages are deleted at once, a busy
    // topic may have no row in the outbox. The empty name is no topic: it sums those that are too
    // long or too many to count separately.
    for name in activity.topics.keys().filter(|name| !name.is_empty()) {
        if !topics.iter().any(|topic| topic.stats.topic == *name) {
            topics.push(build_topic(TopicStats { topic: name.clone(), ..TopicStats::default() }));
        }
    }
    topics.sort_by_key(|topic| Reverse(topic.urgency()));
    topics
}

/// Returns the attempts of all relays over time, or only this relay's if the database doesn't
/// provide them. An empty `topics` means all topics.
pub async fn traffic(admin: &Admin, period: Period, topics: &[String]) -> Activity {
    let (rollups, covers_all_relays) = load_rollups(admin, period).await;
    Activity::new(&rollups, period, topics, covers_all_relays)
}

/// Like [`traffic`] for all topics, but making a message's copies doesn't count as a delivery.
pub async fn activity_without_fan_out(admin: &Admin, period: Period) -> Activity {
    traffic(admin, period, &[]).await.without_routing()
}

/// Returns the aggregated counts of attempts, and whether they cover all relays or only this one.
async fn load_rollups(admin: &Admin, period: Period) -> (Tallies, bool) {
    let recorder = &admin.recent.tallying;
    let is_responding = admin.snapshot.load().answers();
    if is_responding
        && let Ok(Some(rollups)) =
            timeout(READ_TIMEOUT, recorder.of_fleet(&*admin.store, period)).await
    {
        return (rollups, true);
    }
    (recorder.of_this_relay(period), false)
}

/// Groups the failures of the topics, plugins and causes in `filter`. It also returns their
/// attempts over time.
pub async fn causes(
    admin: &Admin,
    period: Period,
    filter: &Filter,
) -> Result<(Causes, Activity), OutboxError> {
    let (rollups, covers_all_relays) = load_rollups(admin, period).await;
    let activity = causes::activity_of(filter, rollups, period, covers_all_relays);
    let mut found = causes::causes(&*admin.store, &activity, filter).await?;
    found.groups.retain(|group| filter.takes_cause(&group.cause));
    Ok((found, activity))
}
