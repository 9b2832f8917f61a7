//! The bar chart of deliveries and failures, and the sparklines in tables. Both are SVG and need no
//! script.
//!
//! A *slot* here is a time bucket: a minute in the chart of an hour, and half an hour in that of a
//! day.

use maud::{Html, html};
use outboxd_base::times::{minute, moment};
use outboxd_relay::metrics::SHARE_EVERY;
use outboxd_store::Period;

use super::context::url;
use super::layout::link;
use crate::operations::activity::Activity;
use crate::operations::format::{counted, number};

/// Draws a small curve. It is hidden from screen readers, since a number next to it says the same.
/// `class` is the CSS class for its colour.
pub fn sparkline(values: &[i64], class: &str) -> Html {
    // The image is 20 units high. With a margin of 1, zero is at y = 19 and the peak at y = 1.
    let points =
        scaled_heights(values, 18).enumerate().map(|(x, height)| format!("{x},{} ", 19 - height));
    let points = points.collect::<String>();
    let last_x = values.len().saturating_sub(1);
    html! {
        @if values.iter().any(|value| *value > 0) {
            svg class={ "curve " (class) } aria-hidden="true" viewBox={ "0 0 " (last_x) " 20" } preserveAspectRatio="none" {
                polygon points={ (points) (last_x) ",19 0,19" } {}
                polyline points=(points) {}
            }
        }
    }
}

/// Scales values so that the greatest becomes `height_max`. A value above zero stays visible.
fn scaled_heights(values: &[i64], height_max: i64) -> impl Iterator<Item = i64> {
    let peak = values.iter().copied().max().unwrap_or(0).max(1);
    values.iter().map(
        move |value| if *value > 0 { (value.saturating_mul(height_max) / peak).max(2) } else { 0 },
    )
}

/// Draws deliveries and failed attempts as two charts with separate scales, since a few failures
/// would be invisible next to many deliveries. Each bar is a link. A table has the same links for
/// keyboards and screen readers.
pub fn chart(activity: &Activity, period: Period) -> Html {
    let total = &activity.total;
    let time = |slot: usize| minute(activity.start_ms(slot));
    let delivered_link = |slot: usize| {
        // A delivery is counted when its relay next writes its counts, which may be in the
        // following slot. So the search starts one such interval earlier.
        let since = moment(activity.start_ms(slot) - SHARE_EVERY.as_millis() as i64);
        let until = moment(activity.start_ms(slot + 1));
        link(
            "/messages",
            &[("state", Some("delivered")), ("since", Some(&since)), ("until", Some(&until))],
        )
    };
    let failed_link = |slot: usize| {
        link(
            "/failures",
            &[("period", Some(period.as_str())), ("at", Some(&moment(activity.start_ms(slot))))],
        )
    };
    let slots = total.failed.len();
    html! {
        (bars(activity, period, &total.delivered, "good", "delivered message", &delivered_link))
        (bars(activity, period, &total.failed, "bad", "failed attempt", &failed_link))
        p.axis.hint aria-hidden="true" {
            // The axis has a label at each quarter, with the time of day but not the date.
            @for slot in (0..slots).step_by(slots / 4) { span { (time(slot).rsplit(' ').next().unwrap_or_default()) } }
            span { "now" }
        }
        details {
            summary { "Show as a table" }
            table {
                thead { tr { @for name in ["UTC", "Delivered", "Failed attempts"] { th scope="col" { (name) } } } }
                tbody {
                    @for slot in (0..slots).rev().filter(|slot| total.delivered[*slot] + total.failed[*slot] > 0) {
                        tr {
                            th scope="row" { (time(slot)) }
                            td { a href=(url(delivered_link(slot))) { (number(total.delivered[slot])) } }
                            td { a href=(url(failed_link(slot))) { (number(total.failed[slot])) } }
                        }
                    }
                }
            }
        }
    }
}

/// Draws one chart with its legend. Each slot is 10 units wide and 60 high. `noun` names what
/// `values` counts, and `link_to` returns the link for a slot.
fn bars(
    activity: &Activity,
    period: Period,
    values: &[i64],
    class: &str,
    noun: &str,
    link_to: &dyn Fn(usize) -> String,
) -> Html {
    html! {
        p.legend {
            b class=(class) { (counted(values.iter().sum::<i64>(), noun)) }
            span.hint {
                "peak " (number(values.iter().copied().max().unwrap_or(0)))
                @if period == Period::Hour { " per minute" } @else { " per half hour" }
            }
        }
        svg class={ "bars " (class) } aria-hidden="true" viewBox={ "0 0 " (values.len() * 10) " 60" } preserveAspectRatio="none" {
            @for (slot, height) in scaled_heights(values, 60).enumerate().filter(|(_, height)| *height > 0) {
                a href=(url(link_to(slot))) tabindex="-1" {
                    title { (minute(activity.start_ms(slot))) " UTC: " (counted(values[slot], noun)) }
                    // An invisible column of full height makes even a short bar easy to click.
                    rect.reach x=(slot * 10) width="10" height="60" {}
                    rect x=(slot * 10 + 1) y=(60 - height) width="8" height=(height) {}
                }
            }
        }
    }
}

/// Says whether the chart covers all relays or only this one.
pub fn source_note(activity: &Activity) -> Html {
    html! {
        @if activity.is_of_fleet { "Attempts on all relays. Times are UTC." } @else {
            "Attempts on this relay only: the shared rollup table cannot be read."
        }
        @if activity.is_cut { " The oldest are omitted because there are too many topics and causes." }
    }
}
