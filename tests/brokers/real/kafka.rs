//! Kafka, on the broker that all tests share.

use std::collections::BTreeSet;
use std::time::Duration;

use outboxd_brokers::Protocol::Kafka;
use outboxd_brokers::connect;
use outboxd_test_support::proxy::Behavior;
use outboxd_test_support::tools::tool;

use super::{auth, common};
use crate::broker_stage::{BrokerStage as _, MANIFEST, numbered};
use crate::servers::kafka::PARTITIONS;
use crate::servers::programs::PASSWORD;
use crate::servers::{TestBroker, message, route};
use outboxd_test_support::stage::Stage;

super::common_broker_tests!(Kafka);

#[test]
fn the_first_example_of_the_guide_delivers_a_message_to_kafka() {
    tool("kcat");
    let peer = TestBroker::shared(Kafka);
    peer.create("orders.created");
    let page = include_str!("../../../docs/guides/brokers.md")
        .replace("127.0.0.1:9092", &format!("127.0.0.1:{}", peer.port));
    let script = page.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let script =
        format!("outboxd() {{ {:?} \"$@\"; }}\numask 022\n{script}", env!("CARGO_BIN_EXE_outboxd"));
    let folder = tempfile::tempdir().unwrap();
    let mut shell = std::process::Command::new("sh");
    shell.current_dir(&folder).env("OUTBOXD_CACHE", outboxd_test_support::stage::cache());

    let output = shell.args(["-ec", &script]).output().unwrap();

    assert!(output.status.success() && output.stdout.ends_with(b"{\"order\": 42}\n"), "{output:?}");
}

#[test]
fn keys_land_in_the_partitions_that_javas_client_chooses() {
    let peer = TestBroker::shared(Kafka);
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.destination();
    stage.manifest(&format!("{MANIFEST}key = \"ü-{{id}}\"\n"));
    stage.publish_lines(&topic, &numbered(0..200));
    let _relay = stage.relay();

    stage.wait_until_delivered(200);

    let stored = peer.read(&topic);
    assert!(stored.len() >= 200);
    for record in stored {
        assert_eq!(
            record.more["partition"],
            record.more["java_hash"].as_i64().unwrap() % i64::from(PARTITIONS)
        );
    }
}

#[test]
fn a_message_without_a_body_is_a_tombstone() {
    let peer = TestBroker::shared(Kafka);
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.destination();
    stage.manifest(&format!("{MANIFEST}tombstones = \"true\"\n"));
    stage.publish_lines_of_key(&topic, "c-7", &["null".into()]);
    let _relay = stage.relay();

    stage.wait_until_delivered(1);

    assert_eq!(peer.read(&topic)[0].body, None);
}

#[test]
fn a_message_waits_for_its_topic() {
    let peer = TestBroker::shared(Kafka);
    common::a_message_waits_for_its_destination(&peer, "create the topic", |topic| {
        peer.create(topic)
    });
}

#[test]
fn only_the_record_that_kafka_refuses_is_dead_lettered() {
    let peer = TestBroker::shared(Kafka);
    let large = format!("{:?}", "x".repeat(5000));
    // A compacted topic refuses a record without a key.
    for (setting, payload, words) in [
        (("max.message.bytes", "2000"), &*large, "too large"),
        (("cleanup.policy", "compact"), "2", "validate record"),
    ] {
        let topic = peer.kafka().topic(&[&[1]], &[setting]);
        // The records wait for each other, so that they share one of Kafka's batches.
        let stage = Stage::sending_to(&peer.url(), "properties = { 'linger.ms' = 500 }");
        let mut innocent = stage.publish_lines_of_key(&topic, "c-7", &numbered(0..2));
        let refused = stage.publish(&topic, payload);
        innocent.extend(stage.publish_lines_of_key(&topic, "c-8", &numbered(0..2)));
        let _relay = stage.relay();

        let dead = stage.wait_until(&refused, "dead");
        stage.wait_until_delivered(innocent.len());

        assert!(dead["last_error"].to_string().contains(words), "{}", dead["last_error"]);
        assert_eq!(BTreeSet::from_iter(peer.ids(&topic)), BTreeSet::from_iter(innocent));
    }
}

#[test]
fn a_message_waits_while_the_write_permission_is_revoked() {
    let peer = TestBroker::shared(Kafka);
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.kafka().topic(&[&[1]], &[]);
    let _relay = stage.relay();
    let rule = format!("WRITE:{topic}");
    let first = stage.deliver(&topic);

    peer.kafka().admin(&["deny", &rule]);
    let id = stage.publish(&topic, "{}");
    stage.wait_for_retry(&id, &["denied", "allow the relay's user to write"]);
    peer.kafka().admin(&["allow", &rule]);

    stage.wait_until(&id, "delivered");
    assert_eq!(peer.ids(&topic), [first, id]);
}

#[test]
fn a_topic_that_is_recreated_with_fewer_partitions_gets_all_keys() {
    let peer = TestBroker::shared(Kafka);
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.destination();
    stage.manifest(&format!("{MANIFEST}key = '{{id}}'\n"));
    let _relay = stage.relay();
    stage.publish_lines(&topic, &numbered(0..30));
    stage.wait_until_delivered(30);

    peer.delete(&topic);
    peer.kafka().create(&topic, &[&[1], &[1]], &[]);

    let ids = stage.publish_lines(&topic, &numbered(0..30));
    stage.wait_until_delivered(60);
    assert_eq!(BTreeSet::from_iter(peer.ids(&topic)), BTreeSet::from_iter(ids));
}

/// Kafka rejects a late write only if the newer records have its producer ID.
#[test]
fn the_producer_keeps_its_id_through_a_timeout_and_an_outage() {
    let peer = TestBroker::shared(Kafka);
    let topic = peer.kafka().topic(&[&[1]], &[]);
    let proxy = peer.proxy();
    let stage = Stage::sending_to(&peer.url_at(proxy.port()), "timeout = \"2s\"");
    let relay = stage.relay();
    stage.deliver(&topic);

    proxy.behave(Behavior::Blackhole);
    let id = stage.publish(&topic, "{}");
    stage.wait_for_retry(&id, &["does not respond"]);
    relay.wait_for_log("reaching broker");
    proxy.behave(Behavior::Forward);

    stage.wait_until(&id, "delivered");
    relay.wait_for_log("works again");
    assert_eq!(peer.kafka().admin(&["count_producers", &topic]), 1);
    let log = relay.log();
    assert!(
        log.contains("the server does not respond")
            && !log.contains("Local:")
            && !log.contains("in state"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_message_creates_a_topic() {
    let peer = TestBroker::shared(Kafka);
    let mut route = route(&peer.url());
    route.options.timeout = Duration::from_secs(120);
    let connection = connect(&route).await.unwrap();
    connection.send(&message("created-by-a-message", 1)).await.unwrap();
    assert!(peer.kafka().has_topic("created-by-a-message"));

    peer.delete("created-by-a-message");
    connection.check().await.unwrap();

    assert!(!peer.kafka().has_topic("created-by-a-message"));
}

#[test]
fn no_message_goes_to_a_cluster_that_names_a_forbidden_address() {
    let peer = TestBroker::shared(Kafka);
    let stage = Stage::sending_to(
        &peer.url_at(peer.kafka().ports.redirecting),
        "private_networks = [\"127.0.0.1\"]",
    );
    let topic = peer.destination();
    let _relay = stage.relay();

    let id = stage.publish(&topic, "{}");

    stage.wait_for_retry(&id, &["advertised.listeners", "add \"127.0.0.2\" to private_networks"]);
    assert!(peer.read(&topic).is_empty());
}

#[test]
fn scram_logs_in_with_the_right_password_only() {
    let peer = TestBroker::shared(Kafka);
    let stage = Stage::sqlite();
    let url = auth::secured(&peer, "good.pem").url;

    for mechanism in ["scram-sha-256", "scram-sha-512"] {
        let keys = format!("{}mechanism = {mechanism:?}", auth::tls_keys());
        stage.broker(&url, &keys);
        stage.wait_for_finding("ok", "accepts the connection");
        stage.broker(&url.replace(PASSWORD, "wrong"), &keys);
        stage.wait_for_finding("fail", "the login is refused");
    }
}

/// Kafka responds to the first request, and closes the connection at the second.
#[test]
fn each_run_of_the_doctor_reports_missing_credentials() {
    let peer = TestBroker::shared(Kafka);
    let ports = &peer.kafka().ports;
    for (port, keys) in [(ports.login, String::new()), (ports.secured, auth::tls_keys())] {
        let stage = Stage::sending_to(&peer.url_at(port), &keys);

        for _ in 0..3 {
            let report = stage.outboxd(&["doctor", "--all"]).stdout;

            assert!(report.contains("if it requires SASL, set user and password"), "{report}");
        }
    }
}
