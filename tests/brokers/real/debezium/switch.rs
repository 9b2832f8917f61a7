//! The guide's whole switch, from a real Debezium in Kafka Connect.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use outboxd_test_support::daemon::Daemon;
use outboxd_test_support::docs::{block, blocks};
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};
use outboxd_test_support::wait_for;
use serde_json::{Value, json};

use super::{GUIDE, Migration};
use crate::servers::{Stored, kafka};

const KEYS: usize = 20;
const STRINGS: &str = "org.apache.kafka.connect.storage.StringConverter";

/// An application whose events Debezium sends.
struct Switch {
    connect: Daemon,
    migration: Migration,
    database: TestPostgres,
}

impl Switch {
    fn start() -> Switch {
        let database = TestPostgres::start_on(reserve_port(), &["wal_level=logical"]);
        let migration = Migration::prepare(Stage::on(database.url()));
        migration.create_table(["bigint", "varchar(255)", "jsonb"], "");
        let settings = format!(
            "bootstrap.servers=127.0.0.1:{}\nlisteners=http://127.0.0.1:{{port}}\nplugin.discovery=service_load\n\
             key.converter={STRINGS}\nvalue.converter={STRINGS}\n\
             offset.storage.file.filename={{folder}}/offsets\noffset.flush.interval.ms=200\n",
            migration.peer.port
        );
        let connect =
            kafka::java("org.apache.kafka.connect.cli.ConnectStandalone worker.properties");
        let switch = Switch {
            connect: connect.file("worker.properties", &settings).started(),
            migration,
            database,
        };
        switch.wait("Kafka Connect starts", || switch.request("GET", "", "") == Some(json!([])));
        switch
    }

    /// Returns the body of a successful response.
    fn request(&self, method: &str, path: &str, body: &str) -> Option<Value> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.connect.port)).ok()?;
        stream.set_read_timeout(Some(2 * PATIENCE)).ok()?;
        let headers = format!("content-type: application/json\r\ncontent-length: {}", body.len());
        write!(stream, "{method} /connectors{path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        head.starts_with("HTTP/1.1 2").then(|| serde_json::from_str(body).unwrap_or_default())
    }

    fn put(&self, path: &str, body: &str) {
        assert!(
            self.request("PUT", &format!("/shop/{path}"), body).is_some(),
            "{path}: {}",
            self.connect.output()
        );
    }

    fn wait(&self, what: &str, condition: impl FnMut() -> bool) {
        assert!(
            wait_for(2 * PATIENCE, condition),
            "never happened: {what}\n{}",
            self.connect.output()
        );
    }

    fn number(&self, sql: &str) -> i64 {
        number(&self.migration.stage.database, sql)
    }

    /// Creates the connector, or changes a stopped one, and waits until it streams.
    fn run_connector(&self, converter: &str, has_schemas: bool) {
        let settings = json!({
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "plugin.name": "pgoutput",
            "database.hostname": "127.0.0.1",
            "database.port": self.database.port(),
            "database.user": "postgres",
            "database.dbname": "postgres",
            "topic.prefix": "shop",
            "table.include.list": "public.outboxevent",
            "publication.autocreate.mode": "filtered",
            "snapshot.mode": "no_data",
            "status.update.interval.ms": 200,
            "key.converter": converter,
            "key.converter.schemas.enable": has_schemas,
            "value.converter": converter,
            "value.converter.schemas.enable": has_schemas,
            "transforms": "outbox",
            "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
            "transforms.outbox.route.topic.replacement": format!("{}${{routedByValue}}", self.migration.prefix),
            "transforms.outbox.route.tombstone.on.empty.payload": true,
            "transforms.outbox.table.fields.additional.placement": "type:header",
        });
        self.put("config", &settings.to_string());
        self.resume_connector();
    }

    fn resume_connector(&self) {
        self.put("resume", "");
        let streams =
            "select count(*) from pg_stat_replication where state in ('catchup', 'streaming')";
        self.wait("Debezium streams", || self.number(streams) == 1);
    }

    /// Waits until the connector's committed offset has passed the database's position. It needs
    /// further events.
    fn drain_connector(&self) {
        let position = self.number("select (pg_current_wal_lsn() - '0/0')::bigint");
        let offset = "select (confirmed_flush_lsn - '0/0')::bigint from pg_replication_slots";
        self.wait("Debezium catches up", || self.number(offset) >= position);
    }

    fn stop_connector(&self) {
        self.put("stop", "");
        let has_no_task = || {
            self.request("GET", "/shop/status", "")
                .is_some_and(|status| status["tasks"] == json!([]))
        };
        self.wait("Debezium stops", || {
            has_no_task() && self.number("select count(*) from pg_stat_replication") == 0
        });
    }

    /// Steps 2 to 5.
    fn switch_to_outboxd(&self) -> RelayProcess {
        self.migration.run("2. Pause the topics");
        let relay = self.migration.stage.relay();
        execute(&self.migration.stage.database, self.migration.trigger());
        self.drain_connector();
        self.stop_connector();
        self.migration.run("5. Resume the topics");
        relay
    }

    fn go_back(&self, relay: RelayProcess) {
        self.migration.run("Go back");
        assert!(relay.terminate().0.success());
        self.resume_connector();
        self.drain_connector();
        execute(
            &self.migration.stage.database,
            blocks(GUIDE, "sql").pop().expect("the last statement"),
        );
        assert!(
            self.number("select count(*) from outbox where state = 'pending'") > 0,
            "no stale event is left"
        );
        self.migration.purge();
    }
}

fn is_from_outboxd(record: &Stored) -> bool {
    !record.id.is_empty()
}

/// What a consumer sees of a record, whichever system has sent it.
fn content(record: &Stored) -> Value {
    json!([
        record.key,
        record.body,
        record.headers["id"],
        record.headers["type"],
        record.more["partition"]
    ])
}

#[test]
#[ignore = "tests/long debezium runs it"]
fn a_switch_a_rollback_and_a_second_switch_lose_nothing_and_send_nothing_stale() {
    let switch = Switch::start();
    let migration = &switch.migration;
    let produced = AtomicUsize::new(0);
    let count = || produced.load(Ordering::Relaxed);
    let wait_for_events = || {
        let goal = count() + 3 * KEYS;
        switch.wait("the application produces", || count() >= goal);
    };
    switch.run_connector(STRINGS, false);

    let _relay = std::thread::scope(|scope| {
        let operator = scope.spawn(|| {
            wait_for_events();
            let relay = switch.switch_to_outboxd();
            let waiting = switch.number("select count(*) from outbox") as usize;
            switch.wait("outboxd delivers", || migration.delivered() > waiting + 3 * KEYS);
            switch.go_back(relay);
            wait_for_events();
            let relay = switch.switch_to_outboxd();
            wait_for_events();
            relay
        });
        while !operator.is_finished() {
            let n = count();
            migration.produce(&format!(
                r#"({n}, 'order-{}', '{{"n": {n}, "é": null}}', null)"#,
                n % KEYS
            ));
            produced.store(n + 1, Ordering::Relaxed);
            std::thread::sleep(Duration::from_millis(20));
        }
        operator.join().expect("the guide's steps succeed")
    });
    switch.wait("outboxd catches up", || {
        switch.number("select count(*) from outbox where state <> 'delivered'") == 0
    });

    let records = migration.peer.read(&migration.topic());
    let mut by_key = BTreeMap::<usize, Vec<(usize, &Stored)>>::new();
    for record in &records {
        let n: usize = record.headers["id"].parse().expect("a number");
        by_key.entry(n % KEYS).or_default().push((n, record));
    }
    assert_eq!(by_key.len(), KEYS);
    for (key, arrivals) in by_key {
        let numbers = Vec::from_iter(arrivals.iter().map(|(n, _)| *n));
        let expected = BTreeSet::from_iter((key..count()).step_by(KEYS));
        assert_eq!(BTreeSet::from_iter(numbers.clone()), expected);
        assert_eq!(numbers.last(), expected.last());
        // A sequence may start over from an earlier event. After a stale event, it would skip some.
        assert!(numbers.windows(2).all(|pair| pair[1] <= pair[0] + KEYS), "{numbers:?}");
        let mut senders =
            Vec::from_iter(arrivals.iter().map(|(_, record)| is_from_outboxd(record)));
        senders.dedup();
        assert_eq!(senders, [false, true, false, true], "the systems take turns");
        let mut first_copies = BTreeMap::new();
        for (n, record) in arrivals {
            assert_eq!(&content(record), first_copies.entry(n).or_insert_with(|| content(record)));
        }
    }
}

#[test]
#[ignore = "tests/long debezium runs it"]
fn both_systems_write_the_same_records_with_each_converter() {
    let switch = Switch::start();
    let migration = &switch.migration;
    let json = block(GUIDE, "JsonConverter");
    let json_converter = "org.apache.kafka.connect.json.JsonConverter";
    let with_schemas = [json, block(GUIDE, "Schemas")].concat();
    execute(&migration.stage.database, migration.trigger());

    let converters = [
        (STRINGS, false, ""),
        (json_converter, false, json),
        (json_converter, true, &with_schemas),
    ];
    for (n, (converter, has_schemas, settings)) in converters.into_iter().enumerate() {
        switch.run_connector(converter, has_schemas);
        migration.configure(settings);
        migration.produce(&format!(
            r#"({n}, 'é7', '{{"a": "😀\n", "b": 1.0}}', null), (1{n}, 'é7', null, null)"#
        ));
        migration.deliver();

        let mut copies = vec![];
        switch.wait("Debezium sends both events", || {
            copies = migration.peer.read(&migration.topic());
            copies.retain(|record| record.headers["id"].ends_with(&n.to_string()));
            copies.len() >= 4
        });
        let [debezium, outboxd] = [false, true].map(|ours| {
            Vec::from_iter(
                copies.iter().filter(|record| is_from_outboxd(record) == ours).map(content),
            )
        });
        assert_eq!(outboxd, debezium, "{settings}");
        switch.stop_connector();
    }
}
