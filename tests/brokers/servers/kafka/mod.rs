//! Apache Kafka: one broker that all tests share, and brokers that a test may kill.

mod topics;

use std::net::TcpStream;
use std::process::Command;
use std::sync::{Arc, OnceLock};

use outboxd_test_support::daemon::{Daemon, certificate};
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::proxy::{Behavior, Proxy};
use outboxd_test_support::stage::PATIENCE;
use outboxd_test_support::tools::{program, tool};
use outboxd_test_support::{repository, wait_for};
use parking_lot::Mutex;
use serde_json::Value;

use super::programs::PASSWORD;

pub const PARTITIONS: i32 = 7;
/// These options shorten the start of a JVM.
const JAVA: &str = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xmn128m -Xmx1g -Djava.io.tmpdir={folder} \
    -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp jars/*";
const CLUSTER_ID: &str = "b3V0Ym94ZC1jbHVzdGVyMQ";
/// How many tests can have a proxy in front of one broker at the same time.
const PROXIES: usize = 4;

pub struct Kafka {
    /// Its port has neither TLS nor authentication.
    pub server: Daemon,
    pub ports: Ports,
    /// Leads to a listener like `ports.secured`.
    pub secured_proxy: Proxy,
    /// A client connects to the address that a listener advertises, so each proxy has a listener of
    /// its own.
    proxies: Mutex<Vec<Arc<Proxy>>>,
    listeners: Vec<Listener>,
}

pub struct Ports {
    /// Requires SASL, without TLS.
    pub login: u16,
    /// Requires mutual TLS and SASL.
    pub secured: u16,
    /// These two ports present the certificates `expired.pem` and `elsewhere.pem`.
    pub expired: u16,
    pub elsewhere: u16,
    /// Advertises a working listener on 127.0.0.2.
    pub redirecting: u16,
}

struct Listener {
    name: String,
    protocol: &'static str,
    address: String,
    advertised: String,
}

impl Listener {
    fn new(name: &str, protocol: &'static str, port: u16) -> Listener {
        let address = format!("127.0.0.1:{port}");
        Listener { name: name.into(), protocol, advertised: address.clone(), address }
    }

    fn behind_proxy(name: &str, protocol: &'static str) -> (Listener, Proxy) {
        let port = reserve_port();
        let proxy = Proxy::for_port(port);
        (
            Listener {
                advertised: format!("127.0.0.1:{}", proxy.port()),
                ..Listener::new(name, protocol, port)
            },
            proxy,
        )
    }

    fn logins(&self) -> String {
        let prefix = format!("listener.name.{}", self.name.to_lowercase());
        let package = "org.apache.kafka.common.security";
        let users = format!("user_shop=\"{PASSWORD}\" user_admin=\"admin-password\"");
        format!(
            "{prefix}.ssl.client.auth=required
            {prefix}.plain.sasl.jaas.config={package}.plain.PlainLoginModule required {users};
            {prefix}.scram-sha-256.sasl.jaas.config={package}.scram.ScramLoginModule required;
            {prefix}.scram-sha-512.sasl.jaas.config={package}.scram.ScramLoginModule required;
            {prefix}.oauthbearer.sasl.jaas.config={package}.oauthbearer.OAuthBearerLoginModule required;
            {prefix}.oauthbearer.sasl.server.callback.handler.class=Broker$Tokens\n"
        )
    }
}

/// Prepares a Java program with the jars of Kafka, Kafka Connect and Debezium.
pub fn java(arguments: &str) -> Daemon {
    tool("jdk");
    let daemon =
        Daemon::new(program("java", "default-jdk-headless"), &format!("{JAVA} {arguments}"));
    // The server's user can't read root's home.
    let mut copy = Command::new("cp");
    copy.arg("-R").arg(tool("kafka")).arg(daemon.folder().join("jars"));
    assert!(copy.status().expect("cp runs").success());
    daemon
}

impl Kafka {
    /// The broker of all tests that don't kill it. Nobody may use the topic `forbidden`, and only
    /// the administrator may create `orders-later`.
    pub fn shared() -> Arc<Kafka> {
        static SHARED: OnceLock<Arc<Kafka>> = OnceLock::new();
        let start = || {
            let kafka = Kafka::cluster(1).remove(0);
            remove_at_exit(&kafka);
            kafka.admin(&["deny", "ALL:forbidden", "CREATE:", "CREATE:orders-later"]);
            kafka
        };
        SHARED.get_or_init(start).clone()
    }

    /// Starts brokers with IDs from 1. Each is a controller too.
    pub fn cluster(size: usize) -> Vec<Arc<Kafka>> {
        let controllers: Vec<u16> = (0..size).map(|_| reserve_port()).collect();
        let brokers: Vec<_> = (1..=size).map(|id| Arc::new(Kafka::new(id, &controllers))).collect();
        start_together(&brokers);
        brokers
    }

    fn new(id: usize, controllers: &[u16]) -> Kafka {
        let users = ["256", "512"]
            .map(|bits| format!("--add-scram SCRAM-SHA-{bits}=[name=shop,password={PASSWORD}]"));
        let format = format!(
            "format --ignore-formatted -t {CLUSTER_ID} -c server.properties {}",
            users.join(" ")
        );
        let mut server =
            java(&format!("Broker.java {format}")).file("Broker.java", include_str!("Broker.java"));
        for name in ["good", "expired", "elsewhere"] {
            let read = |file: &str| std::fs::read_to_string(certificate(file)).expect("a file");
            server = server.file(
                &format!("{name}.keystore"),
                &(read("loopback.key") + &read(&format!("{name}.pem"))),
            );
        }
        let [login, secured, expired, elsewhere, redirecting, other] =
            [(); 6].map(|()| reserve_port());
        let other = format!("127.0.0.2:{other}");
        let (proxied, secured_proxy) = Listener::behind_proxy("SECURED_PROXY", "SASL_SSL");
        let (mut listeners, proxies): (Vec<_>, Vec<_>) = (0..PROXIES)
            .map(|number| Listener::behind_proxy(&format!("PROXY{number}"), "PLAINTEXT"))
            .unzip();
        listeners.extend([
            proxied,
            Listener::new("CONTROLLER", "PLAINTEXT", controllers[id - 1]),
            Listener::new("PLAINTEXT", "PLAINTEXT", server.port),
            Listener::new("LOGIN", "SASL_PLAINTEXT", login),
            Listener::new("SECURED", "SASL_SSL", secured),
            Listener::new("EXPIRED", "SSL", expired),
            Listener::new("ELSEWHERE", "SSL", elsewhere),
            Listener {
                advertised: other.clone(),
                ..Listener::new("REDIRECTING", "PLAINTEXT", redirecting)
            },
            Listener {
                name: "OTHER".into(),
                protocol: "PLAINTEXT",
                advertised: other.clone(),
                address: other,
            },
        ]);
        Kafka {
            server: server.file("server.properties", &properties(id, controllers, &listeners)),
            ports: Ports { login, secured, expired, elsewhere, redirecting },
            secured_proxy,
            proxies: Mutex::new(proxies.into_iter().map(Arc::new).collect()),
            listeners,
        }
    }

    /// Starts the broker, also after a kill, and waits for all of its listeners.
    pub fn start(&self) {
        self.server.start();
        assert!(wait_for(PATIENCE, || self.is_running()), "{}", self.server.output());
    }

    pub fn is_running(&self) -> bool {
        self.listeners.iter().all(|listener| TcpStream::connect(&listener.address).is_ok())
    }

    /// Waits for a proxy that no other test holds.
    pub fn proxy(&self) -> Arc<Proxy> {
        let mut free = None;
        wait_for(10 * PATIENCE, || {
            free = self.proxies.lock().iter().find(|proxy| Arc::strong_count(proxy) == 1).cloned();
            free.is_some()
        });
        let proxy = free.expect("another test releases its proxy");
        proxy.cut();
        proxy.behave(Behavior::Forward);
        proxy
    }

    /// Calls a function of `admin.py`.
    pub fn admin(&self, arguments: &[&str]) -> Value {
        let mut python = Command::new(tool("broker-readers").join("bin/python"));
        python
            .arg(repository().join("tests/brokers/servers/kafka/admin.py"))
            .arg(self.server.port.to_string());
        let output = python.args(arguments).output().expect("it runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    /// Limits the bytes a second of the producers with this client ID.
    pub fn set_quota(&self, client_id: &str, bytes: usize) {
        let mut java = Command::new("java");
        java.arg("-cp").arg(tool("kafka").join("*")).arg("org.apache.kafka.tools.ConfigCommand");
        java.args([
            "--bootstrap-server",
            &format!("127.0.0.1:{}", self.server.port),
            "--alter",
            "--client",
            client_id,
        ]);
        let output = java
            .args(["--add-config", &format!("producer_byte_rate={bytes}")])
            .output()
            .expect("it runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

/// Starts those brokers that don't run. None opens its port before most controllers do.
pub fn start_together(brokers: &[Arc<Kafka>]) {
    std::thread::scope(|scope| {
        for broker in brokers.iter().filter(|broker| !broker.is_running()) {
            scope.spawn(|| broker.start());
        }
    });
}

fn properties(id: usize, controllers: &[u16], listeners: &[Listener]) -> String {
    let list =
        |entry: fn(&Listener) -> String| listeners.iter().map(entry).collect::<Vec<_>>().join(",");
    let voters: Vec<_> =
        (1..).zip(controllers).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let with_logins = listeners.iter().filter(|listener| listener.protocol.starts_with("SASL"));
    // Controllers can't read the ACLs until they have elected a leader.
    let nodes = if controllers.len() > 1 { ";User:ANONYMOUS" } else { "" };
    let lines = [
        include_str!("server.properties").into(),
        format!("node.id={id}"),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("super.users=User:admin{nodes}"),
        format!("num.partitions={PARTITIONS}"),
        format!("listeners={}", list(|one| format!("{}://{}", one.name, one.address))),
        format!(
            "advertised.listeners={}",
            list(|one| format!("{}://{}", one.name, one.advertised))
        ),
        format!(
            "listener.security.protocol.map={}",
            list(|one| format!("{}:{}", one.name, one.protocol))
        ),
        with_logins.map(Listener::logins).collect(),
    ];
    lines.join("\n")
}

/// Kills a broker and deletes its folder when the tests end. A static value is never dropped.
#[allow(unsafe_code, reason = "the handler takes no arguments, and does not unwind")]
pub fn remove_at_exit(broker: &Arc<Kafka>) {
    static BROKERS: Mutex<Vec<Arc<Kafka>>> = Mutex::new(Vec::new());
    unsafe extern "C" {
        fn atexit(handler: extern "C" fn()) -> i32;
    }
    extern "C" fn remove() {
        for broker in BROKERS.lock().drain(..) {
            broker.server.kill();
            let _ = std::fs::remove_dir_all(broker.server.folder());
        }
    }
    BROKERS.lock().push(broker.clone());
    unsafe { atexit(remove) };
}
