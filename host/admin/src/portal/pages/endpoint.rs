//! An endpoint's page: its health, its settings and its deliveries.

use axum::Extension;
use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};
use outboxd_store::Deliveries;

use super::filter_rows;
use super::frame::{Site, post_form};
use super::parts::{self, breadcrumb, delivery_tag, notice, result, time, version_field};
use crate::link::link;
use crate::portal::failure::Failure;
use crate::portal::tenant::{Owned, Tenant};
use crate::portal::views::{Delivery, DeliveryPage, DeliveryStatus, Endpoint, EndpointStatus};
use crate::query::Fields;
use crate::ui::layout::text;

const PAGE_SIZE: usize = 25;

pub async fn show(
    tenant: Tenant,
    owned: Owned,
    Extension(site): Extension<Site>,
    Query(query): Query<Fields>,
) -> Result<Response, Failure> {
    let endpoint = owned.view();
    let which = if query.has("failed") { Deliveries::Failed } else { Deliveries::All };
    let page = tenant.deliveries(&owned, which, query.after()?, PAGE_SIZE).await?;
    let failure = match endpoint.status {
        EndpointStatus::Active => None,
        _ => tenant.last_failure(&owned).await?,
    };
    let url = |rest: &str| site.endpoint_url(&endpoint.id, rest);
    let can_send = tenant.can_write() && endpoint.status != EndpointStatus::Disabled;
    // A test event has no delivery at first.
    let is_changing = query.get("done") == Some("test")
        || page.deliveries.iter().any(|delivery| delivery.status == DeliveryStatus::Pending);
    let content = html! {
        (breadcrumb(&site.url("/endpoints"), "Endpoints"))
        (notice(&query))
        div.head {
            h1 { (text(&endpoint.url, 300)) } span #status data-live[is_changing] { (parts::endpoint_tag(&endpoint)) }
            @if tenant.can_write() { a.button href=(url("/edit")) { "Edit" } }
        }
        div #health data-live[is_changing] { (health(&site, &tenant, &endpoint, failure)) }
        div.panel.pad { (settings(&site, &tenant, &endpoint)) }
        div.head {
            h2 { "Deliveries" }
            nav.switch aria-label="Deliveries" {
                a href=(url("")) aria-current=[(which == Deliveries::All).then_some("true")] { "All" }
                a href=(url("?failed=true")) aria-current=[(which == Deliveries::Failed).then_some("true")] { "Failed" }
            }
        }
        div.panel {
            @if can_send {
                div.bar {
                    (test_form(&site, &tenant, &endpoint))
                    a.button href=(url("/resend")) { "Resend…" }
                }
            }
            div #deliveries data-live[is_changing] { (deliveries(&url(""), &page, which, query.has("after"))) }
        }
        @if tenant.can_write() {
            div.actions.danger {
                @if can_send { (site.endpoint_form(&endpoint.id, "/disable", html! { (version_field(&endpoint)) button { "Disable" } })) }
                a.button.harsh href=(url("/delete")) { "Delete…" }
            }
        }
    };
    Ok(site.page("Endpoint", StatusCode::OK, content))
}

/// Says why the endpoint is failing or disabled, and what to do.
fn health(site: &Site, tenant: &Tenant, endpoint: &Endpoint, failure: Option<Delivery>) -> Html {
    let url = |rest: &str| site.endpoint_url(&endpoint.id, rest);
    let last_failure = html! {
        @if let Some(failure) = &failure {
            p {
                "Last failure: "
                a href=(url(&format!("/deliveries/{}", failure.id))) { (text(&result(failure.http_status, failure.response.as_deref()), 200)) }
                @if let Some(body) = failure.http_status.and(failure.response.as_ref()) { " " code { (text(body, 160)) } }
            }
        }
    };
    let missed_since_ms = endpoint.failing_since_ms.or(endpoint.disabled_at_ms);
    html! {
        @match (endpoint.disabled_reason, endpoint.failing_since_ms) {
            (Some(reason), _) => div.alert {
                h2 { @match reason {
                    "gone" => "We disabled this endpoint, because it responded with 410 Gone",
                    "failing" => "We disabled this endpoint, because it kept failing",
                    _ => "This endpoint is disabled",
                } }
                (last_failure)
                p { "It receives nothing until you enable it. You can then resend what it has missed." }
                @if tenant.can_write() {
                    @let next = link(&url("/resend"), &[("since_ms", missed_since_ms.map(|ms| ms.to_string()).as_deref())]);
                    (post_form(&url("/enable"), &next, html! { (version_field(endpoint)) button.primary { "Enable" } }))
                }
            },
            (None, Some(since_ms)) => div.alert.failing {
                h2 { "This endpoint has been failing since " (time(since_ms)) }
                (last_failure)
                p { "Your server must respond with a 2xx status. Once it does, resend the failed deliveries." }
            },
            (None, None) => {},
        }
    }
}

fn settings(site: &Site, tenant: &Tenant, endpoint: &Endpoint) -> Html {
    let conditions = filter_rows::of_filter(endpoint.filter.get());
    html! {
        dl.facts {
            dt { "Event types" } dd { (parts::event_types(endpoint)) }
            @if !conditions.is_empty() { dt { "Filter" } dd { @for row in &conditions { div { (row.describe()) } } } }
            @if !endpoint.format.is_empty() { dt { "Format" } dd { (text(&parts::format_label(&endpoint.format), 100)) } }
            @if !endpoint.header_names.is_empty() { dt { "Headers" } dd { (text(&endpoint.header_names.join(", "), 2100)) } }
            dt { "Signing secret" }
            dd {
                "Hidden"
                @if tenant.can_write() { " · " a href=(site.endpoint_url(&endpoint.id, "/rotate")) { "Rotate" } }
                @if let Some(ms) = endpoint.previous_secret_expires_at_ms { p.hint { "The previous secret also works until " (time(ms)) "." } }
            }
        }
    }
}

fn test_form(site: &Site, tenant: &Tenant, endpoint: &Endpoint) -> Html {
    let mut names = Vec::from_iter(tenant.offer().routing.catalog.0.keys());
    names.sort_by_key(|name| !endpoint.event_types.contains(name));
    let content = html! {
        select name="event_type" aria-label="Event type of the test" { @for name in names { option value=(name) { (name) } } }
        button { "Send test" }
    };
    site.endpoint_form(&endpoint.id, "/test", content)
}

/// `url` is that of the endpoint's page.
fn deliveries(url: &str, page: &DeliveryPage, which: Deliveries, is_later_page: bool) -> Html {
    let failed = (which == Deliveries::Failed).then_some("true");
    let page_link = |after: Option<&str>| link(url, &[("failed", failed), ("after", after)]);
    html! {
        @if page.deliveries.is_empty() {
            p.empty { @match (which, page.next.as_ref().and(page.searched_to_ms)) {
                (Deliveries::All, _) => "No deliveries yet. They appear here as events happen, or when you send a test.",
                (Deliveries::Failed, Some(ms)) => { "No failed deliveries back to " (time(ms)) "." },
                (Deliveries::Failed, None) => "No failed deliveries.",
            } }
        }
        ol.rows.links.deliveries {
            @for delivery in &page.deliveries {
                li {
                    span { (delivery_tag(delivery)) }
                    span {
                        a.title href={ (url) "/deliveries/" (delivery.id) } { (text(&delivery.event_type, 200)) }
                        @if delivery.is_test { " " span.tag { "Test" } }
                    }
                    span.hint { (text(&delivery.explanation.map_or_else(|| result(delivery.http_status, delivery.response.as_deref()), Into::into), 100)) }
                    span.hint { (time(delivery.created_at_ms)) }
                }
            }
        }
        @if is_later_page || page.next.is_some() {
            nav.bar.pages aria-label="Pages" {
                @if is_later_page { a.button href=(page_link(None)) { "Newest" } }
                @if let Some(next) = &page.next { a.button rel="next" href=(page_link(Some(next))) { "Older" } }
            }
        }
    }
}
