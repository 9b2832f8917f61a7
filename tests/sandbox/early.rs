//! Targets that respond before they have read the request body, through both HTTP interfaces.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::pin::pin;
use std::time::Duration;

use outboxd_base::plugins::CallResult;
use outboxd_core::Target;
use outboxd_plugin::{OnePlugin, SandboxOptions};
use outboxd_test_support::wait_for;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::guest::REPORT_RESPONSE;
use crate::harness::{call, error, load_with, options, outcome_name};
use crate::server::Server;
use crate::streams::posts;

/// A body that is larger than the buffers of the sockets.
const BYTES: u64 = 8 << 20;
/// On a busy machine a guest gets a tenth of a core, and takes many seconds to write such a body.
const PATIENT: &str = "deadline = \"60s\"";
const ACCEPTED: &str = "HTTP/1.1 202 Accepted\r\ncontent-length: 0\r\n\r\n";

#[derive(Clone, Copy, Debug)]
enum Interface {
    Simple,
    Wasi,
}

/// A plugin that posts [`BYTES`] and cancels if it gets a response, and the connections of its
/// target.
struct Upload {
    plugin: OnePlugin,
    /// The head of each request has been read.
    connections: mpsc::UnboundedReceiver<TcpStream>,
}

impl Upload {
    async fn new(interface: Interface, limits: &str) -> Upload {
        let (hand_over, connections) = mpsc::unbounded_channel();
        let server = Server::raw(move |stream, _| {
            let mut head = vec![];
            while !head.ends_with(b"\r\n\r\n") {
                assert_eq!(stream.take(1).read_to_end(&mut head).unwrap(), 1);
            }
            hand_over.send(stream.try_clone().unwrap()).unwrap();
        });
        let url = server.url();
        let length = server.url().len();
        let guest = match interface {
            Interface::Wasi => posts(&server.address, (BYTES / 4096) as u32, Some(BYTES)),
            Interface::Simple => format!(
                r#"(import "outboxd:plugin/http@1.0.0" "send" (func $send (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i64 i32)))
                (data (i32.const 1024) "POST{url}")
                (func $main (result i32)
                  (drop (memory.grow (i32.const 128)))
                  (call $send (i32.const 1024) (i32.const 4) (i32.const 1028) (i32.const {length}) (i32.const 0) (i32.const 0)
                    (i32.const 0) (i32.const {BYTES}) (i32.const 0) (i64.const 0) (i32.const 128))
                  {REPORT_RESPONSE})"#
            ),
        };
        let manifest = format!("[limits]\ncpu = \"10s\"\n{limits}\n[grants]\nhosts = [\"{url}\"]");
        let options = SandboxOptions { payload_bytes_max: BYTES, ..options() };
        Upload { plugin: load_with(options, &guest, &manifest).await.unwrap(), connections }
    }

    /// Calls the plugin while `target` serves its connection.
    async fn to<T: Send + 'static>(
        &mut self,
        target: impl FnOnce(TcpStream) -> T + Send + 'static,
    ) -> (CallResult, T) {
        let serve = async {
            let stream = self.connections.recv().await.unwrap();
            spawn_blocking(move || target(stream)).await.unwrap()
        };
        tokio::join!(call(&self.plugin, "{}"), serve)
    }
}

/// A target that responds, and then neither reads nor closes.
fn responds(response: &'static str) -> impl FnOnce(TcpStream) -> TcpStream {
    move |mut stream| {
        stream.write_all(response.as_bytes()).unwrap();
        stream
    }
}

/// Counts the bytes that arrive of a body.
fn received(body: TcpStream) -> u64 {
    std::io::copy(&mut body.take(BYTES), &mut std::io::sink()).unwrap()
}

#[track_caller]
fn assert_got(status: u16, handled: &CallResult) {
    assert_eq!(
        (outcome_name(&handled.outcome), handled.http_status),
        ("cancelled", Some(status)),
        "{handled:?}"
    );
}

#[tokio::test]
async fn a_call_continues_until_the_upload_after_an_early_success_is_complete() {
    for interface in [Interface::Simple, Interface::Wasi] {
        let Upload { plugin, mut connections } = Upload::new(interface, PATIENT).await;
        for (response, closes_its_side) in [
            (ACCEPTED, false),
            (ACCEPTED, true),
            ("HTTP/1.1 202 Accepted\r\nconnection: close\r\ncontent-length: 2\r\n\r\nok", false),
            ("HTTP/1.0 202 Accepted\r\n\r\nok", true),
        ] {
            let mut called = pin!(call(&plugin, "{}"));
            let stream = tokio::select! {
                stream = connections.recv() => responds(response)(stream.unwrap()),
                handled = &mut called => panic!("{handled:?}"),
            };
            if closes_its_side {
                stream.shutdown(Shutdown::Write).unwrap();
            }

            let too_early = timeout(Duration::from_millis(50), &mut called).await;
            assert!(too_early.is_err(), "{interface:?}, {response:?}: {too_early:?}");
            let (handled, bytes) = tokio::join!(called, spawn_blocking(move || received(stream)));

            assert_got(202, &handled);
            assert_eq!(bytes.unwrap(), BYTES, "{interface:?}, {response:?}");
        }
    }
}

#[tokio::test]
async fn the_whole_body_is_uploaded_after_an_early_success_with_malformed_headers() {
    let mut upload = Upload::new(Interface::Simple, PATIENT).await;
    let odd = responds("HTTP/1.1 200 OK\r\ncontent-length: none\r\n\r\n");

    let (handled, bytes) = upload.to(|stream| received(odd(stream))).await;

    assert_got(200, &handled);
    assert_eq!(bytes, BYTES);
}

#[tokio::test]
async fn a_target_may_echo_the_body_while_it_reads_it_even_beyond_the_download_limit() {
    for interface in [Interface::Simple, Interface::Wasi] {
        let mut upload = Upload::new(interface, &format!("{PATIENT}\ndownload = \"1000B\"")).await;
        let echoes = |mut stream: TcpStream| {
            write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {BYTES}\r\n\r\n").unwrap();
            std::io::copy(&mut (&stream).take(BYTES), &mut &stream).unwrap()
        };

        let (handled, bytes) = upload.to(echoes).await;

        assert_got(200, &handled);
        assert_eq!(bytes, BYTES, "{interface:?}");
    }
}

#[tokio::test]
async fn an_early_success_is_a_failure_if_the_upload_cannot_finish_in_time() {
    let stalls = async |interface| {
        let mut upload = Upload::new(interface, "deadline = \"3s\"").await;

        let (handled, _unread) = upload.to(responds(ACCEPTED)).await;

        assert!(matches!(outcome_name(&handled.outcome), "retry" | "deadline"), "{handled:?}");
        assert_eq!((handled.http_status, handled.target), (None, Target::Failed), "{handled:?}");
    };

    tokio::join!(stalls(Interface::Simple), stalls(Interface::Wasi));
}

#[tokio::test]
async fn an_early_success_is_a_failure_if_the_plugins_body_fails() {
    let mut upload = Upload::new(Interface::Wasi, "upload = \"1MiB\"").await;
    let reads_on = |stream| responds(ACCEPTED)(stream).read_to_end(&mut vec![]).ok();

    let (handled, _) = upload.to(reads_on).await;

    assert_eq!(outcome_name(&handled.outcome), "retry", "{handled:?}");
    assert!(error(&handled.outcome).contains("limits.upload"), "{handled:?}");
}

#[tokio::test]
async fn a_response_that_precedes_a_reset_reaches_the_plugin() {
    for interface in [Interface::Simple, Interface::Wasi] {
        let mut upload = Upload::new(interface, PATIENT).await;
        for status in [200, 413, 200, 413] {
            // Closing a socket with unread bytes resets the connection.
            let resets = move |mut stream: TcpStream| {
                let response = format!("HTTP/1.1 {status} Early\r\ncontent-length: 3\r\n\r\nwhy");
                stream.write_all(response.as_bytes()).unwrap();
            };

            let (handled, ()) = upload.to(resets).await;

            assert_got(status, &handled);
            assert!(
                matches!(interface, Interface::Wasi) || error(&handled.outcome) == "why",
                "{handled:?}"
            );
        }
    }
}

#[tokio::test]
async fn an_early_rejection_ends_the_upload_and_frees_its_socket() {
    for interface in [Interface::Simple, Interface::Wasi] {
        let mut upload = Upload::new(interface, PATIENT).await;

        let (handled, stream) =
            upload.to(responds("HTTP/1.1 413 Too Large\r\ncontent-length: 3\r\n\r\nwhy")).await;

        assert_got(413, &handled);
        assert!(
            wait_for(Duration::from_secs(60), || stream.take_error().unwrap().is_some()),
            "{interface:?}"
        );
    }
}
