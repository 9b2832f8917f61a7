//! Rotates an endpoint's secret, and shows a new secret to the browser that made it.

use axum::Extension;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use maud::html;
use outboxd_core::endpoint_rules as rules;
use outboxd_store::{Changed, Endpoint};

use super::context::{post_form, url};
use super::endpoint::path;
use super::endpoint_forms::{is_as_shown, named_in, subject};
use super::frame::{ErrorPage, Page, PageResult};
use super::layout::{text, timestamp};
use super::notice;
use crate::Admin;
use crate::error::RequestError;
use crate::form::{Input, Mistake, Outcome};
use crate::new_secret;
use crate::operations::actor::Person;
use crate::operations::endpoints::{self, Rotation, parse_grace};
use crate::query::Fields;

/// Returns the outcome that leads to the page with a new secret. `action` names its notice.
pub async fn outcome(
    admin: &Admin,
    action: &str,
    id: &str,
    secret: &str,
) -> Result<Outcome, RequestError> {
    let notice = notice::of(action, Changed::Yes.into());
    let target = endpoints::with_secrets(&*admin.store, id).await?;
    Ok(new_secret::outcome(notice, secret_path(id), &target, secret))
}

pub async fn show(
    State(admin): State<Admin>,
    id: Result<Path<String>, PathRejection>,
    fields: Result<Query<Fields>, QueryRejection>,
    headers: HeaderMap,
) -> PageResult {
    let Path(id) = id?;
    let target = endpoints::with_secrets(&*admin.store, &id).await?;
    let secret =
        new_secret::for_its_maker(&*admin.store, &secret_path(&id), target, &fields?.0, &headers)
            .await?;
    let body = html! {
        div.panel.pad.question {
            h1 { "Signing secret" }
            @if let Some(secret) = &secret {
                p { "Copy it now and give it to your customer. Only this browser can load this page, and only for a minute." }
                pre #secret tabindex="0" role="region" aria-label="Signing secret" { (text(secret, 255)) }
            } @else {
                p { "A secret is shown only to the browser that made it, for a minute. If it is lost, rotate it." }
            }
            div.actions { a.button.primary href=(url(path(&id))) { "Go to the endpoint" } }
        }
    };
    Ok(Page::new("Secret", body))
}

fn secret_path(id: &str) -> String {
    format!("{}/secret", path(id))
}

pub async fn confirm_rotation(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    Ok(rotation_page(&named_in(&admin, &fields?.0).await?, &Input::default()))
}

pub async fn rotate(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(fields): Extension<Fields>,
) -> Result<Response, ErrorPage> {
    let endpoint = named_in(&admin, &fields).await?;
    match save(&admin, &operator, &endpoint, &fields).await {
        Ok(secret) => Ok(outcome(&admin, "rotate", &endpoint.id, &secret).await?.into_response()),
        Err(mistake) => {
            Ok(rotation_page(&endpoint, &Input::rejected(&fields, mistake)?).into_response())
        }
    }
}

/// Rotates the secret, and returns the new one.
async fn save(
    admin: &Admin,
    operator: &Person,
    endpoint: &Endpoint,
    fields: &Fields,
) -> Result<String, Mistake> {
    if !is_as_shown(endpoint, fields) {
        let why = "nothing was changed, because the endpoint was changed after you opened this form; this is its current state";
        return Err(RequestError::Conflict(why.into()).into());
    }
    let rotation = Rotation {
        secret: fields.trimmed("secret").map(Into::into),
        grace: parse_grace(fields.trimmed("grace")).map_err(|error| Mistake::of("grace", error))?,
        force: fields.get("force").is_some(),
    };
    rules::check_grace(rotation.grace).map_err(Mistake::invalid("grace"))?;
    rotation
        .secret
        .as_deref()
        .map_or(Ok(()), rules::check_secret)
        .map_err(Mistake::invalid("secret"))?;
    match endpoints::rotate(&*admin.store, operator, endpoint, &rotation).await? {
        (secret, Changed::Yes) => Ok(secret),
        (_, Changed::No) => Err(Mistake::invalid("secret")(
            "nothing was changed, because this is already the endpoint's secret".into(),
        )),
    }
}

fn rotation_page(endpoint: &Endpoint, input: &Input) -> Page {
    let content = html! {
        h1 { "Rotate this endpoint's secret?" }
        (input.form_error())
        (subject(endpoint))
        p { "The current secret stops signing after the grace period, so your customer must switch before then. After a leak, enter 0s." }
        div.filter {
            (input.line("Grace period", "grace", "24h", "24h"))
            (input.password("Secret to import", "secret", "generated if empty"))
        }
        @if let Some(ends_at_ms) = endpoint.previous_secret_expires_at_ms {
            div.caveat {
                p { "The secret was already rotated. The one before it keeps signing until " (timestamp(ends_at_ms)) "." }
                div.filter { (input.checkbox("End the earlier secrets now", "force")) }
            }
        }
        div.actions {
            button.primary { "Rotate" }
            a.button href=(url(path(&endpoint.id))) { "Back" }
        }
    };
    Page::new("Rotate the secret", post_form("/do/endpoints/rotate", "panel pad question", content))
        .with_status_of(input)
}
