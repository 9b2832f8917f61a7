//! Follow-ups and checkpoints without a database: `plugin invoke`, `plugin test` and
//! `plugin check`.

use outboxd_test_support::receiver::Receiver;
use serde_json::{Value, json};

use super::{assert_says, install_publisher};
use outboxd_test_support::stage::{Finished, Stage};

const FILE: &str = "plugins/verbs.wasm";

fn stage(head: &str) -> Stage {
    let stage = Stage::sqlite();
    install_publisher(&stage, head);
    stage
}

fn invoke(stage: &Stage, payload: &Value, more: &[&str]) -> Finished {
    stage.outboxd(&[&["plugin", "invoke", FILE, "--payload", &payload.to_string()], more].concat())
}

#[test]
fn a_wrong_follow_up_or_checkpoint_ends_the_call_and_names_the_fix() {
    let stage = stage("");
    for (payload, words) in [
        (
            json!({ "do": "publish", "topic": "other" }),
            "\"other\": it is not granted; add it to [grants] publish",
        ),
        (json!({ "do": "publish", "payload": "{" }), "the payload is not JSON"),
        (json!({ "do": "publish", "times": 1001 }), "at most 1000 messages (limits.publishes)"),
        (json!({ "do": "publish", "bytes": 1 << 20 }), "more than the 1048576 of payload_max"),
        (json!({ "do": "publish", "bytes": 900_000, "times": 5 }), "at most 4 times payload_max"),
        (json!({ "do": "publish", "then": "save" }), "publish after the last save"),
        (json!({ "do": "save", "bytes": 65_537 }), "at most 65536 fit"),
        (json!({ "do": "save", "times": 65 }), "at most 64 times"),
    ] {
        let said: Value =
            serde_json::from_str(&invoke(&stage, &payload, &["--json"]).stdout).unwrap();

        assert_eq!((&said["outcome"], &said["published"]), (&json!("fault"), &json!([])));
        assert_says(said["error"].as_str().unwrap(), words);
    }
    invoke(&stage, &json!({ "do": "publish", "times": 100 }), &[]).ok();
    invoke(&stage, &json!({ "do": "save", "times": 64, "bytes": 65_536 }), &[]).ok();
}

#[test]
fn invoke_begins_at_a_checkpoint_and_prints_what_would_be_written() {
    let stage = stage("");
    let receiver = Receiver::start();

    let said =
        invoke(&stage, &json!({ "do": "steps", "url": receiver.url("") }), &["--saved", "charged"])
            .ok();

    assert_eq!(receiver.count(), 1);
    assert_says(&said, "saved     charged\npublish   next: {");
}

#[test]
fn check_names_the_topics_of_copies_and_of_follow_ups() {
    let said = stage("subscribe = [\"orders.*\"]").outboxd(&["plugin", "check", FILE]).ok();

    assert_says(
        &said,
        "handles   verbs/orders.*\ngets      copies of orders.*\npublishes next verbs\n",
    );
}

#[test]
fn a_test_case_starts_from_a_checkpoint_and_reports_each_difference() {
    let stage = stage("");
    let folder = stage.plugins().join("verbs.tests");
    std::fs::create_dir(&folder).unwrap();
    let payload = json!({ "do": "steps", "url": "http://127.0.0.1:9000" });
    let play = |saved: &str, published: Value| {
        let golden = json!({
            "message": { "key": "k", "payload": payload },
            "saved": "charged",
            "replies": [{ "status": 200 }],
            "expect": { "outcome": "success", "saved": saved, "published": published },
        });
        std::fs::write(folder.join("goes-on.json"), golden.to_string()).unwrap();
        stage.outboxd(&["plugin", "test", FILE])
    };

    play("charged", json!([{ "topic": "next", "key": "k", "payload": payload, "delay_ms": 0 }]))
        .ok();
    for (saved, published, words) in [
        ("other", json!([{ "topic": "next" }]), "unexpected checkpoint: charged"),
        ("charged", json!([]), "expected 0 published messages, got 1"),
        ("charged", json!([{ "topic": "other" }]), "message 1: expected topic"),
        ("charged", json!([{ "topic": "next", "key": "other" }]), "expected key"),
        ("charged", json!([{ "topic": "next", "headers": { "a": "b" } }]), "expected header a"),
        ("charged", json!([{ "topic": "next", "delay_ms": 5 }]), "a delay of 5 ms"),
        ("charged", json!([{ "topic": "next", "payload": 1 }]), "unexpected payload"),
    ] {
        let played = play(saved, published);

        assert!(!played.status.success());
        assert_says(played.stdout + &played.stderr, words);
    }
}
