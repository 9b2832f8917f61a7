//! A delivery's page: its event, its requests and their responses.

use axum::Extension;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};

use super::frame::{Site, post_form};
use super::parts::{breadcrumb, code_block, delivery_tag, notice, result, time};
use crate::form::Outcome;
use crate::portal::api::DeliveryId;
use crate::portal::failure::Failure;
use crate::portal::tenant::{Owned, Tenant};
use crate::portal::views::{Attempt, DeliveryDetails, DeliveryStatus, EndpointStatus};
use crate::query::Fields;
use crate::ui::layout::text;

pub async fn show(
    tenant: Tenant,
    owned: Owned,
    Extension(site): Extension<Site>,
    id: Path<DeliveryId>,
    Query(query): Query<Fields>,
) -> Result<Response, Failure> {
    let endpoint = owned.view();
    let DeliveryDetails { delivery, payload, requests } =
        tenant.delivery(&owned, &id.delivery).await?;
    let url = site.endpoint_url(&endpoint.id, &format!("/deliveries/{}", delivery.id));
    let is_pending = delivery.status == DeliveryStatus::Pending;
    let can_resend = tenant.can_write()
        && endpoint.status != EndpointStatus::Disabled
        && !delivery.is_withdrawn
        && !is_pending;
    let content = html! {
        (breadcrumb(&site.endpoint_url(&endpoint.id, ""), &endpoint.url))
        (notice(&query))
        div #delivery data-live[is_pending] {
            div.head {
                h1 { (text(&delivery.event_type, 200)) } (delivery_tag(&delivery))
                @if delivery.is_test { span.tag { "Test" } }
                @if can_resend { (post_form(&format!("{url}/resend"), &url, html! { button.primary { "Resend" } })) }
            }
            @if let Some(explanation) = delivery.explanation { p.alert { (explanation) } }
            div.panel.pad {
                dl.facts {
                    dt { "Webhook ID" } dd { code { (text(&delivery.webhook_id, 255)) } }
                    dt { "Created" } dd { (time(delivery.created_at_ms)) }
                    @if let Some(ms) = delivery.next_attempt_at_ms { dt { "Next attempt" } dd { (time(ms)) } }
                }
            }
            @if let Some(payload) = &payload { h2 { "Event data" } div.panel.code { (code_block("Event data", payload)) } }
            h2 { "Attempts" }
            div.panel {
                @if requests.is_empty() { p.empty { "No request has been sent yet." } }
                @for (index, request) in requests.iter().enumerate() { (attempt(request, index == 0)) }
            }
        }
    };
    Ok(site.page("Delivery", StatusCode::OK, content))
}

fn attempt(attempt: &Attempt, is_open: bool) -> Html {
    let headers = attempt.request_headers.iter().map(|(name, value)| format!("{name}: {value}"));
    let head = Vec::from_iter(attempt.request.clone().into_iter().chain(headers)).join("\n");
    let is_success = matches!(attempt.http_status, Some(200..300));
    html! {
        details.attempt open[is_open] {
            summary {
                b.good[is_success].bad[!is_success] { (text(&result(attempt.http_status.map(i64::from), attempt.response.as_deref()), 200)) }
                " " span.hint { (time(attempt.at_ms)) " · " (attempt.took_ms) " ms" }
            }
            @if !head.is_empty() { h3 { "Request" } (code_block("Request", &head)) }
            @if let Some(body) = &attempt.request_body { (code_block("Request body", body)) }
            @if attempt.http_status.is_some() {
                h3 { "Response" }
                @match attempt.response.as_deref().filter(|body| !body.is_empty()) {
                    Some(body) => (code_block("Response body", body)),
                    None if attempt.http_status == Some(204) => p.hint { "It had no body." },
                    None => p.hint { "No body was recorded." },
                }
            }
        }
    }
}

pub async fn resend(
    tenant: Tenant,
    owned: Owned,
    id: Path<DeliveryId>,
) -> Result<Outcome, Failure> {
    Ok(Outcome::default().with("resent", tenant.resend(&owned, &id.delivery).await?.resent))
}
