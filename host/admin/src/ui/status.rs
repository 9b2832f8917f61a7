//! The first line of the overview: whether the outbox is healthy, and if not, each problem with a link to its details.

use maud::{Markup, html};
use outboxd_base::plugins::{Account, PluginStatus};
use outboxd_base::times::span;
use outboxd_brokers::BrokerInfo;
use outboxd_plugin::PluginInfo;
use outboxd_relay::metrics::Snapshot;
use outboxd_store::Listening;

use super::context::url;
use super::layout::{link, text};
use crate::operations::activity::Activity;
use crate::operations::format::counted;
use crate::topics::Topic;

/// A topic is late if a due message has waited this long, as in the alerts. Milliseconds.
pub const LATE_MS: u64 = 300_000;
/// Attempts count as failing now if one failed in this many of the latest minutes.
const FAILING_MINUTES: usize = 5;
/// A transaction is old at this age, as in `outboxd doctor` by default. Seconds.
const OLD_S: f64 = 60.0;
/// Most problems that are listed.
const PROBLEMS_MAX: usize = 8;

/// A sentence, and the page with its details.
pub type Finding = (String, Option<String>);

/// `hour` is the activity of the last hour.
pub fn verdict(
    snapshot: &Snapshot,
    why_stopped: Option<String>,
    topics: &[Topic],
    plugins: &[PluginInfo],
    limits: &[PluginStatus],
    brokers: &[BrokerInfo],
    hour: &Activity,
) -> Markup {
    let mut problems: Vec<Finding> = of_database(snapshot).into_iter().map(|line| (line, None)).collect();
    problems.extend(
        why_stopped.filter(|_| snapshot.answers()).map(|why| (format!("This relay delivers nothing: {why}."), None)),
    );
    problems.extend(of_brokers(brokers));
    problems.extend(topics.iter().flat_map(|topic| of_topic(topic, hour)));
    problems.extend(of_plugins(plugins).chain(of_limits(limits)));
    let hint = html! {
        @match snapshot.counted_at {
            Some(at) => { "Counted " (span(at.elapsed().as_secs() * 1000)) " ago." },
            None => "The messages have not been counted yet.",
        }
    };
    panel(&problems, snapshot.counted_at.is_some(), hint)
}

pub fn of_brokers(brokers: &[BrokerInfo]) -> impl Iterator<Item = Finding> {
    let down = brokers.iter().filter(|broker| broker.error.is_some());
    down.map(|broker| (format!("Broker {} is unavailable.", broker.name), Some("/#brokers".into())))
}

pub fn of_plugins(plugins: &[PluginInfo]) -> impl Iterator<Item = Finding> {
    let failed = plugins.iter().filter(|plugin| plugin.error.is_some());
    let lines = failed.map(|plugin| format!("Plugin {} failed to load.", plugin.name));
    let none = plugins.is_empty().then(|| "This relay has no plugins.".to_owned());
    let loading = plugins.iter().filter(|plugin| plugin.is_loading());
    let loading = loading.map(|plugin| format!("Plugin {} is still loading.", plugin.name));
    lines.chain(loading).chain(none).map(|line| (line, Some("/#plugins".into())))
}

pub fn of_limits(limits: &[PluginStatus]) -> impl Iterator<Item = Finding> {
    limits.iter().filter_map(|status| {
        let Some(Account::Shared { name, problem: Some(_) }) = &status.waits_for else { return None };
        let line = format!("Plugin {} starts nothing, because its shared limit {name} is unavailable.", status.plugin);
        Some((line, Some("/#plugins".into())))
    })
}

pub fn panel(problems: &[Finding], is_counted: bool, hint: Markup) -> Markup {
    let is_well = problems.is_empty() && is_counted;
    html! {
        div.verdict.panel.pad.well[is_well].ill[!problems.is_empty()] {
            h1 {
                @match problems.len() {
                    0 if is_well => "No problems",
                    0 => "Counting messages",
                    1 => "1 problem needs attention",
                    count => { (count) " problems need attention" },
                }
            }
            @if !problems.is_empty() {
                ul {
                    @for (line, page) in problems.iter().take(PROBLEMS_MAX) {
                        li { @if let Some(page) = page { a href=(url(page)) { (text(line, 600)) } } @else { (text(line, 600)) } }
                    }
                    @if problems.len() > PROBLEMS_MAX { li { (problems.len() - PROBLEMS_MAX) " more are marked below." } }
                }
            }
            p.hint {
                @if is_well { "No messages are dead, stuck or late. " }
                (hint)
            }
        }
    }
}

fn of_database(snapshot: &Snapshot) -> Vec<String> {
    let mut problems = Vec::new();
    if !snapshot.answers() {
        problems.push("The database is unavailable or read-only. The numbers are from the last count.".into());
    } else if snapshot.is_stale() {
        problems.push("The counts are outdated, because counting fails or is slow. See the relay's log.".into());
    } else if snapshot.listening == Listening::Lost {
        problems.push(
            "Notifications do not reach this relay. It polls for new messages, which takes a little longer.".into(),
        );
    }
    if let Some(holder) = snapshot.holder.as_ref().filter(|holder| holder.age_s > Some(OLD_S)) {
        let slower = "The database cannot remove deleted rows and gets slower.";
        problems.push(format!("{slower} A transaction has been kept open {}", holder.told()));
    }
    problems
}

fn of_topic(topic: &Topic, hour: &Activity) -> Vec<Finding> {
    let (stats, mut problems) = (&topic.stats, Vec::new());
    let page = |path: &str, state| link(path, &[("topic", Some(&stats.topic)), ("state", state)]);
    let mut add = |what: &str, page: String| problems.push((format!("{} {what}.", stats.topic), Some(page)));
    if stats.paused {
        add("is paused", "/#topics".into());
    } else if topic.parked {
        add("is parked because its plugin keeps failing", "/#plugins".into());
    } else if topic.unrouted && stats.live() > 0 {
        add(&format!("has {} and no plugin on this relay", counted(stats.live(), "message")), "/#plugins".into());
    } else if let Some(ms @ LATE_MS..) = stats.oldest_due_ms {
        add(&format!("is {} late", span(ms)), page("/messages", Some("pending")));
    }
    if stats.blocked_keys > 0 {
        add(
            &format!("has {} blocked by a dead letter", counted(stats.blocked_keys, "key")),
            page("/keys", Some("blocked")),
        );
    }
    let failed: i64 =
        hour.topics.get(&stats.topic).map_or(0, |curves| curves.failed.iter().rev().take(FAILING_MINUTES).sum());
    if stats.dead_letters() > 0 {
        add(&format!("has {}", counted(stats.dead_letters(), "dead letter")), page("/failures", None));
    } else if stats.live() > 0 && stats.last_error.is_some() && (failed > 0 || stats.dead == 0) {
        // The last error of a topic without dead messages is that of a waiting one, however long its backoff is.
        add("has failed messages that are waiting for a retry", page("/failures", None));
    }
    problems
}
