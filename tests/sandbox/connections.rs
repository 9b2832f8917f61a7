use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc;
use std::time::Duration;

use outboxd::plugin::{OnePlugin, SandboxOptions};
use outboxd_core::Outcome;

use crate::guest::gets_its_payload;
use crate::harness::{call, error, load, load_with, options, word};
use crate::server::{Server, answer, read_request};

const PATIENCE: Duration = Duration::from_secs(15);

async fn granted(server: &Server, limits: &str) -> OnePlugin {
    let manifest = format!("[limits]\n{limits}\n[grants]\nhosts = [\"{}\"]", server.url());
    load(&gets_its_payload(), &manifest).await.unwrap()
}

async fn assert_is_answered(plugin: &OnePlugin, server: &Server) {
    assert_eq!(call(plugin, &server.url()).await.outcome, Outcome::Cancel { error: "ok".into() });
}

#[tokio::test]
async fn a_connection_is_used_again_whether_a_body_comes_with_its_head_or_later() {
    let at_once = Server::start(|stream, _| drop(stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok")));
    let in_chunks = Server::start(|stream, _| {
        for piece in ["HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n", "1\r\no\r\n", "1\r\nk\r\n", "0\r\n\r\n"]
        {
            stream.write_all(piece.as_bytes()).unwrap();
        }
    });

    for server in [&at_once, &in_chunks] {
        let plugin = granted(server, "").await;
        for _ in 0..10 {
            assert_is_answered(&plugin, server).await;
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
        answer(stream, "200 OK", "ok");
        stream.shutdown(Shutdown::Both).unwrap();
        closed.send(()).unwrap();
    });
    let stays = Server::start(|stream, _| answer(stream, "200 OK", "ok"));
    let manifest = format!("[grants]\nhosts = [\"{}\", \"{}\"]", closes.url(), stays.url());
    let plugin = load(&gets_its_payload(), &manifest).await.unwrap();

    for _ in 0..3 {
        assert_is_answered(&plugin, &closes).await;
        is_closed.recv_timeout(PATIENCE).unwrap();
        // The host has looked at the network once this answer is there.
        assert_is_answered(&plugin, &stays).await;
    }

    assert_eq!((closes.connections(), closes.requests().len()), (3, 3));
}

#[tokio::test]
async fn a_connection_that_its_target_has_closed_is_given_up_without_another_request() {
    let (read, was_read) = mpsc::channel();
    let server = Server::silent(move |stream, _| {
        read_request(stream).unwrap();
        answer(stream, "200 OK", "ok");
        stream.shutdown(Shutdown::Write).unwrap();
        read.send(stream.read(&mut [0]).ok()).unwrap();
    });
    let plugin = granted(&server, "").await;

    assert_is_answered(&plugin, &server).await;

    assert_eq!(was_read.recv_timeout(PATIENCE), Ok(Some(0)));
}

/// A body that is larger than the buffers of the sockets.
const BYTES: u64 = 16 << 20;

/// Loads a plugin that posts [`BYTES`] to a target that answers at once, and hands each unread body over.
async fn answered_early(limits: &str) -> (OnePlugin, Server, mpsc::Receiver<TcpStream>) {
    let (hand_over, handed) = mpsc::channel();
    let server = Server::silent(move |stream, _| {
        let mut head = vec![];
        while !head.ends_with(b"\r\n\r\n") {
            assert_eq!(stream.take(1).read_to_end(&mut head).unwrap(), 1);
        }
        stream.write_all(b"HTTP/1.1 202 Accepted\r\ncontent-length: 0\r\n\r\n").unwrap();
        hand_over.send(stream.try_clone().unwrap()).unwrap();
    });
    let (url, length) = (server.url(), server.url().len());
    let posts_its_memory = format!(
        r#"(import "outboxd:plugin/http@1.0.0" "send" (func $send (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i64 i32)))
        (data (i32.const 1024) "POST{url}")
        (func $main (result i32)
          (drop (memory.grow (i32.const 256)))
          (call $send (i32.const 1024) (i32.const 4) (i32.const 1028) (i32.const {length}) (i32.const 0) (i32.const 0)
            (i32.const 0) (i32.const {BYTES}) (i32.const 0) (i64.const 0) (i32.const 256))
          (call $ok))"#
    );
    let manifest = format!("[limits]\nupload = \"16MiB\"\ncpu = \"3s\"\n{limits}\n[grants]\nhosts = [\"{url}\"]");
    let options = SandboxOptions { payload_bytes_max: BYTES, ..options() };
    (load_with(options, &posts_its_memory, &manifest).await.unwrap(), server, handed)
}

/// Counts the bytes that come of a body.
fn received(body: TcpStream) -> u64 {
    std::io::copy(&mut body.take(BYTES), &mut std::io::sink()).unwrap()
}

#[tokio::test]
async fn a_target_that_answers_before_it_has_read_the_body_gets_all_of_it() {
    let (plugin, _server, bodies) = answered_early("").await;

    // The second request must not queue up behind the rest of the first.
    for _ in 0..2 {
        assert_eq!(call(&plugin, "{}").await.http_status, Some(202));
    }

    for _ in 0..2 {
        assert_eq!(received(bodies.recv_timeout(PATIENCE).unwrap()), BYTES);
    }
}

#[tokio::test]
async fn a_body_that_its_target_leaves_unread_is_cut_at_the_deadline() {
    let (plugin, _server, bodies) = answered_early("deadline = \"4s\"").await;
    assert_eq!(call(&plugin, "{}").await.http_status, Some(202));

    tokio::time::sleep(Duration::from_secs(5)).await;

    assert!(received(bodies.recv_timeout(PATIENCE).unwrap()) < BYTES);
}

#[tokio::test]
async fn a_target_that_keeps_the_host_busy_spends_nothing_of_the_plugins_cpu() {
    let server = Server::start(|stream, _| {
        let interim = "HTTP/1.1 100 Continue\r\n\r\n".repeat(1000);
        while stream.write_all(interim.as_bytes()).is_ok() {}
    });
    let plugin = granted(&server, "cpu = \"100ms\"\ndeadline = \"3s\"").await;

    let outcome = call(&plugin, &server.url()).await.outcome;

    assert!(word(&outcome) == "deadline" || error(&outcome).starts_with('4'), "{outcome:?}");
}
