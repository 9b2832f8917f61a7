//! The keys of topics that are ordered or limited by key: which are waiting and why, and how to
//! resume them.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Markup, html};
use outboxd_base::times::span;
use outboxd_store::{KeyState, KeySummary};

use super::context::{csrf_field, outbox_field, relative, url};
use super::frame::{Page, PageResult};
use super::layout::{hidden, link, text, timestamp};
use super::notice;
use crate::Admin;
use crate::operations::endpoints::tenants_of_keys;
use crate::operations::format::error_with_reason;
use crate::query::{Fields, KeysQuery};

/// Most keys on the page.
const LIMIT: u32 = 100;

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
    query: Result<Query<KeysQuery>, QueryRejection>,
) -> PageResult {
    fields?.reject_unknown(&[&["topic", "state"], notice::PARAMETERS])?;
    let Query(query) = query?;
    let keys = admin.store.keys(&query.filter()?, LIMIT + 1).await?;
    let tenants = tenants_of_keys(&*admin.store, &keys).await;
    let back =
        link("/keys", &[("topic", query.topic.as_deref()), ("state", query.state.as_deref())]);
    let body = html! {
        h1 { "Keys" }
        p.hint { "Keys with waiting messages, in topics that are ordered or limited by key. The longest wait comes first." }
        (filter_form(&query))
        @if keys.is_empty() { p.panel.empty { "No keys match." } } @else {
            div.panel {
                form #chosen .bar .changes method="post" {
                    (csrf_field())
                    (hidden("back", &back))
                    label.all hidden { input type="checkbox" data-all; " All" }
                    span.hint { "Selected keys:" }
                    button formaction=(url("/do/keys/resume-key")) { "Resume" }
                    button formaction=(url("/do/keys/skip")) { "Skip their dead letters" }
                }
                ul.rows { @for key in keys.iter().take(LIMIT as usize) { (row(key, tenants.get(&key.key), &back)) } }
            }
        }
        @if keys.len() > LIMIT as usize { p { "More than " (LIMIT) " keys match. " code { "outboxd keys --limit N" } " lists more." } }
    };
    Ok(Page::new("Keys", body))
}

pub fn filter_form(query: &KeysQuery) -> Markup {
    html! {
        form.filter.panel method="get" action=(relative("/keys")) {
            (outbox_field())
            label { "State " select name="state" {
                option value="" { "any" }
                @for state in KeyState::ALL {
                    option value=(state.as_str()) selected[query.state.as_deref() == Some(state.as_str())] { (state.as_str()) }
                }
            } }
            label { "Topic " input name="topic" value=(query.topic.as_deref().unwrap_or_default()); }
            button { "Show" }
        }
    }
}

/// Shows one key. If the key is the ID of an endpoint, `tenant` is the endpoint's tenant.
fn row(key: &KeySummary, tenant: Option<&String>, back: &str) -> Markup {
    let is_blocked = key.state == KeyState::Blocked.as_str();
    let blocking_dead_letter = if is_blocked { key.head.as_ref() } else { None };
    html! {
        li {
            input type="checkbox" form="chosen" name="chosen" value=(serde_json::json!([key.topic, key.key]))
                aria-label={ "Select " (outboxd_core::one_line(&key.key, 100)) };
            div {
                a.title href=(url(link("/messages", &[("topic", Some(&key.topic)), ("key", Some(&key.key))]))) {
                    @if let Some(tenant) = tenant { (text(tenant, 255)) " " code { (text(&key.key, 200)) } } @else { (text(&key.key, 200)) }
                } " "
                span.tag.bad[is_blocked] { (key.state) } " "
                span.hint {
                    (text(&key.topic, 200)) ", since " (timestamp(key.since_ms))
                    @if let Some(due_in_ms) = key.due_in_ms { ", due in " (span(due_in_ms)) }
                    ", queued behind the head: " (key.depth)
                }
                @if let Some(head) = &key.head { " " a href=(url(format!("/messages/{head}"))) { "head of the queue" } }
                @if let Some(reason) = &key.reason {
                    @let why = key.error.as_ref().map_or(reason.clone(), |error| error_with_reason(Some(reason), error));
                    div.error { (text(&why, 400)) }
                }
                @if is_blocked || key.due_in_ms.is_some() {
                    form method="post" {
                        (csrf_field())
                        input type="hidden" name="topic" value=(key.topic);
                        input type="hidden" name="key" value=(key.key);
                        input type="hidden" name="back" value=(back);
                        @if is_blocked {
                            button formaction=(url("/do/keys/skip")) { "Skip the dead letter" }
                        } @else {
                            button formaction=(url("/do/keys/resume-key")) { "Deliver now" }
                        }
                    }
                    @if let Some(id) = blocking_dead_letter {
                        form method="post" {
                            (csrf_field())
                            input type="hidden" name="id" value=(id);
                            input type="hidden" name="back" value=(back);
                            button formaction=(url("/do/messages/redrive")) { "Redrive the dead letter" }
                        }
                    }
                }
            }
        }
    }
}
