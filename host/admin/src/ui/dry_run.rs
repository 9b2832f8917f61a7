//! The page for a dry run, which tries a plugin on dead letters. Nothing is sent or changed.
//!
//! The plugin's requests get simulated responses. The operator chooses between the recorded ones, a
//! custom one, and one that a delivered message of the same topic received.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, Request, State};
use maud::{Html, html};
use tokio::time::Instant;

use super::context::{post_form_with_id, url};
use super::frame::{Page, PageResult};
use super::layout::{hidden, link_with, text};
use crate::Admin;
use crate::error::RequestError;
use crate::form::{self, Input, Mistake};
use crate::operations::dry_run::{DryRun, ResponseSource, choose, summary, try_with_record};
use crate::operations::filter::Terms;
use crate::operations::format::short_id;
use crate::operations::responses::{Body, Sample, Simulated};
use crate::query::Fields;

/// Most messages of one dry run.
const MESSAGES_MAX: usize = 50;
/// No further message is tried after this time.
const TIME_MAX: Duration = Duration::from_secs(10);

const MODE_RECORDED: &str = "";
const MODE_CUSTOM: &str = "all";
const MODE_DELIVERED: &str = "delivered";
/// The values and labels of the form's field `accepts`, which chooses the simulated responses.
const RESPONSE_MODES: [(&str, &str); 3] = [
    (MODE_RECORDED, "as recorded; 200 for new requests"),
    (MODE_CUSTOM, "200 or the custom response, for every request"),
    (MODE_DELIVERED, "as for a delivered message of the topic"),
];
const STATUS_FIELD: &str = "response_status";
const HEADERS_FIELD: &str = "response_headers";
const BODY_FIELD: &str = "response_body";
const CUSTOM_RESPONSE_FIELDS: [&str; 3] = [STATUS_FIELD, HEADERS_FIELD, BODY_FIELD];

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Query(fields) = fields?;
    fields.reject_unknown(&[&Terms::NAMES, &["file", "accepts"], &CUSTOM_RESPONSE_FIELDS])?;
    Ok(render_page(&admin, &fields, &Input::of(&fields), html! {}).await)
}

pub async fn run(State(admin): State<Admin>, request: Request) -> PageResult {
    let fields = form::read(request).await?;
    let (input, results) = match try_plugin(&admin, &fields).await {
        Ok(results) => (Input::of(&fields), results),
        Err(mistake) => (Input::rejected(&fields, mistake)?, html! {}),
    };
    Ok(render_page(&admin, &fields, &input, results).await)
}

/// Runs the dry run, and renders its results.
async fn try_plugin(admin: &Admin, fields: &Fields) -> Result<Html, Mistake> {
    let filter = fields.filter(&admin.handlers.routing())?;
    let file = fields.get("file").unwrap_or_default();
    let mut responses = parse_responses(fields)?;
    // The file is loaded into a separate sandbox, whose lock allows one dry run at a time.
    let loaded = admin.candidates.load(file).await;
    let (_sandbox_lock, plugin) =
        loaded.map_err(|why| Mistake::invalid("file")(format!("cannot try {file:?}: {why}")))?;
    // Select the dead letters to try. The extra ID only shows whether more messages match.
    let ids = choose(&*admin.store, &plugin, filter, MESSAGES_MAX + 1).await?;
    let started = Instant::now();
    let mut runs = Vec::new();
    for id in ids.iter().take(MESSAGES_MAX) {
        if started.elapsed() >= TIME_MAX {
            break;
        }
        // A run has the outcome in `tried`, and a record of what the plugin would have sent.
        runs.push(try_with_record(&*admin.store, &plugin, *id, &mut responses).await?);
    }
    let outcomes = Vec::from_iter(runs.iter().map(|run| run.tried.clone()));
    let is_deployed =
        (admin.plugins)().iter().any(|deployed| deployed.digest.as_ref() == Some(&plugin.digest));
    // Offer a redrive only for the topics that were tried.
    let topics: BTreeSet<&str> = outcomes.iter().map(|outcome| outcome.topic.as_str()).collect();
    let redrive_terms = fields.terms().with("state", &[]).with("topic", &Vec::from_iter(topics));
    // If the plugin may have needed a response body, look for a real response to offer.
    let sample_offer = match outcomes.iter().find(|outcome| outcome.may_need_a_body) {
        Some(outcome) => {
            let sample = Sample::of_topic(&*admin.store, &outcome.topic).await?;
            sample_response_offer(sample.ok())
        }
        None => html! {},
    };
    Ok(html! {
        @if outcomes.is_empty() { p.panel.empty { "No message of this plugin's topics matches." } } @else {
            div.head {
                h2 { (summary(&outcomes)) }
                a.button href=(url(link_with("/confirm/redrive", &redrive_terms, &[]))) { "Redrive…" }
            }
            @if !is_deployed { p.caveat { "This version is not deployed yet. Move it into the plugins folder of each relay before you redrive." } }
            (sample_offer)
            @if outcomes.len() < ids.len() { p.caveat { "More messages match. " code { "outboxd plugin try" } " tries any number." } }
            ul.rows.panel { @for run in &runs { (row(run)) } }
        }
    })
}

/// Returns the value of [`RESPONSE_MODES`] that applies. The button in [`sample_response_offer`]
/// sends the field `offered`, which overrides `accepts`. The custom mode replaces the recorded mode
/// if any custom field is filled in, and the delivered mode only if the body is.
fn response_mode(fields: &Fields) -> &str {
    let chosen_mode = fields.get("offered").or(fields.get("accepts"));
    let has_custom_body = fields.get(BODY_FIELD).is_some();
    match chosen_mode {
        Some(MODE_DELIVERED) if !has_custom_body => MODE_DELIVERED,
        // An empty field counts as absent, so this is how `MODE_RECORDED` arrives.
        None if !has_custom_response(fields) => MODE_RECORDED,
        _ => MODE_CUSTOM,
    }
}

fn has_custom_response(fields: &Fields) -> bool {
    CUSTOM_RESPONSE_FIELDS.iter().any(|name| fields.get(name).is_some())
}

fn parse_responses(fields: &Fields) -> Result<ResponseSource, Mistake> {
    let body = match (response_mode(fields), fields.get(BODY_FIELD)) {
        (MODE_RECORDED, _) => return Ok(ResponseSource::Recorded),
        (MODE_DELIVERED, _) => Body::OfDelivered,
        // Browsers send each line break of a text area as CRLF.
        (_, Some(body)) => Body::Given(vec![body.replace("\r\n", "\n")]),
        (_, None) => Body::Empty,
    };
    let status = fields
        .get(STATUS_FIELD)
        .map(|text| text.parse().map_err(|_| format!("{text:?} is not an HTTP status")));
    let lines = fields
        .get(HEADERS_FIELD)
        .unwrap_or_default()
        .lines()
        .filter(|line| !line.trim().is_empty());
    let headers = lines.map(|line| match line.split_once(':') {
        Some((name, value)) => Ok((name.trim().to_owned(), value.trim().to_owned())),
        None => Err(format!(
            "the response header {line:?} has no colon; write one \"Name: value\" per line"
        )),
    });
    let status = status.transpose().map_err(Mistake::invalid(STATUS_FIELD))?;
    let headers =
        headers.collect::<Result<Vec<_>, _>>().map_err(Mistake::invalid(HEADERS_FIELD))?;
    let simulated = Simulated::new(status, &headers, body).map_err(RequestError::BadRequest)?;
    Ok(ResponseSource::Assumed(simulated))
}

/// Says that the plugin may need a response body, and offers to try again with that of a delivered
/// message, if there is one.
fn sample_response_offer(sample: Option<Sample>) -> Html {
    html! {
        div.caveat {
            p { "The body of the simulated response was missing or truncated. If the plugin reads its response, enter one under “Custom response”." }
            @if let Some(Sample { id, status, body, .. }) = sample {
                p { a href=(url(format!("/messages/{id}"))) { "A delivered message" } " got " code { (status) " " (text(&body, 300)) } }
                p { button form="dry-run" name="offered" value="delivered" { "Try with that response" } }
            }
        }
    }
}

async fn render_page(admin: &Admin, fields: &Fields, input: &Input, results: Html) -> Page {
    let files = admin.candidates.files().await;
    let terms = fields.terms();
    let body = html! {
        h1 { "Try a plugin" }
        p { "Messages: " @if terms.is_empty() { "the dead letters of the plugin's topics" } @else { (text(&terms.to_string(), 1000)) } }
        p.hint {
            "This is a dry run: nothing is sent or changed. Put the fixed plugin into " code { "candidates/" }
            " inside this relay's plugins folder, where it does not receive messages."
        }
        (post_form_with_id(Some("dry-run"), "/try", "filter panel", html! {
            @for (name, value) in terms.pairs() { (hidden(name, value)) }
            label.wide { "Plugin" select name="file" required {
                @for file in &files { option value=(file) selected[fields.get("file") == Some(file)] { (file) } }
            } (input.error("file")) }
            label.wide { "Responses" select name="accepts" {
                @for (value, name) in RESPONSE_MODES { option value=(value) selected[value == response_mode(fields)] { (name) } }
            } }
            button.primary { "Try" }
            details open[has_custom_response(fields)] {
                summary { "Custom response" }
                div.filter {
                    label { "Status" input name=(STATUS_FIELD) type="number" min="200" max="599" placeholder="200" value=[fields.get(STATUS_FIELD)]; (input.error(STATUS_FIELD)) }
                    label.wide { "Headers" textarea name=(HEADERS_FIELD) rows="4" placeholder="Location: /charges/ch_1" { (fields.get(HEADERS_FIELD).unwrap_or_default()) } (input.error(HEADERS_FIELD)) }
                    label.wide { "Body" textarea name=(BODY_FIELD) rows="4" placeholder=r#"{"id": "ch_1"}"# { (fields.get(BODY_FIELD).unwrap_or_default()) } }
                }
            }
            (input.form_error())
        }))
        (results)
    };
    Page::new("Try a plugin", body).with_status_of(input)
}

fn row(run: &DryRun) -> Html {
    let outcome = &run.tried;
    let result_text = outcome.told();
    html! {
        li { div {
            a.title href=(url(format!("/messages/{}", outcome.id))) { (text(&outcome.topic, 200)) " " code { (short_id(&outcome.id)) } } " "
            span.tag.good[outcome.is_delivered()].bad[!outcome.is_delivered()] { (result_text) }
            dl.facts { @for (name, value) in run.details() { dt { (name) } dd { code.lines { (text(&value, 16 << 10)) } } } }
        } }
    }
}
