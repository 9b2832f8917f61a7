//! The settings of Kafka's producer, its replacement, and partitions that fail.

use std::io::Read as _;
use std::net::TcpListener;
use std::time::Duration;

use futures::future::join_all;
use outboxd::brokers::Protocol::Kafka;
use outboxd::brokers::{Outgoing, SendError, TlsFiles, connect};
use outboxd_test_support::proxy::Fashion;
use rdkafka::types::RDKafkaApiKey::{InitProducerId, Produce};
use rdkafka::types::RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS;

use super::connections::{NOTICED_WITHIN, advance, brokers, deliver, deliver_until, set_password};
use super::logins;
use crate::servers::programs::PASSWORD;
use crate::servers::{Peer, message, route};
use crate::shop::Shop as _;
use outboxd_test_support::daemon::certificate;
use outboxd_test_support::stage::Stage;

#[test]
fn each_codec_compresses_a_record() {
    let peer = Peer::start(Kafka);
    let (topic, proxy) = (peer.destination(), peer.proxy());
    let payload = format!("{:?}", "x".repeat(200_000));
    proxy.behave(Fashion::SwallowRequests { after_bytes: 50_000 });

    for codec in ["snappy", "lz4", "gzip"] {
        let keys = format!("compression = {codec:?}\nproperties = {{ \"linger.ms\" = 5 }}");
        let stage = Stage::sending_to(&peer.url_at(proxy.port()), &keys);
        // The reader has only gzip.
        let id = stage.publish_lines(if codec == "gzip" { &topic } else { codec }, std::slice::from_ref(&payload));
        let _relay = stage.relay();
        stage.wait_until(&id[0], "delivered");
    }

    assert_eq!(peer.read(&topic)[0].body, Some(payload));
}

#[test]
fn requests_carry_the_client_id() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let stage = Stage::sending_to(&format!("kafka://{}", listener.local_addr().unwrap()), "client_id = \"shop-eu\"");
    let (_relay, mut head) = (stage.relay(), [0; 21]);

    listener.accept().unwrap().0.read_exact(&mut head).unwrap();

    assert_eq!(&head[12..], b"\0\x07shop-eu");
}

#[tokio::test]
async fn a_slow_cluster_has_the_configured_time_to_connect() {
    let peer = Peer::start(Kafka);
    let mut route = route(&peer.url());
    route.options.timeout = Duration::from_secs(120);
    // Connecting takes at least two round trips.
    peer.mock().broker_round_trip_time(1, Duration::from_millis(2600));

    assert_eq!(connect(&route).await.err(), None);
}

#[tokio::test]
async fn partitions_without_a_leader_hold_up_one_send_and_no_other_partition() {
    let peer = Peer::start(Kafka);
    let (cluster, mut route) = (peer.mock(), route(&peer.url()));
    route.options.timeout = Duration::from_secs(60);
    cluster.create_topic("orders", 6, 1);
    // The mock crashes when a newer response has to name a leader that does not exist.
    cluster.limit_version(Produce, 7);
    let connection = connect(&route).await.unwrap();
    let keyed = |length: usize| Outgoing {
        key: Some("ük".chars().cycle().take(length).collect()),
        ..message("orders", length)
    };
    let send_all = |messages: Vec<Outgoing>| {
        let connection = &connection;
        join_all(messages.into_iter().map(move |message| async move { connection.send(&message).await }))
    };
    assert!(send_all((0..40).map(keyed).collect()).await.iter().all(Result::is_ok));
    let stored = peer.read("orders");
    let partition_of = |n: usize| stored.iter().find(|one| one.id == n.to_string()).unwrap().more["partition"].clone();
    let (failing, healthy): (Vec<_>, Vec<_>) = (0..40).partition(|n| partition_of(*n) == 1 || partition_of(*n) == 4);
    let set_leader =
        |leader| [1, 4].into_iter().for_each(|partition| cluster.partition_leader("orders", partition, leader));

    set_leader(None);
    connection.check().await.unwrap();
    let first = keyed(failing[0]);
    let (probe, ()) = tokio::join!(biased; connection.send(&first), async {
        for n in &failing[1..] {
            let why = format!("topic \"orders\": partition {} has no leader", partition_of(*n));
            assert_eq!(connection.send(&keyed(*n)).await, Err(SendError::Unavailable(why)));
        }
        let others = healthy.iter().copied().map(keyed).chain((0..40).map(|n| message("orders", n)));
        assert!(send_all(others.collect()).await.iter().all(Result::is_ok));
        set_leader(Some(1));
    });
    connection.check().await.unwrap();

    assert_eq!(probe, Ok(()));
    assert!(send_all((0..40).map(keyed).collect()).await.iter().all(Result::is_ok));
}

#[tokio::test]
async fn a_producer_is_replaced_after_five_minutes_without_an_acknowledgement() {
    let peer = Peer::start(Kafka);
    let (topic, mut route) = (peer.destination(), route(&peer.url()));
    route.options.timeout = Duration::from_secs(1);
    let connection = connect(&route).await.unwrap();
    peer.mock().request_errors(Produce, &[RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS; 1000]);
    assert_eq!(connection.send(&message(&topic, 1)).await.unwrap_err().kind(), "unknown");

    advance(Duration::from_secs(240)).await;
    assert!(connection.can_resume() && !connection.needs_renewal());
    advance(Duration::from_secs(61)).await;

    assert!(!connection.can_resume() && connection.needs_renewal());
}

#[tokio::test]
async fn a_new_password_replaces_the_producer() {
    let peer = Peer::start(Kafka);
    let (topic, (_front, url)) = (peer.destination(), logins::secured(&peer, "good.pem"));
    let (mut route, identity) = (route(&url), (certificate("good.pem"), certificate("loopback.key")));
    route.options.tls = Some(TlsFiles { ca: Some(certificate("ca.pem")), identity: Some(identity) });
    let brokers = brokers(&route);
    deliver(&brokers, &topic).await;
    peer.mock().track_requests();

    set_password(&route, &format!("{PASSWORD}-rotated"));
    advance(NOTICED_WITHIN).await;

    deliver_until(&brokers, &topic, || peer.mock().has_received(InitProducerId)).await;
}
