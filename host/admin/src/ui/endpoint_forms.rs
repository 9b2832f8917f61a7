//! Handles the buttons on an endpoint's page, and confirms its deletion.

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Html, html};
use outboxd_base::times::now_ms;
use outboxd_store::{Changed, Endpoint, EndpointState};

use super::context::{post_form, url};
use super::endpoint::path;
use super::frame::{ErrorPage, Page, PageResult};
use super::layout::{hidden, link, text};
use super::{notice, shown};
use crate::Admin;
use crate::error::RequestError;
use crate::form::Outcome;
use crate::operations::actor::Person;
use crate::operations::bulk::Done;
use crate::operations::endpoints;
use crate::operations::replay::{Replay, Request};
use crate::query::{Fields, parse_id};
use crate::replays::parse_rate;

/// The field with the time of the endpoint's last change, when its page was read.
const VERSION_FIELD: &str = "shown_version";

#[derive(Clone, Copy)]
pub enum EndpointAction {
    Disable,
    Enable,
    /// Enables and resends.
    Resend,
    /// Sends one webhook again.
    ResendOne,
    Delete,
    Test,
}

/// Loads the endpoint in the field `id`.
pub async fn named_in(admin: &Admin, fields: &Fields) -> Result<Endpoint, RequestError> {
    Ok(endpoints::find(&*admin.store, fields.get("id").unwrap_or_default(), None).await?)
}

/// Names an endpoint on a page that asks about it, with the hidden fields for [`is_as_shown`].
pub fn subject(endpoint: &Endpoint) -> Html {
    html! {
        (hidden("id", &endpoint.id))
        (version_field(endpoint))
        dl.facts {
            dt { "tenant" } dd { (text(&endpoint.tenant, 255)) }
            dt { "endpoint" } dd { code { (text(&endpoint.id, 255)) } }
            dt { "URL" } dd { code { (text(&endpoint.url, 2100)) } }
        }
    }
}

pub fn version_field(endpoint: &Endpoint) -> Html {
    hidden(VERSION_FIELD, &endpoint.updated_at_ms.to_string())
}

/// Whether nobody has changed the endpoint since its [`version_field`] was rendered.
pub fn is_as_shown(endpoint: &Endpoint, fields: &Fields) -> bool {
    fields.get(VERSION_FIELD) == Some(&endpoint.updated_at_ms.to_string())
}

pub async fn confirm_deletion(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let endpoint = named_in(&admin, &fields?.0).await?;
    let content = html! {
        h1 { "Delete this endpoint?" }
        (subject(&endpoint))
        (hidden("back", &link("/endpoints", &[("tenant", Some(&endpoint.tenant))])))
        p { "It receives nothing more, its waiting webhooks become dead letters, and its secret is lost. You can't undo this." }
        div.actions {
            button.primary.harsh { "Delete the endpoint" }
            a.button href=(url(path(&endpoint.id))) { "Back" }
        }
    };
    Ok(Page::new("Confirm", post_form("/do/endpoints/delete", "panel pad question", content)))
}

pub async fn act(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(action): Extension<EndpointAction>,
    Extension(fields): Extension<Fields>,
) -> Result<Outcome, ErrorPage> {
    let store = &*admin.store;
    let endpoint = match named_in(&admin, &fields).await {
        Err(RequestError::NotFound(_)) if matches!(action, EndpointAction::Delete) => {
            return Ok(notice::stale());
        }
        found => found?,
    };
    // Each button is shown in only one state. The endpoint may have left it and returned since.
    let has_changed = fields.get(VERSION_FIELD).is_some() && !is_as_shown(&endpoint, &fields);
    let is_current = match action {
        EndpointAction::Delete => is_as_shown(&endpoint, &fields),
        EndpointAction::Enable | EndpointAction::Resend | EndpointAction::Disable
            if has_changed =>
        {
            false
        }
        EndpointAction::Enable | EndpointAction::Resend => {
            endpoint.state == EndpointState::Disabled
        }
        EndpointAction::Disable | EndpointAction::ResendOne | EndpointAction::Test => {
            endpoint.state == EndpointState::Enabled
        }
    };
    if !is_current {
        return Ok(notice::stale());
    }
    let done = |name: &str| notice::of(name, Changed::Yes.into());
    Ok(match action {
        EndpointAction::Disable => {
            endpoints::disable(store, &operator, &endpoint, None).await?;
            done("disable")
        }
        EndpointAction::Enable => {
            endpoints::enable(store, &operator, &endpoint).await?;
            done("enable")
        }
        EndpointAction::Resend => {
            let default_spacing = parse_rate(None)?;
            let plugins = admin.handlers.routing();
            let resent =
                endpoints::resend(store, &operator, &endpoint, default_spacing, plugins).await?;
            notice::of("resend", Done { changed: resent.count, more: false })
                .with_count("in_doubt_skipped", resent.in_doubt_skipped)
        }
        EndpointAction::ResendOne => {
            let mut ids = vec![parse_id(fields.get("message").unwrap_or_default())?];
            shown::retain_unchanged(store, &fields, &mut ids).await?;
            if ids.is_empty() {
                return Ok(notice::stale());
            }
            let request = Request { ids, endpoint: Some(endpoint.id), ..Request::default() };
            let replay = Replay::new(store, request, admin.handlers.routing(), now_ms()).await?;
            let selection = replay.select(store, 1).await?;
            let ignore_progress = |_: u64| {};
            notice::of(
                "resend-one",
                replay.carry_out(store, &selection, &operator, &ignore_progress).await?,
            )
        }
        EndpointAction::Delete => {
            endpoints::delete(store, &operator, &endpoint).await?;
            done("delete")
        }
        EndpointAction::Test => {
            let plugins = admin.handlers.routing();
            endpoints::send_test_event(store, &operator, &endpoint, fields.get("type"), &plugins)
                .await?;
            done("test")
        }
    })
}
