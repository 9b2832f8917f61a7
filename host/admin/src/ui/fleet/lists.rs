//! The pages that list messages, failures, keys and the audit log across several outboxes.
//!
//! Each page queries the outboxes concurrently through an [`Across`], which merges their results
//! and remembers which outboxes were unavailable.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use axum::Extension;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query};
use axum::response::Redirect;
use maud::{Html, html};
use outboxd_base::times::span;
use outboxd_store::{KeyState, KeySummary};

use crate::fleet::SelectedOutboxes;
use crate::form::Input;
use crate::operations::across::{Across, Named};
use crate::operations::activity::Activity;
use crate::operations::causes::Group;
use crate::operations::events::Event;
use crate::operations::filter::Terms;
use crate::operations::find;
use crate::operations::format::{cause_title, counted, number, sentence};
use crate::query::{Fields, KeysQuery, parse_id};
use crate::ui::chart::sparkline;
use crate::ui::context::url;
use crate::ui::frame::{ErrorPage, Page, PageResult};
use crate::ui::layout::{link, link_with, period_switch, text, timestamp};
use crate::{Admin, topics, ui};

type QueryResult<T> = Result<Query<T>, QueryRejection>;

/// Most failures, keys or changes on a page.
const ROWS_MAX: usize = 100;
/// Most outboxes that a sentence names.
const NAMES_MAX: usize = 10;

/// Lists the outboxes that are missing from the page, each with its error.
fn unavailable_notice(across: &Across<Admin>) -> Html {
    html! {
        @if !across.unavailable.is_empty() {
            div.caveat {
                p { "Outboxes that are missing from this page: " (number(across.unavailable.len() as u64)) "." }
                @for unavailable in across.unavailable.iter().take(NAMES_MAX) { p.hint { (text(&unavailable.outbox, 200)) ": " (text(&unavailable.error, 300)) } }
            }
        }
    }
}

/// Shows the outboxes with the highest counts, each as a link to its own page at `path`.
fn outbox_links(mut counts: Vec<(&String, u64)>, path: &str, terms: &Terms) -> Html {
    counts.sort_by_key(|(_, count)| Reverse(*count));
    html! {
        @for (name, count) in counts.iter().take(NAMES_MAX) {
            a.tag href=(url(link_with(path, terms, &[("outbox", Some(name.as_str()))]))) { (text(name, 200)) ": " (number(*count)) } " "
        }
        @if counts.len() > NAMES_MAX { "and " (counts.len() - NAMES_MAX) " more" }
    }
}

pub async fn messages(
    Extension(selection): Extension<SelectedOutboxes>,
    fields: QueryResult<Fields>,
) -> PageResult {
    let Query(fields) = fields?;
    let mut across = selection.across();
    if let Some(page) = ui::messages::rejected_search(&fields, &selection.routing())? {
        return Ok(page);
    }
    let search = ui::messages::MessageSearch::parse(&fields, &selection.routing())?;
    let terms = &search.terms;
    let filter = &search.filter;
    let after = search.after;
    let limit = ui::messages::PAGE_SIZE;
    let found = across
        .search(limit, |admin: Admin| async move {
            // Search only one range of each outbox's messages, even if that doesn't fill the page.
            let time_to_fill_page = Duration::ZERO;
            find::page(find::Rows::Events, &*admin.store, filter, after, limit, time_to_fill_page)
                .await
        })
        .await?;
    let events = Event::across(&mut across, found.messages, &selection.event_types()).await?;
    // A search examines a limited number of messages, so a busy outbox can end the page early.
    // Preview some matches beyond that, or an older match in a quiet outbox would be hidden.
    let older = Event::across(&mut across, found.older, &selection.event_types()).await?;
    let known_topics: BTreeSet<String> = selection
        .opened()
        .flat_map(|(_, admin)| topics::by_name(admin))
        .map(|topic| topic.stats.topic)
        .collect();
    let page_link = |after: Option<&str>| link_with("/messages", terms, &[("after", after)]);
    let body = html! {
        h1 { (search.title) }
        (ui::messages::filter_form(terms, &Input::default(), known_topics.iter()))
        div.head { (ui::messages::heading(found.count, events.iter().map(|event| &event.item), after, found.next)) }
        @if !found.counts.is_empty() {
            p.hint {
                "To change messages, choose their outbox: "
                (outbox_links(found.counts.iter().map(|(outbox, matches)| (outbox, matches.count)).collect(), "/messages", terms))
            }
        }
        (search.discarded_link())
        (unavailable_notice(&across))
        @if let Some(searched) = found.searched {
            p.caveat { (sentence(&find::describe_search_extent(searched, after, found.next))) " in each outbox. Filter by state or time, or continue with the older messages below." }
        }
        @if events.is_empty() && older.is_empty() { p.panel.empty { "No messages match." } } @else {
            div.panel {
                ul.rows { @for message in &events { (ui::messages::row(&message.item, Some(&message.outbox))) } }
                @if !older.is_empty() {
                    h3.bar { "Some older matches" }
                    ul.rows { @for message in &older { (ui::messages::row(&message.item, Some(&message.outbox))) } }
                }
            }
        }
        nav.actions aria-label="Pages of the list" {
            @if after.is_some() { a.button href=(url(page_link(None))) { "First page" } }
            @if let Some(next) = found.next { a.button rel="next" href=(url(page_link(Some(&next.to_string())))) { "Older messages" } }
        }
    };
    Ok(Page::new(search.title, body))
}

/// Redirects to the message's page in the outbox that contains it.
pub async fn message(
    Extension(selection): Extension<SelectedOutboxes>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Redirect, ErrorPage> {
    let id = parse_id(&id?.0)?;
    let outbox = selection.outbox_of(id).await?;
    Ok(Redirect::to(&link(&format!("/messages/{id}"), &[("outbox", Some(&outbox.name))])))
}

pub async fn failures(
    Extension(selection): Extension<SelectedOutboxes>,
    fields: QueryResult<Fields>,
) -> PageResult {
    let Query(fields) = fields?;
    let mut across = selection.across();
    fields.reject_unknown(&[&["topic", "plugin", "cause", "period", "at"]])?;
    let period = fields.period()?;
    let filter = &fields.filter(&selection.routing())?;
    let at = ui::failures::selected_time(&fields)?;
    let mut found = across
        .causes(|admin: Admin| async move {
            topics::causes(&admin, period, filter).await.map(|(causes, _)| causes)
        })
        .await?;
    // `at` selects one interval of the period's chart, and only causes with failures in it are
    // kept. That needs only the intervals' times, so an empty chart (`Activity`) is enough.
    ui::failures::retain_failed_at(&mut found.groups, &Activity::empty(period), at);
    let terms = fields.terms();
    let body = html! {
        div.head { h1 { "Failures" } (period_switch(period, |period| link_with("/failures", &terms, &[("period", Some(period))]))) }
        p.hint {
            "Choose an outbox to redrive or discard its messages. "
            @if at.is_some() || !terms.is_empty() { a href=(url("/failures")) { "Show all failures" } }
        }
        (unavailable_notice(&across))
        @if found.more { p.caveat { "Only the newest undelivered messages were grouped, so these counts are too low." } }
        @if found.groups.is_empty() { p.panel.empty { "Nothing has failed." } } @else {
            ul.rows.panel { @for group in found.groups.iter().take(ROWS_MAX) { (failure_row(group, &terms)) } }
        }
        @if found.groups.len() > ROWS_MAX { p { (found.groups.len() - ROWS_MAX) " rarer causes follow. " code { "outboxd failures" } " lists all." } }
    };
    Ok(Page::new("Failures", body))
}

/// Shows the failures with one cause, and links to the outboxes that have them.
fn failure_row(group: &Group, terms: &Terms) -> Html {
    let terms = terms.with("cause", &[&group.cause]);
    html! {
        li.group {
            div {
                h2 { a.title href=(url(link_with("/messages", &terms, &[]))) { (text(&cause_title(&group.cause), 500)) } }
                p.hint { (group.how_often().unwrap_or("No attempts in this period".into())) }
                p { (outbox_links(group.outboxes.iter().map(|(name, count)| (name, *count)).collect(), "/failures", &terms)) }
            }
            div.side {
                (sparkline(&group.curve, "bad"))
                @if group.dead > 0 { span.tag.bad { (counted(group.dead, "dead letter")) } " " }
                @if group.waiting > 0 { span.tag.warn { (number(group.waiting)) " waiting" } }
            }
        }
    }
}

pub async fn keys(
    Extension(selection): Extension<SelectedOutboxes>,
    fields: QueryResult<Fields>,
    query: QueryResult<KeysQuery>,
) -> PageResult {
    fields?.reject_unknown(&[&["topic", "state"]])?;
    let Query(query) = query?;
    let mut across = selection.across();
    let filter = query.filter()?;
    let keys = across.keys(&filter, ROWS_MAX as u32 + 1).await?;
    let body = html! {
        h1 { "Keys" }
        p.hint { "Keys with waiting messages, longest wait first. Choose an outbox to resume or unblock its keys." }
        (ui::keys::filter_form(&query))
        (unavailable_notice(&across))
        @if keys.is_empty() { p.panel.empty { "No keys match." } } @else {
            ul.rows.panel { @for key in keys.iter().take(ROWS_MAX) { (key_row(key)) } }
        }
        @if keys.len() > ROWS_MAX { p { "More keys match. " code { "outboxd keys --limit N" } " lists more." } }
    };
    Ok(Page::new("Keys", body))
}

fn key_row(Named { outbox, item: key }: &Named<KeySummary>) -> Html {
    html! {
        li { div {
            a.tag href=(url(link("/keys", &[("outbox", Some(outbox)), ("topic", Some(&key.topic)), ("state", Some(&key.state))]))) { (text(outbox, 200)) }
            " " b { (text(&key.key, 200)) } " " span.tag.bad[key.state == KeyState::Blocked.as_str()] { (key.state) } " "
            span.hint {
                (text(&key.topic, 200)) ", since " (timestamp(key.since_ms))
                @if let Some(due_in_ms) = key.due_in_ms { ", due in " (span(due_in_ms)) }
            }
            @if let Some(error) = &key.error { div.error { (text(error, 300)) } }
        } }
    }
}

pub async fn changes(Extension(selection): Extension<SelectedOutboxes>) -> PageResult {
    let mut across = selection.across();
    let changes = across.changes(ROWS_MAX as u32 + 1).await?;
    let body = html! {
        h1 { "Audit log" }
        (unavailable_notice(&across))
        @if changes.is_empty() { p.panel.empty { "No changes yet." } } @else {
            ol.rows.panel { @for change in changes.iter().take(ROWS_MAX) { (ui::audit_log::row(&change.item, Some(&change.outbox))) } }
        }
        @if changes.len() > ROWS_MAX { p { "There are older changes. " code { "outboxd changes --limit N" } " lists them." } }
    };
    Ok(Page::new("Audit log", body))
}
