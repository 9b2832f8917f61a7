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
use outboxd_config::{Config, Overrides, Purpose};

/// The counts and the status of one topic. The field names are those of `--json`.
#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    stats: TopicStats,
    /// The counts may be estimates, because the topic or its outbox has over 100,000 undelivered
    /// messages.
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
    let mut outboxes = outbox::open_all(global).await?;
    let routes = TopicRoutes::read(&config.plugins);
    let is_exact = args.exact;
    let count = |Store { admin, .. }| async move {
        if is_exact { admin.stats().await } else { admin.bounded_stats().await }
    };
    // This moves each outbox that fails to `outboxes.unavailable`, and fails only if all do.
    let counted = outboxes.all(count).await;
    // If there are several outboxes and all have failed, list their errors before failing.
    let (counted, deferred_error) = match counted {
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
    let mut lines = Vec::new();
    for Target { name, handle: topics, .. } in counted {
        // The table lists a named outbox even if it is empty. With a single database, the outbox
        // has no name.
        if topics.is_empty() && !name.is_empty() && !args.json {
            lines.push(Named { outbox: name.clone(), item: Line::Empty });
        }
        let is_large_outbox = TopicStats::are_estimated(&topics);
        for stats in topics {
            let may_be_estimated = is_large_outbox || stats.is_estimate();
            let is_estimate = may_be_estimated && !is_exact;
            let item = Line::Topic(row(&name, stats, is_estimate, &routes, relay.as_ref()));
            lines.push(Named { outbox: name.clone(), item });
        }
    }
    for failed in outboxes.unavailable {
        lines.push(Named { outbox: failed.outbox, item: Line::Failed { error: failed.error } });
    }
    if args.json {
        output::json(&lines)?;
    } else if lines.is_empty() {
        output::line("no messages");
    } else {
        let header =
            ["topic", "pending", "processing", "held", "delivered", "dead", "longest wait", "note"];
        let cells_with_only =
            |note: &str| [vec![String::new(); header.len() - 1], vec![note.to_owned()]].concat();
        output::line(output::named_table(&header, &lines, |line| match line {
            Line::Topic(row) => cells(row),
            Line::Empty => cells_with_only("no messages"),
            Line::Failed { error } => cells_with_only(error),
        }));
    }
    match deferred_error {
        Some(error) => Err(error.into()),
        None => Ok(()),
    }
}

/// Topics by outbox and name, as the relay at the admin address sees them.
type RelayTopics = HashMap<(String, String), Value>;

/// Fetches the topics from the relay at the admin address. Returns `None` if there is no relay, or
/// if it serves another outbox.
async fn fetch_relay_topics(config: &Config) -> Option<RelayTopics> {
    let topics = relay_api::get_if_same_outbox(config, "/api/stats").await.ok()??;
    let text = |topic: &Value, field: &str| topic[field].as_str().unwrap_or_default().to_owned();
    let key = |topic: &Value| (text(topic, "outbox"), text(topic, "topic"));
    Some(topics.as_array()?.iter().map(|topic| (key(topic), topic.clone())).collect())
}

fn row(
    outbox: &str,
    stats: TopicStats,
    is_estimate: bool,
    routes: &TopicRoutes,
    relay: Option<&RelayTopics>,
) -> Row {
    // Prefer the relay's view to the manifests, because it may have rejected a plugin. The
    // manifests decide if there is no relay, or if it doesn't know a new topic yet.
    let relay_topic = relay.and_then(|relay| relay.get(&(outbox.to_owned(), stats.topic.clone())));
    let unrouted = relay_topic
        .and_then(|topic| topic["unrouted"].as_bool())
        .unwrap_or_else(|| !routes.contains(&stats.topic));
    let is_parked = relay_topic.is_some_and(|topic| topic["parked"] == true);
    let parked = relay.is_some().then_some(is_parked);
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
    let has_unfinished = stats.live() > 0;
    if row.unrouted && has_unfinished {
        notes.push("unrouted: no plugin handles it".to_owned());
    }
    let has_undelivered = stats.live() + stats.dead > 0;
    if has_undelivered && let Some(error) = &stats.last_error {
        notes.push(format!("last error: {error}"));
    }
    // This count has `~` in front if it is an estimate.
    let delivered = stats.delivered_told();
    let longest_wait = stats.oldest_due_ms.map(output::span).unwrap_or_default();
    let [pending, processing, held, dead] =
        [stats.pending, stats.processing, stats.held, stats.dead].map(|count| count.to_string());
    vec![
        stats.topic.clone(),
        pending,
        processing,
        held,
        delivered,
        dead,
        longest_wait,
        notes.join("; "),
    ]
}
