//! Handles the forms that add and change endpoints. A new secret is shown in the response itself,
//! because a redirect would put it into a URL.

use std::collections::BTreeMap;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Redirect, Response};
use maud::html;
use outboxd_base::times::now_ms;
use serde::Deserialize;

use super::context::url;
use super::endpoint::path;
use super::forms::SubmittedForm;
use super::frame::{ErrorPage, Page};
use super::layout::text;
use crate::Admin;
use crate::error::RequestError;
use crate::operations::actor::Person;
use crate::operations::bulk::Done;
use crate::operations::endpoints::{self, Update, parse_grace};
use crate::operations::replay::{Replay, Request};
use crate::query::{Fields, parse_id};
use crate::replays::parse_rate;

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    Update,
    Rotate,
    Disable,
    Enable,
    /// Enables and resends.
    Resend,
    /// Sends one webhook again.
    ResendOne,
    Delete,
    Test,
}

pub async fn add(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    form: SubmittedForm,
) -> Result<Page, ErrorPage> {
    let fields = &form.fields;
    fields.reject_unknown(&[&["tenant", "url", "topics", "headers", "secret"]])?;
    let tenant = fields.get("tenant").unwrap_or_default();
    let secret = fields.get("secret").map(Into::into);
    let (id, secret) =
        endpoints::add(&*admin.store, &operator, tenant, parse_update(fields)?, secret).await?;
    Ok(secret_page("The endpoint was added", &id, &secret))
}

pub async fn act(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    action: Result<Path<Action>, PathRejection>,
    form: SubmittedForm,
) -> Result<Response, ErrorPage> {
    let Path(action) = action?;
    let fields = &form.fields;
    let store = &*admin.store;
    fields.reject_unknown(&[&[
        "id",
        "back",
        "url",
        "topics",
        "headers",
        "no_headers",
        "grace",
        "secret",
        "message",
    ]])?;
    let endpoint = endpoints::find(store, fields.get("id").unwrap_or_default(), None).await?;
    // The counts for the notice. Most actions change one endpoint, and resends count messages.
    let mut changed = 1;
    let mut in_doubt_skipped = 0;
    match action {
        Action::Update => {
            endpoints::update(store, &operator, &endpoint, parse_update(fields)?).await?
        }
        Action::Rotate => {
            let secret = fields.get("secret").map(Into::into);
            let grace = parse_grace(fields.get("grace"))?;
            let secret = endpoints::rotate(store, &operator, &endpoint, secret, grace).await?;
            return Ok(secret_page("The secret was rotated", &endpoint.id, &secret).into_response());
        }
        Action::Disable => endpoints::disable(store, &operator, &endpoint, None).await?,
        Action::Enable => endpoints::enable(store, &operator, &endpoint).await?,
        Action::Resend => {
            let default_spacing = parse_rate(None)?;
            let resent = endpoints::resend(
                store,
                &operator,
                &endpoint,
                default_spacing,
                admin.handlers.routing(),
            )
            .await?;
            changed = resent.count;
            in_doubt_skipped = resent.in_doubt_skipped;
        }
        Action::ResendOne => {
            let ids = vec![parse_id(fields.get("message").unwrap_or_default())?];
            let request = Request { ids, endpoint: Some(endpoint.id), ..Request::default() };
            let replay = Replay::new(store, request, admin.handlers.routing(), now_ms()).await?;
            let selection = replay.select(store, 1).await?;
            let ignore_progress = |_: u64| {};
            changed =
                replay.carry_out(store, &selection, &operator, &ignore_progress).await?.changed;
        }
        Action::Delete => endpoints::delete(store, &operator, &endpoint).await?,
        Action::Test => {
            endpoints::send_test_event(store, &operator, &endpoint).await.map(|_| ())?
        }
    }
    let back = form.redirect_url(Done { changed, more: false })
        + &super::notice::in_doubt_parameter(in_doubt_skipped);
    Ok(Redirect::to(&back).into_response())
}

/// Reads the URL, topics and headers from a form. An empty field changes nothing, and `no_headers`
/// removes all headers.
fn parse_update(fields: &Fields) -> Result<Update, RequestError> {
    let lines = |name: &str| {
        fields.get(name).map(|text| text.lines().map(str::trim).filter(|line| !line.is_empty()))
    };
    // The error does not quote the line, which may be a credential.
    let header = |line: &str| match line.split_once('=') {
        Some((name, value)) => Ok((name.trim().to_owned(), value.trim().to_owned())),
        None => {
            Err(RequestError::BadRequest("write each header on its own line, as NAME=VALUE".into()))
        }
    };
    let headers: Option<BTreeMap<String, String>> =
        lines("headers").map(|lines| lines.map(header).collect::<Result<_, _>>()).transpose()?;
    Ok(Update {
        url: fields.get("url").map(|url| url.trim().into()),
        topics: lines("topics").map(endpoints::split_topics),
        headers: match fields.get("no_headers") {
            Some(_) => Some(BTreeMap::new()),
            None => headers.filter(|headers| !headers.is_empty()),
        },
    })
}

fn secret_page(headline: &str, id: &str, secret: &str) -> Page {
    let body = html! {
        div.panel.pad.question {
            h1 { (headline) }
            p { "Copy the signing secret now and give it to your customer. It isn't shown again." }
            pre #secret tabindex="0" role="region" aria-label="Signing secret" { (text(secret, 200)) }
            div.actions { a.button.primary href=(url(path(id))) { "Go to the endpoint" } }
        }
    };
    Page::new("Secret", body)
}
