//! Follow-ups: messages that are published in the transaction that marks another one delivered.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::endpoint_rules::ENDPOINT_HEADER;
use crate::lineage::{ORIGINAL_HEADER, SERIES_HEADER, STABLE_ID_HEADER, series};
use crate::{EndpointCopy, Message, binary, one_line};

/// The header that marks a dead-letter event and its descendants. It holds the dead letter's ID.
pub(crate) const DEAD_LETTER_HEADER: &str = "outboxd-dead-letter";
/// The header that counts the handlers between a producer's message and this one.
const HOPS_HEADER: &str = "outboxd-hops";
const TRACE_HEADER: &str = "traceparent";

/// The longest topic or key of a handler's message. Every database can index a value of this size.
/// Bytes.
const NAME_BYTES_MAX: usize = 255;
/// The maximum total size of the header names and values of a handler's message. Bytes.
const HEADERS_BYTES_MAX: usize = 64 << 10;

/// A message that is published only if another message is delivered. The store assigns its ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FollowUp {
    /// A copy of the delivered message for a subscriber, with the same key, payload, headers, age
    /// and expiry.
    Copy { topic: String },
    /// A copy for a customer endpoint, which has a different key and additional headers.
    EndpointCopy(EndpointCopy),
    /// A message that the handler has published.
    New(Draft),
}

/// A handler's success whose follow-ups the database has refused. The message keeps it in the last
/// entry of its history, and its next attempt only publishes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unpublished {
    pub follow_ups: Vec<Draft>,
    pub has_checkpoint: bool,
    pub failed_write: Option<String>,
}

/// A message that a handler publishes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Draft {
    pub topic: String,
    pub key: Option<String>,
    /// JSON, or a binary payload in its [stored form](binary).
    pub payload: String,
    pub headers: BTreeMap<String, String>,
    pub delay: Duration,
}

impl Draft {
    /// The header that holds the ID of the message whose handler published this one.
    pub const CAUSE_HEADER: &str = "outboxd-cause";

    /// The content type of a binary payload, or `None` for JSON.
    pub fn content_type(&self) -> Option<&str> {
        self.headers.get(binary::CONTENT_TYPE_HEADER).map(String::as_str)
    }

    /// The bytes that the message's handler will get.
    pub fn payload_bytes(&self) -> Cow<'_, [u8]> {
        match self.content_type() {
            Some(_) => binary::decode(self.payload.clone().into_bytes()).into(),
            None => self.payload.as_bytes().into(),
        }
    }

    /// Checks that the table can store the message and a relay can deliver it. The error names the
    /// invalid field.
    pub fn check(&self, payload_bytes_max: u64) -> Result<(), String> {
        if self.topic.is_empty() {
            return Err("the topic is empty".into());
        }
        for (field, text) in
            [("topic", self.topic.as_str()), ("key", self.key.as_deref().unwrap_or_default())]
        {
            if text.len() > NAME_BYTES_MAX {
                return Err(format!(
                    "the {field} has {} bytes; at most {NAME_BYTES_MAX} fit",
                    text.len()
                ));
            }
            if text.contains('\0') {
                return Err(format!("the {field} {text:?} contains a NUL"));
            }
        }
        if self.headers_bytes() > HEADERS_BYTES_MAX {
            return Err(format!(
                "the headers have {} bytes; at most {HEADERS_BYTES_MAX} fit",
                self.headers_bytes()
            ));
        }
        if let Some((name, _)) =
            self.headers.iter().find(|(name, value)| name.contains('\0') || value.contains('\0'))
        {
            return Err(format!("the header {:?} contains a NUL", one_line(name, 80)));
        }
        if let Some(content_type) = self.content_type() {
            binary::check_content_type(content_type)?;
        }
        let bytes = self.payload_bytes().len();
        if bytes as u64 > payload_bytes_max {
            return Err(format!(
                "the payload has {bytes} bytes, more than the {payload_bytes_max} of payload_max"
            ));
        }
        let parsed = serde_json::from_str::<IgnoredAny>(&self.payload);
        parsed.map(drop).map_err(|error| format!("the payload is not JSON: {error}"))
    }

    /// Sets the headers that link this message to `cause`, the message whose handler publishes it.
    /// They replace any values that the handler has set. Fails if the chain of messages would have
    /// more than `hops_max` hops.
    pub fn caused_by(mut self, cause: &Message, hops_max: u32) -> Result<Draft, String> {
        let hops: u32 = cause.header(HOPS_HEADER).and_then(|hops| hops.parse().ok()).unwrap_or(0);
        if hops >= hops_max {
            return Err(format!(
                "this message follows {hops} others in a chain, which may be a loop; end the loop, or raise limits.hops"
            ));
        }

        // A handler may pass its own message's headers on. Remove those that describe only that
        // message. `ENDPOINT_HEADER`, for example, would restrict the follow-up to one endpoint.
        for name in
            [ORIGINAL_HEADER, STABLE_ID_HEADER, SERIES_HEADER, ENDPOINT_HEADER, DEAD_LETTER_HEADER]
        {
            self.headers.remove(name);
        }

        // A follow-up with its cause's topic and key continues a series, which can be cancelled as
        // a whole.
        if let Some(series_id) = series(cause, &self.topic, self.key.as_deref()) {
            self.headers.insert(SERIES_HEADER.into(), series_id);
        }
        // The descendants of a dead-letter event inherit its mark.
        self.headers
            .extend(cause.headers.iter().find(|(name, _)| name == DEAD_LETTER_HEADER).cloned());
        self.headers.insert(Draft::CAUSE_HEADER.into(), cause.shown_id().to_string());
        self.headers.insert(HOPS_HEADER.into(), (hops + 1).to_string());
        // Continue the cause's trace, unless the handler has set its own.
        let is_trace = |name: &String| name.eq_ignore_ascii_case(TRACE_HEADER);
        if !self.headers.keys().any(is_trace) {
            self.headers.extend(cause.headers.iter().find(|(name, _)| is_trace(name)).cloned());
        }
        Ok(self)
    }

    /// The size of its stored payload and headers. Bytes.
    pub fn bytes(&self) -> usize {
        self.payload.len() + self.headers_bytes()
    }

    fn headers_bytes(&self) -> usize {
        self.headers.iter().map(|(name, value)| name.len() + value.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MessageId, Payload};

    fn draft() -> Draft {
        Draft { topic: "invoice".into(), payload: "{}".into(), ..Draft::default() }
    }

    fn pairs<T: FromIterator<(String, String)>>(pairs: &[(&str, &str)]) -> T {
        pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
    }

    fn cause(headers: &[(&str, &str)]) -> Message {
        let id = MessageId(uuid::Uuid::nil());
        let payload = Payload::Bytes(vec![]);
        Message {
            id,
            topic: "order".into(),
            key: None,
            payload,
            headers: pairs(headers),
            created_at_ms: 0,
        }
    }

    #[test]
    fn the_error_names_the_invalid_field() {
        assert_eq!(draft().check(2), Ok(()));
        for (wrong, words) in [
            (Draft { topic: String::new(), ..draft() }, "topic is empty"),
            (Draft { topic: "a".repeat(256), ..draft() }, "topic has 256 bytes"),
            (Draft { key: Some("a\0".into()), ..draft() }, "key \"a\\0\" contains a NUL"),
            (Draft { headers: pairs(&[("a", "\0")]), ..draft() }, "header \"a\" contains a NUL"),
            (
                Draft { headers: pairs(&[("a", &"b".repeat(64 << 10))]), ..draft() },
                "headers have 65537 bytes",
            ),
            (Draft { payload: "[1]".into(), ..draft() }, "payload has 3 bytes"),
            (Draft { payload: "{".into(), ..draft() }, "not JSON"),
        ] {
            let error = wrong.check(2).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_handler_cannot_forge_its_hops_and_the_trace_continues() {
        let forged = Draft {
            headers: pairs(&[(HOPS_HEADER, "0"), (ORIGINAL_HEADER, "x"), (STABLE_ID_HEADER, "x")]),
            ..draft()
        };
        let cause = cause(&[(HOPS_HEADER, "2"), ("other", "x"), (TRACE_HEADER, "00-1")]);

        let headers = forged.caused_by(&cause, 3).unwrap().headers;

        assert_eq!(
            headers,
            pairs(&[
                (Draft::CAUSE_HEADER, &cause.id.to_string()),
                (HOPS_HEADER, "3"),
                (TRACE_HEADER, "00-1")
            ])
        );
        assert!(draft().caused_by(&cause, 2).is_err());
    }

    #[test]
    fn the_limit_applies_to_the_bytes_of_a_binary_payload_and_its_type_is_checked() {
        let of = |content_type| Draft {
            payload: binary::encode(b"\0\xff"),
            headers: pairs(&[(binary::CONTENT_TYPE_HEADER, content_type)]),
            ..draft()
        };

        assert_eq!(of("a/b").check(2), Ok(()));
        assert!(of("a/b").check(1).unwrap_err().contains("payload has 2 bytes"));
        assert!(of("a").check(2).unwrap_err().contains("content type \"a\" is invalid"));
    }
}
