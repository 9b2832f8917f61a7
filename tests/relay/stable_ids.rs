//! Whatever takes an ID accepts the one that a subscriber has seen.

use outboxd_test_support::http::{get, post, wait_until};
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;
use serde_json::json;

use crate::follow_ups::install_webhook;
use crate::on_every_database;

on_every_database! {
    commands_the_api_and_the_admin_ui_accept_a_copys_stable_id,
}

fn commands_the_api_and_the_admin_ui_accept_a_copys_stable_id(stage: Stage) {
    let receiver = Receiver::start();
    receiver.script([Answer::status(410), Answer::status(410)]);
    install_webhook(&stage, "crm", "subscribe = ['orders']", &receiver);
    stage.publish("orders", "1");
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();
    assert!(wait_for(PATIENCE, || receiver.count() == 1), "{}", relay.log());
    let id = receiver.received()[0].id().to_owned();

    let row = stage.wait_until(&id, "dead")["id"].as_str().unwrap().to_owned();

    assert_ne!(row, id);
    for path in ["/messages/", "/api/messages/", "/api/messages?id=", "/confirm/repair?id="] {
        wait_until(&admin, &format!("{path}{id}"), &row);
    }
    assert!(
        get(&admin, "/api/messages/00000000-0000-8000-8000-000000000000")
            .starts_with("HTTP/1.1 404")
    );
    stage.outboxd(&["redrive", &id]).ok();
    stage.wait_until(&row, "dead");
    for path in ["/api/messages/actions/redrive", "/api/replay"] {
        let response = post(&admin, path, &json!({ "ids": [id] }));
        assert!(response.starts_with("HTTP/1.1 200"), "{path}: {response}");
        stage.wait_until(&row, "delivered");
    }
    assert_eq!(receiver.count(), 4);
    assert!(
        receiver
            .received()
            .iter()
            .all(|sent| sent.id() == id && sent.header("idempotency-key").unwrap().contains(&id))
    );
}

#[test]
fn a_follow_up_names_the_id_that_its_handler_saw_and_is_linked_with_that_copy() {
    let stage = Stage::any();
    let handler = "import { publish } from 'outboxd';
    export function handle(message) { publish('next', { id: message.id, headers: message.headers }); }";
    std::fs::write(stage.plugins().join("crm.js"), handler).unwrap();
    std::fs::write(
        stage.plugins().join("crm.toml"),
        "subscribe = ['orders']\ngrants.publish = ['next']",
    )
    .unwrap();
    let original = stage.publish("orders", "1");

    stage.outboxd(&["run", "--once"]).ok();

    let copy = stage.show(stage.show(&original)["copies"][0]["id"].as_str().unwrap());
    let next = stage.show(copy["follow_ups"][0]["id"].as_str().unwrap_or_else(|| panic!("{copy}")));
    let stable = copy["headers"]["outboxd-stable-id"].as_str().unwrap();
    let seen = next["payload"].to_string();
    assert!(
        seen.contains(stable) && seen.contains(&original) && !seen.contains("outboxd-stable-id"),
        "{seen}"
    );
    assert_eq!(next["headers"]["outboxd-cause"], stable);
    assert_eq!(next["cause"]["message"]["id"], copy["id"]);
}
