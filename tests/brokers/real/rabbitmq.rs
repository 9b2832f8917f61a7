//! RabbitMQ.

use std::sync::Arc;

use futures::future::join_all;
use outboxd_brokers::Protocol::Amqp;
use outboxd_brokers::{BrokerError, Brokers, Outgoing, connect};
use serde_json::json;

use super::{auth, common};
use crate::broker_stage::{BrokerStage as _, MANIFEST, get};
use crate::servers::{Server, TestBroker, client, message, programs, route};
use outboxd_test_support::stage::Stage;

super::common_broker_tests!(Amqp);

#[test]
fn a_message_waits_for_its_queue() {
    let peer = TestBroker::shared(Amqp);
    common::a_message_waits_for_its_destination(&peer, "no queue accepts", |queue| {
        peer.create(queue)
    });
}

#[test]
fn missing_credentials_or_tls_are_reported() {
    let peer = TestBroker::shared(Amqp);
    let Server::RabbitMq(rabbitmq) = &peer.server else { panic!("it is not RabbitMQ") };
    auth::missing_credentials_or_tls_are_reported(&peer, rabbitmq.tls_port);
}

#[test]
fn a_message_waits_while_its_exchange_is_deleted() {
    let peer = TestBroker::shared(Amqp);
    let queue = peer.destination();
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = format!("{queue}/paid");
    let change_exchange = |verb| client(Amqp, peer.port, verb, &topic);
    change_exchange("create");
    let _relay = stage.relay();
    let first = stage.deliver(&topic);

    change_exchange("delete");
    let id = stage.publish(&topic, "{}");
    stage.wait_for_retry(&id, &["denied", "no exchange"]);
    change_exchange("create");

    stage.wait_until(&id, "delivered");
    assert_eq!(peer.ids(&queue), [first, id]);
}

#[test]
fn only_the_message_that_is_too_large_is_dead_lettered() {
    let peer = TestBroker::shared(Amqp);
    common::only_the_message_that_is_too_large_is_dead_lettered(&peer, "", "message size");
}

#[test]
fn a_message_passes_an_exchange_as_persistent_and_no_header_routes_it() {
    let peer = TestBroker::shared(Amqp);
    let stage = Stage::sending_to(&peer.url(), "");
    let queue = peer.destination();
    let topic = format!("amq.topic/{queue}.paid");
    stage
        .outboxd(&[
            "publish",
            &topic,
            "--header",
            "content-type=a/b",
            "--header",
            "CC=x",
            "--payload",
            "1",
        ])
        .ok();
    let _relay = stage.relay();

    stage.wait_until_delivered(1);

    let stored = peer.read(&queue).remove(0);
    assert_eq!(stored.more, json!({"content_type": "a/b", "delivery_mode": 2}));
    assert_eq!(stored.headers["header-CC"], "x");
}

#[test]
fn properties_come_from_the_manifest_and_a_wrong_value_dead_letters_only_its_message() {
    let peer = TestBroker::shared(Amqp);
    let stage = Stage::sending_to(&peer.url(), "");
    let queue = peer.destination();
    let properties = r#"
        "property.content_type" = "application/json"
        "property.type" = "{topic}"
        "property.correlation_id" = "{id}"
        "property.priority" = "{header.rank}"
        "property.expiration" = 600000
    "#;
    stage.manifest(&format!("{MANIFEST}{properties}"));
    let publish = |rank| {
        stage
            .outboxd(&["publish", &queue, "--header", rank, "--payload", "1"])
            .ok()
            .trim()
            .to_owned()
    };
    let id = publish("rank=7");
    let wrong = publish("rank=256");
    let _relay = stage.relay();

    stage.wait_until(&id, "delivered");

    let stored = peer.read(&queue).remove(0);
    let dead = stage.wait_until(&wrong, "dead");
    let expected = json!({
        "content_type": "application/json", "delivery_mode": 2, "type": queue, "correlation_id": id, "priority": 7,
        "expiration": "600000",
    });
    assert_eq!((stored.more, json!(stored.headers)), (expected, json!({"rank": "7"})));
    assert!(dead["last_error"].to_string().contains("from 0 to 255"), "{dead}");
}

#[test]
fn without_mandatory_an_unroutable_message_is_delivered_but_a_missing_exchange_still_fails() {
    let peer = TestBroker::shared(Amqp);
    let stage = Stage::sending_to(&peer.url(), "mandatory = false");
    let _relay = stage.relay();

    stage.deliver("amq.topic/nobody-listens");
    stage
        .wait_for_retry(&stage.publish("orders-no-exchange/key", "{}"), &["denied", "no exchange"]);
}

#[test]
fn an_alarm_shows_in_the_doctor_the_status_and_the_error() {
    let server = programs::rabbitmq("1000000GB");
    let peer = TestBroker::of(Amqp, Server::RabbitMq(Arc::new(server)));
    let stage = Stage::sending_to(&peer.url(), "timeout = \"2s\"");
    let alarm = "blocks publishers (low on disk)";
    stage.wait_for_finding("fail", alarm);
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);

    stage.wait_for_retry(&stage.publish("orders", "{}"), &[alarm]);

    relay.wait_for_log("reaching broker");
    let api = get(&relay.admin(), "/api/brokers");
    assert!(api.contains("\"state\":\"down\",\"error\":\"RabbitMQ blocks"), "{api}");
    assert!(get(&relay.admin(), "/metrics").contains("outboxd_broker_up{broker=\"events\"} 0"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_gets_its_own_result_among_unroutable_ones_and_missing_exchanges() {
    let peer = TestBroker::shared(Amqp);
    let destinations = [peer.destination(), "no-queue".into(), "orders-no-exchange/key".into()];
    let messages = Vec::from_iter((0..600).map(|n| message(&destinations[n % 3], n)));
    let connection = connect(&route(&peer.url())).await.unwrap();

    let answers = join_all(messages.iter().map(|message| connection.send(message))).await;

    for (n, answer) in answers.iter().enumerate() {
        assert_eq!(
            answer.as_ref().err().map(|error| error.kind()),
            (n % 3 > 0).then_some("denied"),
            "{n}: {answer:?}"
        );
    }
    assert_eq!(peer.read(&destinations[0]).len(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_exchange_does_not_use_up_the_channels() {
    let peer = TestBroker::shared(Amqp);
    let queue = peer.destination();
    let brokers = Brokers::new([("events".into(), route(&peer.url()))]);
    let broker = brokers.get("events").unwrap();
    let unroutable = message("orders-no-exchange/key", 0);

    // The server allows 600 channel numbers.
    for _ in 0..14 {
        let results = join_all((0..50).map(|_| broker.send(&unroutable))).await;
        assert!(
            results.iter().all(|result| matches!(result, Err(BrokerError::Denied(_)))),
            "{results:?}"
        );
    }

    broker.send(&message(&queue, 1)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn headers_of_one_name_all_arrive() {
    let peer = TestBroker::shared(Amqp);
    let queue = peer.destination();
    let connection = connect(&route(&peer.url())).await.unwrap();
    let headers =
        [("CC", "1"), ("Content-Type", "a/2"), ("content-type", "a/3"), ("header-CC", "4")];
    let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into();

    connection.send(&Outgoing { headers, ..message(&queue, 1) }).await.unwrap();

    let stored = peer.read(&queue).remove(0);
    assert_eq!(
        json!(stored.headers),
        json!({"header-header-CC": "1", "Content-Type": "a/2", "header-CC": "4"})
    );
    assert_eq!(stored.more["content_type"], "a/3");
}
