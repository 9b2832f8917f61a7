//! The settings of Kafka's producer, and its replacement.

use std::io::Read as _;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use outboxd_brokers::Protocol::Kafka;
use outboxd_brokers::{Login, Route, connect};
use outboxd_test_support::proxy::Behavior;

use super::connections::{NOTICED_WITHIN, advance, brokers, deliver, deliver_until};
use crate::broker_stage::BrokerStage as _;
use crate::servers::{TestBroker, message, route};
use outboxd_test_support::stage::{PATIENCE, Stage};

#[test]
fn each_codec_compresses_a_record() {
    let peer = TestBroker::shared(Kafka);
    let topic = peer.destination();
    let proxy = peer.proxy();
    let unread = peer.destination();
    let payload = format!("{:?}", "x".repeat(200_000));
    proxy.behave(Behavior::SwallowRequests { after_bytes: 50_000 });

    for codec in ["snappy", "lz4", "gzip"] {
        let keys = format!("compression = {codec:?}\nproperties = {{ \"linger.ms\" = 5 }}");
        let stage = Stage::sending_to(&peer.url_at(proxy.port()), &keys);
        // The reader has only gzip.
        let id = stage.publish_lines(
            if codec == "gzip" { &topic } else { &unread },
            std::slice::from_ref(&payload),
        );
        let _relay = stage.relay();
        stage.wait_until(&id[0], "delivered");
    }

    assert_eq!(peer.read(&topic)[0].body, Some(payload));
}

#[test]
fn requests_carry_the_client_id() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let stage = Stage::sending_to(
        &format!("kafka://{}", listener.local_addr().unwrap()),
        "client_id = \"shop-eu\"",
    );
    let _relay = stage.relay();
    let mut head = [0; 21];

    listener.accept().unwrap().0.read_exact(&mut head).unwrap();

    assert_eq!(&head[12..], b"\0\x07shop-eu");
}

#[tokio::test]
async fn a_slow_cluster_has_the_configured_time_to_connect() {
    let peer = TestBroker::shared(Kafka);
    let proxy = peer.proxy();
    let mut route = route(&peer.url_at(proxy.port()));
    route.options.timeout = Duration::from_secs(120);
    // Connecting takes at least two round trips.
    proxy.behave(Behavior::Delay(Duration::from_millis(2600)));

    assert_eq!(connect(&route).await.err(), None);
}

#[tokio::test]
async fn a_producer_is_replaced_after_five_minutes_without_an_acknowledgement() {
    let peer = TestBroker::shared(Kafka);
    let topic = peer.destination();
    let proxy = peer.proxy();
    let mut route = route(&peer.url_at(proxy.port()));
    route.options.timeout = Duration::from_secs(1);
    let connection = connect(&route).await.unwrap();
    proxy.behave(Behavior::Blackhole);
    assert_eq!(connection.send(&message(&topic, 1)).await.unwrap_err().kind(), "unknown");

    advance(Duration::from_secs(240)).await;
    assert!(connection.can_resume() && !connection.needs_renewal());
    advance(Duration::from_secs(61)).await;

    assert!(!connection.can_resume() && connection.needs_renewal());
}

#[tokio::test]
async fn a_new_password_replaces_the_producer() {
    let peer = TestBroker::shared(Kafka);
    let kafka = peer.kafka();
    let topic = kafka.topic(&[&[1]], &[]);
    let mut route = route(&peer.url_at(kafka.ports.login));
    route.options.mechanism = "scram-sha-256";
    rotate_password(&peer, &route, "first").await;
    let brokers = brokers(&route);
    deliver(&brokers, &topic).await;

    rotate_password(&peer, &route, "second").await;
    advance(NOTICED_WITHIN).await;

    deliver_until(&brokers, &topic, || kafka.admin(&["count_producers", &topic]) == 2).await;
}

/// Changes a password in Kafka and in the route, and waits until Kafka accepts it.
async fn rotate_password(peer: &TestBroker, route: &Route, password: &str) {
    peer.kafka().admin(&["set_password", "rotating", password]);
    let login = Login {
        user: Some("rotating".into()),
        password: Some(password.into()),
        ..Login::default()
    };
    route.options.login.store(Arc::new(login));
    let accepted = async { while connect(route).await.is_err() {} };
    tokio::time::timeout(PATIENCE, accepted).await.expect("Kafka accepts the password");
}
