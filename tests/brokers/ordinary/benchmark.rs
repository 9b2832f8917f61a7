//! Prints how fast ordinary days are, relative to fixed settings and to a broker's client alone.
//! Each day runs by itself.

use std::time::Instant;

use futures::future::try_join_all;
use outboxd_brokers::Protocol::{self, Amqp, Kafka, Nats, Redis};
use outboxd_brokers::{Outgoing, connect};
use outboxd_test_support::postgres::block_on;
use rdkafka::ClientConfig;
use rdkafka::producer::{FutureProducer, FutureRecord};

use super::day::Shape::{Batches, Endpoints, Ordered, Plain, SeveralServers};
use super::day::{BACKLOG_MAX, BATCH, BROKER_MESSAGE_BYTES, Database, Day, Settings};
use super::targets::Target::{Broker, Mail, Receiver};
use super::targets::{RunningTarget, SLOTS};
use crate::servers::{message, route};

#[test]
#[ignore = "tests/bench/scenarios ordinary runs it"]
fn beside_fixed_settings() {
    let database = Database::start();
    for (target, shape, relays) in [
        (Receiver { ms: 1000, workers: 4 }, SeveralServers, 1),
        (Receiver { ms: 100, workers: 4 }, Plain, 3),
        (Receiver { ms: 1000, workers: 64 }, Ordered, 1),
        (Receiver { ms: 10_000, workers: 4 }, Endpoints, 1),
        (Mail, Plain, 1),
    ] {
        let day = Day { target, shape, relays, seconds: 30, stream_seconds: 30 };
        let [ours, fixed] =
            [Settings::OfInit, Settings::Fixed].map(|settings| day.run(&database, settings));

        assert_eq!(ours.faults(day), [""; 0], "{day}: {ours:?}");
        println!(
            "{day}: {:.1}/s, {:.2} of fixed; longest wait {:.0} s, {:.2} of fixed",
            ours.per_second,
            ours.per_second / fixed.per_second,
            ours.longest_wait_seconds,
            ours.longest_wait_seconds / fixed.longest_wait_seconds
        );
    }
}

#[test]
#[ignore = "tests/bench/scenarios ordinary runs it"]
fn beside_the_client_alone() {
    let database = Database::start();
    for protocol in [Kafka, Amqp, Nats, Redis] {
        for ms in [5, 70, 300] {
            let target = Broker { protocol, ms };
            let day = Day { target, shape: Batches, relays: 1, seconds: 60, stream_seconds: 0 };
            let ours = day.run(&database, Settings::OfInit);
            let alone = client_alone(protocol, &target.start());

            assert_eq!(ours.faults(day), [""; 0], "{day}: {ours:?}");
            println!("{day}: {:.0}/s, the client alone {alone:.0}/s", ours.per_second);
        }
    }
}

/// Sends a day's backlog with as many messages in flight as a relay, and returns the rate. That
/// includes connecting, as a day's does.
fn client_alone(protocol: Protocol, target: &RunningTarget) -> f64 {
    let RunningTarget::Broker { destination, proxy, .. } = target else { panic!("no broker") };
    let body = "x".repeat(BROKER_MESSAGE_BYTES);
    let messages = Vec::from_iter((0..BACKLOG_MAX).map(|number| Outgoing {
        body: Some(body.clone().into()),
        ..message(destination, number)
    }));
    let started = Instant::now();
    block_on(async {
        if protocol == Kafka {
            // Our connection would add its own limit on the bytes in flight.
            let mut config = ClientConfig::new();
            config.set("bootstrap.servers", format!("127.0.0.1:{}", proxy.port()));
            let producer: FutureProducer =
                config.set("enable.idempotence", "true").create().unwrap();
            let send = |message: &Outgoing| {
                let record = FutureRecord::to(destination).key(&message.id).payload(&body);
                producer.send_result(record).expect("the queue has room")
            };
            for part in messages.chunks(SLOTS * BATCH) {
                assert!(
                    try_join_all(part.iter().map(send)).await.unwrap().iter().all(Result::is_ok)
                );
            }
        } else {
            let client = connect(&route(&target.broker_url().unwrap())).await.unwrap();
            for part in messages.chunks(SLOTS * BATCH) {
                let mut batch = Vec::from_iter(
                    part.iter().map(|message| outboxd_brokers::Pending { message, result: None }),
                );
                client.send_all(&mut batch).await;
                assert!(batch.iter().all(|pending| pending.result == Some(Ok(()))));
            }
        }
    });
    BACKLOG_MAX as f64 / started.elapsed().as_secs_f64()
}
