//! Runs docs/guides/debezium.md. The expected bytes are Debezium's, which `switch.rs` compares with
//! a real one.

mod switch;

use std::collections::{BTreeMap, BTreeSet};

use outboxd_brokers::Protocol::Kafka;
use outboxd_test_support::docs::{block, blocks};
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;

use crate::broker_stage::BrokerStage as _;
use crate::servers::kafka::PARTITIONS;
use crate::servers::{Stored, TestBroker};

const GUIDE: &str = include_str!("../../../docs/guides/debezium.md");
const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

struct Migration {
    stage: Stage,
    peer: TestBroker,
    /// Replaces the guide's `outbox.event.`, because the tests share a broker.
    prefix: String,
    is_postgres: bool,
}

impl Migration {
    /// Follows the guide's first step.
    fn prepare(stage: Stage) -> Migration {
        let peer = TestBroker::shared(Kafka);
        let prefix = format!("outbox{}.event.", fastrand::u32(..));
        stage.broker(&peer.url(), "");
        let migration =
            Migration { is_postgres: stage.database.starts_with("postgres"), stage, peer, prefix };
        migration.peer.create(&migration.topic());
        migration.configure("");
        migration
    }

    /// Follows the guide up to the trigger.
    fn start(stage: Stage) -> Migration {
        let migration = Migration::prepare(stage);
        migration.run("2. Pause the topics");
        let payload = if migration.is_postgres { "jsonb" } else { "json" };
        migration.create_table(["bigint", "varchar(255)", payload], migration.trigger());
        migration
    }

    fn topic(&self) -> String {
        format!("{}order", self.prefix)
    }

    fn trigger(&self) -> &'static str {
        block(GUIDE, if self.is_postgres { "PostgreSQL" } else { "MySQL and MariaDB" })
    }

    fn create_table(&self, [id, key, payload]: [&str; 3], trigger: &str) {
        let table = format!(
            "drop table if exists outboxevent; drop function if exists copy_to_outbox;
            create table outboxevent (id {id} primary key, aggregatetype varchar(255) not null default 'order',
                aggregateid {key} not null, type varchar(255) default 'Paid', payload {payload}, tracingspancontext text);"
        );
        execute(&self.stage.database, &(table + trigger));
    }

    fn is_mysql(&self) -> bool {
        !self.is_postgres && !TestMySql::is_mariadb()
    }

    fn configure(&self, settings: &str) {
        let compact = if self.is_mysql() { "compact_json = \"true\"\n" } else { "" };
        let manifest = block(GUIDE, "1. Configure outboxd").replace("outbox.event.", &self.prefix);
        self.stage.manifest(&[&manifest, compact, settings].concat());
    }

    fn run(&self, heading: &str) {
        for line in block(GUIDE, heading).lines() {
            self.stage.outboxd(&line.split(' ').skip(1).collect::<Vec<_>>()).ok();
        }
    }

    /// Runs the last command of the section "Go back", which purges the outbox.
    fn purge(&self) {
        let purge = blocks(GUIDE, "sh").pop().expect("the last command");
        self.stage.outboxd(&Vec::from_iter(purge.split_whitespace().skip(1))).ok();
    }

    /// Inserts rows and deletes them in the same transaction.
    fn produce(&self, rows: &str) {
        let insert = format!(
            "insert into outboxevent (id, aggregateid, payload, tracingspancontext) values {rows}"
        );
        execute(&self.stage.database, &format!("begin; {insert}; delete from outboxevent; commit"));
    }

    fn produce_numbered(&self, events: usize, keys: usize) {
        let rows: Vec<_> =
            (0..events).map(|n| format!("({n}, 'order-{}', '{n}', null)", n % keys)).collect();
        rows.chunks(250).for_each(|rows| self.produce(&rows.join(",")));
    }

    fn delivered(&self) -> usize {
        number(&self.stage.database, "select count(*) from outbox where state = 'delivered'")
            as usize
    }

    fn deliver(&self) {
        self.stage.outboxd(&["run", "--once"]).ok();
    }

    fn records(&self) -> BTreeMap<String, Stored> {
        self.peer
            .read(&self.topic())
            .into_iter()
            .map(|record| (record.headers["id"].clone(), record))
            .collect()
    }
}

fn each_converter_writes_debeziums_bytes(migration: Migration) {
    let json = block(GUIDE, "JsonConverter");
    migration.run("5. Resume the topics");
    for (n, settings) in
        ["", json, &[json, block(GUIDE, "Schemas")].concat()].into_iter().enumerate()
    {
        migration.configure(settings);
        let context = format!("#Wed Dec 30\ntraceparent={TRACEPARENT}\n");
        migration.produce(&format!(
            r#"({n}, 'é7', '{{"a": "😀"}}', '{context}'), (1{n}, 'é7', null, null)"#
        ));
        migration.deliver();
    }

    let records = migration.records();
    let expected = [
        ("é7", r#"{"a": "😀"}"#),
        (r#""é7""#, r#""{\"a\": \"\uD83D\uDE00\"}""#),
        (
            r#"{"schema":{"type":"string","optional":false},"payload":"é7"}"#,
            concat!(
                r#"{"schema":{"type":"string","optional":true,"name":"io.debezium.data.Json","version":1},"#,
                r#""payload":"{\"a\": \"\uD83D\uDE00\"}"}"#
            ),
        ),
    ];
    for (n, (key, value)) in expected.into_iter().enumerate() {
        let value = if migration.is_mysql() { value.replace(' ', "") } else { value.into() };
        let record = &records[&n.to_string()];
        assert_eq!((record.key.as_deref(), record.body.as_ref()), (Some(key), Some(&value)));
        assert_eq!(Vec::from_iter(record.headers.values()), [&n.to_string(), TRACEPARENT, "Paid"]);
        assert_eq!(
            record.more["partition"],
            record.more["java_hash"].as_i64().expect("a hash") % i64::from(PARTITIONS)
        );
        let tombstone = &records[&format!("1{n}")];
        assert_eq!(
            (tombstone.key.as_deref(), &tombstone.body, tombstone.headers.len()),
            (Some(key), &None, 2)
        );
    }
}

fn binary_columns_arrive_unchanged(migration: Migration) {
    let expression = |column: &str| {
        let row = GUIDE
            .lines()
            .find(|line| line.starts_with(&format!("| A binary {column} ")))
            .expect("a row");
        format!(
            "{},",
            row.split('`').nth(if migration.is_postgres { 1 } else { 3 }).expect("an expression")
        )
    };
    let lines = migration.trigger().lines().map(|line| match line {
        _ if line.contains("new.id") => format!("'id', {}", expression("ID")),
        _ if line.contains("new.aggregateid") => expression("key"),
        _ if line.contains("new.payload") => expression("payload"),
        _ => line.replace("'type', new.type", "'outboxd-content-type', 'application/avro'"),
    });
    let (kind, bytes) =
        if migration.is_postgres { ("bytea", r"'\x00ff'") } else { ("varbinary(16)", "x'00ff'") };
    migration.create_table([kind; 3], &lines.collect::<Vec<_>>().join("\n"));
    migration.configure("key_converter = \"hex\"");
    migration.run("5. Resume the topics");

    migration.produce(&format!("({bytes}, {bytes}, {bytes}, null)"));
    migration.deliver();

    let record = &migration.records()["AP8="];
    assert_eq!([record.key.as_deref(), record.body.as_deref()], [Some("\0\\xff"); 2]);
}

fn nothing_is_sent_before_the_cutover_or_after_a_rollback(migration: Migration) {
    for (step, delivered) in
        [("2. Pause the topics", 0), ("5. Resume the topics", 2), ("Go back", 2)]
    {
        migration.run(step);
        migration.produce("(1, '7', '{}', null)");
        migration.deliver();

        assert_eq!(migration.delivered(), delivered, "{step}");
    }

    migration.purge();
    migration.run("5. Resume the topics");
    migration.deliver();

    assert_eq!(migration.delivered(), 0, "a second switch sends no earlier event");
}

fn kills_lose_and_reorder_nothing(migration: Migration) {
    const EVENTS: usize = 10_000;
    const KEYS: usize = 100;
    const KILLS: usize = 8;
    migration.stage.lease("3s");
    migration.stage.replace_setting("max_attempts = 3\n", "");
    migration.run("5. Resume the topics");

    std::thread::scope(|scope| {
        scope.spawn(|| migration.produce_numbered(EVENTS, KEYS));
        for kill in 1..=KILLS {
            let relay = migration.stage.relay();
            // A message that is in flight in three kills counts as their cause.
            let suspects = "select count(*) from outbox where lapses > 0";
            let may_kill = || {
                migration.delivered() >= kill * EVENTS / (KILLS + 1)
                    && number(&migration.stage.database, suspects) == 0
            };
            assert!(wait_for(PATIENCE, may_kill), "{}", relay.log());
            relay.kill();
        }
    });
    let _relay = migration.stage.relay();
    migration.stage.wait_until_delivered(EVENTS);

    let records = migration.peer.read(&migration.topic());
    let mut seen = BTreeSet::new();
    let mut arrivals = BTreeMap::<_, Vec<usize>>::new();
    for record in records.iter().filter(|record| seen.insert(&record.headers["id"])) {
        arrivals
            .entry(&record.key)
            .or_default()
            .push(record.headers["id"].parse().expect("a number"));
    }
    println!("{} duplicates after {KILLS} kills", records.len() - seen.len());
    assert_eq!((seen.len(), arrivals.len()), (EVENTS, KEYS));
    assert!(arrivals.values().all(|numbers| numbers.is_sorted()), "{arrivals:?}");
    assert!(
        number(&migration.stage.database, "select count(*) from outbox where attempts > 1") > 0,
        "no kill met a send"
    );
}

fn one_busy_key_stays_in_order(migration: Migration) {
    const EVENTS: usize = 1000;
    migration.produce_numbered(EVENTS, 1);
    let _relay = migration.stage.relay();

    migration.run("5. Resume the topics");
    // They are sent one by one, so each hundred gets its own timeout.
    let delivered = "select count(*) from outbox where state = 'delivered'";
    for count in (100..EVENTS).step_by(100) {
        assert!(wait_for(PATIENCE, || number(&migration.stage.database, delivered) >= count as i64));
    }
    migration.stage.wait_until_delivered(EVENTS);

    let ids = migration
        .peer
        .read(&migration.topic())
        .into_iter()
        .map(|record| record.headers["id"].clone());
    assert!(ids.eq((0..EVENTS).map(|n| n.to_string())));
}

#[test]
fn the_column_that_debezium_takes_for_a_keyword_is_quoted() {
    let script = Stage::mysql().outboxd(&["migrate", "--print"]).ok();

    assert!(script.contains("`url` text") && !script.contains(" url text"));
}

macro_rules! on_both_databases {
    ($($(#[$attribute:meta])* $test:ident),*) => {
        on_both_databases!(postgres: $($(#[$attribute])* $test),*);
        on_both_databases!(mysql: $($(#[$attribute])* $test),*);
    };
    ($database:ident: $($(#[$attribute:meta])* $test:ident),*) => {
        mod $database {
            $(#[test]
            $(#[$attribute])*
            fn $test() {
                super::$test(super::Migration::start(super::Stage::$database()));
            })*
        }
    };
}

on_both_databases!(
    each_converter_writes_debeziums_bytes,
    binary_columns_arrive_unchanged,
    nothing_is_sent_before_the_cutover_or_after_a_rollback,
    #[ignore = "tests/long debezium runs it"]
    kills_lose_and_reorder_nothing,
    #[ignore = "tests/long debezium runs it"]
    one_busy_key_stays_in_order
);
