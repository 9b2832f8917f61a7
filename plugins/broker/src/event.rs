//! A message as a CloudEvent 1.0, and its form in each protocol's binding. Redis has no binding, and gets Kafka's names.

use outboxd_placeholders::{Fields, percent_encoded};
use outboxd_plugin::broker::Protocol;
use outboxd_plugin::json;

use crate::settings::Settings;
use crate::time::rfc3339;

/// The attributes of an event, by name.
pub struct Event(Vec<(&'static str, String)>);

impl Event {
    pub fn of(message: &Fields<'_>, created_at_ms: u64, settings: &Settings) -> Result<Event, String> {
        let source = settings.source.as_ref().map(|source| source.url(message)).transpose()?;
        let event_type = settings.event_type.as_ref().map(|event_type| event_type.text(message)).transpose()?;
        let mut attributes = vec![
            ("specversion", "1.0".into()),
            ("id", message.id.into()),
            ("source", source.unwrap_or_else(|| "/outboxd".into())),
            ("type", event_type.unwrap_or_else(|| message.topic.into())),
            ("time", rfc3339(created_at_ms)),
            ("datacontenttype", "application/json".into()),
        ];
        if let Some(subject) = &settings.subject {
            attributes.push(("subject", subject.text(message)?));
        }
        attributes.extend(message.key.filter(|key| !key.is_empty()).map(|key| ("partitionkey", key.into())));
        Ok(Event(attributes))
    }

    /// The headers of the binary mode.
    pub fn headers(self, protocol: Protocol) -> impl Iterator<Item = (String, String)> {
        let is_plain_in_nats = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'%');
        self.0.into_iter().map(move |(name, value)| match protocol {
            Protocol::Nats => (format!("ce-{name}"), percent_encoded(&value, is_plain_in_nats)),
            _ if name == "datacontenttype" => ("content-type".into(), value),
            Protocol::Amqp => (format!("cloudEvents_{name}"), value),
            Protocol::Kafka | Protocol::Redis => (format!("ce_{name}"), value),
        })
    }

    /// The body of the structured mode. The payload is not parsed, so its numbers and its order stay as they are.
    pub fn around(self, payload: &[u8]) -> Vec<u8> {
        let members: String = self.0.iter().map(|(name, value)| format!("\"{name}\":{},", json!(value))).collect();
        [b"{", members.as_bytes(), b"\"data\":", payload, b"}"].concat()
    }
}

/// The header by which a receiver recognises the structured mode.
pub fn structured_header(protocol: Protocol) -> (String, String) {
    let name = if protocol == Protocol::Nats { "Content-Type" } else { "content-type" };
    (name.into(), "application/cloudevents+json; charset=UTF-8".into())
}
