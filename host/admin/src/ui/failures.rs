//! The page of failures, grouped by cause, such as `503 from hooks.example.com`.
//!
//! An [`Activity`] divides the chosen period into time slots, and a [`Group`]'s `curve` has its
//! failed attempts in each of them. `text(…, N)` shows untrusted text, truncated to N bytes.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Html, html};
use outboxd_base::times::{minute, now_ms, parse_moment};
use outboxd_core::CopyTopic;

use super::chart::{source_note, sparkline};
use super::context::url;
use super::frame::{Page, PageResult};
use super::layout::{link_with, period_switch, text};
use super::notice;
use crate::Admin;
use crate::error::RequestError;
use crate::operations::activity::Activity;
use crate::operations::causes::{Causes, Group};
use crate::operations::filter::Terms;
use crate::operations::format::{cause_title, counted, is_disabled_endpoint, number};
use crate::query::Fields;
use crate::topics::causes;

/// Most groups on the page.
const GROUPS_MAX: usize = 100;

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Query(fields) = fields?;
    fields.reject_unknown(&[&["topic", "plugin", "cause", "period", "at"], notice::PARAMETERS])?;
    let period = fields.period()?;
    let at = selected_time(&fields)?;
    let (Causes { mut groups, more }, activity) =
        causes(&admin, period, &fields.filter(&admin.handlers.routing())?).await?;
    retain_failed_at(&mut groups, &activity, at);
    // The filter on causes is removed, because each row's links add its own cause.
    let terms = fields.terms().with("cause", &[]);
    let topics_and_plugins = Vec::from_iter(terms.pairs().map(|(_, value)| value));
    let body = html! {
        div.head {
            h1 {
                "Failures"
                @if !topics_and_plugins.is_empty() { " of " (text(&topics_and_plugins.join(", "), 300)) }
                @if let Some(at) = at { " at " (minute(at)) " UTC" }
            }
            (period_switch(period, |period| link_with("/failures", &fields.terms(), &[("period", Some(period))])))
        }
        p.hint {
            (source_note(&activity)) " Dead and waiting messages are counted regardless of age. "
            @if at.is_some() || !fields.terms().is_empty() { a href=(url("/failures")) { "Show all failures" } }
        }
        @if more { p.caveat { "Only the newest undelivered messages were grouped, so these counts are too low. A redrive counts its messages again." } }
        @if groups.is_empty() { p.panel.empty { "Nothing has failed." } } @else {
            ul.rows.panel { @for group in groups.iter().take(GROUPS_MAX) { (row(group, &terms)) } }
        }
        @if groups.len() > GROUPS_MAX { p { (groups.len() - GROUPS_MAX) " rarer causes follow. " code { "outboxd failures" } " lists all." } }
    };
    Ok(Page::new("Failures", body).live())
}

/// Parses the parameter `at`, which a click on a bar of the chart sets.
pub fn selected_time(fields: &Fields) -> Result<Option<i64>, RequestError> {
    let parse = |at| {
        parse_moment(at, now_ms())
            .ok_or(RequestError::BadRequest(format!("at {at:?} is not a time")))
    };
    fields.get("at").map(parse).transpose()
}

/// If `at` is set, keeps only the groups that had failed attempts in its time slot.
pub fn retain_failed_at(groups: &mut Vec<Group>, activity: &Activity, at: Option<i64>) {
    let Some(at) = at else { return };
    let offset_ms = at.saturating_sub(activity.since_ms);
    // A time before the first slot gets an index that no curve has, so no group is kept.
    let slot = usize::try_from(offset_ms.div_euclid(activity.slot_ms)).unwrap_or(usize::MAX);
    groups
        .retain(|group| group.curve.get(slot).is_some_and(|failed_attempts| *failed_attempts > 0));
}

fn topic_title(topic: &str) -> String {
    match CopyTopic::parse(topic) {
        Some(CopyTopic::Endpoints { plugin }) => format!("customer endpoints of {plugin}"),
        _ => topic.into(),
    }
}

/// Shows the failures with one cause, and the actions for them.
fn row(group: &Group, terms: &Terms) -> Html {
    let terms = terms.with("cause", &[&group.cause]);
    // Links to a page for this cause's messages, optionally only for those in `state`.
    let link_in_state =
        |path: &str, state: Option<&str>| link_with(path, &terms, &[("state", state)]);
    html! {
        li.group {
            div {
                h2 { a.title href=(url(link_in_state("/messages", None))) { (text(&cause_title(&group.cause), 500)) } }
                p.hint {
                    (group.how_often().unwrap_or("No attempts in this period".into()))
                    @if !group.topics.is_empty() { " · " (text(&Vec::from_iter(group.topics.iter().map(|topic| topic_title(topic))).join(", "), 300)) }
                }
                @if let Some(id) = &group.example {
                    p.clip { a href=(url(format!("/messages/{id}"))) { "Newest message" } ": " code { (text(group.error.as_deref().unwrap_or_default(), 300)) } }
                } @else {
                    p.hint { "No messages have this cause any more: they were delivered, discarded, or failed for another reason." }
                }
                div.actions {
                    @if group.dead > 0 {
                        // A redrive to a disabled endpoint would only fail again.
                        @if is_disabled_endpoint(&group.cause) {
                            a.button.primary href=(url("/endpoints?state=disabled")) { "Enable…" }
                        } @else {
                            a.button.primary href=(url(link_in_state("/confirm/redrive", None))) { "Redrive…" }
                            a.button href=(url(link_in_state("/try", Some("dead")))) { "Try a plugin…" }
                        }
                        a.button href=(url(link_in_state("/confirm/discard", Some("dead")))) { "Discard…" }
                    }
                    @if group.waiting > 0 { a.button href=(url(link_in_state("/confirm/retry-now", None))) { "Retry now…" } }
                }
            }
            div.side {
                (sparkline(&group.curve, "bad"))
                @if group.dead > 0 { a.tag.bad href=(url(link_in_state("/messages", Some("dead")))) { (counted(group.dead, "dead letter")) } " " }
                @if group.waiting > 0 {
                    a.tag.warn href=(url(link_in_state("/messages", Some("pending,processing,held")))) { (number(group.waiting)) " waiting" }
                }
            }
        }
    }
}
