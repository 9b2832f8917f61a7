//! More calls at once than the cores can finish within their deadline.

use super::*;

/// Publishes 16 messages for each core, and returns their number and a manifest that runs all at once.
fn publish_burst(stage: &Stage) -> (usize, String) {
    let calls = 16 * std::thread::available_parallelism().unwrap().get().min(32);
    use_defaults(stage, "relay.concurrency = 'auto'");
    stage.publish_lines("orders", &many(calls, "{}"));
    (calls, format!("limits = {{ concurrency = {calls}, deadline = '3s', cpu = '3s' }}\nretry.max_attempts = 1"))
}

#[test]
fn calls_that_wait_for_a_core_do_not_time_out_before_or_after_a_request() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let (calls, manifest) = publish_burst(&stage);
    // This takes longer than the deadline, with a small part of a core.
    let compute = "for (const end = Date.now() + 3100; Date.now() < end; ) {}";
    install(&stage, &receiver, "orders", &manifest, &format!("{compute}\n{POST};\n{compute}\n{POST};"));

    let _relay = stage.relay();

    wait_for_count(&stage, "orders", "delivered", calls as u64);
    assert_eq!(requests(&receiver, "/orders"), 2 * calls);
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
    let released = "select count(*) from outbox where history like '%replaced while the call waited%'";
    assert!(outboxd_test_support::sql::number(&stage.database, released) > calls as i64 / 2);
}
