//! The table of topics on the overview.

use std::cmp::Reverse;

use maud::{Markup, html};
use outboxd_base::times::span;
use outboxd_store::Period;

use super::chart::curve;
use super::context::{csrf_field, url};
use super::layout::{hidden, link, text};
use crate::operations::activity::Activity;
use crate::operations::format::{counted, number};
use crate::operations::traffic::Traffic;
use crate::topics::Topic;

/// The columns, each with its value of `sort`.
const COLUMNS: [(&str, &str); 6] = [
    ("topic", "Topic"),
    ("waiting", "Waiting"),
    ("dead", "Dead"),
    ("delivered", "Delivered"),
    ("failed", "Failed"),
    ("wait", "Longest wait"),
];

/// A number of a topic, with its curve if it has one.
fn measure<'a>(column: &str, topic: &Topic, activity: &'a Activity) -> (u64, &'a [i64]) {
    let summed = |curve: &'a [i64]| (curve.iter().sum::<i64>().unsigned_abs(), curve);
    match (column, activity.topics.get(&topic.stats.topic)) {
        ("waiting", _) => (topic.stats.live().saturating_sub(topic.stats.scheduled), &[]),
        ("dead", _) => (topic.stats.dead_letters(), &[]),
        ("delivered", Some(curves)) => summed(&curves.delivered),
        ("failed", Some(curves)) => summed(&curves.failed),
        ("wait", curves) => (topic.stats.oldest_due_ms.unwrap_or(0), curves.map_or(&[], |curves| &curves.waited_ms)),
        _ => (0, &[]),
    }
}

/// Shows `topics` in their order, unless `sort` names a column. A second click on a column ends its sorting.
pub fn table(mut topics: Vec<Topic>, traffic: &Traffic, period: Period, sort: Option<&str>) -> Markup {
    let activity = &traffic.without_routing();
    let routed = |topic: &Topic| traffic.routed.get(&topic.stats.topic).map_or(0, |curve| curve.iter().sum());
    match sort {
        Some("topic") => topics.sort_by(|a, b| a.stats.topic.cmp(&b.stats.topic)),
        Some(column) => topics.sort_by_key(|topic| Reverse(measure(column, topic, activity).0)),
        None => {}
    }
    let page = |sort| link("/", &[("period", Some(period.as_str())), ("sort", sort)]);
    html! {
        table.topics aria-labelledby="topics" {
            thead { tr {
                @for (column, name) in COLUMNS {
                    @let is_sorted = sort == Some(column);
                    th scope="col" aria-sort=[is_sorted.then_some(if column == "topic" { "ascending" } else { "descending" })] {
                        a href=(url(format!("{}#topics", page((!is_sorted).then_some(column))))) { (name) }
                    }
                }
                th scope="col" { span.unseen { "Actions" } }
            } }
            tbody { @for topic in &topics { (row(topic, activity, routed(topic), period, &page(sort))) } }
        }
    }
}

fn row(topic: &Topic, activity: &Activity, routed: i64, period: Period, back: &str) -> Markup {
    let stats = &topic.stats;
    let page = |path: &str, name: &str, value: &str| link(path, &[("topic", Some(&stats.topic)), (name, Some(value))]);
    let cells = [
        (page("/messages", "state", "pending,processing,held"), ""),
        (page("/messages", "state", "dead"), ""),
        (page("/messages", "state", "delivered"), "good"),
        (page("/failures", "period", period.as_str()), "bad"),
        (page("/messages", "state", "pending"), "warn"),
    ];
    html! {
        tr {
            th scope="row" {
                a.title href=(url(link("/messages", &[("topic", Some(&stats.topic))]))) { (text(&stats.topic, 200)) }
                @if stats.paused { p.problem { "Paused: messages wait until you resume the topic." } }
                @if topic.parked { p.problem { "Parked: its plugin keeps failing. New messages are still tried, and failed ones wait without using attempts." } }
                @if routed > 0 { p.hint { (number(routed)) " routed to subscribers or endpoints" } }
                @if topic.is_estimate { p.hint { "The outbox is large, so some counts are estimates." } }
                @if topic.unrouted && stats.live() > 0 { p.problem { "Unrouted: no plugin of this relay handles this topic." } }
                @for (count, state) in [(stats.blocked_keys, "blocked"), (stats.resting_keys, "paused")] {
                    @if count > 0 { p { a href=(url(page("/keys", "state", state))) { (counted(count, &format!("{state} key"))) } } }
                }
                @if stats.scheduled > 0 { p { a href=(url(page("/messages", "state", "pending"))) { (number(stats.scheduled)) " scheduled for later" } } }
                @if let Some(error) = stats.last_error.as_ref().filter(|_| stats.live() + stats.dead_letters() > 0) {
                    p.hint.clip { "Last error: " (text(error, 200)) }
                }
            }
            @for ((column, name), (page, colour)) in COLUMNS[1..].iter().zip(cells) {
                @let (value, values) = measure(column, topic, activity);
                td data-name=(name) {
                    (curve(values, colour))
                    @if value == 0 { span.figure.hint { @if !topic.is_counted && matches!(*column, "waiting" | "dead") { "?" } @else { "0" } } } @else {
                        a.figure.bad[*column == "dead"] href=(url(page)) {
                            @if *column == "wait" { (span(value)) } @else { (number(value)) }
                        }
                    }
                }
            }
            td {
                form method="post" {
                    (csrf_field())
                    (hidden("topic", &stats.topic))
                    (hidden("back", back))
                    @let (action, word) = if stats.paused { ("resume", "Resume") } else { ("pause", "Pause") };
                    button formaction=(url(format!("/do/topics/{action}"))) { (word) span.unseen { " " (text(&stats.topic, 200)) } }
                }
            }
        }
    }
}
