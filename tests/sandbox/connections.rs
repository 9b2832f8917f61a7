//! Reused HTTP connections: when they are kept, and what happens if the target has closed one.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier, mpsc};
use std::time::Duration;

use outboxd_core::Outcome;
use outboxd_plugin::OnePlugin;

use crate::guest::{REPORT_RESPONSE, gets_its_payload, sends_with};
use crate::harness::{call, error, load, outcome_name};
use crate::server::{Server, read_request, respond};

const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
const PATIENCE: Duration = Duration::from_secs(15);

async fn granted(server: &Server, limits: &str) -> OnePlugin {
    let manifest = format!("[limits]\n{limits}\n[grants]\nhosts = [\"{}\"]", server.url());
    load(&gets_its_payload(), &manifest).await.unwrap()
}

async fn assert_gets_response(plugin: &OnePlugin, server: &Server) {
    assert_eq!(call(plugin, &server.url()).await.outcome, Outcome::Cancel { error: "ok".into() });
}

#[tokio::test]
async fn a_connection_is_used_again_whether_a_body_comes_with_its_head_or_later() {
    let at_once = Server::start(|stream, _| {
        drop(stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok"))
    });
    let in_chunks = Server::start(|stream, _| {
        for piece in [
            "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n",
            "1\r\no\r\n",
            "1\r\nk\r\n",
            "0\r\n\r\n",
        ] {
            stream.write_all(piece.as_bytes()).unwrap();
        }
    });

    for server in [&at_once, &in_chunks] {
        let plugin = granted(server, "").await;
        for _ in 0..10 {
            assert_gets_response(&plugin, server).await;
        }
    }

    assert_eq!(at_once.connections(), 1);
    // A connection may return to the pool a moment too late for the next call.
    assert!(in_chunks.connections() < 5, "{}", in_chunks.connections());
}

#[tokio::test]
async fn a_connection_that_its_target_has_closed_costs_no_attempt() {
    let (closed, is_closed) = mpsc::channel();
    let closes = Server::start(move |stream, _| {
        respond(stream, "200 OK", "ok");
        stream.shutdown(Shutdown::Both).unwrap();
        closed.send(()).unwrap();
    });
    let stays = Server::start(|stream, _| respond(stream, "200 OK", "ok"));
    let manifest = format!("[grants]\nhosts = [\"{}\", \"{}\"]", closes.url(), stays.url());
    let plugin = load(&gets_its_payload(), &manifest).await.unwrap();

    for _ in 0..3 {
        assert_gets_response(&plugin, &closes).await;
        is_closed.recv_timeout(PATIENCE).unwrap();
        // Once this response has arrived, the host has polled its sockets and seen the closed one.
        assert_gets_response(&plugin, &stays).await;
    }

    assert_eq!((closes.connections(), closes.requests().len()), (3, 3));
}

#[tokio::test]
async fn an_idle_connection_that_its_target_has_closed_is_dropped_without_a_new_request() {
    let (read, was_read) = mpsc::channel();
    let server = Server::raw(move |stream, _| {
        read_request(stream).unwrap();
        respond(stream, "200 OK", "ok");
        stream.shutdown(Shutdown::Write).unwrap();
        read.send(stream.read(&mut [0]).ok()).unwrap();
    });
    let plugin = granted(&server, "").await;

    assert_gets_response(&plugin, &server).await;

    assert_eq!(was_read.recv_timeout(PATIENCE), Ok(Some(0)));
}

#[tokio::test]
async fn a_target_that_keeps_the_host_busy_spends_nothing_of_the_plugins_cpu() {
    let server = Server::start(|stream, _| {
        let interim = "HTTP/1.1 100 Continue\r\n\r\n".repeat(1000);
        while stream.write_all(interim.as_bytes()).is_ok() {}
    });
    let plugin = granted(&server, "cpu = \"100ms\"\ndeadline = \"3s\"").await;

    let outcome = call(&plugin, &server.url()).await.outcome;

    assert!(
        outcome_name(&outcome) == "deadline" || error(&outcome).starts_with('4'),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn one_dead_connection_closes_the_other_idle_ones() {
    let together = Barrier::new(3);
    let is_replaced = Arc::new(AtomicBool::new(false));
    let replaced = is_replaced.clone();
    let (ended, was_used) = mpsc::channel();
    let server = Server::raw(move |stream, _| {
        let is_old = !replaced.load(Ordering::SeqCst);
        read_request(stream).unwrap();
        if is_old {
            together.wait();
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").unwrap();
        // The connection looks open until it is used again.
        ended.send(read_request(stream).is_some()).ok();
    });
    let plugin = granted(&server, "").await;
    let url = server.url();
    tokio::join!(call(&plugin, &url), call(&plugin, &url), call(&plugin, &url));
    is_replaced.store(true, Ordering::SeqCst);

    assert_eq!(call(&plugin, &url).await.http_status, Some(200));

    assert_eq!([(); 3].map(|()| was_used.recv_timeout(PATIENCE).unwrap()), [true, false, false]);
}

/// Responds to the first request of the first connection, and then lets `dies` end it. Later
/// connections work.
fn first_connection(dies: fn(&mut TcpStream)) -> Server {
    let is_first = AtomicBool::new(true);
    Server::raw(move |stream, requests| {
        let is_first = is_first.swap(false, Ordering::SeqCst);
        while let Some(request) = read_request(stream) {
            requests.lock().unwrap().push(request);
            if is_first {
                return dies(stream);
            }
            respond(stream, "200 OK", "ok");
        }
    })
}

fn closes(stream: &mut TcpStream) {
    stream.write_all(OK).unwrap();
    read_request(stream);
}

/// Closing a socket with unread bytes resets it.
fn resets(stream: &mut TcpStream) {
    stream.write_all(OK).unwrap();
    stream.peek(&mut [0]).ok();
}

/// Makes the socket ignore all packets, like a NAT gateway that has forgotten the connection.
#[cfg(target_os = "linux")]
fn drop_packets(socket: socket2::SockRef) -> std::io::Result<()> {
    const BPF_RET: u16 = 0x06;
    socket.attach_filter(&[socket2::SockFilter::new(BPF_RET, 0, 0, 0)])
}

async fn posting(server: &Server) -> OnePlugin {
    let guest =
        sends_with("POST", &server.url(), &[("idempotency-key", "7")], "order 7", REPORT_RESPONSE);
    load(&guest, &format!("[grants]\nhosts = [\"{}\"]", server.url())).await.unwrap()
}

async fn assert_is_resent(dies: fn(&mut TcpStream)) {
    let server = first_connection(dies);
    let plugin = posting(&server).await;

    for _ in 0..3 {
        assert_gets_response(&plugin, &server).await;
    }

    let requests = server.requests();
    assert_eq!((server.connections(), &requests), (2, &vec![requests[0].clone(); 3]));
}

#[tokio::test]
async fn a_request_with_an_idempotency_key_is_resent_if_its_reused_connection_is_dead() {
    assert_is_resent(closes).await;
    assert_is_resent(resets).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "needs root"]
async fn a_request_with_an_idempotency_key_is_resent_if_the_packets_of_its_reused_connection_vanish()
 {
    if drop_packets((&std::net::TcpListener::bind("127.0.0.1:0").unwrap()).into()).is_err() {
        outboxd_test_support::skip(
            "the privilege to filter a socket's packets: run the tests as root",
        );
    }

    assert_is_resent(|stream| {
        drop_packets((&*stream).into()).unwrap();
        stream.write_all(OK).unwrap();
        stream.peek(&mut [0]).ok();
    })
    .await;
}

#[tokio::test]
async fn a_request_is_not_resent_after_the_first_byte_of_a_response() {
    let server = first_connection(|stream| {
        closes(stream);
        stream.write_all(b"H").unwrap();
    });
    let plugin = posting(&server).await;
    assert_gets_response(&plugin, &server).await;

    assert_eq!((call(&plugin, "").await.http_status, server.connections()), (None, 1));
}

#[tokio::test]
async fn a_request_is_resent_only_once_and_never_from_a_new_connection() {
    let is_first = AtomicBool::new(true);
    let server = Server::start(move |stream, _| match is_first.swap(false, Ordering::SeqCst) {
        true => stream.write_all(OK).unwrap(),
        false => stream.shutdown(Shutdown::Both).unwrap(),
    });
    let plugin = posting(&server).await;
    assert_gets_response(&plugin, &server).await;

    for requests in [3, 4] {
        let outcome = call(&plugin, "").await.outcome;

        assert_eq!(error(&outcome), "6 [the target closed the connection before it responded]");
        assert_eq!(server.requests().len(), requests);
    }
}

#[tokio::test]
async fn a_slow_target_on_a_reused_connection_gets_the_request_once() {
    let server = first_connection(|stream| {
        closes(stream);
        // Longer than the wait for TCP's acknowledgement.
        std::thread::sleep(Duration::from_secs(3));
        stream.write_all(OK).unwrap();
    });
    let plugin = posting(&server).await;

    for _ in 0..2 {
        assert_gets_response(&plugin, &server).await;
    }

    assert_eq!(server.connections(), 1);
}

#[tokio::test]
async fn a_connection_is_not_used_when_the_idle_time_that_its_target_announced_is_nearly_over() {
    let server =
        Server::start(|stream, _| respond(stream, "200 OK\r\nkeep-alive: timeout=1", "ok"));
    let plugin = granted(&server, "").await;
    assert_gets_response(&plugin, &server).await;

    tokio::time::sleep(Duration::from_millis(900)).await;
    assert_gets_response(&plugin, &server).await;

    assert_eq!(server.connections(), 2);
}
