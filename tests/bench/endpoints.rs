//! Customer endpoints: the cost of fan-out as the table grows, and the throughput of healthy
//! endpoints while others hang.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::State;
use axum::routing::post;
use outboxd_plugin::{Ceiling, PluginHost, PluginOptions};
use outboxd_relay::delivery::RelayOptions;
use outboxd_store::OnDelivered;
use sqlx::AssertSqlSafe;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::sleep;

use crate::drain::{DrainResult, Relays, drain, per_round};
use crate::report::Report;
use crate::stage::{Outbox, PAYLOAD, Stage};

const COPIES: &str = "hooks/@endpoints";
const ACTIVE: u64 = 1000;
const HANGING: u64 = 100;
/// A customer's server takes this long, so that the slots limit the throughput and not this
/// machine's cores.
const RESPONSE_TIME: Duration = Duration::from_millis(100);
/// The copies that are kept waiting for each healthy endpoint.
const BACKLOG: u64 = 10;

/// Measures fan-out alone: the copies' topic is paused. Messages go to tenants from all over the
/// table.
pub async fn fan_out(stage: &Stage, report: &mut Report, messages: u64, rounds: usize) {
    let (host, _folder) = start_plugin().await;
    let mut all: Vec<[DrainResult; 2]> = Vec::new();
    for _ in 0..rounds {
        let measure = async |endpoints| {
            let outbox = with_endpoints(stage, endpoints, "http://127.0.0.1").await;
            outbox
                .sql(&format!("insert into outbox_control (topic, key, paused_at) values ('{COPIES}', '', now())"))
                .await;
            publish(&outbox, messages, endpoints).await;
            outbox.sql("vacuum analyze outbox").await;
            let drained = drain(&outbox, host.handlers(), messages, 1).await;
            assert_eq!(count(&outbox, &format!("outbox where topic = '{COPIES}'")).await, messages);
            drained
        };
        all.push([measure(100).await, measure(100_000).await]);
    }
    let cpu = |drained: &DrainResult| drained.own_cpu + drained.server_cpu;
    report.add(
        "endpoint fan-out, 100 endpoints",
        per_round(&all, |[few, _]| few.rate),
        "messages/s",
    );
    report.add(
        "endpoint fan-out, 100,000 endpoints",
        per_round(&all, |[_, many]| many.rate),
        "messages/s",
    );
    let name = "endpoint fan-out, 100,000 relative to 100";
    report.add_with_target(
        format!("{name}: time"),
        per_round(&all, |[few, many]| few.rate / many.rate),
        "x",
        "at most 1.5",
    );
    report.add_with_target(
        format!("{name}: CPU"),
        per_round(&all, |[few, many]| cpu(many) / cpu(few)),
        "x",
        "at most 1.5",
    );
}

/// The server of all customers.
#[derive(Default)]
struct Customers {
    some_hang: AtomicBool,
    delivered: AtomicU64,
}

/// Compares the throughput of healthy endpoints before and while others hang. Each measurement
/// takes `window`. With `is_full_run`, it also waits for the first minute to end and for the
/// circuit breakers to open.
pub async fn hanging(stage: &Stage, report: &mut Report, window: Duration, is_full_run: bool) {
    let customers = Arc::new(Customers::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let routes =
        Router::new().route("/healthy", post(healthy)).route("/unreliable", post(unreliable));
    let server =
        tokio::spawn(axum::serve(listener, routes.with_state(customers.clone())).into_future());
    let outbox = with_endpoints(stage, ACTIVE, &url).await;
    let (host, _folder) = start_plugin().await;
    // The plugin's 64 slots, and 16 for fan-out.
    let options = RelayOptions {
        concurrency: outboxd_relay::delivery::Concurrency::Fixed(80),
        ..crate::drain::options()
    };
    let relays = Relays::start_with(&outbox, host.handlers(), 1, options).await;
    let rate = async |time: Duration| {
        let started = Instant::now();
        let before = customers.delivered.load(Relaxed);
        while started.elapsed() < time {
            refill(&outbox).await;
            sleep(Duration::from_secs(1)).await;
        }
        (customers.delivered.load(Relaxed) - before) as f64 / started.elapsed().as_secs_f64()
    };

    rate(window / 2).await;
    let baseline = rate(window).await;
    report.add("endpoints, none hanging", baseline, "requests/s");
    customers.some_hang.store(true, Relaxed);
    let started = Instant::now();
    let first = rate(if is_full_run { Duration::from_secs(60) } else { window }).await;
    report.add("endpoints, 100 of 1,000 hanging: the first minute", first / baseline, "x");
    if is_full_run {
        let after = rate(window).await;
        report.add_with_target(
            "endpoints, 100 of 1,000 hanging: after it",
            after / baseline,
            "x",
            "at least 0.4",
        );
        while count(&outbox, "outbox_keys where failures >= 5").await < HANGING {
            assert!(
                started.elapsed() < Duration::from_secs(600),
                "the circuit breakers do not open"
            );
            rate(Duration::from_secs(1)).await;
        }
        report.add(
            "endpoints, 100 of 1,000 hanging: until all breakers are open",
            started.elapsed().as_secs_f64(),
            "s",
        );
        let open = rate(window).await;
        report.add_with_target(
            "endpoints, 100 of 1,000 hanging: breakers open",
            open / baseline,
            "x",
            "at least 0.8",
        );
    }
    relays.stop().await;
    server.abort();
}

async fn healthy(State(customers): State<Arc<Customers>>, _: bytes::Bytes) {
    sleep(RESPONSE_TIME).await;
    customers.delivered.fetch_add(1, Relaxed);
}

/// Counts while it responds, so that the baseline is that of all slots.
async fn unreliable(customers: State<Arc<Customers>>, body: bytes::Bytes) {
    match customers.some_hang.load(Relaxed) {
        true => std::future::pending().await,
        false => healthy(customers, body).await,
    }
}

async fn start_plugin() -> (Arc<PluginHost>, TempDir) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let manifest = "component = \"builtin:webhook\"\ntopics = [\"orders\"]\nendpoints.tenant = \"{header.tenant}\"\n\
        grants.hosts = [\"http://127.0.0.1:*\"]\nlimits = { concurrency = 64, deadline = \"6s\" }\n";
    std::fs::write(folder.path().join("hooks.toml"), manifest).expect("the manifest is written");
    let ceiling = Ceiling {
        private_networks: vec!["127.0.0.0/8".parse().expect("a network")],
        ..Ceiling::default()
    };
    let options = PluginOptions {
        dir: folder.path().into(),
        default_concurrency: 16,
        ceiling,
        ..PluginOptions::default()
    };
    let host = PluginHost::start(options).expect("the plugin host starts");
    host.scan_once().await;
    assert_eq!(host.list()[0].error, None);
    (host, folder)
}

/// Makes an outbox with one endpoint for each of the tenants `0`, `1`, … Every tenth is unreliable.
async fn with_endpoints(stage: &Stage, endpoints: u64, url: &str) -> Outbox {
    let outbox = stage.postgres(OnDelivered::Delete).await;
    let secret = outboxd_store::new_endpoint_secret();
    let every = ACTIVE / HANGING;
    let fill = format!(
        "insert into outbox_endpoints (id, tenant, slot, url, secret)
        select 'ep_' || n, n, 1, '{url}/' || case n % {every} when 0 then 'unreliable' else 'healthy' end, '{secret}'
        from generate_series(0, {endpoints} - 1) as n"
    );
    outbox.sql(&fill).await;
    outbox.sql("vacuum analyze outbox_endpoints").await;
    outbox
}

/// Publishes to the tenants in turn. A prime step spreads neighbouring messages over the table.
async fn publish(outbox: &Outbox, messages: u64, tenants: u64) {
    let publish = format!(
        "insert into outbox (topic, payload, headers)
        select 'orders', '{PAYLOAD}', jsonb_build_object('tenant', (n::bigint * 7919 % {tenants})::text)
        from generate_series(1, {messages}) as n"
    );
    outbox.sql(&publish).await;
}

/// Publishes equally to all tenants, so that the healthy ones never run out of work.
async fn refill(outbox: &Outbox) {
    let waiting = count(
        outbox,
        "outbox where state in ('pending', 'held') and (key is null or key not like '%0')",
    )
    .await;
    publish(outbox, BACKLOG.saturating_sub(waiting / (ACTIVE - HANGING)) * ACTIVE, ACTIVE).await;
}

async fn count(outbox: &Outbox, rows: &str) -> u64 {
    let query = sqlx::query_scalar::<_, i64>(AssertSqlSafe(format!("select count(*) from {rows}")));
    query.fetch_one(&mut outbox.connection().await).await.expect("counted") as u64
}
