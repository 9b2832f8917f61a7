//! The page of the audit log: who changed what, and when.

use axum::extract::State;
use maud::{Html, html};
use outboxd_store::Intervention;

use super::context::url;
use super::frame::{Page, PageResult};
use super::layout::{text, timestamp};
use crate::Admin;
use crate::operations::format::number;

/// Most changes on the page.
const LIMIT: usize = 200;

pub async fn show(State(admin): State<Admin>) -> PageResult {
    let (changes, empty_text) = match admin.store.interventions(LIMIT as u32 + 1).await {
        Err(why) if why.is_broken() => (
            vec![],
            format!(
                "Changes are written to the log, but the audit log table cannot be read: {why}"
            ),
        ),
        changes => (changes?, "No changes yet.".into()),
    };
    let body = html! {
        div.head { h1 { "Audit log" } a.button href=(url("/confirm/stop-redrive")) { "Stop a redrive…" } }
        p.hint { "Changes made by operators in the admin UI, the API and the CLI, newest first." }
        @if changes.is_empty() { p.panel.empty { (text(&empty_text, 1000)) } } @else {
            ol.rows.panel {
                @for change in changes.iter().take(LIMIT) { (row(change, None)) }
            }
        }
        @if changes.len() > LIMIT { p { "There are older changes. " code { "outboxd changes --limit N" } " lists them." } }
    };
    Ok(Page::new("Audit log", body).live())
}

/// Shows one change. `outbox` is set in a list that covers several outboxes.
pub fn row(change: &Intervention, outbox: Option<&str>) -> Html {
    html! {
        li {
            div {
                @if let Some(name) = outbox { span.tag { (text(name, 200)) } " " }
                b { (text(&change.action, 40)) } " " (text(&change.what, 500))
                p.hint {
                    "by " (text(&change.who, 200)) " (" (text(if change.via == "page" { "admin UI" } else { &change.via }, 40)) "), "
                    (change.changed.map_or("result unknown".into(), |count| number(count) + " changed"))
                }
            }
            div.side { (timestamp(change.at_ms)) }
        }
    }
}
