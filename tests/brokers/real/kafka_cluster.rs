//! Tests that kill or limit Kafka brokers, and so can't use the shared one. Most of them use a
//! cluster of three.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::future::join_all;
use outboxd_brokers::{BrokerError, Outgoing, Protocol, connect};
use outboxd_test_support::sql::number;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;
use parking_lot::{Mutex, MutexGuard};

use super::connections::brokers;
use super::{auth, chaos, runs};
use crate::broker_stage::{BrokerStage as _, MANIFEST, numbered};
use crate::servers::kafka::{Kafka, remove_at_exit, start_together};
use crate::servers::programs::PASSWORD;
use crate::servers::{Server, TestBroker, message, route};

/// A lock on the cluster. It is slow to start, so the tests use the same one, one at a time.
struct Cluster {
    brokers: MutexGuard<'static, Vec<Arc<Kafka>>>,
    /// The first broker.
    peer: TestBroker,
}

impl Cluster {
    fn lock() -> Cluster {
        static BROKERS: LazyLock<Mutex<Vec<Arc<Kafka>>>> = LazyLock::new(|| {
            Mutex::new(Kafka::cluster(3).into_iter().inspect(remove_at_exit).collect())
        });
        let brokers = BROKERS.lock();
        start_together(&brokers);
        Cluster {
            peer: TestBroker::of(Protocol::Kafka, Server::Kafka(brokers[0].clone())),
            brokers,
        }
    }

    fn broker(&self, id: usize) -> &Kafka {
        &self.brokers[id - 1]
    }
}

fn delivered(stage: &Stage) -> usize {
    number(&stage.database, "select count(*) from outbox where state = 'delivered'") as usize
}

#[test]
#[ignore = "tests/long kafka runs it"]
fn failovers_lose_and_reorder_nothing_with_tls_and_a_login() {
    const KEYS: usize = 12;
    const EVENTS_PER_ROUND: usize = 150;
    let cluster = Cluster::lock();
    let topic = cluster
        .broker(1)
        .topic(&[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]], &[("min.insync.replicas", "2")]);
    let servers = Vec::from_iter(
        cluster.brokers.iter().map(|broker| format!("127.0.0.1:{}", broker.ports.secured)),
    );
    let stage = Stage::postgres();
    let keys = format!("{}mechanism = 'scram-sha-512'", auth::tls_keys());
    stage.broker(&format!("kafka://shop:{PASSWORD}@{}", servers.join(",")), &keys);
    stage.manifest(&MANIFEST.replace("ordered = false", "ordered = true"));
    let _relay = stage.relay();

    for (round, broker) in cluster.brokers.iter().enumerate() {
        let numbers = numbered(round * EVENTS_PER_ROUND..(round + 1) * EVENTS_PER_ROUND);
        let total = (round + 1) * EVENTS_PER_ROUND * KEYS;
        stage.outboxd(&["pause", &topic]).ok();
        (0..KEYS)
            .for_each(|key| drop(stage.publish_lines_of_key(&topic, &format!("k{key}"), &numbers)));
        stage.outboxd(&["resume", &topic]).ok();
        assert!(wait_for(PATIENCE, || delivered(&stage) > round * EVENTS_PER_ROUND * KEYS));
        broker.server.kill();
        assert!(delivered(&stage) < total, "the kill met no send");
        stage.wait_until_delivered(total);
        broker.start();
        (0..3).for_each(|number| {
            broker.wait_for_partition(&topic, number, |partition| partition.in_sync == 3)
        });
    }

    let mut arrivals = BTreeMap::<_, Vec<String>>::new();
    for record in cluster.peer.read(&topic) {
        arrivals.entry(record.key).or_default().extend(record.body);
    }
    assert_eq!(arrivals.len(), KEYS);
    for mut bodies in arrivals.into_values() {
        bodies.dedup();
        assert_eq!(bodies, numbered(0..3 * EVENTS_PER_ROUND));
    }
}

#[tokio::test]
#[ignore = "tests/long kafka runs it"]
async fn no_record_of_a_run_overtakes_another_when_leaders_change() {
    let cluster = Cluster::lock();
    let topic = cluster
        .broker(1)
        .topic(&[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]], &[("min.insync.replicas", "2")]);
    // This keeps the number of records small, and has several batches in flight.
    let mut route = route(&cluster.peer.url());
    route.options.kafka.properties.insert("linger.ms".into(), "20".into());
    route.options.kafka.properties.insert("batch.size".into(), "5000".into());
    let servers = cluster.brokers.clone();
    let killed_topic = topic.clone();
    let kills = tokio::task::spawn_blocking(move || {
        for broker in servers {
            // By then, runs no longer go in waves.
            std::thread::sleep(Duration::from_secs(7));
            broker.server.kill();
            broker.start();
            for number in 0..3 {
                broker.wait_for_partition(&killed_topic, number, |it| it.in_sync == 3);
            }
        }
    });

    let kills = async { kills.await.unwrap() };
    runs::send_without_a_gap(&cluster.peer, &brokers(&route), &topic, kills).await;
}

/// librdkafka ignores a leader whose epoch is lower than the one that it knows.
#[test]
#[ignore = "tests/long kafka runs it"]
fn a_topic_that_is_recreated_on_another_broker_gets_its_messages() {
    let cluster = Cluster::lock();
    let first = cluster.broker(1);
    let topic = first.topic(&[&[2]], &[]);
    let busy = first.topic(&[&[1]], &[]);
    // Raises the epoch.
    cluster.broker(2).server.kill();
    first.wait_for_partition(&topic, 0, |partition| partition.leader < 0);
    cluster.broker(2).start();
    let stage = Stage::sending_to(&cluster.peer.url(), "");
    let _relay = stage.relay();
    stage.deliver(&topic);

    first.delete(&topic);
    first.create(&topic, &[&[1]], &[]);

    let id = stage.publish(&topic, "{}");
    let is_delivered = wait_for(PATIENCE, || {
        stage.publish(&busy, "{}");
        std::thread::sleep(Duration::from_millis(500));
        stage.show(&id)["state"] == "delivered"
    });
    assert!(is_delivered, "{}", stage.show(&id)["last_error"]);
    assert_eq!(cluster.peer.ids(&topic), [id]);
}

#[test]
#[ignore = "tests/long kafka runs it"]
fn a_lack_of_replicas_is_not_logged_as_a_lost_connection() {
    let cluster = Cluster::lock();
    let topic = cluster.broker(1).topic(&[&[1, 2]], &[("min.insync.replicas", "2")]);
    cluster.broker(2).server.kill();
    cluster.broker(1).wait_for_partition(&topic, 0, |partition| partition.in_sync == 1);
    let stage = Stage::sending_to(&cluster.peer.url(), "timeout = \"2s\"");
    let relay = stage.relay();
    let id = stage.publish(&topic, "{}");

    stage.wait_for_retry(&id, &["unknown", "min.insync.replicas"]);
    cluster.broker(2).start();

    stage.wait_until(&id, "delivered");
    assert!(!relay.log().contains("the connection was lost"), "{}", relay.log());
}

/// The new leader lacks the producer's latest sequence numbers.
#[test]
#[ignore = "tests/long kafka runs it"]
fn delivery_continues_after_an_unclean_election() {
    let cluster = Cluster::lock();
    let first = cluster.broker(1);
    let topic = first.topic(&[&[2, 3]], &[("unclean.leader.election.enable", "true")]);
    let stage = Stage::sending_to(&cluster.peer.url(), "");
    let _relay = stage.relay();
    let replicated = stage.deliver(&topic);
    cluster.broker(3).server.kill();
    first.wait_for_partition(&topic, 0, |partition| partition.in_sync == 1);
    stage.deliver(&topic);

    cluster.broker(2).server.kill();
    cluster.broker(3).start();
    first.wait_for_partition(&topic, 0, |partition| partition.leader == 3);

    let next = stage.deliver(&topic);
    assert_eq!(cluster.peer.ids(&topic), [replicated, next]);
}

#[tokio::test]
#[ignore = "tests/long kafka runs it"]
async fn partitions_without_a_leader_hold_up_one_send_and_no_other_partition() {
    let cluster = Cluster::lock();
    let topic = cluster.broker(1).topic(&[&[1], &[3], &[2], &[1], &[3], &[2]], &[]);
    let mut route = route(&cluster.peer.url());
    route.options.timeout = Duration::from_secs(300);
    let connection = connect(&route).await.unwrap();
    let keyed = |length: usize| Outgoing {
        key: Some("ük".chars().cycle().take(length).collect()),
        ..message(&topic, length)
    };
    let send_all = |messages: Vec<Outgoing>| {
        let connection = &connection;
        join_all(
            messages.into_iter().map(move |message| async move { connection.send(&message).await }),
        )
    };
    assert!(send_all((0..40).map(keyed).collect()).await.iter().all(Result::is_ok));
    let stored = cluster.peer.read(&topic);
    let partition_of = |n: usize| {
        stored.iter().find(|one| one.id == n.to_string()).unwrap().more["partition"].clone()
    };
    let (failing, healthy): (Vec<_>, Vec<_>) =
        (0..40).partition(|n| partition_of(*n) == 1 || partition_of(*n) == 4);
    let wait_for_leader = |leader| {
        [1, 2].map(|id| {
            cluster.broker(id).wait_for_partition(&topic, 4, |partition| partition.leader == leader)
        })
    };

    cluster.broker(3).server.kill();
    wait_for_leader(-1);
    connection.check().await.unwrap();
    let first = keyed(failing[0]);
    let (probe, ()) = tokio::join!(biased; connection.send(&first), async {
        for n in &failing[1..] {
            let why = format!("topic {topic:?}: partition {} has no leader", partition_of(*n));
            assert_eq!(connection.send(&keyed(*n)).await, Err(BrokerError::Unavailable(why)));
        }
        let others = healthy.iter().copied().map(keyed).chain((0..40).map(|n| message(&topic, n)));
        assert!(send_all(others.collect()).await.iter().all(Result::is_ok));
        cluster.broker(3).start();
        wait_for_leader(3);
    });
    connection.check().await.unwrap();

    assert_eq!(probe, Ok(()));
    assert!(send_all((0..40).map(keyed).collect()).await.iter().all(Result::is_ok));
}

/// Kafka enforces a quota by not reading a connection for a while, and stores what it reads later.
#[test]
#[ignore = "tests/long kafka runs it"]
fn a_quota_causes_no_timeouts_or_duplicates() {
    deliver_under_a_quota(1);
}

#[test]
#[ignore = "tests/long kafka runs it"]
fn a_quota_causes_no_duplicates_with_many_topics() {
    deliver_under_a_quota(20);
}

fn deliver_under_a_quota(topics: usize) {
    const COUNT: usize = 1000;
    let cluster = Cluster::lock();
    let topics = Vec::from_iter((0..topics).map(|_| cluster.broker(1).topic(&[&[1][..]; 6], &[])));
    cluster.broker(1).set_quota("limited", 200_000);
    let stage = Stage::sending_to(&cluster.peer.url(), "client_id = 'limited'");
    stage.manifest(&format!("{MANIFEST}[batch]\ncount = 100\n"));
    let payloads = vec![format!("{:?}", "x".repeat(10_000)); COUNT / topics.len()];
    let ids = Vec::from_iter(topics.iter().flat_map(|topic| stage.publish_lines(topic, &payloads)));
    let started = std::time::Instant::now();
    let relay = stage.relay();

    assert!(wait_for(4 * PATIENCE, || delivered(&stage) == COUNT), "{}", relay.log());

    assert!(started.elapsed() > Duration::from_secs(20), "the quota had no effect");
    assert_eq!(
        number(&stage.database, "select count(*) from outbox where attempts > 1"),
        0,
        "{}",
        relay.log()
    );
    let stored = Vec::from_iter(topics.iter().flat_map(|topic| cluster.peer.ids(topic)));
    assert_eq!(stored.len(), COUNT);
    assert_eq!(BTreeSet::from_iter(stored), BTreeSet::from_iter(ids));
}

#[test]
#[ignore = "tests/long kafka runs it"]
fn chaos_with_kills_of_the_only_broker_loses_nothing() {
    chaos::with_kills(Protocol::Kafka);
}

#[test]
#[ignore = "tests/long kafka runs it"]
fn delivery_continues_after_the_only_broker_has_lost_its_disk() {
    let peer = TestBroker::start(Protocol::Kafka);
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.kafka().topic(&[&[1]], &[]);
    // Raises the leader's epoch, which starts over on the new disk.
    peer.kill();
    peer.restart();
    let _relay = stage.relay();
    stage.deliver(&topic);

    peer.kill();
    std::fs::remove_dir_all(peer.kafka().server.folder().join("data")).unwrap();
    peer.restart();

    let id = stage.deliver(&topic);
    assert_eq!(peer.ids(&topic), [id]);
}

/// Kafka gives no producer ID to a user who may write nothing.
#[test]
#[ignore = "tests/long kafka runs it"]
fn a_message_waits_until_its_user_may_write_anything() {
    let peer = TestBroker::start(Protocol::Kafka);
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.destination();
    peer.kafka().admin(&["deny", "IDEMPOTENT_WRITE:", "WRITE:*"]);
    let _relay = stage.relay();
    let id = stage.publish(&topic, "{}");

    stage.wait_for_retry(&id, &["authorization failed"]);
    peer.kafka().admin(&["allow", "WRITE:*"]);

    stage.wait_until(&id, "delivered");
}
