//! Batches in the JavaScript SDK and in `builtin:broker`. `guides/batches.rs` and the suite
//! `services` test the other batch handlers.

use std::collections::BTreeSet;

use outboxd_test_support::receiver::Receiver;
use serde_json::{Value, json};

use outboxd_test_support::redis::Redis;
use outboxd_test_support::stage::Stage;

/// Four messages fill a batch, so the tests do not wait.
const BATCH: &str = "[batch]\ncount = 4\nwait = \"10s\"\n";
const ONE_ATTEMPT: &str = "[retry]\nmax_attempts = 1\n";

fn install(target: &Receiver, more: &str) -> Stage {
    let stage = Stage::sqlite();
    let url = target.url("");
    let manifest =
        format!("[grants]\nhosts = [{url:?}]\n[settings]\nurl = {url:?}\n{ONE_ATTEMPT}{more}");
    std::fs::write(stage.plugins().join("orders.toml"), manifest).expect("written");
    std::fs::write(stage.plugins().join("orders.js"), include_str!("engine/batches.js"))
        .expect("written");
    stage
}

fn publish(stage: &Stage, action: &str) -> Vec<String> {
    stage
        .publish_lines("orders", &[0, 1, 2, 3].map(|n| json!({ "do": action, "n": n }).to_string()))
}

/// Runs a relay, and compares each message's error. An empty one means that the message is
/// delivered.
fn assert_errors(stage: &Stage, ids: &[String], errors: [&str; 4]) {
    let _relay = stage.relay();
    for (id, error) in ids.iter().zip(errors) {
        let message = stage.wait_until(id, if error.is_empty() { "delivered" } else { "dead" });
        assert!(message["last_error"].to_string().contains(error), "{error}: {message:#}");
    }
}

#[test]
fn settled_promises_are_outcomes_with_and_without_batches() {
    for batch in [BATCH, ""] {
        let target = Receiver::start();
        let stage = install(&target, batch);

        assert_errors(&stage, &publish(&stage, "settle"), ["", "one", "two", ""]);

        let received = target.received();
        let keys: BTreeSet<_> =
            received.iter().filter_map(|request| request.header("idempotency-key")).collect();
        assert_eq!((received.len(), keys.len()), (4, 4));
    }
}

#[test]
fn an_unexpected_error_among_settled_promises_does_not_send_the_others_again() {
    let target = Receiver::start();
    let stage = install(&target, BATCH);

    assert_errors(&stage, &publish(&stage, "settle-an-error"), ["", "TypeError", "two", ""]);

    assert_eq!(target.count(), 4);
}

#[test]
fn a_thrown_retry_applies_to_all_messages() {
    let stage = install(&Receiver::start(), BATCH);

    assert_errors(&stage, &publish(&stage, "retry-all"), ["all 4"; 4]);
}

#[test]
fn an_exception_fails_only_the_message_that_causes_it() {
    let target = Receiver::start();
    let stage = install(&target, BATCH);

    assert_errors(&stage, &publish(&stage, "throw-for-one"), ["", "RangeError: one", "", ""]);

    assert_eq!(
        target.received().iter().filter_map(|request| request.json().as_u64()).sum::<u64>(),
        3
    );
}

#[test]
fn mistakes_in_a_batch_handler_do_not_count_as_deliveries() {
    let stage = install(&Receiver::start(), BATCH);
    for (action, outcome, words) in [
        ("forget-an-outcome", "fault", "handleBatch returned 0 outcomes for a batch of 1"),
        ("forget-to-wait", "fault", "pass the array to Promise.allSettled"),
        ("return-booleans", "fault", "handleBatch returned an array that contains false"),
        ("forget-the-message", "fault", "in a batch, idempotencyKey needs the message"),
        ("sort", "fault", "TypeError"),
        ("name-the-outbox", "cancel", "undefined"),
    ] {
        let payload = json!({ "do": action }).to_string();

        let finished = stage.outboxd(&[
            "plugin",
            "invoke",
            "plugins/orders.js",
            "--payload",
            &payload,
            "--json",
        ]);

        let result: Value = serde_json::from_str(&finished.stdout).expect("JSON");
        assert!(
            result["outcome"] == outcome && result["error"].to_string().contains(words),
            "{action}: {result}"
        );
    }
}

fn configure(stage: &Stage, redis: &Redis) {
    stage.configure(&format!("[brokers]\nevents = {{ url = \"redis://{}\" }}\n", redis.address()));
}

#[test]
fn send_all_to_broker_returns_an_outcome_for_each_message() {
    let redis = Redis::start();
    let stage =
        install(&Receiver::start(), &format!("{BATCH}[grants.brokers]\nevents = [\"orders\"]\n"));
    configure(&stage, &redis);

    assert_errors(&stage, &publish(&stage, "send"), ["", "denied", "", ""]);

    assert_eq!(redis.entries("orders").len(), 3);
}

#[test]
fn builtin_broker_sends_a_batch_with_each_messages_own_id_and_key() {
    let redis = Redis::start();
    let stage = Stage::sqlite();
    configure(&stage, &redis);
    let manifest = "component = \"builtin:broker\"\n[grants.brokers]\nevents = [\"eu\"]\n\
                    [settings]\nbroker = \"events\"\ndestination = \"{key}\"\n";
    std::fs::write(stage.plugins().join("orders.toml"), [manifest, ONE_ATTEMPT, BATCH].concat())
        .expect("written");
    let with_key = |key| stage.publish_lines_of_key("orders", key, &["7".into()]).remove(0);
    let ids = [with_key("eu"), stage.publish("orders", "7"), with_key("us"), with_key("eu")];

    assert_errors(&stage, &ids, ["", "key", "denied", ""]);

    assert_eq!(
        redis.entries("eu"),
        [&ids[0], &ids[3]].map(|id| ["id", id.as_str(), "key", "eu", "payload", "7"])
    );
}

#[test]
fn builtin_broker_stops_a_run_at_a_message_that_it_cannot_build_or_send() {
    for (header, error) in [(None, "region"), (Some("region=us"), "denied")] {
        let redis = Redis::start();
        let stage = Stage::sqlite();
        configure(&stage, &redis);
        let manifest = "component = 'builtin:broker'\nordered = true\nretry.max_attempts = 2\n\
            batch = { count = 100, runs = true }\ngrants.brokers.events = ['eu']\n\
            settings = { broker = 'events', destination = '{header.region}' }\n";
        std::fs::write(stage.plugins().join("orders.toml"), manifest).expect("written");
        let publish = |key: &str, header: Option<&str>, count: usize| {
            let mut args = vec!["publish", "orders", "--lines", "--key", key];
            args.extend(header.into_iter().flat_map(|header| ["--header", header]));
            stage.publish_each(&args, &vec!["7".into(); count])
        };
        let before = publish("a", Some("region=eu"), 10);
        let bad = publish("a", header, 1);
        publish("a", Some("region=eu"), 10);
        let others = publish("b", Some("region=eu"), 20);
        let _relay = stage.relay();

        let dead = stage.wait_until(&bad[0], "dead");

        assert!(dead["last_error"].to_string().contains(error), "{dead:#}");
        stage.wait_until_delivered(30);
        let stored = redis.entries("eu").into_iter().map(|entry| entry[1].clone());
        assert_eq!(Vec::from_iter(stored.filter(|id| !others.contains(id))), before);
    }
}
