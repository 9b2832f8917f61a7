//! The outboxes that releases wrote open whole, and deliver whole. `tests/stored_data` has their
//! dumps, and the scenario that gives each message its name.
//!
//! The dumps keep their times, so nothing here may depend on how old they are.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::{TestPostgres, block_on};
use outboxd_test_support::receiver::{Received, Receiver};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::{guests, repository, sql, wait_for};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Connection as _, MySqlConnection, PgConnection, SqliteConnection};

/// Makes a test of each dump. The number is the schema of the release that wrote its rows.
macro_rules! dumps {
    ($database:ident, $(#[$needs:meta])? $dump:ident: $schema:literal) => {
        #[test]
        $(#[$needs])?
        fn $dump() {
            super::opens_and_delivers_whole(stringify!($database), stringify!($dump), $schema);
        }
    };
    ($database:ident, $($(#[$needs:meta])? $dump:ident: $schema:literal,)*) => {
        mod $database {
            $(dumps!($database, $(#[$needs])? $dump: $schema);)*
        }
    };
}

dumps! { sqlite,
    schema_4: 4,
    schema_4_migrated_to_8: 4,
    schema_5: 5,
    schema_7: 7,
    schema_8: 8,
    schema_9: 9,
}
dumps! { postgres,
    #[ignore = "needs PostgreSQL"] schema_4: 4,
    #[ignore = "needs PostgreSQL"] schema_4_migrated_to_8: 4,
    #[ignore = "needs PostgreSQL"] schema_5: 5,
    #[ignore = "needs PostgreSQL"] schema_7: 7,
    #[ignore = "needs PostgreSQL"] schema_8: 8,
    #[ignore = "needs PostgreSQL"] schema_9: 9,
}
dumps! { mysql,
    #[ignore = "needs MariaDB"] schema_5: 5,
    #[ignore = "needs MariaDB"] schema_5_migrated_to_8: 5,
    #[ignore = "needs MariaDB"] schema_7: 7,
    #[ignore = "needs MariaDB"] schema_8: 8,
    #[ignore = "needs MariaDB"] schema_9: 9,
}

/// The first schema that has the messages, the path that receives them, and their names.
type Deliveries = [(u32, &'static str, &'static str)];

/// What a relay delivers by itself.
const WAITING: &Deliveries = &[
    (4, "/orders", "waiting retrying in-flight"),
    (4, "/ledger", "waiting-1 waiting-2 waiting-3 retrying-1 retrying-2 in-flight-1 in-flight-2"),
    (4, "/quotas", "throttled-1 throttled-2"),
    (5, "/crm", "copy-waiting copy-retrying copy-in-flight"),
    (5, "/lake", "copy-waiting copy-ordered-1 copy-ordered-2"),
    // The first step was saved, and the second publishes a follow-up.
    (5, "/steps/2", "checkpoint"),
    (5, "/orders", "checkpoint"),
    (7, "/orders", "binary replacement"),
    (7, "/acme", "webhook-waiting webhook-retrying"),
    (7, "/initech", "webhook-in-flight"),
    (9, "/ledger", "run-5 run-6 run-7 run-8 run-9"),
];

/// What waits for an operator. Cancelled, replaced, discarded, filtered and expired messages are in
/// neither list.
const STOPPED: &Deliveries = &[
    (4, "/orders", "dead delayed paused"),
    (4, "/ledger", "blocked-1 blocked-2 blocked-3 blocked-4"),
    (5, "/crm", "copy-dead"),
    (7, "/orders", "new-version"),
    (7, "/globex", "webhook-disabled"),
    (8, "/payments", "recorded in-doubt"),
];

/// Stands for the receiver's address in the manifests and the dumps.
const ORIGIN: &str = "receiver.invalid";
const NEW_VERSION: &str = r#"{"name": "new-version"}"#;
/// The signing secret of each endpoint's path, which the dumps have only in sealed form since 9.
const SECRETS: [(&str, &str); 3] = [
    ("/acme", "whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAy"),
    ("/globex", "whsec_Z2xvYmV4LWV4YW1wbGUtc2VjcmV0LTAx"),
    ("/initech", "whsec_aW5pdGVjaC1leGFtcGxlLXNlY3JldC0x"),
];
const ENDPOINT_KEY: &str = "YW4tZXhhbXBsZS1rZXktZm9yLXN0b3JlZC1kYXRhLTk=";

const MESSAGE_COLUMNS: &str = "id topic key payload headers dedup_key state attempts lapses reason \
    last_error history created_at available_at expires_at delivered_at dead_at";
/// The end of a grace period is left out, since it is shown only until it has passed.
const ENDPOINT_COLUMNS: &str = "id tenant url topics state disabled_reason last_error revision \
    created_at updated_at disabled_at failing_since";
const CHANGE_COLUMNS: &str = "id who via action what changed";

/// The values of a row that aren't null, as strings. A time is in milliseconds since the epoch.
type Row = BTreeMap<&'static str, String>;

fn opens_and_delivers_whole(database: &str, dump: &str, schema: u32) {
    let outbox = Outbox::restore(database, dump, schema);

    let said = outbox.stage.outboxd(&["migrate"]).ok();

    // Before schema 7, PostgreSQL lacks an index that is built as a repair.
    assert!(schema < 7 || !said.contains("repaired"), "an intact outbox was repaired: {said}");
    outbox.assert_doctor_finds_no_fault();
    outbox.assert_messages_read_back();
    outbox.assert_other_tables_read_back();
    outbox.publish_beside_stored_messages();
    if schema >= 7 {
        outbox.assert_the_missed_tick_is_published();
    }
    let _relay = outbox.stage.relay();
    outbox.assert_delivers(&[WAITING]);
    outbox.release_stopped_messages();
    outbox.assert_every_message_ends();
    outbox.assert_delivers(&[WAITING, STOPPED]);
    outbox.assert_requests_are_unchanged();
    outbox.assert_keys_are_in_order();
}

/// A restored dump, and its rows from before the migration.
struct Outbox {
    stage: Stage,
    receiver: Receiver,
    schema: u32,
    dump: String,
    messages: Vec<Row>,
    changes: Vec<Row>,
    endpoints: Vec<Row>,
}

impl Outbox {
    fn restore(database: &str, dump: &str, schema: u32) -> Outbox {
        let receiver = Receiver::start();
        let read = |path: PathBuf| {
            fs::read_to_string(path).unwrap().replace(ORIGIN, &receiver.address().to_string())
        };
        let folder = repository().join("tests/stored_data");
        let dump = read(folder.join(format!("dumps/{database}-{}.sql", dump.replace('_', "-"))));
        let mut stage = Stage::sqlite();
        stage.database = match database {
            "postgres" => TestPostgres::shared().database(),
            "mysql" => TestMySql::shared().database(),
            _ => {
                let file = stage.path().join("restored.db");
                fs::write(&file, "").unwrap();
                format!("sqlite:{}", file.display())
            }
        };
        sql::execute(&stage.database, &dump);

        stage.configure("[retention]\ndelivered = 'never'\n[limits.bank]\nconcurrency = 4");
        if schema >= 8 {
            stage.replace_setting("[relay]", "environment = 'production'\n[relay]");
        }
        if schema >= 9 {
            fs::write(stage.path().join("endpoints.key"), ENDPOINT_KEY).unwrap();
            stage.endpoint_keys(&["endpoints.key"]);
        }
        for since in 4..=schema {
            let manifests = fs::read_dir(folder.join(format!("plugins/since-{since}")));
            for manifest in manifests.into_iter().flatten().map(Result::unwrap) {
                fs::write(stage.plugins().join(manifest.file_name()), read(manifest.path()))
                    .unwrap();
            }
        }
        if schema >= 5 {
            fs::copy(guests::guest("verbs"), stage.plugins().join("verbs.wasm")).unwrap();
        }

        let rows_since = |first_schema, table, columns| {
            if schema < first_schema {
                return Vec::new();
            }
            let rows = rows(&stage.database, table, columns);
            assert!(!rows.is_empty(), "the dump has no rows in {table}");
            rows
        };
        let messages = if database == "mysql" { "outbox_readable" } else { "outbox" };
        Outbox {
            messages: rows_since(4, messages, MESSAGE_COLUMNS),
            changes: rows_since(5, "outbox_interventions", CHANGE_COLUMNS),
            endpoints: rows_since(7, "outbox_endpoints", ENDPOINT_COLUMNS),
            stage,
            receiver,
            schema,
            dump,
        }
    }

    fn assert_doctor_finds_no_fault(&self) {
        let output = self.stage.outboxd(&["doctor", "--json"]);
        let findings: Vec<Value> = serde_json::from_str(&output.stdout).expect(&output.stderr);
        let schema = findings.iter().find(|finding| finding["check"] == "schema");
        assert_eq!(schema.expect("a check of the schema")["verdict"], "ok", "{findings:#?}");
        for finding in &findings {
            match finding["check"].as_str().unwrap() {
                // The tests' servers don't wait for their disks, and the messages are late.
                "durability" | "messages" => {}
                "columns" | "indexes" | "sequence" => {
                    assert_eq!(finding["verdict"], "ok", "{finding}")
                }
                _ => assert_ne!(finding["verdict"], "fail", "{finding}"),
            }
        }
    }

    fn assert_messages_read_back(&self) {
        for row in &self.messages {
            let shown = self.stage.show(&row["id"]);
            let is_binary = row["headers"].contains("outboxd-content-type");
            if is_binary {
                assert_eq!(shown["payload_base64"], STANDARD.encode(binary_payload()));
                assert_eq!(shown["content_type"], "application/x-protobuf");
            }
            let columns = MESSAGE_COLUMNS.split(' ').filter(|&column| match column {
                "history" => false,
                "payload" | "headers" => !is_binary,
                _ => true,
            });
            assert_shows(&shown, row, columns);

            let history: Vec<Value> = serde_json::from_str(&row["history"]).unwrap();
            let shown_history = shown["history"].as_array().unwrap();
            assert_eq!(shown_history.len(), history.len(), "{shown:#}");
            for (stored, shown) in history.iter().zip(shown_history) {
                let fields =
                    "attempt at_ms took_ms result reason error digest http_status response";
                for field in fields.split(' ') {
                    assert_eq!(shown[field], stored[field], "{field} of {stored}");
                }
            }
        }
        if self.schema >= 8 {
            let shown = self.stage.show(&self.original("recorded")["id"]).to_string();
            assert!(shown.contains("webhook-timestamp"), "the full record is missing: {shown}");
        }
    }

    fn assert_other_tables_read_back(&self) {
        let changes = self.json(&["changes"]);
        for row in &self.changes {
            assert_shows(find(&changes, "id", &row["id"]), row, CHANGE_COLUMNS.split(' '));
        }
        for row in &self.endpoints {
            let endpoints = self.json(&["endpoints", "list", "--tenant", &row["tenant"]]);
            assert_shows(find(&endpoints, "id", &row["id"]), row, ENDPOINT_COLUMNS.split(' '));
        }
        let keys = self.json(&["keys"]);
        let blocked = find(&keys, "key", "Zoë");
        assert_eq!(blocked["state"], "blocked");
        assert_eq!(blocked["head"], self.original("blocked-1")["id"]);
        assert_eq!(find(&self.json(&["stats"]), "topic", "reports")["paused"], true);
        if self.schema >= 8 {
            let stamp = self.stage.outboxd(&["environment", "show"]).ok();
            assert!(stamp.contains("production"), "{stamp}");
        }
        if self.schema >= 9 {
            let endpoint = &self.json(&["endpoints", "list", "--tenant", "initech"])[0];
            assert_eq!(
                endpoint["config"]["filter"],
                json!({ "payload.name": "webhook-in-flight" })
            );
            assert_eq!(endpoint["config"]["format"], "payload");
        }
    }

    /// A stored dedup key still refuses a duplicate, and a stored replace key still names the
    /// version to cancel.
    fn publish_beside_stored_messages(&self) {
        let duplicate = ["publish", "orders", "--payload", "{}", "--dedup-key", "order-1"];
        assert_eq!(self.stage.outboxd(&duplicate).ok().trim(), self.original("delivered")["id"]);
        if self.schema >= 7 {
            let values = format!("'reports', 'report-1', '{NEW_VERSION}'");
            let replace = match self.stage.database.split(':').next() {
                Some("sqlite") => {
                    format!(
                        "insert into outbox_replace (topic, replace_key, payload) values ({values})"
                    )
                }
                Some("mysql") => {
                    format!("call outbox_replace({values}, null, null, null, null, null)")
                }
                _ => format!("select outbox_replace({values})"),
            };
            let mut session = sql::Session::open(&self.stage.database).unwrap();
            for statement in ["begin", &replace, "commit"] {
                session.execute(statement).unwrap();
            }
        }
    }

    /// A schedule that had lost its row would wait for its next tick.
    fn assert_the_missed_tick_is_published(&self) {
        self.stage.outboxd(&["run", "--once"]).ok();
        let ticks =
            sql::number(&self.stage.database, "select count(*) from outbox where topic = 'ticks'");
        let stored = self.messages.iter().filter(|row| row["topic"] == "ticks").count();
        assert!(ticks as usize > stored);
    }

    fn release_stopped_messages(&self) {
        let run = |args: &[&str]| self.stage.outboxd(args).ok();
        run(&["resume", "reports"]);
        run(&["messages", "retry-now", &self.original("delayed")["id"]]);
        for endpoint in self.endpoints.iter().filter(|row| row["state"] == "disabled") {
            run(&["endpoints", "enable", &endpoint["id"]]);
        }
        run(&["redrive", "--all", "--yes"]);
        if self.schema >= 8 {
            let in_doubt = &self.original("in-doubt")["id"];
            assert_eq!(self.stage.show(in_doubt)["state"], "dead");
            run(&["redrive", "--in-doubt", "--yes"]);
        }
    }

    fn assert_every_message_ends(&self) {
        let unfinished = "select count(*) from outbox where state not in ('delivered', 'dead')";
        let has_ended = wait_for(PATIENCE, || sql::number(&self.stage.database, unfinished) == 0);
        assert!(has_ended, "{}", self.stage.outboxd(&["stats"]).ok());
    }

    /// Waits for these messages, and checks that each has arrived once, and no other.
    fn assert_delivers(&self, lists: &[&Deliveries]) {
        let mut expected = Vec::new();
        for (_, path, names) in lists.concat().into_iter().filter(|row| row.0 <= self.schema) {
            expected.extend(names.split(' ').map(|name| format!("{path} {name}")));
        }
        let in_flight = "select count(*) from outbox where state = 'processing'";
        wait_for(PATIENCE, || {
            self.requests().len() >= expected.len()
                && sql::number(&self.stage.database, in_flight) == 0
        });
        let describe = |request: &Received| format!("{} {}", request.path, name(request));
        let mut arrived: Vec<_> = self.requests().iter().map(describe).collect();
        arrived.sort();
        expected.sort();
        assert_eq!(arrived, expected, "{}", self.stage.outboxd(&["messages", "list"]).ok());
    }

    fn assert_requests_are_unchanged(&self) {
        for request in self.requests() {
            let name = name(&request);
            let path = request.path.as_str();
            match name.as_str() {
                "binary" => assert_eq!(request.body, binary_payload()),
                "new-version" => assert_eq!(request.body, NEW_VERSION),
                _ => assert_eq!(request.body, self.original(&name)["payload"]),
            }
            // The dump begins with the idempotency keys that the release had sent.
            let prefix = format!("-- sent {path} {name} ");
            if let Some(sent) = self.dump.lines().find_map(|line| line.strip_prefix(&prefix)) {
                assert_eq!(request.header("idempotency-key"), Some(sent), "{path} {name}");
            }
            let is_original = matches!(path, "/orders" | "/ledger" | "/quotas" | "/payments")
                && !matches!(name.as_str(), "binary" | "new-version" | "checkpoint");
            let endpoint = SECRETS.iter().find(|(endpoint_path, _)| *endpoint_path == path);
            if is_original || endpoint.is_some() {
                assert_eq!(request.id(), self.original(&name)["id"], "{path} {name}");
            }
            if let Some((_, secret)) = endpoint {
                assert_eq!(request.verify(secret), Ok(()), "{path} {name}");
                assert_eq!(request.header("x-plan"), (path == "/acme").then_some("gold"));
            }
        }
    }

    /// The names of a key's messages differ only in their last digit.
    fn assert_keys_are_in_order(&self) {
        let mut latest = BTreeMap::new();
        for request in self.requests() {
            let name = name(&request);
            if request.path == "/ledger" || name.starts_with("copy-ordered") {
                let (key, position) = name.rsplit_once('-').unwrap();
                let previous = latest.insert(key.to_owned(), position.to_owned());
                assert!(previous.as_deref() < Some(position), "{name} arrived after {previous:?}");
            }
        }
    }

    /// Leaves out the ticks, of which there is one each minute.
    fn requests(&self) -> Vec<Received> {
        let mut requests = self.receiver.received();
        requests.retain(|request| request.path != "/ticks");
        requests
    }

    /// Returns the stored message of this name, and none of its copies.
    fn original(&self, name: &str) -> &Row {
        let field = format!(r#""name": "{name}""#);
        let is_named = |row: &&Row| row["payload"].contains(&field) && !row["topic"].contains('/');
        self.messages.iter().find(is_named).unwrap_or_else(|| panic!("{name} is not stored"))
    }

    fn json(&self, args: &[&str]) -> Value {
        serde_json::from_str(&self.stage.outboxd(&[args, &["--json"]].concat()).ok()).unwrap()
    }
}

fn binary_payload() -> Vec<u8> {
    (0..=255).collect()
}

fn name(request: &Received) -> String {
    match request.header("content-type") {
        Some("application/x-protobuf") => "binary".into(),
        _ => request.json()["name"].as_str().unwrap_or("unnamed").into(),
    }
}

fn find<'a>(list: &'a Value, field: &str, value: &str) -> &'a Value {
    let found = list.as_array().into_iter().flatten().find(|item| item[field] == value);
    found.unwrap_or_else(|| panic!("no {field} is {value:?}: {list:#}"))
}

fn is_time(column: &str) -> bool {
    column.ends_with("_at") || column.ends_with("_since")
}

/// Checks that a command's JSON has the stored value of each column.
fn assert_shows<'a>(shown: &Value, row: &Row, columns: impl Iterator<Item = &'a str>) {
    for column in columns {
        let field = if is_time(column) { format!("{column}_ms") } else { column.to_owned() };
        let is_equal = match (&shown[&field], row.get(column)) {
            (shown, None) => shown.is_null(),
            (Value::String(shown), Some(stored)) => shown == stored,
            // The servers store microseconds, which may be rounded either way.
            (Value::Number(shown), Some(stored)) if is_time(column) => {
                shown.as_i64().unwrap().abs_diff(stored.parse().unwrap()) <= 1
            }
            (shown, Some(stored)) => {
                serde_json::from_str::<Value>(stored).is_ok_and(|stored| stored == *shown)
            }
        };
        assert!(is_equal, "{column} is stored as {:?}, but shown in {shown:#}", row.get(column));
    }
}

/// Reads a table without the binary. The names in `columns` are separated by spaces.
fn rows(database: &str, table: &str, columns: &'static str) -> Vec<Row> {
    let columns: Vec<_> = columns.split(' ').collect();
    let dialect = database.split(':').next().unwrap();
    let as_string = |column: &&str| match (dialect, is_time(column)) {
        ("mysql", true) => {
            format!("concat(timestampdiff(microsecond, '1970-01-01', {column}) div 1000)")
        }
        ("mysql", false) => format!("cast(`{column}` as binary)"),
        ("postgres", true) => format!("(extract(epoch from {column}) * 1000)::bigint::text"),
        ("postgres", false) if *column == "topics" => "to_json(topics)::text".into(),
        _ => format!("cast({column} as text)"),
    };
    let selected: Vec<_> = columns.iter().map(as_string).collect();
    let query = AssertSqlSafe(format!("select {} from {table}", selected.join(", ")));
    macro_rules! fetch {
        ($connection:ty) => {
            block_on(async {
                let mut connection = <$connection>::connect(database).await.unwrap();
                let rows = sqlx::query(query).fetch_all(&mut connection).await.unwrap();
                let to_row = |row| {
                    let value = |(index, &column): (usize, &&'static str)| {
                        let bytes: Option<Vec<u8>> = sqlx::Row::get_unchecked(&row, index);
                        Some((column, String::from_utf8(bytes?).unwrap()))
                    };
                    columns.iter().enumerate().filter_map(value).collect()
                };
                rows.into_iter().map(to_row).collect()
            })
        };
    }
    match dialect {
        "sqlite" => fetch!(SqliteConnection),
        "mysql" => fetch!(MySqlConnection),
        _ => fetch!(PgConnection),
    }
}
