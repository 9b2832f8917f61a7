//! How soon delivery continues after a single fault: a killed relay, a restarted database, or a
//! graceful shutdown.

use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::wait_for;

use crate::database;
use crate::faults::FaultKind;
use crate::producer::sell_at_once;
use crate::round::{Producers, block_on, run_exclusively};
use crate::seed::Seed;
use crate::stage::{LeaseExpiryLimit, POLL, Stage, lease};

const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn messages_of_a_killed_relay_are_delivered_within_a_lease_and_a_poll_on_postgres() {
    let _exclusive = run_exclusively();
    let stage = Stage::new(
        Some(TestPostgres::shared().database()),
        LeaseExpiryLimit::High,
        Duration::from_millis(800),
    );
    block_on(database::create_orders(stage.database()));
    let sell = |count| block_on(sell_at_once::<sqlx::Postgres>(stage.database(), count));
    redelivered_in_time(&stage, sell);
}

#[test]
fn messages_of_a_killed_relay_are_delivered_within_a_lease_and_a_poll_on_sqlite() {
    let _exclusive = run_exclusively();
    let stage = Stage::new(None, LeaseExpiryLimit::High, Duration::from_millis(800));
    block_on(database::create_orders(stage.database()));
    let sell = |count| block_on(sell_at_once::<sqlx::Sqlite>(stage.database(), count));
    redelivered_in_time(&stage, sell);
}

fn redelivered_in_time(stage: &Stage, sell: impl Fn(usize) -> Vec<uuid::Uuid>) {
    let bound = lease() + POLL + Duration::from_secs(1);
    let mut took = Vec::new();
    let mut victim = stage.relay();
    let mut other = stage.relay();
    victim.start();
    other.start();
    for _ in 0..10 {
        let incarnation = victim.incarnation();
        // Sales continue until the victim has a message in flight, since the other relay may be
        // quicker.
        let has_message_in_flight = || {
            sell(4);
            wait_for(Duration::from_millis(200), || {
                !stage.sink.awaiting_response(incarnation).is_empty()
            })
        };
        assert!(wait_for(PATIENCE, has_message_in_flight), "the relay never got a message");
        let killed = SystemTime::now();
        victim.kill();

        for id in stage.sink.awaiting_response(incarnation) {
            let again = || {
                stage.sink.first_since(killed, |delivery| {
                    delivery.id == id && delivery.incarnation != incarnation
                })
            };
            assert!(wait_for(PATIENCE, || again().is_some()), "message {id} never came again");
            took.extend(again().map(|at| stage.faults.elapsed_without_stalls(killed, at)));
        }
        victim.start();
    }
    took.sort();
    println!(
        "{} messages came again after {:?} to {:?}, allowed {bound:?}",
        took.len(),
        took[0],
        took[took.len() - 1]
    );
    // Stalls of the machine are subtracted, but their consequences are not, so the slowest quarter
    // has a looser bound.
    assert!(took[took.len() * 3 / 4] <= bound && took[took.len() - 1] <= 5 * bound, "{took:?}");
}

#[test]
fn delivery_continues_soon_after_the_database_is_back() {
    let _exclusive = run_exclusively();
    let seed = Seed::of_run();
    let server = TestPostgres::start();
    let stage = Stage::new(Some(server.url()), LeaseExpiryLimit::High, Duration::from_millis(20));
    let producers = Producers::start(&stage, stage.database(), seed);
    let mut relays = [stage.relay(), stage.relay()];
    relays.iter_mut().for_each(|relay| relay.start());
    let mut took = Vec::new();
    for _ in 0..8 {
        let before = SystemTime::now();
        assert!(
            wait_for(PATIENCE, || stage.sink.first_since(before, |_| true).is_some()),
            "nothing was delivered"
        );

        let from = SystemTime::now();
        server.kill();
        // The outage is long enough for every backoff to grow.
        sleep(Duration::from_secs(1));
        server.restart();
        stage.faults.record(FaultKind::DatabaseKilled, None, from);

        let ready = SystemTime::now();
        assert!(
            wait_for(PATIENCE, || stage.sink.first_since(ready, |_| true).is_some()),
            "nothing more was delivered"
        );
        took.extend(
            stage
                .sink
                .first_since(ready, |_| true)
                .map(|at| stage.faults.elapsed_without_stalls(ready, at)),
        );
    }
    let round = producers.stop_and_check(&stage, seed, Duration::ZERO);
    took.sort();
    println!("first deliveries after the database was ready: {took:?}\n{round}");
    let bound = Duration::from_secs(2);
    assert!(took[took.len() * 3 / 4] <= bound && took[took.len() - 1] <= 5 * bound, "{took:?}");
    assert!(round.verdict.is_clean(), "{:?}", round.verdict);
}

#[test]
fn a_graceful_shutdown_causes_no_duplicate() {
    let _exclusive = run_exclusively();
    let seed = Seed::of_run();
    let call_max = Duration::from_millis(200);
    let stage =
        Stage::new(Some(TestPostgres::shared().database()), LeaseExpiryLimit::High, call_max);
    let producers = Producers::start(&stage, stage.database(), seed);
    let mut relays: Vec<_> = (0..3).map(|_| stage.relay()).collect();
    relays.iter_mut().for_each(|relay| relay.start());
    let began = Instant::now();
    let mut rng = seed.stream("leaves");
    let mut took = Vec::new();
    for number in 0..60 {
        let relay = &mut relays[number % 3];
        let incarnation = relay.incarnation();
        let at_work = || {
            stage
                .sink
                .first_since(SystemTime::UNIX_EPOCH, |delivery| delivery.incarnation == incarnation)
                .is_some()
        };
        assert!(wait_for(PATIENCE, at_work), "relay {} does nothing", relay.number);
        sleep(Duration::from_millis(rng.u64(0..200)));

        let asked = Instant::now();
        let status = relay.shut_down();
        took.push(asked.elapsed());

        assert_eq!(status.code(), Some(0), "relay {}: {status}", relay.number);
        relay.start();
    }
    let round = producers.stop_and_check(&stage, seed, began.elapsed());
    took.sort();
    println!(
        "60 relays left within {:?}, the calls took up to {call_max:?}\n{round}",
        took[took.len() - 1]
    );
    assert!(round.verdict.is_clean(), "{:?}", round.verdict);
    assert_eq!(round.verdict.duplicates_without_stalls(), 0, "{:?}", round.verdict);
}
