//! Messages from a handler, subscribers and checkpoints.

mod chaos;
mod grants;
mod guides;
mod manifest_changes;
mod plugin_commands;
mod refused;
mod subscribers;

use outboxd_test_support::guests;
use outboxd_test_support::receiver::{Answer, Receiver};
use serde_json::{Value, json};

use crate::on_every_database;
use outboxd_test_support::stage::Stage;

const LOOPBACK: &str = "[grants]\nhosts = [\"http://127.0.0.1:*\"]\n";

on_every_database! {
    only_a_successful_attempt_publishes_its_follow_ups,
}

/// Installs the guest `verbs` with the grant to publish to `next` and to `verbs`. `head` begins its
/// manifest.
fn install_publisher(stage: &Stage, head: &str) {
    stage.install(
        "verbs",
        &guests::guest("verbs"),
        &format!("{head}\n{LOOPBACK}publish = [\"next\", \"verbs\"]\n"),
    );
}

/// Installs a webhook that posts to `/NAME`. `head` begins its manifest.
pub fn install_webhook(stage: &Stage, name: &str, head: &str, receiver: &Receiver) {
    let url = receiver.url(&format!("/{name}"));
    write_manifest(
        stage,
        name,
        &format!("component = \"builtin:webhook\"\n{head}\n{LOOPBACK}[settings]\nurl = {url:?}\n"),
    );
}

fn write_manifest(stage: &Stage, name: &str, manifest: &str) {
    std::fs::write(stage.plugins().join(format!("{name}.toml")), manifest).unwrap();
}

/// The messages of a topic, each in full.
fn messages(stage: &Stage, topic: &str) -> Vec<Value> {
    let listed = stage.outboxd(&["messages", "list", "--topic", topic, "--json"]).ok();
    let listed: Vec<Value> = serde_json::from_str(&listed).unwrap();
    listed.iter().map(|message| stage.show(message["id"].as_str().unwrap())).collect()
}

#[track_caller]
fn assert_says(text: impl ToString, words: &str) {
    let text = text.to_string();
    assert!(text.contains(words), "{words:?} is missing in: {text}");
}

fn only_a_successful_attempt_publishes_its_follow_ups(stage: Stage) {
    install_publisher(&stage, "instances.reuse = 9");
    let _relay = stage.relay();

    let ids =
        [("retry", "dead"), ("cancel", "dead"), ("succeed", "delivered")].map(|(then, end)| {
            let id = stage.publish(
                "verbs",
                &json!({ "do": "publish", "payload": "[1.10]", "then": then }).to_string(),
            );
            stage.wait_until(&id, end);
            id
        });

    let [next] = &messages(&stage, "next")[..] else { panic!("one message is published") };
    assert_eq!(next["payload"], "[1.10]");
    assert_eq!(
        next["headers"],
        json!({ "from": "verbs", "outboxd-cause": ids[2], "outboxd-hops": "1" })
    );
}

#[test]
fn messages_that_exceed_a_limit_of_follow_ups_or_checkpoints_do_not_park_the_plugin_but_a_missing_grant_does()
 {
    let stage = Stage::sqlite();
    install_publisher(
        &stage,
        "limits.publishes = 2\nlimits.concurrency = 1\nretry.max_attempts = 1",
    );
    let too_large = [
        json!({ "do": "publish", "times": 3 }),
        json!({ "do": "publish", "bytes": 1 << 20 }),
        json!({ "do": "save", "bytes": 65_537 }),
    ];
    let payloads: Vec<_> =
        too_large.iter().flat_map(|payload| vec![payload.to_string(); 3]).collect();
    stage.publish_lines("verbs", &payloads);
    stage.publish_lines_of_key(
        "verbs",
        &"k".repeat(1001),
        &vec![json!({ "do": "loop" }).to_string(); 3],
    );
    let small = stage.publish("verbs", r#"{"do": "publish"}"#);

    stage.outboxd(&["run", "--once"]).ok();
    let ungranted = stage.publish("verbs", r#"{"do": "publish", "topic": "other"}"#);
    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(
        messages(&stage, "verbs").iter().filter(|message| message["state"] == "dead").count(),
        12
    );
    assert_eq!(stage.show(&small)["state"], "delivered");
    assert_eq!(stage.show(&ungranted)["state"], "pending");
}

#[test]
fn a_loop_of_follow_ups_ends_at_the_hop_limit() {
    let stage = Stage::any();
    install_publisher(&stage, "limits.hops = 3");
    stage.publish("verbs", r#"{"do": "loop"}"#);

    stage.outboxd(&["run", "--once"]).ok();

    let (dead, others): (Vec<_>, Vec<_>) =
        messages(&stage, "verbs").into_iter().partition(|one| one["state"] == "dead");
    assert_eq!((dead.len(), others.len()), (1, 3));
    assert_says(&dead[0]["last_error"], "raise limits.hops");
}

#[test]
fn a_saved_step_is_not_repeated_and_the_next_has_its_own_idempotency_key() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    receiver.script([503, 200, 503, 503].map(Answer::status));
    install_publisher(&stage, "");
    let id = stage.publish("verbs", &json!({ "do": "steps", "url": receiver.url("") }).to_string());
    let _relay = stage.relay();

    stage.wait_until(&id, "dead");
    stage.outboxd(&["redrive", &id]).ok();
    stage.wait_until(&id, "delivered");

    let sent = receiver.received().into_iter();
    let sent = sent.map(|sent| {
        format!("{} {}", sent.path, sent.header("idempotency-key").unwrap().replace(&id, "ID"))
    });
    assert_eq!(sent.collect::<Vec<_>>(), ["/1 ID", "/1 ID", "/2 ID-s1", "/2 ID-s1", "/2 ID-s1"]);
    assert_eq!(messages(&stage, "next").len(), 1);
}
