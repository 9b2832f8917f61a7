//! Runs one day: its project, its producer and its relays.

use std::fmt;
use std::thread;
use std::time::{Duration, Instant};

use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::{Behavior, Proxy};
use outboxd_test_support::sql::{Session, execute, tcp_url};
use outboxd_test_support::stage::{RelayProcess, Stage};

use super::figures::{Figures, RECORD_CHANGES, Samples};
use super::targets::{RunningTarget, Target};

const KEYS: usize = 100;
const ENDPOINTS: usize = 8;
pub const BATCH: usize = 50;
/// These limit the CPU time that a day takes.
pub const BACKLOG_MAX: usize = 2000;
const STREAM_PER_SECOND_MAX: f64 = 20.0;
/// The size of a message to a broker. Kafka's client limits the bytes in flight.
pub const BROKER_MESSAGE_BYTES: usize = 5000;
/// A relay updates its gauges about this often.
const SAMPLE_EVERY: Duration = Duration::from_secs(5);
/// A day ends after this long, even if messages are left.
const DAY_MAX: Duration = Duration::from_secs(240);

const HANDLER: &str = "import { jsonOf, post, retry, setting } from 'outboxd';
function send(body) {
  const response = post(setting('url'), body);
  if (response.status !== 200) throw retry(`HTTP ${response.status}`);
}\n";

#[derive(Clone, Copy, Debug)]
pub struct Day {
    pub target: Target,
    pub shape: Shape,
    pub relays: usize,
    /// How long plain queues would take for the backlog.
    pub seconds: u64,
    /// How long the stream lasts. It has half the rate that plain queues can deliver.
    pub stream_seconds: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Plain,
    /// The manifest allows several servers, so the relay can't know that all messages go to one.
    SeveralServers,
    Ordered,
    Batches,
    Endpoints,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settings {
    OfInit,
    /// `limits.concurrency = 16` without pacing.
    Fixed,
}

/// A server on which each day gets a database.
pub struct Database(TestPostgres);

impl Database {
    pub fn start() -> Database {
        let settings = ["commit_delay=2000", "commit_siblings=0", "max_connections=500"];
        Database(TestPostgres::start_with(&settings))
    }
}

impl Day {
    pub fn run(self, server: &Database, settings: Settings) -> Figures {
        let database = server.0.database();
        let network = Proxy::for_postgres(server.0.socket_folder());
        let stage = Stage::on(tcp_url(&network, &database));
        network.behave(Behavior::Latency(Duration::from_millis(1)));
        let target = self.target.start();
        self.write_project(&stage, &target, settings);
        execute(&database, RECORD_CHANGES);
        let backlog = BACKLOG_MAX.min((self.messages_per_second() * self.seconds as f64) as usize);
        execute(&database, &self.insert(0..backlog, "10 minutes"));

        let relays = Vec::from_iter((0..self.relays).map(|_| stage.relay()));
        relays.iter().for_each(|relay| relay.wait_for_log("serves"));
        let (published, samples) = thread::scope(|scope| {
            let producer = scope.spawn(|| self.publish_stream(&database, backlog));
            let samples = watch(&database, &relays[0], || producer.is_finished());
            (producer.join().expect("the producer ends"), samples)
        });
        drop(relays);
        Figures::read(&database, published, target.count(), samples)
    }

    fn messages_per_second(self) -> f64 {
        let calls = self.target.calls_per_second(self.relays);
        if self.shape == Shape::Batches { calls * BATCH as f64 } else { calls }
    }

    /// Returns the statement that publishes these messages, as if they had waited for `age`.
    fn insert(self, numbers: std::ops::Range<usize>, age: &str) -> String {
        let keys = if self.shape == Shape::Endpoints { ENDPOINTS } else { KEYS };
        let is_broker = matches!(self.target, Target::Broker { .. });
        let bytes = if is_broker { BROKER_MESSAGE_BYTES } else { 0 };
        format!(
            "insert into outbox (topic, key, payload, created_at, available_at)
            select 'orders', 'k' || n % {keys}, json_build_object('n', n, 'note', repeat('x', {bytes})), due, due
            from generate_series({}, {} - 1) as n, lateral (select now() - interval '{age}' + (n - {1}) * interval '1 us') as t (due)
            order by n",
            numbers.start, numbers.end
        )
    }

    /// Returns how many messages have been published in all.
    fn publish_stream(self, database: &str, backlog: usize) -> usize {
        let mut session = Session::open(database).expect("a connection");
        let rate = STREAM_PER_SECOND_MAX.min(self.messages_per_second() / 2.0);
        let count = (rate * self.stream_seconds as f64) as usize;
        let started = Instant::now();
        for index in 0..count {
            let due = Duration::from_secs_f64(index as f64 / rate);
            thread::sleep(due.saturating_sub(started.elapsed()));
            let number = backlog + index;
            session.execute(&self.insert(number..number + 1, "0 s")).expect("it is published");
        }
        backlog + count
    }

    fn write_project(self, stage: &Stage, target: &RunningTarget, settings: Settings) {
        let write = |path, text: String| std::fs::write(path, text).expect("it is written");
        let mut init = std::process::Command::new(outboxd_test_support::binary());
        assert!(
            init.args(["init", "new"]).current_dir(stage.path()).output().unwrap().status.success()
        );
        let mut config = std::fs::read_to_string(stage.path().join("new/outboxd.toml"))
            .unwrap()
            .replace("sqlite:outbox.db", &stage.database)
            .replace("127.0.0.1:8787", "127.0.0.1:0");
        config.insert_str(0, "endpoint_keys = []\n");
        config += "[sandbox]\nprivate_networks = ['127.0.0.0/8']\n";
        if let Some(url) = target.broker_url() {
            config += &format!("[brokers.events]\nurl = '{url}'\ntls = false\n");
        }
        write(stage.config(), config);

        let mut manifest = match target {
            RunningTarget::Receiver(receiver) => {
                let grants = "grants.hosts = ['http://127.0.0.1:*']";
                let url = format!("settings.url = '{}'", receiver.url("/"));
                let function = match self.shape {
                    Shape::SeveralServers => Some("handle(message) { send(jsonOf(message)); }"),
                    Shape::Batches => Some("handleBatch(messages) { send(messages.map(jsonOf)); }"),
                    _ => None,
                };
                if let Some(function) = function {
                    write(stage.plugins().join("orders.js"), format!("{HANDLER}export function {function}"));
                    format!("{grants}\n{url}\n")
                } else if self.shape == Shape::Endpoints {
                    format!("component = 'builtin:webhook'\n{grants}\nendpoints.tenant = '{{key}}'\n")
                } else {
                    format!("component = 'builtin:webhook'\n{grants}\n{url}\n")
                }
            }
            RunningTarget::Broker { destination, .. } => format!(
                "component = 'builtin:broker'\ngrants.brokers.events = ['*']\n\
                settings = {{ broker = 'events', destination = '{destination}' }}\n"
            ),
            RunningTarget::Mail(_) => "component = 'builtin:smtp'\ngrants.brokers.events = ['orders@shop.test']\n\
                settings = { broker = 'events', from = 'orders@shop.test', to = '{key}@shop.test', subject = 'Order', text = 'Shipped.' }\n"
                .into(),
        };
        manifest += &format!("ordered = {}\n", self.shape == Shape::Ordered);
        if self.shape == Shape::Batches {
            manifest += &format!("batch.count = {BATCH}\n");
        }
        if settings == Settings::Fixed {
            manifest += "limits = { concurrency = 16, pacing = false }\n";
        }
        write(stage.plugins().join("orders.toml"), manifest);

        if let (RunningTarget::Receiver(receiver), Shape::Endpoints) = (target, self.shape) {
            for tenant in (0..ENDPOINTS).map(|number| format!("k{number}")) {
                stage
                    .outboxd(&["endpoints", "add", &tenant, &receiver.url(&format!("/{tenant}"))])
                    .ok();
            }
        }
    }
}

/// Compares what the relay reports with the table, until all messages are published and finished.
fn watch(database: &str, relay: &RelayProcess, is_published: impl Fn() -> bool) -> Samples {
    let mut session = Session::open(database).expect("a connection");
    let mut samples = Samples::default();
    let unfinished = "select count(*) from outbox where state not in ('delivered', 'dead')";
    let admin = relay.admin();
    let started = Instant::now();
    let mut next_sample = started;
    while started.elapsed() < DAY_MAX {
        if is_published() && session.number(unfinished).expect("a count") == 0 {
            break;
        }
        if Instant::now() >= next_sample {
            next_sample = Instant::now() + SAMPLE_EVERY;
            samples.take(&mut session, &admin);
        }
        thread::sleep(Duration::from_millis(500));
    }
    samples
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.target {
            Target::Receiver { ms, workers } => write!(f, "Receiver {ms}ms {workers}workers"),
            Target::Broker { protocol, ms } => write!(f, "{protocol:?} {ms}ms"),
            Target::Mail => write!(f, "Mail"),
        }?;
        write!(f, " {:?} x{}", self.shape, self.relays)
    }
}
