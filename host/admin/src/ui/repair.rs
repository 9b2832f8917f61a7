//! The form that corrects a dead letter's payload.

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use maud::html;
use outboxd_core::MessageId;
use outboxd_store::Changed;

use super::context::{post_form, url};
use super::frame::{ErrorPage, Page, PageResult};
use super::layout::{hidden, text};
use super::{notice, shown};
use crate::Admin;
use crate::error::RequestError;
use crate::form::{Input, Mistake};
use crate::operations::actor::Person;
use crate::operations::format::{sentence, short_id};
use crate::operations::repair;
use crate::operations::stable_ids::row_id;
use crate::query::{Fields, parse_id};

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Query(fields) = fields?;
    fields.reject_unknown(&[&["id"]])?;
    // A copy may be named by the ID that its handler saw, which is not the ID of its row.
    let id = row_id(&*admin.store, parse_id(fields.get("id").unwrap_or_default())?).await?;
    render_form(&admin, id, &Input::default()).await
}

pub async fn run(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(fields): Extension<Fields>,
) -> Result<Response, ErrorPage> {
    let id = parse_id(fields.get("id").unwrap_or_default())?;
    match save(&admin, &operator, id, &fields).await {
        Ok(()) => Ok(notice::of("repair", Changed::Yes.into()).into_response()),
        Err(mistake) => {
            Ok(render_form(&admin, id, &Input::rejected(&fields, mistake)?).await?.into_response())
        }
    }
}

async fn save(
    admin: &Admin,
    operator: &Person,
    id: MessageId,
    fields: &Fields,
) -> Result<(), Mistake> {
    let mut unchanged = vec![id];
    shown::retain_unchanged(&*admin.store, fields, &mut unchanged).await?;
    if unchanged.is_empty() {
        let why = "nothing was changed, because the message was redriven or repaired after you opened this form";
        return Err(RequestError::Conflict(why.into()).into());
    }
    // Browsers send each line break of a text area as CRLF.
    let payload = fields.get("payload").unwrap_or_default().replace("\r\n", "\n");
    let repaired = repair::repair(&*admin.store, operator, id, payload.as_bytes()).await;
    repaired.map(drop).map_err(|error| Mistake::of("payload", error))
}

async fn render_form(admin: &Admin, id: MessageId, input: &Input) -> PageResult {
    let shown_at = shown::time_field(&*admin.store).await?;
    // What was typed is shown even if the message can no longer be repaired.
    let message = match admin.store.show(id).await? {
        Some(message) if input.is_rejected() => message,
        _ => repair::dead_letter(&*admin.store, id).await?,
    };
    let warnings = repair::warnings(&*admin.store, id).await?;
    let summary = &message.summary;
    let back = format!("/messages/{id}");
    let content = html! {
        (hidden("id", &summary.id))
        (shown_at)
        (hidden(shown::DEAD_FIELD, &shown::token([&summary.id])))
        (hidden("back", &back))
        h1 { "Repair " (text(&summary.topic, 200)) " " code { (short_id(&summary.id)) } }
        (input.form_error())
        @if let Some(error) = &summary.last_error { p.error { (text(error, 2000)) } }
        @if let Some(payload) = &message.payload {
            div.filter { (input.area("Payload", "payload", input.value("payload", payload), 14)) }
        } @else {
            p { "The payload is binary, or too large to edit here. Run " code { "outboxd messages repair " (id) " --file FILE" } }
        }
        p { "Only this message changes, and its old payload is not kept." }
        @for warning in warnings { p.caveat { (sentence(warning)) "." } }
        div.actions {
            @if message.payload.is_some() && summary.state == "dead" { button.primary { "Save and redrive" } }
            a.button href=(url(&back)) { "Back to the message" }
        }
    };
    Ok(Page::new("Repair", post_form("/do/repair", "panel pad question", content))
        .with_status_of(input))
}
