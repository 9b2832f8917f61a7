//! Responses that are malformed, incomplete or too large. If one has a success status and the
//! request was a write, the target has the message. The guest must then get a response and not an
//! error, or it would send the message again.

use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use outboxd_base::plugins::CallResult;

use crate::guest::{REPORT_RESPONSE, sends, sends_with};
use crate::harness::{call, error, load, outcome_name};
use crate::server::{Server, respond};

/// Sends one request to a server that runs `behave`, and returns the result of the call.
async fn call_server(
    method: &str,
    limits: &str,
    behave: impl Fn(&mut TcpStream) + Send + Sync + 'static,
) -> CallResult {
    let server = Server::start(move |stream, _| behave(stream));
    let manifest = format!("[limits]\n{limits}\n[grants]\nhosts = [\"{}\"]", server.url());
    let plugin = load(&sends(method, &server.url(), REPORT_RESPONSE), &manifest).await.unwrap();
    call(&plugin, "{}").await
}

/// Returns a server's behavior: it writes these bytes, and closes its side of the connection.
fn writes(text: &'static str) -> impl Fn(&mut TcpStream) + Send + Sync {
    move |stream| {
        let _ = stream.write_all(text.as_bytes());
        let _ = stream.shutdown(Shutdown::Write);
    }
}

#[tokio::test]
async fn a_success_whose_body_is_too_large_or_cut_off_is_returned_with_the_part_that_arrived() {
    let large = |stream: &mut TcpStream| respond(stream, "200 OK", &"z".repeat(5000));
    let breaks_off = writes("HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nhalf");
    let breaks_amid_a_chunk =
        writes("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\nhalf\r\nno length\r\n");

    for (handled, body) in [
        (call_server("POST", "download = \"1000B\"", large).await, "z".repeat(1000)),
        (call_server("POST", "", breaks_off).await, "half".into()),
        (call_server("PUT", "", breaks_amid_a_chunk).await, "half".into()),
    ] {
        assert_eq!(
            (outcome_name(&handled.outcome), handled.http_status),
            ("cancelled", Some(200)),
            "{handled:?}"
        );
        assert!(error(&handled.outcome).starts_with(&format!("{body} [")), "{handled:?}");
    }
}

#[tokio::test]
async fn a_success_with_malformed_headers_is_still_a_response() {
    let many: String = (0..500).map(|n| format!("x-{n}: v\r\n")).collect();
    let many: &'static str = format!("HTTP/1.1 200 OK\r\n{many}content-length: 0\r\n\r\n").leak();
    for head in [
        "HTTP/1.1 200 OK\r\nno header at all\r\ncontent-length: 0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nx-folded: a\r\n  b\r\ncontent-length: 0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nx-spaced : a\r\ncontent-length: 0\r\n\r\n",
        "HTTP/1.1 200 OK\r\ncontent-length: none\r\n\r\n",
        "HTTP/1.1 200 OK\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\nab",
        "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\ncontent-length: none\r\n\r\n",
        many,
    ] {
        let handled = call_server("POST", "", writes(head)).await;

        assert_eq!(
            (outcome_name(&handled.outcome), handled.http_status),
            ("cancelled", Some(200)),
            "{head:?}: {handled:?}"
        );
    }
}

#[tokio::test]
async fn a_request_without_a_response_does_not_get_the_status_of_the_previous_one() {
    let served = AtomicUsize::new(0);
    let server = Server::start(move |stream, _| match served.fetch_add(1, Ordering::SeqCst) {
        0 => respond(stream, "200 OK", "first"),
        _ => drop(stream.shutdown(Shutdown::Both)),
    });
    let manifest = format!("[grants]\nhosts = [\"{}\"]", server.url());
    let plugin = load(&sends("POST", &server.url(), REPORT_RESPONSE), &manifest).await.unwrap();

    let first = call(&plugin, "{}").await;
    let second = call(&plugin, "{}").await;

    assert_eq!(error(&first.outcome), "first");
    assert!(
        error(&second.outcome).starts_with("6 [the target closed the connection before"),
        "{second:?}"
    );
}

#[tokio::test]
async fn a_success_whose_body_never_ends_is_returned_before_the_deadline() {
    let hangs = |stream: &mut TcpStream| {
        let _ = stream.write_all(b"HTTP/1.1 202 Accepted\r\ncontent-length: 100\r\n\r\nhalf");
        std::thread::sleep(Duration::from_secs(15));
    };

    let handled = call_server("POST", "deadline = \"6s\"", hangs).await;

    assert_eq!(
        (outcome_name(&handled.outcome), handled.http_status),
        ("cancelled", Some(202)),
        "{handled:?}"
    );
}

#[tokio::test]
async fn the_body_of_an_error_response_is_truncated_and_not_dropped() {
    let refuses = |stream: &mut TcpStream| {
        respond(stream, "422 Unprocessable", &"no such customer ".repeat(100))
    };

    let handled = call_server("GET", "download = \"16B\"", refuses).await;

    assert_eq!(handled.http_status, Some(422));
    assert!(error(&handled.outcome).starts_with("no such customer"), "{handled:?}");
}

#[tokio::test]
async fn an_incomplete_response_to_a_get_is_an_error() {
    let half = writes("HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nhalf");

    let handled = call_server("GET", "", half).await;

    assert!(
        error(&handled.outcome).starts_with("6 [the target closed the connection in the middle"),
        "{handled:?}"
    );
}

#[tokio::test]
async fn a_header_says_why_the_body_is_cut_or_missing() {
    let large = Server::start(|stream, _| respond(stream, "200 OK", &"z".repeat(5000)));
    let odd = Server::start(|stream, _| {
        writes("HTTP/1.1 200 OK\r\ncontent-length: none\r\n\r\nerror")(stream)
    });
    for server in [large, odd] {
        let manifest =
            format!("[limits]\ndownload = \"10B\"\n[grants]\nhosts = [\"{}\"]", server.url());
        // The guest reads the last header's name.
        let last = "(i32.add (i32.load (i32.const 136)) (i32.mul (i32.sub (i32.load (i32.const 140)) (i32.const 1)) (i32.const 16)))";
        let tell = format!("(call $cancel (i32.load {last}) (i32.load offset=4 {last}))");
        let plugin =
            load(&sends_with("POST", &server.url(), &[], "", &tell), &manifest).await.unwrap();

        let handled = call(&plugin, "{}").await;

        assert!(error(&handled.outcome).starts_with("outboxd-cut"), "{handled:?}");
    }
}

#[tokio::test]
async fn a_success_whose_headers_never_end_is_returned_within_the_plugins_timeout() {
    let server =
        Server::start(|stream, _| drop(stream.write_all(b"HTTP/1.1 200 OK\r\nserver: slow\r\n")));
    let with_timeout = sends("POST", &server.url(), REPORT_RESPONSE).replace(
        "(i32.const 0) (i64.const 0) (i32.const 128)",
        "(i32.const 1) (i64.const 2000) (i32.const 128)",
    );
    let plugin =
        load(&with_timeout, &format!("[grants]\nhosts = [\"{}\"]", server.url())).await.unwrap();

    let handled = call(&plugin, "{}").await;

    assert_eq!(
        (outcome_name(&handled.outcome), handled.http_status),
        ("cancelled", Some(200)),
        "{handled:?}"
    );
}

#[tokio::test]
async fn a_switch_of_protocols_or_a_status_of_four_digits_is_no_response() {
    for head in [
        "HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\n\r\n",
        "HTTP/1.1 2000 OK\r\n\r\n",
    ] {
        let handled = call_server("POST", "", writes(head)).await;

        assert!(error(&handled.outcome).starts_with("6 [not valid HTTP"), "{head:?}: {handled:?}");
    }
}
