//! A message to publish: its builder, and the checks that apply on every database.

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_core::binary::{self, CONTENT_TYPE_HEADER};
use serde::de::IgnoredAny;

use crate::PublishError;

/// The longest delay or expiry, in milliseconds. A longer one is reduced to this, so that it fits
/// into the database's timestamps.
const WAIT_MS_MAX: u64 = 100 * 365 * 24 * 3600 * 1000;

/// A message to be published.
///
/// ```
/// # use std::time::Duration;
/// use outboxd_client::NewMessage;
///
/// let message = NewMessage::new("order.created", &serde_json::json!({ "order": 1042 }))
///     .key("customer-7")
///     .header("trace", "00-4bf9-01")
///     .dedup_key("order-1042")
///     .delay(Duration::from_secs(5));
/// ```
#[derive(Clone, Debug)]
pub struct NewMessage {
    pub(crate) topic: String,
    pub(crate) tenant: Option<String>,
    pub(crate) key: Option<String>,
    /// JSON, or a binary payload in its stored form.
    pub(crate) payload: String,
    binary: Option<Binary>,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) dedup_key: Option<String>,
    pub(crate) delay: Duration,
    pub(crate) expires: Option<Duration>,
}

#[derive(Clone, Debug)]
struct Binary {
    content_type: String,
    /// The size before encoding.
    bytes: usize,
}

impl NewMessage {
    /// Creates a message of `topic` with this value as its payload. It is due as soon as its
    /// transaction commits.
    pub fn new(topic: impl Into<String>, payload: &serde_json::Value) -> Self {
        Self::from_json(topic, payload.to_string())
    }

    /// Takes the payload as JSON text and keeps its bytes unchanged.
    /// [`publish()`](crate::publish()) refuses text that is not JSON.
    pub fn from_json(topic: impl Into<String>, payload: impl Into<String>) -> Self {
        NewMessage {
            topic: topic.into(),
            tenant: None,
            key: None,
            payload: payload.into(),
            binary: None,
            headers: BTreeMap::new(),
            dedup_key: None,
            delay: Duration::ZERO,
            expires: None,
        }
    }

    /// Takes any bytes as the payload, with a content type such as `application/x-protobuf`.
    pub fn binary(
        topic: impl Into<String>,
        payload: impl AsRef<[u8]>,
        content_type: impl Into<String>,
    ) -> Self {
        let binary = Binary { content_type: content_type.into(), bytes: payload.as_ref().len() };
        NewMessage {
            binary: Some(binary),
            ..Self::from_json(topic, binary::encode(payload.as_ref()))
        }
    }

    /// Sets the value of the distribution column. An outbox on Citus requires it, and others reject
    /// it.
    pub fn tenant(mut self, tenant: impl ToString) -> Self {
        self.tenant = Some(tenant.to_string());
        self
    }

    /// Sets the key. Messages of one topic and key belong to one target: an endpoint, a tenant, an
    /// aggregate.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Adds a header; a second header of the same name replaces the first.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }

    /// Sets the dedup key: the message is not inserted while another with the same topic and dedup
    /// key is in the table.
    pub fn dedup_key(mut self, dedup_key: impl Into<String>) -> Self {
        self.dedup_key = Some(dedup_key.into());
        self
    }

    /// Makes the message due this long after its transaction began.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.delay = delay;
        self
    }

    /// Sets when the message expires, counted from the start of its transaction. If it is not
    /// delivered by then, it becomes a dead letter with the reason `expired`.
    pub fn expires(mut self, expires: Duration) -> Self {
        self.expires = Some(expires);
        self
    }

    pub(crate) fn delay_ms(&self) -> i64 {
        milliseconds(self.delay)
    }

    pub(crate) fn expires_ms(&self) -> Option<i64> {
        self.expires.map(milliseconds)
    }

    pub(crate) fn headers_json(&self) -> String {
        self.all_headers().to_string()
    }

    /// Returns the headers, including the one that holds a binary payload's content type.
    pub(crate) fn all_headers(&self) -> serde_json::Value {
        let mut headers = serde_json::json!(self.headers);
        if let Some(binary) = &self.binary {
            headers[CONTENT_TYPE_HEADER] = binary.content_type.as_str().into();
        }
        headers
    }

    /// Returns the topic, and the key, dedup key and tenant if they are set. Each comes with its
    /// field's name, for errors.
    pub(crate) fn identifiers(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let names = [
            ("topic", Some(&self.topic)),
            ("key", self.key.as_ref()),
            ("dedup key", self.dedup_key.as_ref()),
            ("tenant", self.tenant.as_ref()),
        ];
        names.into_iter().filter_map(|(field, text)| Some((field, text?)))
    }

    /// Refuses a message that no relay could deliver, and says which field is wrong.
    pub(crate) fn check(&self, payload_max: u64) -> Result<(), PublishError> {
        let refuse = |text: String| Err(PublishError::Invalid(text));
        if self.topic.is_empty() {
            return refuse("the topic is empty".into());
        }
        if let Some((field, text)) = self.identifiers().find(|(_, text)| text.contains('\0')) {
            return refuse(format!("the {field} {text:?} contains a NUL"));
        }
        for (name, value) in &self.headers {
            if name.contains('\0') || value.contains('\0') {
                return refuse(format!("the header {name:?} contains a NUL"));
            }
        }
        match &self.binary {
            Some(binary) => {
                binary::check_content_type(&binary.content_type).map_err(PublishError::Invalid)?
            }
            None if self.headers.contains_key(CONTENT_TYPE_HEADER) => {
                return refuse(format!(
                    "the header {CONTENT_TYPE_HEADER:?} is reserved; pass a content type instead"
                ));
            }
            None => {}
        }
        let bytes = self.binary.as_ref().map_or(self.payload.len(), |binary| binary.bytes) as u64;
        if bytes > payload_max {
            return refuse(format!(
                "the payload has {bytes} bytes, more than the {payload_max} that are allowed; store the data elsewhere and publish a reference to it"
            ));
        }
        if let Err(error) = serde_json::from_str::<IgnoredAny>(&self.payload) {
            return refuse(format!("the payload is not JSON: {error}"));
        }
        Ok(())
    }
}

pub(crate) fn milliseconds(duration: Duration) -> i64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX).min(WAIT_MS_MAX) as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(message: NewMessage) -> String {
        message.check(16).unwrap_err().to_string()
    }

    #[test]
    fn an_undeliverable_message_is_refused_with_the_name_of_the_field() {
        assert_eq!(refusal(NewMessage::from_json("", "1")), "the topic is empty");
        assert_eq!(refusal(NewMessage::from_json("a\0", "1")), r#"the topic "a\0" contains a NUL"#);
        assert_eq!(
            refusal(NewMessage::from_json("a", "1").key("k\0")),
            r#"the key "k\0" contains a NUL"#
        );
        assert_eq!(
            refusal(NewMessage::from_json("a", "1").dedup_key("\0")),
            r#"the dedup key "\0" contains a NUL"#
        );
        assert_eq!(
            refusal(NewMessage::from_json("a", "1").header("h", "\0")),
            r#"the header "h" contains a NUL"#
        );
        assert!(
            refusal(NewMessage::from_json("a", "{")).starts_with("the payload is not JSON: EOF")
        );
        assert!(
            refusal(NewMessage::from_json("a", "1 2"))
                .starts_with("the payload is not JSON: trailing")
        );
        assert!(
            refusal(NewMessage::from_json("a", "12345678901234567"))
                .starts_with("the payload has 17 bytes, more than the 16")
        );
        assert!(NewMessage::from_json("a", r#"{"b":1,"b":2}"#).check(16).is_ok());
    }

    #[test]
    fn a_binary_payload_is_measured_before_encoding_and_needs_a_valid_content_type() {
        assert!(NewMessage::binary("a", [0xff; 16], "a/b").check(16).is_ok());
        assert!(
            refusal(NewMessage::binary("a", [0xff; 17], "a/b"))
                .starts_with("the payload has 17 bytes")
        );
        assert!(
            refusal(NewMessage::binary("a", b"", "proto"))
                .starts_with("the content type \"proto\" is invalid")
        );
        assert!(
            refusal(NewMessage::from_json("a", "1").header(CONTENT_TYPE_HEADER, "a/b"))
                .contains("is reserved")
        );
    }
}
