//! Pausing a plugin.

use outboxd_test_support::http::post;
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;
use serde_json::json;

crate::on_every_database! {
    a_pause_covers_new_topics_and_a_resume_keeps_earlier_pauses,
    a_relay_that_started_during_a_pause_does_not_undo_the_resume,
}

/// Installs the subscribers `warehouse` and `crm`.
fn subscribers(stage: &Stage) -> Receiver {
    let target = Receiver::start();
    for name in ["warehouse", "crm"] {
        let url = target.url(&format!("/{name}"));
        let manifest = format!(
            "component = 'builtin:webhook'\nsubscribe = ['orders.*']\ngrants.hosts = ['http://127.0.0.1:*']\nsettings.url = '{url}'"
        );
        std::fs::write(stage.plugins().join(format!("{name}.toml")), manifest).unwrap();
    }
    target
}

/// Returns the sorted payloads that a subscriber has received.
fn received(target: &Receiver, path: &str) -> Vec<u64> {
    let own = target.received().into_iter().filter(|request| request.path == path);
    let mut payloads = Vec::from_iter(own.map(|request| request.json().as_u64().unwrap()));
    payloads.sort();
    payloads
}

fn a_pause_covers_new_topics_and_a_resume_keeps_earlier_pauses(stage: Stage) {
    let target = subscribers(&stage);
    let run = |command: &str| stage.outboxd(&Vec::from_iter(command.split(' '))).ok();
    stage.publish("orders.created", "1");
    run("run --once");
    run("pause warehouse/orders.paid");

    run("pause --plugin warehouse");
    for (topic, payload) in [("orders.created", "2"), ("orders.paid", "3"), ("orders.shipped", "4")]
    {
        stage.publish(topic, payload);
    }
    run("run --once");

    assert_eq!(received(&target, "/warehouse"), [1]);
    assert_eq!(received(&target, "/crm"), [1, 2, 3, 4]);
    let refusal = stage.outboxd(&["resume", "warehouse/orders.shipped"]).fails(2);
    assert!(refusal.contains("outboxd resume --plugin warehouse"), "{refusal}");

    run("resume --plugin warehouse");
    run("run --once");

    assert_eq!(received(&target, "/warehouse"), [1, 2, 4]);
}

fn a_relay_that_started_during_a_pause_does_not_undo_the_resume(stage: Stage) {
    let target = subscribers(&stage);
    // With many topics, a resume that isn't atomic is half done when the relay wakes.
    let topics = Vec::from_iter((0..40).map(|number| format!("mail.{number}")));
    let manifest = format!(
        "component = 'builtin:webhook'\ntopics = {topics:?}\ngrants.hosts = ['http://127.0.0.1:*']\nsettings.url = '{}'",
        target.url("/mail")
    );
    std::fs::write(stage.plugins().join("mail.toml"), manifest).unwrap();
    for (number, topic) in topics.iter().enumerate() {
        stage.publish(topic, &number.to_string());
    }
    stage.outboxd(&["pause", "--plugin", "mail"]).ok();
    let _relay = stage.relay();

    stage.outboxd(&["resume", "--plugin", "mail"]).ok();

    assert!(wait_for(PATIENCE, || received(&target, "/mail").len() == topics.len()));
}

#[test]
fn a_running_relay_follows_a_pause_through_its_api() {
    let stage = Stage::any();
    let target = subscribers(&stage);
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let act = |action: &str| {
        post(&relay.admin(), &format!("/api/plugins/actions/{action}"), &json!({ "plugin": "crm" }))
    };

    assert!(act("pause").contains(r#""changed":1"#));
    stage.publish("orders.created", "1");
    assert!(wait_for(PATIENCE, || received(&target, "/warehouse") == [1]));
    stage.publish("orders.created", "2");
    assert!(wait_for(PATIENCE, || received(&target, "/warehouse") == [1, 2]));
    assert!(received(&target, "/crm").is_empty());

    assert!(act("resume").contains(r#""changed":1"#));
    assert!(wait_for(PATIENCE, || received(&target, "/crm") == [1, 2]));
}

#[test]
fn a_pause_covers_the_topics_that_a_deploy_adds() {
    let stage = Stage::any();
    let target = Receiver::start();
    let deploy = |topics: &str| {
        let manifest = format!(
            "component = 'builtin:webhook'\ngrants.hosts = ['http://127.0.0.1:*']\ntopics = [{topics}]"
        );
        std::fs::write(
            stage.plugins().join("mail.toml"),
            format!("{manifest}\nsettings.url = '{}'", target.url("/")),
        )
        .unwrap();
    };
    deploy("'mail.*'");
    stage.outboxd(&["pause", "--plugin", "mail"]).ok();
    deploy("'mail.*', 'sms.*'");
    stage.publish("sms.sent", "1");

    stage.outboxd(&["run", "--once"]).ok();
    assert_eq!(target.count(), 0);

    stage.outboxd(&["resume", "--plugin", "mail"]).ok();
    stage.outboxd(&["run", "--once"]).ok();
    assert_eq!(target.count(), 1);
}

#[test]
fn the_webhooks_of_a_paused_plugin_are_found_by_their_tenant() {
    let stage = Stage::any();
    let target = Receiver::start();
    let manifest =
        "component = 'builtin:webhook'\nsubscribe = ['orders']\nendpoints.tenant = '{key}'";
    std::fs::write(
        stage.plugins().join("hooks.toml"),
        format!("{manifest}\ngrants.hosts = ['http://127.0.0.1:*']"),
    )
    .unwrap();
    stage.outboxd(&["endpoints", "add", "acme", &target.url("/")]).ok();
    stage.outboxd(&["pause", "--plugin", "hooks"]).ok();
    stage.publish_lines_of_key("orders", "acme", &["1".into()]);

    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(target.count(), 0);
    assert_eq!(stage.outboxd(&["messages", "discard", "--tenant", "acme"]).ok(), "discarded: 1\n");
}

#[test]
fn pause_treats_a_name_as_a_topic_unless_it_names_only_a_plugin() {
    let stage = Stage::any();
    subscribers(&stage);
    std::fs::write(
        stage.plugins().join("lake.toml"),
        "component = 'builtin:print'\nsubscribe = ['*']",
    )
    .unwrap();
    std::fs::write(stage.plugins().join("broken.toml"), "component = ").unwrap();

    let refusal = stage.outboxd(&["pause", "warehouse"]).fails(2);
    let unknown = stage.outboxd(&["pause", "--plugin", "warehose"]).fails(2);

    assert!(refusal.contains("run \"outboxd pause --plugin warehouse\""), "{refusal}");
    assert!(unknown.contains("the plugins are crm, lake, warehouse"), "{unknown}");
    for command in [&["pause", "broken"][..], &["pause", "--plugin", "broken"]] {
        let refusal = stage.outboxd(command).fails(2);
        assert!(refusal.contains("is a plugin whose manifest is invalid"), "{refusal}");
    }
    stage.outboxd(&["pause", "invoices"]).ok();
}
