//! Renders the attempts of a message, each with its exchanges: the requests that it sent and their
//! responses.
//!
//! An attempt has two sources. Its *entry* in the message's history is a summary, with the result,
//! the error, and the last request and response. Its *record* has the exchanges and the log. The
//! record is empty if the entry has no transcript, so the entry fills in what the record lacks.

use maud::{Html, html};
use outboxd_base::times::span;
use outboxd_core::HISTORY_ENTRIES_MAX;
use outboxd_store::MessageDetail;

use super::email::Email;
use super::layout::{optional_fact, state_tag, text, timestamp};
use crate::operations::attempts::{AttemptRecord, RecordedExchange};
use crate::operations::format::{
    describe_reason, pretty_json, short_digest, shown_reason, trace_id,
};
use crate::operations::message_context::{is_redriven_before, is_replayed_before};
use crate::operations::shown_once::{ShownOnce, without_quoted_response};

/// A pretty-printed body is truncated at this size.
const BODY_BYTES_MAX: usize = 64 << 10;

/// Lists the attempts, newest first, and marks redrives and replays between them. `records` has one
/// item for each entry of the message's history.
///
/// `shown` remembers each long text that is passed to it. For a repeated one, `shown.text` returns
/// "(shown above)", and `shown.is_new` returns false.
pub fn list(message: &MessageDetail, records: &[AttemptRecord], shown: &mut ShownOnce) -> Html {
    let history = &message.history;
    html! {
        ol.rows {
            // There is one index more than attempts, for a redrive or replay after the last one.
            @for index in (0..=history.len()).rev() {
                @if let Some(record) = records.get(index) { (attempt(message, index, record, shown)) }
                @if is_redriven_before(message, index) { li.redrive { "Redriven" } }
                @if is_replayed_before(message, index) { li.redrive { "Replayed" } }
            }
        }
        @if history.is_empty() { p.empty { "No attempts yet." } }
        @if history.len() >= HISTORY_ENTRIES_MAX { p.empty { "Earlier attempts are not kept." } }
    }
}

/// Returns whether the message's `last_error` comes from its latest attempt. The history may have
/// only a truncated copy of the error.
pub fn latest_attempt_has_last_error(message: &MessageDetail) -> bool {
    let error_start = message.history.last().and_then(|entry| entry.error.as_deref());
    error_start
        .zip(message.summary.last_error.as_deref())
        .is_some_and(|(error_start, error)| error.starts_with(error_start.trim_end_matches('…')))
}

/// Shows the attempt `history[index]`. Headers and bodies are collapsed, except for the latest
/// attempt.
pub fn attempt(
    message: &MessageDetail,
    index: usize,
    record: &AttemptRecord,
    shown: &mut ShownOnce,
) -> Html {
    let entry = &message.history[index];
    let is_latest = index + 1 == message.history.len();
    let response = match entry.http_status {
        // The last request got no response, so any status belongs to an earlier request.
        _ if entry.unanswered => Some("none".into()),
        Some(status) => Some(format!("{status} {}", entry.response.as_deref().unwrap_or_default())),
        None => entry.response.clone(),
    };
    // The history may have a truncated error, so the message's own is preferred if it is the same.
    let error = if is_latest && latest_attempt_has_last_error(message) {
        &message.summary.last_error
    } else {
        &entry.error
    };
    let error =
        error.as_deref().map(|error| without_quoted_response(error, entry.response.as_deref()));
    let reason =
        shown_reason(entry.reason.as_deref(), entry.error.as_deref()).and_then(describe_reason);
    let version = entry.digest.as_deref().map(short_digest);
    html! {
        li {
            div {
                // An attempt is "routed" if it only made copies for subscribers or endpoints.
                b { "Attempt " (entry.attempt) } " " (state_tag(if record.was_routed { "routed" } else { &entry.result })) " "
                @if record.exchanges.iter().any(|exchange| exchange.captured) { span.tag { "captured" } " " }
                span.hint {
                    @if let Some(reason) = reason { (text(reason, 100)) " · " }
                    "took " (span(entry.took_ms))
                }
                dl.facts {
                    @for (position, recorded) in record.exchanges.iter().enumerate() {
                        @let email = Email::of(recorded);
                        (exchange(recorded, is_latest && email.is_none(), shown))
                        @if let Some(email) = email { (email.facts(&format!("/messages/{}/emails/{index}/{position}", message.summary.id))) }
                    }
                    // Says how many exchanges were left out of the record.
                    (optional_fact("not kept", record.describe_omitted().as_deref()))
                    // Fall back to the entry. A record can have the request and still lack its
                    // response.
                    @if record.exchanges.is_empty() { (optional_fact("request", entry.request.as_deref())) }
                    @if record.lacks_response() { (optional_fact("response", response.as_deref().map(|response| shown.text(response)))) }
                    (optional_fact("error", error.as_deref().map(|error| shown.text(error))))
                    @if let Some(log) = record.log.as_ref().filter(|log| shown.is_new(log)) { dt { "log" } dd { pre { (text(log, 4000)) } } }
                    (optional_fact("plugin version", version.as_deref()))
                    (optional_fact("trace", trace_id(message, entry)))
                }
            }
            div.side { (timestamp(entry.at_ms)) }
        }
    }
}

fn exchange(exchange: &RecordedExchange, is_expanded: bool, shown: &mut ShownOnce) -> Html {
    let is_collapsed = !is_expanded && exchange.content.is_some();
    let headers_and_bodies = html! {
        @for (name, value) in exchange.details() {
            // A collapsed response is not visible, so it doesn't count as shown.
            @let is_visible_response = name == "response" && !is_collapsed;
            (preformatted_fact(name, if is_visible_response { shown.text(&value) } else { &value }))
        }
    };
    html! {
        dt { (exchange.kind()) }
        dd {
            code { (text(&exchange.target(), 1000)) } " "
            span.tag.bad[exchange.has_failed()].good[!exchange.has_failed()] { (text(&exchange.result(), 500)) } " "
            span.hint { "in " (exchange.took_ms) " ms" }
            @if is_collapsed { details { summary { "Headers and bodies" } dl.facts { (headers_and_bodies) } } }
        }
        @if !is_collapsed { (headers_and_bodies) }
    }
}

/// Shows headers or a body as an item of a `dl.facts` list.
pub fn preformatted_fact(name: &str, value: &str) -> Html {
    html! {
        dt { (name) }
        dd { pre tabindex="0" role="group" aria-label=(name) { (text(&pretty_json(&value.replace("\r\n", "\n"), BODY_BYTES_MAX), BODY_BYTES_MAX)) } }
    }
}
