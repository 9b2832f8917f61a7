//! A message that kills every relay that touches it. No guest can kill a relay, so the target kills
//! the sender.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime};

use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::process::{SIGKILL, send_signal};

use crate::database;
use crate::faults::FaultKind;
use crate::producer::sell_at_once;
use crate::round::{Producers, block_on, run_exclusively};
use crate::seed::Seed;
use crate::sink::Reaction;
use crate::stage::{LeaseExpiryLimit, Stage};

const RELAYS: usize = 4;
const RESPONSE_TIME_MAX: Duration = Duration::from_millis(200);
const DEAD_WITHIN: Duration = Duration::from_secs(60);

#[test]
fn a_poison_message_kills_at_most_three_relays_and_is_the_only_dead_letter_on_postgres() {
    let _exclusive = run_exclusively();
    poison(Stage::new(
        Some(TestPostgres::shared().database()),
        LeaseExpiryLimit::Default,
        RESPONSE_TIME_MAX,
    ));
}

#[test]
fn a_poison_message_kills_at_most_three_relays_and_is_the_only_dead_letter_on_sqlite() {
    let _exclusive = run_exclusively();
    poison(Stage::new(None, LeaseExpiryLimit::Default, RESPONSE_TIME_MAX));
}

fn poison(stage: Stage) {
    let seed = Seed::of_run();
    println!("OUTBOXD_SEED={}", seed.0);
    let producers = Producers::start(&stage, stage.database(), seed);
    let database = stage.database();
    let poison = if database.starts_with("sqlite") {
        block_on(sell_at_once::<sqlx::Sqlite>(database, 1))[0]
    } else {
        block_on(sell_at_once::<sqlx::Postgres>(database, 1))[0]
    };
    let deaths = Arc::new(AtomicUsize::new(0));
    let pids = stage.pids();
    let faults = stage.faults.clone();
    let killed = deaths.clone();
    stage.sink.hook(Box::new(move |id, incarnation| match pids.of(incarnation) {
        Some(pid) if id == poison => {
            let from = SystemTime::now();
            killed.fetch_add(1, Ordering::Relaxed);
            send_signal(pid, SIGKILL);
            faults.record(FaultKind::Killed, Some(incarnation), from);
            Reaction::Hang
        }
        _ => Reaction::Accept,
    }));
    let mut relays: Vec<_> = (0..RELAYS).map(|_| stage.relay()).collect();
    relays.iter_mut().for_each(|relay| relay.start());

    let began = Instant::now();
    while block_on(database::state(database, poison)) != "dead" && began.elapsed() < DEAD_WITHIN {
        relays.iter_mut().for_each(|relay| relay.restart_if_exited());
        std::thread::sleep(Duration::from_millis(50));
    }
    let round = producers.stop_and_check(&stage, seed, began.elapsed());

    println!("{round}");
    let lost = &round.verdict.lost;
    let deaths = deaths.load(Ordering::Relaxed);
    assert!(deaths <= 3, "{deaths} relays died of one message");
    assert!(
        matches!(&lost[..], [only] if only.contains(&poison.to_string()) && only.contains("crashed")),
        "{lost:?}"
    );
    assert!(round.verdict.messages > 50, "too few innocents to tell");
    assert_eq!(
        (&round.verdict.phantom[..], &round.verdict.unexplained[..], &round.verdict.broken[..]),
        (&[][..], &[][..], &[][..])
    );
}
