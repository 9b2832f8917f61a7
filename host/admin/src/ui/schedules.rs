//! The schedules on the overview.

use maud::{Html, html};
use outboxd_store::OutboxError;

use super::context::url;
use super::layout::{link, text, timestamp};
use crate::schedules::ScheduleStatus;

/// Shows nothing if no plugin has a schedule.
pub fn section(schedules: &Result<Vec<ScheduleStatus>, OutboxError>) -> Html {
    let has_no_schedules = schedules.as_ref().is_ok_and(Vec::is_empty);
    html! {
        div #live-schedules {
            @if !has_no_schedules {
                section aria-labelledby="schedules" {
                    h2 #schedules { "Schedules" }
                    @match schedules {
                        Ok(schedules) => ul.cards { @for schedule in schedules { (card(schedule)) } },
                        Err(error) => p.panel.pad.error { "Schedules cannot run: " (text(&error.to_string(), 1000)) },
                    }
                }
            }
        }
    }
}

fn card(schedule: &ScheduleStatus) -> Html {
    let runs =
        link("/messages", &[("topic", Some(&schedule.topic)), ("key", Some(&schedule.name))]);
    html! {
        li.card {
            h3 { a href=(url(&runs)) { (text(&schedule.name, 255)) } }
            dl.facts {
                dt { "cron" } dd { code { (text(&schedule.cron, 500)) } " " (text(&schedule.timezone, 100)) }
                dt { "topic" } dd { (text(&schedule.topic, 255)) }
                dt { "last run" } dd { @if let Some(at) = schedule.last_run_ms { (timestamp(at)) } @else { "never" } }
                @if let Some(at) = schedule.next_run_ms { dt { "next run" } dd { (timestamp(at)) } }
            }
        }
    }
}
