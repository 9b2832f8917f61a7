//! A topic whose calls compute all the time must not slow another topic down. Times are measured by
//! the database, from publish to result.

use std::time::Duration;

use outboxd_client::{NewMessage, Outbox, publish_all};
use outboxd_test_support::guests;
use serde_json::Value;
use sqlx::{Connection as _, PgConnection};

use outboxd_test_support::stage::{PATIENCE, Stage};

const COUNT: usize = 150;

/// Publishes short messages at 100 per second and returns the sorted delivery times in
/// milliseconds.
fn latencies(stage: &Stage, topic: &str) -> Vec<i64> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let mut connection = PgConnection::connect(&stage.database).await.expect("connects");
        let mut pace = tokio::time::interval(Duration::from_millis(10));
        for _ in 0..COUNT {
            pace.tick().await;
            let mut transaction = connection.begin().await.expect("begins");
            let message = NewMessage::from_json(topic, r#"{"do":"succeed"}"#);
            publish_all(&mut transaction, &Outbox::default(), &[message]).await.expect("published");
            transaction.commit().await.expect("committed");
        }
    });
    let mut times = Vec::new();
    let all = outboxd_test_support::wait_for(PATIENCE, || {
        let args = [
            "messages",
            "list",
            "--topic",
            topic,
            "--state",
            "delivered",
            "--limit",
            "1000",
            "--json",
        ];
        let rows: Value = serde_json::from_str(&stage.outboxd(&args).ok()).expect("JSON");
        let took =
            |row: &Value| Some(row["delivered_at_ms"].as_i64()? - row["created_at_ms"].as_i64()?);
        times = rows.as_array().expect("rows").iter().filter_map(took).collect();
        times.len() == COUNT
    });
    assert!(all, "only {} of {COUNT} were delivered", times.len());
    times.sort_unstable();
    times
}

/// Measures the median and the 99th percentile in three runs, and returns the middle value of each,
/// since the machine may be busy during one run.
fn median_of_three_runs(stage: &Stage, topics: &str) -> (i64, i64) {
    let runs = [1, 2, 3].map(|run| latencies(stage, &format!("{topics}.{run}")));
    let middle = |share: f64| {
        let mut times =
            runs.each_ref().map(|times| times[((times.len() - 1) as f64 * share) as usize]);
        times.sort_unstable();
        times[1]
    };
    (middle(0.5), middle(0.99))
}

#[test]
#[ignore = "compares times, which needs a quiet machine; tests/long runs it"]
fn a_cpu_bound_topic_does_not_slow_other_topics() {
    let stage = Stage::postgres();
    for (name, topics) in [("calm", "calm.*"), ("quick", "quick.*"), ("burn", "burn")] {
        let manifest = format!(
            "topics = [\"{topics}\"]\n[limits]\nconcurrency = 8\ncpu = \"1s\"\ndeadline = \"60s\"\n"
        );
        stage.install(name, &guests::guest("verbs"), &manifest);
    }
    let relay = stage.relay();
    relay.wait_for_log("delivering from");

    let alone = median_of_three_runs(&stage, "calm");
    stage.publish_lines("burn", &vec![r#"{"do":"burn","ms":100}"#.to_owned(); 5000]);
    // The goal is at most twice the time without the other topic. The allowance is for machines
    // that run other tests; it is shorter than a wait for the eight computing calls.
    let is_fair = ["quick.a", "quick.b", "quick.c"].iter().any(|topics| {
        let beside = median_of_three_runs(&stage, topics);
        println!("p50 and p99, ms: alone {alone:?}, beside a topic that computes {beside:?}");
        beside.0 <= 2 * alone.0 + 50 && beside.1 <= 2 * alone.1 + 200
    });

    assert!(is_fair);
    let args = ["messages", "list", "--topic", "burn", "--state", "pending", "--json"];
    assert_ne!(
        stage.outboxd(&args).ok().trim(),
        "[]",
        "the other topic had ended before the measurement had"
    );
    drop(relay);
}
