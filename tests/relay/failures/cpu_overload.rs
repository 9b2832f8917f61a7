//! More concurrent calls than the cores can finish within their deadline.

use super::*;

/// This takes longer than the deadline, with a small part of a core.
const COMPUTE: &str = "for (const end = Date.now() + 3100; Date.now() < end; ) {}";

/// Publishes 16 messages for each core, and returns their number and a manifest that runs them
/// concurrently.
fn publish_burst(stage: &Stage) -> (usize, String) {
    let calls = 16 * std::thread::available_parallelism().unwrap().get().min(32);
    use_defaults(stage, "relay.concurrency = 'auto'");
    stage.publish_lines("orders", &many(calls, "{}"));
    (
        calls,
        format!(
            "limits = {{ concurrency = {calls}, deadline = '3s', cpu = '3s' }}\nretry.max_attempts = 1"
        ),
    )
}

#[test]
fn calls_that_wait_for_a_core_do_not_time_out_before_or_after_a_request() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let (calls, manifest) = publish_burst(&stage);
    install(
        &stage,
        &receiver,
        "orders",
        &manifest,
        &format!("{COMPUTE}\n{POST};\n{COMPUTE}\n{POST};"),
    );

    let _relay = stage.relay();

    wait_for_count(&stage, "orders", "delivered", calls as u64);
    assert_eq!(requests(&receiver, "/orders"), 2 * calls);
}

#[test]
fn batches_that_wait_for_a_core_do_not_time_out() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let (calls, manifest) = publish_burst(&stage);
    stage.publish_lines("orders", &many(calls, "{}"));
    let body = format!("for (const message of messages) {POST};\n{COMPUTE}");
    install(&stage, &receiver, "orders", &format!("{manifest}\nbatch.count = 2"), &body);
    let file = stage.plugins().join("orders.js");
    fs::write(
        &file,
        fs::read_to_string(&file).unwrap().replace("handle(message)", "handleBatch(messages)"),
    )
    .unwrap();

    let _relay = stage.relay();

    wait_for_count(&stage, "orders", "delivered", 2 * calls as u64);
    assert_eq!(requests(&receiver, "/orders"), 2 * calls);
}

#[test]
fn a_replaced_call_that_has_sent_its_request_keeps_its_extension() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let (calls, manifest) = publish_burst(&stage);
    install(&stage, &receiver, "orders", &manifest, &format!("{POST};\n{COMPUTE}\n{COMPUTE}"));
    let _relay = stage.relay();
    assert!(wait_for(PATIENCE, || requests(&receiver, "/orders") == calls));

    install(&stage, &receiver, "orders", &manifest, POST);

    wait_for_count(&stage, "orders", "delivered", calls as u64);
    assert_eq!(requests(&receiver, "/orders"), calls);
}

#[test]
fn a_version_that_loops_gives_its_slots_to_the_next_one() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let (calls, manifest) = publish_burst(&stage);
    install(&stage, &receiver, "orders", &manifest, "await fetch(setting('url'));\nfor (;;) {}");
    let _relay = stage.relay();
    assert!(wait_for(PATIENCE, || requests(&receiver, "/orders") == calls));

    install(&stage, &receiver, "orders", &manifest, "");

    wait_for_count(&stage, "orders", "delivered", calls as u64);
    let released =
        "select count(*) from outbox where history like '%replaced while the call waited%'";
    assert!(outboxd_test_support::sql::number(&stage.database, released) > calls as i64 / 2);
}
