//! The gauges of a relay with several outboxes, which is called a fleet. One task exports the
//! gauges of all outboxes, because outboxes that share an `outbox` label have to be added up.
//! The number of labels is limited, so discovered outboxes beyond that limit share one, such as
//! `tenants/*`.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use metrics::{Label, gauge};
use outboxd_base::plugins::Plugins;
use outboxd_store::{EndpointCounts, Listening, OutboxAdmin, TopicStats};
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::gauges::{Snapshot, export_parked, export_topic, export_topic_lag};
use super::labels::{OTHER_TOPICS, OutboxLabels};
use super::recent::Recent;
use super::waits::{Ages, export_endpoints};

const EXPORT_EVERY: Duration = Duration::from_secs(5);

/// The outboxes whose gauges are exported. An outbox that is not open has no [`Figures`], and
/// counts as down.
#[derive(Default)]
pub struct FleetMetrics {
    pub(super) labels: Arc<OutboxLabels>,
    outboxes: Mutex<BTreeMap<Arc<str>, Option<Figures>>>,
}

/// The sources of one outbox's gauges. Reading them runs no statement.
pub struct Figures {
    pub snapshot: Arc<ArcSwap<Snapshot>>,
    pub recent: Arc<Recent>,
    pub store: Arc<dyn OutboxAdmin>,
}

/// The values of the gauges by `outbox` label. Entries are reset to zero and never removed, since
/// the recorder cannot drop a series.
#[derive(Default)]
struct Sums(BTreeMap<Arc<str>, Sum>);

/// The totals of the outboxes that share one label.
#[derive(Default)]
struct Sum {
    up: u32,
    down: u32,
    /// Whether every listener for new messages is connected. `None` if no outbox listens.
    is_listening: Option<bool>,
    /// The age of the oldest transaction that blocks vacuum.
    oldest_transaction_s: f64,
    endpoints: Option<EndpointCounts>,
    /// Each topic's counts, and the ages of its oldest failed and held messages.
    topics: BTreeMap<Arc<str>, (TopicStats, Ages)>,
    /// The topics whose messages have ever been counted. For the others, only the age of the oldest
    /// due message is known.
    counted: HashSet<Arc<str>>,
}

impl FleetMetrics {
    pub fn set(&self, outbox: Arc<str>, figures: Option<Figures>) {
        self.outboxes.lock().insert(outbox, figures);
    }

    pub fn remove(&self, outbox: &str) {
        self.outboxes.lock().remove(outbox);
    }

    /// Exports the gauges every few seconds until `end` is cancelled.
    pub async fn export_until(self: Arc<Self>, handlers: Arc<dyn Plugins>, end: CancellationToken) {
        let mut sums = Sums::default();
        // The first export comes early, when most outboxes have just been opened.
        let mut pause = EXPORT_EVERY / 5;
        while end.run_until_cancelled(sleep(pause)).await.is_some() {
            self.add_up(&mut sums);
            sums.export(&*handlers);
            pause = EXPORT_EVERY;
        }
    }

    /// Resets `sums`, and adds the current figures of every outbox.
    fn add_up(&self, sums: &mut Sums) {
        sums.0.values_mut().for_each(Sum::reset);
        for (name, figures) in &*self.outboxes.lock() {
            let sum = sums.0.entry(self.labels.outbox(name)).or_default();
            let Some(Figures { snapshot, recent, store }) = figures else {
                sum.down += 1;
                continue;
            };
            let snapshot = snapshot.load();
            sum.add(&snapshot, recent, store.listening());
            for stats in &snapshot.topics {
                let topic = self.labels.topics.label(&stats.topic);
                // Topics beyond the limit on labels get the label `other`, and have no gauges.
                let is_beyond_limit = *topic == *OTHER_TOPICS && stats.topic != OTHER_TOPICS;
                if is_beyond_limit {
                    continue;
                }
                // A topic's series may have another `outbox` label than the outbox's own series.
                let topic_sum =
                    sums.0.entry(self.labels.outbox_in_topic(name, &topic)).or_default();
                if snapshot.counted_at.is_some() {
                    topic_sum.counted.insert(topic.clone());
                }
                let (counts, ages) = topic_sum.topics.entry(topic).or_default();
                add_topic(counts, stats);
                *ages = ages.longest(recent.waits.lock().ages(&stats.topic));
            }
        }
    }
}

impl Sum {
    /// Sets the totals to those of no outbox, but keeps every series that has been exported.
    fn reset(&mut self) {
        let topics =
            std::mem::take(&mut self.topics).into_keys().map(|topic| (topic, Default::default()));
        *self = Sum {
            topics: topics.collect(),
            counted: std::mem::take(&mut self.counted),
            is_listening: self.is_listening.map(|_| true),
            endpoints: self.endpoints.map(|_| EndpointCounts::default()),
            ..Sum::default()
        };
    }

    /// Adds an outbox's figures, except for those of its topics.
    fn add(&mut self, snapshot: &Snapshot, recent: &Recent, listening: Listening) {
        let is_database_up = snapshot.answers();
        if is_database_up && recent.why_stopped().is_none() {
            self.up += 1;
        } else {
            self.down += 1;
        }
        if listening != Listening::Never {
            let are_others_listening = self.is_listening.unwrap_or(true);
            self.is_listening = Some(are_others_listening && listening == Listening::Yes);
        }
        if let Some(counts) = recent.waits.lock().endpoints {
            let sum = self.endpoints.get_or_insert_default();
            sum.healthy += counts.healthy;
            sum.newly_failing += counts.newly_failing;
            sum.failing += counts.failing;
        }
        let age_s =
            snapshot.current_holder().and_then(|oldest_transaction| oldest_transaction.age_s);
        self.oldest_transaction_s = self.oldest_transaction_s.max(age_s.unwrap_or(0.0));
    }
}

fn add_topic(sum: &mut TopicStats, stats: &TopicStats) {
    sum.pending += stats.pending;
    sum.processing += stats.processing;
    sum.held += stats.held;
    sum.delivered += stats.delivered;
    sum.dead += stats.dead;
    sum.blocked_keys += stats.blocked_keys;
    sum.resting_keys += stats.resting_keys;
    sum.oldest_due_ms = sum.oldest_due_ms.max(stats.oldest_due_ms);
}

impl Sums {
    fn export(&self, handlers: &dyn Plugins) {
        let mut topics = HashSet::new();
        for (outbox, sum) in &self.0 {
            gauge!("outboxd_outboxes", "outbox" => outbox.clone(), "state" => "up").set(sum.up);
            gauge!("outboxd_outboxes", "outbox" => outbox.clone(), "state" => "down").set(sum.down);
            gauge!("outboxd_oldest_snapshot_seconds", "outbox" => outbox.clone())
                .set(sum.oldest_transaction_s);
            if let Some(is_listening) = sum.is_listening {
                gauge!("outboxd_listener_up", "outbox" => outbox.clone())
                    .set(u8::from(is_listening));
            }
            if let Some(counts) = sum.endpoints {
                export_endpoints(&[Label::new("outbox", outbox.clone())], counts);
            }
            for (topic, (stats, ages)) in &sum.topics {
                let labels =
                    [Label::new("outbox", outbox.clone()), Label::new("topic", topic.clone())];
                if sum.counted.contains(topic) {
                    let has_plugin = handlers.route(topic).is_some();
                    export_topic(&labels, stats, has_plugin);
                    ages.export(&labels);
                } else {
                    export_topic_lag(&labels, stats);
                }
                topics.insert(topic);
            }
        }
        topics.into_iter().for_each(|topic| export_parked(topic, handlers));
    }
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;

    use outboxd_core::{Lane, Order, Reason, Settlement, Transition};
    use outboxd_fakes::Shortcuts as _;
    use outboxd_fakes::Unaudited as _;
    use outboxd_fakes::{MemoryMessage, MemoryStore, NoPlugins};
    use outboxd_store::delivery::DeliveryStore as _;
    use outboxd_store::{NewEndpoint, new_endpoint_secret};
    use tokio::time::Instant;

    use super::super::gauges::{Gauges, count_until};
    use super::super::labels::OUTBOX_LABELS_MAX;
    use super::*;

    fn with_pending(pending: u64) -> Option<Figures> {
        let topics = vec![TopicStats { topic: "a".into(), pending, ..TopicStats::default() }];
        let snapshot = Arc::new(ArcSwap::from_pointee(Snapshot {
            answered_at: Some(Instant::now()),
            counted_at: Some(Instant::now()),
            topics,
            ..Snapshot::default()
        }));
        Some(Figures { snapshot, recent: Arc::default(), store: Arc::new(MemoryStore::default()) })
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_message_of_an_idle_outbox_keeps_aging_and_its_endpoints_are_counted() {
        const TOPIC: &str = "hooks/@endpoints";
        let store = Arc::new(MemoryStore::default());
        let recent = Arc::<Recent>::default();
        let hour = Duration::from_secs(3600);
        let url = "https://acme.example/".into();
        let topics = vec!["*".into()];
        let secret = new_endpoint_secret();
        store
            .add_endpoint(&NewEndpoint {
                tenant: "acme".into(),
                url,
                topics,
                headers: BTreeMap::new(),
                secret,
                config: None,
            })
            .await
            .unwrap();
        store.put(MemoryMessage {
            topic: TOPIC.into(),
            payload: b"{}".to_vec(),
            ..MemoryMessage::default()
        });
        let claim = store
            .claim_oldest(&[Lane::new(TOPIC, 1, Order::None)], hour, u32::MAX)
            .await
            .unwrap()
            .claims
            .remove(0);
        let retry =
            Transition::Pending { after: hour, reason: Reason::Retry, error: "later".into() };
        store.settle(&[Settlement::of(&claim, retry)]).await.unwrap();
        let fleet = FleetMetrics::default();
        let mut sums = Sums::default();
        let snapshot = Arc::<ArcSwap<Snapshot>>::default();
        fleet.set(
            "eu".into(),
            Some(Figures {
                snapshot: snapshot.clone(),
                recent: recent.clone(),
                store: store.clone(),
            }),
        );
        let cadence = recent.activity.cadence(CancellationToken::new());
        tokio::spawn(count_until(
            store.clone(),
            store,
            outboxd_fakes::plugins(Arc::new(outboxd_fakes::NoPlugins)),
            snapshot,
            recent.waits.clone(),
            Gauges::Fleet,
            cadence,
        ));

        sleep(hour / 12).await;

        fleet.add_up(&mut sums);
        let recorder = PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&recorder, || {
            sums.export(&*outboxd_fakes::plugins(Arc::new(NoPlugins)))
        });
        let rendered = recorder.handle().render();
        for line in [
            r#"outboxd_oldest_waiting_seconds{outbox="eu",topic="hooks/@endpoints",cause="failure"} 300"#,
            r#"outboxd_oldest_waiting_seconds{outbox="eu",topic="hooks/@endpoints",cause="key"} 0"#,
            r#"outboxd_endpoints{outbox="eu",state="healthy"} 1"#,
        ] {
            assert!(rendered.contains(line), "{line} is not in {rendered}");
        }
    }

    #[tokio::test]
    async fn outboxes_past_the_limit_are_summed_and_a_removed_one_counts_nothing() {
        let fleet = FleetMetrics::default();
        let mut sums = Sums::default();
        (0..OUTBOX_LABELS_MAX + 3)
            .for_each(|n| fleet.set(format!("tenants/{n:03}").into(), with_pending(2)));
        fleet.set("us".into(), None);
        fleet.add_up(&mut sums);
        fleet.remove("tenants/000");

        fleet.add_up(&mut sums);
        let recorder = PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&recorder, || {
            sums.export(&*outboxd_fakes::plugins(Arc::new(NoPlugins)))
        });

        let rendered = recorder.handle().render();
        for line in [
            r#"outboxd_messages{outbox="tenants/000",topic="a",state="pending"} 0"#,
            r#"outboxd_messages{outbox="tenants/001",topic="a",state="pending"} 2"#,
            r#"outboxd_messages{outbox="tenants/*",topic="a",state="pending"} 6"#,
            r#"outboxd_outboxes{outbox="tenants/*",state="up"} 3"#,
            r#"outboxd_outboxes{outbox="us",state="down"} 1"#,
        ] {
            assert!(
                rendered.lines().any(|rendered| rendered == line),
                "{line} is not in {rendered}"
            );
        }
    }
}
