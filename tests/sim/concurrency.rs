//! Automatic concurrency: a real relay against modelled targets, in virtual time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use outboxd_base::handler::{CallControl, Handled, Handler, Handlers, Route, Scaling};
use outboxd_core::concurrency::{CONCURRENCY_MAX, CONCURRENCY_START, Restraint};
use outboxd_core::{Admission, Claim, Jitter, Order, Outcome, PAYLOAD_BYTES_MAX_DEFAULT, RetryPolicy};
use outboxd_relay::concurrency::ObservedHandlers;
use outboxd_relay::delivery::{Relay, RelayOptions};
use outboxd_store::{MemoryMessage, MemoryStore, OnDelivered};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const CALL: Duration = Duration::from_millis(200);
const MEMORY_BUDGET: u64 = 1 << 30;
/// How many messages wait at any time.
const BACKLOG: usize = 1500;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Slow,
    /// It responds with this status to every tenth message.
    Rejects(u16),
    /// It responds 429 while this many requests are in flight.
    Accepts(usize),
    /// It works on this many requests at a time, and queues the others.
    Queues(usize),
}

struct Target {
    kind: Kind,
    instance_bytes: u64,
    workers: Semaphore,
    accepted: AtomicUsize,
    refused: AtomicUsize,
}

#[async_trait]
impl Handler for Target {
    async fn handle(&self, claim: &Arc<Claim>, _: CallControl) -> Handled {
        let refuse = |status| {
            self.refused.fetch_add(1, Relaxed);
            let outcome = Outcome::Retry { error: "refused".into(), after: None };
            Handled { http_status: Some(status), ..Handled::new(outcome) }
        };
        sleep(Duration::from_millis(1)).await;
        let _worker = match self.kind {
            Kind::Rejects(status) if claim.message.key.is_some() => return refuse(status),
            Kind::Accepts(_) if self.workers.available_permits() == 0 => return refuse(429),
            _ => self.workers.acquire().await.expect("it is never closed"),
        };
        sleep(CALL).await;
        self.accepted.fetch_add(1, Relaxed);
        Handled::new(Outcome::Success)
    }
}

struct Plugin(Arc<Target>);

impl Handlers for Plugin {
    fn route(&self, _: &str) -> Option<Route> {
        Some(Route {
            plugin: "shop".into(),
            handler: self.0.clone(),
            policy: Arc::new(RetryPolicy::default()),
            concurrency: CONCURRENCY_START,
            batch: None,
            order: Order::None,
            spacing: Duration::ZERO,
            rate: None,
            admission: Admission::Open,
        })
    }

    fn plugins(&self) -> usize {
        1
    }

    fn scaling(&self, _: &str) -> Option<Scaling> {
        Some(Scaling { deadline: Duration::from_secs(15), instance_bytes: self.0.instance_bytes })
    }
}

/// What the last seconds of a run were like.
#[derive(Debug)]
struct Seen {
    /// The calls that the target had in flight on average.
    busy: f64,
    refusals_per_message: f64,
    limit: usize,
    restraint: Restraint,
}

async fn run(kind: Kind, concurrency: usize, instance_bytes: u64, seconds: u32) -> Seen {
    let workers = Semaphore::new(if let Kind::Accepts(most) | Kind::Queues(most) = kind { most } else { 10_000 });
    let target = Arc::new(Target { kind, instance_bytes, workers, accepted: 0.into(), refused: 0.into() });
    let options = RelayOptions { concurrency, ..RelayOptions::default() };
    let handlers = Arc::new(ObservedHandlers::new(Arc::new(Plugin(target.clone())), &options, MEMORY_BUDGET));
    let store = Arc::new(MemoryStore::new(PAYLOAD_BYTES_MAX_DEFAULT, OnDelivered::Delete));
    let relay = Relay::new(store.clone(), handlers.clone(), Arc::new(|| Jitter::new(0.5)), options);
    tokio::spawn(async move { relay.run(CancellationToken::new()).await });

    let (mut published, mut counts) = (0, Vec::new());
    for _ in 0..5 * seconds {
        counts.push((target.accepted.load(Relaxed), target.refused.load(Relaxed)));
        while published < BACKLOG + target.accepted.load(Relaxed) * 10 / 9 {
            let key = (published % 10 == 0).then(|| "bad".into());
            store.put(MemoryMessage { topic: "orders".into(), key, payload: b"{}".to_vec(), ..Default::default() });
            published += 1;
        }
        sleep(CALL).await;
    }
    let (from, to) = (counts.len() * 2 / 3, counts.len() - 1);
    let (accepted, refused) = ((counts[to].0 - counts[from].0) as f64, (counts[to].1 - counts[from].1) as f64);
    let status = handlers.concurrency().remove(0);
    let busy = accepted / (to - from) as f64;
    Seen { busy, refusals_per_message: refused / accepted, limit: status.limit, restraint: status.restraint }
}

async fn automatic(kind: Kind, seconds: u32) -> Seen {
    run(kind, RelayOptions::AUTOMATIC, 1 << 20, seconds).await
}

#[tokio::test(start_paused = true)]
async fn a_slow_target_gets_the_most_calls_within_seconds_even_with_bad_payloads() {
    for kind in [Kind::Slow, Kind::Rejects(500)] {
        let seen = automatic(kind, 6).await;

        assert!(seen.busy > 0.8 * CONCURRENCY_MAX as f64, "{kind:?}: {seen:?}");
        assert_eq!((seen.limit, seen.restraint), (CONCURRENCY_MAX, Restraint::Maximum));
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_target_is_kept_busy_and_refuses_few_requests() {
    let seen = automatic(Kind::Accepts(4), 60).await;

    assert!(seen.busy > 3.0 && seen.refusals_per_message < 0.2, "{seen:?}");
    assert_eq!(seen.restraint, Restraint::Refusals);
}

#[tokio::test(start_paused = true)]
async fn messages_that_are_always_refused_do_not_throttle_the_others() {
    let seen = automatic(Kind::Rejects(429), 12).await;

    assert!(seen.busy >= CONCURRENCY_START as f64, "{seen:?}");
}

#[tokio::test(start_paused = true)]
async fn a_target_that_queues_requests_gets_few_more_than_it_works_on() {
    let seen = automatic(Kind::Queues(16), 60).await;

    assert!(seen.busy > 15.0 && seen.limit <= 32, "{seen:?}");
}

#[tokio::test(start_paused = true)]
async fn large_instances_limit_the_growth_but_never_the_start() {
    for (instance_bytes, limit) in [(MEMORY_BUDGET / 40, 40), (2 * MEMORY_BUDGET, CONCURRENCY_START)] {
        let seen = run(Kind::Slow, RelayOptions::AUTOMATIC, instance_bytes, 6).await;

        assert_eq!((seen.limit, seen.restraint), (limit, Restraint::Memory));
    }
}

#[tokio::test(start_paused = true)]
async fn a_fixed_limit_stays_and_is_named_as_the_bottleneck() {
    for (concurrency, restraint) in [(64, Restraint::PluginSetting), (8, Restraint::RelaySetting)] {
        let seen = run(Kind::Slow, concurrency, 1 << 20, 6).await;

        assert_eq!((seen.limit, seen.restraint), (CONCURRENCY_START, restraint));
    }
}
