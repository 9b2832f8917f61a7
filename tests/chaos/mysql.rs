//! Four relays on MariaDB, or on the MySQL that `OUTBOXD_TEST_MYSQLD` names.

use outboxd_test_support::mysql::TestMySql;

use crate::fault_injection::FaultCounts;
use crate::round::{RareEvent, Round, run_exclusively};
use crate::scenario::run_round;
use crate::server::Server;

/// The faults of relays, server and network in one round.
const FAULTS: FaultCounts = FaultCounts {
    kills: 250,
    pauses: 40,
    shutdowns: 12,
    swaps: 12,
    database_kills: 13,
    database_crashes: 0,
    database_stops: 1,
    database_freezes: 2,
    backend_terminations: 3,
    cuts: 3,
    blackholes: 1,
    half_opens: 2,
    delays: 1,
    swallowed_replies: 4,
};

#[test]
fn nothing_is_lost_when_relays_server_and_network_fail() {
    let _exclusive = run_exclusively();
    Round::repeat(if TestMySql::is_mariadb() { "mariadb" } else { "mysql" }, |seed| {
        let rare = [
            RareEvent::Recovered,
            RareEvent::Fenced,
            RareEvent::UnknownSettle,
            RareEvent::Duplicate,
            RareEvent::InOrder,
            RareEvent::InOneBatch,
        ];
        run_round(&Server::mysql(), &FAULTS, seed).require_events(&rare)
    });
}
