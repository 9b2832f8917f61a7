//! Secrets: where the host fills in their placeholders, how it signs with them, and that it redacts
//! them.

use std::sync::Arc;

use outboxd_core::Outcome;
use outboxd_plugin::SandboxOptions;

use crate::guest::{REPORT_RESPONSE, sends_with};
use crate::harness::{SECRET, call, error, load, load_with, options, outcome_name, watch_logs};
use crate::resolver::FakeResolver;
use crate::server::{Server, respond};

/// A server that sends each request back, headers and all.
fn echo() -> Server {
    Server::start(|stream, request| {
        let request = request.to_string();
        respond(stream, "500 Internal Server Error", &request);
    })
}

#[tokio::test]
async fn a_secret_reaches_the_host_it_is_bound_to_and_shows_nowhere_else() {
    let logs = watch_logs();
    let server = echo();
    let url = server.url();
    let manifest =
        format!("[grants]\nhosts = [\"{url}\"]\n[grants.secrets]\nAPI_KEY = [\"{url}\"]");
    // The guest prints the response, and then cancels with it.
    let tell = r#"
        (call $write (call $stderr) (i32.load (i32.const 144)) (i32.load (i32.const 148)) (i32.const 256))
        (call $cancel (i32.load (i32.const 144)) (i32.load (i32.const 148)))"#;
    let guest = sends_with(
        "POST",
        &url,
        &[
            ("authorization", "Bearer {{secret:API_KEY}}"),
            ("x-two", "{{secret:API_KEY}}/{{secret:API_KEY}}"),
        ],
        "",
        tell,
    );
    let stderr = r#"
        (import "wasi:cli/stderr@0.2.12" "get-stderr" (func $stderr (result i32)))
        (import "wasi:io/streams@0.2.12" "[method]output-stream.blocking-write-and-flush" (func $write (param i32 i32 i32 i32)))"#;
    let plugin = load(&format!("{stderr}\n{guest}"), &manifest).await.unwrap();

    let handled = call(&plugin, "{}").await;

    let sent = server.requests().remove(0);
    assert!(sent.contains(&format!("authorization: Bearer {SECRET}\r\n")), "{sent}");
    assert!(sent.contains(&format!("x-two: {SECRET}/{SECRET}\r\n")), "{sent}");
    assert_eq!(outcome_name(&handled.outcome), "cancelled");
    assert!(error(&handled.outcome).contains("authorization: Bearer [secret]"), "{handled:?}");
    assert!(
        handled.response_excerpt.as_ref().unwrap().contains("authorization: Bearer [secret]"),
        "{handled:?}"
    );
    assert!(!format!("{handled:?}").contains(SECRET));
    assert!(logs.lines() > 0, "nothing was logged at all");
    assert_eq!(logs.with_secrets(), Vec::<String>::new());
}

#[tokio::test]
async fn a_placeholder_is_filled_only_for_the_hosts_its_secret_is_bound_to() {
    let bound = echo();
    let other = echo();
    let manifest = format!(
        "[grants]\nhosts = [\"{}\", \"{}\"]\n[grants.secrets]\nAPI_KEY = [\"{}\"]\nOTHER = []",
        bound.url(),
        other.url(),
        bound.url()
    );
    for (url, headers) in [
        (other.url(), [("x-key", "{{secret:API_KEY}}")]),
        (bound.url(), [("x-key", "{{secret:OTHER}}")]),
        (bound.url(), [("x-key", "{{secret:NOBODY}}")]),
        (bound.url(), [("x-key", "{{secret:}}")]),
        (format!("{}/{{{{secret:API_KEY}}}}", other.url()), [("x-key", "v")]),
        (format!("{}/?{{{{secret:OTHER}}}}", bound.url()), [("x-key", "v")]),
        (format!("{}{{{{secret:API_KEY}}}}/", bound.url()), [("x-key", "v")]),
        ("{{secret:API_KEY}}".into(), [("x-key", "v")]),
    ] {
        let plugin = load(&sends_with("POST", &url, &headers, "", REPORT_RESPONSE), &manifest)
            .await
            .unwrap();

        let handled = call(&plugin, "{}").await;

        assert!(error(&handled.outcome).starts_with("0 [denied"), "{url} {headers:?}: {handled:?}");
    }
    assert_eq!(bound.connections() + other.connections(), 0);
}

/// A sandbox in which `HOOK` is a secret address on `server`.
fn with_hook(server: &Server) -> (SandboxOptions, String) {
    let hook = format!("{}/services/canary-T000/canary-B000-0123456789?v=1", server.url());
    let secrets =
        [("HOOK".to_string(), hook.clone()), ("API_KEY".to_string(), "canary a/b&c".to_string())];
    (SandboxOptions { secrets: secrets.into_iter().collect(), ..options() }, hook)
}

#[tokio::test]
async fn a_whole_url_may_be_a_secret_and_shows_nowhere() {
    let logs = watch_logs();
    let server = Server::start(|stream, request| {
        let path = request.split(' ').nth(1).unwrap_or_default();
        let before_query = path.split('?').next();
        let token = path.rsplit('/').next();
        respond(
            stream,
            "404 Not Found",
            &format!("{path}, {}, {}", before_query.unwrap(), token.unwrap()),
        );
    });
    let (options, hook) = with_hook(&server);
    let manifest =
        format!("[grants]\nhosts = [\"{0}\"]\n[grants.secrets]\nHOOK = [\"{0}\"]", server.url());
    let plugin = load_with(
        options,
        &sends_with("POST", "{{secret:HOOK}}", &[], "{}", REPORT_RESPONSE),
        &manifest,
    )
    .await
    .unwrap();

    let handled = call(&plugin, "{}").await;

    let path = hook.strip_prefix(&server.url()).unwrap();
    assert!(
        server.requests()[0].starts_with(&format!("POST {path} HTTP/1.1\r\n")),
        "{:?}",
        server.requests()
    );
    assert_eq!(error(&handled.outcome), "[secret], [secret], [secret]");
    assert!(!format!("{handled:?}").contains("canary-"), "{handled:?}");
    assert_eq!(logs.with_secrets(), Vec::<String>::new());
}

#[tokio::test]
async fn a_secret_in_a_path_or_a_query_is_escaped() {
    let server = echo();
    let (options, _) = with_hook(&server);
    let manifest =
        format!("[grants]\nhosts = [\"{0}\"]\n[grants.secrets]\nAPI_KEY = [\"{0}\"]", server.url());
    let url =
        format!("{}/bot{{{{secret:API_KEY}}}}/send?key={{{{secret:API_KEY}}}}&x=1", server.url());
    let plugin = load_with(options, &sends_with("POST", &url, &[], "", REPORT_RESPONSE), &manifest)
        .await
        .unwrap();

    let handled = call(&plugin, "{}").await;

    let sent = server.requests().remove(0);
    assert!(
        sent.starts_with("POST /botcanary%20a/b&c/send?key=canary%20a%2Fb%26c&x=1 HTTP/1.1\r\n"),
        "{sent}"
    );
    assert!(
        error(&handled.outcome).starts_with("POST /bot[secret]/send?key=[secret]&x=1 "),
        "{handled:?}"
    );
}

#[tokio::test]
async fn a_message_cannot_ask_for_a_secret_by_naming_it_in_its_url() {
    let server = echo();
    let (options, _) = with_hook(&server);
    let manifest =
        format!("[grants]\nhosts = [\"{0}\"]\n[grants.secrets]\nHOOK = [\"{0}\"]", server.url());
    let plugin = load_with(
        options,
        &sends_with("POST", "{{secret:HOOK}}", &[], "", REPORT_RESPONSE),
        &manifest,
    )
    .await
    .unwrap();

    let handled = call(&plugin, r#"{"url": "{{secret:HOOK}}"}"#).await;

    assert!(
        error(&handled.outcome).contains("a message cannot supply a secret's placeholder"),
        "{handled:?}"
    );
    assert_eq!(server.connections(), 0);
}

#[tokio::test]
async fn a_placeholder_in_a_body_is_sent_only_if_it_comes_from_the_message() {
    let server = echo();
    let manifest =
        format!("[grants]\nhosts = [\"{0}\"]\n[grants.secrets]\nAPI_KEY = [\"{0}\"]", server.url());
    let plugin = load(
        &sends_with("POST", &server.url(), &[], "{{secret:API_KEY}}", REPORT_RESPONSE),
        &manifest,
    )
    .await
    .unwrap();

    let refused = call(&plugin, "{}").await;
    call(&plugin, r#"{"note": "{{secret:API_KEY}}"}"#).await;

    assert!(
        error(&refused.outcome).contains("cannot be filled in inside a body; use readSecret"),
        "{refused:?}"
    );
    assert!(matches!(&server.requests()[..], [request] if request.ends_with("{{secret:API_KEY}}")));
}

#[tokio::test]
async fn a_secret_with_a_line_break_is_denied_in_a_header() {
    let server = echo();
    let secrets =
        [("API_KEY".to_string(), "canary-line\r\nx-evil: 1".to_string())].into_iter().collect();
    let options =
        SandboxOptions { secrets, resolver: Arc::new(FakeResolver::default()), ..options() };
    let manifest =
        format!("[grants]\nhosts = [\"{0}\"]\n[grants.secrets]\nAPI_KEY = [\"{0}\"]", server.url());
    let plugin = load_with(
        options,
        &sends_with("POST", &server.url(), &[("x", "{{secret:API_KEY}}")], "", REPORT_RESPONSE),
        &manifest,
    )
    .await
    .unwrap();

    let handled = call(&plugin, "{}").await;

    assert!(error(&handled.outcome).starts_with("0 [denied"), "{handled:?}");
    assert_eq!(server.connections(), 0);
}

#[tokio::test]
async fn the_host_signs_with_a_granted_secret_and_the_guest_never_sees_it() {
    // Compares the first eight bytes of HMAC-SHA-256("canary-0123456789-value", "data").
    let mac = hmac_start(SECRET, b"data");
    let guest = format!(
        r#"
        (import "outboxd:plugin/secrets@1.0.0" "hmac-sha256" (func $sign (param i32 i32 i32 i32 i32)))
        (data (i32.const 1024) "API_KEYdata")
        (func $main (result i32)
          (call $sign (i32.const 1024) (i32.const 7) (i32.const 1031) (i32.const 4) (i32.const 256))
          (if (i32.or (i32.load8_u (i32.const 256)) (i32.ne (i32.load (i32.const 264)) (i32.const 32))) (then unreachable))
          (if (i64.ne (i64.load (i32.load (i32.const 260))) (i64.const {mac})) (then unreachable))
          (call $ok))"#
    );
    let plugin = load(&guest, "[grants.secrets]\nAPI_KEY = []").await.unwrap();

    assert_eq!(call(&plugin, "{}").await.outcome, Outcome::Success);
}

fn hmac_start(key: &str, data: &[u8]) -> i64 {
    use hmac::{Hmac, KeyInit, Mac};
    let mut mac = Hmac::<sha2::Sha256>::new_from_slice(key.as_bytes()).unwrap();
    mac.update(data);
    i64::from_le_bytes(mac.finalize().into_bytes()[..8].try_into().unwrap())
}

#[tokio::test]
async fn a_secret_that_a_target_echoed_to_a_reused_instance_is_redacted_in_later_errors() {
    let server = echo();
    let url = server.url();
    let length = url.len();
    // The guest keeps the response, and cancels the next message with it.
    let guest = format!(
        r#"
(import "outboxd:plugin/http@1.0.0" "send" (func $send (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i64 i32)))
(data (i32.const 8192) "GET")
(data (i32.const 8200) "{url}")
(data (i32.const 8300) "x-key")
(data (i32.const 8310) "{{{{secret:API_KEY}}}}")
(data (i32.const 8400) "\6c\20\00\00\05\00\00\00\76\20\00\00\12\00\00\00")
(global $at (mut i32) (i32.const 0))
(global $len (mut i32) (i32.const 0))
(func $main (result i32)
  (if (global.get $at) (then (return (call $cancel (global.get $at) (global.get $len)))))
  (call $send (i32.const 8192) (i32.const 3) (i32.const 8200) (i32.const {length})
    (i32.const 8400) (i32.const 1) (i32.const 0) (i32.const 0)
    (i32.const 0) (i64.const 0) (i32.const 128))
  (global.set $at (i32.load (i32.const 144)))
  (global.set $len (i32.load (i32.const 148)))
  (call $ok))"#
    );
    let manifest = format!(
        "warnings.unhandled_failure = false\n[instances]\nreuse = 100\n[grants]\nhosts = [\"{url}\"]\n[grants.secrets]\nAPI_KEY = [\"{url}\"]"
    );
    let plugin = load(&guest, &manifest).await.unwrap();

    assert_eq!(call(&plugin, "{}").await.outcome, Outcome::Success);
    let said = call(&plugin, "{}").await;

    assert!(server.requests()[0].contains(SECRET));
    assert!(error(&said.outcome).contains("x-key: [secret]"), "{said:?}");
}

#[tokio::test]
async fn a_secret_that_is_cut_off_at_the_end_of_an_excerpt_is_redacted_too() {
    let server = Server::start(|stream, _| {
        respond(stream, "200 OK", &format!("{}{SECRET}", "x".repeat(1010)))
    });
    let manifest =
        format!("[grants]\nhosts = [\"{0}\"]\n[grants.secrets]\nAPI_KEY = [\"{0}\"]", server.url());
    let guest =
        sends_with("POST", &server.url(), &[("x-key", "{{secret:API_KEY}}")], "", REPORT_RESPONSE);
    let plugin = load(&guest, &manifest).await.unwrap();

    let excerpt = call(&plugin, "{}").await.response_excerpt.unwrap();

    assert!(excerpt.starts_with("xxx") && !excerpt.contains(&SECRET[..7]), "{excerpt}");
}

#[tokio::test]
async fn a_secret_is_filled_in_beside_text_that_is_not_ascii() {
    let server = Server::start(|stream, _| respond(stream, "200 OK", ""));
    let url = server.url();
    let guest = sends_with(
        "GET",
        &url,
        &[("authorization", "user=käufer, key={{secret:API_KEY}}")],
        "",
        "(call $ok)",
    );
    let manifest =
        format!("[grants]\nhosts = [\"{url}\"]\n[grants.secrets]\nAPI_KEY = [\"{url}\"]");

    call(&load(&guest, &manifest).await.unwrap(), "{}").await;

    assert!(server.requests()[0].contains(&format!("user=käufer, key={SECRET}\r\n")));
}
