//! Decides whether a CloudEvent's data is JSON or bytes, and which media type it has.

use serde::de::IgnoredAny;

/// A payload is JSON unless it was published as binary or comes from a binary column.
#[derive(Debug, PartialEq, Eq)]
pub enum Data {
    Json,
    /// Any other data, with its media type.
    Bytes(String),
}

impl Data {
    /// Classifies a payload that was not published as binary. `declared` is the message's
    /// `content-type`. If it names a binary format, the payload counts as bytes even if it happens
    /// to be valid JSON.
    pub fn of(payload: &[u8], declared: Option<&str>) -> Data {
        let declared = declared.unwrap_or_default();
        let base_type = declared.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        // `application/cloudevents…` is ignored, or receivers would mistake an event in binary mode
        // for one in structured mode.
        let is_specific = !(base_type.is_empty()
            || base_type.ends_with("json")
            || base_type.starts_with("application/cloudevents"));
        if (!is_specific || base_type.starts_with("text/")) && is_json(payload) {
            Data::Json
        } else {
            Data::Bytes(if is_specific { declared } else { "application/octet-stream" }.into())
        }
    }

    /// The data of a payload that was published as binary. It is never embedded as JSON, whatever
    /// its type.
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

/// `IgnoredAny` parses without recursion, so deep nesting cannot overflow the small stack. It does
/// not validate UTF-8, so that is checked first.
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
