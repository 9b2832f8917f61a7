//! The "Waits for" section of a message's page, which explains why the message has not been
//! delivered yet.
//!
//! Each reason continues that heading, as in "Waits for: A free slot of its key."

use std::time::Duration;

use maud::{Html, html};
use outboxd_base::plugins::Route;
use outboxd_base::times::span;
use outboxd_core::{KeyPauseCause, MessageId, Order, State};
use outboxd_store::{MessageDetail, OutboxError};

use super::context::url;
use super::layout::{link, text, timestamp};
use super::plugins;
use crate::Admin;
use crate::operations::message_context::{is_redriven_before, is_replayed_before};

/// Lists everything that keeps a pending or held message from its next attempt. It is empty for
/// other messages.
pub async fn section(
    admin: &Admin,
    id: MessageId,
    message: &MessageDetail,
) -> Result<Html, OutboxError> {
    let summary = &message.summary;
    if !matches!(summary.state.as_str(), "pending" | "held") {
        return Ok(html! {});
    }
    let route = admin.handlers.route(&summary.topic);
    let mut reasons = Vec::new();
    if admin.snapshot.load().topics.iter().any(|stats| stats.topic == summary.topic && stats.paused)
    {
        reasons.push(html! { "An operator to resume its " a href=(url("/#plugins")) { "paused topic or plugin" } "." });
    }
    if route.is_none() {
        reasons.push(html! { "A " a href=(url("/#plugins")) { "plugin" } " for its topic. This relay has none." });
    }
    if let Some(key) = &summary.key {
        reasons.extend(key_reasons(admin, id, message, key, route.as_ref()).await?);
    }
    if admin.store.statuses(&[id]).await?.iter().any(|status| !status.is_due) {
        reasons.push(delay_reason(message));
    }
    // The plugin's limits matter only if nothing above keeps the message waiting. `shared_limit`
    // names a limit that all relays share, if the plugin is waiting for one.
    let plugin_status = plugins::statuses(admin)
        .into_iter()
        .find(|status| route.as_ref().is_some_and(|route| route.plugin == status.plugin));
    if reasons.is_empty()
        && let Some(limit) = plugin_status.as_ref().and_then(plugins::shared_limit)
    {
        reasons.push(html! { "Its plugin's " (limit) });
    }
    if reasons.is_empty() {
        let has_rate = route.as_ref().is_some_and(|route| route.limits.rate.is_some());
        reasons.push(html! { "A free slot of its plugin" @if has_rate { ", within the plugin's rate limit" } "." });
    }
    Ok(html! {
        h2 { "Waits for" }
        ul.rows.panel aria-label="Waits for" { @for reason in reasons { li { div { (reason) } } } }
        @if route.as_ref().is_some_and(Route::is_parked) {
            p.caveat { "Its plugin is parked because it keeps failing. New messages are still tried, and failed ones wait without using attempts." }
        }
    })
}

/// Explains why a message is not due yet.
fn delay_reason(message: &MessageDetail) -> Html {
    let summary = &message.summary;
    let next_attempt = message.history.len();
    let due = timestamp(summary.available_at_ms);
    // `next_attempt` is the index that the next attempt will have in the history, so this is true
    // if the message was redriven or replayed since its last attempt.
    let is_redriven_or_replayed =
        is_redriven_before(message, next_attempt) || is_replayed_before(message, next_attempt);
    let is_held_back = summary
        .last_error
        .as_ref()
        .is_some_and(|error| error.starts_with(outboxd_core::failure::HELD_BACK));
    html! {
        @if is_redriven_or_replayed {
            "Its place in a redrive or replay. It is due " (due) "."
        } @else if is_held_back {
            "Its turn at a destination that is slow, is refusing requests, or has put several messages in doubt. That uses no attempt. It is due " (due) " at the latest."
        } @else if let Some(reason) = &summary.reason {
            "Its retry after a failure with reason " code { (text(reason, 100)) } ". It is due " (due) " at the latest."
        } @else {
            "The delay that it was published with. It is due " (due) "."
        }
    }
}

/// Explains what the message's key makes it wait for: a pause, the head of its queue, or a free
/// slot.
async fn key_reasons(
    admin: &Admin,
    id: MessageId,
    message: &MessageDetail,
    key: &str,
    route: Option<&Route>,
) -> Result<Vec<Html>, OutboxError> {
    let topic = &message.summary.topic;
    let is_held = message.summary.state == "held";
    let wait = admin.store.key_wait(topic, key).await?;
    let mut reasons = Vec::new();
    if let Some((cause, remaining)) = wait.pause {
        reasons.push(pause_reason(topic, &cause, remaining));
    }
    match (route.map(|route| route.order), wait.head) {
        (Some(Order::ByKey { .. }), Some(head)) if head != id => {
            let head_state = admin.store.statuses(&[head]).await?.pop().map(|status| status.state);
            let blocked_keys = link("/keys", &[("topic", Some(topic)), ("state", Some("blocked"))]);
            reasons.push(html! {
                "The " a href=(url(format!("/messages/{head}"))) { "head of its key's queue" }
                @match head_state {
                    Some(State::Processing) => ", which is in flight.",
                    Some(State::Pending | State::Held) => ", which is waiting too.",
                    Some(State::Delivered) => ", which has just been delivered.",
                    Some(State::Dead) | None => { ", which is dead or deleted, and " a href=(url(&blocked_keys)) { "blocks the key" } "." },
                }
            });
        }
        _ if is_held && reasons.is_empty() => reasons.push(html! { "A free slot of its key." }),
        _ => {}
    }
    Ok(reasons)
}

pub fn pause_reason(topic: &str, cause: &str, remaining: Duration) -> Html {
    let explanations = [
        (KeyPauseCause::Failures, "its circuit breaker is open"),
        (KeyPauseCause::RetryAfter, "its target sent Retry-After"),
        (KeyPauseCause::Plugin, "its plugin asked for it"),
        (KeyPauseCause::Rate, "of its rate limit"),
    ];
    let why = explanations.iter().find(|(known, _)| known.as_str() == cause).map(|(_, why)| *why);
    html! {
        "Its key, which is " a href=(url(link("/keys", &[("topic", Some(topic)), ("state", Some("paused"))]))) { "paused" }
        " for up to " (span(remaining.as_millis() as u64))
        @if let Some(why) = why { " because " (why) }
        "."
    }
}
