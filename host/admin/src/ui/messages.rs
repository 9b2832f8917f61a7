//! The page that searches for messages. The list of dead letters is the same page with
//! `state=dead`.
//!
//! Each row is an [`Event`]: a message, together with its recipients if it was fanned out.

use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Html, html};
use outboxd_core::{MessageId, Reason, Routing, State as MessageState};

use super::context::{filter_fields, post_form, relative, url};
use super::frame::{Page, PageResult};
use super::layout::{hidden, last_error, link, link_with, select_all, state_tag, text, timestamp};
use super::{endpoints, filters, notice, related, shown};
use crate::Admin;
use crate::error::RequestError;
use crate::form::Input;
use crate::operations::act::Action;
use crate::operations::events::Event;
use crate::operations::filter::{Filter, Terms};
use crate::operations::find::{self, Count, Rows};
use crate::operations::format::{counted, fate, sentence, short_id};
use crate::query::Fields;

/// Most messages on one page.
pub const PAGE_SIZE: usize = 50;

const ACTIONS: [(Action, &str); 3] =
    [(Action::Redrive, "Redrive"), (Action::RetryNow, "Retry now"), (Action::Discard, "Discard")];

/// The search that a URL asks for.
pub struct MessageSearch {
    pub title: &'static str,
    /// The filters as the operator typed them, for links and forms.
    pub terms: Terms,
    /// The same filters, parsed.
    pub filter: Filter,
    /// The cursor: this page lists the messages that are older than this one.
    pub after: Option<MessageId>,
    hides_discarded: bool,
}

impl MessageSearch {
    pub fn parse(fields: &Fields, plugins: &[Routing]) -> Result<MessageSearch, RequestError> {
        fields.reject_unknown(&[&Terms::NAMES, &["after"], notice::PARAMETERS])?;
        let mut filter = fields.filter(plugins)?;
        let lists_dead_letters = filter.search.states == [MessageState::Dead];
        let title = if lists_dead_letters { "Dead letters" } else { "Messages" };
        // Discarded messages need no more attention, so they are not listed among the dead letters
        // unless the operator asks for a reason or an ID. The filter `failed` excludes them.
        let hides_discarded =
            lists_dead_letters && filter.search.reasons.is_empty() && filter.id.is_none();
        filter.search.failed |= hides_discarded;
        Ok(MessageSearch {
            title,
            terms: fields.terms(),
            filter,
            after: fields.after()?,
            hides_discarded,
        })
    }

    /// Links to the discarded messages, if they are hidden.
    pub fn discarded_link(&self) -> Html {
        // The link removes `failed` and `cause`, and searches for the reason instead.
        let discarded =
            self.terms.with("reason", &["discarded"]).with("failed", &[]).with("cause", &[]);
        html! {
            @if self.hides_discarded {
                p.hint { "Discarded messages are not listed. " a href=(url(link_with("/messages", &discarded, &[]))) { "Show discarded messages" } }
            }
        }
    }
}

/// Returns the search form with its error, if a filter is invalid.
pub fn rejected_search(fields: &Fields, plugins: &[Routing]) -> Result<Option<Page>, RequestError> {
    let input = filters::input(fields, plugins)?;
    let body =
        || html! { h1 { "Messages" } (filter_form(&fields.terms(), &input, std::iter::empty())) };
    Ok(input.is_rejected().then(|| Page::new("Messages", body()).with_status_of(&input)))
}

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Query(fields) = fields?;
    let plugins = admin.handlers.routing();
    if let Some(page) = rejected_search(&fields, &plugins)? {
        return Ok(page);
    }
    let search = MessageSearch::parse(&fields, &plugins)?;
    let shown_at = shown::time_field(&*admin.store).await?;
    let discarded_link = search.discarded_link();
    let MessageSearch { title, terms, filter, after, .. } = search;
    // A search reads only a limited number of messages. With no extra time, it stops there even if
    // the page isn't full, and `found.searched` is then that number.
    let time_to_fill_page = Duration::ZERO;
    let found =
        find::page(Rows::Events, &*admin.store, &filter, after, PAGE_SIZE, time_to_fill_page)
            .await?;
    // The text in the search field may be a tenant's name. If so, its endpoints are shown too.
    let possible_tenant = fields.get("tenant").or(filter.search.text.as_deref());
    let tenant_endpoints = endpoints::of_tenant(&admin, possible_tenant).await;
    let has_stopped_early = found.searched.is_some();
    let index_advice =
        if has_stopped_early { find::index_advice(&*admin.store, &filter).await } else { None };
    let page_link = |after: Option<&str>| link_with("/messages", &terms, &[("after", after)]);
    let is_empty = found.messages.is_empty() && found.older_undelivered.is_empty();
    let events = Event::all(&*admin.store, found.messages, &admin.event_types()).await?;
    // Undelivered matches from beyond that limit are listed too, so that a flood of deliveries
    // doesn't hide a stuck message.
    let older = Event::all(&*admin.store, found.older_undelivered, &admin.event_types()).await?;
    let body = html! {
        h1 { (title) }
        (filter_form(&terms, &Input::default(), admin.snapshot.load().topics.iter().map(|stats| &stats.topic)))
        (tenant_endpoints)
        div.head {
            (heading(found.count, events.iter(), after, found.next))
            @if !is_empty { (actions_on_all(&terms, &filter)) }
        }
        (discarded_link)
        @if let Some(searched) = found.searched {
            p.caveat { (sentence(&find::describe_search_extent(searched, after, found.next))) ". Filter by state or time, or continue with the older messages below." }
        }
        @if let Some(advice) = index_advice { p.caveat { (sentence(advice)) "." } }
        @if is_empty {
            p.panel.empty { "No messages match." @if let Some(advice) = find::field_advice(&filter) { " " (text(&sentence(&advice), 500)) } }
        } @else {
            (post_form("/confirm/discard", "panel", html! {
                (shown_at)
                (hidden("back", &page_link(fields.get("after"))))
                (actions_on_selected(&filter))
                ul.rows { @for event in &events { (row(event, None)) } }
                @if !older.is_empty() {
                    h3.bar { "Older matches that were not delivered" }
                    ul.rows { @for event in &older { (row(event, None)) } }
                }
            }))
        }
        nav.actions aria-label="Pages of the list" {
            @if after.is_some() { a.button href=(url(page_link(None))) { "First page" } }
            @if let Some(next) = found.next { a.button rel="next" href=(url(page_link(Some(&next.to_string())))) { "Older messages" } }
        }
    };
    Ok(Page::new(title, body).live())
}

/// Whether the filter can match a message in a state that the action applies to.
fn can_apply(action: Action, filter: &Filter) -> bool {
    action.states().iter().any(|state| filter.search.takes(*state))
}

/// Shows the links to the pages that act on all matches.
fn actions_on_all(terms: &Terms, filter: &Filter) -> Html {
    html! {
        div.actions role="group" aria-label="Actions on all matches" {
            @if can_apply(Action::Redrive, filter) { a.button href=(url(link_with("/try", terms, &[]))) { "Try a plugin…" } }
            @if filter.search.states == [MessageState::Delivered] {
                // The link drops the state filter, unless the list is filtered by endpoint. Without
                // the state, that endpoint would also get the messages that it missed.
                @let states = if terms.values("endpoint").is_empty() { vec![] } else { terms.values("state") };
                a.button href=(url(link_with("/confirm/replay", &terms.with("state", &states), &[]))) { "Replay all…" }
            }
            @for (action, word) in ACTIONS.into_iter().filter(|(action, _)| can_apply(*action, filter)) {
                a.button href=(url(link_with(&format!("/confirm/{}", action.as_str()), terms, &[]))) {
                    // "Retry now" becomes "Retry all…".
                    (word.trim_end_matches(" now")) " all…"
                }
            }
        }
    }
}

/// Shows the buttons for the rows that the operator selects.
fn actions_on_selected(filter: &Filter) -> Html {
    html! {
        div.bar role="group" aria-label="Actions on the selected messages" {
            (select_all())
            span.hint { "Selected:" }
            @if can_apply(Action::Redrive, filter) { button formaction=(url("/do/messages/redrive")) { "Redrive" } }
            @if can_apply(Action::RetryNow, filter) { button formaction=(url("/do/messages/retry-now")) { "Retry now" } }
            @if filter.search.takes(MessageState::Delivered) { button formaction=(url("/confirm/replay")) { "Replay…" } }
            // By its ID, a message can even be discarded while it is in flight.
            @if filter.search.states != [MessageState::Delivered] { button.harsh formaction=(url("/confirm/discard")) { "Discard…" } }
        }
    }
}

/// Shows the number of results. If this page has all of them, that is the number of rows. Otherwise
/// it is the number of matching messages, in which several copies may belong to one event's row.
pub fn heading<'a>(
    count: Count,
    events: impl ExactSizeIterator<Item = &'a Event>,
    after: Option<MessageId>,
    next: Option<MessageId>,
) -> Html {
    let rows = events.len();
    let has_recipients = events.into_iter().any(|event| event.recipients.is_some());
    let noun = if after.is_some() { "older message" } else { "message" };
    let has_all_results = next.is_none() || rows as u64 == count.count;
    html! {
        @if has_all_results { h2 { (counted(rows as u64, noun)) } } @else {
            h2 { (sentence(&count.with(noun))) }
            @if has_recipients { span.hint { "including a copy for each recipient of an event" } }
        }
    }
}

/// Shows the search form. It has a field for each value of each filter, so that none is lost or
/// hidden when the form is sent again.
pub fn filter_form<'a>(
    terms: &Terms,
    typed: &Input,
    topics: impl Iterator<Item = &'a String>,
) -> Html {
    // A filter without a value gets one empty field.
    let values = |name: &str| {
        let given = terms.values(name);
        if given.is_empty() { vec![""] } else { given }
    };
    let input = |name: &str, example: &str| {
        html! {
            @for value in values(name) {
                label.wide[matches!(name, "text" | "cause")] {
                    (sentence(name)) input name=(name) value=(value) placeholder=(example) list=[(name == "topic").then_some("known")] aria-invalid=[typed.invalid(name)];
                    (typed.error(name))
                }
            }
        }
    };
    let select = |name: &str, words: Vec<&str>| {
        html! {
            @for value in values(name) {
                label { (sentence(&name.replace('_', " "))) select name=(name) {
                    option value="" { "any" }
                    @for word in &words { option selected[*word == value] { (word) } }
                    @if !value.is_empty() && !words.contains(&value) { option selected { (value) } }
                } (typed.error(name)) }
            }
        }
    };
    let more_filters = [
        ("key", ""),
        ("plugin", ""),
        ("tenant", ""),
        ("endpoint", "its ID"),
        ("id", "first or last 8 digits"),
        ("header", "tenant=acme"),
        ("since", "2h or 02:14"),
        ("until", "2026-11-30"),
    ];
    let uses_more_filters =
        terms.pairs().any(|(name, _)| !["text", "state", "topic", "cause"].contains(&name));
    html! {
        form.filter.panel action=(relative("/messages")) aria-label="Filter" {
            (filter_fields())
            (input("text", "any text, or payload.order=7"))
            (select("state", MessageState::ALL.map(MessageState::as_str).into()))
            (input("topic", ""))
            @if !terms.values("cause").is_empty() { (input("cause", "")) }
            button.primary { "Search" }
            details open[uses_more_filters] {
                summary { "More filters" }
                div.filter {
                    @for (name, example) in more_filters { (input(name, example)) }
                    (select("reason", Reason::ALL.iter().map(|reason| reason.as_str()).collect()))
                    (select("failed", vec!["true"]))
                    (select("in_doubt", vec!["true"]))
                    (select("scheduled", vec!["true"]))
                    (select("captured", vec!["true"]))
                }
            }
            (typed.form_error())
            datalist #known { @for topic in topics.take(200) { option value=(topic) {} } }
        }
    }
}

/// In a list of several outboxes, a row names its `outbox` and can't be selected.
pub fn row(event: &Event, outbox: Option<&str>) -> Html {
    let Event { summary: message, event_type, recipients, copy, captured, payload_start } = event;
    html! {
        li {
            @if outbox.is_none() { input type="checkbox" name="id" value=(message.id) autocomplete="off" aria-label={ "Select " (short_id(&message.id)) }; }
            div {
                @if let Some(name) = outbox { span.tag { (text(name, 200)) } " " }
                a.title href=(url(link(&format!("/messages/{}", message.id), &[("outbox", outbox)]))) { (related::name(event.topic(), copy.as_ref(), &message.id)) }
                @if let Some(name) = event_type { " " span.tag title="Event type" { (text(name, 200)) } }
                " " (recipients.as_ref().map_or_else(|| state_tag(&message.state), related::progress)) " "
                @if *captured { span.tag title="Recorded, and not sent" { "captured" } " " }
                span.hint {
                    @if let Some(key) = event.key() { "key " (text(key, 100)) @if recipients.is_none() { " · " } }
                    @if recipients.is_none() { (fate(message)) }
                }
                p.clip { code.hint { (text(payload_start, 200)) } }
                (last_error(event.explained_by()))
            }
            div.side { (timestamp(message.delivered_at_ms.or(message.dead_at_ms).unwrap_or(message.created_at_ms))) }
        }
    }
}
