//! An upgrade under load, and its rollback: released relays and today's share a database, and are killed all the while.
//! All run the released plugin.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use outboxd_test_support::tools::tool;
use outboxd_test_support::wait_for;

use crate::nemesis::{Curfew, Numbers, harass_database, harass_relay};
use crate::round::{Market, Rare, Round, alone, block_on};
use crate::scenario::{RELAYS, ROUND_MAX, THINK_MAX, duplicates_max};
use crate::seed::Seed;
use crate::server::Server;
use crate::stage::{Build, Lapses, Relay, Stage};
use crate::{sqlite, truth};

/// The faults of each step.
const FAULTS: Numbers = Numbers { kills: 60, pauses: 4, leaves: 4, database_kills: 3, ..Numbers::NONE };
/// The first process of a program compiles the plugin within this time.
const DELIVERS_WITHIN: Duration = Duration::from_secs(120);

struct Step {
    upgraded_percent: usize,
    migrate: &'static str,
    /// Whether the schema is today's at the end of the step.
    is_migrated: bool,
}

const STEPS: [Step; 5] = [
    Step { upgraded_percent: 0, migrate: "auto", is_migrated: false },
    Step { upgraded_percent: 50, migrate: "off", is_migrated: false },
    Step { upgraded_percent: 50, migrate: "auto", is_migrated: true },
    Step { upgraded_percent: 100, migrate: "auto", is_migrated: true },
    Step { upgraded_percent: 0, migrate: "auto", is_migrated: true },
];

#[test]
fn nothing_is_lost_on_postgres_from_schema_4() {
    from_release("released", 4, "upgrade from schema 4 on postgres", || Some(Server::postgres()));
}

#[test]
fn nothing_is_lost_on_sqlite_from_schema_4() {
    from_release("released", 4, "upgrade from schema 4 on sqlite", || None);
}

#[test]
fn nothing_is_lost_on_postgres_from_schema_5() {
    from_release("released-5", 5, "upgrade from schema 5 on postgres", || Some(Server::postgres()));
}

#[test]
fn nothing_is_lost_on_sqlite_from_schema_5() {
    from_release("released-5", 5, "upgrade from schema 5 on sqlite", || None);
}

#[test]
fn nothing_is_lost_on_postgres_from_schema_7() {
    from_release("released-7", 7, "upgrade from schema 7 on postgres", || Some(Server::postgres()));
}

#[test]
fn nothing_is_lost_on_mysql_from_schema_7() {
    from_release("released-7", 7, "upgrade from schema 7 on mysql", || Some(Server::mysql()));
}

#[test]
fn nothing_is_lost_on_sqlite_from_schema_7() {
    from_release("released-7", 7, "upgrade from schema 7 on sqlite", || None);
}

#[test]
fn nothing_is_lost_on_postgres_from_release_0_3() {
    from_release("released-0.3", 7, "upgrade from 0.3 on postgres", || Some(Server::postgres()));
}

#[test]
fn nothing_is_lost_on_mysql_from_release_0_3() {
    from_release("released-0.3", 7, "upgrade from 0.3 on mysql", || Some(Server::mysql()));
}

#[test]
fn nothing_is_lost_on_sqlite_from_release_0_3() {
    from_release("released-0.3", 7, "upgrade from 0.3 on sqlite", || None);
}

#[test]
fn nothing_is_lost_on_postgres_from_release_0_4() {
    from_release("released-0.4", 8, "upgrade from 0.4 on postgres", || Some(Server::postgres()));
}

#[test]
fn nothing_is_lost_on_mysql_from_release_0_4() {
    from_release("released-0.4", 8, "upgrade from 0.4 on mysql", || Some(Server::mysql()));
}

#[test]
fn nothing_is_lost_on_sqlite_from_release_0_4() {
    from_release("released-0.4", 8, "upgrade from 0.4 on sqlite", || None);
}

fn from_release(release: &str, schema: i64, name: &'static str, server: fn() -> Option<Server>) {
    let _alone = alone();
    let released = tool(release);
    Round::repeat(name, |seed| upgrade(&released, schema, server().as_ref(), seed));
}

fn upgrade(released: &Path, old_schema: i64, server: Option<&Server>, seed: Seed) -> Round {
    let (old, new) = (released.join("outboxd"), Build::of_today().program);
    let build = Build { program: old.clone(), webhook: released.join("webhook.wasm") };
    let stage = Stage::of(build, server.map(|server| server.url.clone()), Lapses::Many, THINK_MAX);
    let market = Market::open(&stage, stage.database(), seed);
    let count = if server.is_some() { RELAYS } else { sqlite::RELAYS };
    let mut relays: Vec<_> = (0..count).map(|_| stage.relay()).collect();
    relays.iter_mut().for_each(Relay::start);
    relays.iter().for_each(|relay| wait_for_a_delivery(&stage, relay));

    let (began, mut seeds) = (Instant::now(), seed.stream("steps"));
    for step in STEPS {
        let (seed, curfew) = (Seed(seeds.u64(..)), Curfew(Instant::now() + ROUND_MAX));
        thread::scope(|scope| {
            for (index, relay) in relays.iter_mut().enumerate() {
                relay.kill();
                relay.install(if index < count * step.upgraded_percent / 100 { &new } else { &old }, step.migrate);
                relay.start();
                scope.spawn(|| harass_relay(relay, count, &FAULTS, seed, curfew));
            }
            if let Some(server) = server {
                harass_database(server, &stage.faults, &FAULTS, seed, curfew);
            }
        });
        relays.iter().for_each(|relay| wait_for_a_delivery(&stage, relay));
        let schema = if step.is_migrated { outboxd_store::Schema::NEW.version } else { old_schema };
        assert_eq!(block_on(truth::schema_version(stage.database())), schema);
    }

    let round = market.reckon(&stage, seed, began.elapsed());
    drop(relays);
    round.judged(stage, duplicates_max(count)).must_have_seen(&[Rare::Recovered, Rare::Duplicate, Rare::InOrder])
}

/// A relay that never works would lose nothing either.
fn wait_for_a_delivery(stage: &Stage, relay: &Relay<'_>) {
    let has_sent = || stage.sink.first_since(UNIX_EPOCH, |sent| sent.incarnation == relay.incarnation()).is_some();
    assert!(wait_for(DELIVERS_WITHIN, has_sent), "relay {} delivers nothing:\n{}", relay.number, relay.log());
}
