//! The backoff after a rejected login. The tests move tokio's clock instead of waiting.

use std::time::Duration;

use outboxd_brokers::{Protocol, Route, TlsFiles};
use outboxd_test_support::proxy::Proxy;

use super::auth::secured;
use super::connections::{advance, brokers, set_password};
use super::smtp::MailSetup;
use crate::servers::programs::PASSWORD;
use crate::servers::{TestBroker, message, route};
use outboxd_test_support::daemon::certificate;
use outboxd_test_support::stage::PATIENCE;

const HOUR: Duration = Duration::from_secs(3600);
/// librdkafka would have repeated a login several times by then.
const QUIET: Duration = Duration::from_millis(700);

pub fn a_rejected_password_is_tried_rarely_and_a_changed_one_at_once(peer: &TestBroker) {
    let server = secured(peer, "good.pem");
    let proxy = Proxy::for_port(server.port);
    let mut route = route(&format!("{}://127.0.0.1:{}", peer.scheme(), proxy.port()));
    let identity = (certificate("good.pem"), certificate("loopback.key"));
    route.options.tls =
        Some(TlsFiles { ca: Some(certificate("ca.pem")), identity: Some(identity) });

    logins_back_off(route, &peer.destination(), &proxy);
}

#[test]
fn smtp_logins_back_off_after_a_rejection() {
    let mail = MailSetup::start("tls=none");
    let proxy = Proxy::for_port(mail.server.port);
    let mut route = route(&format!("smtp://127.0.0.1:{}", proxy.port()));
    route.options.tls = None;

    logins_back_off(route, "orders@shop.test", &proxy);
}

#[tokio::main(flavor = "current_thread")]
async fn logins_back_off(route: Route, destination: &str, proxy: &Proxy) {
    set_password(&route, "wrong");
    let brokers = brokers(&route);
    let broker = brokers.get("events").expect("a broker");
    let mut message = message(destination, "1");
    if route.options.protocol == Protocol::Smtp {
        message.body = Some(r#"{"to": "ada@a.test", "text": ""}"#.into());
    }
    let is_denied = async || broker.send(&message).await.is_err_and(|error| error.is_denied());
    // librdkafka's threads stamp its errors with the real time, so they would look old after a jump
    // of the clock.
    let rejections = if route.options.protocol == Protocol::Kafka { 1 } else { 4 };
    assert!(is_denied().await, "{:?}", broker.info());
    for _ in 1..rejections {
        advance(HOUR).await;
        assert!(is_denied().await, "{:?}", broker.info());
    }
    tokio::time::sleep(QUIET).await;
    let connections = proxy.opened();

    if rejections > 1 {
        // The delay is two minutes now.
        advance(Duration::from_secs(30)).await;
        assert!(is_denied().await);
        advance(HOUR).await;
    }
    tokio::time::sleep(QUIET).await;
    assert_eq!(proxy.opened(), connections, "no login within the delay, or without a message");
    assert!(is_denied().await && proxy.opened() > connections);

    set_password(&route, PASSWORD);
    let connected = async {
        while broker.info().state != "up" {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, connected).await.expect("the new password is tried");
}
