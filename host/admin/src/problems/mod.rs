//! Lists a relay's problems. The overview, the API, `doctor` and the alerts all show this list.
//!
//! It is built from cached state without any query, so it is available while the database hangs.

mod of_topics;
mod problem;

use std::sync::Arc;

use outboxd_base::plugins::Bottleneck;
use outboxd_base::plugins::Plugins;
use outboxd_base::problems::Reports;
use outboxd_brokers::Brokers;
use outboxd_core::CopyTopic;
use outboxd_core::{ENDPOINT_NOTICE_TOPICS, Order, Routing, endpoint_topic};
use outboxd_plugin::PluginInfo;
use outboxd_store::{Fact, Listening, TopicStats};

pub(crate) use self::of_topics::LATE_MS;
pub use self::of_topics::{TopicFacts, of_topics};
pub use self::problem::{RelayProblem, Severity};
use crate::Admin;
use crate::operations::format::{counted, sentence};

/// An open transaction is reported from this age. `outboxd doctor` has the same default.
const OLD_TRANSACTION_S: f64 = 60.0;

fn topic_facts(admin: &Admin, plugins: &[Routing], topic: &str) -> TopicFacts {
    let waits = &admin.recent.waits;
    let Some(route) = admin.handlers.route(topic) else {
        let mut patterns = plugins.iter().flat_map(|plugin| &plugin.topics);
        let gets_dead_letter_events = patterns.any(|pattern| {
            admin.handlers.dead_letter_topics(&pattern.to_string()).iter().any(|name| name == topic)
        });
        return TopicFacts {
            is_unrouted: true,
            is_orphaned: matches!(CopyTopic::parse(topic), Some(CopyTopic::Subscriber { name, original })
                if admin.handlers.route(original).is_some() && plugins.iter().all(|plugin| plugin.plugin != name)),
            is_optional: gets_dead_letter_events || ENDPOINT_NOTICE_TOPICS.contains(&topic),
            progress: waits.progress(topic),
            ..TopicFacts::default()
        };
    };
    // The host itself handles a topic that has only subscribers.
    let is_plugin = |name: &str| plugins.iter().any(|plugin| plugin.plugin == name);
    TopicFacts {
        plugin: Some(route.plugin.to_string()).filter(|name| is_plugin(name)),
        is_parked: route.is_parked(),
        is_ordered: matches!(route.order, Order::ByKey { .. }),
        progress: waits.progress(topic),
        tenants: (topic == endpoint_topic(&route.plugin)).then(|| waits.failing_tenants()),
        ..TopicFacts::default()
    }
}

/// Lists the problems of a relay that has not opened its outbox yet.
pub(crate) fn of_starting_relay() -> Vec<RelayProblem> {
    from_reports(Reports::of_process()).collect()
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
        page_without_counts(&mut problems);
    } else {
        // Everything else in the outbox fails for the same reason, so only the cause is listed.
        add(
            "database",
            "The database is unavailable or read-only. The numbers are from the last count.",
        );
    }
    // If the whole outbox has stopped, its topics don't page as well.
    let has_stopped = problems.iter().any(|problem| problem.severity == Severity::Page);
    let plugins = admin.handlers.routing();
    let mut topics = snapshot.topics.clone();
    // A topic can have stopped although its failed messages were replaced or deleted.
    for topic in admin.recent.waits.stopped_topics() {
        if topics.iter().all(|stats| Fact::topic_name(&stats.topic) != topic) {
            topics.push(TopicStats { topic, ..TopicStats::default() });
        }
    }
    for mut problem in of_topics(&topics, |topic| topic_facts(admin, &plugins, topic)) {
        if has_stopped && problem.severity == Severity::Page {
            problem.severity = Severity::Ticket;
        }
        problems.push(problem);
    }
    problems
}

/// A topic pages if its messages stop, but that takes counts. A locked table allows neither claims
/// nor counts.
fn page_without_counts(problems: &mut [RelayProblem]) {
    if problems.iter().any(|problem| problem.kind == "counts") {
        for problem in problems.iter_mut().filter(|it| matches!(it.kind, "claims" | "results")) {
            problem.severity = Severity::Page;
        }
    }
}

/// Lists the problems that belong to no outbox: those of brokers, plugins, shared limits and the
/// process's own tasks.
pub(crate) fn of_process(
    handlers: &Arc<dyn Plugins>,
    plugins: &[PluginInfo],
    brokers: &Brokers,
) -> Vec<RelayProblem> {
    let down = brokers.list().into_iter().filter(|broker| broker.error.is_some());
    let down = down.map(|broker| {
        RelayProblem::new("broker", format!("Broker {} is unavailable.", broker.name))
            .with_page("/#brokers")
    });
    let mut problems = Vec::from_iter(down);
    let mut add = |kind, plugin: Option<&str>, message: String| {
        let problem = RelayProblem::new(kind, message).with_page("/#plugins");
        problems.push(RelayProblem { plugin: plugin.map(Into::into), ..problem })
    };
    if plugins.is_empty() {
        add("plugin", None, "This relay has no plugins.".into());
    }
    for plugin in plugins {
        if plugin.error.is_some() {
            add("plugin", Some(&plugin.name), format!("Plugin {} failed to load.", plugin.name));
        } else if plugin.is_loading() {
            add("plugin", Some(&plugin.name), format!("Plugin {} is still loading.", plugin.name));
        }
    }
    for status in handlers.statuses() {
        if status.paused_servers > 0 {
            let receivers = counted(status.paused_servers as u64, "receiver");
            add(
                "in-doubt",
                Some(&status.plugin),
                format!(
                    "Plugin {} holds back its messages for {receivers}, because several in a row ended in doubt.",
                    status.plugin
                ),
            );
        }
        if let Some(Bottleneck::Shared { name, problem: Some(_) }) = &status.waits_for {
            add(
                "shared-limit",
                Some(&status.plugin),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_claims_page_only_if_no_count_can_show_the_stop() {
        let pages = |kinds: &[&'static str]| {
            let mut problems = Vec::from_iter(kinds.iter().map(|kind| RelayProblem::new(kind, "")));
            page_without_counts(&mut problems);
            problems.iter().any(|problem| problem.severity == Severity::Page)
        };

        assert!(pages(&["claims", "counts"]) && pages(&["counts", "results"]));
        assert!(!pages(&["claims"]) && !pages(&["counts", "retention"]));
    }
}
