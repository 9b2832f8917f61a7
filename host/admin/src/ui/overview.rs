//! The overview: the status, the attempts over time, topics and plugins. It reads no messages, so it is fast at any size
//! of the outbox.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use maud::{Markup, html};
use outboxd_base::times::span;
use outboxd_store::Period;

use super::context::url;
use super::frame::{Page, Shown};
use super::layout::{link, periods, text};
use super::{brokers, chart, orphans, plugins, schedules, status, topic_table};
use crate::Admin;
use crate::operations::activity::Activity;
use crate::operations::causes::group;
use crate::query::Fields;
use crate::topics::{by_need, traffic};

/// Most causes on this page.
const CAUSES_MAX: usize = 3;

pub async fn show(State(admin): State<Admin>, fields: Result<Query<Fields>, QueryRejection>) -> Shown {
    let Query(fields) = fields?;
    let (period, sort) = (fields.period()?, fields.one("sort"));
    let traffic = traffic(&admin, period, &[]).await;
    let shown = traffic.without_routing();
    let (topics, loaded, brokers) = (by_need(&admin, &shown), (admin.plugins)(), admin.brokers.list());
    let scheduled = crate::schedules::list(&admin).await;
    let orphans = orphans::list(&admin, &loaded).await;
    let limits = plugins::statuses(&admin);
    let counted_at = admin.snapshot.load().counted_at;
    let hint = html! { @if let Some(at) = counted_at { "Counted " (span(at.elapsed().as_secs() * 1000)) " ago." } };
    let body = html! {
        div #live-verdict data-live { (status::panel(&crate::problems::of_relay(&admin), hint)) }
        section #live-activity data-live aria-labelledby="activity" {
            div.head {
                h2 #activity { "Activity" }
                span.hint { (chart::source(&shown)) }
                (periods(period, |period| link("/", &[("period", Some(period)), ("sort", sort)])))
            }
            div.split {
                div.panel.pad { (chart::chart(&shown, period)) }
                div.panel.pad { (most_common(&shown, period)) }
            }
        }
        section aria-labelledby="topics" {
            div.head { h2 #topics { "Topics" } span.hint { "Deliveries, failed attempts and charts cover the last " (period.as_str()) "." } }
            div #live-topics .panel data-live {
                @if topics.is_empty() { p.empty { @if counted_at.is_some() { "No messages yet." } @else { "Unknown until the messages are counted." } } } @else { (topic_table::table(topics, &traffic, period, sort)) }
            }
        }
        (schedules::section(&scheduled))
        (brokers::section(&brokers))
        section aria-labelledby="plugins" {
            div.head { h2 #plugins { "Plugins on this relay" } a.button href=(url("/try")) { "Try a plugin…" } }
            div #live-plugins data-live { (orphans) (plugins::list(&loaded, &limits)) }
        }
    };
    Ok(Page::new("Overview", body))
}

fn most_common(activity: &Activity, period: Period) -> Markup {
    let groups = group(activity, &[]);
    let page = |cause| link("/failures", &[("period", Some(period.as_str())), ("cause", cause)]);
    html! {
        h3 { "Most common failures" }
        @if groups.is_empty() { p.hint { "No attempts failed in the last " (period.as_str()) "." } }
        @for group in groups.iter().take(CAUSES_MAX) {
            div.cause {
                a.title href=(url(page(Some(&group.cause)))) { (text(&group.cause, 500)) }
                p.hint { (group.how_often().unwrap_or_default()) }
            }
        }
        @if groups.len() > CAUSES_MAX { a href=(url(page(None))) { "All " (groups.len()) " causes" } }
    }
}
