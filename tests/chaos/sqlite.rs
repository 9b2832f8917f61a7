//! Two relays on one SQLite file are killed repeatedly. Nothing may be lost, and the file must pass
//! its integrity checks.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use outboxd_test_support::wait_for;

use crate::database;
use crate::fault_injection::{Deadline, FaultCounts, inject_relay_faults};
use crate::round::{Producers, RareEvent, Round, block_on, run_exclusively};
use crate::scenario::{RESPONSE_TIME_MAX, duplicates_max};
use crate::seed::Seed;
use crate::stage::{LeaseExpiryLimit, Stage};

/// SQLite's write lock isn't fair, so with more relays, one may wait for most of a short lease.
pub const RELAYS: usize = 2;
/// The time after which no further fault begins, however slow the machine is.
const ROUND_MAX: Duration = Duration::from_secs(300);
const CHECK_EVERY: Duration = Duration::from_secs(3);

/// The faults in one round.
const FAULTS: FaultCounts =
    FaultCounts { kills: 200, pauses: 10, shutdowns: 10, ..FaultCounts::NONE };

#[test]
fn nothing_is_lost_when_relays_on_sqlite_are_killed() {
    let _exclusive = run_exclusively();
    Round::repeat("sqlite", |seed| {
        run_round(seed).require_events(&[
            RareEvent::Recovered,
            RareEvent::Duplicate,
            RareEvent::InOrder,
            RareEvent::InOneBatch,
        ])
    });
}

fn run_round(seed: Seed) -> Round {
    let stage = Stage::new(None, LeaseExpiryLimit::High, RESPONSE_TIME_MAX);
    let producers = Producers::start(&stage, stage.database(), seed);
    let mut relays: Vec<_> = (0..RELAYS).map(|_| stage.relay()).collect();
    relays.iter_mut().for_each(|relay| relay.start());

    let began = Instant::now();
    let over = AtomicBool::new(false);
    let checks = AtomicUsize::new(0);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !wait_for(CHECK_EVERY, || over.load(Ordering::Relaxed)) {
                assert_integrity(stage.database());
                checks.fetch_add(1, Ordering::Relaxed);
            }
        });
        let killers: Vec<_> = relays
            .iter_mut()
            .map(|relay| {
                scope.spawn(|| {
                    inject_relay_faults(relay, RELAYS, &FAULTS, seed, Deadline(began + ROUND_MAX))
                })
            })
            .collect();
        let ended: Vec<_> = killers.into_iter().map(thread::ScopedJoinHandle::join).collect();
        over.store(true, Ordering::Relaxed);
        ended.into_iter().for_each(|end| end.expect("the nemesis of a relay ends well"));
    });
    let round = producers.stop_and_check(&stage, seed, began.elapsed());
    drop(relays);
    assert_integrity(stage.database());
    println!("{} integrity checks of the file beside the kills, all ok", checks.into_inner() + 1);
    round.fail_on_violations(stage, duplicates_max(RELAYS)).require_kills(FAULTS.kills)
}

fn assert_integrity(database: &str) {
    assert_eq!(block_on(database::integrity(database)), "ok");
}
