//! Converts a message to a CloudEvent 1.0, in the form that each protocol's binding prescribes.
//!
//! In *binary mode*, the event's attributes are headers and the payload is the body. In *structured
//! mode*, the body is one JSON object with both. Redis has no binding, so it uses Kafka's header
//! names.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use outboxd_placeholders::{Fields, percent_encoded};
use outboxd_plugin::broker::Protocol;
use outboxd_plugin::json;

use crate::data::Data;
use crate::settings::Settings;
use outboxd_placeholders::time::rfc3339;

/// An event without its payload.
pub struct Event {
    attributes: Vec<(&'static str, String)>,
    data: Data,
}

impl Event {
    pub fn of(
        message: &Fields<'_>,
        created_at_ms: u64,
        data: Data,
        settings: &Settings,
    ) -> Result<Event, String> {
        let source = settings.source.as_ref().map(|source| source.url(message)).transpose()?;
        let event_type =
            settings.event_type.as_ref().map(|event_type| event_type.text(message)).transpose()?;
        let mut attributes = vec![
            ("specversion", "1.0".into()),
            ("id", message.id.into()),
            ("source", source.unwrap_or_else(|| "/outboxd".into())),
            ("type", event_type.unwrap_or_else(|| message.topic.into())),
            ("time", rfc3339(created_at_ms)),
            ("datacontenttype", data.media_type().into()),
        ];
        if let Some(subject) = &settings.subject {
            attributes.push(("subject", subject.text(message)?));
        }
        attributes.extend(
            message.key.filter(|key| !key.is_empty()).map(|key| ("partitionkey", key.into())),
        );
        Ok(Event { attributes, data })
    }

    /// The headers of the binary mode.
    pub fn headers(self, protocol: Protocol) -> impl Iterator<Item = (String, String)> {
        let is_plain_in_nats = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'%');
        self.attributes.into_iter().flat_map(move |(name, value)| match protocol {
            Protocol::Nats => {
                vec![(format!("ce-{name}"), percent_encoded(&value, is_plain_in_nats))]
            }
            _ if name == "datacontenttype" => vec![("content-type".into(), value)],
            // Both names are sent: that of the AMQP 1.0 binding, and that of Knative's RabbitMQ
            // binding, which the CloudEvents SDKs use.
            Protocol::Amqp => {
                vec![(format!("cloudEvents_{name}"), value.clone()), (format!("ce-{name}"), value)]
            }
            Protocol::Kafka | Protocol::Redis => vec![(format!("ce_{name}"), value)],
        })
    }

    /// Returns the body for structured mode. A JSON payload is copied byte for byte, so its numbers
    /// and the order of its members don't change.
    pub fn structured_body(self, payload: &[u8]) -> Vec<u8> {
        let member = |(name, value): &(&str, String)| format!("\"{name}\":{},", json!(value));
        let members: String = self.attributes.iter().map(member).collect();
        match self.data {
            Data::Json => [b"{", members.as_bytes(), b"\"data\":", payload, b"}"].concat(),
            Data::Bytes(_) => [
                b"{",
                members.as_bytes(),
                b"\"data_base64\":\"",
                STANDARD.encode(payload).as_bytes(),
                b"\"}",
            ]
            .concat(),
        }
    }
}

/// The header by which a receiver recognises the structured mode.
pub fn structured_header(protocol: Protocol) -> (String, String) {
    let name = if protocol == Protocol::Nats { "Content-Type" } else { "content-type" };
    (name.into(), "application/cloudevents+json; charset=UTF-8".into())
}
