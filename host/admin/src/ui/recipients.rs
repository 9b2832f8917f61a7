//! The recipients on an event's page: the subscribers and endpoints that got a copy, each with its
//! latest attempts.

use maud::{Html, html};
use outboxd_store::MessageSummary;

use super::attempts::attempt;
use super::context::url;
use super::layout::{state_tag, text};
use crate::Admin;
use crate::error::RequestError;
use crate::operations::attempts::AttemptRecord;
use crate::operations::events::{Recipient, Recipients};
use crate::operations::format::{counted, fate};
use crate::operations::shown_once::ShownOnce;
use crate::query::parse_id;

/// Attempts are shown for this many recipients. The others only link to their copy's page.
const RECIPIENTS_WITH_ATTEMPTS_MAX: usize = 20;
/// The most attempts that are shown for one recipient.
const ATTEMPTS_MAX: usize = 3;

pub async fn list(admin: &Admin, recipients: &Recipients) -> Result<Html, RequestError> {
    let mut rows = Vec::new();
    for recipient in &recipients.copies {
        let attempts = if rows.len() < RECIPIENTS_WITH_ATTEMPTS_MAX {
            latest_attempts(admin, &recipient.summary).await?
        } else {
            html! {}
        };
        rows.push(row(recipient, attempts));
    }
    Ok(html! {
        @if !rows.is_empty() {
            h2 { "Recipients" }
            ul.rows.panel.recipients aria-label="Recipients" { @for row in rows { (row) } }
        }
        @if recipients.unknown > 0 {
            p.caveat { "Nothing was found for " (counted(recipients.unknown as u64, "recipient")) ". Its message may have been deleted, cancelled or a duplicate." }
        }
    })
}

fn row(Recipient { summary: copy, info }: &Recipient, attempts: Html) -> Html {
    html! {
        li { div {
            a.title href=(url(format!("/messages/{}", copy.id))) {
                (text(info.recipient(), 255)) @if let Some(endpoint) = &info.endpoint { " " code { (text(endpoint, 255)) } }
            }
            " " (state_tag(&copy.state)) " " span.hint { (fate(copy)) }
            (attempts)
        } }
    }
}

/// Shows a copy's latest attempts. They are collapsed if it was delivered.
async fn latest_attempts(admin: &Admin, copy: &MessageSummary) -> Result<Html, RequestError> {
    let id = parse_id(&copy.id)?;
    let Some(message) = admin.store.show(id).await?.filter(|message| !message.history.is_empty())
    else {
        return Ok(html! {});
    };
    let records = AttemptRecord::all(&message);
    // Attempts often repeat a long text, which is then shown only once.
    let mut shown_texts = ShownOnce::default();
    let list = html! {
        ol.rows { @for (index, record) in records.iter().enumerate().rev().take(ATTEMPTS_MAX) { (attempt(&message, index, record, &mut shown_texts)) } }
        @if records.len() > ATTEMPTS_MAX { p { a href=(url(format!("/messages/{id}"))) { "Earlier attempts" } } }
    };
    let last_exchange = records.last().and_then(|record| record.exchanges.last());
    Ok(html! {
        @if copy.state == "delivered" {
            details {
                summary {
                    (counted(records.len() as u64, "attempt"))
                    @if let Some(exchange) = last_exchange { ": " (text(&exchange.target(), 200)) }
                }
                (list)
            }
        } @else { (list) }
    })
}
