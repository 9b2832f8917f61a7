//! The page that confirms an action on all matches of a search.
//!
//! Its form includes the IDs that it counted, in the field `selection`. Messages that start to
//! match after the page was shown are therefore not changed.

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use maud::{Markup, html};
use outboxd_base::times::{clock, span};
use outboxd_core::State as MessageState;

use super::context::{csrf_field, url};
use super::forms::FILTER_PREFIX;
use super::frame::{Page, PageResult};
use super::layout::{hidden, link_with, text};
use crate::Admin;
use crate::actions::{ActionRequest, FilterValue, PreparedAction};
use crate::operations::act::{Action, RATE_DEFAULT, spacing};
use crate::operations::filter::Terms;
use crate::operations::format::{describe_in_doubt_skipped, sentence};
use crate::operations::selected::Caveats;
use crate::query::Fields;

/// The rates that an operator can choose for a redrive or a replay.
pub const RATES: [&str; 5] = ["10/m", "1/s", "10/s", RATE_DEFAULT, "1000/s"];

pub async fn show(
    State(admin): State<Admin>,
    action: Result<Path<Action>, PathRejection>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Path(action) = action?;
    let Query(fields) = fields?;
    fields.reject_unknown(&[&Terms::NAMES, &["include_expired"]])?;
    let terms = fields.terms();
    let include_expired = fields.get("include_expired") == Some("true");
    let filters = terms
        .pairs()
        .map(|(name, value)| (name.to_owned(), FilterValue::One(value.into())))
        .collect();
    // `all` only permits a request without filters. Any filters still apply.
    let request = ActionRequest {
        all: true,
        filters,
        include_expired,
        include_recipients: true,
        ..ActionRequest::default()
    };
    let PreparedAction { plan, selected, in_doubt_skipped, .. } =
        request.prepare(&admin, action).await?;
    // The parsed filters, narrowed to the states that the action applies to.
    let search = plan.filter().map(|filter| filter.search.clone()).unwrap_or_default();
    let question = sentence(&plan.describe(&selected));
    let count = selected.ids.len() as u64;
    let consequence = match action {
        Action::Redrive => {
            "Each starts again with all its attempts. You can stop those that are still waiting."
        }
        Action::StopRedrive => {
            "They become dead letters again. A message at the head of its key continues."
        }
        Action::RetryNow => "They become due now, without waiting for their next attempt.",
        Action::Discard => {
            "They are not delivered unless you redrive them. Keys that wait for them continue."
        }
    };
    // The search that is shown after the action. It drops the filters that a message stops matching
    // once it is delivered, so that the operator sees the deliveries.
    let mut result_terms = terms.clone();
    for name in ["state", "cause", "reason", "failed", "in_doubt", "scheduled"] {
        result_terms = result_terms.with(name, &[]);
    }
    let spares_dead_letters = action == Action::Discard && !search.takes(MessageState::Dead);
    let body = html! {
        form.panel.pad.question method="post" action=(url(format!("/do/messages/{}", action.as_str()))) {
            (csrf_field())
            h1 { @if count == 0 { "No messages match" } @else { (question) "?" } }
            dl.facts {
                @if let Some(name) = &admin.relay.environment { dt { "environment" } dd { (text(name, 100)) } }
                @if terms.values("topic").is_empty() { dt { "topic" } dd { "every topic" } }
                dt { "state" } dd { (Vec::from_iter(search.states.iter().map(|state| state.as_str())).join(", ")) }
                @for (name, value) in terms.pairs().filter(|(name, _)| *name != "state") {
                    dt { (name) } dd {
                        (text(value, 300))
                        @if name == "since" { " (" (clock(search.time_ms.start)) " UTC)" }
                        @if name == "until" { " (" (clock(search.time_ms.end)) " UTC)" }
                    }
                }
            }
            (caveats(&selected.caveats, &terms))
            (in_doubt_caveat(in_doubt_skipped, "/confirm/redrive", &terms, &[]))
            @if spares_dead_letters {
                p.hint {
                    "Dead letters are not included. "
                    a href=(url(link_with("/confirm/discard", &terms.with("state", &["dead"]), &[]))) { "Discard dead letters instead…" }
                }
            }
            @if count > 0 {
                p { (consequence) @if selected.more { " More messages match; repeat the action for them." } }
                @for (name, value) in terms.pairs() { (hidden(&format!("{FILTER_PREFIX}{name}"), value)) }
                @if include_expired { (hidden("include_expired", "true")) }
                (hidden("all", "true"))
                (hidden("selection", &selected.token()))
                (hidden("back", &link_with("/messages", &result_terms, &[])))
                @if action == Action::Redrive {
                    label { "Rate " select name="rate" {
                        @for rate in RATES {
                            @let duration_ms = spacing(rate).unwrap_or_default().as_millis() as u64 * count;
                            option value=(rate) selected[rate == RATE_DEFAULT] { (rate) ", takes " (span(duration_ms)) }
                        }
                    } }
                }
            }
            div.actions {
                @if count > 0 { button.primary.harsh[action == Action::Discard] { (question) } }
                a.button href=(url(link_with("/messages", &terms, &[]))) { "Back to the messages" }
            }
        }
    };
    Ok(Page::new("Confirm", body))
}

/// Says how many messages in doubt are skipped, and links to the same confirmation for only those.
pub fn in_doubt_caveat(
    skipped: u64,
    path: &str,
    terms: &Terms,
    options: &[(&str, Option<&str>)],
) -> Markup {
    html! {
        @if let Some(caveat) = describe_in_doubt_skipped(skipped) {
            p.caveat {
                (sentence(&caveat)) ". "
                a href=(url(link_with(path, &terms.with("in_doubt", &["true"]), options))) { "Send only the messages in doubt…" }
            }
        }
    }
}

/// Warns about expired and scheduled messages, with links that include or exclude them.
fn caveats(caveats: &Caveats, terms: &Terms) -> Markup {
    html! {
        @if let Some(caveat) = caveats.describe_expired() { p.caveat { (caveat) "." } }
        @if let Some(caveat) = caveats.describe_expired_skipped() {
            p.caveat {
                (sentence(&caveat)) ". "
                a href=(url(link_with("/confirm/redrive", terms, &[("include_expired", Some("true"))]))) { "Include expired messages…" }
            }
        }
        @if let Some(caveat) = caveats.describe_scheduled() {
            p.caveat {
                (caveat) ". "
                a href=(url(link_with("/confirm/retry-now", &terms.with("failed", &["true"]), &[]))) { "Retry only failed messages…" }
            }
        }
    }
}
