//! The page of one endpoint: its settings, its webhooks, and its actions.

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use maud::{Html, html};
use outboxd_core::{KeyPauseCause, Order, endpoint_rules, endpoint_topic};
use outboxd_store::{Endpoint, EndpointState, OutboxError};

use super::context::{post_form, url};
use super::frame::{Page, PageResult};
use super::layout::{escape_path_segment, hidden, link, text, timestamp};
use super::{deliveries, filters, notice, plugins, waits};
use crate::Admin;
use crate::operations::catalog::{Catalog, config_parts};
use crate::operations::{endpoints, keys};
use crate::query::Fields;

pub async fn show(
    State(admin): State<Admin>,
    id: Result<Path<String>, PathRejection>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Path(id) = id?;
    let Query(fields) = fields?;
    fields.reject_unknown(&[&["after"], &deliveries::FILTERS, notice::PARAMETERS])?;
    let endpoint = endpoints::find(&*admin.store, &id, None).await?;
    let page_path = path(&endpoint.id);
    // None of the log's filters names a plugin.
    let input = filters::input(&fields, &[])?;
    let (rate, log) =
        deliveries::success_rate_and_log(&admin, &endpoint, &page_path, &fields, &input).await?;
    let obstacles = obstacles(&admin, &endpoint).await?;
    let event_types = Catalog::of(&admin.handlers.routing()).event_types;
    let buttons = html! {
        (hidden("id", &endpoint.id))
        (super::endpoint_forms::version_field(&endpoint))
        (hidden("back", &page_path))
        @if endpoint.state == EndpointState::Enabled {
            a.button href=(url(link("/confirm/replay", &[("endpoint", Some(&endpoint.id)), ("since", Some("24h"))]))) { "Replay…" }
            @if !event_types.is_empty() {
                select name="type" aria-label="Type of the test event" {
                    option value="" { (endpoint_rules::TEST_TOPIC) }
                    @for event_type in &event_types { option value=(event_type.name) { (text(&event_type.name, 255)) } }
                }
            }
            button formaction=(url("/do/endpoints/test")) { "Send a test event" }
            button.harsh formaction=(url("/do/endpoints/disable")) { "Disable" }
        } @else {
            button.primary formaction=(url("/do/endpoints/resend")) { "Enable and resend what it missed" }
            button formaction=(url("/do/endpoints/enable")) { "Enable" }
        }
    };
    let form_link = |path: &str| url(link(path, &[("id", Some(&endpoint.id))]));
    let body = html! {
        div.head {
            h1 { (text(&endpoint.tenant, 255)) " " code { (text(&endpoint.id, 255)) } }
            (post_form("/do/endpoints/test", "actions", buttons))
        }
        @for obstacle in obstacles { p.caveat { "Its webhooks and test events wait for: " (obstacle) } }
        section #live-facts .panel.pad aria-label="Details" { (facts(&endpoint, rate)) }
        div.actions {
            a.button href=(form_link("/confirm/endpoints/update")) { "Edit…" }
            a.button href=(form_link("/confirm/endpoints/configure")) { "Filter and format…" }
            a.button href=(form_link("/confirm/endpoints/rotate")) { "Rotate the secret…" }
            a.button.harsh href=(form_link("/confirm/endpoints/delete")) { "Delete…" }
        }
        (log)
    };
    Ok(Page::new("Endpoint", body).live().with_status_of(&input))
}

/// Lists what keeps the endpoint from getting anything now, in the words of `waits.rs`.
async fn obstacles(admin: &Admin, endpoint: &Endpoint) -> Result<Vec<Html>, OutboxError> {
    let mut senders = admin.handlers.routing();
    senders.retain(|plugin| plugin.tenant.is_some());
    if senders.is_empty() {
        return Ok(vec![
            html! { "A " a href=(url("/#plugins")) { "plugin" } " with " code { "endpoints" } " in its manifest. This relay has none." },
        ]);
    }
    let paused_plugins = plugins::paused_names(admin).await;
    let is_paused = |topic: &str| {
        admin.snapshot.load().topics.iter().any(|stats| stats.paused && stats.topic == topic)
    };
    let mut obstacles = Vec::new();
    for sender in senders {
        let topic = endpoint_topic(&sender.plugin);
        if paused_plugins.contains(&sender.plugin)
            || is_paused(&topic)
            || is_paused(endpoint_rules::TEST_TOPIC)
        {
            obstacles.push(html! { "An operator to resume the plugin " a href=(url(plugins::path(&sender.plugin))) { (text(&sender.plugin, 100)) } " or its topic." });
        }
        let pause = admin.store.key_wait(&topic, &endpoint.id).await?.pause;
        // A rate limit pauses a busy endpoint all the time, and only briefly.
        if let Some((cause, remaining)) =
            pause.filter(|(cause, _)| cause != KeyPauseCause::Rate.as_str())
        {
            obstacles.push(waits::pause_reason(&topic, &cause, remaining));
        }
        let is_ordered = admin
            .handlers
            .route(&topic)
            .is_some_and(|route| matches!(route.order, Order::ByKey { .. }));
        if is_ordered
            && let Some(id) = keys::blocking_message(&*admin.store, &topic, &endpoint.id).await?
        {
            obstacles.push(html! { "An operator to redrive or skip the " a href=(url(format!("/messages/{id}"))) { "dead letter" } " that blocks its queue." });
        }
    }
    Ok(obstacles)
}

/// The path of an endpoint's page. An application can choose the ID, so it is escaped.
pub fn path(id: &str) -> String {
    format!("/endpoints/{}", escape_path_segment(id))
}

pub fn health_tag(endpoint: &Endpoint) -> Html {
    html! {
        @match (endpoint.state, endpoint.failing_since_ms) {
            (EndpointState::Disabled, _) => span.tag.bad { "disabled" },
            (EndpointState::Enabled, Some(_)) => span.tag.warn { "failing" },
            (EndpointState::Enabled, None) => span.tag.good { "enabled" },
        }
    }
}

fn facts(endpoint: &Endpoint, success_rate: Html) -> Html {
    let (filter, format) = config_parts(&endpoint.config);
    let time_fact = |name: &str, at: Option<i64>| html! { @if let Some(at) = at { dt { (name) } dd { (timestamp(at)) } } };
    html! {
        dl.facts {
            dt { "state" } dd { (health_tag(endpoint)) @if let Some(reason) = &endpoint.disabled_reason { " " (text(reason, 300)) } }
            dt { "success rate" } dd { (success_rate) }
            dt { "tenant" } dd { a href=(url(link("/endpoints", &[("tenant", Some(&endpoint.tenant))]))) { (text(&endpoint.tenant, 255)) } }
            dt { "URL" } dd { code { (text(&endpoint.url, 2100)) } }
            dt { "topics" } dd { (text(&endpoint.topics.join(", "), 4000)) }
            @if !filter.is_empty() { dt { "filter" } dd { code { (text(&filter, 4000)) } } }
            @if !format.is_empty() { dt { "format" } dd { (text(&format, 100)) } }
            @if !endpoint.header_names.is_empty() { dt { "headers" } dd { (text(&endpoint.header_names.join(", "), 2100)) } }
            (time_fact("disabled", endpoint.disabled_at_ms))
            (time_fact("failing since", endpoint.failing_since_ms))
            @if let Some(error) = &endpoint.last_error { dt { "last error" } dd { code.error { (text(error, 2000)) } } }
            (time_fact("old secret ends", endpoint.previous_secret_expires_at_ms))
            (time_fact("added", Some(endpoint.created_at_ms)))
        }
    }
}
