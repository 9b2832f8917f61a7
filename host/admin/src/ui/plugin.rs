//! The page of one plugin: its topics, versions, access and limits.

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use maud::{Html, html};
use outboxd_base::plugins::{PluginConcurrency, PluginStatus};
use outboxd_base::times::span;
use outboxd_core::concurrency::Restraint;
use outboxd_plugin::PluginInfo;

use super::context::url;
use super::frame::{Page, PageResult};
use super::layout::{link, period_switch, text, timestamp};
use super::plugin_table::{PluginGroup, Table, pause_button};
use super::plugins;
use crate::Admin;
use crate::error::RequestError;
use crate::operations::format::{counted, number, short_digest};
use crate::query::Fields;
use crate::topics::{activity_without_fan_out, by_urgency};

pub async fn show(
    State(admin): State<Admin>,
    name: Result<Path<String>, PathRejection>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Path(name) = name?;
    let Query(fields) = fields?;
    let plugin = (admin.plugins)().into_iter().find(|plugin| plugin.name == name);
    let plugin = &plugin
        .ok_or_else(|| RequestError::NotFound(format!("this relay has no plugin {name:?}")))?;
    let period = fields.period()?;
    // The traffic in that period, in which making a message's copies doesn't count as a delivery.
    let activity = &activity_without_fan_out(&admin, period).await;
    let is_paused = plugins::paused_names(&admin).await.contains(&name);
    // `plugin` describes what is loaded, and `status` has the limits that apply at the moment.
    let status = plugins::statuses(&admin).into_iter().find(|status| *status.plugin == name);
    let path = &plugins::path(&name);
    // The table lists this plugin's topics, with the most urgent first unless `sort` is given.
    let table = Table {
        activity,
        routing: &admin.handlers.routing(),
        period,
        path,
        sort: fields.get("sort"),
    };
    let topics = table.take_topics_of(&name, &mut by_urgency(&admin, activity));
    // Only a plugin that delivers to endpoints says where a message names its tenant.
    let has_endpoints =
        table.routing.iter().any(|routing| routing.plugin == name && routing.tenant.is_some());
    let body = html! {
        div.head {
            h1 { (text(&name, 100)) (plugins::tags(plugin, is_paused)) }
            @if plugin.is_live() {
                div.actions {
                    @for (page, word) in [("/messages", "Messages"), ("/failures", "Failures")] {
                        a.button href=(url(link(page, &[("plugin", Some(&name))]))) { (word) }
                    }
                    (pause_button("plugin", &name, is_paused, path))
                }
            }
        }
        div #live-problems {
            p { (delivering_version(plugin)) }
            @if plugin.is_loading() { p.caveat { "Its messages wait until it has been compiled and tested." } }
            @if let Some(error) = &plugin.error { p.panel.pad.error { "Failed to load: " (text(error, 2000)) } }
        }
        div.head { h2 #plugins { "Topics" } (period_switch(period, |period| link(path, &[("period", Some(period))]))) }
        @if let Some(types) = admin.event_types().of_plugin(&name).filter(|types| !types.wanted.is_empty()) {
            p.hint { "It subscribes only to the event types " (text(&Vec::from_iter(types.wanted.iter().map(ToString::to_string)).join(", "), 2000)) "." }
        }
        div #live-topics .panel {
            @if topics.is_empty() { p.empty { "No messages yet." } } @else { (table.render_topics(PluginGroup { plugin, is_paused, topics })) }
        }
        div #live-facts .cards.below {
            section.card { h2 { "Version on this relay" } (versions(plugin)) }
            section.card { h2 { "Access" } (access(plugin, has_endpoints)) }
            section.card { h2 { "Limits" } (limits(plugin, status.as_ref())) }
        }
    };
    Ok(Page::new("Plugin", body).live())
}

/// Says which version of the plugin gets this relay's messages.
fn delivering_version(plugin: &PluginInfo) -> Html {
    let version = |digest: &str| html! { code { (text(&short_digest(digest), 100)) } };
    let live = plugin.digest.as_deref().filter(|_| plugin.is_live());
    html! {
        @match (live, &plugin.canary) {
            (None, _) => "No version delivers on this relay, so its messages wait.",
            (Some(live), Some(canary)) => { "Version " (version(live)) " delivers on this relay, and the canary " (version(&canary.digest)) " gets a share of the calls." },
            (Some(live), None) if plugin.error.is_some() => { "The earlier version " (version(live)) " still delivers on this relay, because the new one was rejected." },
            (Some(live), None) => { "Version " (version(live)) " delivers on this relay." },
        }
    }
}

fn versions(plugin: &PluginInfo) -> Html {
    let version =
        |digest: &str| html! { code title=(digest) { (text(&short_digest(digest), 100)) } };
    let calls = |calls, faults| format!("{}, {}", counted(calls, "call"), counted(faults, "fault"));
    html! {
        dl.facts {
            dt { "file" } dd { code { (text(&plugin.file, 1000)) } }
            @if let Some(digest) = &plugin.digest { dt { "version" } dd { (version(digest)) " " (calls(plugin.calls, plugin.faults)) } }
            @if let Some(at) = plugin.loaded_at_ms { dt { "loaded" } dd { (timestamp(at as i64)) } }
            @if let Some(canary) = &plugin.canary { dt { "canary" } dd { (version(&canary.digest)) " " (calls(canary.calls, canary.faults)) } }
            @if let Some(digest) = &plugin.previous { dt { "previous" } dd { (version(digest)) } }
            @if let Some(error) = &plugin.last_error { dt { "last error" } dd.error { (text(error, 2000)) } }
        }
    }
}

fn access(plugin: &PluginInfo, has_endpoints: bool) -> Html {
    let grants = [
        ("hosts", &plugin.hosts),
        ("networks", &plugin.private_networks),
        ("TCP", &plugin.tcp),
        ("brokers", &plugin.brokers),
        ("credentials", &plugin.credentials),
        ("secrets", &plugin.secrets),
    ];
    html! {
        @if has_endpoints { p { "It can reach your customers' " a href=(url("/endpoints")) { "endpoints" } "." } }
        @else if grants.iter().all(|(_, values)| values.is_empty()) { p.hint { "It can reach nothing." } }
        dl.facts {
            @for (name, values) in grants.into_iter().filter(|(_, values)| !values.is_empty()) {
                dt { (name) } dd { code { (text(&values.join(", "), 2000)) } }
            }
        }
    }
}

fn limits(plugin: &PluginInfo, status: Option<&PluginStatus>) -> Html {
    let current_limit =
        status.and_then(|status| describe_concurrency(status.concurrency.as_ref()?));
    html! {
        @if let Some(limits) = &plugin.limits {
            dl.facts {
                dt { "memory" } dd { (number(limits.memory_bytes >> 20)) " MiB" }
                dt { "CPU time" } dd { (span(limits.cpu_ms)) }
                dt { "deadline" } dd { (span(limits.deadline_ms)) }
                dt { "concurrency" } dd { (current_limit.unwrap_or_else(|| format!("{} at once", counted(limits.concurrency as u64, "call")))) }
            }
        }
        @if let Some(status) = status.filter(|status| status.paced_destinations > 0) {
            p.hint { "Requests are paced for " (counted(status.paced_destinations as u64, "destination")) " that refused some." }
        }
        @if let Some(limit) = status.and_then(plugins::shared_limit) { p.hint { "Messages wait for its " (limit) } }
    }
}

/// Describes a plugin's current concurrency and what limits it. Returns `None` if the limit is
/// fixed and high enough.
fn describe_concurrency(
    PluginConcurrency { limit, is_automatic, restraint, .. }: &PluginConcurrency,
) -> Option<String> {
    let why = match restraint {
        Restraint::Demand if !is_automatic => return None,
        Restraint::Demand => "it grows when more are needed",
        Restraint::Latency => "more would only make calls slower",
        Restraint::Refusals => "its target refuses more",
        Restraint::Failures => "calls fail, time out or lose their leases",
        Restraint::Memory => "its calls wait for memory. Give the relay more",
        Restraint::Maximum => "that is the most that this relay chooses",
        Restraint::PluginSetting => {
            "all are in use, so messages may wait. Raise limits.concurrency in its manifest, or leave that out and set relay.concurrency = \"auto\""
        }
        Restraint::RelaySetting => {
            "the relay's slots are all in use, so messages may wait. Raise relay.concurrency"
        }
    };
    Some(format!("{} at once: {why}.", counted(*limit as u64, "call")))
}
