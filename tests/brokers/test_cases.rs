//! `plugin test` and dry runs mock the brokers, so they need no server.

use serde_json::{Value, json};

use crate::broker_stage::{BrokerStage as _, MANIFEST};
use outboxd_test_support::stage::Stage;

/// Runs one test case. If it fails, the error is all that the command printed.
fn run_test_case(manifest: &str, mut test_case: Value) -> Result<(), String> {
    let stage = Stage::sqlite();
    let folder = stage.plugins().join("events.tests");
    test_case["message"] =
        json!({"topic": "shop/paid", "key": "k", "payload": {"n": 1}, "headers": {"a": "b"}});
    stage.manifest(manifest);
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("one.json"), test_case.to_string()).unwrap();
    let finished = stage.outboxd(&["plugin", "test", "plugins/events.toml"]);
    if finished.status.success() { Ok(()) } else { Err(finished.stdout + &finished.stderr) }
}

#[test]
fn each_field_of_a_send_is_compared() {
    let id = uuid::Uuid::nil().to_string();
    let right = json!({"broker": "events", "destination": "shop/paid", "key": "k", "id": id, "headers": {"a": "b"}, "body": {"n": 1}});
    let expecting = |sends: Value| {
        run_test_case(MANIFEST, json!({"expect": {"outcome": "success", "sends": sends}}))
    };

    assert_eq!(expecting(json!([right])), Ok(()));
    assert!(expecting(json!([])).unwrap_err().contains("expected 0 sends, got 1"));
    let wrong = json!({"broker": "x", "destination": "x", "key": null, "id": "x", "headers": {"a": "x"}, "body": null});
    for (field, value) in wrong.as_object().unwrap() {
        let mut send = right.clone();
        send[field] = value.clone();
        assert!(
            expecting(json!([send])).is_err_and(|said| said.contains("send 1: expected")),
            "{field}"
        );
    }
}

#[test]
fn each_error_of_a_broker_can_be_mocked() {
    for (error, outcome) in
        [("denied", "retry"), ("refused", "cancel"), ("unavailable", "retry"), ("unknown", "retry")]
    {
        let test_case =
            json!({"confirms": [{"error": error}], "expect": {"outcome": outcome, "error": error}});

        assert_eq!(run_test_case(MANIFEST, test_case), Ok(()));
    }
}

#[test]
fn a_mocked_broker_has_the_rules_of_its_protocol() {
    let test_case = json!({"brokers": {"events": "kafka"}, "expect": {"outcome": "cancel", "error": "not a valid Kafka topic"}});

    assert_eq!(run_test_case(MANIFEST, test_case), Ok(()));
}

#[test]
fn a_send_needs_its_grant_and_spends_the_calls_budget() {
    for (line, instead, outcome, error) in [
        ("events = [\"*", "events = [\"orders.*", "retry", "is not granted"),
        ("concurrency = 16", "upload = \"8B\"", "cancel", "limits.upload"),
    ] {
        let test_case = json!({"expect": {"outcome": outcome, "error": error, "sends": []}});

        assert_eq!(run_test_case(&MANIFEST.replace(line, instead), test_case), Ok(()));
    }
}

#[test]
fn a_dry_run_does_not_connect_to_a_broker() {
    let stage = Stage::sqlite();
    let broker = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    stage.configure(&format!(
        "[brokers]\nevents = {{ url = \"nats://{}\" }}",
        broker.local_addr().expect("its address")
    ));
    let manifest = "component = \"builtin:broker\"\n[grants.brokers]\nevents = [\"orders\"]\n[settings]\nbroker = \"events\"";
    std::fs::write(stage.plugins().join("orders.toml"), manifest).expect("written");

    let tried = stage
        .outboxd(&[
            "plugin",
            "try",
            "plugins/orders.toml",
            &stage.publish("orders", "{}"),
            "--json",
        ])
        .ok();

    let tried: Value = serde_json::from_str(&tried).expect("JSON");
    assert_eq!(tried[0]["sends"], json!(["events orders -> confirmed (assumed)"]), "{tried}");
    broker.set_nonblocking(true).expect("a socket");
    assert!(broker.accept().is_err());
}
