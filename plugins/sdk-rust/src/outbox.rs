//! Publishes follow-up messages, on the topics in the manifest's `[grants] publish`.

use std::time::Duration;

use serde::Serialize;

use crate::bindings::outboxd::plugin::outbox;
use crate::{CONTENT_TYPE_HEADER, Failure, milliseconds, to_json};

/// A message to publish.
#[must_use = "a message is lost unless it is published"]
pub struct NewMessage(outbox::NewMessage);

/// Starts a message with `payload` as JSON.
pub fn message(topic: &str, payload: &impl Serialize) -> Result<NewMessage, Failure> {
    Ok(raw_message(topic, to_json("payload", payload)?))
}

/// Starts a message whose payload is already encoded as JSON.
pub fn raw_message(topic: &str, payload: impl Into<Vec<u8>>) -> NewMessage {
    let payload = payload.into();
    NewMessage(outbox::NewMessage {
        topic: topic.into(),
        key: None,
        payload,
        headers: vec![],
        delay_ms: 0,
    })
}

/// Starts a message with a binary payload, such as Protobuf with the content type
/// `application/x-protobuf`.
pub fn binary_message(topic: &str, payload: impl Into<Vec<u8>>, content_type: &str) -> NewMessage {
    let mut message = raw_message(topic, payload);
    message.0.headers.push((CONTENT_TYPE_HEADER.into(), content_type.into()));
    message
}

impl NewMessage {
    /// Sets the key.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.0.key = Some(key.into());
        self
    }

    /// Adds a header. [`CONTENT_TYPE_HEADER`] is skipped, so that you can forward the headers of a
    /// binary message.
    pub fn header(mut self, name: &str, value: impl Into<String>) -> Self {
        if name != CONTENT_TYPE_HEADER {
            self.0.headers.push((name.into(), value.into()));
        }
        self
    }

    /// Sets the wait before the first attempt.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.0.delay_ms = milliseconds(delay);
        self
    }

    /// Publishes the message, in the same transaction that marks the current message as delivered.
    /// If it is invalid or its topic is not granted, the host ends the attempt here.
    pub fn publish(self) {
        outbox::publish(&self.0);
    }
}
