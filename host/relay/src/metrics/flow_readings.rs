//! Feeds [`super::flow::Flow`] with the counts of an outbox.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::handler::Handlers;
use outboxd_core::{CopyTopic, Order};
use outboxd_store::{OutboxAdmin, Period, TopicStats};
use tokio::time::Instant;

use super::flow::Reading;
use super::waits::{Ages, LatestWaits};

/// How often a relay that sees a stop asks whether other relays deliver.
const CONFIRM_EVERY: Duration = Duration::from_secs(30);
/// How many past minutes of the rollups that looks at. They all lie within the stop.
const CONFIRM_MINUTES: i64 = 3;

#[derive(Default)]
pub(super) struct FlowReader {
    confirmed_at: Option<Instant>,
}

impl FlowReader {
    pub async fn read(
        &mut self,
        store: &dyn OutboxAdmin,
        handlers: &dyn Handlers,
        topics: &[TopicStats],
        waits: &LatestWaits,
    ) {
        let has_stop = waits.flow().has_any_stop();
        if has_stop && self.confirmed_at.is_none_or(|at| at.elapsed() >= CONFIRM_EVERY) {
            self.confirmed_at = Some(Instant::now());
            // Without the rollups, this relay's own results decide.
            if let Ok(rollups) = store.tallies(Period::Hour).await {
                for (minute, tally) in rollups.rows {
                    if minute >= rollups.slot_now - CONFIRM_MINUTES && tally.delivered > 0 {
                        waits.flow().delivered(&tally.topic.into());
                    }
                }
            }
        }
        let counted: HashSet<&str> = topics.iter().map(|stats| &*stats.topic).collect();
        let uncounted = Vec::from_iter(
            (waits.flow().active_topics().filter(|topic| !counted.contains(&***topic)))
                .map(|topic| TopicStats { topic: topic.to_string(), ..TopicStats::default() }),
        );
        let are_estimated = TopicStats::are_estimated(topics);
        let readings = topics.iter().chain(&uncounted).filter(|stats| !stats.paused).map(|stats| {
            let route = handlers.route(&stats.topic);
            let order = route.as_ref().map_or(Order::None, |route| route.order);
            Reading {
                topic: Arc::from(&*stats.topic),
                plugin: route.map(|route| route.plugin),
                waiting: stats.live().saturating_sub(stats.scheduled),
                held: if matches!(order, Order::ByKey { .. }) && stats.blocked_keys == 0 {
                    stats.held
                } else {
                    0
                },
                is_estimate: are_estimated || stats.is_estimate(),
                lag: lag(stats, order, waits.lock().ages(&stats.topic)),
            }
        });
        let readings = Vec::from_iter(readings);
        waits.flow().observe(readings, Instant::now());
    }
}

/// An ordered topic's backlog is held rather than due. It counts unless one key can explain it.
fn lag(stats: &TopicStats, order: Order, ages: Ages) -> Duration {
    let due = Duration::from_millis(stats.oldest_due_ms.unwrap_or(0));
    let has_stuck_key = stats.blocked_keys + stats.resting_keys + stats.scheduled > 0
        || ages.failed > ages.held / 2;
    let is_ordered =
        matches!(order, Order::ByKey { .. }) && !CopyTopic::is_for_endpoints(&stats.topic);
    if is_ordered && !has_stuck_key { due.max(ages.held) } else { due }
}
