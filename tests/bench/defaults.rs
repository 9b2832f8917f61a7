//! What users get with the default settings: delivered messages are kept, and every call of a
//! user's plugin has a fresh instance.

use outboxd_store::OnDelivered;

use crate::drain::{DrainResult, drain, per_round};
use crate::peers;
use crate::plugins::Component;
use crate::report::Report;
use crate::senders::{Sender, senders};
use crate::stage::{Outbox, PAYLOAD, Stage};
use crate::target::{KEY, Target};
use crate::webhook;

const PEER: &str = "graphile-worker";
const CPU: &str = "µs of a core";

/// Measures signed webhooks from each kind of handler, and a handler without I/O, in interleaved
/// rounds.
pub async fn measure(
    stage: &Stage,
    report: &mut Report,
    messages: u64,
    rounds: usize,
    with_peer: bool,
) {
    webhooks(stage, report, messages, rounds, with_peer).await;
    without_io(stage, report, 5 * messages, rounds, with_peer).await;
}

async fn webhooks(
    stage: &Stage,
    report: &mut Report,
    messages: u64,
    rounds: usize,
    with_peer: bool,
) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let target = Target::start();
    let mut senders: Vec<_> =
        senders(folder.path()).into_iter().map(|sender| (sender, vec![])).collect();
    let mut loaded = vec![];
    for (Sender { file, manifest, .. }, _) in &senders {
        loaded.push(webhook::Plugin::load(&target, file.as_deref(), manifest).await);
    }
    let mut peer = vec![];
    for _ in 0..rounds {
        for ((sender, drained), plugin) in senders.iter_mut().zip(&loaded) {
            let messages = messages / sender.messages_divisor;
            drained.push(plugin.drain(&filled(stage, messages).await, &target, messages).await);
        }
        if with_peer {
            peer.push(peer_rate(stage, messages, &[&target.url, KEY, PAYLOAD]));
            assert_eq!(target.take_received(), messages);
        }
    }
    if with_peer {
        report.add(format!("defaults, webhook, {PEER}"), peer.clone(), "messages/s");
    }
    for (sender, drained) in senders {
        add(report, &format!("defaults, webhook, {}", sender.name), &drained, &peer, sender.goal);
    }
}

async fn without_io(
    stage: &Stage,
    report: &mut Report,
    messages: u64,
    rounds: usize,
    with_peer: bool,
) {
    let component = Component::load().await;
    let mut drained = vec![];
    let mut peer = vec![];
    let mut wal = vec![];
    let mut stored = vec![];
    for _ in 0..rounds {
        let outbox = filled(stage, messages).await;
        let wal_position =
            async || number(&outbox, "select (pg_current_wal_insert_lsn() - '0/0')::float8").await;
        let before = wal_position().await;
        drained.push(drain(&outbox, component.handlers(), messages, 1).await);
        wal.push((wal_position().await - before) / messages as f64);
        stored.push(
            number(&outbox, "select pg_total_relation_size('outbox')::float8").await
                / messages as f64,
        );
        if with_peer {
            peer.push(peer_rate(stage, messages, &[]));
        }
    }
    if with_peer {
        report.add(format!("defaults, no I/O, {PEER}"), peer.clone(), "messages/s");
    }
    add(report, "defaults, no I/O", &drained, &peer, Some("at least 1.0"));
    report.add("defaults, no I/O: WAL, a message", wal, "bytes");
    report.add("defaults, no I/O: table and indexes, a message", stored, "bytes");
}

fn add(
    report: &mut Report,
    name: &str,
    drained: &[DrainResult],
    peer: &[f64],
    goal: Option<&'static str>,
) {
    report.add(name, per_round(drained, |drained| drained.rate), "messages/s");
    report.add(
        format!("{name}: the relay, a message"),
        per_round(drained, |drained| drained.own_cpu),
        CPU,
    );
    report.add(
        format!("{name}: the server, a message"),
        per_round(drained, |drained| drained.server_cpu),
        CPU,
    );
    if !peer.is_empty() {
        let ratios: Vec<f64> =
            drained.iter().zip(peer).map(|(ours, peer)| ours.rate / peer).collect();
        report.add_with_target(format!("{name}, relative to {PEER}"), ratios, "x", goal);
    }
}

async fn filled(stage: &Stage, messages: u64) -> Outbox {
    let outbox = stage.postgres(OnDelivered::Keep).await;
    outbox.fill(messages, 1).await;
    outbox
}

fn peer_rate(stage: &Stage, messages: u64, arguments: &[&str]) -> f64 {
    peers::drain(&stage.postgres.database(), PEER, messages, arguments)
        .expect("graphile-worker runs")
        .per_second
}

async fn number(outbox: &Outbox, query: &'static str) -> f64 {
    sqlx::query_scalar(query).fetch_one(&mut outbox.connection().await).await.expect("a number")
}
