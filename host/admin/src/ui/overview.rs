//! The overview: the relay's problems, the attempts over time, and the plugins with their topics.
//! It uses cached counts and rollups, so it is fast at any size of the outbox.

use std::cmp::Reverse;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Html, html};
use outboxd_base::times::span;
use outboxd_store::Period;

use super::context::url;
use super::frame::{Page, PageResult};
use super::layout::{link, period_switch, text};
use super::plugin_table::{PluginGroup, Table};
use super::{brokers, chart, orphans, plugins, schedules, status};
use crate::Admin;
use crate::operations::activity::Activity;
use crate::operations::causes;
use crate::operations::format::cause_title;
use crate::query::Fields;
use crate::topics::{Topic, activity_without_fan_out, by_urgency};

/// Most causes on this page.
const CAUSES_MAX: usize = 3;

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Query(fields) = fields?;
    let period = fields.period()?;
    let sort = fields.get("sort");
    // In this activity, making a message's copies doesn't count as a delivery.
    let (activity, paused_plugins) =
        tokio::join!(activity_without_fan_out(&admin, period), plugins::paused_names(&admin));
    let loaded_plugins = (admin.plugins)();
    let brokers = admin.brokers.list();
    let schedule_statuses = crate::schedules::list(&admin).await;
    let copies_without_plugin = orphans::list(&admin, &loaded_plugins).await;
    // The table uses the manifests' routing to tell which topics belong to which plugin.
    let table =
        Table { activity: &activity, routing: &admin.handlers.routing(), period, path: "/", sort };
    let mut topics = by_urgency(&admin, &activity);
    // Each plugin takes its topics out of the list, which leaves those without a plugin.
    let mut groups = Vec::from_iter(loaded_plugins.iter().map(|plugin| PluginGroup {
        plugin,
        is_paused: paused_plugins.contains(&plugin.name),
        topics: table.take_topics_of(&plugin.name, &mut topics),
    }));
    // Plugins that failed to load come first. The others are sorted by their most urgent topic.
    groups.sort_by_key(|group| {
        Reverse((group.plugin.error.is_some(), group.topics.first().map(Topic::urgency)))
    });
    let counted_at = admin.snapshot.load().counted_at;
    let hint = html! { @if let Some(at) = counted_at { "Counted " (span(at.elapsed().as_secs() * 1000)) " ago." } };
    let body = html! {
        div #live-verdict { (status::panel(&crate::problems::of_relay(&admin), hint)) }
        section #live-activity aria-labelledby="activity" {
            div.head {
                h2 #activity { "Activity" }
                span.hint { (chart::source_note(&activity)) }
                (period_switch(period, |period| link("/", &[("period", Some(period)), ("sort", sort)])))
            }
            div.split {
                div.panel.pad { (chart::chart(&activity, period)) }
                div.panel.pad { (most_common_failures(&activity, period)) }
            }
        }
        section aria-labelledby="plugins" {
            div.head {
                h2 #plugins { "Plugins" }
                span.hint { "Deliveries, failed attempts and charts cover the last " (period.as_str()) "." }
                a.button href=(url("/try")) { "Try a plugin…" }
            }
            div #live-plugins {
                (copies_without_plugin)
                @if counted_at.is_none() { p.caveat { "Unknown until the messages are counted." } }
                div.panel {
                    @if groups.is_empty() { (plugins::empty_notice()) }
                    @if !groups.is_empty() || !topics.is_empty() { (table.render_plugins(groups, topics)) }
                }
            }
        }
        (schedules::section(&schedule_statuses))
        (brokers::section(&brokers))
    };
    Ok(Page::new("Overview", body).live())
}

fn most_common_failures(activity: &Activity, period: Period) -> Html {
    // Only the counts of failed attempts are grouped, since loading failed messages needs a query.
    let failed_messages = &[];
    let mut failures = causes::group(activity, failed_messages);
    // Causes that are over go last. The current slot may have only just begun.
    let recent_slots = if period == Period::Hour { 5 } else { 2 };
    failures.sort_by_key(|it| it.curve.iter().rev().take(recent_slots).all(|count| *count == 0));
    let page_link =
        |cause| link("/failures", &[("period", Some(period.as_str())), ("cause", cause)]);
    html! {
        h3 { "Most common failures" }
        @if failures.is_empty() { p.hint { "No attempts failed in the last " (period.as_str()) "." } }
        @for failure in failures.iter().take(CAUSES_MAX) {
            div.cause {
                a.title href=(url(page_link(Some(&failure.cause)))) { (text(&cause_title(&failure.cause), 500)) }
                p.hint { (failure.how_often().unwrap_or_default()) }
            }
        }
        @if failures.len() > CAUSES_MAX { a href=(url(page_link(None))) { "All " (failures.len()) " causes" } }
    }
}
