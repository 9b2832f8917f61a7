//! `outboxd plugin check FILE`: reports whether a relay would load a plugin, what the plugin can
//! reach, and what it costs to run.

use std::iter::successors;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use outboxd_base::schedule::Schedule;
use outboxd_base::times;
use outboxd_egress::AddressGuard;
use outboxd_plugin::OnePlugin;
use serde::Serialize;
use tokio::net::lookup_host;

use crate::cli::options::Global;
use crate::cli::{output, settings};

/// The result of `plugin check`. The field names are those of `--json`.
#[derive(Serialize)]
struct Report {
    file: String,
    bytes: u64,
    digest: String,
    /// Why `[trust]` in outboxd.toml rejects the component, if it does. Listing its digest there or
    /// signing it fixes that.
    untrusted: Option<String>,
    exports: Vec<String>,
    imports: Vec<String>,
    topics: Vec<String>,
    subscribe: Vec<String>,
    publish: Vec<String>,
    schedules: Vec<ScheduleReport>,
    hosts: Vec<String>,
    /// Where customers' endpoints may be.
    endpoint_hosts: Vec<String>,
    private_networks: Vec<String>,
    tcp: Vec<String>,
    /// The peers of `tcp` that a relay denies despite the grant: its database and its admin
    /// address.
    tcp_denied: Vec<String>,
    brokers: Vec<String>,
    secrets: Vec<String>,
    /// As `NAME for ORIGIN…`.
    credentials: Vec<String>,
    /// The number of test cases, all of which have passed.
    goldens: usize,
    /// The most memory that a call may use.
    memory_bytes: u64,
    /// Memory of an instance before its first message.
    memory_bytes_at_start: u64,
    compile_ms: f64,
    /// The time to start a new instance: the shortest of several runs.
    start_ms: f64,
}

#[derive(Serialize)]
struct ScheduleReport {
    name: String,
    topic: String,
    cron: String,
    timezone: String,
    /// The next three ticks, in the schedule's time zone.
    next_runs: Vec<String>,
}

impl ScheduleReport {
    fn of(Schedule { name, topic, timetable, .. }: &Schedule) -> Self {
        let ticks =
            successors(timetable.next_after(times::now_ms()), |tick| timetable.next_after(*tick));
        ScheduleReport {
            name: name.clone(),
            topic: topic.clone(),
            cron: timetable.expression().into(),
            timezone: timetable.zone().into(),
            next_runs: ticks.take(3).map(|tick| timetable.local(tick)).collect(),
        }
    }
}

pub async fn check(global: &Global, file: &Path, json: bool) -> anyhow::Result<()> {
    // The database's address only shows which grants a relay would deny.
    let config =
        settings::load_for_command(global).or_else(|_| settings::load_without_database(global))?;
    let test_cases = super::test_cases(file)?;
    let (name, content) = super::read(file)?;
    // An untrusted component is not an error here, because this command shows the digest to trust.
    let untrusted = config.trust.admit(&name, &content).err();
    let bytes = content.component.len() as u64;
    // A source file, or a component that carries code for its interpreter, reuses the compiled
    // interpreter in each new version. So the time with the cache is what a new version costs. Any
    // other component is compiled again to measure that.
    let is_interpreted = content.source_file.is_some() || !content.code.is_empty();
    let compile = if is_interpreted { super::Compile::Cached } else { super::Compile::Always };
    let extra_hosts = vec![];
    // Test cases send nothing, so a secret that this machine lacks gets a made-up value.
    let plugin = super::load_content(
        &config,
        file,
        &name,
        content,
        extra_hosts,
        super::AbsentSecrets::Replaced,
        compile,
    )
    .await?;
    let measured = plugin.measure().await.map_err(|why| super::load_error(file, &why))?;
    for (name, test_case) in &test_cases {
        let test_result = plugin.rehearse(test_case).await;
        test_result.map_err(|why| super::load_error(file, &format!("test case {name}: {why}")))?;
    }
    let manifest = &plugin.manifest;
    let tcp: Vec<String> = manifest.grants.tcp.iter().map(ToString::to_string).collect();
    let report = Report {
        file: file.display().to_string(),
        bytes,
        digest: plugin.digest.clone(),
        untrusted,
        exports: measured.exports,
        imports: measured.imports,
        topics: manifest.topics.iter().map(ToString::to_string).collect(),
        subscribe: manifest.subscriptions.iter().map(ToString::to_string).collect(),
        publish: manifest.publish.iter().map(ToString::to_string).collect(),
        schedules: manifest.schedules.iter().map(ScheduleReport::of).collect(),
        hosts: manifest.grants.hosts.iter().map(ToString::to_string).collect(),
        endpoint_hosts: manifest.grants.endpoint_hosts.iter().map(ToString::to_string).collect(),
        private_networks: manifest
            .grants
            .private_networks
            .iter()
            .map(ToString::to_string)
            .collect(),
        tcp_denied: denied_peers(&tcp, super::relay_addresses(&config).await).await,
        tcp,
        brokers: manifest.grants.broker_destinations(),
        secrets: manifest.grants.secrets.keys().cloned().collect(),
        credentials: manifest.grants.credentials.iter().map(ToString::to_string).collect(),
        goldens: test_cases.len(),
        memory_bytes: manifest.limits.memory,
        memory_bytes_at_start: measured.memory_bytes_at_start,
        compile_ms: ms(measured.compile),
        start_ms: ms(measured.start),
    };
    if json {
        return output::json(&report);
    }
    print(&report, &plugin);
    Ok(())
}

fn print(report: &Report, plugin: &OnePlugin) {
    let or_nothing =
        |list: &[String]| if list.is_empty() { "nothing".to_owned() } else { list.join(" ") };
    match &report.untrusted {
        None => output::line(format!("a relay would load {}", report.file)),
        Some(why) => {
            output::line(format!("a relay would load {} if it trusted it: {why}", report.file))
        }
    }
    output::line(format!("exports   {}", or_nothing(&report.exports)));
    output::line(format!("imports   {}", or_nothing(&report.imports)));
    output::line(format!("handles   {}", or_nothing(&report.topics)));
    if !report.subscribe.is_empty() {
        output::line(format!("gets      copies of {}", report.subscribe.join(" ")));
    }
    if let Some(types) = plugin.event_types().filter(|types| !types.wanted.is_empty()) {
        output::line(format!(
            "types     only {}",
            Vec::from_iter(types.wanted.iter().map(ToString::to_string)).join(" ")
        ));
    }
    output::line(format!("publishes {}", or_nothing(&report.publish)));
    for ScheduleReport { name, topic, next_runs, .. } in &report.schedules {
        output::line(format!("schedule  {name} publishes {topic} at {}, …", next_runs.join(", ")));
    }
    let tcp = report
        .tcp
        .iter()
        .filter(|peer| !report.tcp_denied.contains(peer))
        .map(|peer| format!("tcp://{peer}"));
    let brokers = report.brokers.iter().map(|grant| format!("broker:{grant}"));
    let endpoints = report.endpoint_hosts.iter().map(|host| format!("endpoints:{host}"));
    let reaches: Vec<String> =
        report.hosts.iter().cloned().chain(endpoints).chain(tcp).chain(brokers).collect();
    output::line(format!("reaches   {}", or_nothing(&reaches)));
    for peer in &report.tcp_denied {
        output::line(format!(
            "denied    tcp://{peer}: plugins cannot connect to the outbox's database or the admin address"
        ));
    }
    output::line(format!("secrets   {}", or_nothing(&report.secrets)));
    for grant in &report.credentials {
        output::line(format!("uses      credential {grant}"));
    }
    output::line(format!("tests     {} passed", report.goldens));
    output::line(format!(
        "memory    {:.1} MiB at the start, at most {} MiB for each call",
        report.memory_bytes_at_start as f64 / f64::from(1 << 20),
        report.memory_bytes >> 20
    ));
    output::line(format!("size      {} bytes", report.bytes));
    output::line(format!("compiles  in {:.0} ms, once for each version", report.compile_ms));
    output::line(format!("starts    in {:.2} ms, before each message", report.start_ms));
    output::line(format!("digest    {}", report.digest));
}

/// Returns the peers (`host:port`) that resolve to one of the relay's own addresses.
async fn denied_peers(peers: &[String], relay_addresses: Vec<SocketAddr>) -> Vec<String> {
    // This guard allows every network, so it denies nothing but the relay's addresses.
    let private_networks =
        ["0.0.0.0/0", "::/0"].iter().filter_map(|network| network.parse().ok()).collect();
    let guard =
        AddressGuard { refused: relay_addresses, private_networks, ..AddressGuard::default() };
    let mut denied = Vec::new();
    // Only a peer with the same port as one of those addresses needs a DNS lookup.
    for peer in peers {
        let has_same_port =
            guard.refused.iter().any(|address| peer.ends_with(&format!(":{}", address.port())));
        if has_same_port
            && lookup_host(peer)
                .await
                .into_iter()
                .flatten()
                .any(|address| guard.check(address).is_err())
        {
            denied.push(peer.clone());
        }
    }
    denied
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}
