//! The plugin `broker` writes CloudEvents that each protocol's own client finds.

use outboxd_brokers::Protocol;
use serde_json::{Value, json};

use crate::broker_stage::{BrokerStage as _, MANIFEST};
use crate::servers::{Stored, TestBroker};
use outboxd_test_support::stage::Stage;

const PAYLOAD: &str = r#"{"order": 7}"#;

pub fn a_cloudevent_arrives_as_the_binding_says(peer: &TestBroker) {
    let (prefix, subject, binary_type, structured_type) = match peer.protocol {
        Protocol::Kafka | Protocol::Redis => ("ce_", "Zoë 7", "content-type", "content-type"),
        Protocol::Amqp => ("cloudEvents_", "Zoë 7", "content_type", "content_type"),
        Protocol::Nats => ("ce-", "Zo%C3%AB%207", "ce-datacontenttype", "Content-Type"),
        Protocol::Smtp => unreachable!("email has tests of its own"),
    };
    let content_type = |stored: &Stored, name: &str| match peer.protocol {
        Protocol::Amqp => stored.more[name].clone(),
        _ => json!(stored.headers[name]),
    };

    let binary = sent(peer, "cloudevents-binary");
    let structured = sent(peer, "cloudevents-structured");

    let attributes = ["specversion", "id", "subject"]
        .map(|name| binary.headers[&format!("{prefix}{name}")].as_str());
    assert_eq!((attributes, binary.body.as_deref()), (["1.0", &binary.id, subject], Some(PAYLOAD)));
    assert_eq!(content_type(&binary, binary_type), "application/json");
    let event: Value =
        serde_json::from_str(structured.body.as_deref().expect("a body")).expect("JSON");
    assert_eq!(
        json!([event["id"], event["subject"], event["data"]]),
        json!([structured.id, "Zoë 7", { "order": 7 }])
    );
    assert_eq!(
        content_type(&structured, structured_type),
        "application/cloudevents+json; charset=UTF-8"
    );
}

fn sent(peer: &TestBroker, format: &str) -> Stored {
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.destination();
    stage.manifest(&format!("{MANIFEST}format = {format:?}\nsubject = \"Zoë 7\"\n"));
    let _relay = stage.relay();
    stage.wait_until(&stage.publish(&topic, PAYLOAD), "delivered");
    peer.read(&topic).remove(0)
}
