//! A chaos test on tansu, a broker that speaks Kafka's protocol. `tests/long` runs it, since tansu takes minutes to build.
#![allow(unused, reason = "the other tests of brokers use more of these modules")]

mod real {
    pub mod chaos;
    pub mod each;
}
mod servers;
mod shop;

use outboxd::brokers::Protocol::Kafka;
use outboxd_test_support::proxy::Proxy;
use real::chaos::Fault::*;
use servers::{Peer, Server, programs};

/// tansu is not killed: it keeps its messages in memory here.
#[test]
fn chaos_loses_nothing() {
    let tansu = programs::tansu();
    let proxy = Proxy::before_port(tansu.port);
    let tansu = tansu.variable("ADVERTISED_LISTENER_URL", format!("tcp://127.0.0.1:{}", proxy.port())).started();
    let peer = Peer::of(Kafka, Server::Other(tansu));

    real::each::a_message_arrives_with_its_id_key_and_headers(&peer);
    real::chaos::with_faults("tansu", &peer, &proxy, &[Cut, SwallowedConfirmations, Silence, KilledRelay]);
}
