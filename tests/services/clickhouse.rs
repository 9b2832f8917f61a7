//! The plugin `clickhouse` with ClickHouse's own engine. The engine has no HTTP interface here, so
//! the test's receiver replaces it.

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use outboxd_test_support::guests;
use outboxd_test_support::process::Starter;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::tools::tool;
use serde_json::{Value, json};
use tempfile::TempDir;

use outboxd_test_support::stage::Stage;

const TABLE: &str = "\
create table shop.events (
    n Int32, at DateTime64(3, 'UTC'), total Decimal(10, 2), paid Bool, note String, tags Array(String), customer UUID,
    kind Enum8('new' = 1, 'paid' = 2), source IPv4, items UInt8 default 1, share Int32 default intDiv(100, items),
    constraint positive check total >= 0
) engine = MergeTree order by n settings non_replicated_deduplication_window = 1000";

/// Fields as JSON libraries write them, with the value that their column gets.
const VALID_FIELDS: [(&str, &str, &str); 12] = [
    ("at", r#""2026-01-02T03:04:05.123Z""#, "2026-01-02 03:04:05.123"),
    ("at", r#""2026-01-02T03:04:05.123456789+02:00""#, "2026-01-02 01:04:05.123"),
    ("at", r#""2026-01-02 03:04:05""#, "2026-01-02 03:04:05.000"),
    ("at", "1767322245.006", "2026-01-02 02:50:45.006"),
    ("total", "129.90", "129.9"),
    ("total", r#""129.90""#, "129.9"),
    ("paid", "true", "true"),
    ("note", r#""caf\u00e9""#, "café"),
    ("note", r#"{"gift": 7}"#, r#"{"gift": 7}"#),
    ("tags", r#"["new", "gift"]"#, "['new','gift']"),
    (
        "customer",
        r#""0190a5b0-0000-7000-8000-000000000001""#,
        "0190a5b0-0000-7000-8000-000000000001",
    ),
    ("source", r#""10.0.0.7""#, "10.0.0.7"),
];

/// Fields that do not fit their column, with a part of the error.
const INVALID_FIELDS: [(&str, &str, &str); 9] = [
    ("at", r#""tomorrow""#, "CANNOT_PARSE_DATETIME"),
    ("total", r#""much""#, "Cannot"),
    ("total", "-1", "VIOLATED_CONSTRAINT"),
    ("paid", r#""perhaps""#, "CANNOT_PARSE_BOOL"),
    ("customer", r#""Ada""#, "CANNOT_PARSE_UUID"),
    ("kind", r#""old""#, "UNKNOWN_ELEMENT_OF_ENUM"),
    ("source", r#""10.0.0""#, "CANNOT_PARSE_IPV4"),
    ("items", "0", "ILLEGAL_DIVISION"),
    ("totla", "1", "Unknown field"),
];

/// The engine with a table. Ends with the test.
struct ClickHouse {
    child: Child,
    pipes: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
    _folder: TempDir,
    _starter: Starter,
}

impl ClickHouse {
    /// Starts the engine. `async_insert` makes it collect inserts.
    fn start(async_insert: bool) -> Arc<ClickHouse> {
        let folder = TempDir::new().expect("a temporary folder");
        let mut command = Command::new(tool("clickhouse").join("bin/python"));
        command.arg(outboxd_test_support::repository().join("tests/services/clickhouse/engine.py"));
        command.env("TMPDIR", folder.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let starter = Starter::new();
        let mut child = starter.start(command).expect("the engine starts");
        let pipes = child.stdin.take().zip(child.stdout.take().map(BufReader::new)).expect("pipes");
        let engine =
            ClickHouse { child, pipes: Mutex::new(pipes), _folder: folder, _starter: starter };
        for statement in [
            "create database shop",
            TABLE,
            &format!("set async_insert = {}", u8::from(async_insert)),
        ] {
            engine.query("/", statement).expect("a table");
        }
        Arc::new(engine)
    }

    /// Runs a request as its HTTP interface would, and returns the result or the exception.
    fn query(&self, path: &str, body: &str) -> Result<String, String> {
        let mut pipes = lock(&self.pipes);
        writeln!(pipes.0, "{}", json!({ "path": path, "body": body })).expect("the engine reads");
        let mut line = String::new();
        pipes.1.read_line(&mut line).expect("the engine answers");
        let answer: Value = serde_json::from_str(&line).expect("JSON");
        match answer["error"].as_str() {
            Some(error) => Err(error.into()),
            None => Ok(answer["text"].as_str().expect("a text").trim().into()),
        }
    }
}

impl Drop for ClickHouse {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Installs the plugin. Its target stores each row, but responds 502 to the first request for it.
fn stage_for(engine: &Arc<ClickHouse>) -> (Stage, Receiver) {
    let component = guests::example("clickhouse");
    let receiver = Receiver::start();
    let engine = engine.clone();
    let stored = Mutex::new(HashSet::new());
    receiver.answer(move |received| {
        match engine.query(&received.path, &String::from_utf8_lossy(&received.body)) {
            Ok(_) if lock(&stored).insert(received.path.clone()) => Answer::status(502),
            Ok(text) => Answer::status(200).header("x-clickhouse-query-id", "7").body(text),
            Err(exception) => Answer::status(400).body(exception),
        }
    });
    let stage = Stage::sqlite();
    stage.configure("[secrets]\nCLICKHOUSE_KEY = { env = \"CLICKHOUSE_KEY\" }");
    let manifest = include_str!("../../plugins/examples/clickhouse/clickhouse.toml");
    let manifest = manifest.replace("https://clickhouse.example.com:8443", &receiver.url(""));
    stage.install("clickhouse", &component, &manifest);
    (stage, receiver)
}

/// Makes a numbered row for each field.
fn rows(fields: &[(&str, &str, &str)]) -> Vec<String> {
    fields
        .iter()
        .enumerate()
        .map(|(n, (name, value, _))| format!("{{\"n\": {n}, \"{name}\": {value}}}"))
        .collect()
}

fn each_row_is_stored_once_although_its_first_response_is_lost(async_insert: bool) {
    let engine = ClickHouse::start(async_insert);
    let (stage, _receiver) = stage_for(&engine);
    let mut payloads = rows(&VALID_FIELDS);
    // ClickHouse drops a row that equals an earlier one.
    payloads.extend(["{\"n\": 100}", "{\"n\": 100}", "{\"n\": 100}"].map(str::to_owned));
    let ids = stage.publish_lines("events.order", &payloads);
    let _relay = stage.relay_in(&[("CLICKHOUSE_KEY", "secret")]);

    stage.wait_until_delivered(ids.len());

    assert_eq!(
        engine.query("/", "select count() from shop.events where n = 100").as_deref(),
        Ok("3"),
        "one a message"
    );
    for (n, (column, value, expected)) in VALID_FIELDS.iter().enumerate() {
        let stored = engine.query("/", &format!("select {column} from shop.events where n = {n}"));
        assert_eq!(stored.as_deref(), Ok(*expected), "{column} of {value}");
    }
}

#[test]
fn rows_in_common_json_formats_are_stored_once() {
    each_row_is_stored_once_although_its_first_response_is_lost(false);
}

#[test]
fn rows_are_stored_once_with_async_inserts() {
    each_row_is_stored_once_although_its_first_response_is_lost(true);
}

#[test]
fn a_row_that_does_not_fit_its_table_is_dead_with_the_reason() {
    let engine = ClickHouse::start(true);
    let (stage, _receiver) = stage_for(&engine);
    // With this in its profile, a user's wrong rows would be skipped without an error.
    engine
        .query("/", "set input_format_allow_errors_num = 10, input_format_allow_errors_ratio = 1")
        .expect("settings");
    let ids = stage.publish_lines("events.order", &rows(&INVALID_FIELDS));
    let _relay = stage.relay_in(&[("CLICKHOUSE_KEY", "secret")]);

    for (id, (column, value, reason)) in ids.iter().zip(INVALID_FIELDS) {
        let message = stage.wait_until(id, "dead");
        let error = message["last_error"].as_str().expect("an error");
        assert!(
            message["reason"] == "cancelled" && error.contains(reason),
            "{column} of {value}: {message:#}"
        );
    }
    assert_eq!(engine.query("/", "select count() from shop.events").as_deref(), Ok("0"));
}

#[test]
fn a_batch_is_one_insert_and_only_its_invalid_rows_are_dead_lettered() {
    let engine = ClickHouse::start(false);
    let (stage, receiver) = stage_for(&engine);
    let asked = engine.clone();
    receiver.answer(move |received| {
        match asked.query(&received.path, &String::from_utf8_lossy(&received.body)) {
            Ok(_) => Answer::status(200).header("x-clickhouse-query-id", "7"),
            Err(exception) => Answer::status(400).body(exception),
        }
    });
    let file = stage.plugins().join("clickhouse.toml");
    let manifest = std::fs::read_to_string(&file).expect("the manifest");
    std::fs::write(file, manifest + "[batch]\ncount = 4\nwait = \"10s\"\n").expect("written");
    let publish =
        |payloads: [&str; 4]| stage.publish_lines("events.order", &payloads.map(String::from));
    publish([r#"{"n": 1}"#, r#"[{"n": 2}, {"n": 3}]"#, r#"{"n": 4, "note": "é]"}"#, r#"{"n": 5}"#]);
    let _relay = stage.relay_in(&[("CLICKHOUSE_KEY", "secret")]);
    stage.wait_until_delivered(4);
    assert_eq!(receiver.count(), 1);

    let ids = publish([r#"{"n": 6}"#, r#"{"n": 7, "total": -1}"#, "[]", r#"{"n": 8}"#]);

    stage.wait_until_delivered(6);
    for (id, reason) in [(&ids[1], "VIOLATED_CONSTRAINT"), (&ids[2], "the payload is not a row")] {
        assert!(stage.wait_until(id, "dead")["last_error"].to_string().contains(reason));
    }
    let stored = engine.query("/", "select arraySort(groupArray(n)) from shop.events");
    assert_eq!(stored.as_deref(), Ok("[1,2,3,4,5,6,8]"));

    let partitions =
        "Code: 252. DB::Exception: Too many partitions for single INSERT block (more than 100)";
    for too_large in [Answer::status(413), Answer::status(500).body(partitions)] {
        receiver.script([too_large]);
        for id in publish([r#"{"n": 9}"#; 4]) {
            assert_eq!(stage.wait_until(&id, "delivered")["attempts"], 1);
        }
    }
}
