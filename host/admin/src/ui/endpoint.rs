//! The page of one endpoint: its settings, its recent deliveries, and the forms that change it.

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use maud::{Markup, html};
use outboxd_store::{Endpoint, EndpointDelivery, EndpointState};

use super::context::{csrf_field, url};
use super::frame::{Page, Shown};
use super::layout::{hidden, link, moment, state, text};
use super::notice;
use crate::Admin;
use crate::operations::endpoints;
use crate::operations::format::{counted, short_id};
use crate::query::Fields;

/// Most deliveries on one page.
const PAGE: u32 = 50;

pub async fn show(
    State(admin): State<Admin>,
    id: Result<Path<String>, PathRejection>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> Shown {
    let (Path(id), Query(fields)) = (id?, fields?);
    fields.only(&[&["after"], notice::PARAMETERS])?;
    let endpoint = endpoints::find(&*admin.store, &id, None).await?;
    let found = endpoints::deliveries(&*admin.store, &endpoint, fields.after()?, PAGE).await?;
    let here = path(&endpoint.id);
    let own = html! { (hidden("id", &endpoint.id)) (hidden("back", &here)) };
    let body = html! {
        div.head {
            h1 { (text(&endpoint.tenant, 255)) " " code { (text(&endpoint.id, 255)) } }
            form.actions method="post" {
                (csrf_field())
                (own)
                @if endpoint.state == EndpointState::Enabled {
                    a.button href=(url(link("/confirm/replay", &[("endpoint", Some(&endpoint.id)), ("since", Some("24h"))]))) { "Replay…" }
                    button formaction=(url("/do/endpoints/test")) { "Send a test event" }
                    button.harsh formaction=(url("/do/endpoints/disable")) { "Disable" }
                } @else {
                    button.primary formaction=(url("/do/endpoints/resend")) { "Enable and resend what it missed" }
                    button formaction=(url("/do/endpoints/enable")) { "Enable" }
                }
            }
        }
        section #live-facts .panel.pad data-live aria-label="Details" { (facts(&endpoint)) }
        div.changes { (forms(&endpoint, &own)) }
        h2 { "Deliveries, newest first" }
        div #live-deliveries .panel data-live {
            @if found.deliveries.is_empty() { p.empty { "No deliveries, or retention has deleted them." } }
            @else { ol.rows { @for one in &found.deliveries { (delivery(one)) } } }
        }
        nav.actions aria-label="Pages of the list" {
            @if fields.one("after").is_some() { a.button href=(url(&here)) { "First page" } }
            @if let Some(next) = &found.next { a.button rel="next" href=(url(link(&here, &[("after", Some(next))]))) { "Older deliveries" } }
        }
    };
    Ok(Page::new("Endpoint", body))
}

/// The path of an endpoint's page. An application can choose the ID, so it is escaped.
pub fn path(id: &str) -> String {
    let escaped = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    format!("/endpoints/{}", id.bytes().map(escaped).collect::<String>())
}

pub fn health(endpoint: &Endpoint) -> Markup {
    html! {
        @match (endpoint.state, endpoint.failing_since_ms) {
            (EndpointState::Disabled, _) => span.tag.bad { "disabled" },
            (EndpointState::Enabled, Some(_)) => span.tag.warn { "failing" },
            (EndpointState::Enabled, None) => span.tag.good { "enabled" },
        }
    }
}

fn facts(endpoint: &Endpoint) -> Markup {
    let when = |name: &str, at: Option<i64>| html! { @if let Some(at) = at { dt { (name) } dd { (moment(at)) } } };
    html! {
        dl.facts {
            dt { "state" } dd { (health(endpoint)) @if let Some(reason) = &endpoint.disabled_reason { " " (text(reason, 300)) } }
            dt { "tenant" } dd { a href=(url(link("/endpoints", &[("tenant", Some(&endpoint.tenant))]))) { (text(&endpoint.tenant, 255)) } }
            dt { "URL" } dd { code { (text(&endpoint.url, 2100)) } }
            dt { "topics" } dd { (text(&endpoint.topics.join(", "), 4000)) }
            @if !endpoint.header_names.is_empty() { dt { "headers" } dd { (text(&endpoint.header_names.join(", "), 2100)) } }
            (when("disabled", endpoint.disabled_at_ms))
            (when("failing since", endpoint.failing_since_ms))
            @if let Some(error) = &endpoint.last_error { dt { "last error" } dd { code.error { (text(error, 2000)) } } }
            (when("old secret ends", endpoint.previous_secret_expires_at_ms))
            (when("added", Some(endpoint.created_at_ms)))
        }
    }
}

fn forms(endpoint: &Endpoint, own: &Markup) -> Markup {
    html! {
        details {
            summary { "Edit" }
            form.filter.panel method="post" action=(url("/do/endpoints/update")) autocomplete="off" {
                (csrf_field())
                (own)
                label.wide { "New URL" input name="url" placeholder="unchanged if empty"; }
                label.wide { "Topics, one per line" textarea name="topics" rows="2" { (endpoint.topics.join("\n")) } }
                label.wide { "New headers, one NAME=VALUE per line" textarea name="headers" rows="2" placeholder="unchanged if empty" {} }
                button.primary { "Save" }
                @if !endpoint.header_names.is_empty() { button name="no_headers" value="true" { "Save without headers" } }
            }
        }
        details {
            summary { "Rotate the secret" }
            form.filter.panel method="post" action=(url("/do/endpoints/rotate")) autocomplete="off" {
                (csrf_field())
                (own)
                label { "The old secret also signs for" input name="grace" value="24h"; }
                label { "Secret to import" input type="password" name="secret" autocomplete="new-password" placeholder="generated if empty"; }
                button.primary { "Rotate" }
            }
        }
        details {
            summary { "Delete" }
            form.panel.pad method="post" action=(url("/do/endpoints/delete")) {
                (csrf_field())
                (hidden("id", &endpoint.id))
                (hidden("back", &link("/endpoints", &[("tenant", Some(&endpoint.tenant))])))
                p { "The endpoint receives nothing more, and its secret is lost. You can't undo this." }
                button.primary.harsh { "Delete the endpoint" }
            }
        }
    }
}

fn delivery(delivery: &EndpointDelivery) -> Markup {
    let event = delivery.message_id.as_deref().unwrap_or(&delivery.id);
    html! {
        li {
            div {
                a.title href=(url(format!("/messages/{}", delivery.id))) {
                    (text(delivery.topic.as_deref().unwrap_or_default(), 200)) " " code { (text(short_id(event), 40)) }
                }
                " " (state(&delivery.status)) " "
                span.hint {
                    (counted(delivery.attempts, "attempt"))
                    @if let Some(at) = delivery.next_attempt_at_ms { " · next " (moment(at)) }
                }
                @if let Some(status) = delivery.http_status {
                    p.clip { code.hint { (status) " " (text(delivery.response.as_deref().unwrap_or_default(), 300)) } }
                }
                @if let Some(error) = &delivery.error {
                    p.error.clip { (text(delivery.reason.as_deref().unwrap_or("error"), 100)) ": " (text(error, 300)) }
                }
            }
            div.side { (moment(delivery.last_attempt_at_ms.unwrap_or(delivery.created_at_ms))) }
        }
    }
}
