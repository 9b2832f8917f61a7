//! Two relays serve tenants on two PostgreSQL servers, a MariaDB server and an SQLite file. Tenants
//! come and go, relays are killed, and servers crash and freeze. `OUTBOXD_CHAOS_MINUTES` makes the
//! run longer.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::process::Stdio;
use std::thread::sleep;
use std::time::Duration;

use outboxd_test_support::chaos_run::ChaosRun;
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::process::{SIGCONT, SIGSTOP};
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::wait_for;
use serde_json::Value;

use super::{Fleet, discovered, entry};
use outboxd_test_support::sql::database_name;
use outboxd_test_support::stage::PATIENCE;

/// The kinds of faults. A run has each at least once.
const FAULTS: usize = 6;
/// The messages per outbox before each fault. They share a key.
const MESSAGES: usize = 20;
/// Longer than a lease.
const FREEZE: Duration = Duration::from_millis(2500);

#[test]
#[ignore = "runs in tests/long"]
fn outboxes_that_come_and_go_on_failing_servers_lose_nothing_and_keep_their_order() {
    let seed = std::env::var("OUTBOXD_SEED")
        .map_or_else(|_| fastrand::u64(..), |seed| seed.parse().unwrap());
    println!("OUTBOXD_SEED={seed}");
    let mut dice = fastrand::Rng::with_seed(seed);
    let mut run = ChaosRun::begin("several outboxes");
    run.seeds = seed.to_string();
    let postgres = [TestPostgres::start(), TestPostgres::start()];
    let mysql = TestMySql::start();
    let fleet = Fleet::new("");
    // Each server numbers its databases alike, so a tenant has an outbox on each. The first tenant
    // always stays, since an empty list is ignored.
    let tenants =
        [(); 3].map(|()| [postgres[0].database(), postgres[1].database(), mysql.database()]);
    let names = tenants.each_ref().map(|databases| database_name(&databases[0]));
    assert!(
        tenants
            .iter()
            .zip(names)
            .all(|(databases, name)| databases.iter().all(|url| database_name(url) == name))
    );
    let all = tenants.iter().flatten().cloned().chain([fleet.sqlite("lite")]);
    let databases: Vec<String> = all.map(|database| fleet.migrated(database)).collect();
    configure(&fleet, &tenants[0]);
    names.into_iter().for_each(|name| fleet.add_tenant(name));
    let mut relays = [fleet.relay().0, fleet.relay().0];

    let mut published = BTreeMap::new();
    let mut round = 0;
    while round < FAULTS || run.continues() {
        let (leaves, stays) =
            if round % 2 == 0 { (names[1], names[2]) } else { (names[2], names[1]) };
        fleet.add_tenant(stays);
        let amid = fleet.receiver.count() + dice.usize(..3 * MESSAGES);
        for (index, database) in databases.iter().enumerate() {
            published.insert((index, round), publish(&fleet, database, &round.to_string()));
        }
        fleet.remove_tenant(leaves);
        assert!(wait_for(PATIENCE, || fleet.receiver.count() >= amid), "the relays stand still");
        let server = &postgres[dice.usize(..2)];
        match if round < FAULTS { round } else { dice.usize(..FAULTS) } {
            0 => {
                relays[0] = fleet.relay().0;
                relays.reverse();
                run.sums.kills += 1;
            }
            1 => {
                server.kill();
                server.restart();
                run.sums.database_crashes += 1;
            }
            2 => {
                mysql.kill();
                mysql.restart();
                run.sums.database_crashes += 1;
            }
            3 => stall(|| server.freeze(), || server.thaw()),
            4 => stall(|| mysql.freeze(), || mysql.thaw()),
            _ => stall(|| relays[0].signal(SIGSTOP), || relays[0].signal(SIGCONT)),
        }
        round += 1;
    }
    names.into_iter().for_each(|name| fleet.add_tenant(name));

    for database in &databases {
        let stats =
            || serde_json::from_str::<Value>(&fleet.on(database, &["stats", "--json"])).unwrap();
        assert!(
            wait_for(2 * PATIENCE, || stats()[0]["delivered"] == round * MESSAGES),
            "{database}: {:#}",
            stats()
        );
    }
    let arrivals: Vec<String> = fleet
        .receiver
        .received()
        .iter()
        .map(|request| String::from_utf8_lossy(&request.body).into_owned())
        .collect();
    for ((index, round), ids) in &published {
        let mut seen = BTreeSet::new();
        let first_arrivals: Vec<&String> =
            arrivals.iter().filter(|id| ids.contains(id) && seen.insert(*id)).collect();
        assert_eq!(first_arrivals, Vec::from_iter(ids), "round {round} in {}", databases[*index]);
    }
    assert!(
        relays.iter().any(|relay| relay.log().contains("the outbox was removed")),
        "no outbox was ever removed"
    );
    assert!(relays.iter_mut().all(|relay| relay.is_running()));
    run.sums.messages = published.len() * MESSAGES;
    run.sums.duplicates = arrivals.len() - run.sums.messages;
}

fn configure(fleet: &Fleet, examples: &[String; 3]) {
    let entries = ["east", "west", "maria"]
        .iter()
        .zip(examples)
        .map(|(name, example)| discovered(name, example));
    fleet.configure(&(entries.collect::<String>() + &entry("lite", &fleet.sqlite("lite"))));
    // Relays lose leases so often that healthy messages would be dead-lettered.
    let config = std::fs::read_to_string(fleet.stage.config()).unwrap();
    let config = config
        .replace("[relay]\n", "[relay]\nmax_lapses = 1000\n")
        .replace("attempts = 3", "attempts = 1000");
    std::fs::write(fleet.stage.config(), config).unwrap();
    fleet.stage.lease("2s");
    let manifest = fleet.stage.plugins().join("verbs.toml");
    std::fs::write(
        &manifest,
        format!("ordered = true\n{}", std::fs::read_to_string(&manifest).unwrap()),
    )
    .unwrap();
    fleet.receiver.answer(|_| Answer::status(200).after(Duration::from_millis(20)));
}

/// Publishes messages with one key in one transaction, and returns their IDs in order.
fn publish(fleet: &Fleet, database: &str, key: &str) -> Vec<String> {
    let mut command =
        fleet.stage.command(&["publish", "verbs", "--key", key, "--lines", "--database", database]);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let line = fleet.post() + "\n";
    child.stdin.take().unwrap().write_all(line.repeat(MESSAGES).as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{database}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
}

fn stall(freeze: impl FnOnce(), thaw: impl FnOnce()) {
    freeze();
    sleep(FREEZE);
    thaw();
}
