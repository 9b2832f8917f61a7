//! Four relays on PostgreSQL; both are killed again and again.

use crate::nemesis::Numbers;
use crate::round::{Rare, Round, alone};
use crate::scenario::run_round;
use crate::server::Server;

/// The faults of relays and server in one round.
const KILLS: Numbers = Numbers {
    kills: 300,
    pauses: 60,
    leaves: 20,
    swaps: 20,
    database_kills: 12,
    database_crashes: 8,
    database_stops: 3,
    terminations: 8,
    ..Numbers::NONE
};

/// The faults of the network in one round.
const NETWORK: Numbers =
    Numbers { kills: 20, cuts: 6, blackholes: 3, half_opens: 3, delays: 3, swallowed_replies: 10, ..Numbers::NONE };

#[test]
fn nothing_is_lost_when_relays_and_database_are_killed() {
    let _alone = alone();
    Round::repeat("postgres", |seed| {
        run_round(&Server::postgres(), &KILLS, seed).must_have_seen(&[
            Rare::Recovered,
            Rare::Fenced,
            Rare::UnknownSettle,
            Rare::Duplicate,
            Rare::InOrder,
        ])
    });
}

#[test]
fn nothing_is_lost_when_the_network_fails() {
    let _alone = alone();
    Round::repeat("network", |seed| {
        run_round(&Server::postgres(), &NETWORK, seed).must_have_seen(&[
            Rare::Recovered,
            Rare::UnknownCommit,
            Rare::UnknownSettle,
        ])
    });
}
