//! Many outboxes in one `outboxd run`, each figure beside that of a single outbox.
//!
//! The relay is a child process, so that its memory and CPU time are its own. Latencies and rates
//! come from the messages' own timestamps.

mod process;
mod tenants;

use std::time::{Duration, Instant};

use outboxd_test_support::postgres::TestPostgres;
use tokio::time::sleep;

use self::process::RelayProcess;
use self::tenants::Tenants;
use crate::cpu;
use crate::drain::ratio;
use crate::report::{Report, percentile};
use crate::stage::Stage;

/// The setting `connections_per_server` of a relay with several outboxes.
const BUDGET: usize = 20;

/// Creating thousands of tables would take minutes if each waited for the disk.
fn server_without_sync() -> TestPostgres {
    TestPostgres::start_with(&["shared_buffers=256MB", "fsync=off"])
}

/// Measures idle schemas in one database.
pub async fn idle_schemas(report: &mut Report, count: usize, seconds: u64) {
    let server = server_without_sync();
    idle(report, "1 idle outbox", &server, &Tenants::single(&server).await, seconds, [None; 4])
        .await;
    let targets = ["at most 15", "at most 250", "at most 3", "at most 2000"].map(Some);
    let schemas = Tenants::schemas(&server, count).await;
    idle(report, &format!("{count} idle schemas"), &server, &schemas, seconds, targets).await;
}

/// Measures more idle databases than connections.
pub async fn idle_databases(report: &mut Report, count: usize, seconds: u64) {
    let server = server_without_sync();
    idle(report, "1 idle database", &server, &Tenants::single(&server).await, seconds, [None; 4])
        .await;
    let databases = Tenants::databases(&server, count).await;
    let targets = [Some("at most 20"), None, None, None];
    idle(report, &format!("{count} idle databases"), &server, &databases, seconds, targets).await;
}

/// `targets` are for connections, memory, the relay's CPU and the slowest pickup. With the default
/// of 5 `seconds`, the idle time is 45 s and includes two replacements of the connections.
async fn idle(
    report: &mut Report,
    name: &str,
    server: &TestPostgres,
    tenants: &Tenants,
    seconds: u64,
    targets: [Option<&'static str>; 4],
) {
    tenants.fill(1).await;
    let relay = RelayProcess::start(&tenants.configuration("tenants"));
    let started = Instant::now();
    tenants.wait_until_delivered().await;
    report.add(
        format!("{name}: start until each has delivered"),
        started.elapsed().as_secs_f64(),
        "s",
    );
    // The start's connections and maintenance end by then.
    sleep(Duration::from_secs(6 * seconds)).await;

    let cpu = || [cpu::with_children(relay.id()), cpu::with_children(server.pid())];
    let before = cpu();
    let since = Instant::now();
    let connections = tenants::connections_max(server, Duration::from_secs(9 * seconds)).await;
    let after = cpu();
    let elapsed = since.elapsed();
    let share =
        |index: usize| 100.0 * after[index].saturating_sub(before[index]).div_duration_f64(elapsed);
    report.add_with_target(
        format!("{name}: connections"),
        connections as f64,
        "at most",
        targets[0],
    );
    report.add_with_target(
        format!("{name}: relay's memory"),
        relay.resident_mib(),
        "MiB",
        targets[1],
    );
    report.add_with_target(format!("{name}: relay's CPU"), share(0), "% of a core", targets[2]);
    report.add(format!("{name}: server's CPU"), share(1), "% of a core");

    let latencies = tenants.latencies(10 * seconds as usize, Duration::from_millis(230)).await;
    report.add(format!("{name}: publish to settled, p50"), percentile(&latencies, 0.5), "ms");
    report.add_with_target(
        format!("{name}: publish to settled, slowest"),
        percentile(&latencies, 1.0),
        "ms",
        targets[3],
    );
}

/// Measures a backlog that is spread over 20 schemas, beside the same backlog in one outbox.
pub async fn spread(stage: &Stage, report: &mut Report, messages: u64, rounds: usize) {
    const OUTBOXES: usize = 20;
    let mut rates = [vec![], vec![]];
    let mut server_cpu = [vec![], vec![]];
    for _ in 0..rounds {
        let both = [
            Tenants::single(&stage.postgres).await,
            Tenants::schemas(&stage.postgres, OUTBOXES).await,
        ];
        for (index, tenants) in both.iter().enumerate() {
            tenants.fill(messages / tenants.count() as u64).await;
            stage.postgres.execute("checkpoint");
            let before = cpu::with_children(stage.postgres.pid());
            let _relay = RelayProcess::start(&tenants.configuration("tenants"));
            tenants.wait_until_delivered().await;
            let cpu = cpu::with_children(stage.postgres.pid()).saturating_sub(before);
            server_cpu[index].push(cpu::micros(cpu) / messages as f64);
            rates[index].push(messages as f64 / tenants.delivery_seconds().await);
        }
    }
    for (index, name) in ["1 outbox", "20 outboxes"].into_iter().enumerate() {
        report.add(format!("{messages} messages in {name}"), rates[index].clone(), "messages/s");
        report.add(
            format!("{name}: server's CPU per message"),
            server_cpu[index].clone(),
            "µs of a core",
        );
    }
    report.add_with_target(
        "20 outboxes, relative to one",
        ratio(&rates[1], &rates[0]),
        "x",
        "at least 0.7",
    );
}

/// Measures one server's latency before and while another server is frozen in the middle of a
/// backlog.
pub async fn frozen(stage: &Stage, report: &mut Report, seconds: u64) {
    // With the default of 5 `seconds`, this outlasts the statement timeout twice.
    let messages = 200 * seconds as usize;
    let pause = Duration::from_millis(15);
    let single = Tenants::single(&stage.postgres).await;
    let relay = RelayProcess::start(&single.configuration("single"));
    single.latencies(1, pause).await;
    report.add(
        "1 outbox: publish to settled, p99",
        percentile(&single.latencies(messages, pause).await, 0.99),
        "ms",
    );
    drop(relay);

    let other = server_without_sync();
    let healthy = Tenants::schemas(&stage.postgres, 2).await;
    let frozen = Tenants::schemas(&other, 2).await;
    let _relay =
        RelayProcess::start(&(healthy.configuration("healthy") + &frozen.configuration("frozen")));
    for tenants in [&healthy, &frozen] {
        tenants.fill(1).await;
        tenants.wait_until_delivered().await;
    }
    let before = percentile(&healthy.latencies(messages, pause).await, 0.99);
    frozen.fill(5 * messages as u64).await;
    other.freeze();
    let during = percentile(&healthy.latencies(messages, pause).await, 0.99);
    other.thaw();
    frozen.wait_until_delivered().await;

    report.add("2 servers: publish to settled, p99", before, "ms");
    report.add("1 of 2 servers frozen: the other's p99", during, "ms");
    report.add_with_target(
        "1 of 2 servers frozen: rise of the other's p99",
        during - before,
        "ms",
        "at most 50",
    );
}
