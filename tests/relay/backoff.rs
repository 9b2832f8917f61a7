//! Backoff delays between attempts: how the retry policy and the target's `Retry-After` combine.

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::{guests, wait_for};

use outboxd_test_support::stage::{PATIENCE, Stage};

/// Delivers to a target that always sends the same response, and returns the first backoff delay in
/// seconds. The retry policy's own delay is an hour, without jitter.
fn first_wait_s(answer: fn() -> Answer) -> f64 {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    receiver.answer(move |_| answer());
    let manifest = format!(
        "topics = [\"orders\"]\n[grants]\nhosts = [\"http://{}\"]\n[retry]\nbase = \"1h\"\nmax = \"5h\"\njitter = 0.0\n\
         [settings]\nurl = \"{}\"\n",
        receiver.address(),
        receiver.url("/hooks"),
    );
    stage.install("webhook", &guests::plugin("webhook"), &manifest);
    let id = stage.publish("orders", "{}");
    let _relay = stage.relay();
    assert!(
        wait_for(PATIENCE, || !stage.show(&id)["last_error"].is_null()),
        "{:#}",
        stage.show(&id)
    );
    let message = stage.show(&id);
    let ms = |value: &serde_json::Value| value.as_f64().unwrap_or_else(|| panic!("{message:#}"));
    (ms(&message["available_at_ms"]) - ms(&message["history"][0]["at_ms"])) / 1000.0
}

#[test]
fn a_short_retry_after_does_not_shorten_the_backoff_delay() {
    let wait = first_wait_s(|| Answer::status(503).header("retry-after", "1"));

    assert!((3590.0..3610.0).contains(&wait), "{wait} s");
}

#[test]
fn a_long_retry_after_extends_the_backoff_delay() {
    let wait = first_wait_s(|| Answer::status(503).header("retry-after", "7200"));

    assert!((7190.0..7210.0).contains(&wait), "{wait} s");
}
