//! Signed webhooks through `builtin:webhook`, beside a bare loop of hyper and beside
//! graphile-worker with undici.

use std::path::Path;
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use metrics_exporter_prometheus::PrometheusHandle;
use outboxd_plugin::{Ceiling, PluginHost, PluginOptions, SandboxOptions};
use outboxd_store::OnDelivered;
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::cpu::{self, micros};
use crate::drain::{DrainResult, drain, per_round};
use crate::peers;
use crate::plugins::{CONCURRENCY, Native};
use crate::report::Report;
use crate::stage::{Outbox, PAYLOAD, Stage};
use crate::target::{KEY, Target, signature};

const CPU: &str = "µs of a core";

struct Round {
    bare: DrainResult,
    fresh: DrainResult,
    wide: DrainResult,
    reused: DrainResult,
    native: DrainResult,
    /// The time that the sandbox has charged to a reused guest. Microseconds.
    guest_cpu: f64,
}

pub async fn measure(
    stage: &Stage,
    report: &mut Report,
    metrics: &PrometheusHandle,
    messages: u64,
    rounds: usize,
    with_peer: bool,
) {
    let target = Target::start();
    let filled = async || {
        let outbox = stage.postgres(OnDelivered::Delete).await;
        outbox.fill(messages, 1).await;
        outbox
    };
    let mut all = vec![];
    let mut beside_peer = vec![];
    for _ in 0..rounds {
        let bare = without_target_cpu(&target, messages, bare_loop(&target.url, messages)).await;
        let fresh = relay(&filled().await, &target, messages, "instances.reuse = 1").await;
        let wide = relay(&filled().await, &target, messages, "limits.concurrency = 64").await;
        let before = guest_seconds(metrics);
        let reused = relay(&filled().await, &target, messages, "").await;
        let guest_cpu = (guest_seconds(metrics) - before) * 1e6 / messages as f64;
        let native =
            drain(&filled().await, outboxd_fakes::plugins(Arc::new(Native)), messages, 1).await;
        all.push(Round { bare, fresh, wide, reused, native, guest_cpu });
        if with_peer {
            let peer = peers::drain(
                &stage.postgres.database(),
                "graphile-worker",
                messages,
                &[&target.url, KEY, PAYLOAD],
            );
            beside_peer.push((reused, peer.expect("graphile-worker runs")));
            assert_eq!(target.take_received(), messages);
        }
    }

    add_rounds(report, &all);
    if with_peer {
        report.add(
            "webhook, graphile-worker",
            per_round(&beside_peer, |(_, peer)| peer.per_second),
            "messages/s",
        );
        report.add(
            "webhook, graphile-worker: a message",
            per_round(&beside_peer, |(_, peer)| peer.cpu),
            CPU,
        );
        report.add(
            "webhook, over graphile-worker",
            per_round(&beside_peer, |(ours, peer)| ours.rate / peer.per_second),
            "x",
        );
    }
}

fn add_rounds(report: &mut Report, all: &[Round]) {
    let mut sender = |name: &str, of: fn(&Round) -> DrainResult, target| {
        report.add(
            format!("webhook, {name}"),
            per_round(all, |round| of(round).rate),
            "messages/s",
        );
        report.add_with_target(
            format!("webhook, {name}: a message"),
            per_round(all, |round| of(round).own_cpu),
            CPU,
            target,
        );
    };
    sender("bare loop", |round| round.bare, None);
    sender("relay", |round| round.reused, Some("at most 90"));
    sender("64 at once", |round| round.wide, Some("at most 90"));
    sender("with fresh instances", |round| round.fresh, None);
    report.add(
        "webhook, CPU over the bare loop's",
        per_round(all, |round| round.reused.own_cpu / round.bare.own_cpu),
        "x",
    );
    report.add(
        "webhook, 64 at once, CPU over the bare loop's",
        per_round(all, |round| round.wide.own_cpu / round.bare.own_cpu),
        "x",
    );

    let mut part = |name: &str, cpu: fn(&Round) -> f64| {
        report.add(format!("webhook's part: {name}"), per_round(all, cpu), CPU)
    };
    part("a fresh instance", |round| round.fresh.own_cpu - round.reused.own_cpu);
    part("guest", |round| round.guest_cpu);
    part("egress", |round| round.reused.own_cpu - round.guest_cpu - round.native.own_cpu);
    part("relay", |round| round.native.own_cpu);
    part("database", |round| round.fresh.server_cpu);
}

/// Drains an outbox through the plugin, with the keys `more` in its manifest.
pub async fn relay(outbox: &Outbox, target: &Target, messages: u64, more: &str) -> DrainResult {
    Plugin::load(target, None, more).await.drain(outbox, target, messages).await
}

/// A loaded plugin that sends signed webhooks to the target.
pub struct Plugin {
    host: Arc<PluginHost>,
    _folder: TempDir,
}

impl Plugin {
    /// Loads `file`, or else `builtin:webhook`, with the keys `more` in its manifest.
    pub async fn load(target: &Target, file: Option<&Path>, more: &str) -> Plugin {
        let folder = tempfile::tempdir().expect("a temporary folder");
        install(folder.path(), &target.url, file, more);
        let host = PluginHost::start(options(folder.path())).expect("the plugin host starts");
        // A source file's top level may outlast a scan.
        while host.handlers().route("t0").is_none() {
            host.scan_once().await;
            assert!(
                host.list().iter().all(|plugin| plugin.error.is_none()),
                "{:?}",
                host.list()[0].error
            );
        }
        Plugin { host, _folder: folder }
    }

    pub async fn drain(&self, outbox: &Outbox, target: &Target, messages: u64) -> DrainResult {
        without_target_cpu(target, messages, drain(outbox, self.host.handlers(), messages, 1)).await
    }
}

/// Writes `file`, or else `builtin:webhook`, into a plugins folder, with the keys `more` in its
/// manifest.
pub fn install(folder: &Path, url: &str, file: Option<&Path>, more: &str) {
    let component = if file.is_none() { "component = \"builtin:webhook\"" } else { "" };
    if let Some(file) = file {
        let copy = folder.join("webhook").with_extension(file.extension().expect("an extension"));
        std::fs::copy(file, copy).expect("the handler is copied");
    }
    let manifest = format!(
        "{component}\ntopics = [\"*\"]\n{more}\n[grants]\nhosts = [\"http://127.0.0.1:*\"]\n\
         private_networks = [\"127.0.0.0/8\"]\nsecrets.KEY = []\n[settings]\nurl = {url:?}\nsecret = \"KEY\"\n"
    );
    std::fs::write(folder.join("webhook.toml"), manifest).expect("the manifest is written");
}

/// Returns the options that load a folder from [`install`].
pub fn options(folder: &Path) -> PluginOptions {
    let secrets = [("KEY".into(), secret())].into_iter().collect();
    PluginOptions {
        dir: folder.into(),
        default_concurrency: CONCURRENCY,
        ceiling: Ceiling {
            private_networks: vec!["127.0.0.0/8".parse().expect("a network")],
            ..Ceiling::default()
        },
        sandbox: SandboxOptions { secrets, ..SandboxOptions::default() },
        ..PluginOptions::default()
    }
}

/// The value of the secret `KEY`.
pub fn secret() -> String {
    format!("whsec_{}", BASE64_STANDARD.encode(KEY))
}

/// Runs `sending`, checks that every message arrived, and subtracts the target's CPU time from the
/// result.
async fn without_target_cpu(
    target: &Target,
    messages: u64,
    sending: impl Future<Output = DrainResult>,
) -> DrainResult {
    let before = target.cpu();
    let drained = sending.await;
    assert_eq!(target.take_received(), messages);
    DrainResult {
        own_cpu: drained.own_cpu - micros(target.cpu() - before) / messages as f64,
        ..drained
    }
}

/// Signs and sends, without a database, sandbox, SSRF protection, timeouts or metrics.
async fn bare_loop(url: &str, messages: u64) -> DrainResult {
    let started = Instant::now();
    let own = cpu::own();
    let mut callers = JoinSet::new();
    let client = Client::builder(TokioExecutor::new()).build_http();
    for caller in 0..CONCURRENCY as u64 {
        let client = client.clone();
        let url = url.to_owned();
        callers.spawn(async move {
            for n in (caller..messages).step_by(CONCURRENCY) {
                let id = format!("{n:036}");
                let timestamp = UNIX_EPOCH.elapsed().expect("a clock").as_secs().to_string();
                let request = http::Request::post(&url)
                    .header("content-type", "application/json")
                    .header("webhook-signature", signature(&id, &timestamp, PAYLOAD.as_bytes()))
                    .header("webhook-id", id)
                    .header("webhook-timestamp", timestamp)
                    .body(Full::<Bytes>::from(PAYLOAD));
                client
                    .request(request.expect("a request"))
                    .await
                    .expect("an answer")
                    .collect()
                    .await
                    .expect("a body");
            }
        });
    }
    callers.join_all().await;
    let messages = messages as f64;
    DrainResult {
        rate: messages / started.elapsed().as_secs_f64(),
        own_cpu: micros(cpu::own() - own) / messages,
        server_cpu: 0.0,
    }
}

fn guest_seconds(metrics: &PrometheusHandle) -> f64 {
    let rendered = metrics.render();
    let sums = rendered.lines().filter(|line| line.starts_with("outboxd_guest_cpu_seconds_sum"));
    sums.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}
