//! Two relays deliver from PostgreSQL while their broker is cut off and killed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outboxd::brokers::Protocol;
use outboxd_test_support::proxy::{Fashion, Proxy};
use outboxd_test_support::wait_for;
use serde_json::Value;

use crate::servers::Peer;
use crate::shop::{MANIFEST, numbered};
use crate::stage::{PATIENCE, RelayProcess, Stage};

/// The messages that each fault meets.
const MESSAGES: usize = 400;
/// Confirmations are this late before a fault, so that it finds sends under way.
const DELAY: Duration = Duration::from_millis(150);

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Cut,
    SwallowedConfirmations,
    /// Open connections stay silent for ever, as when a host vanishes.
    Silence,
    KilledRelay,
    KilledBroker,
}

pub fn with_kills(protocol: Protocol, rounds: usize) {
    use Fault::*;
    let Some(peer) = Peer::start(protocol) else { return };
    let faults = [Cut, SwallowedConfirmations, Silence, KilledRelay, KilledBroker];
    storm(&peer, &peer.proxy(), &faults.repeat(rounds));
}

pub fn storm(peer: &Peer, proxy: &Proxy, faults: &[Fault]) {
    let (stage, topic) = (Stage::postgres(), peer.destination());
    stage.broker(&peer.url_at(proxy.port()), "timeout = \"2s\"");
    stage.lease("4s");
    stage.manifest(MANIFEST);
    let mut relays = [stage.relay(), stage.relay()];
    let mut published = BTreeMap::new();

    for fault in faults {
        let before = published.len();
        proxy.behave(Fashion::Delay(DELAY));
        let payloads = numbered(before..before + MESSAGES);
        published.extend(stage.publish_lines(&topic, &payloads).into_iter().zip(payloads));
        assert!(wait_for(PATIENCE, || delivered(&stage) > before), "nothing is delivered before {fault:?}");
        strike(*fault, peer, proxy, &stage, &mut relays[0]);
        proxy.behave(Fashion::Forward);
        stage.wait_until_delivered(published.len());
    }

    let stored = peer.read(&topic);
    for copy in &stored {
        assert_eq!(copy.body.as_ref(), published.get(&copy.id), "a copy has another id than its message");
    }
    let distinct = stored.iter().map(|copy| &copy.id).collect::<BTreeSet<_>>().len();
    let (protocol, lost, repeated) = (peer.protocol, published.len() - distinct, stored.len() - distinct);
    println!("{protocol:?}: {} faults, {} messages, {lost} lost, {repeated} repeated", faults.len(), published.len());
    assert_eq!(lost, 0);
    assert!(repeated == 0 || matches!(protocol, Protocol::Kafka | Protocol::Amqp));
}

fn strike(fault: Fault, peer: &Peer, proxy: &Proxy, stage: &Stage, relay: &mut RelayProcess) {
    let opened = proxy.opened();
    let until_noticed = || assert!(wait_for(PATIENCE, || proxy.opened() > opened + 1), "no relay notices {fault:?}");
    match fault {
        Fault::Cut => proxy.cut(),
        Fault::SwallowedConfirmations => {
            proxy.behave(Fashion::SwallowReplies { after_bytes: fastrand::u64(..20) });
            until_noticed();
        }
        Fault::Silence => proxy.half_open(),
        Fault::KilledRelay => std::mem::replace(relay, stage.relay()).kill(),
        Fault::KilledBroker => {
            peer.kill();
            until_noticed();
            peer.revive();
        }
    }
}

fn delivered(stage: &Stage) -> usize {
    let stats: Value = serde_json::from_str(&stage.outboxd(&["stats", "--json"]).ok()).expect("JSON");
    stats[0]["delivered"].as_u64().unwrap_or(0) as usize
}
