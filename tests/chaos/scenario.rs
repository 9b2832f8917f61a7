//! A round of four relays on a server, with faults of both and of the network.

use std::thread;
use std::time::{Duration, Instant};

use crate::faults::Kind;
use crate::nemesis::{Curfew, Numbers, harass_database, harass_relay};
use crate::round::{LAPSES_MAX, Market, Round};
use crate::seed::Seed;
use crate::server::Server;
use crate::stage::{Lapses, Stage, held_max};
use crate::verdict::Cause;

pub const RELAYS: usize = 4;
pub const THINK_MAX: Duration = Duration::from_millis(60);
/// The time after which no further fault begins, however slow the machine is.
pub const ROUND_MAX: Duration = Duration::from_secs(360);

/// Runs a round in which relays and producers reach the server through the proxy.
pub fn run_round(server: &Server, numbers: &Numbers, seed: Seed) -> Round {
    let stage = Stage::new(Some(server.url.clone()), Lapses::Many, THINK_MAX);
    let market = Market::open(&stage, &server.way, seed);
    let mut relays: Vec<_> = (0..RELAYS).map(|_| stage.relay_by(&server.way)).collect();
    relays.iter_mut().for_each(|relay| relay.start());

    let began = Instant::now();
    let curfew = Curfew(began + ROUND_MAX);
    thread::scope(|scope| {
        for relay in &mut relays {
            scope.spawn(|| harass_relay(relay, RELAYS, numbers, seed, curfew));
        }
        scope.spawn(|| harass_database(server, &stage.faults, numbers, seed, curfew));
    });
    let round = market.reckon(&stage, seed, began.elapsed());
    drop(relays);
    round.judged(stage, duplicates_max(RELAYS)).must_have_killed(numbers.kills)
}

/// The most duplicates that one fault may cause.
pub fn duplicates_max(relays: usize) -> impl Fn(Cause) -> usize {
    move |cause| match cause {
        Cause::Fault(Kind::Killed | Kind::Paused) => held_max(),
        Cause::Fault(_) | Cause::Silence => relays * held_max(),
        Cause::Lapse => LAPSES_MAX,
    }
}
