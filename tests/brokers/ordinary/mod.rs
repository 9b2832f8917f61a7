//! Ordinary days: nothing fails, but everything takes time. The relays have the settings that
//! `init` writes, and their database is a millisecond away and flushes in two.
//!
//! In each day, the relays find a backlog that has waited for ten minutes, and a stream continues
//! beside it. A plain queue with 16 slots per relay would have no timeouts in any of them.

mod benchmark;
mod day;
mod figures;
mod targets;

use std::thread;
use std::time::Duration;

use outboxd_brokers::Protocol::{Amqp, Kafka, Nats, Redis};

use self::day::Shape::{Batches, Endpoints, Ordered, Plain, SeveralServers};
use self::day::{Database, Day, Settings, Shape};
use self::targets::Target::{self, Broker, Mail, Receiver};

/// The time between the starts of two days, so that their backlogs don't use up the CPU together.
const STAGGER: Duration = Duration::from_secs(12);

/// Each has a target, a shape of topic and a number of relays. The longest come first.
const DAYS: [(Target, Shape, usize); 32] = [
    (Receiver { ms: 10_000, workers: 64 }, Plain, 1),
    (Receiver { ms: 10_000, workers: 64 }, Plain, 3),
    (Receiver { ms: 10_000, workers: 64 }, SeveralServers, 1),
    (Receiver { ms: 10_000, workers: 64 }, Ordered, 3),
    (Receiver { ms: 10_000, workers: 4 }, Endpoints, 1),
    (Mail, Plain, 1),
    (Mail, Ordered, 3),
    (Receiver { ms: 1000, workers: 4 }, Plain, 1),
    (Receiver { ms: 1000, workers: 4 }, SeveralServers, 1),
    (Receiver { ms: 1000, workers: 4 }, Ordered, 1),
    (Receiver { ms: 1000, workers: 4 }, Batches, 1),
    (Receiver { ms: 1000, workers: 4 }, Endpoints, 3),
    (Receiver { ms: 1000, workers: 64 }, Plain, 3),
    (Receiver { ms: 1000, workers: 64 }, SeveralServers, 3),
    (Receiver { ms: 1000, workers: 64 }, Batches, 3),
    (Receiver { ms: 100, workers: 4 }, Plain, 3),
    (Receiver { ms: 100, workers: 4 }, SeveralServers, 3),
    (Receiver { ms: 100, workers: 4 }, Ordered, 1),
    (Receiver { ms: 100, workers: 64 }, Plain, 1),
    (Receiver { ms: 100, workers: 64 }, Endpoints, 1),
    (Broker { protocol: Kafka, ms: 5 }, Ordered, 3),
    (Broker { protocol: Kafka, ms: 70 }, Plain, 1),
    (Broker { protocol: Kafka, ms: 300 }, Batches, 1),
    (Broker { protocol: Amqp, ms: 5 }, Batches, 1),
    (Broker { protocol: Amqp, ms: 70 }, Ordered, 1),
    (Broker { protocol: Amqp, ms: 300 }, Plain, 3),
    (Broker { protocol: Nats, ms: 5 }, Plain, 1),
    (Broker { protocol: Nats, ms: 70 }, Batches, 3),
    (Broker { protocol: Nats, ms: 300 }, Ordered, 1),
    (Broker { protocol: Redis, ms: 5 }, Plain, 3),
    (Broker { protocol: Redis, ms: 70 }, Batches, 1),
    (Broker { protocol: Redis, ms: 300 }, Plain, 1),
];

fn check(day: Day) {
    let figures = day.run(&Database::start(), Settings::OfInit);

    assert_eq!(figures.faults(day), [""; 0], "{day}: {figures:?}");
}

#[test]
fn the_backlog_of_a_busy_receiver_is_sent_oldest_first_and_shows_its_age() {
    let target = Receiver { ms: 1000, workers: 4 };

    check(Day { target, shape: SeveralServers, relays: 1, seconds: 20, stream_seconds: 8 });
}

#[test]
fn a_distant_kafka_gets_its_backlog_in_first_attempts() {
    let target = Broker { protocol: Kafka, ms: 300 };

    check(Day { target, shape: Batches, relays: 1, seconds: 20, stream_seconds: 2 });
}

#[test]
fn emails_that_wait_for_a_connection_do_not_fail() {
    check(Day { target: Mail, shape: Plain, relays: 1, seconds: 10, stream_seconds: 2 });
}

/// `OUTBOXD_DAYS="Kafka Batches"` runs only the days whose names have all of these words.
#[test]
#[ignore = "tests/long ordinary runs it"]
fn every_day_keeps_its_counts() {
    let words = std::env::var("OUTBOXD_DAYS").unwrap_or_default();
    let days = DAYS
        .map(|(target, shape, relays)| Day {
            target,
            shape,
            relays,
            seconds: 60,
            stream_seconds: 60,
        })
        .into_iter()
        .filter(|day| words.split_whitespace().all(|word| day.to_string().contains(word)));
    let database = Database::start();

    let faults: Vec<Vec<String>> = thread::scope(|scope| {
        let run = |day: Day| {
            let figures = day.run(&database, Settings::OfInit);
            let faults = figures.faults(day);
            println!("{day}: {faults:?} {figures:.1?}");
            Vec::from_iter(faults.into_iter().map(|fault| format!("{day}: {fault}")))
        };
        let running = Vec::from_iter(days.map(|day| {
            let running = scope.spawn(move || run(day));
            thread::sleep(STAGGER);
            running
        }));
        running.into_iter().map(|running| running.join().expect("the day ends")).collect()
    });

    assert!(!faults.is_empty(), "no day has these words");
    assert!(faults.iter().all(Vec::is_empty), "{:#?}", faults.concat());
}
