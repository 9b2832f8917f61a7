//! The overview of several outboxes. It only uses what the relay has in memory, so a database that
//! hangs doesn't slow it down.

use std::cmp::Reverse;

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Html, html};
use outboxd_base::times::span;
use outboxd_store::Period;

use crate::error::RequestError;
use crate::fleet::{FleetAdmin, OutboxStatus, SelectedOutboxes};
use crate::operations::activity::Activity;
use crate::operations::format::number;
use crate::problems::{LATE_MS, RelayProblem};
use crate::query::Fields;
use crate::ui::context::{filter_fields, relative, url};
use crate::ui::frame::{Page, PageResult};
use crate::ui::layout::{link, period_switch, text};
use crate::ui::{brokers, chart, plugins, status};

/// Most outboxes on one page.
const PAGE_SIZE: usize = 50;

pub async fn show(
    State(fleet): State<FleetAdmin>,
    Extension(selection): Extension<SelectedOutboxes>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Query(fields) = fields?;
    let period = fields.period()?;
    let name_filter = fields.get("name");
    let page = fields.get("page").map_or(Ok(1), str::parse::<usize>);
    let page = page.map_err(|_| RequestError::BadRequest("page must be a number".into()))?.max(1);
    let activity = activity_of_this_relay(&selection, period);
    let loaded_plugins = (fleet.plugins)();
    let brokers = fleet.brokers.list();
    // A plugin's page only exists within an outbox, so its link uses any open one.
    let any_outbox =
        selection.outboxes.iter().find(|outbox| outbox.admin.is_ok()).map(|outbox| &*outbox.name);
    let mut outboxes: Vec<OutboxStatus> =
        selection.outboxes.iter().map(|outbox| outbox.status()).collect();
    let problems = merge_by_kind(fleet.problems(&selection));
    let total_hint = html! { "Outboxes: " (number(outboxes.len() as u64)) "." };
    outboxes.retain(|outbox| {
        outbox.name.to_lowercase().contains(&name_filter.unwrap_or_default().to_lowercase())
    });
    outboxes.sort_by_key(|outbox| {
        Reverse((
            outbox.error.is_some(),
            outbox.stuck_topics > 0,
            outbox.dead > 0,
            is_late(outbox),
            outbox.problems,
        ))
    });
    let on_page = outboxes.chunks(PAGE_SIZE).nth(page - 1).unwrap_or_default();
    let overview_link = |period: &str, page: usize| {
        link(
            "/",
            &[("period", Some(period)), ("name", name_filter), ("page", Some(&page.to_string()))],
        )
    };
    let body = html! {
        div #live-verdict { (status::panel(&problems, total_hint)) }
        section #live-activity aria-labelledby="activity" {
            div.head {
                h2 #activity { "Activity" }
                span.hint { "Attempts of this relay. An outbox's page shows those of all relays." }
                (period_switch(period, |period| overview_link(period, page)))
            }
            div.panel.pad { (chart::chart(&activity, period)) }
        }
        section aria-labelledby="outboxes" {
            div.head { h2 #outboxes { "Outboxes" } span.hint { "Those that need attention come first." } }
            form.filter.panel action=(relative("/")) { (filter_fields()) label { "Name contains " input name="name" value=[name_filter]; } button { "Show" } }
            div #live-outboxes .panel {
                @if on_page.is_empty() { p.empty { "No outboxes match." } } @else { (table(on_page)) }
            }
            nav.actions aria-label="Pages of the list" {
                @if page > 1 { a.button rel="prev" href=(url(overview_link(period.as_str(), page - 1))) { "Previous" } }
                @if outboxes.len().div_ceil(PAGE_SIZE) > page { a.button rel="next" href=(url(overview_link(period.as_str(), page + 1))) { "Next" } }
            }
        }
        (brokers::section(&brokers))
        section aria-labelledby="plugins" {
            div.head { h2 #plugins { "Plugins on this relay" } }
            div #live-plugins .panel { (plugins::list(&loaded_plugins, any_outbox)) }
        }
    };
    Ok(Page::new("Overview", body).live())
}

/// Sums this relay's attempts in the selected outboxes. Making a message's copies doesn't count as
/// a delivery.
fn activity_of_this_relay(selection: &SelectedOutboxes, period: Period) -> Activity {
    let all_topics: &[String] = &[];
    let covers_all_relays = false;
    let mut activity = Activity::empty(period);
    for (_, admin) in selection.opened() {
        let rollups = admin.recent.tallying.of_this_relay(period);
        activity
            .add(Activity::new(&rollups, period, all_topics, covers_all_relays).without_routing());
    }
    activity
}

fn is_late(outbox: &OutboxStatus) -> bool {
    outbox.oldest_due_ms >= Some(LATE_MS)
}

/// Merges the outboxes' problems of the same kind into one line, so that the list stays short with
/// many outboxes.
fn merge_by_kind(mut problems: Vec<RelayProblem>) -> Vec<RelayProblem> {
    // The relay's own problems come first, then those of outboxes, and then those of topics.
    problems.sort_by_key(|problem| {
        (problem.topic.is_some(), problem.outbox.is_some(), problem.kind, problem.severity)
    });
    let groups =
        problems.chunk_by(|a, b| a.kind == b.kind && a.outbox.is_some() && b.outbox.is_some());
    let merge = |same_kind: &[RelayProblem]| {
        let mut first = same_kind[0].clone();
        let Some(outbox) = &first.outbox else { return first };
        first.message = format!("Outbox {outbox}: {}", first.message);
        first.page = Some(link("/", &[("outbox", Some(outbox))]));
        if same_kind.len() > 1 {
            first.message +=
                &format!(" There are {} problems like this.", number(same_kind.len() as u64));
            first.page = Some("/#outboxes".into());
        }
        first
    };
    groups.map(merge).collect()
}

fn table(outboxes: &[OutboxStatus]) -> Html {
    html! {
        table.topics aria-labelledby="outboxes" {
            thead { tr { @for name in ["Outbox", "Waiting", "Dead", "Stuck topics", "Longest wait"] { th scope="col" { (name) } } } }
            tbody { @for outbox in outboxes { (row(outbox)) } }
        }
    }
}

fn row(outbox: &OutboxStatus) -> Html {
    let page_link = |path: &str, state: Option<&str>| {
        link(path, &[("outbox", Some(&outbox.name)), ("state", state)])
    };
    let are_counts_unknown = outbox.error.is_some() || outbox.is_stale;
    let cells = [
        ("Waiting", outbox.waiting, page_link("/messages", Some("pending,processing,held"))),
        ("Dead", outbox.dead, page_link("/messages", Some("dead"))),
        ("Stuck topics", outbox.stuck_topics, page_link("/", None)),
        (
            "Longest wait",
            outbox.oldest_due_ms.unwrap_or(0),
            page_link("/messages", Some("pending")),
        ),
    ];
    html! {
        tr {
            th scope="row" {
                a.title href=(url(page_link("/", None))) { (text(&outbox.name, 200)) }
                p.hint.clip { "table " (text(&outbox.table, 200)) " in " (text(&outbox.database, 300)) }
                @if let Some(error) = &outbox.error { p.problem { "Unavailable: " (text(error, 500)) } }
            }
            @for (name, value, page) in cells {
                td data-name=(name) {
                    @if value == 0 { span.figure.hint { @if are_counts_unknown { "?" } @else { "0" } } } @else {
                        a.figure.bad[name == "Dead"] href=(url(page)) { @if name == "Longest wait" { (span(value)) } @else { (number(value)) } }
                    }
                }
            }
        }
    }
}
