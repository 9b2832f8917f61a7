//! The list of a customer's endpoints.

use axum::Extension;
use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::Response;
use maud::html;

use super::frame::Site;
use super::parts::{endpoint_tag, event_types, notice, time};
use crate::portal::failure::Failure;
use crate::portal::tenant::Tenant;
use crate::query::Fields;
use crate::ui::layout::text;

pub async fn show(
    tenant: Tenant,
    Extension(site): Extension<Site>,
    Query(query): Query<Fields>,
) -> Result<Response, Failure> {
    let endpoints = tenant.endpoints().await?;
    let add = html! {
        @if tenant.can_write() { a.button.primary href=(site.url("/endpoints/new")) { "Add endpoint" } }
        @else { span.tag { "Read-only access" } }
    };
    let content = html! {
        (notice(&query))
        div.head { h1 { "Endpoints" } @if !endpoints.is_empty() { (add) } }
        p.lead { "When something happens in your account, we send a request to each endpoint that wants that event." }
        @if endpoints.is_empty() {
            div.panel.blank {
                h2 { "No endpoints yet" }
                p { "Add the URL of your server, and choose the " a href=(site.url("/events")) { "event types" } " that it should receive." }
                (add)
            }
        } @else {
            ul.panel.rows.links {
                @for endpoint in &endpoints {
                    li {
                        div {
                            a.title href=(site.endpoint_url(&endpoint.id, "")) { (text(&endpoint.url, 300)) }
                            p { (event_types(endpoint)) }
                        }
                        div.side {
                            (endpoint_tag(endpoint))
                            @if let Some(ms) = endpoint.disabled_at_ms.or(endpoint.failing_since_ms) { p.hint { "since " (time(ms)) } }
                        }
                    }
                }
            }
        }
    };
    Ok(site.page("Endpoints", StatusCode::OK, content))
}
