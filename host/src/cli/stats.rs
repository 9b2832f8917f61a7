//! `outboxd stats`: counts the messages of each topic, and says why some may be waiting.

use std::collections::HashMap;

use outboxd_admin::operations::across::{Named, Target};
use outboxd_store::{Store, TopicStats};
use serde::Serialize;
use serde_json::Value;
use tracing::warn;

use super::args::StatsArgs;
use super::options::Global;
use super::routed::Routed;
use super::{outbox, output, relay_api, settings};
use crate::config::{Config, Overrides, Purpose};

/// A topic in the answer. The names are those of the JSON.
#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    stats: TopicStats,
    /// The counts may be estimates, because the topic or its outbox has over 100,000 undelivered messages.
    is_estimate: bool,
    /// No plugin handles the topic: its messages wait and spend no attempt. The relay at the admin address knows; the
    /// plugins folder is read if none answers.
    unrouted: bool,
    /// The topic's plugin keeps failing on the relay at the admin address. Absent if no relay of this
    /// outbox answers there.
    parked: Option<bool>,
}

/// What is printed about an outbox.
#[derive(Serialize)]
#[serde(untagged)]
enum Line {
    Topic(Row),
    Empty,
    Failed { error: String },
}

pub async fn stats(global: &Global, args: StatsArgs) -> anyhow::Result<()> {
    let asked = args.admin.clone().filter(|admin| admin != "off");
    let overrides = Overrides { plugins: args.plugins, admin: args.admin, ..Overrides::default() };
    let config = settings::load(global, overrides, Purpose::Outbox)?;
    let (mut outboxes, routed) = (outbox::all(global).await?, Routed::read(&config.plugins));
    let is_exact = args.exact;
    let count =
        |Store { admin, .. }| async move { if is_exact { admin.stats().await } else { admin.bounded_stats().await } };
    let counted = outboxes.all(count).await;
    // Several outboxes are listed with their errors, even if all have one.
    let (counted, failure) = match counted {
        Err(error) if outboxes.unavailable.len() > 1 => (vec![], Some(error)),
        counted => (counted?, None),
    };
    let relay = ask_relay(&config).await;
    // The warning is for an address that was given: most people run this command on a machine without a relay.
    if let (Some(admin), None) = (asked, &relay) {
        warn!(
            "cannot say which topics are parked: no relay of this outbox responds at {admin}, or it refuses the admin_token"
        );
    }
    let mut rows = Vec::new();
    for Target { name, handle: topics, .. } in counted {
        let are_estimated = TopicStats::are_estimated(&topics);
        let lines = topics.into_iter().map(|stats| {
            let is_estimate = !is_exact && (are_estimated || stats.is_estimate());
            Line::Topic(row(&name, stats, is_estimate, &routed, relay.as_ref()))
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
            .map(|one| Named { outbox: one.outbox, item: Line::Failed { error: one.error } }),
    );
    if args.json {
        output::json(&rows)?;
    } else if rows.is_empty() {
        output::line("no messages");
    } else {
        let head = ["topic", "pending", "processing", "held", "delivered", "dead", "longest wait", "note"];
        let note = |note: &str| [vec![String::new(); head.len() - 1], vec![note.to_owned()]].concat();
        output::line(output::named_table(&head, &rows, |line| match line {
            Line::Topic(row) => cells(row),
            Line::Empty => note("no messages"),
            Line::Failed { error } => note(error),
        }));
    }
    failure.map_or(Ok(()), |error| Err(error.into()))
}

/// Topics by outbox and name, as the relay at the admin address sees them.
type RelayTopics = HashMap<(String, String), Value>;

/// Asks the relay at the admin address. Answers nothing if there is none, or if it serves another outbox.
async fn ask_relay(config: &Config) -> Option<RelayTopics> {
    let topics = relay_api::of_this_outbox(config, "/api/stats").await.ok()??;
    let name = |topic: &Value, field: &str| topic[field].as_str().unwrap_or_default().to_owned();
    Some(
        topics.as_array()?.iter().map(|topic| ((name(topic, "outbox"), name(topic, "topic")), topic.clone())).collect(),
    )
}

fn row(outbox: &str, stats: TopicStats, is_estimate: bool, routed: &Routed, relay: Option<&RelayTopics>) -> Row {
    // The relay knows best, since it may have refused a plugin. It knows nothing yet of a topic that is new.
    let seen = relay.and_then(|relay| relay.get(&(outbox.to_owned(), stats.topic.clone())));
    let unrouted = seen.and_then(|seen| seen["unrouted"].as_bool()).unwrap_or_else(|| !routed.contains(&stats.topic));
    let parked = relay.map(|_| seen.is_some_and(|seen| seen["parked"] == true));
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
