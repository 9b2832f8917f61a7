//! Sends messages to the brokers in the manifest's `[grants.brokers]`. The relay holds the
//! connections and the credentials.

use serde::Serialize;

use crate::bindings::outboxd::plugin::brokers::{self, SendError};
pub use crate::bindings::outboxd::plugin::brokers::{Outgoing, Protocol, protocol_of};
use crate::{Failure, Outcomes, add_default_header, cancel, context, retry, to_json};

/// The released WIT record can't get new fields, so a Kafka record's options are passed as headers
/// with this prefix.
const KAFKA_PREFIX: &str = "outboxd:kafka-";

/// A message that is being built. Without a body, it is a tombstone on Kafka, and empty on other
/// brokers.
#[must_use = "a message does nothing until you call `send`"]
pub struct Draft<'a> {
    broker: &'a str,
    message: Outgoing,
}

/// Starts a message to a Kafka topic, a NATS subject, a Redis stream, or a RabbitMQ queue or
/// `exchange/routing-key`.
pub fn to(broker: &str, destination: impl Into<String>) -> Draft<'_> {
    let message = Outgoing {
        destination: destination.into(),
        key: None,
        id: None,
        headers: vec![],
        body: None,
    };
    Draft { broker, message }
}

impl Draft<'_> {
    /// Sets the key, by which Kafka chooses the partition.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.message.key = Some(key.into());
        self
    }

    /// Sets a key of any bytes, for Kafka.
    pub fn binary_key(self, key: &[u8]) -> Self {
        let hex: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
        self.key(hex).kafka("key-converter", "hex")
    }

    /// Sets Kafka's partition, whatever the key.
    pub fn partition(self, partition: u32) -> Self {
        self.kafka("partition", partition)
    }

    /// Sets the timestamp of a Kafka record, in milliseconds since the epoch.
    pub fn timestamp_ms(self, timestamp_ms: u64) -> Self {
        self.kafka("timestamp-ms", timestamp_ms)
    }

    /// Writes the key as Kafka Connect's `JsonConverter` writes a string, with the JSON text of its
    /// schema if there is one.
    pub fn key_json_converter(self, schema: Option<&str>) -> Self {
        self.kafka("key-converter", "json").kafka("key-schema", schema.unwrap_or_default())
    }

    /// Like [`Draft::key_json_converter`], for the body.
    pub fn value_json_converter(self, schema: Option<&str>) -> Self {
        self.kafka("value-converter", "json").kafka("value-schema", schema.unwrap_or_default())
    }

    fn kafka(self, option: &str, value: impl ToString) -> Self {
        self.header(&format!("{KAFKA_PREFIX}{option}"), value.to_string())
    }

    /// Sets the ID by which duplicates are recognized. The default follows the destination, key
    /// and body.
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.message.id = Some(id.into());
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.message.headers.push((name.into(), value.into()));
        self
    }

    /// Sets the body.
    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.message.body = Some(body.into());
        self
    }

    /// Sets the body to `value` as JSON.
    pub fn json(self, value: &impl Serialize) -> Result<Self, Failure> {
        Ok(self.body(to_json("body", value)?))
    }

    /// Sends the message with the trace context, and fails as [`send`] does.
    pub fn send(mut self) -> Result<(), Failure> {
        if let Some(parent) = context::traceparent() {
            add_default_header(&mut self.message.headers, "traceparent", parent);
        }
        send(self.broker, &self.message)
    }
}

/// Sends the message unchanged, and waits for the broker to confirm it. The failure is a cancel if
/// the message itself is invalid, and a retry otherwise.
pub fn send(broker: &str, message: &Outgoing) -> Result<(), Failure> {
    brokers::send(broker, message).map_err(failure)
}

/// Sends up to 1,000 messages without waiting in between, and returns what [`send`] would for each.
/// Each message needs an ID.
#[must_use = "unless you return the failure, the message counts as delivered"]
pub fn send_all(broker: &str, messages: &[Outgoing]) -> Outcomes {
    brokers::send_all(broker, messages).into_iter().map(|sent| sent.map_err(failure)).collect()
}

fn failure(error: SendError) -> Failure {
    match error {
        SendError::Refused(why) => cancel(format!("refused: {why}")),
        SendError::Denied(why) => retry(format!("denied: {why}"), None),
        SendError::Unavailable(why) => retry(format!("unavailable: {why}"), None),
        SendError::Unknown(why) => retry(format!("unknown: {why}"), None),
    }
}
