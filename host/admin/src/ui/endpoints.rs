//! The list of customers' webhook endpoints, and the form that adds one.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Html, html};
use outboxd_store::Endpoint;

use super::context::{filter_fields, relative, url};
use super::endpoint::{health_tag, path};
use super::frame::{Page, PageResult};
use super::layout::{link, text, timestamp};
use super::{endpoint_edit, notice};
use crate::Admin;
use crate::form::{Input, Mistake};
use crate::operations::endpoints::{self, EndpointPage};
use crate::query::Fields;

/// Most endpoints on one page.
const PAGE_SIZE: u32 = 50;

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Query(fields) = fields?;
    fields.reject_unknown(&[&["tenant", "state", "after"], notice::PARAMETERS])?;
    let tenant = fields.get("tenant");
    let state = fields.get("state");
    let after = fields.get("after");
    let listed = endpoints::list_by_state(&*admin.store, (tenant, state), after, PAGE_SIZE).await;
    let (found, input) = match listed {
        Ok(found) => (found, Input::of(&fields)),
        Err(error) => {
            let none = EndpointPage { endpoints: Vec::new(), next: None };
            (none, Input::rejected(&fields, Mistake::of("tenant", error))?)
        }
    };
    let page_link = |after: Option<&str>| {
        link("/endpoints", &[("tenant", tenant), ("state", state), ("after", after)])
    };
    let body = html! {
        h1 { "Endpoints" }
        p.hint { "Your customers' webhook endpoints, oldest first." }
        form.filter.panel action=(relative("/endpoints")) aria-label="Filter" {
            (filter_fields())
            (input.line("Tenant", "tenant", "", ""))
            label { "State" select name="state" {
                option value="" { "any" }
                @for choice in ["enabled", endpoints::FAILING, "disabled"] {
                    option selected[state == Some(choice)] { (choice) }
                }
            } }
            button { "Show" }
        }
        div.panel {
            @if found.endpoints.is_empty() { p.empty { "No endpoints match." } }
            @else { ul.rows { @for endpoint in &found.endpoints { (row(endpoint)) } } }
        }
        nav.actions aria-label="Pages of the list" {
            @if after.is_some() { a.button href=(url(page_link(None))) { "First page" } }
            @if let Some(next) = &found.next { a.button rel="next" href=(url(page_link(Some(next)))) { "Next page" } }
        }
        div.changes {
            h2 { "Add an endpoint" }
            (endpoint_edit::add_form(tenant.unwrap_or_default(), &Input::default()))
        }
    };
    Ok(Page::new("Endpoints", body).live().with_status_of(&input))
}

/// Lists the endpoints of the tenant `name`, for the top of a search's results. It shows nothing if
/// no tenant has that name.
pub async fn of_tenant(admin: &Admin, name: Option<&str>) -> Html {
    let found = match name {
        Some(name) => {
            endpoints::list_by_state(&*admin.store, (Some(name), None), None, PAGE_SIZE).await.ok()
        }
        None => None,
    };
    html! {
        @if let Some(found) = found.filter(|found| !found.endpoints.is_empty()) {
            h2 { "Endpoints of this customer" }
            ul.rows.panel aria-label="Endpoints" { @for endpoint in &found.endpoints { (row(endpoint)) } }
        }
    }
}

/// Shows one endpoint. Its URL is deliberately not a link, since a customer chose it.
fn row(endpoint: &Endpoint) -> Html {
    html! {
        li {
            div {
                a.title href=(url(path(&endpoint.id))) { (text(&endpoint.tenant, 255)) " " code { (text(&endpoint.id, 255)) } }
                " " (health_tag(endpoint))
                p.clip { code { (text(&endpoint.url, 300)) } }
                p.clip.hint { @if endpoint.topics == ["*"] { "all topics" } @else { (text(&endpoint.topics.join(", "), 300)) } }
            }
            div.side { (timestamp(endpoint.created_at_ms)) }
        }
    }
}
