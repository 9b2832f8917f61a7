//! The plugins on the overview.

use maud::{Markup, html};
use outboxd_base::handler::adapt;
use outboxd_base::plugins::{Account, PluginConcurrency, PluginStatus};
use outboxd_base::times::relative;
use outboxd_core::concurrency::Restraint;
use outboxd_plugin::PluginInfo;

use super::layout::text;
use crate::operations::format::{counted, short_digest};

/// Lists the permissions of a plugin.
fn reaches(plugin: &PluginInfo) -> String {
    let grants = plugin.hosts.iter().chain(&plugin.private_networks).cloned();
    let grants = grants.chain(plugin.tcp.iter().map(|peer| format!("tcp://{peer}")));
    let grants = grants.chain(plugin.brokers.iter().map(|grant| format!("broker:{grant}")));
    let grants = grants.chain(plugin.credentials.iter().map(|name| format!("credential {name}")));
    let grants: Vec<String> = grants.chain(plugin.secrets.iter().map(|name| format!("secret {name}"))).collect();
    if grants.is_empty() { "nothing".into() } else { grants.join(", ") }
}

pub fn statuses(admin: &crate::Admin) -> Vec<PluginStatus> {
    adapt(admin.handlers.clone()).statuses()
}

/// Names the shared limit that a plugin's messages wait for, as the end of a sentence.
pub fn shared_limit(status: &PluginStatus) -> Option<Markup> {
    let Some(Account::Shared { name, problem }) = &status.waits_for else { return None };
    Some(html! {
        "shared limit " code { (text(name, 100)) }
        @if let Some(problem) = problem { ", which is unavailable: " span.error { (text(problem, 1000)) } } @else { "." }
    })
}

/// Shows one short row for each plugin. Only errors, canaries and limits add lines.
pub fn list(plugins: &[PluginInfo], limits: &[PluginStatus]) -> Markup {
    let limit = |plugin: &PluginInfo| limits.iter().find(|limit| *limit.plugin == plugin.name);
    html! {
        @if plugins.is_empty() {
            p.panel.empty { "No plugin is loaded, so nothing is delivered. Put a component (NAME.wasm) or a source file (NAME.ts) into the plugins folder." }
        } @else {
            ul.rows.panel.plugins { @for plugin in plugins { (row(plugin, limit(plugin))) } }
        }
    }
}

/// Says what limits a plugin's calls, unless it has a fixed limit that is enough.
fn concurrency(PluginConcurrency { limit, is_automatic, restraint, .. }: &PluginConcurrency) -> Option<String> {
    let why = match restraint {
        Restraint::Demand if !is_automatic => return None,
        Restraint::Demand => "it grows when more are needed",
        Restraint::Latency => "more would only make calls slower",
        Restraint::Refusals => "its target refuses more",
        Restraint::Failures => "calls fail, time out or lose their leases",
        Restraint::Memory => "more instances would not fit into half of the memory",
        Restraint::Maximum => "that is the most that this relay chooses",
        Restraint::PluginSetting => {
            "all are in use, so messages may wait. Raise limits.concurrency in its manifest, or leave that out and set relay.concurrency = \"auto\""
        }
        Restraint::RelaySetting => "the relay's slots are all in use, so messages may wait. Raise relay.concurrency",
    };
    Some(format!("{} at once: {why}.", counted(*limit as u64, "call")))
}

fn row(plugin: &PluginInfo, status: Option<&PluginStatus>) -> Markup {
    let state = if plugin.state == "bad" { "rejected" } else { plugin.state };
    html! {
        li {
            div {
                b { (text(&plugin.name, 100)) } " "
                span.tag.bad[matches!(state, "rejected" | "parked")] { (state) } " "
                @if plugin.is_loading() {
                    span.hint { "Its messages wait until it has been compiled and tested." }
                } @else {
                    span.hint { (text(&plugin.topics.join(", "), 1000)) " · can reach " (text(&reaches(plugin), 1000)) }
                }
                @if let Some(limit) = status.and_then(|status| concurrency(status.concurrency.as_ref()?)) { p.hint { (limit) } }
                @if let Some(status) = status.filter(|status| status.paced_destinations > 0) {
                    p.hint { "Requests are paced for " (counted(status.paced_destinations as u64, "destination")) " that refused some." }
                }
                @if let Some(limit) = status.and_then(shared_limit) { p.hint { "Messages wait for its " (limit) } }
                @if let Some(canary) = &plugin.canary {
                    p.hint { "Canary " (version(&canary.digest)) ": " (calls(canary.calls, canary.faults)) }
                }
                @if let Some(error) = &plugin.error { p.error { "Failed to load: " (text(error, 2000)) } }
                @if let Some(error) = &plugin.last_error { p.error { "Last error: " (text(error, 2000)) } }
            }
            div.side.hint {
                (calls(plugin.calls, plugin.faults))
                @if let Some(digest) = &plugin.digest { " · " (version(digest)) }
                @if let Some(at) = plugin.loaded_at_ms { " · loaded " (relative(at as i64)) }
            }
        }
    }
}

fn calls(calls: u64, faults: u64) -> String {
    format!("{}, {}", counted(calls, "call"), counted(faults, "fault"))
}

fn version(digest: &str) -> Markup {
    html! { code title=(digest) { (text(&short_digest(digest), 100)) } }
}
