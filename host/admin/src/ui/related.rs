//! The lists of messages that a message's page links to.
//!
//! Its *parents* are the *event*, which is the original that fan-out copied it from, and the
//! *cause*, whose handler published it. Its *children* are its own copies and follow-ups.

use maud::{Html, html};
use outboxd_store::MessageSummary;

use super::context::url;
use super::layout::{state_tag, text};
use crate::operations::copy_info::CopyInfo;
use crate::operations::events::Recipients;
use crate::operations::format::{fate, short_id};
use crate::operations::message_context::{Children, Story};

/// Shows the event and the cause of the message that `story` describes.
pub fn parents(story: &Story) -> Html {
    html! {
        @for (title, parent, is_event) in [("Event", &story.original, true), ("Caused by", &story.cause, false)] {
            @if let Some(parent) = parent {
                h2 { (title) }
                ul.rows.panel aria-label=(title) {
                    @match &parent.message {
                        Some(message) => (row(message, is_event)),
                        None => li { a.title href=(url(format!("/messages/{}", parent.id))) { code { (parent.id) } } span.hint { "no longer in the outbox" } },
                    }
                }
            }
        }
    }
}

pub fn children(children: &Children) -> Html {
    html! {
        @for (title, messages) in [("Copies", &children.copies), ("Follow-ups", &children.follow_ups)] {
            @if !messages.is_empty() {
                h2 { (title) }
                ul.rows.panel aria-label=(title) { @for message in messages { (row(message, false)) } }
            }
        }
        @if children.related_incomplete {
            p.caveat { "The search for copies and follow-ups reached its limit, so some may be missing." }
        }
    }
}

/// Shows one message, and its *fate*: how it ended or what it waits for.
///
/// An event's state `delivered` only means that its copies were made, so it is shown as `routed`.
fn row(message: &MessageSummary, is_event: bool) -> Html {
    html! {
        li { div {
            a.title href=(url(format!("/messages/{}", message.id))) { (name(&message.topic, None, &message.id)) }
            " "
            @if is_event && message.state == "delivered" { (state_tag("routed")) }
            @else { (state_tag(&message.state)) " " span.hint { (fate(message)) } }
            @if let Some(error) = &message.last_error { p.error[message.has_failed()].clip { (text(error, 300)) } }
        } }
    }
}

/// Names a message by its topic, its recipient if it is a copy, and the end of its ID.
pub fn name(topic: &str, copy: Option<&CopyInfo>, id: &str) -> Html {
    html! { (text(topic, 200)) @if let Some(copy) = copy { span.to { " to " } (text(copy.recipient(), 255)) } " " code { (short_id(id)) } }
}

/// Shows how many of an event's recipients have received it.
pub fn progress(recipients: &Recipients) -> Html {
    let is_done = recipients.delivered > 0 && recipients.delivered == recipients.total();
    let has_dead = recipients.dead > 0;
    let is_retrying = !has_dead && recipients.failing > 0;
    html! { span.tag.good[is_done].bad[has_dead].warn[is_retrying] { (recipients) } }
}
