//! More calls at once than the cores can finish within their deadline.

use super::*;

const CALLS_PER_CORE: usize = 8;

#[test]
fn calls_that_wait_for_a_core_after_a_request_send_nothing_twice() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    use_defaults(&stage, "relay.concurrency = 'auto'");
    let calls = CALLS_PER_CORE * std::thread::available_parallelism().unwrap().get().min(64);
    let limits = format!("limits = {{ concurrency = {calls}, deadline = '3s', cpu = '3s' }}\nretry.max_attempts = 1");
    // Each call computes until after its deadline, but only gets a small part of a core.
    let compute = "for (const end = Date.now() + 3500; Date.now() < end; ) {}";
    install(&stage, &receiver, "orders", &limits, &format!("{POST};\n{compute}\n{POST};"));
    stage.publish_lines("orders", &many(calls, "{}"));

    let _relay = stage.relay();

    wait_for_count(&stage, "orders", "delivered", calls as u64);
    assert_eq!(requests(&receiver, "/orders"), 2 * calls);
}
