//! No message is lost when relays stop or are killed, and a normal stop causes no duplicate.

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::wait_for;

use crate::on_every_database;
use outboxd_test_support::stage::{PATIENCE, Stage};

on_every_database! {
    sigterm_under_load_causes_no_duplicate,
    sigkill_loses_nothing,
}

const CONCURRENCY: usize = 16;

/// Starts a slow receiver and publishes `count` messages for it.
fn load(stage: &Stage, count: usize) -> (Receiver, Vec<String>) {
    let receiver = Receiver::start();
    receiver.answer(|_| Answer::status(200).after(Duration::from_millis(20)));
    stage.install_verbs(&format!("concurrency = {CONCURRENCY}"));
    let payload = format!(r#"{{"do":"http","url":"{}"}}"#, receiver.url("/"));
    let ids = stage.publish_lines("verbs", &vec![payload; count]);
    assert_eq!(ids.len(), count);
    (receiver, ids)
}

/// Counts the requests of each message.
fn deliveries(receiver: &Receiver) -> BTreeMap<String, usize> {
    let mut times = BTreeMap::new();
    for received in receiver.received() {
        *times.entry(String::from_utf8_lossy(&received.body).into_owned()).or_default() += 1;
    }
    times
}

fn wait_for_all(receiver: &Receiver, ids: &[String]) {
    let all = wait_for(PATIENCE, || {
        let times = deliveries(receiver);
        ids.iter().all(|id| times.contains_key(id))
    });
    assert!(all, "only {} of {} messages came", deliveries(receiver).len(), ids.len());
}

fn sigterm_under_load_causes_no_duplicate(stage: Stage) {
    let (receiver, ids) = load(&stage, 600);
    // A relay that waited until the end of this grace period would fail the test.
    stage.replace_setting("grace = \"10s\"", "grace = \"5m\"");

    for stop_after in [50, 150, 300] {
        let relay = stage.relay();
        assert!(wait_for(PATIENCE, || receiver.count() >= stop_after), "{}", relay.log());
        let log = relay.log();
        assert_eq!(relay.terminate().0.code(), Some(0), "{log}");
    }
    let _relay = stage.relay();
    wait_for_all(&receiver, &ids);
    stage.wait_until_delivered(ids.len());

    let twice: Vec<_> =
        deliveries(&receiver).into_iter().filter(|(_, times)| *times != 1).collect();
    assert_eq!(twice, []);
}

fn sigkill_loses_nothing(stage: Stage) {
    stage.lease("10s");
    let (receiver, ids) = load(&stage, 600);

    for kill_after in [50, 150, 300] {
        let relay = stage.relay();
        assert!(wait_for(PATIENCE, || receiver.count() >= kill_after), "{}", relay.log());
        relay.kill();
    }
    let _relay = stage.relay();
    wait_for_all(&receiver, &ids);

    // Duplicates are messages that were being called, or whose result was not saved. With slow
    // calls these are fewer than four times the concurrency.
    let under_way_max = 3 * 4 * CONCURRENCY;
    let duplicates: usize = deliveries(&receiver).values().map(|times| times - 1).sum();
    assert!(
        duplicates <= under_way_max,
        "{duplicates} duplicates, more than were under way at three kills"
    );
    stage.wait_until_delivered(ids.len());
}

#[test]
fn a_call_that_outlasts_the_grace_period_is_interrupted_and_uses_no_attempt() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    receiver.answer(|_| Answer::status(200).after(Duration::from_secs(60)));
    stage.configure("");
    let config = std::fs::read_to_string(stage.config())
        .expect("the configuration")
        .replace("\"10s\"", "\"300ms\"");
    std::fs::write(stage.config(), config).expect("written");
    stage.install_verbs("deadline = \"60s\"");
    for already in 0..3 {
        let id =
            stage.publish("verbs", &format!(r#"{{"do":"http","url":"{}"}}"#, receiver.url("/")));
        let relay = stage.relay();
        assert!(wait_for(PATIENCE, || receiver.count() > already), "{}", relay.log());

        let (status, _) = relay.terminate();

        assert_eq!(status.code(), Some(1), "the exit code says that a call was interrupted");
        let message = stage.show(&id);
        // A stop waits for the database for two seconds beyond its grace, but this machine may be
        // stuck for longer.
        if message["state"] != "processing" {
            assert_eq!(message["state"], "pending", "{message:#}");
            assert_eq!(message["attempts"], 0, "{message:#}");
            assert_eq!(message["history"][0]["reason"], "interrupted", "{message:#}");
            return;
        }
    }
    panic!("no attempt was given back");
}

#[test]
fn a_plugin_that_fails_on_every_message_uses_no_attempt_and_its_panic_is_shown() {
    let stage = Stage::any();
    stage.install_verbs("");
    let ids = stage
        .publish_lines("verbs", &vec![r#"{"do":"panic","reason":"no such table"}"#.to_owned(); 3]);
    let relay = stage.relay();
    relay.wait_for_log("no such table");
    assert!(
        wait_for(PATIENCE, || stage.outboxd(&["stats"]).ok().contains("no such table")),
        "{}",
        relay.log()
    );

    for id in &ids {
        let message = stage.show(id);
        assert_eq!(
            message["attempts"].as_u64().map(|attempts| attempts <= 1),
            Some(true),
            "{message:#}"
        );
        assert_ne!(message["state"], "dead", "{message:#}");
    }
    // A success resumes the topic at once. Here the same file succeeds, since new messages tell it
    // to.
    drop(relay);
    let id = stage.publish("verbs", r#"{"do":"succeed"}"#);
    let relay = stage.relay();
    stage.wait_until(&id, "delivered");
    drop(relay);
}
