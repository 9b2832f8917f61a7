//! Redacts and escapes every log event, whichever module or library wrote it.

use std::fmt;

use outboxd_base::{escape, redact};
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing_subscriber::field::{RecordFields, VisitOutput as _};
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultVisitor, Writer};

/// Formats the fields of the text log as usual, but redacted and on one line.
pub(super) struct SafeFields;

impl<'writer> FormatFields<'writer> for SafeFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut text = String::new();
        let visitor = DefaultVisitor::new(Writer::new(&mut text), true);
        let mut visitor = WithoutRepeatedId { visitor, message: String::new() };
        fields.record(&mut visitor);
        visitor.visitor.finish()?;
        writer.write_str(&escape::line(&redact::text(&text)))
    }
}

/// Leaves out the field `message.id` if the line's text, which comes first, contains the ID. The
/// field is only needed in the JSON log.
struct WithoutRepeatedId<'a> {
    visitor: DefaultVisitor<'a>,
    message: String,
}

impl Visit for WithoutRepeatedId<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            "message.id" if self.message.contains(format!("{value:?}").trim_matches('"')) => return,
            _ => {}
        }
        self.visitor.record_debug(field, value);
    }
}

/// Redacts and escapes a line of the JSON log.
pub(super) fn safe_json(line: &str) -> String {
    if redact::text(line) == line {
        return escape::json(line).into_owned();
    }
    // Masking the serialized line could swallow a quote, so each string is redacted by itself.
    let mut event = serde_json::from_str(line).unwrap_or_else(|_| Value::from(line));
    redact_strings(&mut event);
    escape::json(&format!("{event}\n")).into_owned()
}

fn redact_strings(value: &mut Value) {
    match value {
        Value::String(text) => *text = redact::text(text).into_owned(),
        Value::Array(items) => items.iter_mut().for_each(redact_strings),
        Value::Object(fields) => fields.values_mut().for_each(redact_strings),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_id_appears_once_in_a_line() {
        let id = "019b76da-a800-7c31-9a0e-3f6d5c1e09af";
        let log = tempfile::NamedTempFile::new().unwrap();
        let lines = tracing_subscriber::fmt().with_ansi(false).fmt_fields(SafeFields);
        let lines = lines.without_time().with_level(false).with_target(false);

        tracing::subscriber::with_default(
            lines.with_writer(log.reopen().unwrap()).finish(),
            || {
                tracing::info!(message.id = %id, attempt = 1, "message {id} is dead");
                tracing::info!(plugin = %"orders", message.id = id, "{{\"id\":\"{id}\"}}");
                tracing::info!(message.id = %id, "hello");
            },
        );

        assert_eq!(
            Vec::from_iter(std::fs::read_to_string(log).unwrap().lines()),
            [
                format!("message {id} is dead attempt=1"),
                format!("{{\"id\":\"{id}\"}} plugin=orders"),
                format!("hello message.id={id}")
            ]
        );
    }

    #[test]
    fn a_redacted_json_line_is_still_json() {
        let line = "{\"message\":\"\\\"/x?token=a\\\\b\\\" failed\u{9b}\",\"span\":{\"url\":\"amqp://a:canary@b\"}}\n";

        let safe = safe_json(line);

        assert!(
            !safe.contains("canary") && !safe.contains('\u{9b}') && safe.ends_with("}\n"),
            "{safe}"
        );
        assert_eq!(
            serde_json::from_str::<Value>(&safe).unwrap()["span"]["url"],
            "amqp://a:[secret]@b"
        );
    }
}
