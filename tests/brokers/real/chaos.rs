//! Two relays deliver from PostgreSQL while their broker is cut off and killed.
//! `OUTBOXD_CHAOS_MINUTES` repeats the faults for that long.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outboxd_brokers::Protocol;
use outboxd_test_support::chaos_run::ChaosRun;
use outboxd_test_support::proxy::{Behavior, Proxy};
use outboxd_test_support::wait_for;
use serde_json::Value;

use crate::broker_stage::{BrokerStage as _, MANIFEST, numbered};
use crate::servers::TestBroker;
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};

/// How many messages are published before each fault.
const MESSAGES: usize = 400;
/// Confirmations are delayed by this long before a fault, so that it hits sends in flight.
const DELAY: Duration = Duration::from_millis(150);
const NETWORK_AND_RELAY: [Fault; 4] =
    [Fault::Cut, Fault::SwallowedConfirmations, Fault::Silence, Fault::KilledRelay];

#[derive(Clone, Copy, Debug)]
enum Fault {
    Cut,
    SwallowedConfirmations,
    /// Open connections stay silent for ever, as when a host vanishes.
    Silence,
    KilledRelay,
    KilledBroker,
}

/// Kafka takes long to restart, so only `kafka_cluster.rs` kills it.
pub fn on_one_broker(protocol: Protocol) {
    match protocol {
        Protocol::Kafka => with_faults(&TestBroker::shared(protocol), &NETWORK_AND_RELAY),
        _ => with_kills(protocol),
    }
}

pub fn with_kills(protocol: Protocol) {
    with_faults(
        &TestBroker::start(protocol),
        &[&NETWORK_AND_RELAY[..], &[Fault::KilledBroker]].concat(),
    );
}

fn with_faults(peer: &TestBroker, faults: &[Fault]) {
    let proxy = peer.proxy();
    let mut run = ChaosRun::begin(&format!("broker {}", peer.scheme()));
    let stage = Stage::postgres();
    let topic = peer.destination();
    stage.broker(&peer.url_at(proxy.port()), "timeout = \"2s\"");
    stage.lease("4s");
    stage.manifest(MANIFEST);
    let mut relays = [stage.relay(), stage.relay()];
    let mut published = BTreeMap::new();

    for (number, fault) in faults.iter().cycle().enumerate() {
        if number >= faults.len() && !run.continues() {
            break;
        }
        run.sums.kills += usize::from(matches!(fault, Fault::KilledRelay));
        let before = published.len();
        proxy.behave(Behavior::Delay(DELAY));
        let payloads = numbered(before..before + MESSAGES);
        published.extend(stage.publish_lines(&topic, &payloads).into_iter().zip(payloads));
        assert!(
            wait_for(PATIENCE, || delivered(&stage) > before),
            "nothing is delivered before {fault:?}"
        );
        inject(*fault, peer, &proxy, &stage, &mut relays[0]);
        proxy.behave(Behavior::Forward);
        stage.wait_until_delivered(published.len());
    }

    let listed = stage
        .outboxd(&[
            "messages",
            "list",
            "--json",
            "--limit",
            &published.len().min(10_000).to_string(),
        ])
        .ok();
    let was_hit = serde_json::from_str::<Vec<Value>>(&listed)
        .expect("JSON")
        .iter()
        .any(|one| one["attempts"] != 1);
    let stored = peer.read(&topic);
    for copy in &stored {
        assert_eq!(
            copy.body.as_ref(),
            published.get(&copy.id),
            "a copy has another id than its message"
        );
    }
    let distinct = stored.iter().map(|copy| &copy.id).collect::<BTreeSet<_>>().len();
    let protocol = peer.protocol;
    let lost = published.len() - distinct;
    let repeated = stored.len() - distinct;
    run.sums.messages = published.len();
    run.sums.lost = lost;
    run.sums.duplicates = repeated;
    assert_eq!(lost, 0);
    assert!(was_hit, "no fault met a message under way");
    assert!(repeated == 0 || matches!(protocol, Protocol::Kafka | Protocol::Amqp));
}

fn inject(fault: Fault, peer: &TestBroker, proxy: &Proxy, stage: &Stage, relay: &mut RelayProcess) {
    let opened = proxy.opened();
    let until_noticed = || {
        assert!(wait_for(PATIENCE, || proxy.opened() > opened + 1), "no relay notices {fault:?}")
    };
    match fault {
        Fault::Cut => proxy.cut(),
        Fault::SwallowedConfirmations => {
            proxy.behave(Behavior::SwallowReplies { after_bytes: fastrand::u64(..20) });
            until_noticed();
        }
        Fault::Silence => proxy.half_open(),
        Fault::KilledRelay => std::mem::replace(relay, stage.relay()).kill(),
        Fault::KilledBroker => {
            peer.kill();
            until_noticed();
            peer.restart();
        }
    }
}

fn delivered(stage: &Stage) -> usize {
    let stats: Value =
        serde_json::from_str(&stage.outboxd(&["stats", "--json"]).ok()).expect("JSON");
    stats[0]["delivered"].as_u64().unwrap_or(0) as usize
}
