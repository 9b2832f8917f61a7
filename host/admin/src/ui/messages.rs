//! The search for messages.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Markup, html};
use outboxd_core::{MessageId, Reason, State as MessageState};

use super::context::{csrf_field, outbox_field, relative, url};
use super::frame::{Page, Shown};
use super::layout::{hidden, link, link_with, moment, state, text};
use super::{notice, related};
use crate::Admin;
use crate::error::Problem;
use crate::operations::act::Action;
use crate::operations::events::Event;
use crate::operations::filter::{self, Terms};
use crate::operations::find::{self, Rows};
use crate::operations::format::{fate, sentence, short_id};
use crate::query::Fields;

/// Most messages on one page.
pub const PAGE: usize = 50;

const ACTIONS: [(Action, &str); 3] =
    [(Action::Redrive, "Redrive"), (Action::RetryNow, "Retry now"), (Action::Discard, "Discard")];

/// The search that a URL asks for.
pub struct Searched {
    pub title: &'static str,
    pub terms: Terms,
    pub query: filter::Query,
    pub after: Option<MessageId>,
    hides_discarded: bool,
}

impl Searched {
    pub fn of(fields: &Fields) -> Result<Searched, Problem> {
        fields.only(&[&Terms::NAMES, &["after"], notice::PARAMETERS])?;
        let (terms, mut query, after) = (fields.terms(), fields.query()?, fields.after()?);
        let title = if query.search.states == [MessageState::Dead] { "Dead letters" } else { "Messages" };
        // Discarded messages need no more attention, so they are not listed among the dead letters.
        let hides_discarded =
            query.search.states == [MessageState::Dead] && query.search.reasons.is_empty() && query.id.is_none();
        query.search.failed |= hides_discarded;
        Ok(Searched { title, terms, query, after, hides_discarded })
    }

    /// Links to the discarded messages, if they are hidden.
    pub fn discarded(&self) -> Markup {
        let discarded = self.terms.with("reason", &["discarded"]).with("failed", &[]).with("cause", &[]);
        html! {
            @if self.hides_discarded {
                p.hint { "Discarded messages are not listed. " a href=(url(link_with("/messages", &discarded, &[]))) { "Show discarded messages" } }
            }
        }
    }
}

pub async fn show(State(admin): State<Admin>, fields: Result<Query<Fields>, QueryRejection>) -> Shown {
    let Query(fields) = fields?;
    let search = Searched::of(&fields)?;
    let discarded = search.discarded();
    let Searched { title, terms, query, after, .. } = search;
    let found = find::page_of(Rows::Events, &*admin.store, &query, after, PAGE).await?;
    let advice = if found.searched.is_some() { find::index_advice(&*admin.store, &query).await } else { None };
    let page = |after: Option<&str>| link_with("/messages", &terms, &[("after", after)]);
    let applies = |action: Action| action.states().iter().any(|state| query.search.takes(*state));
    let is_empty = found.messages.is_empty() && found.older_undelivered.is_empty();
    let events = Event::all(&*admin.store, found.messages).await?;
    let older = Event::all(&*admin.store, found.older_undelivered).await?;
    let body = html! {
        h1 { (title) }
        (filter(&terms, admin.snapshot.load().topics.iter().map(|stats| &stats.topic)))
        div.head {
            h2 { (sentence(&found.count.with(if after.is_some() { "older message" } else { "message" }))) }
            @if events.iter().any(|event| event.recipients.is_some()) { span.hint { "including copies, which share the row of their event" } }
            @if !is_empty {
                div.actions role="group" aria-label="Actions on all matches" {
                    @if applies(Action::Redrive) { a.button href=(url(link_with("/try", &terms, &[]))) { "Try a plugin…" } }
                    @if query.search.states == [MessageState::Delivered] {
                        a.button href=(url(link_with("/confirm/replay", &terms.with("state", &[]), &[]))) { "Replay all…" }
                    }
                    @for (action, word) in ACTIONS.into_iter().filter(|(action, _)| applies(*action)) {
                        a.button href=(url(link_with(&format!("/confirm/{}", action.as_str()), &terms, &[]))) {
                            (word.trim_end_matches(" now")) " all…"
                        }
                    }
                }
            }
        }
        (discarded)
        @if let Some(searched) = found.searched {
            p.caveat { (sentence(&find::only_searched(searched, after))) ". Filter by state or time, or continue with the older messages below." }
        }
        @if let Some(advice) = advice { p.caveat { (sentence(advice)) "." } }
        @if is_empty { p.panel.empty { "No messages match." } } @else {
            form.panel method="post" {
                (csrf_field())
                (hidden("back", &page(fields.one("after"))))
                div.bar role="group" aria-label="Actions on the selected messages" {
                    label.all hidden { input type="checkbox" data-all; " All" }
                    span.hint { "Selected:" }
                    @for (action, word) in ACTIONS.into_iter().filter(|(action, _)| applies(*action) || *action == Action::Discard) {
                        button.harsh[action == Action::Discard] formaction=(url(format!("/do/messages/{}", action.as_str()))) { (word) }
                    }
                }
                ul.rows { @for message in &events { (row(message, None)) } }
                @if !older.is_empty() {
                    h3.bar { "Older matches that were not delivered" }
                    ul.rows { @for message in &older { (row(message, None)) } }
                }
            }
        }
        nav.actions aria-label="Pages of the list" {
            @if after.is_some() { a.button href=(url(page(None))) { "First page" } }
            @if let Some(next) = found.next { a.button rel="next" href=(url(page(Some(&next.to_string())))) { "Older messages" } }
        }
    };
    Ok(Page::new(title, body))
}

/// Shows a field for each value of each term, so that no term is lost or hidden when the form is sent again.
pub fn filter<'a>(terms: &Terms, topics: impl Iterator<Item = &'a String>) -> Markup {
    let values = |name: &str| Some(terms.values(name)).filter(|values| !values.is_empty()).unwrap_or(vec![""]);
    let input = |name: &str, example: &str| {
        html! {
            @for value in values(name) {
                label.wide[matches!(name, "text" | "cause")] {
                    (sentence(name)) input name=(name) value=(value) placeholder=(example) list=[(name == "topic").then_some("known")];
                }
            }
        }
    };
    let select = |name: &str, words: Vec<&str>| {
        html! {
            @for value in values(name) {
                label { (sentence(name)) select name=(name) {
                    option value="" { "any" }
                    @for word in &words { option selected[*word == value] { (word) } }
                    @if !value.is_empty() && !words.contains(&value) { option selected { (value) } }
                } }
            }
        }
    };
    let rarer = [
        ("key", ""),
        ("id", "first or last 8 digits"),
        ("header", "tenant=acme"),
        ("since", "2h or 02:14"),
        ("until", "2026-11-30"),
    ];
    let is_open = terms.pairs().any(|(name, _)| !["text", "state", "topic", "cause"].contains(&name));
    html! {
        form.filter.panel action=(relative("/messages")) aria-label="Filter" {
            (outbox_field())
            (input("text", "any text, or payload.order=7"))
            (select("state", MessageState::ALL.map(MessageState::as_str).into()))
            (input("topic", ""))
            @if !terms.values("cause").is_empty() { (input("cause", "")) }
            button.primary { "Search" }
            details open[is_open] {
                summary { "More filters" }
                div.filter {
                    @for (name, example) in rarer { (input(name, example)) }
                    (select("reason", Reason::ALL.iter().map(|reason| reason.as_str()).collect()))
                    (select("failed", vec!["true"]))
                }
            }
            datalist #known { @for topic in topics.take(200) { option value=(topic) {} } }
        }
    }
}

/// In a list of several outboxes, a row names its `outbox` and can't be selected.
pub fn row(event: &Event, outbox: Option<&str>) -> Markup {
    let Event { summary: message, recipients, payload_start } = event;
    let failed = event.explained_by();
    // No action applies to a message that was routed, so its row selects the recipients.
    let copies = recipients.iter().flat_map(|recipients| &recipients.copies).filter(|copy| copy.state != "delivered");
    let ids = Vec::from_iter([message].into_iter().chain(copies).map(|one| one.id.as_str())).join(" ");
    html! {
        li {
            @if outbox.is_none() { input type="checkbox" name="id" value=(ids) aria-label={ "Select " (short_id(&message.id)) }; }
            div {
                @if let Some(name) = outbox { span.tag { (text(name, 200)) } " " }
                a.title href=(url(link(&format!("/messages/{}", message.id), &[("outbox", outbox)]))) { (text(&message.topic, 200)) " " code { (short_id(&message.id)) } }
                " " (recipients.as_ref().map_or_else(|| state(&message.state), related::progress)) " "
                span.hint { @if recipients.is_some() { "fanned out" } @else { (fate(message)) } @if let Some(key) = &message.key { " · key " (text(key, 100)) } }
                p.clip { code.hint { (text(payload_start, 200)) } }
                @if let Some(error) = &failed.last_error {
                    p.error.clip { (text(failed.reason.as_deref().unwrap_or("error"), 100)) ": " (text(error, 300)) }
                }
            }
            div.side { (moment(message.delivered_at_ms.or(message.dead_at_ms).unwrap_or(message.created_at_ms))) }
        }
    }
}
