//! Components that show a plugin's name and state. Several pages use them.

use std::collections::BTreeSet;

use maud::{Html, html};
use outboxd_base::plugins::{Bottleneck, PluginStatus};
use outboxd_plugin::PluginInfo;
use tokio::time::timeout;

use super::context::url;
use super::layout::{escape_path_segment, link, text};
use crate::Admin;
use crate::operations::pauses::paused_plugins;
use crate::topics::READ_TIMEOUT;

/// Returns what limits each plugin on this relay.
pub fn statuses(admin: &Admin) -> Vec<PluginStatus> {
    admin.handlers.statuses()
}

/// Returns the names of the paused plugins. The set is empty if the database doesn't respond, which
/// the overview reports as a problem.
pub async fn paused_names(admin: &Admin) -> BTreeSet<String> {
    let is_database_available = admin.snapshot.load().answers();
    if !is_database_available {
        return BTreeSet::new();
    }
    timeout(READ_TIMEOUT, paused_plugins(&*admin.store))
        .await
        .ok()
        .and_then(Result::ok)
        .unwrap_or_default()
}

/// Names the shared limit that a plugin's messages wait for, as the end of a sentence.
pub fn shared_limit(status: &PluginStatus) -> Option<Html> {
    let Some(Bottleneck::Shared { name, problem }) = &status.waits_for else { return None };
    Some(html! {
        "shared limit " code { (text(name, 100)) }
        @if let Some(problem) = problem { ", which is unavailable: " span.error { (text(problem, 1000)) } } @else { "." }
    })
}

pub fn path(name: &str) -> String {
    format!("/plugins/{}", escape_path_segment(name))
}

/// Links to a plugin's page, and marks whatever is unusual about it.
pub fn title(plugin: &PluginInfo, is_paused: bool, outbox: Option<&str>) -> Html {
    html! { a.title href=(url(link(&path(&plugin.name), &[("outbox", outbox)]))) { (text(&plugin.name, 100)) } (tags(plugin, is_paused)) }
}

pub fn tags(plugin: &PluginInfo, is_paused: bool) -> Html {
    // The API calls a rejected plugin "bad".
    let state = if plugin.state == "bad" { "rejected" } else { plugin.state };
    html! {
        @if state != "live" { " " span.tag.bad[matches!(state, "rejected" | "parked")] { (state) } }
        @if plugin.is_live() && plugin.error.is_some() { " " span.tag.bad { "new version rejected" } }
        @if is_paused { " " span.tag.warn { "paused" } }
    }
}

pub fn empty_notice() -> Html {
    html! { p.empty { "No plugin is loaded, so nothing is delivered. Put a component (NAME.wasm) or a source file (NAME.ts) into the plugins folder." } }
}

/// Lists the plugins of a relay with several outboxes. Their pages are shown for `outbox`.
pub fn list(plugins: &[PluginInfo], outbox: Option<&str>) -> Html {
    html! {
        @if plugins.is_empty() { (empty_notice()) }
        ul.rows { @for plugin in plugins {
            li { div {
                (title(plugin, false, outbox)) " " span.hint { (text(&plugin.topics.join(", "), 300)) }
                @if let Some(error) = &plugin.error { p.error { "Failed to load: " (text(error, 2000)) } }
            } }
        } }
    }
}
