//! The delivery log on an endpoint's page: its webhooks, each with its latest request and response.

use std::time::Duration;

use maud::{Html, html};
use outboxd_core::MessageId;
use outboxd_store::{Deliveries, Endpoint, EndpointDelivery, EndpointState, MessageDetail};

use super::attempts::{attempt, preformatted_fact};
use super::context::{filter_fields, post_form, relative, url};
use super::layout::{hidden, link_with, state_tag, text, timestamp};
use super::shown;
use crate::Admin;
use crate::error::RequestError;
use crate::form::Input;
use crate::operations::attempts::AttemptRecord;
use crate::operations::copy_info::CopyInfo;
use crate::operations::endpoints;
use crate::operations::filter::Terms;
use crate::operations::find::{self, Rows};
use crate::operations::format::{counted, fate, number, sentence};
use crate::operations::shown_once::ShownOnce;
use crate::query::{Fields, parse_id};

/// The query parameters that filter the log.
pub const FILTERS: [&str; 7] = ["text", "topic", "header", "key", "state", "failed", "since"];

/// Most webhooks on one page.
const PAGE_SIZE: usize = 25;

/// The success rate is computed from this many of the newest webhooks.
const SUCCESS_RATE_SAMPLE: u32 = 1000;

/// How long a filtered search may continue in order to fill a page.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(500);

/// Renders the success rate and the log. `path` is that of the page, for its links and forms.
pub async fn success_rate_and_log(
    admin: &Admin,
    endpoint: &Endpoint,
    path: &str,
    fields: &Fields,
    input: &Input,
) -> Result<(Html, Html), RequestError> {
    let store = &*admin.store;
    let terms = fields.terms();
    let after = fields.after()?;
    let newest =
        endpoints::deliveries(store, endpoint, Deliveries::All, None, SUCCESS_RATE_SAMPLE).await?;
    let rate = success_rate(&newest.deliveries);
    let heading = html! { h2 { "Webhooks, newest first" } (filter_form(path, fields, input)) };
    if input.is_rejected() {
        return Ok((rate, heading));
    }
    let shown_at = shown::time_field(store).await?;
    let LogPage { ids, next, search_extent } = find_page(admin, endpoint, &terms, after).await?;
    let page_link = |after: Option<&str>| link_with(path, &terms, &[("after", after)]);
    let types = admin.event_types();
    let mut rows = Vec::new();
    let form_fields = html! { (hidden("id", &endpoint.id)) (shown_at) (hidden("back", &page_link(fields.get("after")))) };
    for id in &ids {
        let id = parse_id(id)?;
        if let Some(message) = store.show(id).await? {
            rows.push(row(
                id,
                &message,
                types.of_message(&message),
                &AttemptRecord::all(&message),
                endpoint,
                &form_fields,
            ));
        }
    }
    let log = html! {
        (heading)
        @if let Some(extent) = search_extent { p.caveat { (sentence(&extent)) ". Continue with the older webhooks below." } }
        div #live-deliveries .panel {
            @if !rows.is_empty() { ol.rows.log { @for row in rows { (row) } } }
            @else if terms.is_empty() { p.empty { "No webhooks, or retention has deleted them." } }
            @else { p.empty { "No webhooks match." } }
        }
        nav.actions aria-label="Pages of the list" {
            @if after.is_some() { a.button href=(url(page_link(None))) { "First page" } }
            @if let Some(next) = &next { a.button rel="next" href=(url(page_link(Some(next)))) { "Older webhooks" } }
        }
    };
    Ok((rate, log))
}

/// The webhooks on one page of the log.
struct LogPage {
    ids: Vec<String>,
    /// The value of `after` for the next page.
    next: Option<String>,
    /// Says how far the search went, if it stopped before the oldest message.
    search_extent: Option<String>,
}

/// Lists the endpoint's webhooks directly, or searches among the messages if there are filters.
async fn find_page(
    admin: &Admin,
    endpoint: &Endpoint,
    terms: &Terms,
    after: Option<MessageId>,
) -> Result<LogPage, RequestError> {
    let store = &*admin.store;
    if terms.is_empty() {
        let page = endpoints::deliveries(store, endpoint, Deliveries::All, after, PAGE_SIZE as u32)
            .await?;
        let ids = page.deliveries.into_iter().map(|delivery| delivery.id).collect();
        return Ok(LogPage { ids, next: page.next, search_extent: None });
    }
    let endpoint_terms =
        terms.with("endpoint", &[&endpoint.id]).with("tenant", &[&endpoint.tenant]);
    // None of the log's filters names a plugin, so parsing them needs no list of plugins.
    let filter = endpoint_terms.filter(&[]).map_err(RequestError::BadRequest)?;
    let found =
        find::page(Rows::Messages, store, &filter, after, PAGE_SIZE, SEARCH_TIME_MAX).await?;
    let search_extent =
        found.searched.map(|searched| find::describe_search_extent(searched, after, found.next));
    let ids = found.messages.into_iter().map(|listed| listed.summary.id).collect();
    Ok(LogPage { ids, next: found.next.map(|id| id.to_string()), search_extent })
}

/// Shows the share of webhooks that were delivered. Those without a first result yet are ignored.
fn success_rate(newest: &[EndpointDelivery]) -> Html {
    let delivered = newest.iter().filter(|delivery| delivery.status == "delivered").count() as u64;
    let has_failed = |delivery: &EndpointDelivery| match delivery.status.as_str() {
        "delivered" => false,
        "dead" => delivery.reason.as_deref() != Some(outboxd_core::Reason::Discarded.as_str()),
        // An unfinished webhook has a reason once an attempt has failed, or if it is held back.
        _ => {
            delivery.reason.is_some()
                && delivery.error.as_deref() != Some(outboxd_core::failure::HELD_BACK)
        }
    };
    let failed = newest.iter().filter(|delivery| has_failed(delivery)).count() as u64;
    html! {
        @match (100 * delivered).checked_div(delivered + failed) {
            None => span.hint { "no webhooks yet" },
            Some(percent) => {
                b.bad[percent < 90] { (percent) "%" } " "
                span.hint { (number(delivered)) " of the last " (counted(delivered + failed, "webhook")) " delivered" }
            },
        }
    }
}

fn filter_form(path: &str, fields: &Fields, input: &Input) -> Html {
    let states =
        [("delivered", "delivered"), ("pending,processing,held", "waiting"), ("dead", "dead")];
    html! {
        form.filter.panel action=(relative(path)) aria-label="Filter" {
            (filter_fields())
            (input.line("Topic", "topic", "", "orders.paid"))
            (input.line("Header", "header", "", "type=orders.paid"))
            (input.line("Key", "key", "", ""))
            (input.line("Text", "text", "", "payload.order=7"))
            (input.line("Since", "since", "", "2h or 2026-11-30"))
            label { "State" select name="state" {
                option value="" { "any" }
                @for (value, word) in states { option value=(value) selected[fields.get("state") == Some(value)] { (word) } }
            } }
            (input.checkbox("Only failed", "failed"))
            button { "Show" }
            (input.error("state")) (input.form_error())
        }
    }
}

/// Shows one webhook. `form_fields` are the hidden fields that all "Resend" buttons share.
fn row(
    id: MessageId,
    message: &MessageDetail,
    event_type: Option<String>,
    records: &[AttemptRecord],
    endpoint: &Endpoint,
    form_fields: &Html,
) -> Html {
    let summary = &message.summary;
    let copy = CopyInfo::of(message);
    let topic = copy.as_ref().map_or(&summary.topic, |copy| &copy.topic);
    let title = event_type.as_ref().unwrap_or(topic);
    let last_attempt = message.history.last();
    let has_recorded_body = records
        .last()
        .is_some_and(|record| record.exchanges.iter().any(|exchange| exchange.content.is_some()));
    let payload_instead_of_body = if has_recorded_body { None } else { message.payload.as_ref() };
    let has_ended = matches!(summary.state.as_str(), "delivered" | "dead");
    let waits_for_retry = summary.state == "pending" && summary.attempts > 0;
    let can_resend = endpoint.state == EndpointState::Enabled && (has_ended || waits_for_retry);
    html! {
        li {
            details id={ "webhook-" (id) } {
                summary {
                    b { (text(title, 200)) } " "
                    (state_tag(&summary.state)) " "
                    @if let Some(status) = last_attempt.and_then(|entry| entry.http_status) { code.bad[status >= 300] { (status) } " " }
                    span.hint {
                        @let key = copy.as_ref().and_then(|copy| copy.key.as_ref());
                        @if let Some(key) = key { "key " (text(key, 100)) }
                        @if summary.state != "delivered" { @if key.is_some() { " · " } (fate(summary)) }
                    }
                }
                @if let Some(record) = records.last() { ol.rows { (attempt(message, records.len() - 1, record, &mut ShownOnce::default())) } }
                @if let Some(payload) = payload_instead_of_body {
                    dl.facts { (preformatted_fact("payload", payload)) }
                    p.hint { "To keep the headers and the body as they were sent, set " code { "record = \"full\"" } " in the manifest." }
                }
                p { a href=(url(format!("/messages/{id}"))) { "All attempts and details" } }
            }
            div.side {
                (timestamp(last_attempt.map_or(summary.created_at_ms, |entry| entry.at_ms)))
                @if can_resend {
                    (post_form("/do/endpoints/resend-one", "", html! { (form_fields) (hidden("message", &summary.id)) button { "Resend" } }))
                }
            }
        }
    }
}
