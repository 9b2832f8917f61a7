//! TLS and authentication. Each server also requires a client certificate.

use outboxd_brokers::Protocol;

use crate::broker_stage::BrokerStage as _;
use crate::servers::TestBroker;
use crate::servers::programs::{self, PASSWORD};
use outboxd_test_support::daemon::{Daemon, certificate};
use outboxd_test_support::stage::Stage;

/// A port with TLS, and its URL with a user and a password.
pub struct Secured {
    pub port: u16,
    pub url: String,
    _server: Option<Daemon>,
}

/// Returns a TLS port of the broker that presents `certificate`. NATS starts TLS within its own
/// protocol, so it gets a separate server instead of a TLS proxy.
pub fn secured(peer: &TestBroker, certificate: &str) -> Secured {
    let server = match peer.protocol {
        Protocol::Nats => {
            let tls = format!(
                "cert_file: {certificate:?}, key_file: loopback.key, ca_file: ca.pem, verify: true"
            );
            Some(programs::nats(&format!("{}tls {{ {tls} }}", programs::nats_users())))
        }
        Protocol::Kafka => None,
        Protocol::Amqp | Protocol::Redis | Protocol::Smtp => {
            Some(programs::tls_proxy(peer.port, certificate))
        }
    };
    let port = match (&server, certificate) {
        (Some(server), _) => server.port,
        (None, "expired.pem") => peer.kafka().ports.expired,
        (None, "elsewhere.pem") => peer.kafka().ports.elsewhere,
        (None, _) => peer.kafka().ports.secured,
    };
    Secured {
        port,
        url: format!("{}://shop:{PASSWORD}@127.0.0.1:{port}", peer.scheme()),
        _server: server,
    }
}

fn identity() -> String {
    format!(
        "certificate = {:?}\ncertificate_key = {:?}\n",
        certificate("good.pem"),
        certificate("loopback.key")
    )
}

pub fn tls_keys() -> String {
    format!("ca = {:?}\n{}", certificate("ca.pem"), identity())
}

pub fn certificates_and_passwords_are_checked(peer: &TestBroker) {
    let by_client = |rustls| {
        if peer.protocol == Protocol::Kafka { "certificate verify failed" } else { rustls }
    };
    for (wrong, words) in [("expired.pem", "expired"), ("elsewhere.pem", "not valid for")] {
        let server = secured(peer, wrong);
        let stage = Stage::sending_to(&server.url, &tls_keys());
        let _relay = stage.relay();
        stage.wait_for_retry(&stage.publish("orders", "{}"), &["unavailable", by_client(words)]);
    }

    let topic = peer.destination();
    let server = secured(peer, "good.pem");
    let url = &server.url;
    let stage = Stage::sending_to(url, &tls_keys());
    stage.wait_for_finding("ok", "accepts the connection");
    stage.broker(&url.replace(PASSWORD, "wrong-canary"), &tls_keys());
    stage.wait_for_finding("fail", "the login is refused");

    // Without `ca`, the system's certificate authorities are used.
    stage.broker(url, &identity());
    stage.wait_for_finding("fail", by_client("issuer is not trusted"));
    let authority = certificate("ca.pem");
    let relay =
        stage.relay_in(&[("SSL_CERT_FILE", authority.to_str().unwrap()), ("OUTBOXD_LOG", "debug")]);
    match peer.protocol {
        Protocol::Nats => {
            stage.wait_for_retry(&stage.publish(&topic, "{}"), &["no stream accepts"])
        }
        _ => drop(stage.deliver(&topic)),
    }
    assert!(!relay.log().contains(PASSWORD));
}

/// `tls_port` belongs to the server itself, and requires a client certificate.
pub fn missing_credentials_or_tls_are_reported(peer: &TestBroker, tls_port: u16) {
    let stage = Stage::sqlite();
    let ca = format!("ca = {:?}\n", certificate("ca.pem"));
    let without_login = format!("{}://127.0.0.1:{}", peer.scheme(), peer.port);
    // NATS announces TLS, and its client starts it unasked.
    let without_tls =
        if peer.protocol == Protocol::Nats { "set ca" } else { "whether it requires TLS" };
    for (url, keys, words) in [
        (without_login, "", "the login is refused"),
        (peer.url_at(tls_port), "", without_tls),
        (peer.url_at(tls_port), &ca, "requires a client certificate"),
        (peer.url(), &ca, "check that this port uses TLS"),
    ] {
        stage.broker(&url, &format!("{keys}timeout = '5s'"));

        stage.wait_for_finding("fail", words);
    }
}
