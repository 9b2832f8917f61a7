//! The log of an endpoint's webhooks, each with its latest request and response.

use std::time::Duration;

use maud::{Markup, html};
use outboxd_core::MessageId;
use outboxd_store::{Endpoint, EndpointDelivery, EndpointState, MessageDetail};

use super::attempts::{attempt, block};
use super::context::{csrf_field, outbox_field, relative, url};
use super::layout::{hidden, link_with, moment, state, text};
use crate::Admin;
use crate::error::Problem;
use crate::operations::attempts::AttemptRecord;
use crate::operations::copy_info::CopyInfo;
use crate::operations::endpoints;
use crate::operations::find::{self, Rows};
use crate::operations::format::{counted, fate, number, sentence};
use crate::operations::shown_once::ShownOnce;
use crate::query::{Fields, parse_id};

pub const FILTERS: [&str; 7] = ["text", "topic", "header", "key", "state", "failed", "since"];

/// Most webhooks on one page.
const PAGE: usize = 25;

/// The success rate covers this many of the newest.
const RATED_MAX: u32 = 1000;

/// How long a filter searches for a full page.
const PATIENCE: Duration = Duration::from_millis(500);

/// Returns the success rate and the log, for the page at `path`.
pub async fn log(admin: &Admin, endpoint: &Endpoint, path: &str, fields: &Fields) -> Result<(Markup, Markup), Problem> {
    let store = &*admin.store;
    let terms = fields.terms();
    let after = fields.after()?;
    let rate = success_rate(&endpoints::deliveries(store, endpoint, None, RATED_MAX).await?.deliveries);
    let (ids, next, searched): (Vec<String>, _, _) = if terms.is_empty() {
        let page = endpoints::deliveries(store, endpoint, after, PAGE as u32).await?;
        (page.deliveries.into_iter().map(|delivery| delivery.id).collect(), page.next, None)
    } else {
        let own = terms.with("endpoint", &[&endpoint.id]).with("tenant", &[&endpoint.tenant]);
        let found =
            find::page_of(Rows::Messages, store, &own.filter(&[]).map_err(Problem::BadRequest)?, after, PAGE, PATIENCE)
                .await?;
        let searched = found.searched.map(|searched| find::how_far(searched, after, found.next));
        let ids = found.messages.into_iter().map(|listed| listed.summary.id).collect();
        (ids, found.next.map(|id| id.to_string()), searched)
    };
    let page = |after: Option<&str>| link_with(path, &terms, &[("after", after)]);
    let types = admin.types();
    let mut rows = Vec::new();
    let mut is_live = ids.is_empty() || fields.one("done").is_some();
    for id in &ids {
        let id = parse_id(id)?;
        if let Some(message) = store.show(id).await? {
            is_live |= !matches!(message.summary.state.as_str(), "delivered" | "dead");
            rows.push(row(
                id,
                &message,
                types.of_message(&message),
                &AttemptRecord::load(store, id, &message).await?,
                endpoint,
                &page(fields.one("after")),
            ));
        }
    }
    let log = html! {
        h2 { "Webhooks, newest first" }
        (filter(path, fields))
        @if let Some(searched) = searched { p.caveat { (sentence(&searched)) ". Continue with the older webhooks below." } }
        div #live-deliveries .panel data-live[is_live] {
            @if !rows.is_empty() { ol.rows.log { @for row in rows { (row) } } }
            @else if terms.is_empty() { p.empty { "No webhooks, or retention has deleted them." } }
            @else { p.empty { "No webhooks match." } }
        }
        nav.actions aria-label="Pages of the list" {
            @if after.is_some() { a.button href=(url(page(None))) { "First page" } }
            @if let Some(next) = &next { a.button rel="next" href=(url(page(Some(next)))) { "Older webhooks" } }
        }
    };
    Ok((rate, log))
}

/// Those that wait for their first result count neither way.
fn success_rate(newest: &[EndpointDelivery]) -> Markup {
    let delivered = newest.iter().filter(|one| one.status == "delivered").count() as u64;
    let failed =
        newest.iter().filter(|one| one.status == "dead" || one.status != "delivered" && one.reason.is_some()).count()
            as u64;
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

fn filter(path: &str, fields: &Fields) -> Markup {
    let input = |label: &str, name: &str, example: &str| {
        html! { label { (label) input name=(name) value=(fields.one(name).unwrap_or_default()) placeholder=(example); } }
    };
    let states = [("delivered", "delivered"), ("pending,processing,held", "waiting"), ("dead", "dead")];
    html! {
        form.filter.panel action=(relative(path)) aria-label="Filter" {
            (outbox_field())
            (input("Topic", "topic", "orders.paid"))
            (input("Header", "header", "type=orders.paid"))
            (input("Key", "key", ""))
            (input("Text", "text", "payload.order=7"))
            (input("Since", "since", "2h or 2026-11-30"))
            label { "State" select name="state" {
                option value="" { "any" }
                @for (value, word) in states { option value=(value) selected[fields.one("state") == Some(value)] { (word) } }
            } }
            label.check { input type="checkbox" name="failed" value="true" checked[fields.one("failed").is_some()]; "Only failed" }
            button { "Show" }
        }
    }
}

fn row(
    id: MessageId,
    message: &MessageDetail,
    event_type: Option<String>,
    records: &[AttemptRecord],
    endpoint: &Endpoint,
    back: &str,
) -> Markup {
    let summary = &message.summary;
    let copy = CopyInfo::of(message);
    let last = message.history.last();
    let has_body =
        records.last().is_some_and(|record| record.exchanges.iter().any(|exchange| exchange.content.is_some()));
    let has_ended = matches!(summary.state.as_str(), "delivered" | "dead");
    let can_resend =
        endpoint.state == EndpointState::Enabled && (has_ended || summary.state == "pending" && summary.attempts > 0);
    html! {
        li {
            details id={ "webhook-" (id) } {
                summary {
                    b { (text(event_type.as_ref().unwrap_or(copy.as_ref().map_or(&summary.topic, |copy| &copy.topic)), 200)) } " "
                    (state(&summary.state)) " "
                    @if let Some(status) = last.and_then(|last| last.http_status) { code.bad[status >= 300] { (status) } " " }
                    span.hint {
                        @let key = copy.as_ref().and_then(|copy| copy.key.as_ref());
                        @if let Some(key) = key { "key " (text(key, 100)) }
                        @if summary.state != "delivered" { @if key.is_some() { " · " } (fate(summary)) }
                    }
                }
                @if let Some(record) = records.last() { ol.rows { (attempt(message, records.len() - 1, record, &mut ShownOnce::default())) } }
                @if let Some(payload) = message.payload.as_ref().filter(|_| !has_body) {
                    dl.facts { (block("payload", payload)) }
                    p.hint { "To keep the headers and the body as they were sent, set " code { "record = \"full\"" } " in the manifest." }
                }
                p { a href=(url(format!("/messages/{id}"))) { "All attempts and details" } }
            }
            div.side {
                (moment(last.map_or(summary.created_at_ms, |last| last.at_ms)))
                @if can_resend {
                    form method="post" action=(url("/do/endpoints/resend-one")) {
                        (csrf_field())
                        (hidden("id", &endpoint.id))
                        (hidden("message", &summary.id))
                        (hidden("back", back))
                        button { "Resend" }
                    }
                }
            }
        }
    }
}
