//! Messages from PostgreSQL to each broker through `builtin:broker`, beside a bare loop of the same
//! client. `kafka/run` measures Kafka.

#[path = "../brokers/servers/mod.rs"]
#[allow(dead_code, reason = "the tests of brokers use more of it")]
pub mod servers;

use std::sync::Arc;
use std::time::Instant;

use outboxd_brokers::{BrokerOptions, Brokers, Outgoing, Protocol, Route, connect};
use outboxd_plugin::{PluginHost, PluginOptions, SandboxOptions};
use outboxd_store::OnDelivered;
use servers::TestBroker;
use tokio::task::JoinSet;

use crate::drain::{drain, ratio};
use crate::plugins::Component;
use crate::report::{Report, median};
use crate::stage::{PAYLOAD, Stage};

/// Each caller waits for its own confirmation. A relay has this many slots by default.
const CALLERS: u64 = 64;
const BATCHES: &str = "[batch]\ncount = 500\n";

pub async fn measure(stage: &Stage, report: &mut Report, messages: u64, rounds: usize) {
    let idle = Component::load().await;
    let unbatched = format!("[limits]\nconcurrency = {CALLERS}\n");
    let reusing = format!("{unbatched}[instances]\nreuse = 1000\n");
    for (name, protocol) in
        [("RabbitMQ", Protocol::Amqp), ("NATS", Protocol::Nats), ("Redis", Protocol::Redis)]
    {
        let mut bare = vec![];
        let mut fresh = vec![];
        let mut reused = vec![];
        let mut batched = vec![];
        let mut ceiling = vec![];
        for _ in 0..rounds {
            let peer = TestBroker::start(protocol);
            let route = Route {
                options: BrokerOptions::from_url(&peer.url()).expect("a URL"),
                guard: Arc::new(|_| Ok(())),
            };
            let client_alone = bare_loop(&route, &peer.destination(), messages).await;
            bare.push(client_alone);
            fresh.push(relay(stage, &route, &peer.destination(), messages, &unbatched).await);
            reused.push(relay(stage, &route, &peer.destination(), messages, &reusing).await);
            batched.push(relay(stage, &route, &peer.destination(), messages, BATCHES).await);
            let outbox = stage.postgres(OnDelivered::Delete).await;
            outbox.fill(messages, 1).await;
            ceiling.push(drain(&outbox, idle.handlers(), messages, 1).await.rate.min(client_alone));
        }
        report.add(format!("{name}, bare loop"), median(&bare), "messages/s");
        for (how, rates) in [("relay", &fresh), ("relay with reuse", &reused)] {
            report.add(format!("{name}, {how}"), median(rates), "messages/s");
            report.add_with_target(
                format!("{name}, {how}, over the bare loop"),
                ratio(rates, &bare),
                "x",
                "at least 0.5",
            );
        }
        report.add(format!("{name}, batches"), median(&batched), "messages/s");
        report.add_with_target(
            format!("{name}, batches, over unbatched"),
            ratio(&batched, &fresh),
            "x",
            "at least 1.5, or the next",
        );
        let label = format!("{name}, batches, over the slower of bare loop and no-I/O drain");
        report.add_with_target(label, ratio(&batched, &ceiling), "x", "at least 0.7");
    }
}

/// The client with the relay's settings, without database, sandbox, checks and metrics. Messages a
/// second.
async fn bare_loop(route: &Route, destination: &str, messages: u64) -> f64 {
    let started = Instant::now();
    let mut callers = JoinSet::new();
    let connection = connect(route).await.expect("the broker answers");
    for caller in 0..CALLERS {
        let connection = connection.clone();
        let mut message = Outgoing {
            destination: destination.into(),
            body: Some(PAYLOAD.into()),
            ..Outgoing::default()
        };
        callers.spawn(async move {
            for n in (caller..messages).step_by(CALLERS as usize) {
                message.id = format!("{n:036}");
                connection.send(&message).await.expect("confirmed");
            }
        });
    }
    callers.join_all().await;
    messages as f64 / started.elapsed().as_secs_f64()
}

/// A relay whose manifest also has `tables`. Messages a second.
async fn relay(
    stage: &Stage,
    route: &Route,
    destination: &str,
    messages: u64,
    tables: &str,
) -> f64 {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let manifest = format!(
        "component = \"builtin:broker\"\ntopics = [\"*\"]\n[grants.brokers]\nevents = [\"*\"]\n\
         {tables}[settings]\nbroker = \"events\"\ndestination = {destination:?}\n"
    );
    std::fs::write(folder.path().join("events.toml"), manifest).expect("the manifest is written");
    let brokers = Brokers::new([("events".into(), route.clone())]);
    let sandbox = SandboxOptions { brokers: brokers.clone(), ..SandboxOptions::default() };
    let options = PluginOptions { dir: folder.path().into(), sandbox, ..PluginOptions::default() };
    let host = PluginHost::start(options).expect("the plugin host starts");
    host.scan_once().await;
    let outbox = stage.postgres(OnDelivered::Delete).await;
    outbox.fill(messages, 1).await;

    let drained = drain(&outbox, host.handlers(), messages, 1).await;

    assert_eq!(brokers.list()[0].confirmed, messages);
    drained.rate
}
