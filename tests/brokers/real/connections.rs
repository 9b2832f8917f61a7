//! Connections that die, age or get new credentials. The tests move tokio's clock instead of
//! waiting.

use std::sync::Arc;
use std::time::Duration;

use outboxd_brokers::{Brokers, Login, Protocol, Route};
use outboxd_core::connection::BROKER_AGE_MAX;

use crate::servers::programs::redis_cli;
use crate::servers::{TestBroker, message, route};
use outboxd_test_support::stage::PATIENCE;

/// The longest time that the relay may take to notice a change.
pub const NOTICED_WITHIN: Duration = Duration::from_secs(11);

pub async fn advance(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

pub fn brokers(route: &Route) -> Brokers {
    Brokers::new([("events".into(), route.clone())])
}

pub async fn deliver(brokers: &Brokers, destination: &str) {
    brokers
        .get("events")
        .expect("a broker")
        .send(&message(destination, fastrand::u64(..)))
        .await
        .expect("confirmed");
}

/// Delivers messages until `condition` holds. None of them may fail.
pub async fn deliver_until(brokers: &Brokers, destination: &str, condition: impl Fn() -> bool) {
    let deliveries = async {
        while !condition() {
            deliver(brokers, destination).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, deliveries).await.expect("the condition holds in time");
    deliver(brokers, destination).await;
}

pub fn set_password(route: &Route, password: &str) {
    let login =
        Login { user: Some("shop".into()), password: Some(password.into()), ..Login::default() };
    route.options.login.store(Arc::new(login));
}

#[tokio::main(flavor = "current_thread")]
pub async fn a_closed_or_silent_connection_fails_no_send(peer: &TestBroker) {
    let topic = peer.destination();
    let proxy = peer.proxy();
    let mut route = route(&peer.url_at(proxy.port()));
    route.options.timeout = Duration::from_secs(5);
    let brokers = brokers(&route);
    deliver(&brokers, &topic).await;

    proxy.cut();
    deliver(&brokers, &topic).await;
    proxy.half_open();
    deliver(&brokers, &topic).await;
}

#[tokio::main(flavor = "current_thread")]
pub async fn an_old_connection_is_replaced_without_a_failed_send(peer: &TestBroker) {
    let topic = peer.destination();
    let proxy = peer.proxy();
    let brokers = brokers(&route(&peer.url_at(proxy.port())));
    deliver(&brokers, &topic).await;
    let opened = proxy.opened();

    advance(BROKER_AGE_MAX).await;

    deliver_until(&brokers, &topic, || proxy.opened() > opened).await;
}

#[tokio::test]
async fn a_new_password_replaces_the_connection_once_the_broker_accepts_it() {
    let peer = TestBroker::start(Protocol::Redis);
    let route = route(&peer.url());
    let brokers = brokers(&route);
    let clients = || redis_cli(peer.port, "CLIENT LIST");
    deliver(&brokers, "orders").await;
    let old = clients()
        .lines()
        .find(|line| line.contains("user=shop"))
        .unwrap()
        .split(' ')
        .next()
        .unwrap()
        .to_owned();

    set_password(&route, "rotated");
    advance(NOTICED_WITHIN).await;
    deliver_until(&brokers, "orders", || redis_cli(peer.port, "ACL LOG").contains("auth")).await;
    redis_cli(peer.port, "ACL SETUSER shop resetpass >rotated");
    advance(NOTICED_WITHIN).await;

    deliver_until(&brokers, "orders", || {
        !clients().lines().any(|line| line.starts_with(&format!("{old} ")))
    })
    .await;
}
