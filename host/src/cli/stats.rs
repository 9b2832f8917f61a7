//! `outboxd stats`: counts the messages of each topic, and says why some may be waiting.

use std::collections::HashMap;

use outboxd_admin::operations::across::{Named, Target};
use outboxd_store::{Store, TopicStats};
use serde::Serialize;
use serde_json::Value;
use tracing::warn;

use super::args::StatsArgs;
use super::options::Global;
use super::topic_routes::TopicRoutes;
use super::{outbox, output, relay_api, settings};
use crate::config::{Config, Overrides, Purpose};

/// The counts and the status of one topic. The field names are those of `--json`.
#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    stats: TopicStats,
    /// The counts may be estimates, because the topic or its outbox has over 100,000 undelivered messages.
    is_estimate: bool,
    /// No plugin handles the topic, so its messages wait without using attempts. This comes from
    /// the relay at the admin address, or from the plugin folder if no relay responds.
    unrouted: bool,
    /// The topic's plugin keeps failing on the relay at the admin address. It is `None` if no relay
    /// of this outbox responds there.
    parked: Option<bool>,
}

/// One line of the output: a topic, or an outbox that is empty or has failed.
#[derive(Serialize)]
#[serde(untagged)]
enum Line {
    Topic(Row),
    Empty,
    Failed { error: String },
}

pub async fn stats(global: &Global, args: StatsArgs) -> anyhow::Result<()> {
    let admin_flag = args.admin.clone().filter(|admin| admin != "off");
    let overrides = Overrides { plugins: args.plugins, admin: args.admin, ..Overrides::default() };
    let config = settings::load(global, overrides, Purpose::Outbox)?;
    let (mut outboxes, routes) = (outbox::open_all(global).await?, TopicRoutes::read(&config.plugins));
    let is_exact = args.exact;
    let count =
        |Store { admin, .. }| async move { if is_exact { admin.stats().await } else { admin.bounded_stats().await } };
    let counted = outboxes.all(count).await;
    // If there are several outboxes and all have failed, list their errors before failing.
    let (counted, failure) = match counted {
        Err(error) if outboxes.unavailable.len() > 1 => (vec![], Some(error)),
        counted => (counted?, None),
    };
    let relay = fetch_relay_topics(&config).await;
    // Warn only if an address was passed, because this command often runs on a machine without a
    // relay.
    if let (Some(admin), None) = (admin_flag, &relay) {
        warn!(
            "cannot say which topics are parked: no relay of this outbox responds at {admin}, or it refuses the admin_token"
        );
    }
    let mut rows = Vec::new();
    for Target { name, handle: topics, .. } in counted {
        let are_estimated = TopicStats::are_estimated(&topics);
        let lines = topics.into_iter().map(|stats| {
            let is_estimate = !is_exact && (are_estimated || stats.is_estimate());
            Line::Topic(row(&name, stats, is_estimate, &routes, relay.as_ref()))
        });
        let before = rows.len();
        rows.extend(lines.map(|item| Named { outbox: name.clone(), item }));
        if rows.len() == before && !name.is_empty() && !args.json {
            rows.push(Named { outbox: name, item: Line::Empty });
        }
    }
    rows.extend(
        outboxes
            .unavailable
            .into_iter()
            .map(|failed| Named { outbox: failed.outbox, item: Line::Failed { error: failed.error } }),
    );
    if args.json {
        output::json(&rows)?;
    } else if rows.is_empty() {
        output::line("no messages");
    } else {
        let header = ["topic", "pending", "processing", "held", "delivered", "dead", "longest wait", "note"];
        let note = |note: &str| [vec![String::new(); header.len() - 1], vec![note.to_owned()]].concat();
        output::line(output::named_table(&header, &rows, |line| match line {
            Line::Topic(row) => cells(row),
            Line::Empty => note("no messages"),
            Line::Failed { error } => note(error),
        }));
    }
    failure.map_or(Ok(()), |error| Err(error.into()))
}

/// Topics by outbox and name, as the relay at the admin address sees them.
type RelayTopics = HashMap<(String, String), Value>;

/// Fetches the topics from the relay at the admin address. Returns `None` if there is no relay, or
/// if it serves another outbox.
async fn fetch_relay_topics(config: &Config) -> Option<RelayTopics> {
    let topics = relay_api::get_if_same_outbox(config, "/api/stats").await.ok()??;
    let name = |topic: &Value, field: &str| topic[field].as_str().unwrap_or_default().to_owned();
    Some(
        topics.as_array()?.iter().map(|topic| ((name(topic, "outbox"), name(topic, "topic")), topic.clone())).collect(),
    )
}

fn row(outbox: &str, stats: TopicStats, is_estimate: bool, routes: &TopicRoutes, relay: Option<&RelayTopics>) -> Row {
    // Prefer the relay's view to the manifests, because it may have rejected a plugin. It may not
    // know a new topic yet.
    let relay_topic = relay.and_then(|relay| relay.get(&(outbox.to_owned(), stats.topic.clone())));
    let unrouted = relay_topic.and_then(|topic| topic["unrouted"].as_bool()).unwrap_or_else(|| !routes.contains(&stats.topic));
    let parked = relay.map(|_| relay_topic.is_some_and(|topic| topic["parked"] == true));
    Row { is_estimate, stats, unrouted, parked }
}

fn cells(row: &Row) -> Vec<String> {
    let stats = &row.stats;
    let mut notes = Vec::new();
    if stats.paused {
        notes.push("paused".to_owned());
    }
    if row.is_estimate {
        notes.push("estimated; --exact counts all".to_owned());
    }
    if stats.scheduled > 0 {
        notes.push(format!("scheduled for later: {}", stats.scheduled));
    }
    if stats.blocked_keys > 0 {
        notes.push(format!("keys blocked by a dead letter: {}", stats.blocked_keys));
    }
    if stats.resting_keys > 0 {
        notes.push(format!("paused keys: {}", stats.resting_keys));
    }
    if stats.discarded > 0 {
        notes.push(format!("discarded by an operator: {}", stats.discarded));
    }
    if row.parked == Some(true) {
        notes.push("parked: its plugin keeps failing".to_owned());
    }
    if row.unrouted && stats.live() > 0 {
        notes.push("unrouted: no plugin handles it".to_owned());
    }
    if let Some(error) = stats.last_error.as_ref().filter(|_| stats.live() + stats.dead > 0) {
        notes.push(format!("last error: {error}"));
    }
    let oldest = stats.oldest_due_ms.map(output::span).unwrap_or_default();
    let counts = [stats.pending.to_string(), stats.processing.to_string(), stats.held.to_string()];
    let rest = [stats.delivered_told(), stats.dead.to_string(), oldest, notes.join("; ")];
    std::iter::once(stats.topic.clone()).chain(counts).chain(rest).collect()
}
