//! Real handlers and a target with a quota. `tests/sim/matrix` has the figures.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_test_support::http::wait_until;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;
use parking_lot::Mutex;

const MESSAGES: usize = 120;

/// It would turn any error of its request into a success.
const CATCHES: &str = "import { retry, setting } from 'outboxd';
export async function handle(message) {
  const response = await fetch(setting('url'), { method: 'POST', body: message.id }).catch(() => undefined);
  if (response && !response.ok) throw retry('refused');
}";

#[test]
fn a_backlog_is_paced_and_a_handler_cannot_catch_being_held_back() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    let accepted = Arc::new(Mutex::new(BTreeSet::new()));
    let bodies = accepted.clone();
    let full_until = Mutex::new(Instant::now());
    receiver.answer(move |request| {
        let mut full_until = full_until.lock();
        if *full_until > request.at + Duration::from_millis(200) {
            return Answer::status(429);
        }
        *full_until = request.at.max(*full_until) + Duration::from_millis(50);
        bodies.lock().insert(request.body.clone());
        Answer::status(200)
    });
    let url = receiver.url("");
    let manifest = format!(
        "retry = {{ max_attempts = 5, base = '100ms', max = '1s' }}\ngrants.hosts = [{url:?}]\nsettings.url = {url:?}"
    );
    fs::write(stage.plugins().join("orders.toml"), manifest).unwrap();
    fs::write(stage.plugins().join("orders.js"), CATCHES).unwrap();
    stage.publish_lines("orders", &vec!["1".into(); MESSAGES]);
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);

    wait_until(&relay.admin(), "/plugins/orders", "Requests are paced for 1 destination");
    stage.wait_until_delivered(MESSAGES);

    assert_eq!(accepted.lock().len(), MESSAGES);
    assert!(receiver.count() < 3 * MESSAGES, "{} requests", receiver.count());
}

#[test]
fn a_host_that_hangs_takes_no_slots_from_another() {
    let stage = Stage::any();
    let slow = Receiver::start();
    let quick = Receiver::start();
    slow.answer(|_| Answer::status(200).after(10 * PATIENCE));
    let hosts = [slow.url(""), quick.url("")];
    let handler = "import { jsonOf } from 'outboxd';
        export async function handle(message) {
          if (!(await fetch(jsonOf(message), { method: 'POST' })).ok) throw new Error('refused');
        }";
    fs::write(
        stage.plugins().join("orders.toml"),
        format!("grants.hosts = {hosts:?}\nlimits.deadline = '5m'"),
    )
    .unwrap();
    fs::write(stage.plugins().join("orders.js"), handler).unwrap();
    stage.publish_lines("orders", &vec![format!("{:?}", hosts[0]); 60]);
    let _relay = stage.relay();

    stage.wait_until(&stage.publish("orders", &format!("{:?}", hosts[1])), "delivered");

    assert!(wait_for(PATIENCE, || slow.count() == 16), "{} requests", slow.count());
}

#[test]
fn a_403_without_quota_is_retried_at_the_reset_even_if_4xx_cancels() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    let first = Mutex::new(None);
    receiver.answer(move |request| match request.at - *first.lock().get_or_insert(request.at) {
        waited if waited >= Duration::from_secs(2) => Answer::status(200),
        _ => Answer::status(403)
            .header("x-ratelimit-remaining", "0")
            .header("x-ratelimit-reset", "2"),
    });
    let url = receiver.url("");
    let manifest = format!(
        "component = 'builtin:webhook'\nretry.max = '1m'\ngrants.hosts = [{url:?}]\nsettings = {{ url = {url:?}, on_4xx = 'cancel' }}"
    );
    fs::write(stage.plugins().join("issues.toml"), manifest).unwrap();
    let _relay = stage.relay();

    stage.wait_until(&stage.publish("issues", "{}"), "delivered");

    assert_eq!(receiver.count(), 2);
}

#[test]
fn a_deadline_beyond_the_grace_period_gets_a_warning() {
    let stage = Stage::sqlite();
    fs::write(
        stage.plugins().join("slow.toml"),
        "component = 'builtin:print'\nlimits.deadline = '50s'",
    )
    .unwrap();

    stage.relay().wait_for_log("plugin slow: limits.deadline (50s) exceeds relay.grace");
}
