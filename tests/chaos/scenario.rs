//! The standard round: four relays on a database server, with faults in the relays, the server and
//! the network.

use std::thread;
use std::time::{Duration, Instant};

use crate::fault_injection::{Deadline, FaultCounts, inject_database_faults, inject_relay_faults};
use crate::faults::FaultKind;
use crate::round::{LEASE_EXPIRIES_MAX, Producers, Round};
use crate::seed::Seed;
use crate::server::Server;
use crate::stage::{LeaseExpiryLimit, Stage, unsettled_max};
use crate::verdict::Cause;

pub const RELAYS: usize = 4;
pub const RESPONSE_TIME_MAX: Duration = Duration::from_millis(60);
/// The time after which no further fault begins, however slow the machine is.
pub const ROUND_MAX: Duration = Duration::from_secs(360);

/// Runs a round in which relays and producers reach the server through the proxy.
pub fn run_round(server: &Server, counts: &FaultCounts, seed: Seed) -> Round {
    let stage = Stage::new(Some(server.url.clone()), LeaseExpiryLimit::High, RESPONSE_TIME_MAX);
    let producers = Producers::start(&stage, &server.proxy_url, seed);
    let mut relays: Vec<_> = (0..RELAYS).map(|_| stage.relay_via(&server.proxy_url)).collect();
    relays.iter_mut().for_each(|relay| relay.start());

    let began = Instant::now();
    let deadline = Deadline(began + ROUND_MAX);
    thread::scope(|scope| {
        for relay in &mut relays {
            scope.spawn(|| inject_relay_faults(relay, RELAYS, counts, seed, deadline));
        }
        scope.spawn(|| inject_database_faults(server, &stage.faults, counts, seed, deadline));
    });
    let round = producers.stop_and_check(&stage, seed, began.elapsed());
    drop(relays);
    round.fail_on_violations(stage, duplicates_max(RELAYS)).require_kills(counts.kills)
}

/// The most duplicates that one fault may cause.
pub fn duplicates_max(relays: usize) -> impl Fn(Cause) -> usize {
    move |cause| match cause {
        Cause::Fault(FaultKind::Killed | FaultKind::Paused) => unsettled_max(),
        Cause::Fault(_) | Cause::NoResponse => relays * unsettled_max(),
        Cause::LeaseExpiry => LEASE_EXPIRIES_MAX,
    }
}
