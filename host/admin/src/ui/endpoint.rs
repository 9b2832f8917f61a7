//! The page of one endpoint: its settings, its webhooks, and the forms that change it.

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use maud::{Markup, html};
use outboxd_store::{Endpoint, EndpointState};

use super::context::{csrf_field, url};
use super::frame::{Page, PageResult};
use super::layout::{escape_path_segment, hidden, link, text, timestamp};
use super::{deliveries, notice};
use crate::Admin;
use crate::operations::endpoints;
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
    let (rate, log) =
        deliveries::success_rate_and_log(&admin, &endpoint, &page_path, &fields).await?;
    let hidden_fields = html! { (hidden("id", &endpoint.id)) (hidden("back", &page_path)) };
    let body = html! {
        div.head {
            h1 { (text(&endpoint.tenant, 255)) " " code { (text(&endpoint.id, 255)) } }
            form.actions method="post" {
                (csrf_field())
                (hidden_fields)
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
        section #live-facts .panel.pad data-live aria-label="Details" { (facts(&endpoint, rate)) }
        div.changes.folds { (forms(&endpoint, &hidden_fields)) }
        (log)
    };
    Ok(Page::new("Endpoint", body))
}

/// The path of an endpoint's page. An application can choose the ID, so it is escaped.
pub fn path(id: &str) -> String {
    format!("/endpoints/{}", escape_path_segment(id))
}

pub fn health_tag(endpoint: &Endpoint) -> Markup {
    html! {
        @match (endpoint.state, endpoint.failing_since_ms) {
            (EndpointState::Disabled, _) => span.tag.bad { "disabled" },
            (EndpointState::Enabled, Some(_)) => span.tag.warn { "failing" },
            (EndpointState::Enabled, None) => span.tag.good { "enabled" },
        }
    }
}

fn facts(endpoint: &Endpoint, success_rate: Markup) -> Markup {
    let time_fact = |name: &str, at: Option<i64>| html! { @if let Some(at) = at { dt { (name) } dd { (timestamp(at)) } } };
    html! {
        dl.facts {
            dt { "state" } dd { (health_tag(endpoint)) @if let Some(reason) = &endpoint.disabled_reason { " " (text(reason, 300)) } }
            dt { "success rate" } dd { (success_rate) }
            dt { "tenant" } dd { a href=(url(link("/endpoints", &[("tenant", Some(&endpoint.tenant))]))) { (text(&endpoint.tenant, 255)) } }
            dt { "URL" } dd { code { (text(&endpoint.url, 2100)) } }
            dt { "topics" } dd { (text(&endpoint.topics.join(", "), 4000)) }
            @if !endpoint.header_names.is_empty() { dt { "headers" } dd { (text(&endpoint.header_names.join(", "), 2100)) } }
            (time_fact("disabled", endpoint.disabled_at_ms))
            (time_fact("failing since", endpoint.failing_since_ms))
            @if let Some(error) = &endpoint.last_error { dt { "last error" } dd { code.error { (text(error, 2000)) } } }
            (time_fact("old secret ends", endpoint.previous_secret_expires_at_ms))
            (time_fact("added", Some(endpoint.created_at_ms)))
        }
    }
}

fn forms(endpoint: &Endpoint, hidden_fields: &Markup) -> Markup {
    html! {
        details {
            summary { "Edit" }
            form.filter.panel method="post" action=(url("/do/endpoints/update")) autocomplete="off" {
                (csrf_field())
                (hidden_fields)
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
                (hidden_fields)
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
