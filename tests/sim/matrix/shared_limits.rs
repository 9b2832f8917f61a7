//! Tests the rate and concurrency limits that all relays share, by the requests that reach their
//! target.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use outboxd_base::plugins::{Bottleneck, Plugins, Route};
use outboxd_core::Rate;
use outboxd_fakes::MemoryStore;
use outboxd_relay::delivery::{Dispatcher, SharedLimit};
use outboxd_store::{OutboxError, OutboxLimits, StoredLimit};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::cell::{BATCH, Cell, Load, SHAPES, Shape};
use super::plugin::{publish, route};
use super::target::Target;
use super::{dispatcher_for, store};
use crate::assembly::simulate;
use crate::faults::Random;

const SECOND: Duration = Duration::from_secs(1);

/// Simulates the limit's row in the database. A statement takes a few milliseconds, and the
/// database's clock is unrelated to the relays'.
struct Row {
    stored: Mutex<StoredLimit>,
    started: Instant,
    random: Random,
    is_down: AtomicBool,
    statements: AtomicUsize,
}

impl Row {
    async fn statement<T>(
        &self,
        run: impl FnOnce(&mut StoredLimit) -> T,
    ) -> Result<T, OutboxError> {
        self.statements.fetch_add(1, Relaxed);
        sleep(self.random.millis(1..3)).await;
        if self.is_down.load(Relaxed) {
            return Err(OutboxError::unavailable("connection refused"));
        }
        let result = run(&mut self.stored.lock().expect("not poisoned"));
        sleep(self.random.millis(1..3)).await;
        Ok(result)
    }
}

#[async_trait]
impl OutboxLimits for Row {
    async fn read_limit(&self, _: &str) -> Result<StoredLimit, OutboxError> {
        self.statement(|row| StoredLimit {
            now_us: (1 << 50) + self.started.elapsed().as_micros() as i64,
            ..row.clone()
        })
        .await
    }

    async fn write_limit(&self, _: &str, revision: i64, state: &str) -> Result<bool, OutboxError> {
        let next = StoredLimit { revision: revision + 1, state: state.into(), now_us: 0 };
        self.statement(|row| (row.revision == revision).then(|| *row = next).is_some()).await
    }
}

/// An API with a shared limit, and the outbox of the relays that call it.
struct Vendor {
    limit: SharedLimit,
    row: Arc<Row>,
    store: Arc<MemoryStore>,
}

struct Process {
    dispatcher: Arc<Dispatcher>,
    shutdown: CancellationToken,
    task: JoinHandle<()>,
}

/// Returns a shared limit. Zero turns the rate or the concurrency off.
fn limit(rate: f64, concurrency: usize) -> SharedLimit {
    SharedLimit {
        rate: Rate::per_second(rate),
        concurrency: (concurrency > 0).then_some(concurrency),
    }
}

fn route_with_shared_limit(name: &str, target: &Arc<Target>) -> Route {
    let mut route = route(name, target);
    route.limits.shared = Some("vendor".into());
    route
}

impl Vendor {
    fn new(limit: SharedLimit) -> Vendor {
        let row = Row {
            stored: Mutex::default(),
            started: Instant::now(),
            random: Random::new(1),
            is_down: false.into(),
            statements: 0.into(),
        };
        Vendor { limit, row: Arc::new(row), store: store() }
    }

    fn publish(&self, name: &'static str, cell: Cell) -> Arc<Target> {
        let target = Arc::new(Target::new(cell));
        tokio::spawn(publish(name, target.clone(), self.store.clone()));
        target
    }

    fn start(&self, routes: Vec<Route>, is_once: bool) -> Process {
        self.start_for(&self.store, None, routes, is_once)
    }

    fn start_for(
        &self,
        store: &Arc<MemoryStore>,
        outbox: Option<&str>,
        routes: Vec<Route>,
        is_once: bool,
    ) -> Process {
        let dispatcher = dispatcher_for(routes, &self.row.random);
        dispatcher.set_limits([("vendor".into(), self.limit)].into());
        let relay = dispatcher.relay(store.clone(), outbox.map(Into::into));
        let shutdown = CancellationToken::new();
        let token = shutdown.clone();
        let row = self.row.clone();
        let renewing = dispatcher.clone();
        let task = tokio::spawn(async move {
            let end = CancellationToken::new();
            tokio::join!(renewing.share_limit("vendor", row, end.clone()), async {
                if is_once {
                    _ = relay.run_once(token).await
                } else {
                    _ = relay.run(token).await
                }
                end.cancel();
            });
        });
        Process { dispatcher, shutdown, task }
    }

    /// Checks that the limit was never exceeded, and returns what share of it was used. That share
    /// leaves out the first and the last fifth of the requests.
    fn check(&self, targets: &[&Target], what: &str) -> f64 {
        let mut times =
            Vec::from_iter(targets.iter().flat_map(|target| target.state().requests.clone()));
        times.sort_by(f64::total_cmp);
        let mut allowed = f64::INFINITY;
        if let Some(rate) = self.limit.rate {
            allowed = rate.interval().as_secs_f64().recip();
            let mut bucket = 1.0;
            for pair in times.windows(2) {
                bucket = f64::max(bucket - (pair[1] - pair[0]) * allowed, 0.0) + 1.0;
                assert!(
                    bucket <= 2.0 + allowed / 8.0,
                    "{what}: a burst of {bucket} at {} s",
                    pair[1]
                );
            }
        }
        if let Some(concurrency) = self.limit.concurrency {
            assert!(targets[0].state().in_flight_max <= concurrency, "{what}");
            allowed = allowed.min(concurrency as f64 / targets[0].cell.call);
        }
        let steady = &times[times.len() / 5..times.len() * 4 / 5];
        (steady.len() - 1) as f64 / (steady[steady.len() - 1] - steady[0]) / allowed
    }
}

fn backlog(call: f64, messages: usize) -> Cell {
    Cell { call, messages, ..Cell::of("unlimited") }
}

/// Delivers a backlog, and returns how much of the limit that used.
fn drain(limit: SharedLimit, cell: Cell) -> f64 {
    let what = format!("{limit:?} {cell}");
    let used = simulate(async {
        let vendor = Vendor::new(limit);
        let target = vendor.publish("shop", cell);
        for process in Vec::from_iter(
            (0..cell.relays)
                .map(|_| vendor.start(vec![route_with_shared_limit("shop", &target)], true)),
        ) {
            process.task.await.unwrap();
        }
        assert_eq!(target.state().lateness.len(), cell.messages, "{what}");
        vendor.check(&[&target], &what)
    });
    println!("{what}: {used:.2}");
    used
}

/// An ordinary run takes every eleventh combination, and one with `OUTBOXD_MATRIX` all of them.
#[test]
fn a_backlog_uses_its_limit_and_never_exceeds_it() {
    let limits = [
        (limit(1.0 / 60.0, 0), backlog(0.2, 10)),
        (limit(10.0, 0), backlog(0.2, 150)),
        (limit(100.0, 0), backlog(0.02, 600)),
        (limit(1000.0, 0), backlog(0.005, 3000)),
        (limit(0.0, 1), backlog(0.2, 60)),
        (limit(0.0, 3), backlog(60.0, 30)),
        (limit(0.0, 10), backlog(0.2, 400)),
        (limit(40.0, 10), backlog(0.1, 400)),
    ];
    let shaped = limits
        .into_iter()
        .flat_map(|(limit, cell)| SHAPES.map(|shape| (limit, Cell { shape, ..cell })));
    let all = shaped
        .flat_map(|(limit, cell)| [1, 2, 3, 5].map(|relays| (limit, Cell { relays, ..cell })));
    let mut underused = Vec::new();
    for (limit, mut cell) in
        all.step_by(if std::env::var_os("OUTBOXD_MATRIX").is_some() { 1 } else { 11 })
    {
        if cell.shape == Shape::Batches {
            // That many batches a second are more than the memory store can simulate.
            if cell.messages > 400 {
                continue;
            }
            cell = Cell { messages: cell.messages * BATCH, slots: Some(16), ..cell };
        }
        underused.extend((drain(limit, cell) < 0.85).then(|| format!("{limit:?} {cell}")));
    }
    assert!(underused.is_empty(), "{underused:#?}");
}

#[test]
fn a_rate_is_used_although_some_relays_have_few_of_the_slots() {
    for (relays, slots, call) in
        [(5, None, 0.1), (2, Some(6), 0.2), (3, Some(4), 0.25), (5, Some(2), 0.1)]
    {
        let cell = Cell { relays, slots, ..backlog(call, 400) };

        let used = drain(limit(40.0, 10), cell);

        assert!(used >= 0.85, "{cell}: {used}");
    }
}

#[test]
fn a_trickle_on_other_relays_is_on_time_and_leaves_the_rest_to_a_backlog() {
    for limit in [limit(20.0, 0), limit(0.0, 8)] {
        simulate(async {
            let vendor = Vendor::new(limit);
            let news = vendor.publish("news", backlog(0.4, 600));
            let resets = vendor
                .publish("resets", Cell { load: Load::Stream, slots: Some(1), ..backlog(0.4, 50) });
            vendor.start(vec![route_with_shared_limit("news", &news)], false);
            (0..4).for_each(|_| {
                _ = vendor.start(vec![route_with_shared_limit("resets", &resets)], false)
            });

            news.figures().await;

            let late = resets.figures().await;
            let used = vendor.check(&[&news, &resets], "uneven");
            assert!(used >= 0.85 && late.p99 <= 2.0, "{limit:?}: {used} was used; {late:?}");
        });
    }
}

#[test]
fn a_single_message_waits_for_at_most_one_call_of_another_plugins_backlog() {
    for (limit, call) in [
        (limit(1.0 / 60.0, 0), 0.2),
        (limit(10.0, 0), 0.2),
        (limit(0.0, 1), 20.0),
        (limit(0.0, 2), 0.1),
    ] {
        for has_own_relay in [false, true] {
            simulate(async {
                let vendor = Vendor::new(limit);
                let news = vendor.publish("news", backlog(call, 300));
                let resets = Arc::new(Target::new(backlog(call, 1)));
                for relay in 0..3 {
                    let mut routes = vec![
                        route_with_shared_limit("news", &news),
                        route_with_shared_limit("resets", &resets),
                    ];
                    routes.retain(|route| {
                        !has_own_relay || (relay == 2) == (&*route.plugin == "resets")
                    });
                    vendor.start(routes, false);
                }
                sleep(5 * SECOND).await;

                publish("resets", resets.clone(), vendor.store.clone()).await;

                let at = resets.figures().await.mean;
                let passed =
                    news.state().requests.iter().filter(|time| (5.0..at).contains(*time)).count();
                assert!(
                    at <= 7.0 || passed <= 1,
                    "{limit:?}, {has_own_relay}: at {at} s, after {passed} others"
                );
            });
        }
    }
}

#[test]
fn a_backlog_in_one_relays_outbox_does_not_starve_the_same_plugin_in_anothers() {
    for limit in [limit(0.0, 1), limit(100.0, 4), limit(10.0, 0)] {
        simulate(async {
            let vendor = Vendor::new(limit);
            let eu = vendor.publish("shop", backlog(0.2, 600));
            vendor.start_for(
                &vendor.store,
                Some("eu"),
                vec![route_with_shared_limit("shop", &eu)],
                false,
            );
            let us = Arc::new(Target::new(backlog(0.2, 1)));
            let us_store = store();
            vendor.start_for(
                &us_store,
                Some("us"),
                vec![route_with_shared_limit("shop", &us)],
                false,
            );
            sleep(5 * SECOND).await;

            publish("shop", us.clone(), us_store).await;

            let at = us.figures().await.mean;
            assert!(at <= 7.0, "{limit:?}: at {at} s");
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_limit_holds_through_restarts_a_kill_and_an_outage() {
    let vendor = Vendor::new(limit(5.0, 3));
    let target = vendor.publish("shop", backlog(0.4, 600));
    let start = || vendor.start(vec![route_with_shared_limit("shop", &target)], false);
    let sent_in = async |seconds: u32| {
        let before = target.state().requests.len();
        sleep(seconds * SECOND).await;
        target.state().requests.len() - before
    };
    let mut processes = [start(), start(), start()];
    for process in &mut processes {
        assert!(sent_in(5).await >= 15);
        std::mem::replace(process, start()).shutdown.cancel();
    }

    sleep(5 * SECOND).await;
    processes[1..].iter().for_each(|process| process.task.abort());
    sleep(31 * SECOND).await;
    assert!(sent_in(10).await >= 45, "the dead relays' slots are back");

    vendor.row.is_down.store(true, Relaxed);
    sleep(2 * SECOND).await;
    assert_eq!(sent_in(40).await, 0);
    let waits_for = processes[0].dispatcher.statuses().remove(0).waits_for;
    assert!(
        matches!(waits_for, Some(Bottleneck::Shared { problem: Some(why), .. }) if why.contains("connection refused"))
    );
    vendor.row.is_down.store(false, Relaxed);
    assert!(sent_in(10).await >= 38);
    vendor.check(&[&target], "faults");
}

#[tokio::test(start_paused = true)]
async fn an_unknown_limit_starts_nothing_and_an_unused_one_runs_no_statement() {
    let vendor = Vendor::new(limit(1.0 / 3600.0, 0));
    let target = vendor.publish("shop", backlog(0.2, 10));
    let process = vendor.start(vec![route_with_shared_limit("shop", &target)], false);
    for (name, limit, expected) in
        [("other", vendor.limit, 0), ("vendor", vendor.limit, 1), ("vendor", limit(10.0, 0), 10)]
    {
        process.dispatcher.set_limits([(name.into(), limit)].into());
        sleep(5 * SECOND).await;
        assert_eq!(target.state().requests.len(), expected);
    }

    let before = vendor.row.statements.load(Relaxed);
    sleep(60 * SECOND).await;

    assert_eq!(vendor.row.statements.load(Relaxed), before);
}
