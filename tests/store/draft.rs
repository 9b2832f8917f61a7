//! A builder for test messages, which works for the store in memory and for the Rust client.

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_client::NewMessage;
use outboxd_core::binary::{self, CONTENT_TYPE_HEADER};
use outboxd_fakes::MemoryMessage;

/// A message to publish.
#[derive(Clone, Debug)]
pub struct Draft(MemoryMessage);

pub fn draft(topic: &str) -> Draft {
    Draft(MemoryMessage {
        topic: topic.into(),
        payload: b"{}".to_vec(),
        ..MemoryMessage::default()
    })
}

impl Draft {
    pub fn payload(mut self, payload: impl Into<Vec<u8>>) -> Self {
        self.0.payload = payload.into();
        self
    }

    /// Call it after [`Draft::headers`].
    pub fn binary(mut self, payload: &[u8], content_type: &str) -> Self {
        self.0.headers.insert(CONTENT_TYPE_HEADER.into(), content_type.into());
        self.payload(binary::encode(payload))
    }

    pub fn key(mut self, key: &str) -> Self {
        self.0.key = Some(key.into());
        self
    }

    pub fn headers(mut self, headers: &[(&str, &str)]) -> Self {
        self.0.headers = headers
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect::<BTreeMap<_, _>>();
        self
    }

    pub fn dedup_key(mut self, dedup_key: &str) -> Self {
        self.0.dedup_key = Some(dedup_key.into());
        self
    }

    pub fn delay(mut self, delay: Duration) -> Self {
        self.0.delay = delay;
        self
    }

    pub fn expires(mut self, expires: Duration) -> Self {
        self.0.expires = Some(expires);
        self
    }

    pub fn in_memory(self) -> MemoryMessage {
        self.0
    }

    pub fn new_message(self) -> NewMessage {
        let MemoryMessage { topic, key, payload, mut headers, dedup_key, delay, expires, .. } =
            self.0;
        let mut message = match headers.remove(CONTENT_TYPE_HEADER) {
            Some(content_type) => NewMessage::binary(topic, binary::decode(payload), content_type),
            None => NewMessage::from_json(topic, String::from_utf8(payload).expect("text")),
        }
        .delay(delay);
        if let Some(key) = key {
            message = message.key(key);
        }
        for (name, value) in headers {
            message = message.header(name, value);
        }
        if let Some(dedup_key) = dedup_key {
            message = message.dedup_key(dedup_key);
        }
        if let Some(expires) = expires {
            message = message.expires(expires);
        }
        message
    }
}
