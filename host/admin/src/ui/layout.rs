//! Small HTML components and URL builders that several pages use.

use maud::{Html, html};
use outboxd_base::times;
use outboxd_core::safe_text;
use outboxd_store::{MessageSummary, Period};

use super::context::url;
pub use crate::link::link;
use crate::operations::filter::Terms;
use crate::operations::format::error_with_reason;

/// Shows untrusted text, truncated to `bytes_max`. The `bdi` element keeps right-to-left text from
/// reordering what surrounds it.
pub fn text(text: &str, bytes_max: usize) -> Html {
    html! { bdi { (safe_text(text, bytes_max)) } }
}

/// Shows a time in UTC, and how long ago or how far ahead it is.
pub fn timestamp(ms: i64) -> Html {
    html! { time datetime=(times::moment(ms)) { (times::clock(ms)) " UTC " span.hint { "(" (times::relative(ms)) ")" } } }
}

/// Shows a message's state, or the result of an attempt.
pub fn state_tag(word: &str) -> Html {
    html! { span.tag.bad[word == "dead"].good[word == "delivered"].warn[word == "retry"] { (text(word, 40)) } }
}

pub fn hidden(name: &str, value: &str) -> Html {
    html! { input type="hidden" name=(name) value=(value); }
}

/// Starts the buttons for a list's ticked rows. Enter in a field presses the first button of its
/// form, so that is one which sends nothing. The script shows the box that ticks all rows.
pub fn select_all() -> Html {
    html! { input type="submit" formmethod="dialog" hidden; label.all hidden { input type="checkbox" data-all; " All" } }
}

/// Links that switch between the last hour and the last day.
pub fn period_switch(current: Period, link_to: impl Fn(&str) -> String) -> Html {
    html! {
        nav.switch aria-label="Period" {
            @for period in Period::ALL {
                a href=(url(link_to(period.as_str()))) aria-current=[(period == current).then_some("true")] { "Last " (period.as_str()) }
            }
        }
    }
}

/// Builds a URL from a path, the filters of a search and further parameters.
pub fn link_with(path: &str, terms: &Terms, more: &[(&str, Option<&str>)]) -> String {
    let terms = terms.pairs().map(|(name, value)| (name, Some(value)));
    link(path, &terms.chain(more.iter().copied()).collect::<Vec<_>>())
}

/// Escapes a name or an ID for a path.
pub fn escape_path_segment(name: &str) -> String {
    let escaped = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    name.bytes().map(escaped).collect()
}

/// Shows a message's last error on one line.
pub fn last_error(message: &MessageSummary) -> Html {
    html! { @if let Some(error) = &message.last_error { p.error[message.has_failed()].clip { (text(&error_with_reason(message.reason.as_deref(), error), 300)) } } }
}

/// Shows an item of a `dl.facts` list, or nothing if there is no value.
pub fn optional_fact(name: &str, value: Option<&str>) -> Html {
    html! { @if let Some(value) = value { dt { (name) } dd { code.error[name == "error"] { (text(value, 8 << 10)) } } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_in_a_link_are_escaped() {
        assert_eq!(
            link("/messages", &[("topic", Some("a&b=ü\"")), ("after", None)]),
            "/messages?topic=a%26b%3D%C3%BC%22"
        );
    }
}
