//! Decides which problems a topic has, and how urgent each is.

use std::time::Duration;

use outboxd_base::times::span;
use outboxd_core::{CopyTopic, one_line};
use outboxd_relay::metrics::TopicProgress;
use outboxd_store::TopicStats;

use super::problem::RelayProblem;
use super::problem::Severity::{self, Info, Page, Ticket};
use crate::link::link;
use crate::operations::format::counted;

/// A topic is late if a due message has waited this long.
pub(crate) const LATE_MS: u64 = 300_000;
/// A message that fails or is held for its key for this long needs a look.
const LONG_WAIT: Duration = Duration::from_secs(15 * 60);

/// What the relay knows about a topic in addition to its counts.
#[derive(Clone, Default)]
pub struct TopicFacts {
    pub plugin: Option<String>,
    pub is_parked: bool,
    pub is_unrouted: bool,
    /// It holds the copies for a subscriber that is not in the plugin folder.
    pub is_orphaned: bool,
    pub is_ordered: bool,
    /// It gets events from outboxd itself, which nobody has to handle.
    pub is_optional: bool,
    pub progress: TopicProgress,
    /// Set if it holds the copies for customers' endpoints. It names the latest that fail.
    pub tenants: Option<Vec<String>>,
}

/// Lists the problems that follow from the topics' counts.
pub fn of_topics(all: &[TopicStats], facts: impl Fn(&str) -> TopicFacts) -> Vec<RelayProblem> {
    let mut problems =
        Vec::from_iter(all.iter().flat_map(|stats| of_topic(stats, &facts(&stats.topic))));
    // Discarded messages are dead too. With very many dead messages, their counts are estimates.
    if TopicStats::are_dead_estimated(all) && all.iter().all(|stats| stats.dead_letters() == 0) {
        let message = "So many messages are discarded that the count may miss dead letters.";
        problems.push(RelayProblem {
            next_step: "Purge the discarded ones.",
            ..RelayProblem::new("counts", message)
        });
    }
    problems
}

/// A problem's kind, its severity, and the words that follow the topic's name.
type Found = Option<(&'static str, Severity, String)>;

fn of_topic(stats: &TopicStats, facts: &TopicFacts) -> Vec<RelayProblem> {
    let topic = &stats.topic;
    let subject = match (&facts.plugin, CopyTopic::parse(topic)) {
        // A producer's topic can look like a fan-out topic, so the name alone doesn't decide.
        (Some(plugin), Some(CopyTopic::Subscriber { name, original })) if name == plugin => {
            format!("Plugin {name} ({original})")
        }
        (Some(plugin), Some(CopyTopic::Endpoints { plugin: name })) if name == plugin => {
            format!("Plugin {plugin}")
        }
        (Some(plugin), _) if plugin != topic => format!("Plugin {plugin}: {topic}"),
        _ => topic.clone(),
    };
    let page_link = |path, state| link(path, &[("topic", Some(topic)), ("state", state)]);
    let problem = |(kind, severity, what)| {
        let mut message = format!("{subject} {what}.");
        if let Some(tenants) = facts.tenants.as_ref().filter(|tenants| !tenants.is_empty())
            && matches!(kind, "failing" | "blocked-keys")
        {
            let names = Vec::from_iter(tenants.iter().map(|name| one_line(name, 40)));
            message +=
                &format!(" The latest customers with a failing endpoint: {}.", names.join(", "));
        }
        let page = match kind {
            "late" => page_link("/messages", Some("pending,held")),
            "blocked-keys" => page_link("/keys", Some("blocked")),
            "dead-letters" | "failing" => page_link("/failures", None),
            _ => "/#plugins".into(),
        };
        RelayProblem {
            severity,
            plugin: facts.plugin.clone(),
            topic: Some(topic.clone()),
            ..RelayProblem::new(kind, message).with_page(page)
        }
    };
    let found = [waiting(stats, facts), blocked(stats), dead(stats, facts), failing(stats, facts)];
    found.into_iter().flatten().map(problem).collect()
}

/// Returns why messages wait that haven't failed.
fn waiting(stats: &TopicStats, facts: &TopicFacts) -> Found {
    let TopicProgress { growing_lag, held_for, failing_for, .. } = facts.progress;
    let lag_ms =
        stats.oldest_due_ms.max(growing_lag.map(|lag| lag.as_millis() as u64)).unwrap_or(0);
    let by_lag = match lag_ms {
        ..LATE_MS => Info,
        _ if growing_lag >= Some(Duration::from_millis(LATE_MS)) => Page,
        _ => Ticket,
    };
    if stats.paused {
        Some(("paused", Info, "is paused".into()))
    } else if facts.is_parked {
        let severity = if stats.live() > 0 { Page } else { Ticket };
        Some(("parked", severity, "is parked because its plugin keeps failing".into()))
    } else if facts.is_unrouted && stats.live() > 0 {
        // Until it is late, another relay may handle it.
        let waiting = counted(stats.live(), "message");
        Some(if facts.is_orphaned {
            let severity = if by_lag == Info { Info } else { Ticket };
            (
                "unrouted",
                severity,
                format!(
                    "has {waiting} for a missing subscriber, which gets copies until it has a _NAME.toml"
                ),
            )
        } else {
            let severity = if facts.is_optional { Info } else { by_lag };
            ("unrouted", severity, format!("has {waiting} and no plugin on this relay"))
        })
    } else if by_lag != Info {
        let trend = if growing_lag.is_some() { ", and getting later" } else { "" };
        Some(("late", by_lag, format!("is {} late{trend}", span(lag_ms))))
    } else if held_for >= LONG_WAIT && stats.blocked_keys == 0 && failing_for.is_none() {
        let severity = if facts.tenants.is_some() { Info } else { Ticket };
        Some((
            "late",
            severity,
            format!(
                "has a message that has waited {} for its key",
                span(held_for.as_millis() as u64)
            ),
        ))
    } else {
        None
    }
}

fn blocked(stats: &TopicStats) -> Found {
    let what = format!("has {} blocked by a dead letter", counted(stats.blocked_keys, "key"));
    (stats.blocked_keys > 0).then_some(("blocked-keys", Ticket, what))
}

fn dead(stats: &TopicStats, facts: &TopicFacts) -> Found {
    // Some customer's endpoint is always gone.
    let severity = if facts.tenants.is_some() { Info } else { Ticket };
    let what = format!("has {}", counted(stats.dead_letters(), "dead letter"));
    (stats.dead_letters() > 0).then_some(("dead-letters", severity, what))
}

fn failing(stats: &TopicStats, facts: &TopicFacts) -> Found {
    let TopicProgress { failing_for, has_stopped, .. } = facts.progress;
    if has_stopped && !stats.paused {
        let what = "has delivered nothing since its messages began to fail";
        return Some(("failing", Page, what.into()));
    }
    // `last_error` may come from a dead message. It is from an unfinished one if such a message is
    // known to have failed, or if the topic has no dead messages.
    let has_unfinished_failure =
        stats.last_error.is_some() && (failing_for.is_some() || stats.dead == 0);
    // One event that an ordered endpoint rejects holds all of that customer's webhooks.
    let needs_operator = match facts.tenants {
        Some(_) => facts.is_ordered && stats.held > 0,
        None => failing_for >= Some(LONG_WAIT),
    };
    let severity = if needs_operator && !stats.paused { Ticket } else { Info };
    let what = "has failed messages that are waiting for a retry".into();
    (stats.live() > 0 && has_unfinished_failure).then_some(("failing", severity, what))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn found(stats: &TopicStats, facts: TopicFacts) -> Vec<(&'static str, Severity)> {
        of_topic(stats, &facts).iter().map(|problem| (problem.kind, problem.severity)).collect()
    }

    #[test]
    fn a_growing_lag_pages_unless_an_operator_causes_it() {
        let late = TopicStats { pending: 9, oldest_due_ms: Some(LATE_MS), ..TopicStats::default() };
        let progress = TopicProgress { growing_lag: Some(HOUR), ..TopicProgress::default() };
        let growing = || TopicFacts { progress, ..TopicFacts::default() };
        let unrouted = || TopicFacts { is_unrouted: true, ..growing() };

        assert_eq!(found(&late, growing()), [("late", Page)]);
        assert_eq!(found(&late, TopicFacts::default()), [("late", Ticket)]);
        assert_eq!(found(&late, unrouted()), [("unrouted", Page)]);
        assert_eq!(
            found(&late, TopicFacts { is_orphaned: true, ..unrouted() }),
            [("unrouted", Ticket)]
        );
        assert_eq!(
            found(&late, TopicFacts { is_optional: true, ..unrouted() }),
            [("unrouted", Info)]
        );
        assert_eq!(found(&TopicStats { paused: true, ..late }, growing()), [("paused", Info)]);
    }

    #[test]
    fn a_stop_pages_beside_a_dead_letter_and_a_customers_failures_alone_do_not() {
        let stats = TopicStats {
            held: 9,
            dead: 1,
            last_error: Some("500".into()),
            ..TopicStats::default()
        };
        let progress = TopicProgress {
            has_stopped: true,
            failing_for: Some(HOUR),
            ..TopicProgress::default()
        };
        let stopped = || TopicFacts { progress, ..TopicFacts::default() };
        let customers = |has_stopped| TopicFacts {
            tenants: Some(vec!["acme".into()]),
            progress: TopicProgress { has_stopped, ..progress },
            ..TopicFacts::default()
        };

        assert_eq!(found(&stats, stopped()), [("dead-letters", Ticket), ("failing", Page)]);
        assert_eq!(found(&stats, customers(false)), [("dead-letters", Info), ("failing", Info)]);
        assert_eq!(found(&stats, TopicFacts { is_ordered: true, ..customers(false) })[1].1, Ticket);
        assert_eq!(found(&stats, customers(true))[1].1, Page);
        assert!(of_topic(&stats, &customers(false))[1].message.ends_with("endpoint: acme."));
    }
}
