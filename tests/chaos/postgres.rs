//! Four relays on PostgreSQL, with kills of the relays and the server, and with network faults.

use crate::fault_injection::FaultCounts;
use crate::round::{RareEvent, Round, run_exclusively};
use crate::scenario::run_round;
use crate::server::Server;

/// The faults of relays and server in one round.
const KILLS: FaultCounts = FaultCounts {
    kills: 300,
    pauses: 60,
    shutdowns: 20,
    swaps: 20,
    database_kills: 12,
    database_crashes: 8,
    database_stops: 3,
    backend_terminations: 8,
    ..FaultCounts::NONE
};

/// The faults of the network in one round.
const NETWORK: FaultCounts = FaultCounts {
    kills: 20,
    cuts: 6,
    blackholes: 3,
    half_opens: 3,
    delays: 3,
    swallowed_replies: 10,
    ..FaultCounts::NONE
};

#[test]
fn nothing_is_lost_when_relays_and_database_are_killed() {
    let _exclusive = run_exclusively();
    Round::repeat("postgres", |seed| {
        run_round(&Server::postgres(), &KILLS, seed).require_events(&[
            RareEvent::Recovered,
            RareEvent::Fenced,
            RareEvent::UnknownSettle,
            RareEvent::Duplicate,
            RareEvent::InOrder,
            RareEvent::InOneBatch,
        ])
    });
}

#[test]
fn nothing_is_lost_when_the_network_fails() {
    let _exclusive = run_exclusively();
    Round::repeat("network", |seed| {
        run_round(&Server::postgres(), &NETWORK, seed).require_events(&[
            RareEvent::Recovered,
            RareEvent::UnknownCommit,
            RareEvent::UnknownSettle,
        ])
    });
}
