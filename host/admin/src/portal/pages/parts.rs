//! Small components that several pages use.

use axum::http::StatusCode;
use maud::{Html, html};
use outboxd_base::times::moment;

use crate::operations::format::{counted, pretty_json, sentence};
use crate::portal::views::{Delivery, DeliveryStatus, Endpoint, EndpointStatus};
use crate::query::Fields;
use crate::ui::layout::{hidden, text};

const BODY_BYTES_MAX: usize = 128 << 10;

const VERSION_FIELD: &str = "shown_version";

/// Shows a time in UTC, which the script converts to the reader's.
pub fn time(ms: i64) -> Html {
    let moment = moment(ms);
    html! { time datetime=(moment) { (moment.replace('T', " ").replace('Z', " UTC")) } }
}

pub fn code_block(label: &str, content: &str) -> Html {
    html! { pre tabindex="0" role="group" aria-label=(label) { (text(&pretty_json(&content.replace("\r\n", "\n"), BODY_BYTES_MAX), BODY_BYTES_MAX)) } }
}

pub fn breadcrumb(href: &str, label: &str) -> Html {
    html! { a.back href=(href) { (text(label, 200)) } }
}

pub fn endpoint_tag(endpoint: &Endpoint) -> Html {
    match endpoint.status {
        EndpointStatus::Active => html! { span.tag.good { "Active" } },
        EndpointStatus::Failing => html! { span.tag.bad { "Failing" } },
        EndpointStatus::Disabled => html! { span.tag.warn { "Disabled" } },
    }
}

pub fn delivery_tag(delivery: &Delivery) -> Html {
    match delivery.status {
        DeliveryStatus::Pending => html! { span.tag { "Pending" } },
        DeliveryStatus::Retrying => html! { span.tag.warn { "Retrying" } },
        DeliveryStatus::Delivered => html! { span.tag.good { "Delivered" } },
        DeliveryStatus::Failed => html! { span.tag.bad { "Failed" } },
        DeliveryStatus::Skipped => html! { span.tag { "Skipped" } },
    }
}

pub fn event_types(endpoint: &Endpoint) -> Html {
    html! { span.chips { @for name in &endpoint.event_types { code { (text(if name == "*" { "All events" } else { name }, 255)) } " " } } }
}

pub fn format_label(name: &str) -> String {
    match name {
        "payload" => "Event data only".into(),
        "standard" => "Event type, time and data".into(),
        "slack" => "Slack message".into(),
        name => sentence(name),
    }
}

/// Describes a response as in `503 Service Unavailable`, or says why there was none.
pub fn result(http_status: Option<i64>, response: Option<&str>) -> String {
    let Some(status) = http_status else { return response.unwrap_or_default().into() };
    let known = u16::try_from(status).ok().and_then(|code| StatusCode::from_u16(code).ok());
    format!("{status} {}", known.and_then(|code| code.canonical_reason()).unwrap_or_default())
}

/// Returns the hidden field for [`is_as_shown`].
pub fn version_field(endpoint: &Endpoint) -> Html {
    hidden(VERSION_FIELD, &endpoint.updated_at_ms.to_string())
}

/// Whether nobody has changed the endpoint since its form was rendered.
pub fn is_as_shown(endpoint: &Endpoint, fields: &Fields) -> bool {
    fields.get(VERSION_FIELD) == Some(&endpoint.updated_at_ms.to_string())
}

/// Says what a form has done. The query only selects a text, so a link can't put words on a page.
pub fn notice(query: &Fields) -> Html {
    let resent = query.get("resent").and_then(|number| number.parse::<u32>().ok());
    let (is_done, message) = match (query.get("done"), resent) {
        (Some("update"), _) => (true, "Your changes are saved.".into()),
        (Some("enable"), _) => (true, "The endpoint is enabled.".into()),
        (Some("disable"), _) => (true, "The endpoint is disabled.".into()),
        (Some("delete"), _) => (true, "The endpoint is deleted.".into()),
        (Some("test"), _) => (true, "We are sending a test event. Its result appears under Deliveries.".into()),
        (Some("stale"), _) => (false, "Nothing was changed, because the endpoint was changed meanwhile.".into()),
        (_, Some(0)) => (false, "There was nothing to resend. Events are left out if they are on their way, were cancelled, or no longer match the endpoint.".into()),
        (_, Some(count)) => (true, format!("{} queued to be sent again.", counted(count, "event"))),
        _ => return html! {},
    };
    html! { p.notice.unchanged[!is_done] role="status" { (message) } }
}
