//! `retry.dead_letter_topic`: the event that tells the application about a dead letter.

use outboxd_test_support::receiver::Receiver;
use serde_json::{Value, json};

use super::write_backs::Application;
use super::{POST, count, install, use_defaults, wait_for_count};
use outboxd_test_support::stage::Stage;

const EVENTS: &str = "retry.dead_letter_topic = \"dead\"\n";

#[test]
fn a_dead_letter_publishes_one_redacted_event_that_causes_no_other() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    use_defaults(&stage, "secrets.api = { env = \"API_KEY\" }");
    install(
        &stage,
        &receiver,
        "orders",
        EVENTS,
        "throw cancel(`rejected ${jsonOf(message).token}`);",
    );
    let passes_on = format!("{POST}; publish('alerts', {{}});");
    install(
        &stage,
        &receiver,
        "dead",
        &format!("{EVENTS}grants.publish = [\"alerts\"]"),
        &passes_on,
    );
    install(&stage, &receiver, "alerts", EVENTS, "throw cancel('nobody listens');");
    let id = stage
        .publish_lines_of_key("orders", "order-7", &[r#"{"token": "made-up-api-key"}"#.into()])
        .remove(0);

    let _relay = stage.relay_in(&[("API_KEY", "made-up-api-key")]);

    wait_for_count(&stage, "alerts", "dead", 1);
    let data = json!({ "id": id, "topic": "orders", "key": "order-7", "reason": "cancelled", "error": "rejected [secret]" });
    let event: Value = serde_json::from_slice(&receiver.received()[0].body).unwrap();
    assert_eq!(event, json!({ "type": "outboxd.message.dead", "data": data }));
    assert_eq!(
        ["delivered", "pending", "processing"].map(|state| count(&stage, "dead", state)),
        [1, 0, 0]
    );
}

#[test]
fn an_event_reaches_no_customer_endpoint() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    use_defaults(&stage, "");
    install(&stage, &receiver, "orders", EVENTS, "throw cancel('no');");
    let hooks = "component = \"builtin:webhook\"\ntopics = [\"dead\"]\ngrants.hosts = [\"http://127.0.0.1:*\"]\n";
    std::fs::write(
        stage.plugins().join("hooks.toml"),
        format!("{hooks}endpoints.tenant = \"{{header.outboxd-dead-letter}}\""),
    )
    .unwrap();
    let id = stage.publish("orders", "{}");
    stage.outboxd(&["endpoints", "add", &id, &receiver.url("/customer")]).ok();

    let _relay = stage.relay();

    wait_for_count(&stage, "dead", "delivered", 1);
    assert!(!stage.outboxd(&["stats"]).ok().contains("@endpoints") && receiver.count() == 0);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_event_that_the_database_rejects_does_not_keep_its_message_alive() {
    let stage = Stage::postgres();
    let receiver = Receiver::start();
    use_defaults(&stage, "");
    install(&stage, &receiver, "orders", EVENTS, "throw cancel('no');");
    Application::connect(&stage).execute("alter table outbox add check (topic <> 'dead')");
    let id = stage.publish("orders", "{}");

    let relay = stage.relay();

    assert_eq!(stage.wait_until(&id, "dead")["attempts"], 1);
    relay.wait_for_log("its dead-letter event cannot be published");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_plugin_with_a_dead_letter_topic_needs_the_insert_privilege_to_load() {
    let mut stage = Stage::postgres();
    let receiver = Receiver::start();
    let role = format!("relay_{}", uuid::Uuid::new_v4().simple());
    Application::connect(&stage).execute(&format!(
        "create role {role} login; grant all on all tables in schema public to {role};
         grant all on all sequences in schema public to {role}; revoke insert on outbox from {role}"
    ));
    stage.database = stage.database.replace("user=postgres", &format!("user={role}"));
    use_defaults(&stage, "");
    install(&stage, &receiver, "orders", EVENTS, "");

    stage
        .relay()
        .wait_for_log("[retry] dead_letter_topic needs a privilege that the relay's role lacks");
}
