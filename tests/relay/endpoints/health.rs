//! Endpoints that fail: they are disabled, and cannot take all slots.

use std::collections::HashSet;
use std::time::Duration;

use outboxd_store::EndpointChange;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::wait_for;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{COPIES, Shop};
use outboxd_test_support::sql::execute;
use outboxd_test_support::stage::{PATIENCE, Stage};

const DISABLED: &str = "outboxd.endpoint.disabled";

fn notifications(shop: &Shop) -> Vec<Value> {
    let url = shop.receiver.url("/app");
    let manifest = format!(
        "component = \"builtin:webhook\"\ntopics = [{DISABLED:?}]\n{}settings.url = {url:?}",
        super::LOOPBACK
    );
    shop.write("app.toml", &manifest);
    shop.run_once();
    shop.at("/app").iter().map(|request| request.json()["data"].clone()).collect()
}

#[test]
fn a_410_disables_an_endpoint_once_and_what_it_missed_can_be_resent() {
    let shop = Shop::open(Stage::any(), "");
    shop.receiver.answer(|request| Answer::status(if request.path == "/gone" { 410 } else { 200 }));
    let acme = shop.add("acme", "/gone", "*");
    let mut ids = shop.publish_many("acme", 3);
    let relay = shop.stage.relay();
    shop.wait_for_copy_states(&["dead endpoint-disabled"; 3]);
    relay.terminate();
    let sent = shop.receiver.count();
    ids.push(shop.publish("users", "acme", &[]));
    // Too early: they become dead letters again.
    shop.stage.outboxd(&["redrive", "--topic", COPIES]).ok();

    assert_eq!(
        notifications(&shop),
        [
            json!({ "endpoint_id": acme.id, "tenant": "acme", "reason": "gone", "url": shop.receiver.url("/gone"), "http_status": 410 })
        ]
    );
    assert_eq!(
        (shop.at("/gone").len(), &shop.endpoint(&acme)["disabled_reason"]),
        (sent, &json!("gone"))
    );

    shop.move_to(&acme, "/back");
    shop.change(&acme, EndpointChange::Enable);
    shop.stage.outboxd(&["redrive", "--topic", COPIES, "--key", &acme.id]).ok();
    shop.run_once();

    let mut resent: Vec<_> =
        shop.at("/back").iter().map(|request| request.id().to_owned()).collect();
    resent.sort();
    ids.sort();
    assert_eq!(resent, ids);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn failures_disable_an_endpoint_unless_a_success_interrupts_them() {
    let shop = Shop::open(Stage::postgres(), "endpoints.disable_after = \"1h\"");
    shop.receiver.answer(|request| {
        Answer::status(if matches!(&*request.path, "/recovers" | "/app") { 200 } else { 404 })
    });
    let [broken, recovers, recent] =
        ["/broken", "/recovers", "/recent"].map(|path| shop.add("acme", path, "*"));
    let since = "update outbox_endpoints set failing_since = now() - interval '2 hours' where url not like '%/recent'";
    execute(&shop.stage.database, since);
    shop.publish("users", "acme", &[]);

    let relay = shop.stage.relay();
    shop.wait_for_copy_states(&["dead endpoint-disabled", "dead retry", "delivered"]);
    relay.terminate();

    assert_eq!(
        notifications(&shop),
        [
            json!({ "endpoint_id": broken.id, "tenant": "acme", "reason": "failing", "url": shop.receiver.url("/broken"), "http_status": 404 })
        ]
    );
    assert_eq!(shop.endpoint(&recovers)["failing_since_ms"], Value::Null);
    assert!(
        shop.endpoint(&recent)["failing_since_ms"].is_i64()
            && shop.endpoint(&recent)["state"] == "enabled"
    );
}

#[test]
fn an_outage_has_one_notice_which_is_wrapped_once_and_erased_with_its_tenant() {
    const FAILING: &str = "outboxd.endpoint.failing";
    let shop = Shop::open(Stage::any(), "endpoints.warn_after = '1ms'");
    let app =
        format!("settings = {{ url = '{}', format = 'standard' }}", shop.receiver.url("/app"));
    let manifest = format!("component = 'builtin:webhook'\ntopics = ['{FAILING}']\n{app}\n");
    shop.write("app.toml", &(manifest + super::LOOPBACK));
    shop.receiver.answer(|request| Answer::status(if request.path == "/app" { 200 } else { 404 }));
    let acme = shop.add("acme", "/canary0123456789canary", "*");
    let _relay = shop.stage.relay();

    for count in 1..=2 {
        shop.publish("users", "acme", &[]);
        shop.wait_for_copy_states(&vec!["dead retry"; count]);
    }

    assert!(wait_for(PATIENCE, || !shop.at("/app").is_empty()));
    let [notice] = &shop.messages(FAILING)[..] else { panic!("one notice") };
    shop.stage.wait_until(notice["id"].as_str().unwrap(), "delivered");
    let body = shop.at("/app")[0].json();
    let url = shop.receiver.url("/[secret]");
    let data = json!({ "endpoint_id": acme.id, "tenant": "acme", "url": url, "http_status": 404 });
    assert_eq!((&body["type"], &body["data"]), (&json!(FAILING), &data));
    assert_eq!(shop.endpoint(&acme)["state"], "enabled");

    shop.outboxd("purge --tenant acme --yes");
    assert!(shop.messages(FAILING).is_empty());
}

#[test]
fn an_endpoint_that_never_responds_is_disabled_too() {
    let shop =
        Shop::open(Stage::sqlite(), "endpoints.disable_after = \"1ms\"\nsettings.timeout_ms = 100");
    // It keeps its port and never responds.
    let offline = Receiver::start();
    offline.answer(|_| Answer::status(200).after(Duration::from_secs(600)));
    let acme = shop.add_with("acme", &offline.url("/"), "*", &[]);
    shop.publish("users", "acme", &[]);

    let _relay = shop.stage.relay();

    shop.wait_for_copy_states(&["dead endpoint-disabled"]);
    assert_eq!(shop.endpoint(&acme)["disabled_reason"], "failing");
}

#[test]
fn an_ordered_endpoint_resumes_when_it_is_enabled_and_after_a_dead_letter() {
    for (on_dead, delivered) in [("on_dead = \"block\"", 0), ("", 1)] {
        let shop = Shop::open(
            Stage::sqlite(),
            &format!("ordered = true\norder_per_topic = true\n{on_dead}\nretry.max_attempts = 1"),
        );
        let acme = shop.add("acme", "/acme", "*");
        shop.change(&acme, EndpointChange::Disable { reason: "manual".into() });
        shop.publish_many("acme", 3);
        shop.run_once();
        assert_eq!(shop.copy_states(), ["dead endpoint-disabled"; 3]);

        shop.change(&acme, EndpointChange::Enable);
        shop.receiver.script([Answer::status(404)]);
        shop.publish_many("acme", 2);
        shop.run_once();

        assert_eq!(shop.receiver.count(), 1 + delivered, "{on_dead}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_410_from_a_url_that_was_just_replaced_disables_nothing() {
    let shop = Shop::open(Stage::postgres(), "");
    let acme = shop.add("acme", "/old", "*");
    let (moved, has_moved) = std::sync::mpsc::channel::<()>();
    let (arrived, has_arrived) = std::sync::mpsc::channel();
    shop.receiver.answer(move |request| match request.path.as_str() {
        "/old" => {
            arrived.send(()).unwrap();
            has_moved.recv().unwrap();
            Answer::status(410)
        }
        _ => Answer::status(200),
    });
    shop.publish("users", "acme", &[]);
    let _relay = shop.stage.relay();

    has_arrived.recv_timeout(PATIENCE).unwrap();
    shop.move_to(&acme, "/new");
    moved.send(()).unwrap();

    shop.wait_for_copy_states(&["delivered"]);
    assert_eq!(shop.endpoint(&acme)["state"], "enabled");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn failing_endpoints_hold_half_of_the_slots_and_each_endpoint_has_one_limit() {
    let shop = Shop::open(
        Stage::postgres(),
        "limits = { concurrency = 8, per_key = 2, deadline = \"5m\" }",
    );
    // Each failing endpoint first responds with a slow error, and then hangs.
    let failed = Mutex::new(HashSet::new());
    shop.receiver.answer(move |request| match &*request.path {
        "/healthy" => Answer::status(200),
        "/failing" if failed.lock().insert(request.headers["number"].clone()) => {
            Answer::status(504).after(Duration::from_secs(2))
        }
        _ => Answer::status(200).after(Duration::from_secs(600)),
    });
    for number in 0..6 {
        shop.add_with(
            "failing",
            &shop.receiver.url("/failing"),
            "*",
            &[("number", &number.to_string())],
        );
    }
    shop.add("slow", "/slow", "*");
    shop.add("healthy", "/healthy", "*");
    shop.publish_many("failing", 1);
    shop.publish_many("slow", 3);
    shop.publish("users", "slow", &[]);
    let _relay = shop.stage.relay();
    assert!(wait_for(PATIENCE, || shop.at("/failing").len() >= 6 + 4));

    shop.publish_many("failing", 2);
    shop.publish_many("healthy", 20);

    assert!(wait_for(PATIENCE, || shop.at("/healthy").len() == 20));
    assert_eq!((shop.at("/failing").len(), shop.at("/slow").len()), (6 + 4, 2));
    assert_eq!(
        outboxd_test_support::sql::number(
            &shop.stage.database,
            "select count(*) from outbox where state <> 'processing' and attempts > 1 and state <> 'delivered'"
        ),
        0
    );
}
