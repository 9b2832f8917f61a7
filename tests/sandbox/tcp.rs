//! Raw TCP connections: grants, name resolution and limits.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use outboxd_core::{RetryPolicy, Target};
use outboxd_plugin::egress::{Resolve, TcpPeer};
use outboxd_plugin::{Ceiling, Content, Manifest, OnePlugin, SandboxOptions};
use outboxd_test_support::{guests, wait_for};
use serde_json::{Value, json};

use crate::harness::{cache, call, ceiling, error, options, outcome_name};
use crate::resolver::FakeResolver;
use crate::ssrf::HOSTS;

const PATIENCE: Duration = Duration::from_secs(20);

/// A TCP server that responds to every read, by default with `pong`.
struct Peer {
    address: SocketAddr,
    connections: Arc<AtomicUsize>,
    /// How many connections have been closed.
    gone: Arc<AtomicUsize>,
}

impl Peer {
    fn start() -> Peer {
        Peer::responding_with(b"pong")
    }

    fn responding_with(response: &'static [u8]) -> Peer {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let peer = Peer {
            address: listener.local_addr().unwrap(),
            connections: Arc::default(),
            gone: Arc::default(),
        };
        let connections = peer.connections.clone();
        let gone = peer.gone.clone();
        std::thread::spawn(move || {
            for connection in listener.incoming() {
                connections.fetch_add(1, Ordering::SeqCst);
                let gone = gone.clone();
                std::thread::spawn(move || {
                    serve(connection.unwrap(), response);
                    gone.fetch_add(1, Ordering::SeqCst);
                });
            }
        });
        peer
    }

    fn port(&self) -> u16 {
        self.address.port()
    }

    fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }
}

fn serve(mut connection: TcpStream, response: &[u8]) {
    let mut bytes = [0; 4096];
    while connection.read(&mut bytes).is_ok_and(|read| read > 0)
        && connection.write_all(response).is_ok()
    {}
}

/// The guest `verbs` with a manifest. The operator allows these peers.
pub(crate) async fn load(options: SandboxOptions, peers: &[String], manifest: &str) -> OnePlugin {
    let tcp = peers.iter().map(|peer| TcpPeer::parse(peer).unwrap()).collect();
    let ceiling = Ceiling { tcp, ..ceiling() };
    let parsed =
        Manifest::parse("verbs.toml", manifest, "verbs", &ceiling, &RetryPolicy::default());
    let parsed = parsed.unwrap_or_else(|errors| panic!("{errors:?}"));
    let component = std::fs::read(guests::guest("verbs")).unwrap();
    let content = Content::new(component.into(), Some(manifest.into()));
    OnePlugin::load(options, Some(cache()), "verbs", content, parsed).await.unwrap()
}

/// Like [`load`], with one granted peer, and with `more` in its manifest.
async fn granted(peer: &str, more: &str) -> OnePlugin {
    load(options(), &[peer.into()], &format!("{more}\n[grants]\ntcp = [\"{peer}\"]")).await
}

/// Sends the guest a command, and returns what it reports.
async fn run_command(plugin: &OnePlugin, command: Value) -> String {
    let handled = call(plugin, &command.to_string()).await;
    assert_eq!(outcome_name(&handled.outcome), "cancelled", "{:?}", handled.outcome);
    error(&handled.outcome).to_owned()
}

fn ping(address: impl ToString) -> Value {
    json!({ "do": "tcp", "address": address.to_string(), "send": "ping", "read": 4 })
}

#[tokio::test]
async fn a_granted_address_is_reached_and_no_other() {
    let peer = Peer::start();
    let other = Peer::start();
    let plugin = granted(&peer.address.to_string(), "").await;

    assert_eq!(run_command(&plugin, ping(peer.address)).await, "read pong");
    for elsewhere in [
        other.address.to_string(),
        format!("127.0.0.2:{}", peer.port()),
        format!("[::1]:{}", peer.port()),
    ] {
        let said = run_command(&plugin, ping(&elsewhere)).await;
        assert!(said.starts_with("0 times, then Permission denied"), "{elsewhere}: {said}");
    }
    assert_eq!((peer.connections(), other.connections()), (1, 0));
}

#[tokio::test]
async fn without_a_grant_a_connection_is_denied_with_the_reason() {
    let peer = Peer::start();
    let plugin = load(options(), &[peer.address.to_string()], "").await;

    let handled = call(&plugin, &ping(peer.address).to_string()).await;

    let said = error(&handled.outcome);
    assert!(
        said.starts_with("0 times, then Permission denied") && said.contains("no TCP is granted"),
        "{said}"
    );
    assert_eq!(peer.connections(), 0);
}

fn with_resolver(names: &Arc<FakeResolver>) -> SandboxOptions {
    SandboxOptions { resolver: names.clone(), ..options() }
}

#[tokio::test]
async fn a_granted_name_is_looked_up_and_every_address_of_it_is_checked() {
    let peer = Peer::start();
    let name = format!("redis.test:{}", peer.port());
    let networks = "private_networks = [\"127.0.0.1/32\"]";
    for (addresses, networks, reached) in [
        (&["127.0.0.1"][..], networks, true),
        (&["127.0.0.1"], "", false),
        (&["127.0.0.1", "127.0.0.2"], networks, false),
        (&["127.0.0.2", "127.0.0.1"], networks, false),
        (&["::ffff:127.0.0.2", "127.0.0.1"], networks, false),
    ] {
        let names = Arc::new(FakeResolver::default());
        names.set("redis.test", &[addresses]);
        let manifest = format!("[grants]\ntcp = [\"{name}\"]\n{networks}");
        let plugin = load(with_resolver(&names), std::slice::from_ref(&name), &manifest).await;
        let before = peer.connections();

        let said = run_command(&plugin, ping(&name)).await;

        assert_eq!(said == "read pong", reached, "{addresses:?}: {said}");
        assert_eq!(peer.connections() - before, usize::from(reached), "{addresses:?}");
    }
}

#[tokio::test]
async fn dns_rebinding_reaches_no_forbidden_address() {
    let peer = Peer::start();
    let name = format!("redis.test:{}", peer.port());
    let names = Arc::new(FakeResolver::default());
    names.set("redis.test", &[&["127.0.0.2"], &["127.0.0.1"]]);
    let manifest = format!("[grants]\ntcp = [\"{name}\"]\nprivate_networks = [\"127.0.0.2/32\"]");
    let plugin = load(with_resolver(&names), std::slice::from_ref(&name), &manifest).await;

    for _ in 0..2 {
        call(&plugin, &ping(&name).to_string()).await;
    }

    // The address alone was never granted either.
    let said = run_command(&plugin, ping(peer.address)).await;
    assert!(said.starts_with("0 times, then Permission denied"), "{said}");
    assert_eq!(peer.connections(), 0);
}

#[tokio::test]
async fn no_other_name_is_looked_up_however_it_is_written() {
    let peer = Peer::start();
    let name = format!("redis.test:{}", peer.port());
    let names = Arc::new(FakeResolver::default());
    names.set("redis.test", &[&["127.0.0.1"]]);
    let manifest = format!("[grants]\nprivate_networks = [\"127.0.0.0/8\"]\ntcp = [\"{name}\"]");
    let plugin = load(with_resolver(&names), std::slice::from_ref(&name), &manifest).await;
    let odd = "secret.elsewhere.test redis.test. .redis.test redis..test xredis.test redis.testx redis%2etest redis.test%00 \
        redis.test@elsewhere.test elsewhere.test@redis.test redis.test#x";

    for host in HOSTS.split_whitespace().chain(odd.split_whitespace()) {
        let said = run_command(&plugin, ping(format!("{host}:{}", peer.port()))).await;
        assert!(said.starts_with("0 times, then "), "{host}: {said}");
    }

    assert_eq!((names.lookups.load(Ordering::SeqCst), peer.connections()), (0, 0));
}

#[tokio::test]
async fn the_relays_own_listeners_and_the_database_are_refused_however_they_are_granted() {
    let peer = Peer::start();
    let names = Arc::new(FakeResolver::default());
    names.set("redis.test", &[&["127.0.0.1"]]);
    let granted = [peer.address.to_string(), format!("redis.test:{}", peer.port())];
    let manifest = format!("[grants]\nprivate_networks = [\"127.0.0.0/8\"]\ntcp = {granted:?}");
    let options = SandboxOptions { refused_addresses: vec![peer.address], ..with_resolver(&names) };
    let plugin = load(options, &granted, &manifest).await;

    for address in &granted {
        let said = run_command(&plugin, ping(address)).await;
        assert!(said.starts_with("0 times, then "), "{said}");
    }

    assert_eq!(peer.connections(), 0);
}

#[tokio::test]
async fn connections_and_bytes_are_limited_as_requests_are() {
    let peer = Peer::start();
    let limits = "[limits]\nrequests = 3\nupload = \"64KiB\"\ndownload = \"8B\"";
    let plugin = granted(&peer.address.to_string(), limits).await;
    let command = |times: u32, send: u32, read: u32| json!({ "do": "tcp", "address": peer.address.to_string(), "times": times, "send": send, "read": read });

    assert_eq!(run_command(&plugin, command(3, 1, 0)).await, "read   ");
    assert!(
        run_command(&plugin, command(4, 1, 0)).await.starts_with("3 times, then Permission denied")
    );
    assert_eq!(run_command(&plugin, command(2, 1, 4)).await, "read pong pong");
    assert!(run_command(&plugin, command(3, 1, 4)).await.starts_with("2 times, then "));
    assert_eq!(run_command(&plugin, command(1, 65536, 0)).await, "read ");
    assert!(run_command(&plugin, command(1, 65537, 0)).await.starts_with("0 times, then "));
}

#[tokio::test]
async fn a_peer_has_failed_when_none_of_its_addresses_accepts_a_connection() {
    let peer = Peer::start();
    let name = format!("redis.test:{}", peer.port());
    let manifest = format!("[grants]\ntcp = [\"{name}\"]\nprivate_networks = [\"127.0.0.0/8\"]");
    for (addresses, target) in
        [(&["127.0.0.2"][..], Target::Failed), (&["127.0.0.2", "127.0.0.1"], Target::Unseen)]
    {
        let names = Arc::new(FakeResolver::default());
        names.set("redis.test", &[addresses]);
        let plugin = load(with_resolver(&names), std::slice::from_ref(&name), &manifest).await;

        let handled = call(&plugin, &ping(&name).to_string()).await;

        assert_eq!(handled.target, target, "{handled:?}");
    }
    assert_eq!(peer.connections(), 1);
}

#[tokio::test]
async fn a_failed_lookup_is_no_target_failure_if_another_name_connects() {
    let peer = Peer::start();
    let gone = format!("gone.test:{}", peer.port());
    let name = format!("redis.test:{}", peer.port());
    let granted = [gone.clone(), name.clone()];
    let names = Arc::new(FakeResolver::default());
    names.set("redis.test", &[&["127.0.0.1"]]);
    let manifest = format!("[grants]\ntcp = {granted:?}\nprivate_networks = [\"127.0.0.0/8\"]");
    let plugin = load(with_resolver(&names), &granted, &manifest).await;

    for (or, target) in [(&gone, Target::Failed), (&name, Target::Unseen)] {
        let handled =
            call(&plugin, &json!({ "do": "tcp", "address": gone, "or": or }).to_string()).await;

        assert_eq!(handled.target, target, "{handled:?}");
    }
    assert_eq!(names.lookups.load(Ordering::SeqCst), 4);
}

/// A port whose queue of connections is full: a new connection is neither opened nor refused.
fn full_port() -> (SocketAddr, impl Sized) {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = socket.listen(1).unwrap();
    let address = listener.local_addr().unwrap();
    let mut waiting = vec![];
    while let Ok(connection) = TcpStream::connect_timeout(&address, Duration::from_millis(500)) {
        waiting.push(connection);
        assert!(waiting.len() < 100, "{address} takes every connection");
    }
    (address, (listener, waiting))
}

#[tokio::test]
async fn a_peer_that_does_not_accept_a_connection_by_the_deadline_has_failed() {
    let (address, _full) = full_port();
    let plugin = granted(&address.to_string(), "[limits]\ndeadline = \"500ms\"").await;

    let handled = call(&plugin, &ping(address).to_string()).await;

    assert_eq!(
        (outcome_name(&handled.outcome), handled.target),
        ("deadline", Target::Failed),
        "{handled:?}"
    );
}

/// A resolver that never responds.
struct Silent;

impl Resolve for Silent {
    fn resolve<'a>(
        &'a self,
        _name: &'a str,
    ) -> Pin<Box<dyn Future<Output = std::io::Result<Vec<IpAddr>>> + Send + 'a>> {
        Box::pin(std::future::pending())
    }
}

#[tokio::test]
async fn a_name_that_no_name_server_responds_to_fails_before_the_deadline() {
    let options = SandboxOptions { resolver: Arc::new(Silent), ..options() };
    let manifest = "[limits]\ndeadline = \"3s\"\n[grants]\ntcp = [\"redis.test:6379\"]";
    let plugin = load(options, &["redis.test:6379".into()], manifest).await;

    let handled = call(&plugin, &ping("redis.test:6379").to_string()).await;

    assert_eq!(handled.target, Target::Failed);
    assert!(
        error(&handled.outcome).contains("redis.test: no name server responded in time"),
        "{handled:?}"
    );
}

#[tokio::test]
async fn each_lookup_counts_toward_limits_requests() {
    let names = Arc::new(FakeResolver::default());
    names.set("redis.test", &[&["127.0.0.2"]]);
    let manifest = "[limits]\nrequests = 2\n[grants]\ntcp = [\"redis.test:6379\"]\nprivate_networks = [\"127.0.0.2/32\"]";
    let plugin = load(with_resolver(&names), &["redis.test:6379".into()], manifest).await;

    let said =
        run_command(&plugin, json!({ "do": "look-up", "address": "redis.test:6379", "times": 3 }))
            .await;

    assert!(said.starts_with("2 times, then "), "{said}");
    assert_eq!(names.lookups.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn an_instance_holds_no_more_than_sixteen_sockets() {
    let peer = Peer::start();
    let plugin = granted(&peer.address.to_string(), "[limits]\nrequests = 100").await;
    let command =
        |times: u32| json!({ "do": "tcp", "address": peer.address.to_string(), "times": times });

    assert!(run_command(&plugin, command(16)).await.starts_with("read "));
    assert!(run_command(&plugin, command(17)).await.starts_with("16 times, then "));
}

#[tokio::test]
async fn a_silent_peer_costs_no_more_than_the_deadline_and_loses_the_connection() {
    let peer = Peer::responding_with(b"");
    let plugin = granted(&peer.address.to_string(), "[limits]\ndeadline = \"300ms\"").await;

    let handled = call(&plugin, &ping(peer.address).to_string()).await;

    assert_eq!(outcome_name(&handled.outcome), "deadline");
    assert!(
        wait_for(PATIENCE, || peer.gone.load(Ordering::SeqCst) == 1),
        "the connection is still open"
    );
}

#[tokio::test]
async fn a_guest_cannot_listen_on_a_port() {
    let peer = Peer::start();
    let plugin = granted(&peer.address.to_string(), "").await;

    for address in ["127.0.0.1:0", "0.0.0.0:0", "[::]:0", "0.0.0.0:8080"] {
        let said = run_command(&plugin, json!({ "do": "listen", "address": address })).await;
        assert!(said.starts_with("refused: "), "{address}: {said}");
    }
}

#[tokio::test]
async fn a_reused_instance_keeps_its_connection_and_each_message_has_its_own_byte_limit() {
    let peer = Peer::start();
    let limits = "[instances]\nreuse = 100\n[limits]\nrequests = 1\ndownload = \"4B\"";
    let plugin = granted(&peer.address.to_string(), limits).await;
    let command = |read: u32| json!({ "do": "tcp-kept", "address": peer.address.to_string(), "send": "ping", "read": read });

    for _ in 0..5 {
        assert_eq!(run_command(&plugin, command(4)).await, "read pong");
    }
    let said = run_command(&plugin, command(5)).await;

    assert!(said.starts_with("failed: "), "{said}");
    assert_eq!(peer.connections(), 1);
}
