//! The buttons on an endpoint's page, and the pages that ask before a deletion or a resend.

use axum::Extension;
use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::html;
use outboxd_base::times::{moment, now_ms, parse_moment};
use outboxd_store::Deliveries;

use super::frame::{Site, post_form};
use super::parts::{breadcrumb, is_as_shown, notice, version_field};
use crate::form::{Input, Mistake, Outcome};
use crate::portal::failure::Failure;
use crate::portal::tenant::{Owned, Tenant};
use crate::portal::views::Endpoint;
use crate::query::Fields;
use crate::ui::layout::{hidden, text};

const MINUTE_MS: i64 = 60_000;

type Done = Result<Outcome, Failure>;

fn done(action: &str) -> Done {
    Ok(Outcome::default().with("done", action))
}

pub async fn test(tenant: Tenant, owned: Owned, fields: Extension<Fields>) -> Done {
    tenant.send_test(&owned, fields.get("event_type").unwrap_or_default()).await?;
    done("test")
}

pub async fn enable(tenant: Tenant, owned: Owned, fields: Extension<Fields>) -> Done {
    if !is_as_shown(&owned.view(), &fields) {
        return done("stale");
    }
    tenant.enable(&owned).await?;
    done("enable")
}

pub async fn disable(tenant: Tenant, owned: Owned, fields: Extension<Fields>) -> Done {
    if !is_as_shown(&owned.view(), &fields) {
        return done("stale");
    }
    tenant.disable(&owned).await?;
    done("disable")
}

pub async fn delete(tenant: Tenant, owned: Owned, fields: Extension<Fields>) -> Done {
    if !is_as_shown(&owned.view(), &fields) {
        return done("stale");
    }
    tenant.delete(&owned).await?;
    done("delete")
}

pub async fn confirm_deletion(
    tenant: Tenant,
    owned: Owned,
    Extension(site): Extension<Site>,
) -> Result<Response, Failure> {
    tenant.require_write()?;
    let endpoint = owned.view();
    let content = html! {
        div.panel.pad.question {
            h1 { "Delete this endpoint?" }
            (version_field(&endpoint))
            p { b { (text(&endpoint.url, 2100)) } }
            p { "It will receive nothing more, and you will lose its secret and its list of deliveries. You can't undo this." }
            div.actions {
                button.primary.harsh { "Delete endpoint" }
                a.button href=(site.endpoint_url(&endpoint.id, "")) { "Cancel" }
            }
        }
    };
    let form =
        post_form(&site.endpoint_url(&endpoint.id, "/delete"), &site.url("/endpoints"), content);
    Ok(site.page("Delete endpoint", StatusCode::OK, form))
}

pub async fn ask_since(
    tenant: Tenant,
    owned: Owned,
    Extension(site): Extension<Site>,
    Query(query): Query<Fields>,
) -> Result<Response, Failure> {
    tenant.require_write()?;
    Ok(resend_page(&site, &owned.view(), &query, &Input::default()))
}

pub async fn resend_since(
    tenant: Tenant,
    owned: Owned,
    Extension(site): Extension<Site>,
    Extension(fields): Extension<Fields>,
) -> Result<Response, Failure> {
    let endpoint = owned.view();
    // The field has the reader's local time, and the script adds its distance to UTC.
    let minutes_to_utc = fields.get("minutes_to_utc").and_then(|it| it.parse::<i16>().ok());
    let Some(local_ms) = fields.get("since").and_then(|it| parse_moment(it, now_ms())) else {
        let input =
            Input::rejected(&fields, Mistake::invalid("since")("enter a date and a time".into()))?;
        return Ok(resend_page(&site, &endpoint, &Fields::default(), &input));
    };
    let since_ms = local_ms.saturating_add(i64::from(minutes_to_utc.unwrap_or(0)) * MINUTE_MS);
    let which = if fields.has("delivered") { Deliveries::All } else { Deliveries::Failed };
    let resent = tenant.resend_since(&owned, which, since_ms).await?;
    let mut outcome = Outcome::default().with("resent", resent.resent);
    if let Some(ms) = resent.continue_since_ms {
        outcome = outcome.with("since_ms", ms);
        outcome.private_page = Some(site.endpoint_url(&endpoint.id, "/resend"));
    }
    Ok(outcome.into_response())
}

fn resend_page(site: &Site, endpoint: &Endpoint, query: &Fields, input: &Input) -> Response {
    let asked_ms = query.get("since_ms").and_then(|ms| ms.parse::<i64>().ok());
    // An endpoint's first failure comes a little after the event that failed.
    let margin_ms = if query.has("resent") { 0 } else { 10 * MINUTE_MS };
    let since_ms = asked_ms.or(endpoint.failing_since_ms).map(|ms| ms.saturating_sub(margin_ms));
    let since = moment(since_ms.unwrap_or_else(|| now_ms() - 24 * 60 * MINUTE_MS));
    let back = site.endpoint_url(&endpoint.id, "");
    let form = html! {
        div.panel.pad.question {
            h1 { "Resend deliveries" }
            @if query.has("resent") { p { "That was the most for one time. Continue with the rest:" } }
            @else { p { "We send the failed deliveries again, oldest first. Each keeps its " code { "webhook-id" } ", so your server can ignore duplicates." } }
            label.field {
                "Since"
                input type="datetime-local" name="since" step="1" required value=(input.value("since", since.trim_end_matches('Z')))
                    data-utc[!input.is_rejected()] aria-invalid=[input.invalid("since")];
                (input.error("since"))
            }
            (hidden("minutes_to_utc", "0"))
            (input.checkbox("Also resend those that were delivered", "delivered"))
            div.actions { button.primary { "Resend" } a.button href=(back) { "Cancel" } }
        }
    };
    let content = html! {
        (breadcrumb(&back, &endpoint.url)) (notice(query)) (site.endpoint_form(&endpoint.id, "/resend", form))
    };
    site.page("Resend deliveries", input.status(), content)
}
