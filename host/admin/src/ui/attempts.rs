//! The attempts of a message, each with what it sent.

use maud::{Markup, html};
use outboxd_base::times::span;
use outboxd_core::HISTORY_ENTRIES_MAX;
use outboxd_store::MessageDetail;

use super::layout::{moment, optional, state, text};
use crate::operations::attempts::{AttemptRecord, RecordedExchange};
use crate::operations::format::{describe_reason, pretty_json, short_digest, shown_reason, trace_id};
use crate::operations::shown_once::{ShownOnce, without_quote};
use crate::operations::story::{is_redriven_before, is_replayed_before};

/// Most bytes of an indented body.
const SHOWN_BYTES_MAX: usize = 64 << 10;

pub fn list(message: &MessageDetail, records: &[AttemptRecord], shown: &mut ShownOnce) -> Markup {
    let history = &message.history;
    html! {
        ol.rows {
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

/// Returns whether a message's last error is that of its latest attempt, whose entry may have only its start.
pub fn latest_has_error(message: &MessageDetail) -> bool {
    let start = message.history.last().and_then(|entry| entry.error.as_deref());
    start
        .zip(message.summary.last_error.as_deref())
        .is_some_and(|(start, error)| error.starts_with(start.trim_end_matches('…')))
}

/// Shows the entry `index` of the history. Only the latest has its headers and bodies unfolded.
pub fn attempt(message: &MessageDetail, index: usize, record: &AttemptRecord, shown: &mut ShownOnce) -> Markup {
    let entry = &message.history[index];
    let is_latest = index + 1 == message.history.len();
    let response = match entry.http_status {
        _ if entry.unanswered => Some("none".into()),
        Some(status) => Some(format!("{status} {}", entry.response.as_deref().unwrap_or_default())),
        None => entry.response.clone(),
    };
    let error = if is_latest && latest_has_error(message) { &message.summary.last_error } else { &entry.error };
    let error = error.as_deref().map(|error| without_quote(error, entry.response.as_deref()));
    let version = entry.digest.as_deref().map(short_digest);
    html! {
        li {
            div {
                b { "Attempt " (entry.attempt) } " " (state(if record.was_routed { "routed" } else { &entry.result })) " "
                span.hint {
                    @if let Some(reason) = shown_reason(entry.reason.as_deref(), entry.error.as_deref()).and_then(describe_reason) { (text(reason, 100)) " · " }
                    "took " (span(entry.took_ms))
                }
                dl.facts {
                    @for one in &record.exchanges { (exchange(one, is_latest, shown)) }
                    (optional("not kept", record.omission().as_deref()))
                    @if record.exchanges.is_empty() { (optional("request", entry.request.as_deref())) }
                    @if record.lacks_response() { (optional("response", response.as_deref().map(|text| shown.text(text)))) }
                    (optional("error", error.as_deref().map(|text| shown.text(text))))
                    @if let Some(log) = record.log.as_ref().filter(|log| shown.is_new(log)) { dt { "log" } dd { pre { (text(log, 4000)) } } }
                    (optional("plugin version", version.as_deref()))
                    (optional("trace", trace_id(message, entry)))
                }
            }
            div.side { (moment(entry.at_ms)) }
        }
    }
}

fn exchange(exchange: &RecordedExchange, is_unfolded: bool, shown: &mut ShownOnce) -> Markup {
    let is_folded = !is_unfolded && exchange.content.is_some();
    let details = html! {
        @for (name, value) in exchange.details() {
            (block(name, if name == "response" && !is_folded { shown.text(&value) } else { &value }))
        }
    };
    html! {
        dt { (exchange.kind()) }
        dd {
            code { (text(&exchange.target(), 1000)) } " "
            span.tag.bad[exchange.has_failed()].good[!exchange.has_failed()] { (text(&exchange.result(), 500)) } " "
            span.hint { "in " (exchange.took_ms) " ms" }
            @if is_folded { details { summary { "Headers and bodies" } dl.facts { (details) } } }
        }
        @if !is_folded { (details) }
    }
}

/// Shows headers or a body in a list of facts.
pub fn block(name: &str, value: &str) -> Markup {
    html! {
        dt { (name) }
        dd { pre tabindex="0" role="group" aria-label=(name) { (text(&pretty_json(&value.replace("\r\n", "\n"), SHOWN_BYTES_MAX), SHOWN_BYTES_MAX)) } }
    }
}
