//! The binary with the settings of a new project, under production conditions: slow and small
//! targets, open snapshots, large tables and idle relays.

use std::time::{Duration, Instant};

use outboxd_store::OnDelivered;
use outboxd_test_support::http::get;
use outboxd_test_support::stage::{RelayProcess, Stage as Project};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

use crate::cpu;
use crate::report::Report;
use crate::stage::{Outbox, PAYLOAD, Stage};
use crate::target::{Target, UNSIGNED};

const AUTOMATIC: &str = "'auto'";
/// The messages per second at which the server's CPU is compared.
const STEADY_RATE: u64 = 200;

/// An outbox that keeps delivered messages, and a target for its webhooks.
struct Setup {
    outbox: Outbox,
    target: Target,
    server_pid: u32,
}

/// The folder must outlive the relay.
struct Running(RelayProcess, #[expect(dead_code)] Project);

impl Setup {
    async fn open(stage: &Stage) -> Setup {
        Setup {
            outbox: stage.postgres(OnDelivered::Keep).await,
            target: Target::start(),
            server_pid: stage.postgres.pid(),
        }
    }

    /// Starts a relay for `topic`. `behavior` is added to the query of the target's URL, and `more`
    /// to the manifest.
    fn start(&self, topic: &str, concurrency: &str, behavior: &str, more: &str) -> Running {
        let project = Project::on(self.outbox.url.clone());
        let url = &self.target.url;
        let config = format!(
            "database = {:?}\nrelay.concurrency = {concurrency}\nsandbox.private_networks = ['127.0.0.0/8']",
            self.outbox.url
        );
        let manifest = format!(
            "component = 'builtin:webhook'\ngrants.hosts = ['http://127.0.0.1:*']\nsettings.url = '{url}?{UNSIGNED}{behavior}'\n{more}"
        );
        std::fs::write(project.config(), config).expect("written");
        std::fs::write(project.plugins().join(format!("{topic}.toml")), manifest).expect("written");
        let relay = project.relay_with(&["--admin", "127.0.0.1:0"]);
        relay.wait_for_log("delivering from");
        Running(relay, project)
    }

    fn start_new_project(&self) -> Running {
        self.start("t0", AUTOMATIC, "", "")
    }

    /// Publishes messages in one transaction, and returns the rate at which they arrive.
    async fn burst(&self, messages: u64) -> f64 {
        self.target.take_received();
        self.outbox.sql(&insert(messages)).await;
        let began = Instant::now();
        self.wait_for(messages).await;
        messages as f64 / began.elapsed().as_secs_f64()
    }

    async fn wait_for(&self, messages: u64) {
        let deadline = Instant::now() + Duration::from_secs(600);
        let mut arrived = 0;
        while arrived < messages {
            assert!(
                Instant::now() < deadline,
                "only {arrived} of {messages} messages have arrived"
            );
            sleep(Duration::from_millis(10)).await;
            arrived += self.target.take_received();
        }
    }

    /// Returns the CPU time that the server needs for a steady stream.
    async fn steady_cpu(&self, seconds: u64) -> f64 {
        let mut producer = self.outbox.connection().await;
        let mut tick = interval(Duration::from_millis(20));
        let before = cpu::with_children(self.server_pid);
        for _ in 0..50 * seconds {
            tick.tick().await;
            sqlx::raw_sql(sqlx::AssertSqlSafe(insert(STEADY_RATE / 50)))
                .execute(&mut producer)
                .await
                .expect("published");
        }
        self.wait_for(STEADY_RATE * seconds).await;
        cpu::with_children(self.server_pid).saturating_sub(before).as_secs_f64()
    }
}

fn insert(messages: u64) -> String {
    format!(
        "insert into outbox (topic, payload) select 't0', '{PAYLOAD}' from generate_series(1, {messages})"
    )
}

/// The target takes 200 ms.
pub async fn slow(stage: &Stage, report: &mut Report, seconds: u64) {
    let mut rates = Vec::new();
    for (concurrency, more) in [("64", ""), (AUTOMATIC, ""), ("1000", "limits.concurrency = 1000")]
    {
        let setup = Setup::open(stage).await;
        setup.outbox.fill(20_000 * seconds, 1).await;
        let _relay = setup.start("t0", concurrency, "&takes=200", more);
        sleep(Duration::from_secs(2 * seconds)).await;
        setup.target.take_received();
        sleep(Duration::from_secs(seconds)).await;
        rates.push(setup.target.take_received() as f64 / seconds as f64);
        report.add(
            format!("slow target, concurrency {concurrency}"),
            rates[rates.len() - 1],
            "messages/s",
        );
    }
    report.add_with_target(
        "slow target, automatic relative to 1000",
        rates[1] / rates[2],
        "x",
        "at least 0.4",
    );
}

/// The target accepts four requests at a time.
pub async fn overload(stage: &Stage, report: &mut Report, messages: u64) {
    let setup = Setup::open(stage).await;
    let _relay = setup.start("t0", AUTOMATIC, "&takes=100&accepts=4", "");
    let rate = setup.burst(messages).await;
    report.add_with_target(
        "small target, refusals per message",
        setup.target.refused() as f64 / messages as f64,
        "x",
        "at most 0.2",
    );
    report.add("small target, relative to its capacity", rate / 40.0, "x");
}

/// Another session keeps a snapshot open.
pub async fn snapshot(stage: &Stage, report: &mut Report, messages: u64, seconds: u64) {
    let setup = Setup::open(stage).await;
    let _relay = setup.start_new_project();
    let cpu = setup.steady_cpu(4 * seconds).await;
    let mut holder = setup.outbox.connection().await;
    sqlx::raw_sql("begin isolation level repeatable read; select 1")
        .execute(&mut holder)
        .await
        .expect("begun");
    let mut rates = Vec::new();
    for _ in 0..12 {
        rates.push(setup.burst(messages / 12).await);
    }
    report.add_with_target(
        format!("open snapshot, throughput after {messages} messages"),
        rates[11] / rates[0],
        "x",
        "at least 0.7",
    );
    // Until their leases have ended, polls still pass the entries that the last claims have left.
    sleep(Duration::from_secs(7 * seconds)).await;
    report.add_with_target(
        "open snapshot, the server's CPU",
        setup.steady_cpu(4 * seconds).await / cpu,
        "x",
        "at most 2",
    );
}

/// The table has many delivered messages, or many that wait for a later time.
pub async fn large_tables(stage: &Stage, report: &mut Report, rows: u64, seconds: u64) {
    let delivered = "'delivered', now() - interval '1 day', now()";
    let waiting = "'pending', null, now() + interval '1 day'";
    for (name, values, rows) in [("delivered", delivered, 2 * rows), ("waiting", waiting, rows)] {
        let setup = Setup::open(stage).await;
        let relay = setup.start_new_project();
        let cpu = setup.steady_cpu(8 * seconds).await;
        drop(relay);
        let fill = format!(
            "insert into outbox (topic, key, payload, state, delivered_at, available_at)
             select 'other', 'order-' || n, '{PAYLOAD}', {values} from generate_series(1, {rows}) as n"
        );
        for sql in [&fill, "vacuum analyze outbox", "checkpoint"] {
            setup.outbox.sql(sql).await;
        }
        let relay = setup.start_new_project();
        let ratio = setup.steady_cpu(8 * seconds).await / cpu;
        report.add_with_target(
            format!("{rows} {name} rows, the server's CPU"),
            ratio,
            "x",
            "at most 1.5",
        );
        let by_key = format!("/api/search?state=delivered&key=order-{}", rows / 2);
        let took = ["/", "/messages", "/failures", "/metrics", &by_key].map(|path| {
            let began = Instant::now();
            let page = get(&relay.0.admin(), path);
            assert!(path != by_key || name != "delivered" || page.contains("order-"), "{page}");
            began.elapsed().as_secs_f64()
        });
        report.add_with_target(
            format!("{rows} {name} rows, the slowest page"),
            took.into_iter().fold(0.0, f64::max),
            "s",
            "at most 1",
        );
    }
}

/// Compares the throughput of messages with keys, with and without the index that finds them after
/// delivery.
pub async fn key_index(stage: &Stage, report: &mut Report, messages: u64, rounds: usize) {
    let rate = async |has_index: bool| {
        let setup = Setup::open(stage).await;
        if !has_index {
            setup.outbox.sql("drop index outbox_by_key").await;
        }
        setup.outbox.fill_keys(messages, messages).await;
        let _relay = setup.start_new_project();
        let began = Instant::now();
        setup.wait_for(messages).await;
        1.0 / began.elapsed().as_secs_f64()
    };
    let mut ratios = Vec::new();
    for _ in 0..rounds {
        ratios.push(rate(true).await / rate(false).await);
    }
    report.add_with_target("throughput with the index of keys", ratios, "x", "at least 0.9");
}

/// Many producers commit while one relay is busy, with and without another relay that has nothing
/// to do.
pub async fn idle_relay(stage: &Stage, report: &mut Report, seconds: u64, rounds: usize) {
    let commits = async |has_idle_relay: bool| {
        let setup = Setup::open(stage).await;
        let mut producers = JoinSet::new();
        let _relays = (
            setup.start_new_project(),
            has_idle_relay.then(|| setup.start("other", AUTOMATIC, "", "")),
        );
        let end = Instant::now() + Duration::from_secs(seconds);
        for _ in 0..32 {
            let mut producer = setup.outbox.connection().await;
            producers.spawn(async move {
                let mut commits = 0.0;
                while Instant::now() < end {
                    sqlx::query(sqlx::AssertSqlSafe(insert(1)))
                        .execute(&mut producer)
                        .await
                        .expect("published");
                    commits += 1.0;
                }
                commits
            });
        }
        producers.join_all().await.into_iter().sum::<f64>()
    };
    let mut ratios = Vec::new();
    for _ in 0..rounds {
        ratios.push(commits(true).await / commits(false).await);
    }
    report.add("commits of 32 producers with an idle relay, relative to none", ratios, "x");
}
