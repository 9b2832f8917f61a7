//! How fast a backlog of jobs drains, beside the same payloads for a Redis stream.

use std::time::{Duration, Instant};

use outboxd_test_support::docs::block;
use outboxd_test_support::process::proportional_mib;
use outboxd_test_support::redis::Redis;
use outboxd_test_support::sql::Session;
use outboxd_test_support::stage::{PATIENCE, Stage};

use super::{PAGE, payload};

const COUNT: usize = 30_000;
const STREAM: &str = "component = 'builtin:broker'\ngrants.brokers.workers = ['jobs']\nsettings.broker = 'workers'\n";

/// Returns the messages per second, and the relay's peak memory in MiB.
fn drain(manifest: &str, heading: &str) -> (f64, f64) {
    let redis = Redis::start();
    let stage = Stage::postgres();
    stage.configure(&format!("[brokers]\nworkers.url = 'redis://{}'", redis.address()));
    std::fs::write(stage.plugins().join("jobs.toml"), manifest).unwrap();
    let relay = stage.relay();
    stage.wait_until(&stage.publish("jobs", &payload(heading, 0)), "delivered");
    let mut session = Session::open(&stage.database).unwrap();
    session.execute(&format!("insert into outbox (topic, payload) select 'jobs', '{}' from generate_series(1, {COUNT})", payload(heading, 42))).unwrap();
    let (started, mut memory) = (Instant::now(), 0.0);
    while session.number("select count(*) from (select from outbox where state in ('pending', 'processing') order by topic limit 1) as unfinished").unwrap() > 0 {
        assert!(started.elapsed() < PATIENCE);
        memory = proportional_mib(relay.pid()).max(memory);
        std::thread::sleep(Duration::from_millis(100));
    }
    let rate = COUNT as f64 / started.elapsed().as_secs_f64();
    let others = "select count(*) from outbox where state <> 'delivered'";
    assert_eq!(session.number(others).unwrap(), 0);
    (rate, memory)
}

#[test]
#[ignore = "tests/bench/scenarios jobs runs it"]
fn beside_a_stream() {
    for batch in ["", "batch.count = 100"] {
        for heading in ["Celery", "Sidekiq", "BullMQ"] {
            let (stream_rate, stream_memory) = drain(&format!("{STREAM}{batch}"), heading);
            let (rate, memory) = drain(&format!("{}{batch}", block(PAGE, heading)), heading);

            println!(
                "{heading} {batch}: {rate:.0}/s, {:.2} of a stream's rate and {:.2} of its memory",
                rate / stream_rate,
                memory / stream_memory
            );
        }
    }
}
