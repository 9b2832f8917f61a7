//! Escapes control characters in each output format, so that text from a message cannot forge a log
//! line or control a terminal.

use std::borrow::Cow;

use outboxd_core::escape_controls;

/// Escapes text that may have several lines.
pub fn lines(text: &str) -> Cow<'_, str> {
    escape_controls(text, |char| char.escape_unicode().to_string())
}

/// Escapes text that must stay on one line.
pub fn line(text: &str) -> String {
    lines(text).replace('\n', "\\n")
}

/// Escapes serialized JSON without changing its meaning. `serde_json` itself escapes only the
/// control characters below U+0020.
pub fn json(json: &str) -> Cow<'_, str> {
    escape_controls(json, |char| format!("\\u{:04x}", u32::from(char)))
}

/// Escapes Prometheus's text format, where control characters can only be in label values.
pub fn metrics(text: &str) -> Cow<'_, str> {
    escape_controls(text, |char| format!("\\{}", char.escape_unicode()))
}
