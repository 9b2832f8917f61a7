//! A replica takes over that has the messages, but not the commits that copied and delivered them.

use std::collections::BTreeSet;
use std::process::Command;

use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;

use super::{OldPrimary, Pair, fail_over_mariadb, fail_over_postgres};

const WEBHOOK: &str =
    "component = 'builtin:webhook'\nordered = true\ngrants.hosts = ['http://127.0.0.1:*']";

/// The plugins that get numbered messages, and those that get a tick.
const ORDERED: [(&str, &str); 3] = [
    ("owner", "topics = ['invoices']"),
    ("crm", "subscribe = ['orders']"),
    ("lake", "subscribe = ['orders']"),
];
const SCHEDULED: [(&str, &str); 2] = [
    ("report", "schedule.cron = '0 0 1 1 *'"),
    (
        "digest",
        "subscribe = ['year']\ngrants.publish = ['year']\nschedule = { cron = '0 0 1 1 *', topic = 'year' }",
    ),
];

struct Shop {
    stage: Stage,
    receiver: Receiver,
}

impl Shop {
    /// Leaves a tick of each schedule due.
    fn open(url: String) -> Shop {
        let shop = Shop { stage: Stage::on(url), receiver: Receiver::start() };
        for (name, head) in ORDERED.iter().chain(&SCHEDULED) {
            let url = shop.receiver.url(&format!("/{name}"));
            let manifest = format!("{WEBHOOK}\nsettings.url = {url:?}\n{head}");
            std::fs::write(shop.stage.plugins().join(format!("{name}.toml")), manifest).unwrap();
        }
        shop.stage.outboxd(&["run", "--once"]).ok();
        execute(&shop.stage.database, "update outbox_schedules set since_ms = 0");
        shop
    }

    /// Publishes ten numbers on each topic, and returns the last ID.
    fn publish_from(&self, first: u64) -> String {
        let numbers = Vec::from_iter((first..first + 10).map(|number| number.to_string()));
        self.stage.publish_lines_of_key("invoices", "k", &numbers);
        self.stage.publish_lines_of_key("orders", "k", &numbers).pop().unwrap()
    }

    fn wait_for_replica(&self, url: &str, id: &str) {
        assert!(wait_for(PATIENCE, || self
            .stage
            .outboxd(&["messages", "show", id, "--database", url])
            .status
            .success()));
    }

    /// Each primary delivers twenty numbers and a tick to the respective plugins.
    fn wait_for_primaries(&self, count: usize) {
        let expected = count * (20 * ORDERED.len() + SCHEDULED.len());
        // A running relay reads its schedules again after half a minute.
        assert!(
            wait_for(PATIENCE, || self.receiver.count() >= expected),
            "{:?}",
            self.receiver.received()
        );
        let unfinished = "select count(*) from outbox where state <> 'delivered'";
        assert!(wait_for(PATIENCE, || number(&self.stage.database, unfinished) == 0));
    }

    fn assert_repeated_in_order_and_handled_once(&self) {
        let received = self.receiver.received();
        let mut ids = BTreeSet::new();
        for (name, _) in ORDERED {
            let own = received.iter().filter(|sent| sent.path[1..] == *name);
            assert_eq!(
                Vec::from_iter(own.clone().map(|sent| sent.json())),
                Vec::from_iter((0..20).chain(0..10).chain(20..30)),
                "{name}"
            );
            let handled = own.filter(|sent| ids.insert(sent.id())).map(|sent| sent.json());
            assert_eq!(Vec::from_iter(handled), Vec::from_iter(0..30), "{name}");
        }
        for (name, _) in SCHEDULED {
            let is_new = received
                .iter()
                .filter(|sent| sent.path[1..] == *name)
                .map(|sent| ids.insert(sent.id()));
            assert_eq!(Vec::from_iter(is_new), [true, false], "{name}");
        }
        assert_eq!(
            BTreeSet::from_iter(received.iter().map(|sent| sent.header("idempotency-key"))).len(),
            ids.len()
        );
    }
}

fn lose_commits(pair: Pair) {
    let shop = Shop::open(pair.url);
    shop.wait_for_replica(&pair.replica_url, &shop.publish_from(0));
    (pair.stop_replication)();
    shop.publish_from(10);
    let _relay = shop.stage.relay();
    shop.wait_for_primaries(1);

    (pair.end_primary)();
    (pair.promote_replica)();
    pair.name.redirect_to(pair.replica_socket);
    shop.publish_from(20);

    shop.wait_for_primaries(2);
    shop.assert_repeated_in_order_and_handled_once();
}

#[test]
#[ignore = "tests/long failovers runs it"]
fn a_postgres_standby_repeats_messages_copies_and_ticks_with_their_ids() {
    fail_over_postgres(OldPrimary::Killed, lose_commits);
}

#[test]
#[ignore = "tests/long failovers runs it"]
fn a_mariadb_replica_repeats_messages_copies_and_ticks_with_their_ids() {
    fail_over_mariadb(OldPrimary::Killed, lose_commits);
}

#[test]
#[ignore = "tests/long failovers runs it"]
fn a_major_upgrade_by_logical_replication_keeps_order_and_ids() {
    let old = TestPostgres::start_with(&["wal_level=logical"]);
    let new = TestPostgres::start_latest();
    let name = Proxy::for_postgres(old.socket_folder());
    let shop = Shop::open(name.postgres_url("postgres"));
    let dump = shop.stage.path().join("schema.dump");
    let run = |program: &str, arguments: &[&str]| {
        assert!(
            Command::new(TestPostgres::programs().join(program))
                .args(arguments)
                .arg(&dump)
                .status()
                .unwrap()
                .success()
        );
    };
    run("pg_dump", &["--schema-only", "--format=custom", "--dbname", &old.url(), "--file"]);
    run("pg_restore", &["--dbname", &new.url()]);
    old.execute("create publication upgrade for all tables");
    new.execute(&format!(
        "create subscription upgrade connection '{}' publication upgrade",
        old.url()
    ));
    let copying = "select count(*) from pg_subscription_rel where srsubstate not in ('s', 'r')";
    assert!(wait_for(PATIENCE, || number(&new.url(), copying) == 0), "{}", new.log());
    shop.wait_for_replica(&new.url(), &shop.publish_from(0));
    new.execute("drop subscription upgrade");
    shop.publish_from(10);
    let relay = shop.stage.relay();
    shop.wait_for_primaries(1);

    relay.terminate();
    old.kill();
    name.redirect_to(new.socket());
    shop.stage.outboxd(&["migrate"]).ok();
    shop.publish_from(20);
    let _relay = shop.stage.relay();

    shop.wait_for_primaries(2);
    shop.assert_repeated_in_order_and_handled_once();
}
