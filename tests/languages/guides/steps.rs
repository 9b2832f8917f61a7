//! Checks checkpoints, brokers and follow-ups in each language's plugin.
//!
//! For the action `pay`, the handler runs its guide's payment example, and then sends two requests.
//! For `pass-on`, it sends a tombstone and its unchanged payload to a broker, and publishes that
//! payload.

use std::collections::BTreeSet;

use outboxd_test_support::receiver::{Answer, Received, Receiver};
use serde_json::{Value, json};

use outboxd_test_support::redis::Redis;
use outboxd_test_support::stage::Stage;

const PAYMENT: &str = r#"{"id":"p-7"}"#;
const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

pub fn a_resumed_call_repeats_only_its_last_step(
    stage: &Stage,
    receiver: &Receiver,
    redis: &Redis,
) {
    let before = receiver.count();
    receiver.script([Answer::status(201).body(PAYMENT), Answer::status(200), Answer::status(503)]);
    let id = stage.publish("orders", r#"{"do": "pay"}"#);
    stage.wait_until(&id, "dead");
    assert_eq!(receipts(stage).len(), 0);

    stage.outboxd(&["redrive", &id]).ok();
    stage.wait_until(&id, "delivered");

    let received = &receiver.received()[before..];
    // The payment is sent once. Each attempt then sends two random bodies, with keys of their own.
    let keys = BTreeSet::from_iter(received.iter().map(idempotency_key));
    assert_eq!([received.len(), keys.len()], [5, 5]);
    let [entry] = &redis.entries("payments")[..] else { panic!("not one entry") };
    assert_eq!(entry[2..], ["shop", "eu", "key", "p-7", "payload", PAYMENT]);
    assert_eq!(receipts(stage).iter().map(|receipt| &receipt["key"]).collect::<Vec<_>>(), ["p-7"]);
}

pub fn idempotency_key(request: &Received) -> &str {
    request.header("idempotency-key").expect("a key")
}

fn receipts(stage: &Stage) -> Vec<Value> {
    serde_json::from_str(
        &stage.outboxd(&["messages", "list", "--topic", "mail.receipt", "--json"]).ok(),
    )
    .expect("JSON")
}

/// Runs test cases for each option of a message, and for each way in which a broker fails.
pub fn options_arrive_and_only_a_refusal_cancels(stage: &Stage, receiver: &Receiver) {
    let pay = json!({ "payload": { "do": "pay" } });
    let payment = json!({ "id": "p-7" });
    let passed = json!({ "do": "pass-on" });
    let order = json!({ "do": "invoice", "id": "7", "email": "me@shop.example", "total": 12.5 });
    let create = |path: &str, key: &str| json!({ "method": "POST", "url": receiver.url(path), "headers": { "idempotency-key": key } });
    let mut test_cases = vec![
        // Every language derives the same key from the message's ID and the name "customer".
        json!({
            "message": { "id": "01890a5d-ac96-774b-bcce-b302099a8057", "payload": order },
            "replies": [{ "body": { "id": "c-7" } }, { "body": { "id": "i-7" } }],
            "expect": { "outcome": "success", "requests": [
                create("/customers", "0fea0505-f4c2-5d1c-939d-868ed4169b43"), create("/invoices", "invoice-7"),
            ] },
        }),
        json!({
            "message": { "id": "01890a5d-ac96-774b-bcce-b302099a8057", "payload": { "do": "pay" } },
            "replies": [{ "status": 503 }],
            "expect": { "outcome": "retry", "requests": [create("/payments", "0c9fda37-e005-5317-afa8-73a14b3f5e2d")] },
        }),
        json!({
            "message": pay,
            "replies": [{ "status": 201, "body": payment }, {}, {}],
            "expect": { "outcome": "success", "saved": payment, "published": [
                { "topic": "mail.receipt", "key": "p-7", "payload": payment, "headers": { "language": "de" }, "delay_ms": 60_000 },
            ] },
        }),
        json!({
            "message": { "payload": passed, "headers": { "traceparent": TRACE } },
            "expect": { "outcome": "success", "published": [{ "topic": "mail.copy", "payload": passed, "delay_ms": 0 }], "sends": [
                { "broker": "events", "destination": "payments", "key": null, "id": "gone-7", "body": null },
                { "broker": "events", "destination": "payments", "headers": { "traceparent": TRACE }, "body": passed },
            ] },
        }),
    ];
    for (error, outcome) in
        [("refused", "cancel"), ("denied", "retry"), ("unavailable", "retry"), ("unknown", "retry")]
    {
        let expect = json!({ "outcome": outcome, "error": format!("{error}: "), "requests": [] });
        test_cases.push(json!({ "message": pay, "saved": payment, "confirms": [{ "error": error }], "expect": expect }));
    }
    for (number, test_case) in test_cases.iter().enumerate() {
        let file = stage.plugins().join(format!("orders.tests/steps-{number}.json"));
        std::fs::write(file, test_case.to_string()).expect("written");
    }

    let said = stage.outboxd(&["plugin", "test", "plugins/orders.wasm"]).ok();

    assert_eq!(said.matches("ok      steps-").count(), test_cases.len(), "{said}");
    // That handler also posts a random ID.
    assert!(
        said.contains("WARNING steps-2.json: the idempotency key of POST")
            && said.matches("WARNING").count() == 1,
        "{said}"
    );
}

/// Each handler publishes a binary payload again, with its content type.
pub fn binary_payloads_are_read_and_published(stage: &Stage) {
    for (name, base64) in [("bytes", "AP/+CA=="), ("empty", "")] {
        let message = json!({ "payload_base64": base64, "content_type": "application/x-protobuf" });
        let published = json!({ "topic": "mail.copy", "payload_base64": base64, "content_type": "application/x-protobuf" });
        let case = json!({ "message": message, "expect": { "outcome": "success", "published": [published] } });
        std::fs::write(
            stage.plugins().join(format!("orders.tests/binary-{name}.json")),
            case.to_string(),
        )
        .expect("written");
    }

    let said = stage.outboxd(&["plugin", "test", "plugins/orders.wasm"]).ok();

    assert_eq!(said.matches("binary-").count(), 2, "{said}");
}
