//! The media type of a CloudEvent's data.

use serde::de::IgnoredAny;

/// A payload is JSON unless it was published as binary or comes from a binary column.
#[derive(Debug, PartialEq, Eq)]
pub enum Data {
    Json,
    /// With its media type.
    Bytes(String),
}

impl Data {
    /// `declared` is the message's `content-type`. It decides for binary formats, whose bytes can be valid JSON by chance.
    pub fn of(payload: &[u8], declared: Option<&str>) -> Data {
        let declared = declared.unwrap_or_default();
        let essence = declared.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        // Receivers would take a binary event of the type `application/cloudevents…` for a structured one.
        let is_specific =
            !(essence.is_empty() || essence.ends_with("json") || essence.starts_with("application/cloudevents"));
        if (!is_specific || essence.starts_with("text/")) && is_json(payload) {
            Data::Json
        } else {
            Data::Bytes(if is_specific { declared } else { "application/octet-stream" }.into())
        }
    }

    /// The data of a payload that was published as binary. It is never embedded as JSON, whatever its type.
    pub fn binary(content_type: &str) -> Data {
        let is_event = content_type.to_ascii_lowercase().starts_with("application/cloudevents");
        Data::Bytes(if is_event { "application/octet-stream" } else { content_type }.into())
    }

    pub fn media_type(&self) -> &str {
        match self {
            Data::Json => "application/json",
            Data::Bytes(media_type) => media_type,
        }
    }
}

/// Skipping a value needs no recursion, so deep nesting cannot overflow the small stack. It does not check UTF-8.
fn is_json(payload: &[u8]) -> bool {
    str::from_utf8(payload).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_json_is_called_json() {
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        for (payload, declared, expected) in [
            (&b"{}"[..], None, "application/json"),
            (deep.as_bytes(), None, "application/json"),
            (b"1e999", Some("Application/JSON; charset=utf-8"), "application/json"),
            (b"\"text\"", Some("text/plain"), "application/json"),
            (b"text", Some("text/plain"), "text/plain"),
            (b" 1", Some("application/x-protobuf"), "application/x-protobuf"),
            (b"", None, "application/octet-stream"),
            (b"\"\xff\"", Some("application/json"), "application/octet-stream"),
            (br#"1,"id":"other""#, None, "application/octet-stream"),
            (b"\x08", Some("application/cloudevents+protobuf"), "application/octet-stream"),
        ] {
            assert_eq!(Data::of(payload, declared).media_type(), expected, "{declared:?}");
        }
    }
}
