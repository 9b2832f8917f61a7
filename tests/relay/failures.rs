//! The failure policy end to end, with the default settings. `tests/sim/liveness` checks its times.

mod cpu_overload;
mod dead_letters;
mod write_backs;

use std::fs;

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::wait_for;
use serde_json::Value;

use crate::on_every_database;
use outboxd_test_support::stage::{PATIENCE, Stage};

on_every_database! {
    a_recovery_and_a_new_version_retry_what_has_failed,
}

const POST: &str =
    "await fetch(setting('url'), { method: 'POST', body: JSON.stringify(jsonOf(message)) })";

/// Writes a configuration without the short times of other tests.
fn use_defaults(stage: &Stage, more: &str) {
    let database = &stage.database;
    let plugins = stage.plugins();
    let sandbox = "sandbox.private_networks = [\"127.0.0.0/8\"]";
    fs::write(
        stage.config(),
        format!(
            "database = {database:?}\nplugins = {plugins:?}\nadmin = \"off\"\nendpoint_keys = []\n{sandbox}\n{more}"
        ),
    )
    .unwrap();
}

/// Installs a JavaScript handler for the topic `name`, whose setting `url` is that path of the
/// receiver.
fn install(stage: &Stage, receiver: &Receiver, name: &str, manifest: &str, body: &str) {
    let url = receiver.url("");
    let manifest =
        format!("grants.hosts = [\"{url}\"]\nsettings.url = \"{url}/{name}\"\n{manifest}");
    fs::write(stage.plugins().join(format!("{name}.toml")), manifest).unwrap();
    let imports = "import { cancel, jsonOf, publish, retry, setting } from 'outboxd';";
    fs::write(
        stage.plugins().join(".saving"),
        format!("{imports}\nexport async function handle(message) {{\n{body}\n}}\n"),
    )
    .unwrap();
    fs::rename(stage.plugins().join(".saving"), stage.plugins().join(format!("{name}.js")))
        .unwrap();
}

fn many(count: usize, payload: &str) -> Vec<String> {
    vec![payload.to_owned(); count]
}

fn count(stage: &Stage, topic: &str, state: &str) -> u64 {
    let stats: Vec<Value> =
        serde_json::from_str(&stage.outboxd(&["stats", "--json"]).ok()).unwrap();
    stats
        .iter()
        .find(|stats| stats["topic"] == topic)
        .map_or(0, |stats| stats[state].as_u64().unwrap())
}

fn wait_for_count(stage: &Stage, topic: &str, state: &str, expected: u64) {
    assert!(
        wait_for(PATIENCE, || count(stage, topic, state) == expected),
        "{topic}: {}",
        stage.outboxd(&["stats"]).ok()
    );
}

fn requests(receiver: &Receiver, path: &str) -> usize {
    receiver.received().iter().filter(|request| request.path == path).count()
}

#[test]
fn bad_messages_hurt_only_themselves() {
    let stage = Stage::any();
    const BAD: &str = r#"{"customer": null}"#;
    const GOOD: &str = r#"{"customer": {"email": "a@example.com"}}"#;
    let receiver = Receiver::start();
    receiver
        .answer(|request| Answer::status(if request.body.ends_with(b"null}") { 500 } else { 202 }));
    use_defaults(&stage, "");
    let early = "jsonOf(message).customer.email.trim();";
    let thrown = format!("if (!({POST}).ok) throw new Error('no');");
    let limited = "limits.per_key = 2";
    let plugins = [
        ("early", "", early),
        ("early-keyed", limited, early),
        ("thrown", "", &thrown),
        ("thrown-keyed", limited, &thrown),
    ];
    plugins
        .iter()
        .for_each(|(name, manifest, body)| install(&stage, &receiver, name, manifest, body));
    install(
        &stage,
        &receiver,
        "late",
        "retry.max_attempts = 1",
        &format!("await ({POST}).json();"),
    );
    let late = stage.publish("late", GOOD);
    let bad: Vec<_> = plugins
        .iter()
        .map(|(name, ..)| stage.publish_lines_of_key(name, "acme", &many(30, BAD)))
        .collect();
    let relay = stage.relay();
    assert!(wait_for(PATIENCE, || bad.iter().all(|ids| stage.show(&ids[29])["reason"] == "trap")));

    for (name, ..) in plugins {
        stage.publish_lines_of_key(name, "acme", &many(5, GOOD));
    }

    plugins.iter().for_each(|(name, ..)| wait_for_count(&stage, name, "delivered", 5));
    stage.wait_until(&late, "dead");
    assert_eq!(requests(&receiver, "/late"), 1);
    let error = "TypeError: cannot read property 'email' of null\n    at handle (early.js:3)";
    assert_eq!(stage.show(&bad[0][0])["last_error"], error);
    let log = relay.log();
    assert!(!log.contains("exit(1)") && !log.contains("wasm backtrace"), "{log}");
}

fn a_recovery_and_a_new_version_retry_what_has_failed(stage: Stage) {
    let receiver = Receiver::start();
    receiver.answer(|_| Answer::status(503));
    // Without an early retry, no message would arrive in time.
    use_defaults(&stage, "[retry]\nbase = \"1h\"\njitter = 0.0\n");
    let sends = format!("if (!({POST}).ok) throw retry('unavailable');");
    install(&stage, &receiver, "orders", "", &sends);
    install(&stage, &receiver, "deployed", "", &format!("{POST}; throw retry('a bug');"));
    stage.publish_lines("deployed", &many(3, "{}"));
    let relay = stage.relay();
    let mut published = 0;
    let is_outage = wait_for(PATIENCE, || {
        published += stage.publish_lines("orders", &many(1, "{}")).len();
        relay.log().contains("their retries are slowed")
    });
    assert!(is_outage && wait_for(PATIENCE, || requests(&receiver, "/orders") >= published));

    receiver.answer(|_| Answer::status(204));
    stage.publish("orders", "{}");
    install(&stage, &receiver, "deployed", "", &sends);

    wait_for_count(&stage, "orders", "delivered", published as u64 + 1);
    wait_for_count(&stage, "deployed", "delivered", 3);
}

#[test]
fn a_plugin_that_loops_or_crashes_starves_no_other_and_does_not_flood_the_log() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    use_defaults(&stage, "");
    install(&stage, &receiver, "loops", "limits.cpu = \"200ms\"", "for (;;) {}");
    install(&stage, &receiver, "crashes", "", "throw new Error('broken');");
    install(&stage, &receiver, "orders", "", POST);
    stage.publish_lines("loops", &many(500, "{}"));
    let crashes = stage.publish_lines("crashes", &many(500, "{}"));
    let relay = stage.relay();
    assert!(wait_for(PATIENCE, || stage.show(&crashes[499])["reason"] == "trap"));

    stage.publish_lines("orders", &many(20, "{}"));

    wait_for_count(&stage, "orders", "delivered", 20);
    assert_eq!((count(&stage, "loops", "dead"), count(&stage, "crashes", "dead")), (0, 0));
    assert!(relay.log().lines().count() < 250, "{}", relay.log());
}

#[test]
fn one_retry_before_any_request_is_an_ordinary_retry() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    use_defaults(&stage, "");
    install(&stage, &receiver, "orders", "", "if (message.attempt < 2) throw retry('not yet');");
    let id = stage.publish("orders", "{}");

    let relay = stage.relay();

    assert_eq!(stage.wait_until(&id, "delivered")["attempts"], 2);
    assert!(!relay.log().contains("parked"), "{}", relay.log());
}
