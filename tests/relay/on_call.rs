//! The commands of an on-call engineer: finding failed messages, grouping them, testing a fix and
//! redriving.

use std::io::Write as _;
use std::process::{Command, Stdio};

use outboxd_test_support::guests;
use outboxd_test_support::incidents::{set_up_moved_target, write_fixed_plugin, write_hook};
use outboxd_test_support::receiver::{Answer, Receiver};
use serde_json::{Value, json};

use crate::on_every_database;
use outboxd_test_support::stage::Stage;

const LOOPBACK: &str = "[grants]\nhosts = [\"http://127.0.0.1:*\"]\n";

on_every_database! {
    a_failed_order_is_found_grouped_by_cause_dry_run_and_redriven,
}

fn json_of(stage: &Stage, args: &[&str]) -> Value {
    let finished = stage.outboxd(&[args, &["--json"]].concat());
    serde_json::from_str(&finished.stdout)
        .unwrap_or_else(|error| panic!("{args:?}: {error}: {}", finished.stderr))
}

fn a_failed_order_is_found_grouped_by_cause_dry_run_and_redriven(stage: Stage) {
    let target = Receiver::start();
    let ids = set_up_moved_target(&stage, &target);
    let candidate = write_fixed_plugin(&stage, &target);
    let cause = format!("410 from {}", target.address());

    let found = json_of(
        &stage,
        &["ls", "--text", "no-1042", "--since", "1h", "--topic", "mail", "--topic", "orders"],
    );
    assert_eq!((&found[0]["id"], found.get(1)), (&json!(ids[1]), None));
    let story = stage.outboxd(&["messages", "show", &ids[1][28..]]).ok();
    assert!(
        story.contains("/old?token=***") && story.contains("cancelled by its plugin"),
        "{story}"
    );
    let group = &json_of(&stage, &["failures"])["groups"][0];
    assert_eq!(json!([group["cause"], group["dead"], group["attempts"]]), json!([cause, 3, 3]));

    let old = stage.outboxd(&["plugin", "try", "plugins/hook.toml", "--dead", "--topic", "orders"]);
    assert!(
        old.stdout.contains("410 Gone (recorded)") && old.stdout.contains("0 of 3"),
        "{}",
        old.stdout
    );
    old.fails(1);
    assert!(
        stage
            .outboxd(&["plugin", "try", &candidate])
            .ok()
            .contains("3 of 3 messages would be delivered")
    );
    assert!(
        stage
            .outboxd(&["retry", "--cause", &cause, "--dry-run"])
            .ok()
            .starts_with("would redrive 3 dead letters")
    );
    assert_eq!((target.count(), &json_of(&stage, &["status"])[0]["dead"]), (3, &json!(3)));

    std::fs::rename(candidate, stage.plugins().join("hook.toml")).expect("the candidate goes live");
    let redrive = stage
        .command(&["redrive", "--cause", &cause, "--rate", "1/h"])
        .env("SUDO_USER", "ada")
        .output();
    assert!(redrive.expect("outboxd starts").status.success());
    stage.outboxd(&["run", "--once"]).ok();
    assert_eq!(stage.outboxd(&["redrive", "--stop"]).ok(), "stopped: 2 messages dead again\n");
    let history = &stage.show(target.received()[3].id())["history"];
    assert_eq!(
        (history[1]["result"].as_str(), history[1].get("request")),
        (Some("delivered"), None)
    );
    let change = &json_of(&stage, &["changes"])[1];
    assert_eq!(
        json!([change["action"], change["what"], change["changed"]]),
        json!(["redrive", format!("cause {cause:?}"), 3])
    );
    assert!(change["who"].as_str().is_some_and(|who| who.starts_with("ada")), "{change}");
    assert!(
        stage
            .outboxd(&["purge", "--older-than", "0s", "--dry-run"])
            .ok()
            .starts_with("would delete 1 delivered message;")
    );
}

#[test]
fn a_dry_run_continues_from_the_checkpoint_and_writes_nothing() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.script([Answer::status(200), Answer::status(500)]);
    stage.install(
        "verbs",
        &guests::guest("verbs"),
        &format!("{LOOPBACK}publish = [\"next\"]\n[retry]\nmax_attempts = 1"),
    );
    let payload = json!({ "do": "steps", "url": target.url("") }).to_string();
    let halfway = stage.publish("verbs", &payload);
    stage.outboxd(&["run", "--once"]).ok();
    let fresh = stage.publish("verbs", &payload);
    let before = json_of(&stage, &["ls"]);
    let trial =
        |more: &[&str]| json_of(&stage, &[&["plugin", "try", "plugins/verbs.wasm"], more].concat());

    let assumed = trial(&["--answer", "204"]);
    let unasked = stage
        .outboxd(&["plugin", "try", "plugins/verbs.wasm", &halfway, &fresh, "--live"])
        .fails(2);
    assert!(unasked.contains("add --yes") && target.count() == 2, "{unasked}");
    let live = trial(&[&halfway, &fresh, "--live", "--yes"]);

    assert_eq!(
        assumed[0]["requests"],
        json!([format!("POST {} -> 204 No Content (assumed)", target.url("/2"))])
    );
    assert_eq!(json!([live[1]["result"], live[1]["published"]]), json!(["delivered", ["next"]]));
    let requests = target.received();
    assert_eq!(
        requests.iter().map(|request| &request.path).collect::<Vec<_>>(),
        ["/1", "/2", "/2", "/1", "/2"]
    );
    assert_eq!(requests[1].header("idempotency-key"), requests[2].header("idempotency-key"));
    assert_eq!(json_of(&stage, &["ls"]), before);
    let has_checkpoint =
        |id: &str| stage.outboxd(&["messages", "record", id]).ok().contains("charged");
    assert!(has_checkpoint(&halfway) && !has_checkpoint(&fresh));
}

#[test]
fn a_recorded_test_case_redacts_personal_data_and_fails_until_the_plugin_is_fixed() {
    let stage = Stage::sqlite();
    let payload = json!({ "total": 12, "buyer": [{ "fullName": "Ann Canary", "pin": 4711, "to": "canary@a.example" }], "note": "for Ann Canary" });
    let publish = [
        "publish",
        "orders",
        "--key",
        "canary@a.example",
        "--header",
        "Authorization=canary",
        "--payload",
    ];
    let id = stage.outboxd(&[&publish[..], &[&payload.to_string()]].concat()).ok();
    let record = |field| {
        stage.outboxd(&[
            "messages",
            "record",
            id.trim(),
            "--redact",
            "--strike",
            field,
            "-o",
            "plugins/hook.tests/a.json",
        ])
    };
    assert!(record("pni").fails(1).contains("no field or header \"pni\""));

    record("pin").ok();

    let text = std::fs::read_to_string(stage.plugins().join("hook.tests/a.json"))
        .expect("the golden message");
    assert!(!text.to_lowercase().contains("canary"), "{text}");
    assert_eq!(
        serde_json::from_str::<Value>(&text).expect("JSON")["message"]["payload"],
        json!({ "total": 12, "buyer": [{ "fullName": "redacted", "pin": 0, "to": "redacted@example.com" }], "note": "for redacted" })
    );
    assert!(record("pin").fails(1).contains("exists"));
    let target = Receiver::start();
    stage
        .outboxd(&["plugin", "test", &write_hook(&stage, "", &target.url("/{header.tenant}"))])
        .fails(1);
    stage.outboxd(&["plugin", "test", &write_hook(&stage, "", &target.url("/{key}"))]).ok();
}

/// Runs a command on a terminal of 80 columns, where the user types `typed`.
fn at_a_terminal(stage: &Stage, args: &str, typed: &str) -> String {
    outboxd_test_support::tools::linux_only();
    let line = format!("stty cols 80; '{}' {args}", env!("CARGO_BIN_EXE_outboxd"));
    let mut script = Command::new(outboxd_test_support::tools::program("script", "bsdutils"));
    script.args(["--quiet", "--command", &line, "/dev/null"]).current_dir(stage.path());
    let mut child = script
        .env("SHELL", "/bin/sh")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("script runs");
    child.stdin.as_mut().expect("a pipe").write_all(typed.as_bytes()).expect("typed");
    String::from_utf8_lossy(&child.wait_with_output().expect("it ends").stdout).into_owned()
}

#[test]
#[ignore = "needs the program script"]
fn only_a_terminal_gets_a_confirmation_prompt_and_tables_that_fit_its_width() {
    let stage = Stage::sqlite();
    let ids = stage.publish_lines(&"orders".repeat(9), &vec!["{}".into(); 30]);

    let refused = at_a_terminal(&stage, "messages discard --all", "\n");
    let agreed = at_a_terminal(&stage, "messages discard --all", "y\n");
    let table = at_a_terminal(&stage, "ls", "");

    assert!(
        refused.contains("Discard 30 messages (all topics)? [y/N]")
            && refused.contains("nothing was changed"),
        "{refused}"
    );
    assert!(agreed.contains("discarded: 30"), "{agreed}");
    assert!(
        table.contains(&ids[0][28..]) && table.lines().all(|line| line.chars().count() <= 80),
        "{table}"
    );
    assert!(
        stage
            .outboxd(&["redrive", "--reason", "discarded"])
            .ok()
            .starts_with("30 dead letters will be retried")
    );
    let listed = stage.outboxd(&["ls", "-n", "2"]);
    assert_eq!(
        listed.stderr,
        format!("outboxd: shown: 2 of 30 messages; continue with --after {}\n", ids[28])
    );
    assert!(listed.stdout.contains(&ids[29]));
    assert!(
        stage
            .outboxd(&["messages", "discard", &ids[15][..8]])
            .fails(1)
            .contains("fits several messages")
    );
}

#[test]
fn every_line_of_a_json_log_is_json() {
    let stage = Stage::sqlite();
    stage.install_verbs("");
    let id = stage.publish("verbs", r#"{"do": "cancel"}"#);

    let log = stage
        .command(&["run", "--once"])
        .env("OUTBOXD_LOG_FORMAT", "json")
        .output()
        .expect("outboxd starts")
        .stderr;

    let lines: Vec<Value> = String::from_utf8_lossy(&log)
        .lines()
        .map(|line| serde_json::from_str(line).expect(line))
        .collect();
    assert!(lines.iter().all(|line| line["timestamp"].is_string() && line["level"].is_string()));
    assert!(lines.iter().any(|line| line["message.id"] == id), "{lines:?}");
    assert_eq!(lines[lines.len() - 1]["message"], "outboxd: 1 dead");
}
