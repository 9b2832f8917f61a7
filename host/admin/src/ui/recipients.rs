//! The recipients of an event, each with its latest attempts.

use maud::{Markup, html};
use outboxd_core::CopyTopic;
use outboxd_store::MessageSummary;

use super::attempts::attempt;
use super::context::url;
use super::layout::{state, text};
use crate::Admin;
use crate::error::Problem;
use crate::operations::attempts::AttemptRecord;
use crate::operations::events::Recipients;
use crate::operations::format::{counted, fate, short_id};
use crate::query::parse_id;

/// Further recipients, and earlier attempts, are shown on the recipient's own page.
const DETAILED_MAX: usize = 20;
const ATTEMPTS_MAX: usize = 3;

pub async fn list(admin: &Admin, recipients: &Recipients) -> Result<Markup, Problem> {
    let mut rows = Vec::new();
    for copy in &recipients.copies {
        let attempts = if rows.len() < DETAILED_MAX {
            attempts(admin, copy).await?
        } else {
            html! {}
        };
        rows.push(row(copy, attempts));
    }
    Ok(html! {
        @if !rows.is_empty() {
            h2 { "Recipients" }
            ul.rows.panel.recipients aria-label="Recipients" { @for row in rows { (row) } }
        }
        @if recipients.unknown > 0 {
            p.caveat { "No copy was found for " (counted(recipients.unknown as u64, "recipient")) ". It may have been deleted, cancelled or a duplicate." }
        }
    })
}

fn row(copy: &MessageSummary, attempts: Markup) -> Markup {
    let name = match CopyTopic::parse(&copy.topic) {
        Some(CopyTopic::Endpoints { plugin }) => {
            format!("{plugin}, endpoint {}", copy.key.as_deref().unwrap_or_default())
        }
        _ => copy.topic.clone(),
    };
    html! {
        li { div {
            a.title href=(url(format!("/messages/{}", copy.id))) { (text(&name, 200)) " " code { (short_id(&copy.id)) } }
            " " (state(&copy.state)) " " span.hint { (fate(copy)) }
            (attempts)
        } }
    }
}

async fn attempts(admin: &Admin, copy: &MessageSummary) -> Result<Markup, Problem> {
    let id = parse_id(&copy.id)?;
    let Some(message) = admin.store.show(id).await?.filter(|message| !message.history.is_empty()) else {
        return Ok(html! {});
    };
    let records = AttemptRecord::load(&*admin.store, id, &message).await?;
    let list = html! {
        ol.rows { @for (index, record) in records.iter().enumerate().rev().take(ATTEMPTS_MAX) { (attempt(&message, index, record)) } }
        @if records.len() > ATTEMPTS_MAX { p { a href=(url(format!("/messages/{id}"))) { "Earlier attempts" } } }
    };
    Ok(html! {
        @if copy.state == "delivered" {
            details {
                summary {
                    (counted(records.len() as u64, "attempt"))
                    @if let Some(last) = records.last().and_then(|record| record.exchanges.last()) { ": " (text(&last.target(), 200)) }
                }
                (list)
            }
        } @else { (list) }
    })
}
