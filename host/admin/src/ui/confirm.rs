//! The page that confirms an action on all matches of a search, or on the ticked messages.
//!
//! Its form includes the IDs that it counted, in the field `selection`. Messages that start to
//! match after the page was shown are therefore not changed.

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, Request, State};
use axum::response::Redirect;
use maud::{Html, html};
use outboxd_base::times::{clock, span};
use outboxd_core::{MessageId, State as MessageState};
use outboxd_store::{Extent, Listed};

use super::context::{post_form, url};
use super::forms::FILTER_PREFIX;
use super::frame::{ErrorPage, Page, PageResult};
use super::layout::{hidden, link, link_with, state_tag, text};
use super::shown;
use crate::actions::{ActionRequest, FilterValue, PreparedAction};
use crate::error::RequestError;
use crate::operations::act::{Action, RATE_DEFAULT, spacing};
use crate::operations::filter::Terms;
use crate::operations::format::{describe_in_doubt_skipped, sentence, short_id};
use crate::operations::selected::Caveats;
use crate::query::Fields;
use crate::{Admin, form};

/// The most messages that the page lists.
const LISTED_MAX: usize = 100;

/// The rates that an operator can choose for a redrive or a replay.
pub const RATES: [&str; 5] = ["10/m", "1/s", "10/s", RATE_DEFAULT, "1000/s"];

/// Leads from a list's form to the confirmation page for its ticked messages.
pub async fn ask(request: Request) -> Result<Redirect, ErrorPage> {
    let path = request.uri().path().to_owned();
    let fields = form::read(request).await?;
    Ok(redirect_to_confirm(&path, &fields.get_all("id"), &fields))
}

/// Redirects to the confirmation page at `path`, or back to the list if there are no `ids`.
pub fn redirect_to_confirm(path: &str, ids: &[String], fields: &Fields) -> Redirect {
    let back = form::back(fields);
    if ids.is_empty() {
        return Redirect::to(&link(back, &[("done", Some("nothing-ticked"))]));
    }
    Redirect::to(&shown::confirm_link(path, ids, back))
}

pub async fn show(
    State(admin): State<Admin>,
    action: Result<Path<Action>, PathRejection>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Path(action) = action?;
    let Query(fields) = fields?;
    fields.reject_unknown(&[
        &Terms::NAMES,
        &["include_expired", shown::TICKED, "submission", "back"],
    ])?;
    let shown_at = shown::time_field(&*admin.store).await?;
    let row_ids = named_messages(&admin, &fields).await?;
    let is_by_filter = row_ids.is_empty();
    let terms = fields.terms();
    let include_expired = fields.get("include_expired") == Some("true");
    let filters = terms
        .pairs()
        .map(|(name, value)| (name.to_owned(), FilterValue::One(value.into())))
        .collect();
    // `all` only permits a request without filters. Any filters still apply.
    let request = ActionRequest {
        all: is_by_filter,
        row_ids,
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
    let back = |terms: &Terms| match fields.get("back") {
        Some(_) => form::back(&fields).to_owned(),
        None => link_with("/messages", terms, &[]),
    };
    let first_ids = &selected.ids[..selected.ids.len().min(LISTED_MAX)];
    let listed =
        if is_by_filter { Vec::new() } else { admin.store.listed(first_ids, Extent::ROWS).await? };
    let dead = listed.iter().map(|message| &message.summary).filter(|it| it.state == "dead");
    let content = html! {
        h1 { @if count == 0 { "No messages match" } @else { (question) "?" } }
        dl.facts {
            @if let Some(name) = &admin.relay.environment { dt { "environment" } dd { (text(name, 100)) } }
            @if is_by_filter && terms.values("topic").is_empty() { dt { "topic" } dd { "every topic" } }
            @if is_by_filter { dt { "state" } dd { (Vec::from_iter(search.states.iter().map(|state| state.as_str())).join(", ")) } }
            @for (name, value) in terms.pairs().filter(|(name, _)| *name != "state") {
                dt { (name) } dd {
                    (text(value, 300))
                    @if name == "since" { " (" (clock(search.time_ms.start)) " UTC)" }
                    @if name == "until" { " (" (clock(search.time_ms.end)) " UTC)" }
                }
            }
        }
        @if !listed.is_empty() { ul.rows { @for message in &listed { (row(message)) } } }
        @if !is_by_filter && selected.ids.len() > LISTED_MAX { p.hint { "Only the oldest " (LISTED_MAX) " are listed." } }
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
            @if is_by_filter { (hidden("all", "true")) } @else { (hidden(shown::DEAD_FIELD, &shown::token(dead.map(|it| &it.id)))) }
            (shown_at)
            (hidden("selection", &selected.token()))
            (hidden("back", &back(&result_terms)))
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
            a.button href=(url(back(&terms))) { "Back" }
        }
    };
    let path = format!("/do/messages/{}", action.as_str());
    Ok(Page::new("Confirm", post_form(&path, "panel pad question", content)))
}

/// Returns the ticked messages, or those of the redrive in the parameter `submission`. It is empty
/// if the page is about the matches of a search.
async fn named_messages(admin: &Admin, fields: &Fields) -> Result<Vec<MessageId>, RequestError> {
    let token = match (fields.get("submission"), fields.get(shown::TICKED)) {
        (Some(id), _) => {
            let id = id.parse().unwrap_or_default();
            form::stored_outcome(&*admin.store, id).await?.and_then(|outcome| outcome.details)
        }
        (None, Some(token)) => Some(token.to_owned()),
        (None, None) => return Ok(Vec::new()),
    };
    let ids = shown::ids_in(token.as_deref())?;
    if ids.is_empty() {
        let why = "this link has expired; search for the messages again";
        return Err(RequestError::NotFound(why.into()));
    }
    Ok(ids)
}

fn row(Listed { summary, payload_start, .. }: &Listed) -> Html {
    html! {
        li { div {
            a.title href=(url(format!("/messages/{}", summary.id))) { (text(&summary.topic, 200)) " " code { (short_id(&summary.id)) } }
            " " (state_tag(&summary.state))
            @if let Some(key) = &summary.key { " " span.hint { "key " (text(key, 100)) } }
            p.clip { code.hint { (text(payload_start, 200)) } }
        } }
    }
}

/// Says how many messages in doubt are skipped, and links to the same confirmation for only those.
pub fn in_doubt_caveat(
    skipped: u64,
    path: &str,
    terms: &Terms,
    options: &[(&str, Option<&str>)],
) -> Html {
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
fn caveats(caveats: &Caveats, terms: &Terms) -> Html {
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
