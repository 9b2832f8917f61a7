//! A wrong configuration, file, payload or component gets one clear line, and no message is lost.

use outboxd_test_support::process::SIGTERM;
use outboxd_test_support::{guests, wait_for};
use serde_json::Value;

use crate::on_every_database;
use outboxd_test_support::stage::{PATIENCE, Stage};

on_every_database! {
    a_nul_is_refused_at_publish_naming_the_field,
}

#[test]
fn a_message_without_a_plugin_waits_as_unrouted_and_uses_no_attempt() {
    let stage = Stage::any();
    let id = stage.publish("nobody.listens", "{}");

    stage.outboxd(&["run", "--once"]).ok();

    let message = stage.show(&id);
    assert_eq!(
        (&message["state"], &message["attempts"]),
        (&"pending".into(), &0.into()),
        "{message:#}"
    );
    let stats: Value =
        serde_json::from_str(&stage.outboxd(&["stats", "--json"]).ok()).expect("JSON");
    assert_eq!(stats[0]["unrouted"], true, "{stats:#}");
    assert!(stage.outboxd(&["stats"]).ok().contains("unrouted"));
}

#[test]
fn publish_rejects_a_payload_that_is_not_json() {
    let stage = Stage::any();
    let complaint = stage.outboxd(&["publish", "orders", "--payload", "{broken"]).fails(1);

    assert!(complaint.contains("payload") && complaint.contains("JSON"), "{complaint}");
    assert_eq!(stage.outboxd(&["messages", "list"]).ok(), "no messages\n");
}

fn a_nul_is_refused_at_publish_naming_the_field(stage: Stage) {
    use outboxd_client::NewMessage;
    let url = stage.database.clone();
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let plain = || NewMessage::from_json("orders", "{}");
    for (field, message) in [
        ("topic", NewMessage::from_json("or\0ders", "{}")),
        ("key", plain().key("a\0b")),
        ("header", plain().header("x\0", "y")),
        ("header", plain().header("x", "y\0")),
    ] {
        let refused = runtime.block_on(outboxd_test_support::sql::publish(
            &url,
            "outbox",
            1 << 20,
            vec![message],
        ));

        let complaint = refused.expect_err("a NUL").to_string();
        assert!(complaint.contains(field) && complaint.contains("NUL"), "{complaint}");
    }
}

#[test]
fn an_oversize_payload_is_refused_at_publish() {
    let stage = Stage::any();
    let file = stage.path().join("large.json");
    std::fs::write(&file, format!("\"{}\"", "x".repeat(1 << 20))).expect("written");

    let complaint =
        stage.outboxd(&["publish", "orders", "--file", &file.display().to_string()]).fails(1);

    assert!(complaint.contains("1048578 bytes") && complaint.contains("1048576"), "{complaint}");
}

#[test]
fn publish_strips_a_byte_order_mark_from_the_payload() {
    let stage = Stage::sqlite();
    std::fs::write(stage.path().join("marked.json"), "\u{feff}[1]").expect("written");

    let from_file = stage.outboxd(&["publish", "orders", "--file", "marked.json"]).ok();
    let from_lines =
        stage.publish_each(&["publish", "orders", "--lines"], &["\u{feff}[1]\r\n".into()]);

    let clean = stage.show(&stage.publish("orders", "[1]"));
    for id in [from_file.trim(), &from_lines[0]] {
        assert_eq!(stage.show(id)["payload"], clean["payload"]);
    }
}

/// Finds the log line about a bad file in the plugins folder, while the relay delivers with a good
/// plugin.
fn log_line_about(name: &str, content: &[u8]) -> String {
    let stage = Stage::sqlite();
    stage.install_verbs("");
    std::fs::write(stage.plugins().join(format!("{name}.wasm")), content).expect("written");
    let relay = stage.relay();
    let id = stage.publish("verbs", r#"{"do":"succeed"}"#);
    stage.wait_until(&id, "delivered");

    let mut line = String::new();
    let found = wait_for(PATIENCE, || {
        let log = relay.log();
        line = log
            .lines()
            .find(|line| line.contains(&format!("{name}.wasm")))
            .unwrap_or_default()
            .to_owned();
        !line.is_empty()
    });
    assert!(found, "nothing was said of {name}.wasm:\n{}", relay.log());
    line
}

#[test]
fn the_log_names_a_plugin_file_that_is_not_a_component() {
    let line = log_line_about("text", b"hello");

    assert!(line.contains("text, not a component"), "{line}");
}

#[test]
fn the_error_for_a_core_module_says_that_a_component_is_needed() {
    let line = log_line_about("core", b"\0asm\x01\0\0\0");

    assert!(line.contains("core WebAssembly module") && line.contains("component"), "{line}");
}

#[test]
fn the_error_for_a_component_of_another_world_names_the_missing_export() {
    let line = log_line_about("other", &std::fs::read(guests::guest("no-export")).expect("built"));

    assert!(line.contains("no outboxd:plugin/handler") && line.contains("wit/v1"), "{line}");
}

#[test]
fn the_error_for_an_unsupported_interface_version_names_both_versions() {
    let line =
        log_line_about("newer", &std::fs::read(guests::guest("wrong-version")).expect("built"));

    assert!(line.contains("2.0.0") && line.contains("1.3"), "{line}");
}

#[test]
fn the_error_for_an_unknown_key_has_its_line_and_suggests_a_similar_key() {
    let stage = Stage::sqlite();
    std::fs::write(stage.config(), "[relay]\nconcurency = 3\n").expect("written");

    let complaint = stage.outboxd(&["run", "--once"]).fails(2);

    assert!(
        complaint.contains("outboxd.toml:2:") && complaint.contains("\"concurrency\""),
        "{complaint}"
    );
}

#[test]
fn a_relay_waits_for_an_unavailable_database_but_run_once_exits_with_1() {
    let stage = Stage::sqlite();
    let down = "postgres://nobody@127.0.0.1:1/none";

    let complaint = stage.outboxd(&["run", "--once", "--database", down]).fails(1);
    assert!(complaint.contains("database"), "{complaint}");

    let mut relay = stage.relay_with(&["--database", down]);
    relay.wait_for_log("reaching the database fails");
    assert!(relay.is_running());
    let (status, _) = relay.terminate();
    assert_eq!(status.code(), Some(0));
}

#[test]
fn sigterm_stops_a_relay_that_waits_for_a_silent_database() {
    let stage = Stage::sqlite();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    silent.set_nonblocking(true).expect("a socket");
    let url = format!("mysql://nobody@{}/none", silent.local_addr().expect("an address"));
    let mut relay = stage.relay_with(&["--database", &url]);
    let mut connection = None;
    assert!(wait_for(PATIENCE, || {
        connection = silent.accept().ok();
        connection.is_some()
    }));

    relay.signal(SIGTERM);

    // The relay reports the outage if it waits for the connection's timeout.
    assert!(wait_for(PATIENCE, || !relay.is_running()));
    assert!(!relay.log().contains("reaching the database fails"), "{}", relay.log());
}

#[test]
fn no_output_shows_the_databases_password() {
    let stage = Stage::sqlite();

    for args in
        [&["run", "--once"][..], &["stats"], &["migrate"], &["publish", "a", "--payload", "{}"]]
    {
        let args =
            [args, &["--database", "postgres://shop:s3cret-canary@127.0.0.1:1/none"]].concat();
        let finished = stage.outboxd(&args);
        assert!(
            !finished.stderr.contains("s3cret-canary")
                && !finished.stdout.contains("s3cret-canary"),
            "{args:?}"
        );
    }
}
