//! Upgrades from 0.7.0 and 0.8.0, whose relay has calls in flight while producers keep publishing.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::sql::{self, Session};
use outboxd_test_support::stage::{PATIENCE, Stage, cache};
use outboxd_test_support::tools::tool;
use outboxd_test_support::{binary, isolation, wait_for};
use tempfile::TempDir;

use crate::round::run_exclusively;

/// Plain messages, ordered ones, customers' webhooks, and messages that a lost result would put in
/// doubt. Each topic is delivered to the path of its name.
const TOPICS: [&str; 4] = ["plain", "ordered", "webhooks", "once"];
const KEYS: u64 = 4;
const SECRET: &str = "an-example-secret";
const PUBLISH_INTERVAL: Duration = Duration::from_millis(100);
const QUICK_RESPONSE: Duration = Duration::from_millis(20);
/// Keeps calls in flight during the migration, and is shorter than their timeout.
const SLOW_RESPONSE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq)]
enum Release {
    /// Its relay stops at the migration.
    V0_7,
    /// Its relay keeps delivering, also beside new ones.
    V0_8,
}

macro_rules! from_each_release {
    ($($module:ident: $release:expr,)*) => {$(
        mod $module {
            use super::*;

            #[test]
            fn each_message_arrives_once_and_in_order_on_postgres() {
                upgrade($release, TestPostgres::shared().database());
            }

            #[test]
            fn each_message_arrives_once_and_in_order_on_mysql() {
                upgrade($release, TestMySql::shared().database());
            }

            #[test]
            fn each_message_arrives_once_and_in_order_on_sqlite() {
                let folder = TempDir::new().unwrap();
                upgrade($release, format!("sqlite:{}", folder.path().join("shop.db").display()));
            }

            #[test]
            fn a_project_of_its_init_works_unchanged() {
                upgrade_project($release);
            }
        }
    )*};
}

from_each_release! {
    from_0_7: Release::V0_7,
    from_0_8: Release::V0_8,
}

fn upgrade_project(release: Release) {
    let _exclusive = run_exclusively();
    let folder = TempDir::new().unwrap();
    let project = folder.path();
    let old = release.binary();
    run(&old, project, &["init"]);
    let handler = "import { log } from 'outboxd'; export function handle() { log('Built!'); }";
    fs::write(project.join("built.js"), handler).unwrap();
    run(&old, project, &["plugin", "build", "built.js", "--output", "plugins/built.wasm"]);
    for topic in ["greet", "hello", "built"] {
        run(&old, project, &["publish", topic, "--payload", r#"{"name": "world"}"#]);
    }

    run(&binary(), project, &["migrate"]);
    run(&binary(), project, &["plugin", "check", "plugins"]);
    let log = run(&binary(), project, &["run", "--once", "--require-plugins", "--admin", "off"]);

    assert!(log.contains("Hello, world!") && log.contains("Built!"), "{log}");
    let database = format!("sqlite:{}", project.join("outbox.db").display());
    assert_eq!(sql::number(&database, "select count(*) from outbox where state = 'delivered'"), 3);
}

fn upgrade(release: Release, database: String) {
    let _exclusive = run_exclusively();
    let target = Target::start();
    let stage = released_outbox(release, database, &target.receiver);
    let producers = TOPICS.map(|topic| Producer::start(&stage.database, topic));
    let old_arguments = ["run", "--plugins", "old", "--admin", "127.0.0.1:0"];
    let old_relay = stage.spawn(command(&release.binary(), stage.path(), &old_arguments));
    target.wait_on_each_topic("a call of the old relay", |request| sender(request) == "old");

    let slow_since = Instant::now();
    target.is_slow.store(true, Ordering::SeqCst);
    target.wait_on_each_topic("a call in flight", |request| request.at > slow_since);
    stage.endpoint_keys(&["endpoints.key"]);
    stage.outboxd(&["migrate"]).ok();
    target.is_slow.store(false, Ordering::SeqCst);
    let published_before = producers.each_ref().map(Producer::published);

    // The old relay is alone with new messages, until its slow calls have ended.
    let rounds = SLOW_RESPONSE.div_duration_f64(PUBLISH_INTERVAL) as u64 + 10;
    for (producer, before) in producers.iter().zip(published_before) {
        producer.wait_until_published(before + rounds);
    }
    let doctor = stage.outboxd(&["doctor", "--admin", &old_relay.admin()]).stdout;
    assert_eq!(doctor.contains("is too old for this outbox"), release == Release::V0_7, "{doctor}");
    assert!(!doctor.contains("adopt"), "{doctor}");
    let _new_relays = [stage.relay(), stage.relay()];
    target.wait_on_each_topic("a call of a new relay", |request| sender(request) == "new");
    if release == Release::V0_8 {
        // It also starts again, and works with the secrets that the new binary has rotated.
        old_relay.terminate();
        for endpoint in stage.outboxd(&["endpoints", "list", "--json"]).ok().split('"') {
            if endpoint.starts_with("ep_") {
                stage.outboxd(&["endpoints", "rotate", endpoint]).ok();
            }
        }
        let since = Instant::now();
        let restarted = stage.spawn(command(&release.binary(), stage.path(), &old_arguments));
        let is_old = |request: &Received| request.at > since && sender(request) == "old";
        target.wait_on_each_topic("a call of the old relay beside new ones", is_old);
        restarted.terminate();
    }
    let published = producers.map(Producer::stop);
    let unfinished = "select count(*) from outbox where state not in ('delivered', 'dead')";
    let is_drained = wait_for(PATIENCE, || sql::number(&stage.database, unfinished) == 0);

    assert!(is_drained, "{}", stage.outboxd(&["stats"]).ok());
    let dead = sql::number(&stage.database, "select count(*) from outbox where state = 'dead'");
    assert_eq!(dead, 0, "{}", stage.outboxd(&["messages", "list", "--state", "dead"]).ok());
    let expired_leases = "select count(*) from outbox where lapses > 0";
    assert_eq!(sql::number(&stage.database, expired_leases), 0, "a result was not saved");
    for ((topic, count), before) in TOPICS.into_iter().zip(published).zip(published_before) {
        let requests = target.requests(topic);
        let mut numbers: Vec<_> = requests.iter().map(number).collect();
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..count), "each message of {topic} arrives once");
        if release == Release::V0_7 && matches!(topic, "ordered" | "webhooks") {
            let taken: Vec<_> = (requests.iter().filter(|request| sender(request) == "old"))
                .map(number)
                .filter(|&number| number > before)
                .collect();
            assert!(
                taken.is_empty(),
                "after the migration, 0.7.0 took these of {topic}: {taken:?}"
            );
        }
    }
    for request in target.requests("webhooks") {
        assert_eq!(request.verify_signature(SECRET), Ok(()));
    }
    let mut latest = BTreeMap::new();
    for number in target.requests("ordered").iter().map(number) {
        let previous = latest.insert(number % KEYS, number);
        assert!(previous < Some(number), "{number} arrived after {previous:?}");
    }
}

impl Release {
    fn binary(self) -> PathBuf {
        tool(if self == Release::V0_7 { "outboxd-0.7.0" } else { "outboxd-0.8.0" }).join("outboxd")
    }
}

/// Has the release create the outbox and an endpoint. Its relay gets the plugin folder `old`, which
/// differs only in a header.
fn released_outbox(release: Release, database: String, receiver: &Receiver) -> Stage {
    let mut stage = Stage::sqlite();
    stage.database = database;
    stage.configure("");
    match release {
        // It doesn't know that setting.
        Release::V0_7 => stage.replace_setting("endpoint_keys = []\n", ""),
        Release::V0_8 => stage.endpoint_keys(&["endpoints.key"]),
    }
    for (folder, sender) in [(stage.path().join("old"), "old"), (stage.plugins(), "new")] {
        fs::create_dir_all(&folder).unwrap();
        for topic in TOPICS {
            let url = format!("settings.url = {:?}", receiver.url(&format!("/{topic}")));
            let kind = match topic {
                "ordered" => format!("ordered = true\n{url}"),
                "once" => format!("retry.at_most_once = true\n{url}"),
                "webhooks" => "subscribe = ['webhooks']\nendpoints.tenant = '{key}'".into(),
                _ => url,
            };
            let manifest = format!(
                "component = 'builtin:webhook'\n{kind}\nsettings.'header.x-sender' = '{sender}'\n\
                 grants = {{ hosts = ['http://127.0.0.1:*'], private_networks = ['127.0.0.0/8'] }}\n"
            );
            fs::write(folder.join(format!("{topic}.toml")), manifest).unwrap();
        }
    }
    let old = release.binary();
    run(&old, stage.path(), &["migrate"]);
    fs::write(stage.path().join("secret"), SECRET).unwrap();
    for key in 0..KEYS {
        let tenant = format!("customer-{key}");
        let url = receiver.url("/webhooks");
        run(&old, stage.path(), &["endpoints", "add", &tenant, &url, "--secret-file", "secret"]);
    }
    sql::execute(&stage.database, "create table orders (topic varchar(20), number bigint)");
    stage
}

fn command(program: &Path, folder: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(folder).env("OUTBOXD_CACHE", cache());
    isolation::without_proxy(&mut command);
    command
}

/// Runs a command that must succeed, and returns its log.
fn run(program: &Path, folder: &Path, arguments: &[&str]) -> String {
    let output = command(program, folder, arguments).output().expect("outboxd starts");
    let log = String::from_utf8_lossy(&output.stderr).into_owned();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{program:?} {arguments:?}:\n{printed}\n{log}");
    log
}

fn sender(request: &Received) -> &str {
    request.header("x-sender").expect("a sender")
}

fn number(request: &Received) -> u64 {
    request.json()["number"].as_u64().expect("a number")
}

struct Target {
    receiver: Receiver,
    is_slow: Arc<AtomicBool>,
}

impl Target {
    fn start() -> Target {
        let target = Target { receiver: Receiver::start(), is_slow: Arc::default() };
        let is_slow = target.is_slow.clone();
        target.receiver.answer(move |_| {
            let delay = if is_slow.load(Ordering::SeqCst) { SLOW_RESPONSE } else { QUICK_RESPONSE };
            Answer::status(200).after(delay)
        });
        target
    }

    fn requests(&self, topic: &str) -> Vec<Received> {
        let mut requests = self.receiver.received();
        requests.retain(|request| request.path == format!("/{topic}"));
        requests
    }

    fn wait_on_each_topic(&self, what: &str, is_awaited: impl Fn(&Received) -> bool) {
        for topic in TOPICS {
            let has_arrived = || self.requests(topic).iter().any(&is_awaited);
            assert!(wait_for(PATIENCE, has_arrived), "{topic} never had {what}");
        }
    }
}

/// Publishes numbered messages on one connection, with the SQL that 0.7.0 documents.
struct Producer {
    published: Arc<AtomicU64>,
    thread: JoinHandle<()>,
    /// The thread ends when this is dropped.
    running: Sender<()>,
}

impl Producer {
    fn start(database: &str, topic: &'static str) -> Producer {
        let published = Arc::new(AtomicU64::new(0));
        let (running, stopped) = mpsc::channel();
        let count = published.clone();
        let database = database.to_owned();
        let thread = thread::spawn(move || {
            let mut session = Session::open(&database).expect("a connection");
            let timeout = Err(RecvTimeoutError::Timeout);
            while stopped.recv_timeout(PUBLISH_INTERVAL) == timeout {
                let number = count.load(Ordering::SeqCst);
                session.execute(&sale(&database, topic, number)).expect("no publish fails");
                count.fetch_add(1, Ordering::SeqCst);
            }
        });
        Producer { published, thread, running }
    }

    fn published(&self) -> u64 {
        self.published.load(Ordering::SeqCst)
    }

    fn wait_until_published(&self, count: u64) {
        wait_for(PATIENCE, || self.published() >= count || self.thread.is_finished());
        assert!(self.published() >= count, "a publish failed, or is blocked");
    }

    /// Returns the number of published messages.
    fn stop(self) -> u64 {
        drop(self.running);
        self.thread.join().expect("no publish fails");
        self.published.load(Ordering::SeqCst)
    }
}

/// Returns a transaction with a business row and its message.
fn sale(database: &str, topic: &str, number: u64) -> String {
    let values = format!("'{topic}', '{{\"number\": {number}}}', 'customer-{}'", number % KEYS);
    let publish = match database.split(':').next() {
        Some("sqlite") => format!("insert into outbox (topic, payload, key) values ({values})"),
        Some("mysql") => format!("call outbox_publish_with({values}, null, null, null, null)"),
        _ => format!("select outbox_publish({values})"),
    };
    format!("begin; insert into orders values ('{topic}', {number}); {publish}; commit")
}
