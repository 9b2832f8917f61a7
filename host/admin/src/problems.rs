//! Lists a relay's problems. The overview, the API, `doctor` and the metric `outboxd_problems` all
//! show this list.
//!
//! It is built from cached state without any query, so it is available while the database hangs.

use std::sync::Arc;

use outboxd_base::handler::{Handlers, Route, adapt};
use outboxd_base::plugins::Bottleneck;
use outboxd_base::problems::Reports;
use outboxd_base::times::span;
use outboxd_brokers::Brokers;
use outboxd_core::CopyTopic;
use outboxd_plugin::PluginInfo;
use outboxd_store::{Listening, TopicStats};
use serde::Serialize;

use crate::Admin;
use crate::operations::format::{counted, sentence};
use crate::ui::link;

/// A topic is late if a due message has waited this long. The alerts use the same threshold.
pub(crate) const LATE_MS: u64 = 300_000;
/// An open transaction is reported from this age. `outboxd doctor` has the same default.
const OLD_TRANSACTION_S: f64 = 60.0;

/// Something that needs an operator's attention.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct RelayProblem {
    /// What it concerns, such as `claims` or `dead-letters`. Later versions may add kinds.
    pub kind: &'static str,
    /// Null on a relay with a single outbox, and for a problem of the whole relay.
    pub outbox: Option<String>,
    /// Null unless it concerns one topic.
    pub topic: Option<String>,
    /// One or two sentences, whose wording may change.
    pub message: String,
    /// The page of the admin UI that has the details.
    #[serde(skip)]
    pub(crate) page: Option<String>,
}

impl RelayProblem {
    pub(crate) fn new(kind: &'static str, message: impl Into<String>) -> Self {
        RelayProblem { kind, outbox: None, topic: None, message: message.into(), page: None }
    }

    fn with_page(self, page: impl Into<String>) -> Self {
        RelayProblem { page: Some(page.into()), ..self }
    }
}

/// What the relay knows about a topic in addition to its counts.
#[derive(Clone, Copy, Default)]
pub struct TopicFacts {
    pub is_parked: bool,
    pub is_unrouted: bool,
    /// One of its unfinished messages has failed.
    pub has_failed: bool,
    /// It is a fan-out topic, which holds the copies for the plugin that handles it.
    pub has_copies: bool,
}

impl TopicFacts {
    pub(crate) fn of(admin: &Admin, topic: &str) -> Self {
        let route = admin.handlers.route(topic);
        let has_copies = match (CopyTopic::parse(topic), &route) {
            (Some(copy_topic), Some(route)) => *route.plugin == *copy_topic.plugin(),
            _ => false,
        };
        TopicFacts {
            is_parked: route.as_ref().is_some_and(Route::is_parked),
            is_unrouted: route.is_none(),
            has_failed: admin.recent.waits.has_failed(topic),
            has_copies,
        }
    }
}

/// Lists the problems of one outbox, and those of the relay.
pub(crate) fn of_relay(admin: &Admin) -> Vec<RelayProblem> {
    [of_outbox(admin), of_process(&admin.handlers, &(admin.plugins)(), &admin.brokers)].concat()
}

/// Lists the problems of one outbox: those of its database, its background tasks and its topics.
pub(crate) fn of_outbox(admin: &Admin) -> Vec<RelayProblem> {
    // The snapshot is the cached status of the database, with the latest counts of its topics.
    let snapshot = admin.snapshot.load();
    let mut problems = Vec::new();
    let mut add = |kind, message: &str| problems.push(RelayProblem::new(kind, message));
    let is_database_available = snapshot.answers();
    if is_database_available {
        if let Some(why) = admin.recent.why_stopped() {
            add("stopped", &format!("This relay delivers nothing: {why}."));
        }
        match snapshot.counted_at {
            None => add("counts", "The messages have not been counted yet."),
            Some(_) if snapshot.is_stale() => {
                add("counts", "The counts are outdated, because counting fails or is slow.")
            }
            Some(_) => {}
        }
        // The relay listens for the database's notifications of new messages. An idle outbox's
        // snapshot doesn't follow that connection, so the store's current status overrides it.
        let has_not_reconnected =
            snapshot.listening == Listening::Lost && admin.store.listening() != Listening::Yes;
        if has_not_reconnected || admin.store.listening() == Listening::Lost {
            add(
                "notifications",
                "Notifications do not reach this relay. It polls for new messages, which takes a little longer.",
            );
        }
        if let Some(oldest_transaction) = snapshot.current_holder()
            && oldest_transaction.age_s.is_some_and(|age_s| age_s > OLD_TRANSACTION_S)
        {
            let consequence = "The database cannot remove deleted rows and gets slower.";
            let age_and_holder = oldest_transaction.told();
            // This kind is named after the transaction's MVCC snapshot, not the cached status.
            add(
                "snapshot",
                &format!("{consequence} A transaction has been kept open {age_and_holder}"),
            );
        }
        problems.extend(from_reports(&admin.recent.reports));
    } else {
        // Everything else in the outbox fails for the same reason, so only the cause is listed.
        add(
            "database",
            "The database is unavailable or read-only. The numbers are from the last count.",
        );
    }
    problems.extend(of_topics(&snapshot.topics, |topic| TopicFacts::of(admin, topic)));
    problems
}

/// Lists the problems that belong to no outbox: those of brokers, plugins, shared limits and the
/// process's own tasks.
pub(crate) fn of_process(
    handlers: &Arc<dyn Handlers>,
    plugins: &[PluginInfo],
    brokers: &Brokers,
) -> Vec<RelayProblem> {
    let down = brokers.list().into_iter().filter(|broker| broker.error.is_some());
    let down = down.map(|broker| {
        RelayProblem::new("broker", format!("Broker {} is unavailable.", broker.name))
            .with_page("/#brokers")
    });
    let mut problems = Vec::from_iter(down);
    let mut add = |kind, message: String| {
        problems.push(RelayProblem::new(kind, message).with_page("/#plugins"))
    };
    if plugins.is_empty() {
        add("plugin", "This relay has no plugins.".into());
    }
    for plugin in plugins {
        if plugin.error.is_some() {
            add("plugin", format!("Plugin {} failed to load.", plugin.name));
        } else if plugin.is_loading() {
            add("plugin", format!("Plugin {} is still loading.", plugin.name));
        }
    }
    for status in adapt(handlers.clone()).statuses() {
        if status.paused_servers > 0 {
            let receivers = counted(status.paused_servers as u64, "receiver");
            add(
                "in-doubt",
                format!(
                    "Plugin {} holds back its messages for {receivers}, because several in a row ended in doubt. \"outboxd messages ls --in-doubt\" shows why.",
                    status.plugin
                ),
            );
        }
        if let Some(Bottleneck::Shared { name, problem: Some(_) }) = &status.waits_for {
            add(
                "shared-limit",
                format!(
                    "Plugin {} starts nothing, because its shared limit {name} is unavailable.",
                    status.plugin
                ),
            );
        }
    }
    problems.extend(from_reports(Reports::of_process()));
    problems
}

/// Converts the failures that background tasks have reported.
fn from_reports(reports: &Reports) -> impl Iterator<Item = RelayProblem> {
    reports
        .current()
        .into_iter()
        .map(|(kind, problem)| RelayProblem::new(kind, sentence(&problem) + "."))
}

/// Lists the problems that follow from the topics' counts.
pub fn of_topics(all: &[TopicStats], facts: impl Fn(&str) -> TopicFacts) -> Vec<RelayProblem> {
    let mut problems =
        Vec::from_iter(all.iter().flat_map(|stats| of_topic(stats, facts(&stats.topic))));
    // Discarded messages are dead too. With very many dead messages, their counts are estimates.
    if TopicStats::are_dead_estimated(all) && all.iter().all(|stats| stats.dead_letters() == 0) {
        let message = "So many messages are discarded that the count may miss dead letters. Purge the discarded ones.";
        problems.push(RelayProblem::new("counts", message));
    }
    problems
}

fn of_topic(stats: &TopicStats, facts: TopicFacts) -> Vec<RelayProblem> {
    let page_link =
        |path: &str, state| link(path, &[("topic", Some(&stats.topic)), ("state", state)]);
    // A producer's topic can look like a fan-out topic, so the name alone doesn't decide.
    let copy_topic = if facts.has_copies { CopyTopic::parse(&stats.topic) } else { None };
    let subject = match copy_topic {
        Some(CopyTopic::Endpoints { plugin }) => format!("Plugin {plugin}"),
        Some(CopyTopic::Subscriber { name, original }) => format!("Plugin {name} ({original})"),
        None => stats.topic.clone(),
    };
    let mut problems = Vec::new();
    let mut add = |kind, what: &str, page: String| {
        let problem = RelayProblem::new(kind, format!("{subject} {what}.")).with_page(page);
        problems.push(RelayProblem { topic: Some(stats.topic.clone()), ..problem });
    };
    let unfinished = stats.live();
    if stats.paused {
        add("paused", "is paused", "/#plugins".into());
    } else if facts.is_parked {
        add("parked", "is parked because its plugin keeps failing", "/#plugins".into());
    } else if facts.is_unrouted && unfinished > 0 {
        add(
            "unrouted",
            &format!("has {} and no plugin on this relay", counted(unfinished, "message")),
            "/#plugins".into(),
        );
    } else if let Some(ms) = stats.oldest_due_ms
        && ms >= LATE_MS
    {
        add("late", &format!("is {} late", span(ms)), page_link("/messages", Some("pending")));
    }
    if stats.blocked_keys > 0 {
        let what = format!("has {} blocked by a dead letter", counted(stats.blocked_keys, "key"));
        add("blocked-keys", &what, page_link("/keys", Some("blocked")));
    }
    // `last_error` may come from a dead message. It is from an unfinished one if such a message is
    // known to have failed, or if the topic has no dead messages.
    let has_unfinished_failure =
        stats.last_error.is_some() && (facts.has_failed || stats.dead == 0);
    if stats.dead_letters() > 0 {
        add(
            "dead-letters",
            &format!("has {}", counted(stats.dead_letters(), "dead letter")),
            page_link("/failures", None),
        );
    } else if unfinished > 0 && has_unfinished_failure {
        add(
            "failing",
            "has failed messages that are waiting for a retry",
            page_link("/failures", None),
        );
    }
    problems
}
