//! A guest's HTTP requests: what the host sends, which addresses it connects to, and how it handles
//! misbehaving servers.

use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use outboxd_base::plugins::CallResult;
use outboxd_core::Outcome;
use outboxd_plugin::{OnePlugin, SandboxOptions};

use crate::guest::{REPORT_RESPONSE, gets_its_payload, sends_with};
use crate::harness::{call, error, load, load_with, options, outcome_name};
use crate::resolver::FakeResolver;
use crate::server::{Server, respond};

fn with_resolver(names: &Arc<FakeResolver>) -> SandboxOptions {
    SandboxOptions { resolver: names.clone(), ..options() }
}

fn grant(server: &Server) -> String {
    format!("[limits]\ndeadline = \"6s\"\n[grants]\nhosts = [\"{}\"]", server.url())
}

async fn get(plugin: &OnePlugin, url: &str) -> CallResult {
    call(plugin, url).await
}

#[tokio::test]
async fn a_request_goes_out_in_origin_form_with_the_hosts_own_headers() {
    let server = Server::start(|stream, _| respond(stream, "200 OK", "thanks"));
    let headers = [
        ("host", "evil.example"),
        ("content-length", "999"),
        ("connection", "x-hop"),
        ("x-hop", "1"),
        ("te", "trailers"),
        ("x-mine", "yes"),
    ];
    let guest = sends_with(
        "POST",
        &format!("{}/hook?x=1#frag", server.url()),
        &headers,
        "{\"a\":1}",
        REPORT_RESPONSE,
    );
    let plugin = load(&guest, &grant(&server)).await.unwrap();

    let handled = call(&plugin, "{}").await;

    assert_eq!(handled.outcome, Outcome::Cancel { error: "thanks".into() });
    assert_eq!(handled.http_status, Some(200));
    assert_eq!(handled.response_excerpt.as_deref(), Some("thanks"));
    let request = server.requests().remove(0);
    let mut lines: Vec<&str> = request.split("\r\n").collect();
    assert_eq!(lines.remove(0), "POST /hook?x=1 HTTP/1.1");
    assert_eq!(lines.pop(), Some("{\"a\":1}"));
    lines.retain(|line| !line.is_empty());
    lines.sort_unstable();
    let agent = format!("user-agent: outboxd/{}", env!("CARGO_PKG_VERSION"));
    let host = format!("host: {}", server.address);
    assert_eq!(
        lines,
        ["accept-encoding: identity", "content-length: 7", &host, &agent, "x-mine: yes"]
    );
}

#[tokio::test]
async fn a_guest_may_set_its_own_user_agent_and_encodings() {
    let server = Server::start(|stream, _| respond(stream, "200 OK", "thanks"));
    let guest = sends_with(
        "POST",
        &server.url(),
        &[("User-Agent", "shop/1"), ("Accept-Encoding", "gzip")],
        "",
        REPORT_RESPONSE,
    );
    let plugin = load(&guest, &grant(&server)).await.unwrap();

    call(&plugin, "{}").await;

    let request = server.requests().remove(0).to_lowercase();
    assert!(
        request.matches("user-agent:").count() == 1 && request.contains("user-agent: shop/1\r\n"),
        "{request}"
    );
    assert!(
        request.contains("accept-encoding: gzip\r\n") && !request.contains("identity"),
        "{request}"
    );
}

#[tokio::test]
async fn a_host_with_dead_first_addresses_is_reached_by_the_other_family() {
    let server = Server::start(|stream, _| respond(stream, "200 OK", "reached"));
    let names = Arc::new(FakeResolver::default());
    names.set("hooks.example.com", &[&["::1", "::1", "::1", "::1", "127.0.0.1"]]);
    let port = server.address.port();
    let manifest = format!(
        "[grants]\nhosts = [\"http://hooks.example.com:{port}\"]\nprivate_networks = [\"127.0.0.1/32\", \"::1/128\"]"
    );
    let plugin = load_with(with_resolver(&names), &gets_its_payload(), &manifest).await.unwrap();

    let handled = get(&plugin, &format!("http://hooks.example.com:{port}/")).await;

    assert_eq!(handled.outcome, Outcome::Cancel { error: "reached".into() });
}

#[tokio::test]
async fn localhost_is_reached_if_only_its_ipv4_address_is_granted() {
    let server = Server::start(|stream, _| respond(stream, "200 OK", "reached"));
    let names = Arc::new(FakeResolver::default());
    names.set("localhost", &[&["::1", "127.0.0.1"]]);
    let url = format!("http://localhost:{}", server.address.port());
    let manifest = format!("[grants]\nhosts = [\"{url}\"]\nprivate_networks = [\"127.0.0.0/8\"]");
    let plugin = load_with(with_resolver(&names), &gets_its_payload(), &manifest).await.unwrap();

    assert_eq!(get(&plugin, &url).await.outcome, Outcome::Cancel { error: "reached".into() });
}

#[tokio::test]
async fn a_redirect_is_returned_to_the_guest_and_not_followed() {
    let canary = Server::start(|stream, _| respond(stream, "200 OK", "canary"));
    for location in
        [canary.url(), format!("//{}/", canary.address), format!("https://{}/", canary.address)]
    {
        let expected = format!("moved [redirected to {location}]");
        let server = Server::start(move |stream, _| {
            let _ = write!(
                stream,
                "HTTP/1.1 307 Temporary Redirect\r\nlocation: {location}\r\ncontent-length: 5\r\n\r\nmoved"
            );
        });
        let plugin = load(&gets_its_payload(), &grant(&server)).await.unwrap();

        let handled = get(&plugin, &server.url()).await;

        assert_eq!(handled.outcome, Outcome::Cancel { error: expected });
        assert_eq!(handled.http_status, Some(307));
        // The guest's own second request is checked like its first.
        let second = get(&plugin, &canary.url()).await;
        assert!(error(&second.outcome).starts_with("0 [denied"), "{second:?}");
    }
    assert_eq!(canary.connections(), 0);
}

/// Sends a guest's request to a misbehaving server, and checks that the outcome and the error start
/// with `expect`. `case` names the misbehavior.
async fn assert_outcome(case: &str, server: Server, expect: &str) {
    let plugin = load(&gets_its_payload(), &grant(&server)).await.unwrap();

    let handled = get(&plugin, &format!("{}/", server.url())).await;

    let came_to = format!("{} {}", outcome_name(&handled.outcome), error(&handled.outcome));
    assert!(came_to.starts_with(expect), "{case}: expected {expect:?}, came to {came_to:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_to_a_server_that_never_finishes_its_response_ends_by_the_deadline() {
    let wait = || std::thread::sleep(Duration::from_secs(15));
    tokio::join!(
        assert_outcome("silent", Server::start(move |_, _| wait()), "retry 4"),
        assert_outcome("does not even read", Server::raw(move |_, _| wait()), "retry 4"),
        assert_outcome(
            "drips its head",
            Server::start(|stream, _| {
                for byte in b"HTTP/1.1 200 OK\r\nx-slow: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
                    .iter()
                    .cycle()
                    .take(100)
                {
                    let _ = stream.write_all(&[*byte]);
                    std::thread::sleep(Duration::from_millis(150));
                }
            }),
            "retry 4"
        ),
        assert_outcome(
            "drips its body",
            Server::start(|stream, _| {
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1000\r\n\r\n");
                for _ in 0..100 {
                    let _ = stream.write_all(b"x");
                    std::thread::sleep(Duration::from_millis(150));
                }
            }),
            "deadline"
        ),
        assert_outcome(
            "stops half-way",
            Server::start(move |stream, _| {
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1000\r\n\r\nhalf");
                wait();
            }),
            "retry"
        ),
    );
}

fn endless(stream: &mut TcpStream, head: &str, chunk: &[u8]) {
    let _ = stream.write_all(head.as_bytes());
    // The test ends after 1 GiB in any case.
    for _ in 0..(1 << 30) / chunk.len() {
        if stream.write_all(chunk).is_err() {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_that_send_too_much_or_nonsense_are_cut_off() {
    let zeros = vec![b'0'; 64 << 10];
    assert_outcome(
        "endless body",
        Server::start({
            let zeros = zeros.clone();
            move |stream, _| endless(stream, "HTTP/1.1 200 OK\r\n\r\n", &zeros)
        }),
        "retry 5 [the response bodies",
    )
    .await;
    assert_outcome(
        "endless chunks",
        Server::start(|stream, _| {
            let chunk = [b"1000\r\n".as_slice(), &[b'0'; 4096], b"\r\n"].concat();
            endless(stream, "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n", &chunk);
        }),
        "retry 5 [the response bodies",
    )
    .await;
    assert_outcome(
        "endless head",
        Server::start(|stream, _| {
            endless(stream, "HTTP/1.1 200 OK\r\n", b"x-header: some value\r\n")
        }),
        "retry 6",
    )
    .await;
    assert_outcome(
        "one endless header",
        Server::start(move |stream, _| endless(stream, "HTTP/1.1 200 OK\r\nx: ", &zeros)),
        "retry 6",
    )
    .await;
    assert_outcome(
        "endless interim answers",
        Server::start(|stream, _| endless(stream, "", b"HTTP/1.1 100 Continue\r\n\r\n")),
        "",
    )
    .await;
    assert_outcome("closes at once", Server::raw(|_, _| {}), "retry 6").await;
    assert_outcome(
        "closes after the request",
        Server::start(|stream, _| drop(stream.shutdown(std::net::Shutdown::Both))),
        "retry 6",
    )
    .await;
    assert_outcome(
        "closes half-way",
        Server::start(|stream, _| {
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1000\r\n\r\nhalf");
            let _ = stream.shutdown(std::net::Shutdown::Both);
        }),
        "retry 6 [the target closed the connection in the middle of its response",
    )
    .await;
    assert_outcome(
        "speaks no HTTP",
        Server::start(|stream, _| drop(stream.write_all(b"220 mail.example ESMTP\r\n"))),
        "retry 6 [not valid HTTP",
    )
    .await;
    assert_outcome(
        "resets",
        // Closing a socket with unread bytes resets it.
        Server::raw(|stream, _| drop(stream.peek(&mut [0]))),
        "retry 6 [the target reset the connection before it responded",
    )
    .await;
    assert_outcome(
        "two lengths",
        Server::start(|stream, _| {
            drop(
                stream.write_all(
                    b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\nab",
                ),
            )
        }),
        "retry 6",
    )
    .await;
    assert_outcome(
        "a length beyond numbers",
        Server::start(|stream, _| {
            drop(
                stream.write_all(
                    b"HTTP/1.1 200 OK\r\ncontent-length: 99999999999999999999999\r\n\r\n",
                ),
            )
        }),
        "retry 6",
    )
    .await;
    assert_outcome(
        "two answers to one request",
        Server::start(|stream, _| {
            respond(stream, "200 OK", "first");
            respond(stream, "200 OK", "second");
        }),
        "cancelled first",
    )
    .await;
}

#[tokio::test]
async fn the_host_never_decompresses() {
    // The start of a gzip file: the guest gets these very bytes.
    let bomb = vec![0x1f_u8, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3];
    let server = Server::start(move |stream, _| {
        let _ = write!(
            stream,
            "HTTP/1.1 200 OK\r\ncontent-encoding: gzip\r\ncontent-length: {}\r\n\r\n",
            bomb.len()
        );
        let _ = stream.write_all(&bomb);
    });
    let length =
        "(if (i32.ne (i32.load (i32.const 148)) (i32.const 10)) (then unreachable)) (call $ok)";
    let plugin =
        load(&sends_with("GET", &server.url(), &[], "", length), &grant(&server)).await.unwrap();

    assert_eq!(call(&plugin, "{}").await.outcome, Outcome::Success);
}

#[tokio::test]
async fn a_tls_handshake_that_hangs_fails_at_the_plugins_timeout() {
    let server = Server::raw(|stream, _| drop(std::io::copy(stream, &mut std::io::sink())));
    let url = format!("https://{}", server.address);
    let with_timeout = sends_with("GET", &url, &[], "", crate::guest::REPORT_RESPONSE).replace(
        "(i32.const 0) (i64.const 0) (i32.const 128)",
        "(i32.const 1) (i64.const 2000) (i32.const 128)",
    );
    let plugin = load(&with_timeout, &format!("[grants]\nhosts = [\"{url}\"]")).await.unwrap();

    let handled = call(&plugin, "{}").await;

    assert!(
        error(&handled.outcome).starts_with("3 [TLS failed: the handshake timed out"),
        "{handled:?}"
    );
}

#[tokio::test]
async fn a_name_is_resolved_once_and_every_address_of_it_is_checked() {
    let server = Server::start(|stream, _| respond(stream, "200 OK", "inside"));
    let names = Arc::new(FakeResolver::default());
    let port = server.address.port();
    // The first look-up gives a granted address, the second would give the server's. There is no
    // second.
    names.set("rebinds.example.com", &[&["127.0.0.2"], &["127.0.0.1"]]);
    names.set("mixed.example.com", &[&["127.0.0.2", "127.0.0.1"]]);
    names.set("home.example.com", &[&["127.0.0.1"]]);
    names.set("mapped.example.com", &[&["::ffff:127.0.0.1"]]);
    let manifest = format!(
        "[grants]\nhosts = [\"http://*.example.com:{port}\"]\nprivate_networks = [\"127.0.0.2/32\"]"
    );
    let plugin = load_with(with_resolver(&names), &gets_its_payload(), &manifest).await.unwrap();

    for name in ["mixed", "home", "mapped"] {
        let handled = get(&plugin, &format!("http://{name}.example.com:{port}/")).await;
        assert!(error(&handled.outcome).contains("is not a public address"), "{name}: {handled:?}");
    }
    let before = names.lookups.load(Ordering::SeqCst);
    get(&plugin, &format!("http://rebinds.example.com:{port}/")).await;

    assert_eq!(names.lookups.load(Ordering::SeqCst) - before, 1);
    assert_eq!(server.connections(), 0);
}

#[tokio::test]
async fn the_relays_own_listeners_and_the_database_are_out_of_reach_even_if_everything_is_granted()
{
    let admin = Server::start(|stream, _| respond(stream, "200 OK", "admin"));
    let names = Arc::new(FakeResolver::default());
    names.set("admin.example.com", &[&["127.0.0.1"]]);
    let options =
        SandboxOptions { refused_addresses: vec![admin.address], ..with_resolver(&names) };
    let manifest = "[grants]\nhosts = [\"http://127.0.0.1:*\", \"http://*.example.com:*\"]\nprivate_networks = [\"127.0.0.0/8\"]";
    let plugin = load_with(options, &gets_its_payload(), manifest).await.unwrap();

    for host in ["127.0.0.1", "admin.example.com"] {
        let handled = get(&plugin, &format!("http://{host}:{}/", admin.address.port())).await;
        assert!(error(&handled.outcome).contains("own listener or its database"), "{handled:?}");
    }

    assert_eq!(admin.connections(), 0);
}
