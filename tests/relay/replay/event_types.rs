//! Replays, lists and dry runs follow `event_type` and `subscribe_types`.

use outboxd_test_support::http;
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::stage::Stage;
use serde_json::json;

use super::{api, bodies, install, json, run};

const TYPED: &str = "subscribe = [\"orders\"]\nevent_type = \"{header.type}\"";

fn only(event_type: &str) -> String {
    format!("{TYPED}\nsubscribe_types = [{event_type:?}]")
}

/// Publishes and delivers `orders.created` with the payload 1, and `orders.paid` with 2. Returns
/// their IDs.
fn publish(stage: &Stage) -> [String; 2] {
    [("created", 1), ("paid", 2)].map(|(name, payload)| {
        let command = format!(
            "publish orders --header type=orders.{name} --header tenant=acme --payload {payload}"
        );
        run(stage, &command).trim().to_owned()
    })
}

fn add(stage: &Stage, url: &str, pattern: &str) -> String {
    json(stage, &format!("endpoints add acme {url} --topic {pattern}"))["id"]
        .as_str()
        .unwrap()
        .into()
}

#[test]
fn a_replay_makes_and_requeues_only_copies_of_the_subscribed_types() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    install(&stage, "lake", TYPED, Some(receiver.url("/lake")));
    let [created, _] = publish(&stage);
    install(&stage, "crm", &only("orders.paid"), Some(receiver.url("/crm")));
    install(&stage, "lake", &only("orders.paid"), Some(receiver.url("/lake")));

    for selection in ["--subscriber crm --missed", "--subscriber lake --all", "--plugin lake"] {
        assert!(
            run(&stage, &format!("replay {selection} --dry-run"))
                .starts_with("would replay 1 message")
        );
        assert!(run(&stage, &format!("replay {selection}")).starts_with("replaying 1 message"));
    }

    assert!(
        stage
            .outboxd(&["replay", &created, "--subscriber", "crm"])
            .fails(1)
            .contains("not for this recipient")
    );
    assert_eq!(bodies(&receiver, "/crm"), ["2"]);
    assert_eq!(bodies(&receiver, "/lake"), ["1", "2", "2", "2"]);
    assert_eq!(json(&stage, "messages list --plugin crm").as_array().unwrap().len(), 1);
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();
    assert_eq!(
        api(&admin, "/api/replay", json!({ "subscriber": "crm", "all": true, "dry_run": true }))["count"],
        1
    );
    assert!(
        http::get(&admin, "/plugins/crm")
            .contains("only to the event types <bdi>orders.paid</bdi>.")
    );
}

#[test]
fn a_replay_matches_an_endpoints_patterns_against_the_type() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    install(&stage, "hooks", TYPED, None);
    publish(&stage);
    let by_type = add(&stage, &receiver.url("/type"), "orders.paid");
    let by_topic = add(&stage, &receiver.url("/topic"), "orders");

    assert!(
        run(&stage, &format!("replay --endpoint {by_type} --missed")).contains("(1 never sent)")
    );
    assert!(
        run(&stage, &format!("replay --endpoint {by_topic} --missed")).contains("(2 never sent)")
    );
    run(&stage, &format!("replay --endpoint {by_type} --state delivered"));

    assert_eq!(bodies(&receiver, "/type"), ["2", "2"]);
    install(&stage, "hooks", &only("orders.created"), None);
    let every = add(&stage, &receiver.url("/every"), "*");
    run(&stage, &format!("replay --endpoint {every} --missed"));
    assert_eq!(bodies(&receiver, "/every"), ["1"]);
    assert_eq!(
        json(&stage, &format!("endpoints show {every}"))["deliveries"].as_array().unwrap().len(),
        1
    );
}

#[test]
fn a_resend_follows_the_type_with_and_without_the_manifest() {
    for has_manifest in [true, false] {
        let stage = Stage::sqlite();
        let receiver = Receiver::start();
        install(&stage, "hooks", TYPED, None);
        let endpoint = add(&stage, &receiver.url("/"), "orders.*");
        run(&stage, &format!("endpoints disable {endpoint}"));
        publish(&stage);
        run(&stage, &format!("endpoints update {endpoint} --topic orders.paid"));
        if !has_manifest {
            std::fs::remove_file(stage.plugins().join("hooks.toml")).unwrap();
        }

        let output = stage.outboxd(&["endpoints", "enable", &endpoint, "--resend"]).ok();

        assert!(output.contains("resending 1 message"), "{output}");
        install(&stage, "hooks", TYPED, None);
        stage.outboxd(&["run", "--once"]).ok();
        assert_eq!(bodies(&receiver, "/"), ["2"]);
    }
}

#[test]
fn lists_and_pages_show_the_type_as_text() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    install(&stage, "hooks", TYPED, None);
    install(&stage, "plain", "", Some(receiver.url("/")));
    let endpoint = add(&stage, &receiver.url("/"), "*");
    let id = run(&stage, "publish orders --header type=<i>paid --header tenant=acme --payload 1")
        .trim()
        .to_owned();
    let plain = run(&stage, "publish plain --header type=ignored --payload 1");

    let listed = json(&stage, "messages list");
    let types =
        Vec::from_iter(listed.as_array().unwrap().iter().map(|one| one.get("type").cloned()));
    let typed = Some(json!("<i>paid"));
    assert_eq!(types, [None, typed.clone(), typed.clone(), typed]);
    assert!(stage.show(&id)["type"] == "<i>paid" && stage.show(plain.trim()).get("type").is_none());
    assert!(run(&stage, "messages list").contains("<i>paid"));
    assert!(run(&stage, &format!("messages show {id}")).contains("\nevent type <i>paid\n"));
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();
    assert_eq!(http::get(&admin, "/api/messages").matches(r#""type":"<i>paid""#).count(), 3);
    assert_eq!(http::get(&admin, "/api/search").matches(r#""type":"<i>paid""#).count(), 3);
    for (path, expected) in [
        ("/messages", "title=\"Event type\"><bdi>&lt;i&gt;paid<"),
        (&format!("/messages/{id}"), "<dt>event type</dt>"),
        (
            &format!("/endpoints/{endpoint}?header=type%3D%3Ci%3Epaid"),
            "<b><bdi>&lt;i&gt;paid</bdi></b>",
        ),
    ] {
        let page = http::get(&admin, path);
        assert!(page.contains(expected) && !page.contains("<i>paid"), "{page}");
    }
}

#[test]
fn the_plugin_commands_say_which_messages_a_relay_would_not_pass() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    install(&stage, "crm", TYPED, Some(receiver.url("/")));
    publish(&stage);
    std::fs::create_dir(stage.path().join("old")).unwrap();
    std::fs::copy(stage.plugins().join("crm.toml"), stage.path().join("old/crm.toml")).unwrap();
    install(&stage, "crm", &only("orders.paid"), Some(receiver.url("/")));
    let plugin = |command: &str| {
        stage.outboxd(&Vec::from_iter(["plugin"].into_iter().chain(command.split(' '))))
    };
    let unwanted = "\"orders.created\" is not in subscribe_types";

    assert!(plugin("check plugins/crm.toml").ok().contains("\ntypes     only orders.paid\n"));
    let tried = plugin("try plugins/crm.toml --state delivered").stdout;
    assert!(
        tried.contains(unwanted) && tried.contains("1 of 2 messages would be delivered"),
        "{tried}"
    );
    let compared = plugin("try plugins/crm.toml --against old/crm.toml");
    assert!(compared.stdout.contains(unwanted), "{}{}", compared.stdout, compared.stderr);
    let invoke = "invoke plugins/crm.toml --payload 3";
    assert!(plugin(invoke).fails(2).contains("no event type"));
    assert!(plugin(&format!("{invoke} --header type=orders.created")).fails(2).contains(unwanted));
    plugin(&format!("{invoke} --header type=orders.paid")).ok();
    assert_eq!(bodies(&receiver, "/"), ["1", "2", "3"]);
}
