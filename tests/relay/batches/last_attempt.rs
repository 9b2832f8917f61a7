//! A handler retries whole batches until their messages have one attempt left.

use outboxd_test_support::process::SIGHUP;
use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::wait_for;

use super::{install, listed, publish, rows, sizes};
use outboxd_test_support::stage::{PATIENCE, Stage};

const MESSAGES: usize = 64;

/// Delivers one batch to a target until each message is delivered or dead.
fn deliver(max_attempts: u32, answer: fn(&Received) -> Answer) -> (Stage, Receiver, Vec<String>) {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    receiver.answer(answer);
    let retry =
        format!("retry = {{ max_attempts = {max_attempts}, base = \"10ms\", jitter = 0.0 }}");
    install(
        &stage,
        &receiver,
        &format!("batch = {{ count = {MESSAGES}, wait = \"2s\" }}\n{retry}"),
    );
    let ids = publish(&stage, MESSAGES, &Vec::from_iter((0..MESSAGES).map(|n| (n, "together"))));
    let _relay = stage.relay();
    assert!(wait_for(PATIENCE, || listed(&stage, "dead").len()
        + listed(&stage, "delivered").len()
        == MESSAGES));
    (stage, receiver, ids)
}

#[test]
fn a_message_that_makes_the_target_reject_each_batch_dies_alone() {
    let rejects_one = |request: &Received| match rows(request).iter().any(|row| row["n"] == 42) {
        true => Answer::status(400),
        false => Answer::status(200),
    };

    let (stage, receiver, ids) = deliver(1, rejects_one);

    assert_eq!(stage.show(&ids[42])["last_error"], "HTTP 400");
    assert_eq!(listed(&stage, "delivered").len(), MESSAGES - 1);
    assert_eq!(sizes(&receiver)[..2], [MESSAGES, MESSAGES / 2]);
}

#[test]
fn a_batch_that_may_have_had_an_effect_is_not_sent_again_within_its_attempt() {
    let (stage, receiver, _) = deliver(1, |_| Answer::status(500));

    let dead = listed(&stage, "dead");
    assert_eq!(dead.iter().filter(|message| message["last_error"] == "HTTP 500").count(), MESSAGES);
    assert_eq!(sizes(&receiver), [MESSAGES]);
}

#[test]
fn batches_that_may_have_had_an_effect_shrink_until_the_final_attempt_runs_alone() {
    let fails_on_one = |request: &Received| {
        Answer::status(if rows(request).iter().any(|row| row["n"] == 42) { 500 } else { 200 })
    };

    let (stage, receiver, _) = deliver(3, fails_on_one);

    assert_eq!(listed(&stage, "dead").len(), 1);
    let with_it = receiver
        .received()
        .into_iter()
        .map(|request| rows(&request))
        .filter(|rows| rows.iter().any(|row| row["n"] == 42));
    assert!(
        matches!(Vec::from_iter(with_it.map(|rows| rows.len()))[..], [MESSAGES, 1..=8, 1]),
        "{:?}",
        sizes(&receiver)
    );
}

#[test]
fn a_target_that_asks_for_a_delay_gets_no_further_requests() {
    let (_stage, receiver, _) = deliver(1, |_| Answer::status(429).header("retry-after", "1"));

    assert_eq!(sizes(&receiver), [MESSAGES]);
}

#[test]
fn a_split_batch_stays_split_while_it_waits_for_a_shared_limit() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    receiver.answer(|request| {
        Answer::status(if rows(request).iter().any(|row| row["n"] == 0) { 400 } else { 200 })
    });
    install(&stage, &receiver, "batch.count = 2\nretry.max_attempts = 1\nlimits.shared = 'vendor'");
    stage.configure("[limits.vendor]\nrate = '1/h'");
    let ids = publish(&stage, 2, &[(0, "together")]);
    let relay = stage.relay();
    assert!(wait_for(PATIENCE, || receiver.count() == 1 && listed(&stage, "processing").is_empty()));

    stage.configure("[limits.vendor]\nrate = '100/s'");
    relay.signal(SIGHUP);

    stage.wait_until(&ids[0], "dead");
    stage.wait_until(&ids[1], "delivered");
    assert!(sizes(&receiver)[1..].iter().all(|size| *size == 1), "{:?}", sizes(&receiver));
}
