//! The page of a single message: its state, details, payload, related messages and attempts.
//!
//! A message that was fanned out is called an *event*. Its page shows the progress of its
//! *recipients*, which are the subscribers and endpoints that got a copy.
//!
//! A message's *story* is the message with its context, such as its plugin and its *children*,
//! which are its copies and follow-ups. In the markup, `text(value, n)` shows at most `n` bytes of
//! untrusted text.

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{Html, html};

use outboxd_core::{MessageId, binary};
use outboxd_store::{EndpointState, MessageSummary};

use super::context::{post_form, url};
use super::frame::{ErrorPage, Page};
use super::layout::{hidden, link, optional_fact, state_tag, text, timestamp};
use super::{attempts, endpoint, plugins, recipients, related, shown, waits};
use crate::Admin;
use crate::error::RequestError;
use crate::operations::copy_info::CopyInfo;
use crate::operations::events::Recipients;
use crate::operations::format::{describe_reason, number, pretty_json, sentence, shown_reason};
use crate::operations::message_context::{Children, Story};
use crate::operations::shown_once::ShownOnce;
use crate::operations::stable_ids::row_id;
use crate::query::parse_id;

/// A pretty-printed payload or checkpoint is truncated at this size.
const JSON_BYTES_MAX: usize = 256 << 10;
/// Most bytes of a binary payload in its hex dump.
const HEX_DUMP_BYTES_MAX: usize = 4 << 10;

pub async fn show(
    State(admin): State<Admin>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Response, ErrorPage> {
    // The ID that a target saw for a copy may differ from the ID of the copy's row.
    let id = row_id(&*admin.store, parse_id(&id?.0)?).await?;
    let shown_at = shown::time_field(&*admin.store).await?;
    let Some(full_story) = admin.load_message(id).await? else {
        return deleted_message_page(&admin, id).await;
    };
    let story = &full_story.story;
    let message = &story.message;
    let summary = &story.message.summary;
    let is_event = full_story.recipients.is_some();
    let (progress, children) = match &full_story.recipients {
        Some(recipients) => {
            (related::progress(recipients), recipients::list(&admin, recipients).await?)
        }
        None => (state_tag(&summary.state), related::children(&story.children)),
    };
    let waits = waits::section(&admin, id, message).await?;
    // If this message is a copy, the page shows the topic and key of its event.
    let copy_info = CopyInfo::of(message);
    let topic = copy_info.as_ref().map_or(&summary.topic, |info| &info.topic);
    let disabled_endpoint =
        find_disabled_endpoint(&admin, copy_info.as_ref(), full_story.recipients.as_ref()).await?;
    // An event's own attempts only make its copies, so they matter only if there were several.
    let shows_attempts = !is_event || message.history.len() > 1;
    // The list of attempts uses this to replace a long text that recurs with "(shown above)".
    let mut shown_texts = ShownOnce::default();
    let body = html! {
        div.head {
            h1 { (related::name(topic, copy_info.as_ref(), &summary.id)) }
            (actions(summary, full_story.recipients.as_ref(), disabled_endpoint.as_deref(), &shown_at))
        }
        p #live-state { (progress) " " (sentence(&full_story.headline())) "." }
        div #live-waits { (waits) }
        div.split.even {
            section #live-facts .panel.pad aria-label="Details" { (facts(story, full_story.event_type.as_deref(), copy_info.as_ref(), is_event)) }
            section #live-content .panel.pad aria-label="Content" { (content(story)) }
        }
        div #live-related { (related::parents(story)) (children) }
        @if shows_attempts {
            h2 { @if is_event { "Routing" } @else { "Attempts, newest first" } }
            div #live-attempts .panel { (attempts::list(message, &full_story.records, &mut shown_texts)) }
        }
        @if !is_event {
            p.hint { "To save this message as a test case, run " code { "outboxd messages record " (summary.id) " --redact" } }
        }
    };
    Ok(Page::new("Message", body).live().into_response())
}

/// Returns the ID of a disabled endpoint that the page offers to enable. For a copy, that is its
/// own endpoint. For an event, it is the endpoint of its only dead copy.
async fn find_disabled_endpoint(
    admin: &Admin,
    copy_info: Option<&CopyInfo>,
    recipients: Option<&Recipients>,
) -> Result<Option<String>, ErrorPage> {
    let copy_info = copy_info.or(recipients.and_then(only_dead_copy));
    let Some(id) = copy_info.and_then(|info| info.endpoint.as_ref()) else { return Ok(None) };
    let endpoint = admin.store.endpoint(id).await?;
    Ok(endpoint
        .filter(|endpoint| endpoint.state == EndpointState::Disabled)
        .map(|endpoint| endpoint.id))
}

fn only_dead_copy(recipients: &Recipients) -> Option<&CopyInfo> {
    if recipients.dead != 1 {
        return None;
    }
    recipients.copies.iter().find(|copy| copy.summary.state == "dead").map(|copy| &copy.info)
}

/// Shows the undelivered copies and follow-ups of a message that was deleted on delivery. Without
/// any, the message is not found.
async fn deleted_message_page(admin: &Admin, id: MessageId) -> Result<Response, ErrorPage> {
    let children = Children::of_deleted(&*admin.store, id).await?;
    if children.is_empty() {
        return Err(RequestError::NotFound(format!("there is no message {id}")).into());
    }
    let body = html! {
        h1 { "Message " code { (id) } }
        p { "This message was deleted after its delivery, but these messages that it led to have not been delivered." }
        (related::children(&children))
    };
    Ok((StatusCode::NOT_FOUND, Page::new("Message", body)).into_response())
}

/// Shows the buttons for the message's state. If its endpoint is disabled, it offers to enable that
/// instead of a redrive, which would only fail again.
fn actions(
    summary: &MessageSummary,
    recipients: Option<&Recipients>,
    disabled_endpoint: Option<&str>,
    shown_at: &Html,
) -> Html {
    let is_event = recipients.is_some();
    let disabled_recipient = if is_event { disabled_endpoint } else { None };
    let has_failing_recipients = recipients.is_some_and(|recipients| recipients.failing > 0);
    let has_dead_recipients = recipients.is_some_and(|recipients| recipients.dead > 0);
    let back = format!("/messages/{}", summary.id);
    let discard = html! { a.button.harsh href=(url(shown::confirm_link("/confirm/discard", [&summary.id], &back))) { "Discard…" } };
    let content = html! {
        (hidden("id", &summary.id))
        (shown_at)
        (hidden("back", &back))
        a.button href=(url(link("/try", &[("id", Some(&summary.id)), ("state", Some(&summary.state))]))) { "Try a plugin…" }
        @match summary.state.as_str() {
            "dead" => {
                a.button href=(url(link("/confirm/repair", &[("id", Some(&summary.id))]))) { "Repair…" }
                @match disabled_endpoint {
                    Some(id) => a.button.primary href=(url(endpoint::path(id))) { "Enable the endpoint…" },
                    None => button.primary formaction=(url("/do/messages/redrive")) { "Redrive" },
                }
                @if summary.reason.as_deref() != Some("discarded") { (discard) }
            },
            // An event is "delivered" once its copies exist, so its recipients may still fail.
            "delivered" => {
                a.button href=(url(super::replay::link_for_message(&summary.id))) { "Replay…" }
                @if has_failing_recipients {
                    button formaction=(url("/do/messages/retry-now")) { "Retry the failing recipients now" }
                }
                @if let Some(id) = disabled_recipient {
                    a.button.primary href=(url(endpoint::path(id))) { "Enable the endpoint…" }
                } @else if has_dead_recipients {
                    button.primary formaction=(url("/do/messages/redrive")) { "Redrive the dead letters" }
                }
            },
            state => {
                @if state == "pending" { button.primary formaction=(url("/do/messages/retry-now")) { "Retry now" } }
                (discard)
            },
        }
    };
    post_form("/do/messages/redrive", "actions", content)
}

fn facts(
    story: &Story,
    event_type: Option<&str>,
    copy_info: Option<&CopyInfo>,
    is_event: bool,
) -> Html {
    let message = &story.message;
    let summary = &story.message.summary;
    let key = copy_info.map_or(&summary.key, |info| &info.key);
    let reason = shown_reason(summary.reason.as_deref(), summary.last_error.as_deref())
        .and_then(describe_reason);
    // An error that the list of attempts shows is not repeated here.
    let error = if attempts::latest_attempt_has_last_error(message) {
        None
    } else {
        summary.last_error.as_deref()
    };
    let delivered_label = if is_event { "routed" } else { "delivered" };
    let time_fact = |name: &str, at: Option<i64>| html! { @if let Some(at) = at { dt { (name) } dd { (timestamp(at)) } } };
    html! {
        dl.facts {
            (optional_fact("ID", Some(&summary.id)))
            (optional_fact("event type", event_type))
            @if let Some(CopyInfo { tenant: Some(tenant), endpoint: Some(id), .. }) = copy_info {
                dt { "customer" } dd { a href=(url(endpoint::path(id))) { (text(tenant, 255)) " " code { (text(id, 255)) } } }
            }
            @if let Some(key) = key { dt { "key" } dd { a href=(url(link("/messages", &[("key", Some(key))]))) { (text(key, 2000)) } } }
            (optional_fact("dedup key", message.dedup_key.as_deref()))
            @if let Some(plugin) = &story.plugin { dt { "plugin" } dd { a href=(url(plugins::path(plugin))) { (text(plugin, 100)) } } }
            @if story.redrives > 0 { dt { "redrives" } dd { (story.redrives) " (see the " a href=(url("/changes")) { "audit log" } ")" } }
            @if story.replays > 0 { dt { "replays" } dd { (story.replays) " (see the " a href=(url("/changes")) { "audit log" } ")" } }
            @if let Some(reason) = reason { dt { "reason" } dd { (text(reason, 100)) } }
            (optional_fact("error", error))
            @if summary.lapses > 0 { dt { "expired leases" } dd { (summary.lapses) " (its relay crashed or hung during an attempt)" } }
            (time_fact("published", Some(summary.created_at_ms)))
            (time_fact("due", story.due_at_ms))
            @if summary.state == "processing" { (time_fact("lease expires", Some(summary.available_at_ms))) }
            (time_fact("expires", summary.expires_at_ms))
            (time_fact(delivered_label, summary.delivered_at_ms))
            (time_fact("dead since", summary.dead_at_ms))
        }
    }
}

fn header_list(headers: &[(&String, &serde_json::Value)]) -> Html {
    html! {
        dl.facts {
            @for (name, value) in headers {
                dt { (text(name, 200)) }
                dd { code { (text(value.as_str().unwrap_or(&value.to_string()), 2000)) } }
            }
        }
    }
}

fn content(story: &Story) -> Html {
    let message = &story.message;
    let json = |name: &str, json: &str| {
        html! { pre tabindex="0" role="region" aria-label=(name) { (text(&pretty_json(json, JSON_BYTES_MAX), JSON_BYTES_MAX)) } }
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
            (None, Some(bytes)) => pre tabindex="0" role="region" aria-label="Payload" { (binary::hex_dump(&bytes, HEX_DUMP_BYTES_MAX)) },
            (None, None) => p { "The payload is too large to show: " (number(message.payload_bytes)) " bytes." },
        }
        @if let Some(checkpoint) = &story.checkpoint {
            h2 { "Checkpoint " span.hint { "step " (checkpoint.step) } }
            (json("Checkpoint", &checkpoint.text))
        }
        @if let Some(headers) = message.headers.as_object().filter(|headers| !headers.is_empty()) {
            @let (from_outboxd, from_producer): (Vec<_>, Vec<_>) = headers.iter().partition(|(name, _)| name.starts_with("outboxd-"));
            @if !from_producer.is_empty() { h2 { "Headers" } (header_list(&from_producer)) }
            @if !from_outboxd.is_empty() { details #added-headers { summary { "Headers that outboxd added" } (header_list(&from_outboxd)) } }
        }
    }
}
