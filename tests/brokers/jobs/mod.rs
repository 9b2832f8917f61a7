//! Runs `docs/guides/jobs.md` with the real workers.
//!
//! Each application's `work` appends an order's number to the file `ran`, and fails once for order
//! 0. `compare` checks our job against its own client's, and removes both. `result`, `pause` and
//! `resume` do nothing if the library lacks them.

mod benchmark;

use std::fs;
use std::ops::Range;
use std::process::Command;

use outboxd_brokers::Protocol;
use outboxd_test_support::daemon::Daemon;
use outboxd_test_support::docs::{block, blocks};
use outboxd_test_support::proxy::{Behavior, Proxy};
use outboxd_test_support::redis::redis_server;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::tools::tool;
use outboxd_test_support::{repository, wait_for};

use crate::servers::TestBroker;
use crate::servers::programs::redis_cli;

const PAGE: &str = include_str!("../../../docs/guides/jobs.md");

struct Shop {
    stage: Stage,
    heading: &'static str,
    library: &'static str,
    url: String,
    proxy: Proxy,
}

impl Shop {
    /// `scheme` is the start of the broker's URL.
    fn new(heading: &'static str, library: &'static str, scheme: &str, port: u16) -> Shop {
        let shop = Shop {
            stage: Stage::any(),
            heading,
            library,
            url: format!("{scheme}127.0.0.1:{port}"),
            proxy: Proxy::for_port(port),
        };
        let through_proxy = format!("{scheme}127.0.0.1:{}", shop.proxy.port());
        shop.stage.configure(
            &block(PAGE, "Background jobs").replace("redis://127.0.0.1:6379/0", &through_proxy),
        );
        shop.stage.lease("3s");
        shop.write_manifest("");
        shop
    }

    fn write_manifest(&self, more: &str) {
        let grant = if self.url.starts_with("amqp") { "grants.brokers" } else { "grants.redis" };
        let manifest = block(PAGE, self.heading).replace("grants.redis", grant);
        fs::write(
            self.stage.plugins().join("jobs.toml"),
            format!("retry.max_attempts = 10000\n{more}\n{manifest}"),
        )
        .unwrap();
    }

    fn application(&self, args: &[&str]) -> Command {
        let (mut command, file) = match self.heading {
            "Celery" => (Command::new(tool("celery").join("bin/python")), "celery_app.py"),
            "BullMQ" => (Command::new("node"), "bullmq.cjs"),
            _ => (Command::new(tool("sidekiq").join("ruby")), "sidekiq_app.rb"),
        };
        if self.heading == "BullMQ" {
            command.env("NODE_PATH", tool("bullmq").join("node_modules"));
        }
        command
            .arg(repository().join("tests/brokers/jobs").join(file))
            .args(args)
            .current_dir(self.stage.path());
        command.env("BROKER", &self.url).env("LIBRARY", self.library);
        command
    }

    fn run(&self, args: &[&str]) {
        let output = self.application(args).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    fn publish(&self, orders: Range<usize>) -> Vec<String> {
        self.stage.publish_lines(
            "jobs",
            &Vec::from_iter(orders.map(|order| payload(self.heading, order))),
        )
    }

    fn wait_for_messages(&self, condition: &str, is_enough: impl Fn(i64) -> bool) {
        let query = format!("select count(*) from outbox where {condition}");
        assert!(
            wait_for(PATIENCE, || is_enough(number(&self.stage.database, &query))),
            "{condition}"
        );
    }

    fn compare_with_its_client(&self) {
        let id = self.publish(42..43).remove(0);
        self.stage.outboxd(&["run", "--once"]).ok();
        assert_eq!(self.stage.show(&id)["state"], "delivered", "{}", self.stage.show(&id));
        self.run(&["compare", &id]);
    }

    /// Runs a worker until it has done the orders up to `last`, and returns all that it did.
    fn work(&self, first_id: &str, last: usize) -> Vec<usize> {
        // Any duplicate is ahead of this one in the queue.
        self.publish(last..last + 1);
        self.run_worker_and(last, || self.run(&["result", first_id]))
    }

    fn run_worker(&self, last: usize) -> Vec<usize> {
        self.run_worker_and(last, || ())
    }

    fn run_worker_and(&self, last: usize, check: impl Fn()) -> Vec<usize> {
        let worker = self.stage.spawn(self.application(&["work"]));
        let mut orders = vec![];
        let is_done = wait_for(PATIENCE, || {
            let ran = fs::read_to_string(self.stage.path().join("ran")).unwrap_or_default();
            orders = Vec::from_iter(ran.lines().map(|line| line.parse().unwrap()));
            (0..=last).all(|order| orders.contains(&order))
        });
        assert!(is_done, "{} ran: {}", orders.len(), worker.log());
        check();
        orders.sort_unstable();
        orders
    }

    /// Publishes 1,000 jobs through one fault after another, and returns the orders that ran.
    fn through_faults(&self, restart_broker: impl Fn()) -> Vec<usize> {
        let drain = || self.wait_for_messages("state <> 'delivered'", |count| count == 0);
        let [first, second, _third] = [(); 3].map(|()| self.stage.relay());
        let first_id = self.publish(0..200).remove(0);
        execute(
            &self.stage.database,
            &format!(
                "begin; insert into outbox (topic, payload) values ('jobs', '{}'); rollback",
                payload(self.heading, 9999)
            ),
        );
        drain();

        self.proxy.behave(Behavior::SwallowReplies { after_bytes: 30 });
        self.publish(200..400);
        self.wait_for_messages("attempts > 1", |count| count > 0);
        self.proxy.behave(Behavior::Forward);
        drain();

        self.write_manifest("batch.count = 20");
        self.proxy.behave(Behavior::Latency(std::time::Duration::from_millis(300)));
        self.publish(400..600);
        self.wait_for_messages("state = 'processing'", |count| count > 0);
        first.kill();
        second.kill();
        self.publish(600..800);
        restart_broker();
        self.proxy.behave(Behavior::Forward);
        drain();

        self.run(&["pause"]);
        self.publish(800..999);
        if self.heading == "BullMQ" {
            self.wait_for_messages("last_error like '%has the field paused%'", |count| count > 0);
        }
        self.run(&["resume"]);
        drain();
        self.work(&first_id, 999)
    }
}

/// Returns the guide's payload for another order.
fn payload(heading: &str, order: usize) -> String {
    let (_, section) = PAGE.split_once(&format!("## {heading}")).unwrap();
    blocks(section, "json")[0].trim().replace("42", &order.to_string())
}

fn durable_redis() -> Daemon {
    redis_server("", "appendonly yes\nappendfsync always\n")
}

#[test]
fn the_valid_jobs_of_a_batch_are_run_and_retried_by_celery() {
    let redis = durable_redis();
    let shop = Shop::new("Celery", "celery", "redis://", redis.port);
    shop.compare_with_its_client();
    shop.write_manifest("batch.count = 20");
    let invalid =
        shop.stage.publish("jobs", r#"{"task": "shop.ship", "options": {"countdown": 5}}"#);
    let ids = shop.publish(0..5);

    let _relay = shop.stage.relay();

    assert_eq!(shop.work(&ids[0], 5), [0, 1, 2, 3, 4, 5]);
    assert!(
        shop.stage.wait_until(&invalid, "dead")["last_error"].to_string().contains("countdown")
    );
}

#[test]
fn a_table_with_the_task_in_its_topic_feeds_a_real_worker() {
    let redis = durable_redis();
    let shop = Shop::new("Celery", "celery", "redis://", redis.port);
    let guide = include_str!("../../../docs/guides/own-outbox.md");
    fs::write(shop.stage.plugins().join("jobs.toml"), blocks(guide, "toml")[0]).unwrap();
    let payloads = [0, 1].map(|order| format!(r#"{{"order": {order}, "express": true}}"#));
    shop.stage.publish_lines("shop.ship", &payloads);

    shop.stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(shop.run_worker(1), [0, 1]);
}

#[test]
fn a_replay_skips_a_bullmq_job_until_it_has_finished_and_says_so() {
    let redis = durable_redis();
    let shop = Shop::new("Default options", "bullmq6", "redis://", redis.port);
    let cli = |command: &str| redis_cli(redis.port, command);
    let id = shop.stage.publish("jobs", r#"{"task": "ship", "args": "Thanks \ud83c"}"#);
    let replay = || {
        shop.stage.outboxd(&["replay", &id]).ok();
        shop.stage.outboxd(&["run", "--once"]).ok();
        cli("LLEN bull:shipping:wait")
    };
    shop.stage.outboxd(&["run", "--once"]).ok();
    let mark = cli("KEYS *:outboxd:*");

    assert!((3000..=3600).contains(&cli(&format!("TTL {mark}")).parse().unwrap()));
    assert_eq!(cli(&format!("HGET bull:shipping:{id} data")), r#""Thanks \ufffd""#);
    assert!(cli(&format!("HGET bull:shipping:{id} opts")).contains(r#""attempts":5"#));
    cli(&format!("DEL {mark}"));
    assert_eq!(replay(), "1");
    assert!(
        shop.stage.outboxd(&["messages", "show", &id]).ok().contains("-> skipped as a duplicate")
    );
    cli(&format!("HSET bull:shipping:{id} finishedOn 1"));
    assert_eq!(replay(), "2");
}

macro_rules! each_job_runs_once {
    ($($library:ident: $heading:literal),*) => {$(
        #[test]
        #[ignore = "tests/long jobs runs it"]
        fn $library() {
            let redis = durable_redis();
            let shop = Shop::new($heading, stringify!($library), "redis://", redis.port);
            shop.compare_with_its_client();

            let ran = shop.through_faults(|| {
                redis.kill();
                redis.start();
            });

            assert_eq!(ran, Vec::from_iter(0..1000));
        }
    )*};
}

each_job_runs_once!(celery: "Celery", sidekiq: "Sidekiq", active_job: "Active Job", bullmq5: "BullMQ", bullmq6: "BullMQ");

#[test]
#[ignore = "tests/long jobs runs it"]
fn celery_on_rabbitmq_runs_each_job_at_least_once() {
    let broker = TestBroker::start(Protocol::Amqp);
    broker.create("celery");
    let shop = Shop::new("Celery", "celery", "amqp://admin:admin-password@", broker.port);

    let mut ran = shop.through_faults(|| {
        broker.kill();
        broker.restart();
    });

    ran.dedup();
    assert_eq!(ran, Vec::from_iter(0..1000));
}
