//! The page that previews and confirms a replay.
//!
//! Its form includes the IDs that it counted, in the field `selection`. Messages that start to
//! match after the page was shown are therefore not sent.
//!
//! In the markup, `text(value, N)` shows untrusted text, truncated to N bytes.

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Html, html};
use outboxd_base::times::span;

use super::confirm::{RATES, in_doubt_caveat};
use super::context::{filter_fields, post_form, relative, url};
use super::frame::{ErrorPage, Page, PageResult};
use super::layout::{hidden, link, link_with, text};
use super::{filters, notice, shown};
use crate::Admin;
use crate::actions::FilterValue;
use crate::error::RequestError;
use crate::form::{self, Input, Mistake, Outcome};
use crate::operations::act::{RATE_DEFAULT, spacing};
use crate::operations::actor::Person;
use crate::operations::filter::Terms;
use crate::operations::format::sentence;
use crate::operations::replay::{describe_reach, oldest_delivery};
use crate::query::Fields;
use crate::replays::{ReplayRequest, too_large_error};

/// The fields that a replay accepts in addition to the message filters.
const OPTIONS: [&str; 7] = [
    shown::TICKED,
    "back",
    "subscriber",
    "endpoint",
    "missed",
    "include_recipients",
    "include_expired",
];

fn parse_request(fields: &Fields) -> Result<ReplayRequest, RequestError> {
    let field = |name: &str| fields.get(name).map(str::to_owned);
    // Here `endpoint` names the recipient, so remove it from the filters.
    let filters = fields.terms().with("endpoint", &[]);
    let ticked = fields.get(shown::TICKED);
    Ok(ReplayRequest {
        ids: shown::ids_in(ticked)?.iter().map(ToString::to_string).collect(),
        // A request without any filter is allowed, and selects every delivered message.
        all: ticked.is_none(),
        filters: filters
            .pairs()
            .map(|(name, value)| (name.to_owned(), FilterValue::One(value.into())))
            .collect(),
        subscriber: field("subscriber"),
        endpoint: field("endpoint"),
        missed: fields.get("missed") == Some("true"),
        include_expired: fields.get("include_expired") == Some("true"),
        include_recipients: fields.get("include_recipients") == Some("true"),
        rate: field("rate"),
        selection: field("selection"),
        ..ReplayRequest::default()
    })
}

/// Shows what the replay would send, and asks for confirmation.
pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Query(fields) = fields?;
    fields.reject_unknown(&[&Terms::NAMES, &OPTIONS])?;
    // `terms` are the search filters. `prepare` selects the messages, and changes nothing.
    let terms = fields.terms();
    let shown_at = shown::time_field(&*admin.store).await?;
    let mut input = filters::input(&fields, &admin.handlers.routing())?;
    let prepared = match parse_request(&fields)?.prepare(&admin).await {
        Ok(prepared) => prepared,
        Err(error) => {
            if !input.is_rejected() {
                let mistake = match error {
                    RequestError::NotFound(_) => Mistake::of("endpoint", error),
                    _ => error.into(),
                };
                input = Input::rejected(&fields, mistake)?;
            }
            let body = html! { h1 { "Replay" } (options_form(&admin, &fields, &input)) };
            return Ok(Page::new("Replay", body).with_status_of(&input));
        }
    };
    let count = prepared.selection.count();
    let breakdown = prepared.selection.counts();
    let retention_note = describe_reach(oldest_delivery(&*admin.store).await?);
    let question = format!("Replay {}", prepared.replay.describe(count));
    let back = match fields.get("endpoint") {
        _ if fields.get("back").is_some() => form::back(&fields).to_owned(),
        Some(id) => super::endpoint::path(id),
        None => {
            // Return to the list of messages, without the replay's state and time range.
            let list_filters = terms.with("state", &[]).with("since", &[]).with("until", &[]);
            link_with("/messages", &list_filters, &[])
        }
    };
    let can_replay = count > 0 && !prepared.is_too_large;
    let is_by_filter = terms.values("id").is_empty() && fields.get(shown::TICKED).is_none();
    let content = html! {
        h1 {
            @if prepared.is_too_large { "Too many messages" }
            @else if count == 0 { "No messages to replay" }
            @else { (text(&question, 700)) "?" }
        }
        dl.facts {
            @if let Some(name) = &admin.relay.environment { dt { "environment" } dd { (text(name, 100)) } }
            @if terms.values("topic").is_empty() && is_by_filter { dt { "topic" } dd { "every topic" } }
            @for (name, value) in terms.pairs() { dt { (name) } dd { (text(value, 300)) } }
            @if let Some(kinds) = breakdown.describe_kinds() { dt { "messages" } dd { (kinds) } }
        }
        @if prepared.is_too_large { p.caveat { (sentence(&too_large_error())) "." } }
        // Fanned-out messages are skipped until the operator chooses who should get them.
        @if let Some(note) = breakdown.describe_fanned_out() {
            // This is a suffix such as " for acme, crm".
            @let for_recipients = prepared.selection.left_out().named();
            p.caveat { (sentence(&note)) (text(&for_recipients, 2000)) ". Choose a subscriber, an endpoint or every recipient above." }
        }
        @for note in [breakdown.describe_expired(), breakdown.describe_expired_skipped()].into_iter().flatten() { p.caveat { (sentence(&note)) "." } }
        (in_doubt_caveat(prepared.selection.in_doubt_skipped(), "/confirm/replay", &terms, &[("subscriber", fields.get("subscriber"))]))
        @if breakdown.delivered > 0 { p.hint { "Handlers run again, and publish their follow-ups and write-backs again." } }
        p.hint { (sentence(&retention_note)) "." }
        @if can_replay {
            p {
                "Each keeps its ID, so a receiver that has seen it may ignore it."
                @if prepared.selection.more { " More messages match; repeat the replay for them." }
            }
            // Submit the same request again, without the parameter `_` that bypasses caches.
            @for (name, value) in fields.pairs().filter(|(name, _)| !matches!(*name, "_" | "back")) { (hidden(name, value)) }
            // The token encodes the selected IDs.
            (hidden("selection", &prepared.token()))
            (shown_at)
            (hidden("back", &back))
            label { "Rate " select name="rate" {
                @for rate in RATES {
                    @let ms_per_message = spacing(rate).unwrap_or_default().as_millis() as u64;
                    option value=(rate) selected[rate == RATE_DEFAULT] { (rate) ", takes " (span(ms_per_message * count)) }
                }
            } }
        }
        div.actions {
            @if can_replay { button.primary { "Replay" } }
            a.button href=(url(&back)) { "Back" }
        }
    };
    let body = html! { (options_form(&admin, &fields, &input)) (post_form("/do/replay", "panel pad question", content)) };
    Ok(Page::new("Replay", body))
}

/// Shows the form that changes the recipient and the time range, and then previews the replay
/// again.
fn options_form(admin: &Admin, fields: &Fields, input: &Input) -> Html {
    let plugins = admin.handlers.routing();
    let terms = fields.terms();
    let subscribers: Vec<&str> = plugins
        .iter()
        .filter(|plugin| !plugin.subscriptions.is_empty())
        .map(|plugin| plugin.plugin.as_str())
        .collect();
    let any_plugin_has_endpoints = plugins.iter().any(|plugin| plugin.tenant.is_some());
    let has_endpoints = any_plugin_has_endpoints || fields.get("endpoint").is_some();
    let choice = |label: &str, name: &str, no: &str, yes: &str| {
        html! {
            label { (label) select name=(name) {
                option value="" { (no) }
                option value="true" selected[fields.get(name) == Some("true")] { (yes) }
            } }
        }
    };
    html! {
        form.filter.panel action=(relative("/confirm/replay")) aria-label="What to replay" {
            (filter_fields())
            // Keep the filters that have no input below.
            @for (name, value) in terms.pairs().filter(|(name, _)| !["since", "until", "endpoint"].contains(name)) { (hidden(name, value)) (input.error(name)) }
            @for name in [shown::TICKED, "back"] { @if let Some(value) = fields.get(name) { (hidden(name, value)) } }
            @if !subscribers.is_empty() {
                label { "Subscriber" select name="subscriber" {
                    option value="" { "none" }
                    @for name in &subscribers { option selected[fields.get("subscriber") == Some(*name)] { (name) } }
                } }
            }
            @if has_endpoints { (input.line("Endpoint", "endpoint", "", "its ID")) }
            @if has_endpoints || !subscribers.is_empty() {
                (choice("Send", "missed", "everything", "only what it missed"))
                (choice("If none is chosen", "include_recipients", "skip fanned-out events", "send to every recipient"))
            }
            @if fields.get(shown::TICKED).is_none() {
                (input.line("Since", "since", "", "2h or 2026-11-30"))
                (input.line("Until", "until", "", ""))
            }
            (choice("Expired messages", "include_expired", "skip", "send"))
            button { "Count again" }
            (input.form_error())
        }
    }
}

/// The link that previews the replay of one message.
pub fn link_for_message(id: &str) -> String {
    link("/confirm/replay", &[("id", Some(id))])
}

/// Replays the messages that the confirmed form has selected.
pub async fn run(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(fields): Extension<Fields>,
) -> Result<Outcome, ErrorPage> {
    fields.reject_unknown(&[&Terms::NAMES, &OPTIONS, &["rate", "selection", shown::TIME_FIELD]])?;
    if fields.get("selection").is_none() {
        let why = "the form has no selection; confirm the replay on its page";
        return Err(RequestError::BadRequest(why.into()).into());
    }
    let mut prepared = parse_request(&fields)?.prepare(&admin).await?;
    let mut ids = prepared.selection.ids();
    shown::retain_unchanged(&*admin.store, &fields, &mut ids).await?;
    prepared.selection.narrow_to(&ids);
    let done = prepared.carry_out(&admin, &operator).await?;
    let skipped = prepared.previewed_count.saturating_sub(done.changed);
    Ok(notice::of("replay", done).with_count("skipped", skipped))
}
