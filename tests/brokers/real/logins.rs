//! TLS and passwords. Each server asks for the relay's certificate too.

use outboxd::brokers::Protocol;

use crate::servers::Peer;
use crate::servers::programs::{self, PASSWORD};
use crate::shop::Shop as _;
use outboxd_test_support::daemon::{Daemon, certificate};
use outboxd_test_support::stage::Stage;

/// A port with TLS, and its URL. NATS begins TLS within its protocol, so it gets a server of its own.
pub fn secured(peer: &Peer, certificate: &str) -> (Daemon, String) {
    let daemon = match peer.protocol {
        Protocol::Nats => {
            let tls = format!("cert_file: {certificate:?}, key_file: loopback.key, ca_file: ca.pem, verify: true");
            programs::nats(&format!("{}tls {{ {tls} }}", programs::nats_users()))
        }
        Protocol::Kafka => {
            let front = programs::front(peer.port, certificate, &format!("shop {PASSWORD}"));
            peer.mock().advertise(1, "127.0.0.1", front.port);
            front
        }
        Protocol::Amqp | Protocol::Redis | Protocol::Smtp => programs::front(peer.port, certificate, ""),
    };
    let url = format!("{}://shop:{PASSWORD}@127.0.0.1:{}", peer.scheme(), daemon.port);
    (daemon, url)
}

fn identity() -> String {
    format!("certificate = {:?}\ncertificate_key = {:?}\n", certificate("good.pem"), certificate("loopback.key"))
}

pub fn tls_keys() -> String {
    format!("ca = {:?}\n{}", certificate("ca.pem"), identity())
}

pub fn certificates_and_passwords_are_checked(peer: &Peer) {
    let by_client = |rustls| if peer.protocol == Protocol::Kafka { "certificate verify failed" } else { rustls };
    for (wrong, words) in [("expired.pem", "expired"), ("elsewhere.pem", "not valid for")] {
        let (_server, url) = secured(peer, wrong);
        let stage = Stage::sending_to(&url, &tls_keys());
        let _relay = stage.relay();
        stage.wait_for_retry(&stage.publish("orders", "{}"), &["unavailable", by_client(words)]);
    }

    let (topic, (_server, url)) = (peer.destination(), secured(peer, "good.pem"));
    let stage = Stage::sending_to(&url, &tls_keys());
    stage.wait_for_finding("ok", "accepts the connection");
    stage.broker(&url.replace(PASSWORD, "wrong-canary"), &tls_keys());
    stage.wait_for_finding("fail", "the login is refused");

    // Without `ca` the machine's authorities count.
    stage.broker(&url, &identity());
    stage.wait_for_finding("fail", by_client("issuer is not trusted"));
    let authority = certificate("ca.pem");
    let relay = stage.relay_in(&[("SSL_CERT_FILE", authority.to_str().unwrap()), ("OUTBOXD_LOG", "debug")]);
    match peer.protocol {
        Protocol::Nats => stage.wait_for_retry(&stage.publish(&topic, "{}"), &["no stream accepts"]),
        _ => drop(stage.deliver(&topic)),
    }
    assert!(!relay.log().contains(PASSWORD));
}
