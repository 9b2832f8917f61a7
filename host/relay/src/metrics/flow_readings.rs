//! Reads from the database what `flow.rs` and `stops.rs` decide on.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::plugins::Plugins;
use outboxd_core::{CopyTopic, Order};
use outboxd_store::delivery::DeliveryStore;
use outboxd_store::{EndpointState, Event, Fact, OutboxAdmin, OutboxError, Progress, TopicStats};
use tokio::time::Instant;

use super::flow::{Backlog, TRACKED_FROM};
use super::stops::{Customer, Failure, LastDeliveries, STOPPED_AFTER, sample, stopped_topics};
use super::waits::LatestWaits;

const READ_EVERY: Duration = Duration::from_secs(15);
/// Old facts are deleted at least this often.
const FORGET_EVERY: Duration = Duration::from_secs(3600);

pub(super) struct FlowReader {
    pub store: Arc<dyn OutboxAdmin>,
    pub outbox: Arc<dyn DeliveryStore>,
    pub handlers: Arc<dyn Plugins>,
    pub waits: Arc<LatestWaits>,
    pub next_read: Instant,
    /// Whether the answers can change although nothing happens in the outbox.
    pub needs_rereading: bool,
    pub next_forget: Instant,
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

        let mut backlogs = Vec::new();
        for stats in topics.iter().filter(|stats| !stats.paused && stats.live() > 0) {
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
        self.read_stops(topics).await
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

    async fn read_stops(&mut self, topics: &[TopicStats]) -> Result<(), OutboxError> {
        let progress = self.store.progress().await?;
        let mut deliveries = LastDeliveries::new();
        for Fact { topic, age, .. } in
            progress.facts.iter().filter(|it| it.event == Event::Delivered)
        {
            let last = deliveries.entry(topic.clone()).or_insert(*age);
            *last = (*age).min(*last);
        }
        let sample = sample(self.read_failures(&progress).await?, &deliveries);
        let paused = topics.iter().filter(|stats| stats.paused);
        let paused = HashSet::<_>::from_iter(paused.map(|stats| Fact::topic_name(&stats.topic)));
        let plugin_of = |topic: &str| {
            self.handlers.route(topic).filter(|_| !paused.contains(topic)).map(|route| route.plugin)
        };
        let stopped = stopped_topics(&sample, &deliveries, plugin_of);
        self.needs_rereading |=
            !stopped.is_empty() || sample.iter().any(|it| it.failing_for < STOPPED_AFTER);
        self.waits.flow().stopped = stopped;

        let kept = HashSet::<_>::from_iter(sample.iter().map(|failure| failure.id));
        let mut others = progress.failed_ids();
        others.retain(|id| !kept.contains(id));
        if !others.is_empty() || Instant::now() >= self.next_forget {
            self.next_forget = Instant::now() + FORGET_EVERY;
            self.store.forget_failures(&others).await?;
        }
        Ok(())
    }

    /// Returns the stored failures, without the messages that an operator has discarded. That
    /// includes those of an endpoint that an operator has disabled or deleted.
    async fn read_failures(&self, progress: &Progress) -> Result<Vec<Failure>, OutboxError> {
        let ids = progress.failed_ids();
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let rows = self.store.failed_messages(&ids).await?;
        let rows = HashMap::<_, _>::from_iter(rows.into_iter().map(|row| (row.id, row)));
        let endpoint_ids = progress.facts.iter().filter_map(|fact| match &fact.event {
            Event::Failed { endpoint, .. } => endpoint.clone(),
            Event::Delivered => None,
        });
        let endpoint_ids = Vec::from_iter(BTreeSet::from_iter(endpoint_ids));
        let mut endpoints = HashMap::new();
        if !endpoint_ids.is_empty() {
            let targets = self.store.endpoint_targets(&endpoint_ids).await?;
            endpoints.extend(targets.into_iter().map(|it| (it.endpoint.id.clone(), it.endpoint)));
        }
        let customer = |id: &String| {
            let endpoint = endpoints.get(id)?;
            let failing_ms = endpoint.failing_since_ms.map(|since| progress.now_ms - since);
            (endpoint.state == EndpointState::Enabled || failing_ms.is_some()).then(|| Customer {
                tenant: endpoint.tenant.clone(),
                failing_for: Duration::from_millis(failing_ms.unwrap_or(0).max(0).unsigned_abs()),
            })
        };
        let failure = |fact: &Fact| {
            let Event::Failed { id, endpoint } = &fact.event else { return None };
            let row = rows.get(id);
            let customer = match endpoint {
                Some(endpoint) => Some(customer(endpoint)?),
                None => None,
            };
            row.is_none_or(|row| !row.is_discarded).then(|| Failure {
                id: *id,
                topic: fact.topic.clone(),
                failing_for: fact.age,
                has_queue: row.is_some_and(|row| row.has_queue),
                customer,
            })
        };
        Ok(progress.facts.iter().filter_map(failure).collect())
    }
}
