//! The portal of the real binary: its listener, its keys, and several plugins and outboxes.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use outboxd_test_support::portal::{KEY, MANIFEST, claims, install, sign, token, wait_slowly};
use outboxd_test_support::process::SIGHUP;
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::sql::{Session, number};
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};
use outboxd_test_support::wait_for;
use serde_json::{Value, json};

use super::fixture::{SETTINGS, URL, writer};

fn stage_with_portal(stage: Stage) -> Stage {
    install(&stage, &format!("{SETTINGS}listen = '127.0.0.1:0'\n"));
    stage
}

/// Starts a relay, and returns the address of its portal.
fn start(stage: &Stage) -> (RelayProcess, String) {
    let relay = stage.relay();
    relay.wait_for_log("delivering from");
    let log = relay.log();
    let port = log.split("listens on 127.0.0.1:").nth(1).unwrap();
    let port = String::from_iter(port.chars().take_while(char::is_ascii_digit));
    (relay, format!("127.0.0.1:{port}"))
}

/// Returns what arrives until the connection ends, also if it is reset.
fn exchange(address: &str, request: &str) -> String {
    let mut response = Vec::new();
    if let Ok(mut stream) = TcpStream::connect(address) {
        stream.write_all(request.as_bytes()).ok();
        stream.read_to_end(&mut response).ok();
    }
    String::from_utf8_lossy(&response).into()
}

/// Lists the endpoints, or with `new` adds one.
fn endpoints(address: &str, token: &str, new: Option<Value>) -> String {
    let method = if new.is_some() { "POST" } else { "GET" };
    let body = new.map(|new| new.to_string()).unwrap_or_default();
    let head = format!(
        "{method} /api/endpoints HTTP/1.1\r\nconnection: close\r\nauthorization: Bearer {token}"
    );
    exchange(
        address,
        &format!(
            "{head}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        ),
    )
}

fn at(url: &str) -> Option<Value> {
    Some(json!({ "url": url, "event_types": ["orders.paid"] }))
}

fn wait_for_status(address: &str, token: &str, status: u16) {
    let has_it = || endpoints(address, token, None).starts_with(&format!("HTTP/1.1 {status}"));
    assert!(wait_slowly(has_it), "{}", endpoints(address, token, None));
}

#[test]
fn a_reload_replaces_the_keys() {
    let stage = stage_with_portal(Stage::sqlite());
    let (relay, address) = start(&stage);
    let new_key = KEY.to_uppercase();
    std::fs::write(stage.path().join("new.key"), &new_key).unwrap();
    let new = sign("HS256", &claims(URL, "acme", json!({})), &new_key);
    wait_for_status(&address, &new, 401);

    stage.replace_setting("\nkeys = [", "\nkeys = [{ file = 'new.key' }, ");
    relay.signal(SIGHUP);
    wait_for_status(&address, &new, 200);
    wait_for_status(&address, &writer("acme"), 200);

    stage.replace_setting("portal.key", "new.key");
    relay.signal(SIGHUP);
    wait_for_status(&address, &writer("acme"), 401);
}

#[test]
fn a_key_with_trailing_spaces_verifies_whether_or_not_the_application_trims_it() {
    let stage = stage_with_portal(Stage::sqlite());
    let padded = format!("{KEY}  ");
    std::fs::write(stage.path().join("portal.key"), format!("{padded}\n")).unwrap();
    let (_relay, address) = start(&stage);

    for key in [KEY, &padded] {
        wait_for_status(&address, &sign("HS256", &claims(URL, "acme", json!({})), key), 200);
    }
}

#[test]
fn with_several_outboxes_a_token_must_name_one() {
    let stage = stage_with_portal(Stage::sqlite());
    stage.replace_setting("database = ", "# ");
    stage.replace_setting("[portal]", "[outboxes.eu]\ndatabase = 'sqlite:eu.db'\n[outboxes.us]\ndatabase = 'sqlite:us.db'\n[portal]");
    let (_relay, address) = start(&stage);
    let link = stage.outboxd(&["portal", "link", "acme", "--write", "--outbox", "eu"]).ok();
    let eu = link.trim().split_once('#').unwrap().1;
    let us = token(URL, "acme", json!({ "outbox": "us" }));
    wait_for_status(&address, eu, 200);
    wait_for_status(&address, &us, 200);

    endpoints(&address, eu, at("https://eu.example/"));

    assert!(endpoints(&address, eu, None).contains("eu.example"));
    assert!(endpoints(&address, &us, None).ends_with(r#"{"endpoints":[]}"#));
    assert!(endpoints(&address, &writer("acme"), None).contains(r#"it has no \"outbox\""#));
    wait_for_status(&address, &token(URL, "acme", json!({ "outbox": "asia" })), 503);
    assert!(stage.outboxd(&["portal", "link", "acme"]).fails(2).contains("--outbox"));
}

#[test]
fn the_portal_needs_one_plugin_with_a_catalog() {
    let stage = stage_with_portal(Stage::sqlite());
    let other = MANIFEST
        .replace("catalog = 'events.json', formats = ['standard', 'slack']", "formats = []");
    std::fs::write(stage.plugins().join("other.toml"), other).unwrap();

    for (old, new, expected, status) in [
        ("[portal]", "[portal]", "name one in portal.plugin", 503),
        ("[portal]", "[portal]\nplugin = 'other'", "list them in endpoints.catalog", 503),
        ("'other'", "'hooks'", "offers 2 event types", 200),
    ] {
        stage.replace_setting(old, new);

        let findings = stage.outboxd(&["doctor", "--all"]).stdout;
        let (_relay, address) = start(&stage);

        assert!(findings.contains(expected), "{findings}");
        wait_for_status(&address, &writer("acme"), status);
    }
}

#[test]
fn the_listener_limits_headers_and_connections_and_lets_the_application_call_the_api() {
    let stage = stage_with_portal(Stage::sqlite());
    let (_relay, address) = start(&stage);
    let get = |header: &str| {
        exchange(&address, &format!("GET /healthz HTTP/1.1\r\nconnection: close\r\n{header}\r\n"))
    };

    let preflight =
        exchange(&address, "OPTIONS /api/endpoints HTTP/1.1\r\nconnection: close\r\n\r\n");

    assert!(preflight.starts_with("HTTP/1.1 200"), "{preflight}");
    assert!(preflight.contains("access-control-allow-origin: https://app.example.com\r\n"));
    assert!(preflight.contains("access-control-expose-headers: retry-after\r\n"));
    assert!(!get(&format!("x: {}\r\n", "a".repeat(100 << 10))).contains("200 OK"));
    // They send nothing, so they are closed after a while, and then others get in.
    let mut idle = Vec::new();
    let is_full = wait_for(PATIENCE, || {
        idle.extend((0..100).filter_map(|_| TcpStream::connect(&address).ok()));
        idle.drain(..idle.len().saturating_sub(500));
        get("").is_empty()
    });
    assert!(is_full);
    assert!(wait_for(PATIENCE, || get("").contains("200 OK")));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn delivery_continues_while_a_flood_waits_for_the_database() {
    let stage = stage_with_portal(Stage::postgres());
    let receiver = Receiver::start();
    let (_relay, address) = start(&stage);
    wait_for_status(&address, &writer("acme"), 200);
    endpoints(&address, &writer("acme"), at(&receiver.url("/")));
    // Each change of the flood then hangs, and keeps its connection.
    let mut lock = Session::open(&stage.database).unwrap();
    lock.execute("begin; lock table outbox_interventions in exclusive mode").unwrap();
    let waiting = "select count(*) from pg_locks where not granted and relation = 'outbox_interventions'::regclass
        and database = (select oid from pg_database where datname = current_database())";
    let has_ended = AtomicBool::new(false);
    let mut waiting_max = 0;

    let has_delivered = std::thread::scope(|threads| {
        for tenant in 0..32 {
            let address = &address;
            let has_ended = &has_ended;
            threads.spawn(move || {
                while !has_ended.load(SeqCst) {
                    endpoints(address, &writer(&format!("t{tenant}")), at("https://a.example/"));
                }
            });
        }
        let has_begun = wait_for(PATIENCE, || number(&stage.database, waiting) > 0);
        stage.publish_lines_of_key("orders.paid", "acme", &vec!["{}".to_owned(); 50]);
        let has_delivered = wait_for(PATIENCE, || {
            waiting_max = waiting_max.max(number(&stage.database, waiting));
            receiver.count() >= 50
        });
        has_ended.store(true, SeqCst);
        drop(lock);
        has_begun && has_delivered
    });

    assert!(has_delivered);
    assert!(waiting_max <= 1, "the portal used {waiting_max} connections");
}
