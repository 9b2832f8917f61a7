//! The limits on a call's HTTP requests, each when it is kept and when it is exceeded.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use outboxd_core::{Outcome, Target};
use outboxd_plugin::OnePlugin;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::guest::{REPORT_RESPONSE, sends_with};
use crate::harness::{call, error, load, outcome_name};
use crate::server::{Server, respond};

fn ok_server() -> Server {
    Server::start(|stream, _| respond(stream, "200 OK", &"x".repeat(1000)))
}

/// A guest with these limits that may reach `server`.
async fn guest(text: &str, server: &Server, limits: &str) -> OnePlugin {
    let manifest =
        format!("[limits]\ndeadline = \"15s\"\n{limits}\n[grants]\nhosts = [\"{}\"]", server.url());
    load(text, &manifest).await.unwrap_or_else(|error| panic!("{error}"))
}

/// A guest whose deadline comes long after a [`silent_server`] has given up.
async fn patient_guest(text: &str, server: &Server) -> OnePlugin {
    load(text, &format!("[limits]\ndeadline = \"5m\"\n[grants]\nhosts = [\"{}\"]", server.url()))
        .await
        .unwrap()
}

/// A server that never responds. The flag is set if it closes a connection itself, after its read
/// timeout.
fn silent_server() -> (Server, Arc<AtomicBool>) {
    let gave_up = Arc::new(AtomicBool::new(false));
    let flag = gave_up.clone();
    let server = Server::start(move |stream, _| {
        let timed_out = std::io::Read::read(stream, &mut [0])
            .is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        flag.fetch_or(timed_out, Ordering::SeqCst);
    });
    (server, gave_up)
}

/// Returns a guest that sends `times` requests one after the other, and reports the result of the
/// last.
fn sends_times(url: &str, times: u32) -> String {
    let again = format!(
        "(global.set $n (i32.add (global.get $n) (i32.const 1)))
         (if (i32.and (i32.eqz (i32.load8_u (i32.const 128))) (i32.lt_u (global.get $n) (i32.const {times}))) (then (return (call $main))))
         {REPORT_RESPONSE}"
    );
    format!("(global $n (mut i32) (i32.const 0))\n{}", sends_with("GET", url, &[], "", &again))
}

#[tokio::test]
async fn a_call_cannot_exceed_limits_requests() {
    let server = ok_server();

    let within =
        call(&guest(&sends_times(&server.url(), 5), &server, "requests = 5").await, "{}").await;
    let beyond =
        call(&guest(&sends_times(&server.url(), 6), &server, "requests = 5").await, "{}").await;

    assert_eq!(outcome_name(&within.outcome), "cancelled");
    assert!(error(&beyond.outcome).contains("limits.requests"), "{beyond:?}");
    assert_eq!(server.requests().len(), 10);
}

#[tokio::test]
async fn a_request_over_the_limit_does_not_hide_the_targets_earlier_failures() {
    let sick = Server::start(|stream, _| respond(stream, "500 Internal Server Error", ""));

    let beyond =
        call(&guest(&sends_times(&sick.url(), 6), &sick, "requests = 5").await, "{}").await;

    assert!(error(&beyond.outcome).contains("limits.requests"), "{beyond:?}");
    assert_eq!(beyond.target, Target::Failed);
}

#[tokio::test]
async fn a_request_body_cannot_exceed_limits_upload() {
    let server = ok_server();
    let body =
        |bytes: usize| sends_with("POST", &server.url(), &[], &"b".repeat(bytes), REPORT_RESPONSE);

    let within = call(&guest(&body(1024), &server, "upload = \"1KiB\"").await, "{}").await;
    let beyond = call(&guest(&body(1025), &server, "upload = \"1KiB\"").await, "{}").await;

    assert_eq!(outcome_name(&within.outcome), "cancelled");
    assert!(
        error(&beyond.outcome).starts_with("5 [")
            && error(&beyond.outcome).contains("limits.upload"),
        "{beyond:?}"
    );
}

#[tokio::test]
async fn a_response_body_cannot_exceed_limits_download() {
    let server = ok_server();
    let text = sends_with("GET", &server.url(), &[], "", REPORT_RESPONSE);

    let within = call(&guest(&text, &server, "download = \"1000B\"").await, "{}").await;
    let beyond = call(&guest(&text, &server, "download = \"999B\"").await, "{}").await;

    assert_eq!(outcome_name(&within.outcome), "cancelled");
    assert!(
        error(&beyond.outcome).starts_with("5 [")
            && error(&beyond.outcome).contains("limits.download"),
        "{beyond:?}"
    );
}

#[tokio::test]
async fn a_request_has_a_hundred_headers_at_most_and_a_url_of_eight_kibibytes() {
    let server = ok_server();
    let names: Vec<String> = (0..101).map(|n| format!("x-{n}")).collect();
    let headers: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "v")).collect();
    let long = |bytes: usize| format!("{}/{}", server.url(), "p".repeat(bytes));
    let run = async |text: String| call(&guest(&text, &server, "").await, "{}").await.outcome;

    assert_eq!(
        outcome_name(
            &run(sends_with("GET", &server.url(), &headers[..100], "", REPORT_RESPONSE)).await
        ),
        "cancelled"
    );
    let many = run(sends_with("GET", &server.url(), &headers, "", REPORT_RESPONSE)).await;
    assert!(error(&many).contains("more than 100 headers"), "{many:?}");
    let large = "v".repeat(40_000);
    let wide =
        run(sends_with("GET", &server.url(), &[("a", &large), ("b", &large)], "", REPORT_RESPONSE))
            .await;
    assert!(error(&wide).contains("64 KiB"), "{wide:?}");
    assert_eq!(
        outcome_name(&run(sends_with("GET", &long(8000), &[], "", REPORT_RESPONSE)).await),
        "cancelled"
    );
    let too_long = run(sends_with("GET", &long(8193), &[], "", REPORT_RESPONSE)).await;
    assert!(error(&too_long).contains("longer than 8 KiB"), "{too_long:?}");
}

#[tokio::test]
async fn a_line_break_in_a_header_or_a_method_is_an_error_and_nothing_is_sent() {
    let server = ok_server();
    for (method, name, value) in [
        ("GET", "x-a", "1\r\nhost: evil"),
        ("GET", "x-a\r\nhost", "evil"),
        ("GET", "x a", "1"),
        ("GET", "", "1"),
        ("GET", "x-a", "nul\0"),
        ("GET / HTTP/1.1\r\nx:", "x-a", "1"),
        ("", "x-a", "1"),
        ("CONNECT", "x-a", "1"),
        ("TRACE", "x-a", "1"),
    ] {
        let handled = call(
            &guest(
                &sends_with(method, &server.url(), &[(name, value)], "", REPORT_RESPONSE),
                &server,
                "",
            )
            .await,
            "{}",
        )
        .await;

        assert!(
            ["retry", "denied"].contains(&outcome_name(&handled.outcome)),
            "{method:?} {name:?} {value:?}: {handled:?}"
        );
        assert_eq!(handled.target, Target::Unseen);
    }
    assert_eq!(server.connections(), 0);
}

#[tokio::test]
async fn a_guests_request_timeout_applies_even_if_it_is_zero() {
    let (silent, _) = silent_server();
    for ms in [0, 300] {
        let text = sends_with("GET", &silent.url(), &[], "", REPORT_RESPONSE).replace(
            "(i32.const 0) (i64.const 0) (i32.const 128)",
            &format!("(i32.const 1) (i64.const {ms}) (i32.const 128)"),
        );
        let plugin = patient_guest(&text, &silent).await;

        let handled = call(&plugin, "{}").await;

        assert!(error(&handled.outcome).starts_with('4'), "{handled:?}");
    }
}

/// Returns a guest that starts `times` concurrent requests through `wasi:http`, and waits for the
/// last.
fn streams_at_once(address: &std::net::SocketAddr, times: u32) -> String {
    let authority = address.to_string();
    let len = authority.len();
    format!(
        r#"
(import "wasi:http/types@0.2.12" "[constructor]fields" (func $fields (result i32)))
(import "wasi:http/types@0.2.12" "[constructor]outgoing-request" (func $request (param i32) (result i32)))
(import "wasi:http/types@0.2.12" "[method]outgoing-request.set-authority" (func $authority (param i32 i32 i32 i32) (result i32)))
(import "wasi:http/types@0.2.12" "[method]outgoing-request.set-scheme" (func $scheme (param i32 i32 i32 i32 i32) (result i32)))
(import "wasi:http/types@0.2.12" "[method]outgoing-request.set-path-with-query" (func $path (param i32 i32 i32 i32) (result i32)))
(import "wasi:http/outgoing-handler@0.2.12" "handle" (func $handle (param i32 i32 i32 i32)))
(import "wasi:http/types@0.2.12" "[method]future-incoming-response.subscribe" (func $subscribe (param i32) (result i32)))
(import "wasi:http/types@0.2.12" "[method]future-incoming-response.get" (func $get (param i32 i32)))
(import "wasi:io/poll@0.2.12" "[method]pollable.block" (func $block (param i32)))
(data (i32.const 1024) "{authority}/")
(func $main (result i32) (local $r i32) (local $n i32)
  (loop $l
    (local.set $r (call $request (call $fields)))
    (drop (call $scheme (local.get $r) (i32.const 1) (i32.const 0) (i32.const 0) (i32.const 0)))
    (drop (call $authority (local.get $r) (i32.const 1) (i32.const 1024) (i32.const {len})))
    (drop (call $path (local.get $r) (i32.const 1) (i32.const {}) (i32.const 1)))
    (call $handle (local.get $r) (i32.const 0) (i32.const 0) (i32.const 256))
    (if (i32.load8_u (i32.const 256)) (then unreachable))
    (local.set $n (i32.add (local.get $n) (i32.const 1)))
    (br_if $l (i32.lt_u (local.get $n) (i32.const {times}))))
  (call $block (call $subscribe (i32.load (i32.const 264))))
  (call $get (i32.load (i32.const 264)) (i32.const 512))
  ;; option<result<result<response, error>>>: the innermost tag says whether there is an answer.
  (if (i32.load8_u (i32.const 528)) (then (return (call $retry (i32.const 1024) (i32.const {len})))))
  (call $ok))
"#,
        1024 + len
    )
}

#[tokio::test]
async fn concurrent_requests_beyond_the_limit_are_denied() {
    let slow = Server::start(|stream, _| {
        std::thread::sleep(std::time::Duration::from_millis(300));
        respond(stream, "200 OK", "ok");
    });

    let within = call(&guest(&streams_at_once(&slow.address, 4), &slow, "").await, "{}").await;
    let beyond = call(&guest(&streams_at_once(&slow.address, 5), &slow, "").await, "{}").await;

    assert_eq!(within.outcome, Outcome::Success);
    assert_eq!(outcome_name(&beyond.outcome), "denied", "{beyond:?}");
}

#[tokio::test]
async fn a_request_that_a_guest_left_running_ends_with_its_call() {
    let (silent, gave_up) = silent_server();
    let leaves = streams_at_once(&silent.address, 3).replace(
        "(call $block (call $subscribe (i32.load (i32.const 264))))",
        "(return (call $ok))",
    );
    let plugin = patient_guest(&leaves, &silent).await;

    assert_eq!(outcome_name(&call(&plugin, "{}").await.outcome), "retry");

    assert!(!gave_up.load(Ordering::SeqCst), "the call waited for its requests");
}

/// Each idle connection uses one of the relay's file descriptors.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_to_many_hosts_are_not_all_kept() {
    const HOSTS: usize = 600;
    let listener = tokio::net::TcpListener::bind("0.0.0.0:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let open = Arc::new(AtomicUsize::new(0));
    let counted = open.clone();
    let served = Arc::new(AtomicUsize::new(0));
    let answered = served.clone();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let open = counted.clone();
            let answered = answered.clone();
            open.fetch_add(1, Ordering::SeqCst);
            tokio::spawn(async move {
                let mut buffer = [0; 4096];
                while stream.read(&mut buffer).await.is_ok_and(|count| count > 0) {
                    answered.fetch_add(1, Ordering::SeqCst);
                    let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await;
                }
                open.fetch_sub(1, Ordering::SeqCst);
            });
        }
    });
    let url = format!("http://127.0.100.100:{port}/");
    let length = url.len();
    // The guest counts in the last two digits of the address's third and fourth number.
    let guest = format!(
        r#"
(import "outboxd:plugin/http@1.0.0" "send" (func $send (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i64 i32)))
(data (i32.const 8192) "GET")
(data (i32.const 8200) "{url}")
(func $digit (param $at i32) (param $n i32) (i32.store8 (local.get $at) (i32.add (i32.const 48) (i32.rem_u (local.get $n) (i32.const 10)))))
(func $main (result i32) (local $n i32)
  (loop $l
    (call $digit (i32.const 8219) (local.get $n))
    (call $digit (i32.const 8218) (i32.div_u (local.get $n) (i32.const 10)))
    (call $digit (i32.const 8215) (i32.div_u (local.get $n) (i32.const 100)))
    (call $send (i32.const 8192) (i32.const 3) (i32.const 8200) (i32.const {length})
      (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i64.const 0) (i32.const 128))
    (if (i32.load8_u (i32.const 128)) (then (return (call $retry (i32.const 8200) (i32.const {length})))))
    (local.set $n (i32.add (local.get $n) (i32.const 1)))
    (br_if $l (i32.lt_u (local.get $n) (i32.const {HOSTS}))))
  (call $ok))"#
    );
    let manifest = "[grants]\nhosts = [\"http://*:*\"]\nprivate_networks = [\"127.0.0.0/8\"]\n[limits]\nrequests = 1000\ncpu = \"5s\"";
    let plugin = load(&guest, manifest).await.unwrap();

    assert_eq!(call(&plugin, "{}").await.outcome, Outcome::Success);

    assert_eq!(served.load(Ordering::SeqCst), HOSTS);
    let few = || open.load(Ordering::SeqCst) <= 401;
    assert!(outboxd_test_support::wait_for(Duration::from_secs(60), few), "{open:?} stay open");
}
