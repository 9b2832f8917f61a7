//! Every outcome of an attempt, through the real binary, from the published row to the saved
//! result.

use outboxd_test_support::receiver::{Answer, Receiver};
use serde_json::Value;

use crate::on_every_database;
use outboxd_test_support::stage::Stage;

on_every_database! {
    a_message_is_retried_until_it_runs_out_of_attempts,
}

const LIMITS: &str = "cpu = \"1s\"\ndeadline = \"15s\"\nmemory = \"16MiB\"";

/// Delivers a first message, so that the plugin has worked before, then publishes `payload` and
/// returns the message once it is in `state`.
fn final_message(stage: &Stage, payload: &str, state: &str) -> Value {
    final_message_with_limits(LIMITS, stage, payload, state)
}

fn final_message_with_limits(limits: &str, stage: &Stage, payload: &str, state: &str) -> Value {
    stage.install_verbs(limits);
    let first = stage.publish("verbs", r#"{"do":"succeed"}"#);
    let _relay = stage.relay();
    stage.wait_until(&first, "delivered");

    let id = stage.publish("verbs", payload);
    stage.wait_until(&id, state)
}

fn results(message: &Value) -> Vec<&str> {
    let history = message["history"].as_array().expect("a history");
    history.iter().map(|entry| entry["result"].as_str().expect("a result")).collect()
}

#[test]
fn a_success_marks_the_message_delivered() {
    let stage = Stage::any();
    let message = final_message(&stage, r#"{"do":"succeed"}"#, "delivered");

    assert_eq!(message["attempts"], 1);
    assert_eq!(results(&message), ["delivered"]);
    assert_eq!(message["history"][0]["digest"].as_str().map(str::len), Some(64), "{message:#}");
}

fn a_message_is_retried_until_it_runs_out_of_attempts(stage: Stage) {
    let message = final_message(&stage, r#"{"do":"retry","reason":"the target is busy"}"#, "dead");

    assert_eq!(message["attempts"], 3);
    assert_eq!(message["reason"], "retry");
    assert_eq!(message["last_error"], "the target is busy");
    assert_eq!(results(&message), ["retry", "retry", "dead"]);
}

#[test]
fn a_retry_that_asks_for_a_delay_waits_and_then_succeeds() {
    let stage = Stage::any();
    let message = final_message(&stage, r#"{"do":"fail-first","times":1,"ms":150}"#, "delivered");

    assert_eq!(results(&message), ["retry", "delivered"]);
    let at = |index: usize| message["history"][index]["at_ms"].as_i64().expect("a time");
    assert!(at(1) - at(0) >= 150, "{message:#}");
}

#[test]
fn a_cancel_dead_letters_the_message_immediately() {
    let stage = Stage::any();
    let message = final_message(&stage, r#"{"do":"cancel","reason":"the order is void"}"#, "dead");

    assert_eq!(message["attempts"], 1);
    assert_eq!(message["reason"], "cancelled");
    assert_eq!(message["last_error"], "the order is void");
}

#[test]
fn a_panic_in_a_proven_version_is_retried_and_its_text_is_recorded() {
    let stage = Stage::any();
    let message = final_message(&stage, r#"{"do":"panic","reason":"left is not right"}"#, "dead");

    assert_eq!(message["attempts"], 3);
    assert_eq!(message["reason"], "trap");
    let error = message["last_error"].as_str().expect("an error");
    assert!(error.contains("left is not right"), "{error}");
}

#[test]
fn a_trap_ends_dead_with_reason_trap() {
    let stage = Stage::any();
    assert_eq!(final_message(&stage, r#"{"do":"trap"}"#, "dead")["reason"], "trap");
}

#[test]
fn an_endless_loop_ends_with_reason_cpu() {
    let stage = Stage::any();
    assert_eq!(
        final_message_with_limits("cpu = \"300ms\"", &stage, r#"{"do":"spin"}"#, "dead")["reason"],
        "cpu"
    );
}

#[test]
fn a_call_that_never_ends_ends_with_reason_deadline() {
    let stage = Stage::any();
    let message = final_message_with_limits(
        "deadline = \"1s\"",
        &stage,
        r#"{"do":"sleep","ms":600000}"#,
        "dead",
    );

    assert_eq!(message["reason"], "deadline");
}

#[test]
fn too_much_memory_ends_with_reason_memory() {
    let stage = Stage::any();
    assert_eq!(final_message(&stage, r#"{"do":"hoard"}"#, "dead")["reason"], "memory");
}

#[test]
fn a_request_to_a_host_that_is_not_granted_is_refused() {
    let stage = Stage::any();
    let message =
        final_message(&stage, r#"{"do":"echo-http","url":"https://example.com/"}"#, "dead");

    let error = message["last_error"].as_str().expect("an error");
    assert!(error.contains("example.com") && error.to_lowercase().contains("denied"), "{error}");
}

#[test]
fn a_message_past_its_expiry_is_dead_and_never_delivered() {
    let stage = Stage::any();
    stage.install_verbs(LIMITS);
    let args = [
        "publish",
        "verbs",
        "--payload",
        r#"{"do":"succeed"}"#,
        "--delay",
        "300ms",
        "--expires",
        "1ms",
    ];
    let id = stage.outboxd(&args).ok().trim().to_owned();
    let _relay = stage.relay();

    let message = stage.wait_until(&id, "dead");

    assert_eq!(message["reason"], "expired");
}

#[test]
fn the_history_records_the_targets_responses() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    receiver.script([Answer::status(503).body("come back later")]);

    let payload = format!(r#"{{"do":"http","url":"{}"}}"#, receiver.url("/"));
    let message = final_message(&stage, &payload, "delivered");

    assert_eq!(message["history"][0]["http_status"], 503, "{message:#}");
    assert_eq!(message["history"][0]["response"], "come back later", "{message:#}");
    assert_eq!(message["history"][1]["http_status"], 200, "{message:#}");
}
