//! Parses and validates the manifest's `[settings]`.

use outboxd_placeholders::Template;
use outboxd_plugin::broker::Protocol;

use crate::kafka::{self, KafkaSettings};
use crate::properties::header_of;

const KNOWN: &str = "broker, destination, key, header.NAME, property.NAME, format, source, type, subject, tombstones, compact_json";

/// The form of a message on the broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// Payload and headers as they are.
    #[default]
    Raw,
    /// A CloudEvent with its attributes in headers.
    Binary,
    /// A CloudEvent as one JSON object.
    Structured,
}

/// Which broker to send to, and how to build its messages.
#[derive(Debug, Default)]
pub struct Settings {
    /// `broker`: a name from `[brokers]` in outboxd.toml. Required.
    pub broker: String,
    /// `destination`. Default: the message's topic.
    pub destination: Option<Template>,
    /// `key`. If it is empty, no key is sent. Default: the message's key, if it has one.
    pub key: Option<Template>,
    /// `header.NAME`: an extra header. Its name keeps its letter case, which brokers distinguish.
    pub headers: Vec<(String, Template)>,
    /// `property.NAME`: RabbitMQ's message properties, each under the name of the header that
    /// carries it.
    pub properties: Vec<(String, Template)>,
    pub format: Format,
    /// `source` of a CloudEvent. Default: `/outboxd`.
    pub source: Option<Template>,
    /// `type` of a CloudEvent. Default: the message's topic.
    pub event_type: Option<Template>,
    /// `subject` of a CloudEvent. Default: none.
    pub subject: Option<Template>,
    /// `tombstones`: a payload that is `null` or empty is sent without a body.
    pub tombstones: bool,
    /// `compact_json`: a JSON payload is sent without white space.
    pub compact_json: bool,
    pub kafka: KafkaSettings,
}

impl Settings {
    /// Parses the entries of `wasi:config/store`. An unknown key is an error, so that a misspelled
    /// `destination` doesn't silently send messages elsewhere.
    pub fn parse(entries: impl IntoIterator<Item = (String, String)>) -> Result<Settings, String> {
        let mut settings = Settings::default();
        for (name, value) in entries {
            match name.as_str() {
                "broker" => settings.broker = value,
                "destination" => settings.destination = Some(not_empty(&name, &value)?),
                "key" => settings.key = Some(template(&name, &value)?),
                "format" => settings.format = format(&value)?,
                "source" => settings.source = Some(not_empty(&name, &value)?),
                "type" => settings.event_type = Some(not_empty(&name, &value)?),
                "subject" => settings.subject = Some(not_empty(&name, &value)?),
                "tombstones" => settings.tombstones = boolean(&name, &value)?,
                "compact_json" => settings.compact_json = boolean(&name, &value)?,
                _ if kafka::NAMES.contains(&name.as_str()) => settings.kafka.add(name, value)?,
                _ if name.starts_with("property.") => {
                    let header = header_of(&name["property.".len()..], &value)?;
                    settings.properties.push((header, template(&name, &value)?));
                }
                _ => match name.strip_prefix("header.").filter(|header| !header.is_empty()) {
                    Some(header) => {
                        settings.headers.push((header.into(), template(&name, &value)?))
                    }
                    None => {
                        return Err(format!(
                            "unknown setting {name:?}; known: {KNOWN}, {}",
                            kafka::NAMES.join(", ")
                        ));
                    }
                },
            }
        }
        settings.check()?;
        settings.kafka.check()?;
        Ok(settings)
    }

    /// Rejects settings that belong to another protocol than the broker's.
    pub fn check_protocol(&self, protocol: Protocol) -> Result<(), String> {
        if let Some(name) = self.kafka.first_name().filter(|_| protocol != Protocol::Kafka) {
            return Err(format!(
                "setting `{name}` is for Kafka; for broker {:?}, leave it out",
                self.broker
            ));
        }
        if protocol == Protocol::Amqp || self.properties.is_empty() {
            return Ok(());
        }
        Err(format!(
            "settings `property.NAME` are for RabbitMQ; for broker {:?}, use `header.NAME`",
            self.broker
        ))
    }

    fn check(&self) -> Result<(), &'static str> {
        let has_attributes =
            self.source.is_some() || self.event_type.is_some() || self.subject.is_some();
        if self.broker.is_empty() {
            Err(
                "setting `broker` is missing: name a broker of outboxd.toml, in [settings] of the manifest",
            )
        } else if self.format == Format::Raw && has_attributes {
            Err(
                "settings `source`, `type` and `subject` are for CloudEvents: set `format`, or leave them out",
            )
        } else if self.format == Format::Structured && self.tombstones {
            Err(
                "setting `tombstones` needs another `format`: a structured CloudEvent always has a body",
            )
        } else if self.format != Format::Raw && self.kafka.is_json("value_converter") {
            Err(
                "setting `value_converter` would make a CloudEvent unreadable: leave it or `format` out",
            )
        } else {
            Ok(())
        }
    }
}

fn template(name: &str, value: &str) -> Result<Template, String> {
    if value.contains("{{secret:") {
        return Err(format!(
            "setting `{name}` names a secret, which is filled in for HTTP only: leave it out"
        ));
    }
    Template::setting(name, value)
}

fn not_empty(name: &str, value: &str) -> Result<Template, String> {
    match value {
        "" => Err(format!("setting `{name}` is empty; leave it out for its default")),
        _ => template(name, value),
    }
}

fn format(value: &str) -> Result<Format, String> {
    match value {
        "raw" => Ok(Format::Raw),
        "cloudevents-binary" => Ok(Format::Binary),
        "cloudevents-structured" => Ok(Format::Structured),
        _ => Err(format!(
            "setting `format` is {value:?}; it can be \"raw\", \"cloudevents-binary\" or \"cloudevents-structured\""
        )),
    }
}

fn boolean(name: &str, value: &str) -> Result<bool, String> {
    value
        .parse()
        .map_err(|_| format!("setting `{name}` is {value:?}; it can be \"true\" or \"false\""))
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
    }

    pub fn with_a_broker(entries: &[(&str, &str)]) -> Result<Settings, String> {
        Settings::parse(pairs(&[&[("broker", "events")], entries].concat()))
    }

    #[test]
    fn invalid_settings_are_reported() {
        assert!(Settings::parse([]).unwrap_err().contains("`broker` is missing"));
        for (entries, expected) in [
            (&[("destinaton", "orders")][..], "unknown setting \"destinaton\""),
            (&[("header.", "a")], "unknown setting \"header.\""),
            (&[("destination", "")], "`destination` is empty"),
            (&[("key", "{kay}")], "setting `key`: {kay} is not a known placeholder"),
            (&[("header.token", "{{secret:TOKEN}}")], "for HTTP only"),
            (&[("format", "cloudevents")], "\"cloudevents-binary\""),
            (&[("property.user_id", "a")], "unknown property \"user_id\""),
            (&[("property.priority", "high")], "from 0 to 255"),
            (&[("property.expiration", "5s")], "milliseconds"),
            (&[("partition", "-1")], "a whole number from 0"),
            (&[("timestamp_ms", "now")], "a placeholder"),
            (&[("value_converter", "avro")], "\"string\" or \"json\""),
            (
                &[("value_converter", "json"), ("value_schema", r#"{"type":"struct"}"#)],
                "the schema of a string",
            ),
            (&[("value_converter", "json"), ("format", "cloudevents-binary")], "unreadable"),
            (&[("key_schema", r#"{"type":"string"}"#)], "requires key_converter"),
            (&[("source", "/shop")], "set `format`"),
            (&[("tombstones", "yes")], "\"true\" or \"false\""),
            (&[("tombstones", "true"), ("format", "cloudevents-structured")], "always has a body"),
        ] {
            let error = with_a_broker(entries).unwrap_err();

            assert!(error.contains(expected), "{error}");
        }
    }
}
