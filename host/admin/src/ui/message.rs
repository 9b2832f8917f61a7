//! The page of a single message.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};

use outboxd_core::{MessageId, binary};
use outboxd_store::MessageSummary;

use super::context::{csrf_field, url};
use super::frame::{Page, ProblemPage};
use super::layout::{hidden, link, moment, optional, state, text};
use super::{attempts, recipients, related, waits};
use crate::Admin;
use crate::error::Problem;
use crate::operations::format::{number, pretty_json, sentence, short_id};
use crate::operations::stable_ids::row_id;
use crate::operations::story::{Children, Story};
use crate::query::parse_id;

/// Most bytes of an indented payload or checkpoint.
const SHOWN_BYTES_MAX: usize = 256 << 10;
/// Most bytes of a binary payload in its hex dump.
const DUMPED_BYTES_MAX: usize = 4 << 10;

pub async fn show(
    State(admin): State<Admin>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Response, ProblemPage> {
    let id = row_id(&*admin.store, parse_id(&id?.0)?).await?;
    let Some(full) = admin.story(id).await? else { return deleted(&admin, id).await };
    let story = &full.story;
    let (message, summary) = (&story.message, &story.message.summary);
    // Each refresh searches for related messages, so a page that can no longer change is left alone.
    let mut all = full
        .recipients
        .iter()
        .flat_map(|recipients| &recipients.copies)
        .chain(&story.children.copies)
        .chain(&story.children.follow_ups)
        .chain([summary]);
    let is_live = all.any(|message| message.state != "delivered");
    let (progress, children) = match &full.recipients {
        Some(recipients) => (related::progress(recipients), recipients::list(&admin, recipients).await?),
        None => (state(&summary.state), related::children(&story.children)),
    };
    let waits = waits::of(&admin, id, message).await?;
    let body = html! {
        div.head {
            h1 { (text(&summary.topic, 200)) " " code { (short_id(&summary.id)) } }
            (actions(summary))
        }
        p #live-state data-live[is_live] { (progress) " " (sentence(&full.headline())) "." }
        div #live-waits data-live[is_live] { (waits) }
        div.split.even {
            section #live-facts .panel.pad data-live[is_live] aria-label="Details" { (facts(story, if full.recipients.is_some() { "routed" } else { "delivered" })) }
            section #live-content .panel.pad data-live[is_live] aria-label="Content" { (content(story)) }
        }
        div #live-related data-live[is_live] { (related::parents(story)) (children) }
        h2 { @if full.recipients.is_some() { "Routing" } @else { "Attempts, newest first" } }
        div #live-attempts .panel data-live[is_live] { (attempts::list(message, &full.records)) }
        @if full.recipients.is_none() {
            p.hint { "To save this message as a test case, run " code { "outboxd messages record " (summary.id) " --redact" } }
        }
    };
    Ok(Page::new("Message", body).into_response())
}

/// A message that was deleted on delivery may have left copies or follow-ups that were not delivered.
async fn deleted(admin: &Admin, id: MessageId) -> Result<Response, ProblemPage> {
    let children = Children::of_deleted(&*admin.store, id).await?;
    if children.is_empty() {
        return Err(Problem::NotFound(format!("there is no message {id}")).into());
    }
    let body = html! {
        h1 { "Message " code { (id) } }
        p { "This message was deleted after its delivery, but these messages that it led to have not been delivered." }
        (related::children(&children))
    };
    Ok((StatusCode::NOT_FOUND, Page::new("Message", body)).into_response())
}

fn actions(summary: &MessageSummary) -> Markup {
    html! {
        form.actions method="post" {
            (csrf_field())
            (hidden("id", &summary.id))
            (hidden("back", &format!("/messages/{}", summary.id)))
            a.button href=(url(link("/try", &[("id", Some(&summary.id)), ("state", Some(&summary.state))]))) { "Try a plugin…" }
            @match summary.state.as_str() {
                "dead" => {
                    a.button href=(url(link("/confirm/repair", &[("id", Some(&summary.id))]))) { "Repair…" }
                    button.primary formaction=(url("/do/messages/redrive")) { "Redrive" }
                    @if summary.reason.as_deref() != Some("discarded") { button.harsh formaction=(url("/do/messages/discard")) { "Discard" } }
                },
                "delivered" => a.button href=(url(super::replay::of_message(&summary.id))) { "Replay…" },
                state => {
                    @if state == "pending" { button.primary formaction=(url("/do/messages/retry-now")) { "Retry now" } }
                    button.harsh formaction=(url("/do/messages/discard")) { "Discard" }
                },
            }
        }
    }
}

fn facts(story: &Story, delivered: &str) -> Markup {
    let (message, summary) = (&story.message, &story.message.summary);
    let when = |name: &str, at: Option<i64>| html! { @if let Some(at) = at { dt { (name) } dd { (moment(at)) } } };
    html! {
        dl.facts {
            (optional("ID", Some(&summary.id)))
            @if let Some(key) = &summary.key { dt { "key" } dd { a href=(url(link("/messages", &[("key", Some(key))]))) { (text(key, 2000)) } } }
            (optional("dedup key", message.dedup_key.as_deref()))
            @if let Some(plugin) = &story.plugin { dt { "plugin" } dd { a href=(url("/#plugins")) { (text(plugin, 100)) } } }
            @if story.redrives > 0 { dt { "redrives" } dd { (story.redrives) " (see the " a href=(url("/changes")) { "audit log" } ")" } }
            @if story.replays > 0 { dt { "replays" } dd { (story.replays) " (see the " a href=(url("/changes")) { "audit log" } ")" } }
            (optional("reason", summary.reason.as_deref()))
            (optional("error", summary.last_error.as_deref()))
            @if summary.lapses > 0 { dt { "expired leases" } dd { (summary.lapses) " (its relay crashed or hung during an attempt)" } }
            (when("published", Some(summary.created_at_ms)))
            (when("due", story.due_at_ms))
            @if summary.state == "processing" { (when("lease expires", Some(summary.available_at_ms))) }
            (when("expires", summary.expires_at_ms))
            (when(delivered, summary.delivered_at_ms))
            (when("dead since", summary.dead_at_ms))
        }
    }
}

fn content(story: &Story) -> Markup {
    let message = &story.message;
    let json = |name: &str, json: &str| {
        html! { pre tabindex="0" role="region" aria-label=(name) { (text(&pretty_json(json, SHOWN_BYTES_MAX), SHOWN_BYTES_MAX)) } }
    };
    html! {
        h2 {
            "Payload"
            @if let Some(content_type) = &message.content_type {
                " " span.hint { (text(content_type, 255)) ", " (number(message.payload_bytes)) " bytes" }
            }
        }
        @match (&message.payload, message.binary_payload()) {
            (Some(payload), _) => (json("Payload", payload)),
            (None, Some(bytes)) => pre tabindex="0" role="region" aria-label="Payload" { (binary::hex_dump(&bytes, DUMPED_BYTES_MAX)) },
            (None, None) => p { "The payload is too large to show: " (number(message.payload_bytes)) " bytes." },
        }
        @if let Some(checkpoint) = &story.checkpoint {
            h2 { "Checkpoint " span.hint { "step " (checkpoint.step) } }
            (json("Checkpoint", &checkpoint.text))
        }
        @if let Some(headers) = message.headers.as_object().filter(|headers| !headers.is_empty()) {
            h2 { "Headers" }
            dl.facts {
                @for (name, value) in headers {
                    dt { (text(name, 200)) }
                    dd { code { (text(value.as_str().unwrap_or(&value.to_string()), 2000)) } }
                }
            }
        }
    }
}
