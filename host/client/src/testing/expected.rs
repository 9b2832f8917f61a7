//! Compares messages with what a test expects, and describes the difference.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_core::binary;
use serde_json::{Map, Value, json};
use uuid::Uuid;

/// The most messages that a failure lists.
const LISTED_MAX: usize = 20;

/// The most characters that a failure shows of each message.
const LINE_CHARS_MAX: usize = 500;

/// A message in the outbox.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Message {
    pub id: Uuid,
    pub topic: String,
    /// The parsed JSON, or null if the payload is binary.
    pub payload: Value,
    /// The bytes of a binary payload.
    pub bytes: Option<Vec<u8>>,
    /// The content type of a binary payload.
    pub content_type: Option<String>,
    pub key: Option<String>,
    pub headers: BTreeMap<String, String>,
    pub dedup_key: Option<String>,
    /// The time from publishing until the message is due. It changes once a relay has claimed the
    /// message.
    pub delay: Duration,
}

impl Message {
    /// The fields that [`Expected`] can name.
    fn fields(&self) -> Value {
        let mut fields = match &self.bytes {
            Some(bytes) => {
                json!({ "content_type": self.content_type, "payload_base64": binary::to_base64(bytes) })
            }
            None => json!({ "payload": self.payload }),
        };
        fields["topic"] = json!(self.topic);
        if let Some(key) = &self.key {
            fields["key"] = json!(key);
        }
        if !self.headers.is_empty() {
            fields["headers"] = json!(self.headers);
        }
        fields
    }
}

/// Describes the messages that a test looks for.
#[derive(Clone, Debug)]
#[must_use]
pub struct Expected {
    fields: Value,
    pub(super) count: usize,
}

impl Expected {
    /// Matches every message.
    pub fn any() -> Self {
        Expected { fields: Map::new().into(), count: 1 }
    }

    /// Matches the messages of a topic.
    pub fn topic(topic: &str) -> Self {
        Expected { fields: json!({ "topic": topic }), count: 1 }
    }

    /// Requires a payload. An object matches one that has at least its keys, and an array matches
    /// element by element.
    pub fn payload(mut self, payload: Value) -> Self {
        self.fields["payload"] = payload;
        self
    }

    /// Requires a binary payload with exactly these bytes and this content type.
    pub fn binary(mut self, payload: impl AsRef<[u8]>, content_type: &str) -> Self {
        self.fields["payload_base64"] = binary::to_base64(payload.as_ref()).into();
        self.fields["content_type"] = content_type.into();
        self
    }

    /// Requires a key.
    pub fn key(mut self, key: &str) -> Self {
        self.fields["key"] = key.into();
        self
    }

    /// Requires a header. The message may have others too.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.fields["headers"][name] = value.into();
        self
    }

    /// Sets the number of matches that [`assert_published`](super::assert_published) expects.
    /// Default 1.
    pub fn count(mut self, count: usize) -> Self {
        self.count = count;
        self
    }

    pub(super) fn matches(&self, message: &Message) -> bool {
        contains(&message.fields(), &self.fields)
    }

    /// Returns the matching messages, or a description of the failure if their number is wrong.
    pub(super) fn check(&self, mut messages: Vec<Message>) -> Result<Vec<Message>, String> {
        let found: Vec<Message> =
            messages.iter().filter(|message| self.matches(message)).cloned().collect();
        if found.len() == self.count {
            return Ok(found);
        }
        let wanted = match self.count {
            0 => "no messages".to_owned(),
            1 => "1 message".to_owned(),
            count => format!("{count} messages"),
        };
        let fields = describe(&self.fields);
        let with = if fields.is_empty() { "" } else { " with " };
        let outbox = if messages.is_empty() { "is empty" } else { "contains:" };
        let mut lines = vec![format!(
            "expected {wanted}{with}{fields}, found {}; the outbox {outbox}",
            found.len()
        )];
        // The list may be cut, so show the matches first, and then other messages of the topic.
        messages.sort_by_cached_key(|message| {
            let has_topic = self.fields["topic"] == message.topic;
            Reverse((self.matches(message), has_topic))
        });
        lines.extend(
            messages
                .iter()
                .take(LISTED_MAX)
                .map(|message| format!("  {}", describe(&message.fields()))),
        );
        if messages.len() > LISTED_MAX {
            lines.push(format!("  and {} more", messages.len() - LISTED_MAX));
        }
        Err(lines.join("\n"))
    }
}

/// Whether `actual` matches `expected`. Objects in `actual` may have additional keys.
fn contains(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => {
            expected.iter().all(|(key, expected)| {
                actual.get(key).is_some_and(|actual| contains(actual, expected))
            })
        }
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && actual.iter().zip(expected).all(|(one, other)| contains(one, other))
        }
        // 12 and 12.0 are the same number in JSON.
        (Value::Number(one), Value::Number(other)) if one.is_f64() || other.is_f64() => {
            one.as_f64() == other.as_f64()
        }
        _ => actual == expected,
    }
}

/// Formats the fields of a message on one line, and truncates it.
fn describe(fields: &Value) -> String {
    let shown = ["topic", "key", "headers", "payload", "content_type", "payload_base64"]
        .map(|name| fields.get(name).map(|value| format!("{name} {value}")));
    let line = shown.into_iter().flatten().collect::<Vec<_>>().join(", ");
    match line.char_indices().nth(LINE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}
