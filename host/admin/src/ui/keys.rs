//! The keys of topics that are ordered or limited by key: which are waiting and why, and how to
//! resume them.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Html, html};
use outboxd_base::times::span;
use outboxd_store::{KeyState, KeySummary};
use serde::{Deserialize, Serialize};

use super::context::{filter_fields, post_form, post_form_with_id, relative, url};
use super::frame::{Page, PageResult};
use super::layout::{hidden, link, select_all, text, timestamp};
use super::{notice, shown};
use crate::Admin;
use crate::operations::endpoints::tenants_of_keys;
use crate::operations::format::error_with_reason;
use crate::query::{Fields, KeysQuery};

/// Most keys on the page.
const LIMIT: u32 = 100;

/// A key as the list showed it. It is a value of the form field `chosen`.
#[derive(Deserialize, Serialize)]
pub struct ChosenKey {
    pub topic: String,
    pub key: String,
    /// The ID of the message that blocked the key.
    pub dead_letter: Option<String>,
    #[serde(default)]
    pub was_paused: bool,
}

impl ChosenKey {
    pub fn of(key: &KeySummary) -> ChosenKey {
        let dead_letter = key.head.clone().filter(|_| key.state == KeyState::Blocked.as_str());
        let was_paused = key.state == KeyState::Paused.as_str();
        ChosenKey { topic: key.topic.clone(), key: key.key.clone(), dead_letter, was_paused }
    }

    pub fn all_in(fields: &Fields) -> Vec<ChosenKey> {
        fields.get_all("chosen").iter().filter_map(|key| serde_json::from_str(key).ok()).collect()
    }

    pub fn field_value(&self) -> String {
        serde_json::json!(self).to_string()
    }
}

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
    query: Result<Query<KeysQuery>, QueryRejection>,
) -> PageResult {
    fields?.reject_unknown(&[&["topic", "state"], notice::PARAMETERS])?;
    let Query(query) = query?;
    let shown_at = shown::time_field(&*admin.store).await?;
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
                (post_form_with_id(Some("chosen"), "/do/keys/resume-key", "bar changes", html! {
                    (hidden("back", &back))
                    (select_all())
                    span.hint { "Selected keys:" }
                    button { "Resume" }
                    button formaction=(url("/confirm/skip")) { "Skip their dead letters…" }
                }))
                ul.rows { @for key in keys.iter().take(LIMIT as usize) { (row(key, tenants.get(&key.key), &back, &shown_at)) } }
            }
        }
        @if keys.len() > LIMIT as usize { p { "More than " (LIMIT) " keys match. " code { "outboxd keys --limit N" } " lists more." } }
    };
    Ok(Page::new("Keys", body).live())
}

pub fn filter_form(query: &KeysQuery) -> Html {
    html! {
        form.filter.panel method="get" action=(relative("/keys")) {
            (filter_fields())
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
fn row(key: &KeySummary, tenant: Option<&String>, back: &str, shown_at: &Html) -> Html {
    let is_blocked = key.state == KeyState::Blocked.as_str();
    let chosen = ChosenKey::of(key);
    html! {
        li {
            input type="checkbox" form="chosen" name="chosen" value=(chosen.field_value()) autocomplete="off"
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
                @if let Some(id) = &chosen.dead_letter {
                    (post_form("/do/messages/redrive", "actions", html! {
                        (hidden("id", id)) (shown_at) (hidden("back", back))
                        a.button href=(url(shown::confirm_link("/confirm/skip", [id], back))) { "Skip the dead letter…" }
                        button { "Redrive the dead letter" }
                    }))
                } @else if key.due_in_ms.is_some() {
                    (post_form("/do/keys/resume-key", "actions", html! {
                        (hidden("chosen", &chosen.field_value())) (hidden("back", back))
                        button { "Deliver now" }
                    }))
                }
            }
        }
    }
}
