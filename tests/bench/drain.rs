//! Measures *drains*: relays start on a filled outbox, and run until it is empty. Other parts of
//! the benchmark use [`drain`] and [`Relays`] too.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_base::plugins::Plugins;
use outboxd_core::Jitter;
use outboxd_relay::delivery::{Dispatcher, RelayOptions};
use outboxd_relay::metrics::Metered;
use outboxd_store::{OnDelivered, SqliteSynchronous};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::cpu::{self, micros};
use crate::observed::{ObservedStore, StoreStats};
use crate::plugins::{Component, Native};
use crate::raw;
use crate::report::{Report, median};
use crate::stage::{Outbox, Stage};

/// Running relays that share one outbox.
pub struct Relays {
    pub stats: Arc<StoreStats>,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

/// Fixed settings, so that a measurement doesn't include the time that a relay takes to adapt.
pub fn options() -> RelayOptions {
    RelayOptions {
        concurrency: outboxd_relay::delivery::Concurrency::Fixed(64),
        round_interval: Duration::from_millis(10),
        ..RelayOptions::default()
    }
}

impl Relays {
    /// Starts relays, each with connections of its own and with the metrics that `outboxd run`
    /// adds.
    pub async fn start(outbox: &Outbox, handlers: Arc<dyn Plugins>, relays: usize) -> Relays {
        Relays::start_with(outbox, handlers, relays, options()).await
    }

    pub async fn start_with(
        outbox: &Outbox,
        handlers: Arc<dyn Plugins>,
        relays: usize,
        options: RelayOptions,
    ) -> Relays {
        let stats = StoreStats::new();
        let stop = CancellationToken::new();
        let mut tasks = JoinSet::new();
        for _ in 0..relays {
            let metered =
                Arc::new(Metered::new(outbox.store().await.outbox.clone(), Arc::default()));
            let store = ObservedStore::new(metered, stats.clone());
            let draw_jitter = Arc::new(|| Jitter::new(fastrand::f64()));
            let relay = Dispatcher::new(handlers.clone(), options, draw_jitter).relay(store, None);
            let stop = stop.clone();
            tasks.spawn(async move {
                relay.run(stop).await;
            });
        }
        Relays { stats, stop, tasks }
    }

    pub async fn stop(self) {
        self.stop.cancel();
        self.tasks.join_all().await;
    }
}

/// The result of a drain.
#[derive(Clone, Copy)]
pub struct DrainResult {
    /// Messages a second.
    pub rate: f64,
    /// The CPU time of this process per message. Microseconds.
    pub own_cpu: f64,
    /// The CPU time of the server per message. Microseconds.
    pub server_cpu: f64,
}

impl DrainResult {
    /// Computes the result for `messages` since `started`, when this process had used the CPU time
    /// `own`. The connections must still be open.
    pub async fn of(
        outbox: &Outbox,
        messages: u64,
        started: Instant,
        own: Duration,
    ) -> DrainResult {
        let took = started.elapsed();
        let own = cpu::own() - own;
        let messages = messages as f64;
        let own_cpu = micros(own) / messages;
        let server_cpu = micros(cpu::of_server(outbox).await) / messages;
        DrainResult { rate: messages / took.as_secs_f64(), own_cpu, server_cpu }
    }
}

/// Runs relays from their start until the last message is delivered and settled.
pub async fn drain(
    outbox: &Outbox,
    handlers: Arc<dyn Plugins>,
    messages: u64,
    relays: usize,
) -> DrainResult {
    let started = Instant::now();
    let own = cpu::own();
    let relays = Relays::start(outbox, handlers, relays).await;
    relays.stats.wait_for_delivered(messages).await;
    let drained = DrainResult::of(outbox, messages, started, own).await;
    let claimed = relays.stats.counts().claimed;
    relays.stop().await;
    assert_eq!(claimed, messages, "{} messages were claimed twice", claimed - messages);
    drained
}

/// Measures drains beside the raw loop and without the sandbox.
pub async fn measure(stage: &Stage, report: &mut Report, messages: u64, rounds: usize) {
    let component = Component::load().await;
    let mut raw = vec![];
    let mut deleted = vec![];
    let mut native = vec![];
    let mut kept = vec![];
    for _ in 0..rounds {
        let outbox = stage.postgres(OnDelivered::Delete).await;
        outbox.fill(messages, 1).await;
        raw.push(raw::drain(&outbox, messages).await);
        let outbox = stage.postgres(OnDelivered::Delete).await;
        outbox.fill(messages, 1).await;
        deleted.push(drain(&outbox, component.handlers(), messages, 1).await);
        let outbox = stage.postgres(OnDelivered::Delete).await;
        outbox.fill(messages, 1).await;
        native.push(drain(&outbox, outboxd_fakes::plugins(Arc::new(Native)), messages, 1).await);
        let outbox = stage.postgres(OnDelivered::Keep).await;
        outbox.fill(messages, 1).await;
        kept.push(drain(&outbox, component.handlers(), messages, 1).await);
    }
    for (what, drained) in [
        ("raw SQL loop, delete", &raw),
        ("drain, delete on success", &deleted),
        ("drain, native handler", &native),
        ("drain, delivered are kept", &kept),
    ] {
        report.add(what, rates(drained), "messages/s");
        report.add(
            format!("{what}: here, a message"),
            per_round(drained, |drained| drained.own_cpu),
            "µs of a core",
        );
        let server = per_round(drained, |drained| drained.server_cpu);
        report.add(format!("{what}: the server, a message"), server, "µs of a core");
    }
    let raw = rates(&raw);
    let deleted = rates(&deleted);
    let native = rates(&native);
    report.add_with_target("drain, over the raw loop", ratio(&deleted, &raw), "x", "at least 1.0");
    report.add("drain, native handler, over the raw loop", ratio(&native, &raw), "x");
    report.add_with_target(
        "native handler, over the component",
        ratio(&native, &deleted),
        "x",
        "at most 1.5",
    );
}

fn rates(drained: &[DrainResult]) -> Vec<f64> {
    drained.iter().map(|drained| drained.rate).collect()
}

/// Returns one value for each round.
pub fn per_round<T>(rounds: &[T], value: impl Fn(&T) -> f64) -> Vec<f64> {
    rounds.iter().map(value).collect()
}

/// Measures several relays on one outbox, and asserts that none claims a message twice.
pub async fn relays(stage: &Stage, report: &mut Report, messages: u64, rounds: usize) {
    let component = Component::load().await;
    let mut rates = [vec![], vec![], vec![]];
    for _ in 0..rounds {
        for (rates, relays) in rates.iter_mut().zip([1, 2, 4]) {
            let outbox = stage.postgres(OnDelivered::Delete).await;
            outbox.fill(messages, 1).await;
            rates.push(drain(&outbox, component.handlers(), messages, relays).await.rate);
        }
    }
    let [one, two, four] = rates;
    report.add("drain, 1 relay", median(&one), "messages/s");
    report.add("2 relays, over one", ratio(&two, &one), "x");
    report.add_with_target("4 relays, over one", ratio(&four, &one), "x", "at least 1.0");
}

/// Measures messages of as many topics as a large system has, beside messages of one topic.
pub async fn topics(stage: &Stage, report: &mut Report, messages: u64, rounds: usize) {
    let component = Component::load().await;
    let mut one = vec![];
    let mut many = vec![];
    for _ in 0..rounds {
        for (rates, topics) in [(&mut one, 1), (&mut many, 200)] {
            let outbox = stage.postgres(OnDelivered::Delete).await;
            outbox.fill(messages, topics).await;
            rates.push(drain(&outbox, component.handlers(), messages, 1).await.rate);
        }
    }
    report.add("drain, 200 topics", median(&many), "messages/s");
    report.add("200 topics, over one", ratio(&many, &one), "x");
}

pub async fn sqlite(stage: &Stage, report: &mut Report, messages: u64, rounds: usize) {
    let component = Component::load().await;
    let mut full = vec![];
    let mut normal = vec![];
    for _ in 0..rounds {
        for (drained, synchronous) in
            [(&mut full, SqliteSynchronous::Full), (&mut normal, SqliteSynchronous::Normal)]
        {
            let outbox = stage.sqlite(synchronous).await;
            outbox.fill(messages, 1).await;
            drained.push(drain(&outbox, component.handlers(), messages, 1).await);
        }
    }
    report.add("SQLite drain, synchronous full", rates(&full), "messages/s");
    report.add_with_target(
        "SQLite drain, synchronous normal",
        rates(&normal),
        "messages/s",
        "at least 10000",
    );
    report.add(
        "SQLite drain, normal: here, a message",
        per_round(&normal, |drained| drained.own_cpu),
        "µs of a core",
    );
}

/// Divides each round's rate by the baseline of the same round. The two ran one after the other, so
/// other work on the machine affects both.
pub fn ratio(rates: &[f64], baseline: &[f64]) -> Vec<f64> {
    rates.iter().zip(baseline).map(|(rate, baseline)| rate / baseline).collect()
}
