//! The receivers in `examples/idempotent-receivers.md` do the work of a message once, even if it
//! comes many times. Their table is taken from the guide.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::Barrier;
use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;
use outboxd_test_support::tools::tool;
use outboxd_test_support::{guests, wait_for};

use outboxd_test_support::docs::block;
use outboxd_test_support::sql::{execute, number, tcp_url};
use outboxd_test_support::stage::{PATIENCE, Stage};

const PAGE: &str = concat!(
    include_str!("../../docs/guides/idempotent-receivers.md"),
    include_str!("examples/idempotent-receivers.md")
);

/// A receiver in its own process group.
struct Receiver(Child);

impl Drop for Receiver {
    fn drop(&mut self) {
        let group = format!("-{}", self.0.id());
        let _ = Command::new("kill").args(["-KILL", "--", &group]).stderr(Stdio::null()).status();
        let _ = self.0.wait();
    }
}

const KEY: &[u8] = b"the key of the receivers";

/// Returns the headers of a webhook that is signed with [`KEY`].
pub fn signed(id: &str, body: &str) -> String {
    let now = UNIX_EPOCH.elapsed().expect("a time").as_secs();
    let mac = Hmac::<sha2::Sha256>::new_from_slice(KEY)
        .expect("a key")
        .chain_update(format!("{id}.{now}.{body}"));
    let signature = STANDARD.encode(mac.finalize().into_bytes());
    format!("webhook-id: {id}\r\nwebhook-timestamp: {now}\r\nwebhook-signature: v1,{signature}\r\n")
}

/// Posts JSON and returns the status.
pub fn post(port: u16, path: &str, headers: &str, body: &str) -> Option<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    let length = body.len();
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: t\r\nconnection: close\r\n{headers}content-type: application/json\r\ncontent-length: {length}"
    );
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    Some(answer.split(' ').nth(1)?.to_owned())
}

/// Number of ids for which requests race.
const RACES: i64 = 5;

/// Posts one message eight times at once and returns the statuses.
fn eight_at_once(port: u16, id: &str, body: &str) -> Vec<Option<String>> {
    let start = Barrier::new(8);
    let send = || {
        start.wait();
        post(port, "/", &signed(id, body), body)
    };
    std::thread::scope(|scope| {
        let requests: Vec<_> = (0..8).map(|_| scope.spawn(send)).collect();
        requests.into_iter().map(|request| request.join().expect("no panic")).collect()
    })
}

fn assert_handles_each_message_once(
    heading: &str,
    file: &str,
    command: impl FnOnce(&std::path::Path) -> Command,
) {
    use std::os::unix::process::CommandExt as _;
    let stage = Stage::postgres();
    execute(&stage.database, block(PAGE, "Make receivers idempotent"));
    execute(&stage.database, "create table invoices (order_id bigint not null)");
    let proxy = Proxy::for_postgres(TestPostgres::shared().socket_folder());
    let port = reserve_port();
    let program = stage.path().join(file);
    std::fs::write(&program, block(PAGE, heading).replace("8080", &port.to_string()))
        .expect("written");
    let mut command = command(&program);
    let key = format!("whsec_{}", STANDARD.encode(KEY));
    command
        .env("WEBHOOK_KEY", &key)
        .env("DATABASE_URL", tcp_url(&proxy, &stage.database))
        .process_group(0);
    let _receiver =
        Receiver(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts"));
    assert!(
        wait_for(PATIENCE, || TcpStream::connect(("127.0.0.1", port)).is_ok()),
        "it never listened"
    );
    let target = format!("http://127.0.0.1:{port}");
    stage.configure("[secrets]\nKEY = { env = 'KEY' }");
    let manifest = format!(
        "topics = ['orders']\n[grants]\nhosts = ['{target}']\nsecrets.KEY = []\n[settings]\nurl = '{target}/'\nsecret = 'KEY'\n"
    );
    stage.install("webhook", &guests::plugin("webhook"), &manifest);
    let id = stage.publish("orders", r#"{"order": 7, "note": "naïve"}"#);
    let _relay = stage.relay_in(&[("KEY", &key)]);
    stage.wait_until(&id, "delivered");

    let again = eight_at_once(port, &id, r#"{"order": 7}"#);
    // None of the requests finds the id committed, so a receiver that checks for the ID before it
    // works would do the work several times.
    let fresh: Vec<_> = (8..8 + RACES)
        .flat_map(|order| {
            eight_at_once(
                port,
                &uuid::Uuid::now_v7().to_string(),
                &format!("{{\"order\": {order}}}"),
            )
        })
        .collect();

    let forged =
        post(port, "/", &signed(&uuid::Uuid::now_v7().to_string(), "{}"), r#"{"order": 7}"#);
    assert_eq!(forged.as_deref(), Some("401"));
    let all_are_taken = |statuses: &[Option<String>]| {
        statuses.iter().all(|status| status.as_deref() == Some("204"))
    };
    assert!(all_are_taken(&again), "{again:?}");
    assert!(all_are_taken(&fresh), "{fresh:?}");
    assert_eq!(number(&stage.database, "select count(*) from invoices where order_id = 7"), 1);
    assert_eq!(number(&stage.database, "select count(distinct order_id) from invoices"), 1 + RACES);
    assert_eq!(number(&stage.database, "select count(*) from invoices"), 1 + RACES);
}

#[test]
fn python() {
    let python = tool("python");
    assert_handles_each_message_once("Python", "receiver.py", |program| {
        let mut command = Command::new(python.join("bin/python"));
        command.arg(program);
        command
    });
}

#[test]
fn javascript() {
    let node = tool("node");
    assert_handles_each_message_once("JavaScript", "receiver.js", |program| {
        let mut command = Command::new("node");
        command.env("NODE_PATH", node.join("node_modules")).arg(program);
        command
    });
}

#[test]
#[ignore = "tests/long frameworks"]
fn go() {
    assert_handles_each_message_once("Go", "receiver.go", |program| {
        let folder = program.parent().expect("a folder");
        crate::go::build(folder, &["-o", "receiver", "receiver.go"]);
        Command::new(folder.join("receiver"))
    });
}
