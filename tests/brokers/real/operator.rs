//! What an operator sees and configures: grants, commands, metrics and the admin UI. Redis stands
//! in for all brokers, since it starts fastest.

use outboxd_brokers::Protocol::Redis;
use serde_json::{Value, json};

use crate::broker_stage::{BrokerStage as _, MANIFEST, get};
use crate::servers::TestBroker;
use crate::servers::programs::PASSWORD;
use outboxd_test_support::process::SIGHUP;
use outboxd_test_support::stage::Stage;

#[test]
fn an_outage_shows_everywhere_and_its_messages_arrive_afterwards() {
    let peer = TestBroker::start(Redis);
    let stage = Stage::sending_to(&peer.url(), "");
    peer.kill();
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();
    let id = stage.publish("orders", "{}");

    stage.wait_for_retry(&id, &["unavailable", "broker \"events\""]);
    stage.wait_for_finding("fail", "cannot be reached");
    assert!(get(&admin, "/metrics").contains("outboxd_broker_up{broker=\"events\"} 0"));
    assert!(get(&admin, "/metrics").contains("outboxd_problems{kind=\"broker\"} 1"));
    assert!(get(&admin, "/").contains("<small class=\"tag\">down"));
    assert!(get(&admin, "/").contains("Broker events is unavailable."));
    assert_eq!(relay.log().matches("reaching broker \"events\" fails").count(), 1);

    peer.restart();
    stage.wait_until(&id, "delivered");
    let [metrics, page, api] = ["/metrics", "/", "/api/brokers"].map(|path| get(&admin, path));
    assert!(metrics.contains("outboxd_broker_up{broker=\"events\"} 1"));
    assert!(
        metrics.contains("outboxd_broker_sends_total{broker=\"events\",result=\"confirmed\"} 1")
    );
    assert!(
        metrics.contains("outboxd_broker_sends_total{broker=\"events\",result=\"unavailable\"}")
    );
    assert!(page.contains("1 confirmed") && api.contains("\"state\":\"up\""));
    assert!(get(&admin, "/plugins/events").contains("events/*"));
    assert!(
        [metrics, page, api, relay.log(), stage.show(&id).to_string()]
            .iter()
            .all(|text| !text.contains(PASSWORD))
    );
}

#[test]
fn a_destination_must_be_allowed_by_the_manifest_and_the_configuration() {
    let peer = TestBroker::start(Redis);
    let stage = Stage::sending_to(&peer.url(), "destinations = [\"orders.a\", \"orders-b\"]");
    stage.manifest(&MANIFEST.replace("events = [\"*\"]", "events = [\"orders.*\"]"));
    let _relay = stage.relay();

    stage.wait_for_retry(
        &stage.publish("orders-b", "{}"),
        &["add it to events in [grants.brokers] of events.toml"],
    );
    stage.wait_for_retry(
        &stage.publish("orders.c", "{}"),
        &["not allowed by brokers.events.destinations"],
    );
    stage.deliver("orders.a");

    assert_eq!(
        ["orders.a", "orders-b", "orders.c"].map(|stream| peer.read(stream).len()),
        [1, 0, 0]
    );
}

#[test]
fn sighup_loads_a_new_password() {
    let peer = TestBroker::start(Redis);
    let stage = Stage::sending_to(&peer.url(), "password = { file = \"password\" }");
    std::fs::write(stage.path().join("password"), "old").unwrap();
    let relay = stage.relay();
    let id = stage.publish("orders", "{}");
    stage.wait_for_retry(&id, &["denied", "the login is refused"]);

    std::fs::write(stage.path().join("rotated"), PASSWORD).unwrap();
    stage.broker(&peer.url(), "password = { file = \"rotated\" }");
    relay.signal(SIGHUP);

    stage.wait_until(&id, "delivered");
}

#[test]
fn a_new_connection_reads_the_file_with_the_password_or_url_again() {
    let peer = TestBroker::start(Redis);
    let url = peer.url();
    let file = "{ file = \"secret\" }";
    for (keys, secret) in [
        (format!("url = {url:?}\npassword = {file}"), PASSWORD),
        (format!("url = {file}"), url.as_str()),
    ] {
        let stage = Stage::sending_to(&url, "");
        stage.configure(&format!("[brokers.events]\n{keys}"));
        std::fs::write(stage.path().join("secret"), secret.replace(PASSWORD, "old")).unwrap();
        let _relay = stage.relay();
        let id = stage.publish("orders", "{}");
        stage.wait_for_retry(&id, &["denied", "the login is refused"]);

        std::fs::write(stage.path().join("secret"), secret).unwrap();

        stage.wait_until(&id, "delivered");
    }
}

#[test]
fn invoke_sends_and_prints_the_message() {
    let peer = TestBroker::start(Redis);
    let stage = Stage::sending_to(&peer.url(), "");
    let invoke = [
        "plugin",
        "invoke",
        "plugins/events.toml",
        "--topic",
        "orders",
        "--key",
        "k",
        "--payload",
        "[1]",
    ];

    let text = stage.outboxd(&invoke).ok();
    let json: Value =
        serde_json::from_str(&stage.outboxd(&[&invoke[..], &["--json"]].concat()).ok()).unwrap();

    let ids = peer.ids("orders");
    let send = &json["sends"][0];
    assert!(
        text.contains(&format!("send      events orders, key \"k\", id {} -> confirmed", ids[0])),
        "{text}"
    );
    assert_eq!(
        json!([send["id"], send["body"], send["answer"]]),
        json!([ids[1], "[1]", "confirmed"])
    );
}

#[test]
fn a_broker_that_is_not_configured_is_named_by_the_doctor_and_the_message() {
    let stage = Stage::sqlite();
    stage.manifest(MANIFEST);
    let _relay = stage.relay();

    stage.wait_for_retry(&stage.publish("orders", "{}"), &["add it to [brokers] of outboxd.toml"]);
    stage.wait_for_finding("fail", "there is no such broker");
}
