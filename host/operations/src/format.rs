//! Formats numbers, states and payloads for operators.
//!
//! A failure has a stored *reason*, which is one word such as `deadline`, and an error text. Its
//! *cause* groups it with similar failures. That is either a phrase such as `503 from
//! hooks.example.com`, or `REASON: ERROR` with `#` in place of values that contain digits.

use std::str::Chars;

use outboxd_base::times::{now_ms, relative, span};
use outboxd_core::{Reason, in_doubt};
use outboxd_store::{HistoryEntry, MessageDetail, MessageSummary};
use serde::de::IgnoredAny;

use super::filter::SHORT_ID_DIGITS;

/// Describes a message in doubt, also for customers.
pub(crate) const IN_DOUBT: &str = "in doubt: it may have arrived, so it is not retried";

/// Writes a number as `12,345`.
pub fn number(number: impl Into<i128>) -> String {
    let mut text = number.into().max(0).to_string();
    // Insert a comma before every third digit from the right, unless that is the first digit.
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

/// Writes `1 message` or `2 messages`.
pub fn counted(count: impl Into<i128>, noun: &str) -> String {
    let count = count.into();
    format!("{} {noun}{}", number(count), if count == 1 { "" } else { "s" })
}

/// Makes the first letter a capital.
pub fn sentence(text: &str) -> String {
    text.chars().take(1).flat_map(char::to_uppercase).chain(text.chars().skip(1)).collect()
}

/// Returns the end of an ID. The start would not identify a message, because it is a time that many
/// messages share.
pub fn short_id(id: &str) -> &str {
    id.get(id.len().saturating_sub(SHORT_ID_DIGITS)..).unwrap_or(id)
}

/// Describes how a message ended, or what it is waiting for. A delivery is described by its
/// duration and not by its attempts, because a redrive restarts the attempt count and a summary
/// does not show redrives.
pub fn fate(message: &MessageSummary) -> String {
    let attempts = message.attempts;
    let is_due = message.available_at_ms <= now_ms();
    match (message.state.as_str(), message.reason.as_deref().and_then(|reason| reason.parse().ok()))
    {
        ("delivered", _) => {
            let took_ms =
                message.delivered_at_ms.map_or(0, |at| at.saturating_sub(message.created_at_ms));
            format!("delivered {} after it was published", span(took_ms.max(1).unsigned_abs()))
        }
        _ if is_in_doubt(message) => IN_DOUBT.into(),
        ("dead", Some(Reason::Cancelled)) => "cancelled by its plugin".into(),
        ("dead", Some(Reason::Discarded))
            if message
                .last_error
                .as_ref()
                .is_some_and(|it| it.starts_with(outboxd_core::NO_LONGER_RECEIVES)) =>
        {
            "discarded, because its endpoint no longer receives it".into()
        }
        ("dead", Some(Reason::Discarded)) => "discarded by an operator".into(),
        ("dead", Some(Reason::Expired)) => "expired before it was delivered".into(),
        ("dead", Some(Reason::TooLarge)) => "too large to deliver".into(),
        ("dead", Some(Reason::Crashed)) => "its relay crashed or hung too often".into(),
        ("dead", _) if attempts == 0 => "dead, with no attempt since it was last pending".into(),
        // The count includes the last claim, which found that no attempt was left.
        ("dead", Some(Reason::Exhausted)) => {
            format!("gave up after {}", counted(attempts - 1, "attempt"))
        }
        ("dead", _) => format!("gave up after {}", counted(attempts, "attempt")),
        ("processing", _) => format!("attempt {attempts} is in flight"),
        (_, None) if attempts == 0 && !is_due => {
            format!("scheduled, due {}", relative(message.available_at_ms))
        }
        ("held", _) => "waiting for other messages of its key".into(),
        _ if is_due => format!("waiting for attempt {}", attempts.saturating_add(1)),
        _ => format!(
            "attempt {} is due {}",
            attempts.saturating_add(1),
            relative(message.available_at_ms)
        ),
    }
}

pub(crate) fn is_in_doubt(message: &MessageSummary) -> bool {
    message.state == "dead"
        && in_doubt::is_in_doubt(message.reason.as_deref(), message.last_error.as_deref())
}

/// Returns the reason to display. A message in doubt gets "in doubt", because its stored reason
/// would say that it has no attempts left.
pub fn shown_reason<'a>(reason: Option<&'a str>, error: Option<&str>) -> Option<&'a str> {
    if in_doubt::is_in_doubt(reason, error) { Some("in doubt") } else { reason }
}

/// Returns the cause to display, which omits the stored reason for a message in doubt. The filter
/// `cause` accepts both forms.
pub fn shown_cause(cause: &str) -> &str {
    let parts = cause
        .split_once(": ")
        .filter(|(reason, error)| in_doubt::is_in_doubt(Some(reason), Some(error)));
    parts.map_or(cause, |(_, error)| error)
}

pub fn describe_in_doubt_skipped(count: u64) -> Option<String> {
    (count > 0)
        .then(|| format!("skipping {} in doubt, which may have arrived", counted(count, "message")))
}

/// Describes a stored reason in words. Returns `None` for the usual reason, a plugin's request for
/// a retry, which needs no explanation.
pub fn describe_reason(reason: &str) -> Option<&str> {
    Some(match reason.parse() {
        Ok(Reason::Retry) => return None,
        Ok(Reason::Trap) => "the plugin crashed",
        Ok(Reason::Deadline) => "timed out",
        Ok(Reason::Cpu) => "out of CPU time",
        Ok(Reason::Memory) => "out of memory",
        Ok(Reason::Exhausted) => "no attempts left",
        Ok(Reason::Crashed) => "its relay crashed",
        Ok(Reason::TooLarge) => "too large",
        Ok(Reason::Overload) => "held back",
        Ok(Reason::Unrouted) => "no plugin",
        Ok(Reason::Panic) => "a bug in outboxd",
        Ok(Reason::Lapsed) => "lease expired",
        Ok(Reason::NoEndpoint) => "no endpoint",
        Ok(Reason::EndpointDisabled) => "endpoint disabled",
        Ok(Reason::EndpointInvalid) => "invalid filter or format",
        Ok(Reason::Partial) => "a write failed",
        _ => reason,
    })
}

/// Returns `REASON: ERROR`, or only the error if the reason adds nothing.
pub fn error_with_reason(reason: Option<&str>, error: &str) -> String {
    let reason = shown_reason(reason, Some(error)).filter(|reason| !error.starts_with(reason));
    match reason.and_then(describe_reason) {
        Some(reason) => format!("{reason}: {error}"),
        None => error.into(),
    }
}

/// Turns a cause into a readable heading. It is only for display: filters need the cause as it is
/// stored.
pub fn cause_title(cause: &str) -> String {
    match cause.split_once(": ") {
        // The endpoint's response disabled it. A cause doesn't include the status, so this can't
        // tell a 410 from lasting failures.
        Some((_, error)) if is_disabled_endpoint(cause) && error.starts_with("responded") => {
            "endpoint disabled by a 410 or by lasting failures".into()
        }
        Some(_) if is_disabled_endpoint(cause) => "endpoint disabled".into(),
        Some((status_and_host, "no details")) => status_and_host.into(),
        Some((reason, error)) => {
            let mut words = Vec::from_iter(error.split(' '));
            words.dedup_by(|a, b| a.starts_with('#') && a == b);
            error_with_reason(Some(reason), &words.join(" ").replace('#', "…"))
        }
        None => cause.into(),
    }
}

pub fn is_disabled_endpoint(cause: &str) -> bool {
    cause.starts_with(Reason::EndpointDisabled.as_str())
}

/// The start of a plugin version's digest.
pub fn short_digest(digest: &str) -> String {
    digest.chars().take(12).collect()
}

/// Indents JSON and changes nothing else: numbers, escapes and the order of keys stay as written.
/// Other text is returned unchanged, and so is JSON that would grow beyond `bytes_max`.
pub fn pretty_json(text: &str, bytes_max: usize) -> String {
    if serde_json::from_str::<IgnoredAny>(text).is_err() {
        return text.into();
    }
    let mut pretty = String::new();
    let mut depth = 0;
    let mut previous = ' ';
    let mut chars = text.chars();
    while let Some(char) = chars.find(|char| !char.is_ascii_whitespace()) {
        let closes = matches!(char, '}' | ']');
        depth -= usize::from(closes);
        let follows_opening = matches!(previous, '{' | '[');
        let is_empty_container = follows_opening && closes;
        if previous == ',' || ((follows_opening || closes) && !is_empty_container) {
            pretty.push('\n');
            pretty.push_str(&"  ".repeat(depth));
        }
        pretty.push(char);
        match char {
            '{' | '[' => depth += 1,
            ':' => pretty.push(' '),
            '"' => copy_rest_of_string(&mut chars, &mut pretty),
            _ => {}
        }
        if pretty.len() > bytes_max {
            return text.into();
        }
        previous = char;
    }
    pretty
}

fn copy_rest_of_string(chars: &mut Chars, to: &mut String) {
    while let Some(char) = chars.next() {
        to.push(char);
        match char {
            '\\' => to.extend(chars.next()),
            '"' => return,
            _ => {}
        }
    }
}

/// Returns the trace ID that was recorded for an attempt, or else the one in the producer's
/// `traceparent` header.
pub fn trace_id<'a>(message: &'a MessageDetail, attempt: &'a HistoryEntry) -> Option<&'a str> {
    if let Some(recorded) = &attempt.trace_id {
        return Some(recorded.as_str());
    }
    let (_, traceparent) = message
        .headers
        .as_object()?
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case("traceparent"))?;
    // Its format is `VERSION-TRACE_ID-SPAN_ID-FLAGS`.
    traceparent.as_str()?.split('-').nth(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_title_for_a_disabled_endpoint_does_not_blame_only_a_410() {
        let error = "responded 503 Service Unavailable";
        let cause = outboxd_core::cause("endpoint-disabled", error, Some(503), &Default::default());

        assert_eq!(cause_title(&cause), "endpoint disabled by a 410 or by lasting failures");
    }

    #[test]
    fn pretty_json_changes_only_white_space() {
        let text = r#" {"z":[25000000000000000001, 12.50,{ },[]],"a":"\u00fc, \"{ }\\","z":null} "#;

        assert_eq!(
            pretty_json(text, 1000),
            r#"{
  "z": [
    25000000000000000001,
    12.50,
    {},
    []
  ],
  "a": "\u00fc, \"{ }\\",
  "z": null
}"#
        );
    }

    #[test]
    fn invalid_json_and_json_that_would_grow_too_much_are_unchanged() {
        for text in ["]{a b", "", &("[".repeat(30_000) + &"]".repeat(30_000))] {
            assert_eq!(pretty_json(text, 1 << 20), text);
        }
    }
}
