//! The real relay on the memory store, with faults drawn from a seed, in virtual time on one thread.
//!
//! Each seed is a little world: relays, producers, plugins that misbehave, and a nemesis that crashes relays, freezes them
//! past their leases, cuts the database, loses requests and loses answers. After every statement the invariants of the lease
//! protocol are checked; then everything is healed and every message must end.
//!
//! `OUTBOXD_SIM_SEED=7 cargo test --workspace --no-default-features --test sim` replays one seed. `OUTBOXD_SIM_SECONDS=600` searches
//! among fresh seeds, and also checks that the seeds reach every rare path.

mod assembly;
mod beside;
mod busy_keys;
mod concurrency;
mod database;
mod due_bounds;
mod effects;
mod embedded;
mod faults;
mod ledger;
mod liveness;
mod matrix;
mod outboxes;
mod plugins;
mod policy;
mod seen;
mod world;

use std::time::{Duration, Instant};

use seen::Seen;

/// Enough for every rare path to be reached.
const SEEDS_MIN: u64 = 60;
/// Seeds of each scenario that are run twice.
const REPEATED: u64 = 2;

fn run(seed: u64, scenario: world::Scenario) -> Seen {
    let outcome = std::panic::catch_unwind(|| world::run(seed, scenario));
    outcome.unwrap_or_else(|_| panic!("seed {seed} ({scenario:?}) failed; replay it with OUTBOXD_SIM_SEED={seed}"))
}

/// Runs the first quarter of `seeds_min` seeds. A search runs at least `seeds_min`, and fresh ones until the time is over.
fn for_each_seed(seeds_min: u64, mut run: impl FnMut(u64)) {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    if let Some(seed) = number("OUTBOXD_SIM_SEED") {
        return run(seed);
    }
    let time = Duration::from_secs(number("OUTBOXD_SIM_SECONDS").unwrap_or(0));
    let (started, first) = (Instant::now(), if time.is_zero() { 0 } else { fastrand::u64(..u64::MAX / 2) });
    let seeds_min = if runs_all_seeds() { seeds_min } else { seeds_min.div_ceil(4) };
    let mut count = 0;
    while count < seeds_min || started.elapsed() < time {
        run(first + count);
        count += 1;
    }
    println!("{count} seeds from {first} in {:.0?}", started.elapsed());
}

/// Returns the counts of all seeds together.
fn run_many(scenario: world::Scenario) -> Seen {
    let mut seen = Seen::default();
    let seeds_min = match scenario {
        // Each seed is several chaos runs.
        world::Scenario::Fleet => SEEDS_MIN / 12,
        // These have few rare paths.
        world::Scenario::Calm | world::Scenario::Poison => SEEDS_MIN / 4,
        _ => SEEDS_MIN,
    };
    for_each_seed(seeds_min, |seed| seen.add(&run(seed, scenario)));
    println!("{scenario:?}: {seen:#?}");
    seen
}

/// Only then is every rare path certain to be reached. Each seed checks the invariants by itself.
fn runs_all_seeds() -> bool {
    std::env::var_os("OUTBOXD_SIM_SECONDS").is_some() && std::env::var_os("OUTBOXD_SIM_SEED").is_none()
}

#[test]
fn a_seed_repeats_every_step() {
    for scenario in [world::Scenario::Calm, world::Scenario::Chaos, world::Scenario::Poison, world::Scenario::Effects] {
        for seed in 0..REPEATED {
            assert_eq!(run(seed, scenario), run(seed, scenario), "seed {seed} ({scenario:?})");
        }
    }
}

#[test]
fn without_faults_every_message_ends_and_none_comes_twice() {
    let seen = run_many(world::Scenario::Calm);

    assert!(!runs_all_seeds() || seen.spent > 0, "no message spent its attempts");
    assert_eq!((seen.fenced, seen.unknown_landed, seen.lapses, seen.duplicates), (0, 0, 0, 0));
}

#[test]
fn under_faults_every_message_ends_and_every_duplicate_is_explained() {
    let seen = run_many(world::Scenario::Chaos);

    if !runs_all_seeds() {
        return;
    }
    // A run that never saw one of these tested less than it believes.
    assert!(seen.fenced > 0, "no fenced settle");
    assert!(seen.unknown_landed > 0, "no settle whose answer was lost");
    assert!(seen.unknown_not_landed > 0, "no settle whose request was lost");
    assert!(seen.lapses > 0, "no lapse");
    assert!(seen.lost_by_renewal > 0, "no lease lost by renewal");
    assert!(seen.late_settles > 0, "no result that landed after its lease");
    assert!(seen.duplicates > 0, "no duplicate");
    assert!(seen.parked > 0 && seen.resumed > 0, "no plugin was parked and resumed");
    assert!(seen.woken > 0, "no retry was woken");
    assert!(seen.interrupted > 0, "no call was interrupted by a stop");
    assert!(seen.discarded_under_way > 0 && seen.redriven > 0, "nobody discarded or redrove anything");
    assert!(seen.in_order > 0, "no key had a second message");
    assert!(seen.successors > 0, "no settle claimed a key's next message");
    assert!(seen.skipped > 0, "no key was blocked");
    assert!(seen.rests > 0, "no key had to rest");
    assert!(seen.rests_asked_for > 0 && seen.rests_of_failures > 0, "no target asked for rest, or none failed often");
    assert!(seen.spaced > 0 && seen.limit_reached > 0 && seen.tries > 0, "no limit of a key was reached");
    assert!(seen.reordered > 0, "no topic ceased to be ordered");
    assert!(seen.results_waiting_max >= world::RESULTS_MAX, "results never took all their places");
    assert!(seen.stopped_in_a_claim > 0, "no stop came while a claim was under way");
    assert!(seen.claimed_ahead > 0, "nothing was claimed ahead of its turn");
    assert!(seen.turned_away_by_slow_calls > 0, "no turn took too long to come");
    assert!(seen.turned_away_by_a_stop > 0, "no stop came before a turn");
}

#[test]
fn under_faults_every_message_of_outboxes_that_share_their_relays_ends() {
    let seen = run_many(world::Scenario::Fleet);

    if !runs_all_seeds() {
        return;
    }
    assert!(seen.lapses > 0 && seen.fenced > 0 && seen.unknown_landed > 0, "no lease or result was lost");
    assert!(seen.interrupted > 0 && seen.stopped_in_a_claim > 0, "no outbox was removed during a call or a claim");
    assert!(seen.in_order > 0 && seen.limit_reached > 0, "no key was ordered or limited");
    assert!(seen.results_waiting_max >= world::RESULTS_MAX, "no outbox filled its result buffer");
    assert_eq!(run(0, world::Scenario::Fleet), run(0, world::Scenario::Fleet), "a seed does not repeat");
}

#[test]
fn a_poison_that_kills_its_relay_ends_crashed_and_nothing_beside_it_does() {
    let seen = run_many(world::Scenario::Poison);

    assert!(!runs_all_seeds() || seen.crashed > 0, "no message ended crashed");
    assert!(!runs_all_seeds() || seen.claimed_ahead > 0, "nothing was claimed ahead of its turn");
}

#[test]
fn under_faults_each_follow_up_is_published_once_and_no_checkpoint_is_lost() {
    let seen = run_many(world::Scenario::Effects);

    if !runs_all_seeds() {
        return;
    }
    assert!(seen.follow_ups > 0 && seen.loops_ended > 0, "nothing was published, or no loop was ended");
    assert!(seen.fenced > 0 && seen.unknown_landed > 0, "no settle was fenced, or none was tried again");
    assert!(seen.resumed_at_a_checkpoint > 0 && seen.saves_fenced > 0, "no checkpoint was read, or none was fenced");
}
