//! A handler retries whole batches until their messages have one attempt left.

use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::wait_for;

use super::{install, listed, publish, rows, sizes};
use outboxd_test_support::stage::{PATIENCE, Stage};

const MESSAGES: usize = 64;

/// Delivers one batch to a target until each message is delivered or dead.
fn deliver(max_attempts: u32, answer: fn(&Received) -> Answer) -> (Stage, Receiver, Vec<String>) {
    let (stage, receiver) = (Stage::sqlite(), Receiver::start());
    receiver.answer(answer);
    let retry = format!("retry = {{ max_attempts = {max_attempts}, base = \"10ms\", jitter = 0.0 }}");
    install(&stage, &receiver, &format!("batch = {{ count = {MESSAGES}, wait = \"10s\" }}\n{retry}"));
    let ids = publish(&stage, MESSAGES, &Vec::from_iter((0..MESSAGES).map(|n| (n, "together"))));
    let _relay = stage.relay();
    assert!(wait_for(PATIENCE, || listed(&stage, "dead").len() + listed(&stage, "delivered").len() == MESSAGES));
    (stage, receiver, ids)
}

#[test]
fn a_message_that_makes_the_target_reject_each_batch_dies_alone() {
    let rejects_one = |request: &Received| match rows(request).iter().any(|row| row["n"] == 42) {
        true => Answer::status(400),
        false => Answer::status(200),
    };

    let (stage, receiver, ids) = deliver(2, rejects_one);

    assert_eq!(stage.show(&ids[42])["last_error"], "HTTP 400");
    assert_eq!(listed(&stage, "delivered").len(), MESSAGES - 1);
    assert_eq!(sizes(&receiver)[..3], [MESSAGES, MESSAGES, MESSAGES / 2]);
}

#[test]
fn an_outage_ends_the_search_early_and_each_message_keeps_its_error() {
    let (stage, receiver, _) = deliver(1, |_| Answer::status(500));

    let dead = listed(&stage, "dead");
    assert_eq!(dead.iter().filter(|message| message["last_error"] == "HTTP 500").count(), MESSAGES);
    assert!((2..MESSAGES / 2).contains(&receiver.count()), "{:?}", sizes(&receiver));
}

#[test]
fn a_target_that_asks_for_a_delay_gets_no_further_requests() {
    let (_stage, receiver, _) = deliver(1, |_| Answer::status(429).header("retry-after", "1"));

    assert_eq!(sizes(&receiver), [MESSAGES]);
}
