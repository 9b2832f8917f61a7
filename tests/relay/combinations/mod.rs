//! Features used together. Each seed generates a configuration and a sequence of operations, which
//! run against real relays with slow and failing targets. Afterwards everything must have ended,
//! and each numbered guarantee must hold.
//!
//! `OUTBOXD_COMBINATIONS_MINUTES` runs further seeds for that long, from
//! `OUTBOXD_SEED` on. Those also kill and freeze relays.

mod check;
mod scenario;
mod world;

use std::time::{Duration, Instant};

use outboxd_test_support::setting;
use outboxd_test_support::stage::Stage;

use self::scenario::Scenario;
use self::world::World;

fn run_scenario(stage: Stage, seed: u64, scenario: &Scenario) {
    println!("seed {seed}: {:?}", scenario.setup);
    let mut world = World::start(stage, &scenario.setup);
    scenario.steps.iter().for_each(|step| world.perform(step));
    let findings =
        world.finish().err().into_iter().chain(check::findings(&world)).collect::<Vec<_>>();
    assert!(
        findings.is_empty(),
        "seed {seed}: {findings:#?}\n{:?}\n{}",
        scenario.setup,
        world.describe()
    );
}

fn run(stage: fn() -> Stage, quick_seeds: [u64; 2]) {
    let run_seed = |seed, disturbs| run_scenario(stage(), seed, &Scenario::draw(seed, disturbs));
    let Some(minutes) = setting::<u64>("OUTBOXD_COMBINATIONS_MINUTES") else {
        return quick_seeds.into_iter().for_each(|seed| run_seed(seed, false));
    };
    let first = setting("OUTBOXD_SEED");
    let end = Instant::now() + Duration::from_secs(60 * minutes);
    for seed in first.unwrap_or_else(|| fastrand::u64(..1 << 40)).. {
        run_seed(seed, true);
        if Instant::now() >= end {
            break;
        }
    }
}

#[test]
fn the_guarantees_hold_on_sqlite() {
    run(Stage::sqlite, [1, 2]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_guarantees_hold_on_postgres() {
    run(Stage::postgres, [3, 4]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn recipients_get_their_types_in_order_while_three_relays_are_killed_and_restarted() {
    let seed = setting("OUTBOXD_SEED").unwrap_or(7);
    run_scenario(Stage::postgres(), seed, &Scenario::of_event_types(seed));
}

#[test]
#[ignore = "needs MariaDB"]
fn the_guarantees_hold_on_mysql() {
    run(Stage::mysql, [5, 6]);
}
