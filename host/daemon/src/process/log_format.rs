//! Redacts and escapes every log event, whichever module or library wrote it.

use std::fmt;

use outboxd_base::{escape, redact};
use serde_json::Value;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Formats the fields of the text log as usual, but redacted and on one line.
pub(super) struct SafeFields;

impl<'writer> FormatFields<'writer> for SafeFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape::line(&redact::text(&without_repeated_id(text))))
    }
}

/// Removes the field `message.id` from a text line that already contains the ID. The field is only
/// needed in the JSON log.
fn without_repeated_id(mut line: String) -> String {
    const FIELD: &str = " message.id=";
    const ID_BYTES: usize = 36;
    if let Some(at) = line.rfind(FIELD)
        && let Some(id) = line[at + FIELD.len()..].get(..ID_BYTES)
        && line[..at].contains(id)
    {
        line.replace_range(at..at + FIELD.len() + ID_BYTES, "");
    }
    line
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
        let other = format!("the guest's own line message.id={id}");

        assert_eq!(
            without_repeated_id(format!("message {id} is dead message.id={id} attempt=1")),
            format!("message {id} is dead attempt=1")
        );
        assert_eq!(without_repeated_id(other.clone()), other);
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
