//! Deterministic simulations: the real delivery loop on the memory store, in virtual time on one
//! thread.
//!
//! The tests in this file run the simulation in `world.rs`. A seed determines its relays,
//! producers, misbehaving plugins and faults: relays crash or freeze for longer than their leases,
//! the database becomes unreachable, and requests and responses are lost. `ledger.rs` checks the
//! invariants of the lease protocol after every statement. Then all faults end, and every message
//! must be delivered or dead-lettered.
//!
//! `OUTBOXD_SEED=7 cargo test --workspace --no-default-features --test sim` replays one seed.
//! `OUTBOXD_SIM_SECONDS=600` tries new seeds for that long, and also checks that they reach every
//! rare path.

mod assembly;
mod batched_runs;
mod busy_keys;
mod concurrency;
mod contention;
mod counters;
mod database;
mod due_bounds;
mod effects;
mod faults;
mod kept_results;
mod ledger;
mod liveness;
mod matrix;
mod outboxes;
mod pages;
mod plugins;
mod policy;
mod rounds;
mod world;

use std::time::{Duration, Instant};

use counters::Counters;

/// This many seeds are enough to reach every rare path.
const SEEDS_MIN: u64 = 60;
/// How many seeds of each scenario run twice, to check that the simulation is deterministic.
const REPEATED: u64 = 2;

fn run(seed: u64, scenario: world::Scenario) -> Counters {
    let outcome = std::panic::catch_unwind(|| world::run(seed, scenario));
    outcome.unwrap_or_else(|_| {
        panic!("seed {seed} ({scenario:?}) failed; replay it with OUTBOXD_SEED={seed}")
    })
}

/// Calls `run` with each seed. By default, these are the first `seeds_min / 4` seeds. With
/// `OUTBOXD_SIM_SECONDS`, they are at least `seeds_min` new seeds, and more until the time is over.
fn for_each_seed(seeds_min: u64, mut run: impl FnMut(u64)) {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    if let Some(seed) = number("OUTBOXD_SEED") {
        return run(seed);
    }
    let time = Duration::from_secs(number("OUTBOXD_SIM_SECONDS").unwrap_or(0));
    let started = Instant::now();
    let first = if time.is_zero() { 0 } else { fastrand::u64(..u64::MAX / 2) };
    let seeds_min = if runs_all_seeds() { seeds_min } else { seeds_min.div_ceil(4) };
    let mut count = 0;
    while count < seeds_min || started.elapsed() < time {
        run(first + count);
        count += 1;
    }
    println!("{count} seeds from {first} in {:.0?}", started.elapsed());
}

/// Returns the counts of all seeds together.
fn run_many(scenario: world::Scenario) -> Counters {
    let mut counters = Counters::default();
    let seeds_min = match scenario {
        // Each seed is several chaos runs, so a sample has few of them.
        world::Scenario::Fleet if !runs_all_seeds() => SEEDS_MIN / 12,
        // These have few rare paths.
        world::Scenario::NoFaults | world::Scenario::Poison => SEEDS_MIN / 4,
        _ => SEEDS_MIN,
    };
    for_each_seed(seeds_min, |seed| counters.add(&run(seed, scenario)));
    println!("{scenario:?}: {counters:#?}");
    counters
}

/// Returns whether enough seeds run to reach every rare path. The invariants are checked either
/// way.
fn runs_all_seeds() -> bool {
    std::env::var_os("OUTBOXD_SIM_SECONDS").is_some() && std::env::var_os("OUTBOXD_SEED").is_none()
}

#[test]
fn two_runs_of_one_seed_are_identical() {
    for scenario in [
        world::Scenario::NoFaults,
        world::Scenario::Chaos,
        world::Scenario::Poison,
        world::Scenario::Effects,
    ] {
        for seed in 0..REPEATED {
            assert_eq!(run(seed, scenario), run(seed, scenario), "seed {seed} ({scenario:?})");
        }
    }
}

#[test]
fn without_faults_every_message_ends_and_none_is_duplicated() {
    let counters = run_many(world::Scenario::NoFaults);

    assert!(!runs_all_seeds() || counters.exhausted > 0, "no message spent its attempts");
    assert_eq!(
        (counters.fenced, counters.responses_lost, counters.lease_expiries, counters.duplicates),
        (0, 0, 0, 0)
    );
}

#[test]
fn under_faults_every_message_ends_and_every_duplicate_is_explained() {
    let counters = run_many(world::Scenario::Chaos);

    if !runs_all_seeds() {
        return;
    }
    // If one of these never happened, the run has not tested how the relay handles it.
    assert!(counters.fenced > 0, "no fenced settle");
    assert!(counters.responses_lost > 0, "no settle whose answer was lost");
    assert!(counters.requests_lost > 0, "no settle whose request was lost");
    assert!(counters.lease_expiries > 0, "no lapse");
    assert!(counters.lost_by_renewal > 0, "no lease lost by renewal");
    assert!(counters.late_settles > 0, "no result that landed after its lease");
    assert!(counters.duplicates > 0, "no duplicate");
    assert!(counters.parked > 0 && counters.resumed > 0, "no plugin was parked and resumed");
    assert!(counters.woken > 0, "no retry was woken");
    assert!(counters.interrupted > 0, "no call was interrupted by a stop");
    assert!(
        counters.discarded_in_flight > 0 && counters.redriven > 0,
        "nobody discarded or redrove anything"
    );
    assert!(counters.in_order > 0, "no key had a second message");
    assert!(
        counters.followers > counters.followers_dropped && counters.followers_dropped > 0,
        "no run continued, or none ended early"
    );
    assert!(counters.skipped > 0, "no key was blocked");
    assert!(counters.pauses_by_plugin > 0, "no key had to rest");
    assert!(
        counters.pauses_by_retry_after > 0 && counters.pauses_by_circuit_breaker > 0,
        "no target asked for rest, or none failed often"
    );
    assert!(
        counters.pauses_by_rate_limit > 0 && counters.limit_reached > 0 && counters.probes > 0,
        "no limit of a key was reached"
    );
    assert!(counters.reordered > 0, "no topic ceased to be ordered");
    assert!(
        counters.results_waiting_max >= world::RESULTS_MAX,
        "results never took all their places"
    );
    assert!(counters.stopped_in_a_claim > 0, "no stop came while a claim was under way");
    assert!(counters.prefetches > 0, "nothing was claimed ahead of its turn");
    assert!(counters.released_after_waiting > 0, "no turn took too long to come");
    assert!(counters.released_at_shutdown > 0, "no stop came before a turn");
}

#[test]
fn under_faults_every_message_of_outboxes_that_share_their_relays_ends() {
    let counters = run_many(world::Scenario::Fleet);

    if !runs_all_seeds() {
        return;
    }
    assert!(
        counters.lease_expiries > 0 && counters.fenced > 0 && counters.responses_lost > 0,
        "no lease or result was lost"
    );
    assert!(
        counters.interrupted > 0 && counters.stopped_in_a_claim > 0,
        "no outbox was removed during a call or a claim"
    );
    assert!(counters.in_order > 0 && counters.limit_reached > 0, "no key was ordered or limited");
    assert!(
        counters.results_waiting_max >= world::RESULTS_MAX,
        "no outbox filled its result buffer"
    );
    assert_eq!(
        run(0, world::Scenario::Fleet),
        run(0, world::Scenario::Fleet),
        "a seed does not repeat"
    );
}

#[test]
fn only_the_poison_message_that_kills_its_relays_is_dead_lettered_as_crashed() {
    let counters = run_many(world::Scenario::Poison);

    assert!(!runs_all_seeds() || counters.crashed > 0, "no message ended crashed");
    assert!(!runs_all_seeds() || counters.prefetches > 0, "nothing was claimed ahead of its turn");
}

#[test]
fn under_faults_each_follow_up_is_published_once_and_no_checkpoint_is_lost() {
    let counters = run_many(world::Scenario::Effects);

    if !runs_all_seeds() {
        return;
    }
    assert!(
        counters.follow_ups > 0 && counters.loops_ended > 0,
        "nothing was published, or no loop was ended"
    );
    assert!(
        counters.fenced > 0 && counters.responses_lost > 0,
        "no settle was fenced, or none was tried again"
    );
    assert!(
        counters.resumed_at_a_checkpoint > 0 && counters.saves_fenced > 0,
        "no checkpoint was read, or none was fenced"
    );
}
