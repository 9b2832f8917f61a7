//! What outboxd keeps about a delivery, and how an operator finds, compares, repairs and erases it.

mod attempts;
mod compare;
mod erasure;
mod events;
mod recipients;
mod repair;
mod retention;
mod search;
mod secrets;

use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::stage::Stage;
use serde_json::Value;

const LOOPBACK: &str = "grants.hosts = ['http://127.0.0.1:*']\n";
const FULL: &str = "record = 'full'\n";
const WEBHOOK: &str = "component = 'builtin:webhook'\n";

fn write(stage: &Stage, file: &str, text: &str) {
    std::fs::write(stage.path().join(file), text).unwrap();
}

/// Writes `PATH.toml` for a plugin whose setting `url` is the target.
fn manifest(stage: &Stage, path: &str, target: &Receiver, more: &str) {
    write(
        stage,
        &format!("{path}.toml"),
        &format!("{LOOPBACK}settings.url = '{}'\n{more}", target.url("/in")),
    );
}

/// Writes `PATH.js`. Its statements can use the SDK as `o`, and `url`, `message` and `data`.
fn handler(stage: &Stage, path: &str, statements: &str) {
    let start = "import * as o from 'outboxd';\nexport async function handle(message) {";
    write(
        stage,
        &format!("{path}.js"),
        &format!(
            "{start} const url = o.setting('url'), data = o.jsonOf(message);\n{statements} }}"
        ),
    );
}

/// Runs a command whose arguments contain no spaces.
fn run(stage: &Stage, command: &str) -> String {
    stage.outboxd(&Vec::from_iter(command.split(' '))).ok().trim().into()
}

fn list(stage: &Stage, filter: &[&str]) -> Vec<Value> {
    serde_json::from_str(&stage.outboxd(&[&["ls", "--json"], filter].concat()).ok()).unwrap()
}

/// The exchanges of a message's last attempt.
fn exchanges(stage: &Stage, id: &str) -> Value {
    stage.show(id)["records"].as_array().unwrap().last().unwrap()["exchanges"].clone()
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}
