//! A receiver's outage puts little more than the calls in flight in doubt.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use outboxd_client::NewMessage;
use outboxd_test_support::http::get;
use outboxd_test_support::nginx::Nginx;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;

use super::{AT_MOST_ONCE, LOOPBACK, count, wait_until_finished, webhook, write};
use crate::database_outages::ENDPOINTS;
use crate::event_types::{add_endpoint, publish_all};

/// The calls in flight, those that start before the fifth doubt, and the probes.
const DOUBTS_MAX: usize = 16 + 4 + 8;

fn publish(stage: &Stage, messages: usize) {
    let message = |key: usize| {
        NewMessage::from_json("sms", "{}").key(key.to_string()).header("tenant", "acme")
    };
    publish_all(stage, (0..messages).map(message).collect());
}

/// Delivers a backlog to a receiver whose path `/down` responds 502, until the relays have paused
/// it and `is_waiting` holds.
fn through_outage(
    stage: &Stage,
    receiver: &Receiver,
    relays: usize,
    messages: usize,
    is_waiting: impl Fn() -> bool,
) {
    let is_down = Arc::new(AtomicBool::new(true));
    let flag = is_down.clone();
    receiver.answer(move |request| {
        Answer::status(if request.path == "/down" && flag.load(Relaxed) { 502 } else { 200 })
    });
    let relays = Vec::from_iter((0..relays).map(|_| stage.relay_with(&["--admin", "127.0.0.1:0"])));
    let is_listed =
        || relays.iter().any(|relay| get(&relay.admin(), "/api/problems").contains("\"in-doubt\""));

    publish(stage, messages);
    assert!(wait_for(PATIENCE, || is_listed() && is_waiting()), "{}", relays[0].log());
    is_down.store(false, Relaxed);
    wait_until_finished(stage);

    let doubts = count(stage, "state = 'dead'");
    assert!((5..=DOUBTS_MAX * relays.len()).contains(&doubts), "{doubts}");
    assert_eq!(
        receiver.received().iter().filter(|request| request.path == "/down").count(),
        messages
    );
    assert_eq!(count(stage, "attempts <> 1"), 0);
    assert!(relays.len() > 1 || !is_listed());
}

fn is_all_held_back(stage: &Stage) -> bool {
    count(stage, "state <> 'dead' and last_error is null") == 0
}

#[test]
fn an_unpaced_handler_waits_before_its_write_even_after_a_read_and_a_checkpoint() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    let other = Receiver::start();
    stage.concurrency(64);
    let handler = format!(
        "import * as o from 'outboxd';
        export function handle() {{
          o.get('{0}');
          if (!o.saved()) {{ o.post('{0}', {{}}); o.save('sent'); }}
          if (!o.post('{1}', {{}}).ok) throw o.retry('down');
        }}",
        other.url("/"),
        receiver.url("/down")
    );
    write(&stage, "sms.js", &handler);
    write(&stage, "sms.toml", &format!("{LOOPBACK}{AT_MOST_ONCE}"));

    through_outage(&stage, &receiver, 1, 60, || is_all_held_back(&stage));

    assert_eq!(other.received().iter().filter(|request| request.method == "POST").count(), 60);
}

#[test]
fn a_paused_endpoint_does_not_delay_another_of_the_same_origin() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    write(&stage, "sms.toml", &format!("{ENDPOINTS}{AT_MOST_ONCE}"));
    add_endpoint(&stage, &receiver.url("/down"), &["sms"]);
    add_endpoint(&stage, &receiver.url("/up"), &["sms"]);

    through_outage(&stage, &receiver, 1, 50, || {
        receiver.received().iter().filter(|request| request.path == "/up").count() == 50
    });
}

#[test]
#[ignore = "tests/long at-most-once runs it"]
fn few_of_500_ordered_keys_are_blocked() {
    for (relays, limits) in [(1, ""), (3, ""), (1, "limits.concurrency = 1")] {
        let stage = Stage::postgres();
        let receiver = Receiver::start();
        let webhook = webhook(&receiver.url("/down"));
        write(&stage, "sms.toml", &format!("{webhook}{AT_MOST_ONCE}ordered = true\n{limits}"));

        through_outage(&stage, &receiver, relays, 500, || is_all_held_back(&stage));

        println!("{relays} relays {limits}: {} in doubt", count(&stage, "state = 'dead'"));
    }
}

#[test]
#[ignore = "tests/long at-most-once runs it"]
fn the_rate_limit_of_nginx_puts_few_messages_in_doubt() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    let location =
        format!("location / {{ limit_req zone=all; proxy_pass {}; }}", receiver.url("/"));
    let nginx = Nginx::start(&stage, &location);
    let webhook = webhook(&format!("http://127.0.0.1:{}/", nginx.port));
    write(&stage, "sms.toml", &format!("{webhook}{AT_MOST_ONCE}"));
    let _relay = stage.relay();

    publish(&stage, 300);
    assert!(wait_for(PATIENCE, || receiver.count() > 120));
    wait_until_finished(&stage);

    let doubts = count(&stage, "state = 'dead'");
    println!("{doubts} of 300 are in doubt");
    assert!(doubts < 75 && doubts + receiver.count() == 300);
}
