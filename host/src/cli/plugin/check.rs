//! `outboxd plugin check`: tells whether a relay would load a component, and what the component can reach.

use std::iter::successors;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use outboxd_base::schedule::Schedule;
use outboxd_base::times;
use outboxd_egress::AddressGuard;
use serde::Serialize;
use tokio::net::lookup_host;

use crate::cli::options::Global;
use crate::cli::{output, settings};

/// The result of `plugin check`. The names are those of the JSON.
#[derive(Serialize)]
struct Checked {
    file: String,
    bytes: u64,
    digest: String,
    /// Reason why `[trust]` keeps the component out until its digest is pinned or it is signed.
    untrusted: Option<String>,
    exports: Vec<String>,
    imports: Vec<String>,
    topics: Vec<String>,
    subscribe: Vec<String>,
    publish: Vec<String>,
    schedules: Vec<CheckedSchedule>,
    hosts: Vec<String>,
    private_networks: Vec<String>,
    tcp: Vec<String>,
    /// The peers of `tcp` that a relay denies despite the grant: its database and its admin address.
    tcp_denied: Vec<String>,
    brokers: Vec<String>,
    secrets: Vec<String>,
    /// As `NAME for ORIGIN…`.
    credentials: Vec<String>,
    /// Number of test cases. All of them passed.
    goldens: usize,
    /// Most memory that a call may use.
    memory_bytes: u64,
    /// Memory of an instance before its first message.
    memory_bytes_at_start: u64,
    compile_ms: f64,
    /// Shortest of several starts of a new instance.
    start_ms: f64,
}

#[derive(Serialize)]
struct CheckedSchedule {
    name: String,
    topic: String,
    cron: String,
    timezone: String,
    /// The next three ticks, in the schedule's time zone.
    next_runs: Vec<String>,
}

impl CheckedSchedule {
    fn of(Schedule { name, topic, timetable, .. }: &Schedule) -> Self {
        let ticks = successors(timetable.next_after(times::now_ms()), |tick| timetable.next_after(*tick));
        CheckedSchedule {
            name: name.clone(),
            topic: topic.clone(),
            cron: timetable.expression().into(),
            timezone: timetable.zone().into(),
            next_runs: ticks.take(3).map(|tick| timetable.local(tick)).collect(),
        }
    }
}

pub async fn check(global: &Global, file: &Path, json: bool) -> anyhow::Result<()> {
    let config = settings::load_plain(global)?;
    let goldens = super::goldens(file)?;
    let (name, content) = super::read(file)?;
    // A component that is not trusted yet is no error, since this command shows the digest to pin.
    let untrusted = config.trust.admit(&name, &content).err();
    let bytes = content.component.len() as u64;
    // A new version of a source file or a code section does not compile its interpreter again.
    let is_interpreted = content.source_file.is_some() || !content.code.is_empty();
    let compile = if is_interpreted { super::Compile::Cached } else { super::Compile::Anew };
    let one =
        super::load_content(&config, file, &name, content, vec![], super::AbsentSecrets::Replaced, compile).await?;
    let measured = one.measure().await.map_err(|why| super::refused(file, &why))?;
    for (name, golden) in &goldens {
        let played = one.rehearse(golden).await;
        played.map_err(|why| super::refused(file, &format!("test case {name}: {why}")))?;
    }
    let manifest = &one.manifest;
    manifest.schedules.iter().filter_map(|schedule| schedule.timetable.warning()).for_each(|text| output::note(&text));
    let tcp: Vec<String> = manifest.grants.tcp.iter().map(ToString::to_string).collect();
    let checked = Checked {
        file: file.display().to_string(),
        bytes,
        digest: one.digest.clone(),
        untrusted,
        exports: measured.exports,
        imports: measured.imports,
        topics: manifest.topics.iter().map(ToString::to_string).collect(),
        subscribe: manifest.subscriptions.iter().map(ToString::to_string).collect(),
        publish: manifest.publish.iter().map(ToString::to_string).collect(),
        schedules: manifest.schedules.iter().map(CheckedSchedule::of).collect(),
        hosts: manifest.grants.hosts.iter().map(ToString::to_string).collect(),
        private_networks: manifest.grants.private_networks.iter().map(ToString::to_string).collect(),
        tcp_denied: denied(&tcp, super::own_addresses(&config).await).await,
        tcp,
        brokers: manifest.grants.broker_destinations(),
        secrets: manifest.grants.secrets.keys().cloned().collect(),
        credentials: manifest.grants.credentials.iter().map(ToString::to_string).collect(),
        goldens: goldens.len(),
        memory_bytes: manifest.limits.memory,
        memory_bytes_at_start: measured.memory_bytes_at_start,
        compile_ms: ms(measured.compile),
        start_ms: ms(measured.start),
    };
    if json {
        return output::json(&checked);
    }
    let or_nothing = |list: &[String]| if list.is_empty() { "nothing".to_owned() } else { list.join(" ") };
    match &checked.untrusted {
        None => output::line(format!("a relay would load {}", checked.file)),
        Some(why) => output::line(format!("a relay would load {} if it trusted it: {why}", checked.file)),
    }
    output::line(format!("exports   {}", or_nothing(&checked.exports)));
    output::line(format!("imports   {}", or_nothing(&checked.imports)));
    output::line(format!("handles   {}", or_nothing(&checked.topics)));
    if !checked.subscribe.is_empty() {
        output::line(format!("gets      copies of {}", checked.subscribe.join(" ")));
    }
    if let Some(types) = one.event_types().filter(|types| !types.wanted.is_empty()) {
        output::line(format!(
            "types     only {}",
            Vec::from_iter(types.wanted.iter().map(ToString::to_string)).join(" ")
        ));
    }
    output::line(format!("publishes {}", or_nothing(&checked.publish)));
    for CheckedSchedule { name, topic, next_runs, .. } in &checked.schedules {
        output::line(format!("schedule  {name} publishes {topic} at {}, …", next_runs.join(", ")));
    }
    let tcp = checked.tcp.iter().filter(|peer| !checked.tcp_denied.contains(peer)).map(|peer| format!("tcp://{peer}"));
    let brokers = checked.brokers.iter().map(|grant| format!("broker:{grant}"));
    let reaches: Vec<String> = checked.hosts.iter().cloned().chain(tcp).chain(brokers).collect();
    output::line(format!("reaches   {}", or_nothing(&reaches)));
    for peer in &checked.tcp_denied {
        output::line(format!(
            "denied    tcp://{peer}: plugins cannot connect to the outbox's database or the admin address"
        ));
    }
    output::line(format!("secrets   {}", or_nothing(&checked.secrets)));
    for grant in &checked.credentials {
        output::line(format!("uses      credential {grant}"));
    }
    output::line(format!("tests     {} passed", checked.goldens));
    output::line(format!(
        "memory    {:.1} MiB at the start, at most {} MiB for each call",
        checked.memory_bytes_at_start as f64 / f64::from(1 << 20),
        checked.memory_bytes >> 20
    ));
    output::line(format!("size      {} bytes", checked.bytes));
    output::line(format!("compiles  in {:.0} ms, once for each version", checked.compile_ms));
    output::line(format!("starts    in {:.2} ms, before each message", checked.start_ms));
    output::line(format!("digest    {}", checked.digest));
    Ok(())
}

/// Returns the peers (`host:port`) that lead to one of the relay's `own` addresses.
async fn denied(peers: &[String], own: Vec<SocketAddr>) -> Vec<String> {
    let private_networks = ["0.0.0.0/0", "::/0"].iter().filter_map(|network| network.parse().ok()).collect();
    let guard = AddressGuard { refused: own, private_networks, ..AddressGuard::default() };
    let mut denied = Vec::new();
    for peer in peers.iter().filter(|peer| guard.refused.iter().any(|own| peer.ends_with(&format!(":{}", own.port()))))
    {
        if lookup_host(peer).await.into_iter().flatten().any(|address| guard.check(address).is_err()) {
            denied.push(peer.clone());
        }
    }
    denied
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}
