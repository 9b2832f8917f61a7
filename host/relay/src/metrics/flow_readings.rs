//! Reads from the database what `flow.rs` decides on, so that every relay gives the same answer.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::plugins::Plugins;
use outboxd_core::{CopyTopic, Order};
use outboxd_store::delivery::DeliveryStore;
use outboxd_store::{EndpointState, OutboxAdmin, OutboxError, Period, TopicStats};
use tokio::time::Instant;

use super::flow::{
    Backlog, Failed, SHARE_EVERY, STOPPED_AFTER, Stop, TRACKED_FROM, stopped_topics,
};
use super::waits::LatestWaits;

const READ_EVERY: Duration = Duration::from_secs(15);

pub(super) struct FlowReader {
    pub store: Arc<dyn OutboxAdmin>,
    pub outbox: Arc<dyn DeliveryStore>,
    pub handlers: Arc<dyn Plugins>,
    pub waits: Arc<LatestWaits>,
    pub next_read: Instant,
    /// Whether the answers can change although nothing happens in the outbox.
    pub needs_rereading: bool,
    /// The topics that had only old dead letters, with their number.
    pub quiet: HashMap<String, u64>,
}

/// Converts the database's milliseconds since the epoch.
#[derive(Clone, Copy)]
struct Clock(i64, Instant);

impl Clock {
    fn at(self, ms: i64) -> Instant {
        let Clock(now_ms, now) = self;
        let age = Duration::from_millis(now_ms.saturating_sub(ms).max(0).unsigned_abs());
        now.checked_sub(age).unwrap_or(now)
    }
}

impl FlowReader {
    pub async fn read(&mut self, topics: &[TopicStats]) -> Result<(), OutboxError> {
        if Instant::now() < self.next_read {
            // This count may differ from the one that was read.
            self.needs_rereading |= topics.iter().any(|stats| stats.last_error.is_some());
            return Ok(());
        }
        self.next_read = Instant::now() + READ_EVERY;
        let is_estimate = TopicStats::are_estimated(topics);
        let topics = Vec::from_iter(topics.iter().filter(|stats| !stats.paused));
        let mut backlogs = Vec::new();
        for stats in topics.iter().filter(|stats| stats.live() > 0) {
            let backlog = Backlog {
                at: Instant::now(),
                waiting: stats.live().saturating_sub(stats.scheduled),
                is_estimate: is_estimate || stats.is_estimate(),
                lag: self.lag(stats).await?,
            };
            backlogs.push((stats.topic.clone(), backlog));
        }
        self.needs_rereading = backlogs.iter().any(|(_, backlog)| !backlog.lag.is_zero());
        self.waits.flow().observe(backlogs);
        self.read_stops(&topics).await
    }

    /// Returns the age of the oldest message that waits for nothing but its turn.
    async fn lag(&self, stats: &TopicStats) -> Result<Duration, OutboxError> {
        let ages = self.waits.lock().ages(&stats.topic);
        let route = self.handlers.route(&stats.topic);
        let mut due = Duration::from_millis(stats.oldest_due_ms.unwrap_or(0));
        // While the other servers get their messages, those that are held back may be for one.
        if ages.held_back >= TRACKED_FROM
            && route.as_ref().is_some_and(|route| route.limits.has_several_servers)
            && self.waits.flow().has_delivered_within(&stats.topic, STOPPED_AFTER, Instant::now())
        {
            let mut topics = self.outbox.due_topics().await?.topics.into_iter();
            due = topics
                .find(|due| due.topic == stats.topic)
                .map_or(Duration::ZERO, |it| it.oldest_due);
        }
        if ages.held < TRACKED_FROM {
            return Ok(due);
        }
        // One slow key is expected where keys stand for customers.
        let is_ordered = route.is_some_and(|route| matches!(route.order, Order::ByKey { .. }));
        let skipped = usize::from(!is_ordered || CopyTopic::is_for_endpoints(&stats.topic));
        let held = self.store.oldest_held(&stats.topic).await?;
        Ok(held.get(skipped).map_or(due, |held| due.max(*held)))
    }

    async fn read_stops(&mut self, topics: &[&TopicStats]) -> Result<(), OutboxError> {
        let mut failed = HashMap::new();
        let mut clock = None;
        let was_quiet = std::mem::take(&mut self.quiet);
        for stats in topics.iter().filter(|stats| stats.last_error.is_some()) {
            let topic = &stats.topic;
            if self.waits.flow().has_delivered_within(topic, STOPPED_AFTER, Instant::now()) {
                self.needs_rereading = true;
                continue;
            }
            let is_unchanged = stats.live() == 0 && was_quiet.get(topic) == Some(&stats.dead);
            let messages =
                if is_unchanged { Vec::new() } else { self.read_failed(topic, &mut clock).await? };
            if messages.is_empty() {
                self.quiet.insert(topic.clone(), stats.dead);
            } else {
                failed.insert(topic.clone(), messages);
            }
        }
        let plugin_of = |topic: &str| self.handlers.route(topic).map(|route| route.plugin);
        let decide = || {
            if failed.is_empty() {
                return Vec::new();
            }
            let last_deliveries = self.waits.flow().last_deliveries.clone();
            stopped_topics(&failed, &last_deliveries, plugin_of, Instant::now())
        };
        // The rollups are large, and another relay's deliveries can only rule a stop out.
        let mut stops = decide();
        for period in Period::ALL {
            let Some(clock) = clock.filter(|_| !stops.is_empty()) else { break };
            // Without the rollups, this relay's own deliveries decide.
            let rollups = self.store.tallies(period).await.unwrap_or_default();
            for (slot, rollup) in rollups.rows.into_iter().filter(|(_, it)| it.delivered > 0) {
                let earliest = clock.at(slot * period.slot_ms() - SHARE_EVERY.as_millis() as i64);
                self.waits.flow().delivered(&rollup.topic.into(), earliest);
            }
            stops = decide();
        }
        self.needs_rereading |= !stops.is_empty();
        let stopped = stops.into_iter().filter(|(_, stop)| *stop == Stop::Yes);
        self.waits.flow().stopped = HashSet::from_iter(stopped.map(|(topic, _)| topic));
        Ok(())
    }

    async fn read_failed(
        &self,
        topic: &str,
        latest_clock: &mut Option<Clock>,
    ) -> Result<Vec<Failed>, OutboxError> {
        let messages = self.store.failed_messages(topic).await?;
        let Some(first) = messages.first() else { return Ok(Vec::new()) };
        let clock = *latest_clock.insert(Clock(first.now_ms, Instant::now()));
        let has_endpoints = CopyTopic::is_for_endpoints(topic);
        let mut endpoints = HashMap::new();
        if has_endpoints {
            let ids = BTreeSet::from_iter(messages.iter().filter_map(|it| it.key.clone()));
            let targets = self.store.endpoint_targets(&Vec::from_iter(ids)).await?;
            let all = targets.into_iter().map(|target| target.endpoint);
            // An operator who disables or deletes an endpoint makes its messages dead letters.
            let counted = all
                .filter(|it| it.state == EndpointState::Enabled || it.failing_since_ms.is_some());
            endpoints.extend(counted.map(|endpoint| (Some(endpoint.id.clone()), endpoint)));
        }
        let counted =
            messages.iter().filter(|it| !has_endpoints || endpoints.contains_key(&it.key));
        Ok(Vec::from_iter(counted.map(|message| {
            let endpoint = endpoints.get(&message.key);
            Failed {
                since: clock.at(message.failing_since_ms),
                died: message.dead_at_ms.map(|ms| clock.at(ms)),
                has_queue: message.has_queue,
                tenant: endpoint.map(|endpoint| endpoint.tenant.clone()),
                endpoint_failing_since: endpoint
                    .and_then(|it| Some(clock.at(it.failing_since_ms?))),
            }
        })))
    }
}
