use std::collections::BTreeSet;
use std::net::TcpListener;
use std::time::Duration;

use outboxd::brokers::Protocol::Kafka;
use outboxd::brokers::connect;
use outboxd_test_support::proxy::Fashion;
use outboxd_test_support::tools::tool;
use rdkafka::types::RDKafkaApiKey::{InitProducerId, Produce};
use rdkafka::types::RDKafkaRespErr::*;

use super::{each, logins};
use crate::servers::mock::{Mock, PARTITIONS};
use crate::servers::programs::PASSWORD;
use crate::servers::{Peer, Server, message, route};
use crate::shop::{MANIFEST, Shop as _, numbered};
use outboxd_test_support::stage::Stage;

super::as_every_broker!(Kafka);

#[test]
fn the_first_screen_of_the_manual_brings_a_message_to_kafka() {
    tool("kcat");
    let peer = Peer::start(Kafka);
    let page =
        include_str!("../../../docs/guides/brokers.md").replace("127.0.0.1:9092", &format!("127.0.0.1:{}", peer.port));
    let script = page.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let script = format!("outboxd() {{ {:?} \"$@\"; }}\numask 022\n{script}", env!("CARGO_BIN_EXE_outboxd"));
    let (folder, mut shell) = (tempfile::tempdir().unwrap(), std::process::Command::new("sh"));
    shell.current_dir(&folder).env("OUTBOXD_CACHE", outboxd_test_support::stage::cache());

    let output = shell.args(["-ec", &script]).output().unwrap();

    assert!(output.status.success() && output.stdout.ends_with(b"{\"order\": 42}\n"), "{output:?}");
}

#[test]
fn keys_land_in_the_partitions_that_javas_client_chooses() {
    let peer = Peer::start(Kafka);
    let (stage, topic) = (Stage::sending_to(&peer.url(), ""), peer.destination());
    stage.manifest(&format!("{MANIFEST}key = \"ü-{{id}}\"\n"));
    stage.publish_lines(&topic, &numbered(0..200));
    let _relay = stage.relay();

    stage.wait_until_delivered(200);

    let stored = peer.read(&topic);
    assert!(stored.len() >= 200);
    for record in stored {
        assert_eq!(record.more["partition"], record.more["java_hash"].as_i64().unwrap() % i64::from(PARTITIONS));
    }
}

#[test]
fn a_message_without_a_body_is_a_tombstone() {
    let peer = Peer::start(Kafka);
    let (stage, topic) = (Stage::sending_to(&peer.url(), ""), peer.destination());
    stage.manifest(&format!("{MANIFEST}tombstones = \"true\"\n"));
    stage.publish_lines_of_key(&topic, "c-7", &["null".into()]);
    let _relay = stage.relay();

    stage.wait_until_delivered(1);

    assert_eq!(peer.read(&topic)[0].body, None);
}

#[test]
fn a_message_waits_for_its_topic() {
    let peer = Peer::start(Kafka);
    let cluster = peer.mock();
    cluster.topic_error("orders-later", RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART);

    each::a_message_waits_for_its_destination(&peer, "create the topic", |topic| {
        cluster.topic_error(topic, RD_KAFKA_RESP_ERR_NO_ERROR);
    });
}

#[test]
fn a_message_dies_only_if_kafka_refuses_it_alone() {
    let peer = Peer::start(Kafka);
    let (stage, topic) = (Stage::sending_to(&peer.url(), ""), peer.destination());
    let _relay = stage.relay();

    for error in [RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE, RD_KAFKA_RESP_ERR_INVALID_RECORD] {
        peer.mock().request_errors(Produce, &[error]);
        let innocent = stage.deliver(&topic);
        peer.mock().request_errors(Produce, &[error, error]);
        stage.wait_until(&stage.publish(&topic, "{}"), "dead");

        assert!(peer.ids(&topic).contains(&innocent));
    }
}

#[test]
fn an_error_that_does_not_blame_the_record_is_not_final() {
    let peer = Peer::start(Kafka);
    let (stage, topic) = (Stage::sending_to(&peer.url(), ""), peer.destination());
    let _relay = stage.relay();

    for error in [RD_KAFKA_RESP_ERR_TOPIC_EXCEPTION, RD_KAFKA_RESP_ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT] {
        peer.mock().request_errors(Produce, &[error, error]);

        stage.deliver(&topic);
    }
}

#[test]
fn a_producer_that_is_fenced_or_out_of_step_is_replaced() {
    for error in [RD_KAFKA_RESP_ERR_PRODUCER_FENCED, RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER] {
        let peer = Peer::start(Kafka);
        let (stage, topic) = (Stage::sending_to(&peer.url(), ""), peer.destination());
        let relay = stage.relay();
        peer.mock().request_errors(Produce, &[error]);

        let id = stage.deliver(&topic);

        relay.wait_for_log("works again");
        assert!(peer.ids(&topic).contains(&id));
    }
}

/// Kafka rejects a late write only if the newer records have its producer ID.
#[test]
fn the_producer_keeps_its_id_through_a_timeout_and_an_outage() {
    let peer = Peer::start(Kafka);
    let (topic, proxy) = (peer.destination(), peer.proxy());
    let stage = Stage::sending_to(&peer.url_at(proxy.port()), "timeout = \"2s\"");
    let relay = stage.relay();
    stage.deliver(&topic);
    peer.mock().request_errors(InitProducerId, &[RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED; 1000]);

    proxy.behave(Fashion::Blackhole);
    let id = stage.publish(&topic, "{}");
    stage.wait_for_retry(&id, &["does not respond"]);
    relay.wait_for_log("reaching broker");
    proxy.behave(Fashion::Forward);

    stage.wait_until(&id, "delivered");
    relay.wait_for_log("works again");
    let log = relay.log();
    assert!(
        log.contains("the server does not respond") && !log.contains("Local:") && !log.contains("in state"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_record_is_not_delivered_by_the_success_of_the_next() {
    let peer = Peer::start(Kafka);
    let (cluster, mut route) = (peer.mock(), route(&peer.url()));
    route.options.timeout = Duration::from_secs(120);
    cluster.create_topic("orders", 1, 1);
    let connection = connect(&route).await.unwrap();
    connection.send(&message("orders", "first")).await.unwrap();
    // Both batches are in flight at once. Like a new partition, the mock accepts the second without the first.
    cluster.broker_round_trip_time(1, Duration::from_millis(800));
    cluster.request_errors(Produce, &[RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS]);
    let (rejected, next) = (message("orders", "rejected"), message("orders", "next"));

    let results = tokio::join!(connection.send(&rejected), async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        connection.send(&next).await
    });

    cluster.broker_round_trip_time(1, Duration::ZERO);
    let stored = peer.ids("orders");
    assert_eq!((results.0.is_ok(), results.1.is_ok()), (stored.contains(&rejected.id), stored.contains(&next.id)));
}

#[test]
fn a_lack_of_replicas_is_not_logged_as_a_lost_connection() {
    let peer = Peer::start(Kafka);
    let (stage, topic) = (Stage::sending_to(&peer.url(), "timeout = \"2s\""), peer.destination());
    peer.mock().request_errors(Produce, &[RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS; 1000]);
    let (relay, id) = (stage.relay(), stage.publish(&topic, "{}"));

    stage.wait_for_retry(&id, &["unknown", "min.insync.replicas"]);
    peer.mock().clear_request_errors(Produce);

    stage.wait_until(&id, "delivered");
    assert!(!relay.log().contains("the connection was lost"), "{}", relay.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_message_creates_a_topic() {
    let peer = Peer::start(Kafka);
    let mut route = route(&peer.url());
    route.options.timeout = Duration::from_secs(120);
    let connection = connect(&route).await.unwrap();
    connection.send(&message("orders", 1)).await.unwrap();
    assert!(peer.mock().has_topic("orders"));

    peer.mock().delete_topic("orders");
    connection.check().await.unwrap();

    assert!(!peer.mock().has_topic("orders"));
}

#[test]
fn messages_follow_a_leader_that_changes() {
    let peer = Peer::of(Kafka, Server::Mock(Mock::start(3)));
    let (stage, cluster) = (Stage::sending_to(&peer.url(), ""), peer.mock());
    cluster.create_topic("orders", 1, 3);
    let _relay = stage.relay();
    let mut published = BTreeSet::new();

    for (leader, gone) in [(2, None), (3, None), (1, Some(3))] {
        gone.into_iter().for_each(|server| cluster.broker_down(server));
        published.extend(stage.publish_lines("orders", &numbered(0..100)));
        cluster.partition_leader("orders", 0, Some(leader));
        stage.wait_until_delivered(published.len());
    }

    assert_eq!(BTreeSet::from_iter(peer.ids("orders")), published);
}

#[test]
fn no_message_goes_to_a_cluster_that_names_a_forbidden_address() {
    let peer = Peer::of(Kafka, Server::Mock(Mock::start(2)));
    let forbidden = TcpListener::bind("127.0.0.2:0").unwrap();
    peer.mock().advertise(2, "127.0.0.2", forbidden.local_addr().unwrap().port());
    let stage = Stage::sending_to(&peer.url(), "private_networks = [\"127.0.0.1\"]");
    let _relay = stage.relay();

    let id = stage.publish("orders", "{}");

    stage.wait_for_retry(&id, &["advertised.listeners", "add \"127.0.0.2\" to private_networks"]);
}

#[test]
fn scram_logs_in_with_the_right_password_only() {
    let peer = Peer::start(Kafka);
    let (stage, (_front, url)) = (Stage::sqlite(), logins::secured(&peer, "good.pem"));

    for mechanism in ["scram-sha-256", "scram-sha-512"] {
        let keys = format!("{}mechanism = {mechanism:?}", logins::tls_keys());
        stage.broker(&url, &keys);
        stage.wait_for_finding("ok", "accepts the connection");
        stage.broker(&url.replace(PASSWORD, "wrong"), &keys);
        stage.wait_for_finding("fail", "the login is refused");
    }
}
