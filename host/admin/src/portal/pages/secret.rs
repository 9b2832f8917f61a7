//! Rotates an endpoint's secret, and shows a new one.

use axum::Extension;
use axum::extract::Query;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use maud::html;

use super::frame::Site;
use super::parts::{is_as_shown, time, version_field};
use crate::form::{Input, Outcome};
use crate::portal::failure::Failure;
use crate::portal::tenant::{Owned, Tenant, changed_meanwhile};
use crate::portal::views::Endpoint;
use crate::query::Fields;
use crate::ui::layout::text;

/// Returns the outcome that leads to the page with a new secret.
pub async fn outcome(
    tenant: &Tenant,
    site: &Site,
    id: &str,
    secret: &str,
) -> Result<Outcome, Failure> {
    let page = site.endpoint_url(id, "/secret");
    Ok(tenant.outcome_with_secret(&tenant.endpoint(id).await?, page, secret).await?)
}

pub async fn show(
    tenant: Tenant,
    owned: Owned,
    Extension(site): Extension<Site>,
    Query(query): Query<Fields>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    tenant.require_write()?;
    let endpoint = owned.view();
    let url = |rest: &str| site.endpoint_url(&endpoint.id, rest);
    let secret = tenant.new_secret(&owned, &url("/secret"), &query, &headers).await?;
    let content = html! {
        div.panel.pad.question {
            h1 { "Your signing secret" }
            p { b { (text(&endpoint.url, 2100)) } }
            @if let Some(secret) = &secret {
                p { "Store it on your server now, because we show it only for a minute. Use it to "
                    a href=(site.url("/signatures")) target="_blank" { "verify that a request is from us" } "." }
                div.secret { code #secret { (text(secret, 255)) } button #copy type="button" aria-live="polite" { "Copy" } }
            } @else {
                p { "A secret is shown only when it is made. If you have lost it, " a href=(url("/rotate")) { "rotate it" } "." }
            }
            div.actions { a.button.primary href=(url("")) { "Go to the endpoint" } }
        }
    };
    Ok(site.page("Signing secret", StatusCode::OK, content))
}

pub async fn confirm_rotation(
    tenant: Tenant,
    owned: Owned,
    Extension(site): Extension<Site>,
) -> Result<Response, Failure> {
    tenant.require_write()?;
    Ok(rotation_page(&site, &owned.view(), &Input::default()))
}

pub async fn rotate(
    tenant: Tenant,
    owned: Owned,
    Extension(site): Extension<Site>,
    Extension(fields): Extension<Fields>,
) -> Result<Response, Failure> {
    let endpoint = owned.view();
    let rotated = if is_as_shown(&endpoint, &fields) {
        tenant.rotate(&owned, fields.has("expire_now")).await
    } else {
        Err(changed_meanwhile())
    };
    Ok(match rotated {
        Ok(secret) => outcome(&tenant, &site, &endpoint.id, &secret).await?.into_response(),
        Err(error) => rotation_page(&site, &endpoint, &Input::rejected(&fields, error.into())?),
    })
}

fn rotation_page(site: &Site, endpoint: &Endpoint, input: &Input) -> Response {
    let content = html! {
        div.panel.pad.question {
            h1 { "Rotate the signing secret?" }
            (input.form_error())
            (version_field(endpoint))
            p { b { (text(&endpoint.url, 2100)) } }
            p { "You get a new secret. For 24 hours we sign with both, so that you have time to update your server." }
            @if let Some(ms) = endpoint.previous_secret_expires_at_ms {
                p.caveat { "You have rotated it recently. The previous secret keeps working until " (time(ms)) "." }
            }
            (input.checkbox("Expire the old secrets now, for example after a leak", "expire_now"))
            div.actions {
                button.primary { "Rotate secret" }
                a.button href=(site.endpoint_url(&endpoint.id, "")) { "Cancel" }
            }
        }
    };
    site.page("Rotate secret", input.status(), site.endpoint_form(&endpoint.id, "/rotate", content))
}
