//! The form that corrects a dead letter's payload.

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use maud::html;
use outboxd_core::MessageId;
use outboxd_store::Changed;

use super::context::{csrf_field, url};
use super::forms::SubmittedForm;
use super::frame::{ErrorPage, Page, PageResult};
use super::layout::{hidden, text};
use crate::Admin;
use crate::error::RequestError;
use crate::operations::actor::Person;
use crate::operations::format::{sentence, short_id};
use crate::operations::stable_ids::row_id;
use crate::operations::{OperationError, repair};
use crate::query::{Fields, parse_id};

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Query(fields) = fields?;
    fields.reject_unknown(&[&["id"]])?;
    render_form(&admin, parse_id(fields.get("id").unwrap_or_default())?, None).await
}

pub async fn run(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    form: SubmittedForm,
) -> Result<Response, ErrorPage> {
    let id = parse_id(form.fields.get("id").unwrap_or_default())?;
    // Browsers send each line break of a text area as CRLF.
    let payload = form.fields.get("payload").unwrap_or_default().replace("\r\n", "\n");
    match repair::repair(&*admin.store, &operator, id, payload.as_bytes()).await {
        Ok(_) => Ok(Redirect::to(&form.redirect_url(Changed::Yes.into())).into_response()),
        Err(OperationError::Invalid(why)) => {
            Ok((StatusCode::BAD_REQUEST, render_form(&admin, id, Some((&payload, &why))).await?)
                .into_response())
        }
        Err(error) => Err(RequestError::from(error).into()),
    }
}

/// Shows the form. After an invalid submission, `rejected` has the payload that the operator typed,
/// and the error.
async fn render_form(admin: &Admin, id: MessageId, rejected: Option<(&str, &str)>) -> PageResult {
    // A copy may be named by the ID that its handler saw, which is not the ID of its row.
    let id = row_id(&*admin.store, id).await?;
    let message = repair::dead_letter(&*admin.store, id).await.map_err(RequestError::from)?;
    let warnings = repair::warnings(&*admin.store, id).await?;
    let summary = &message.summary;
    let back = format!("/messages/{id}");
    let payload = rejected.map(|(typed, _)| typed).or(message.payload.as_deref());
    let body = html! {
        form.panel.pad.question method="post" action=(url("/do/repair")) {
            (csrf_field())
            (hidden("id", &summary.id))
            (hidden("back", &back))
            h1 { "Repair " (text(&summary.topic, 200)) " " code { (short_id(&summary.id)) } }
            @if let Some(error) = &summary.last_error { p.error { (text(error, 2000)) } }
            @if let Some(payload) = payload {
                div.filter { label { "Payload" textarea name="payload" rows="14" spellcheck="false" required { (payload) } } }
            } @else {
                p { "The payload is binary, or too large to edit here. Run " code { "outboxd messages repair " (id) " --file FILE" } }
            }
            @if let Some((_, why)) = rejected { p.problem role="alert" { (text(&sentence(why), 500)) "." } }
            p { "Only this message changes, and its old payload is not kept." }
            @for warning in warnings { p.caveat { (sentence(warning)) "." } }
            div.actions {
                @if payload.is_some() { button.primary { "Save and redrive" } }
                a.button href=(url(&back)) { "Back to the message" }
            }
        }
    };
    Ok(Page::new("Repair", body))
}
