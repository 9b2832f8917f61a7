//! The settings that only apply to Kafka records. The plugin passes each to the host in a reserved
//! header, and the host encodes the record.

use std::collections::BTreeMap;

use outboxd_placeholders::{Fields, Template};
use serde_json::Value;

pub const HEADER_PREFIX: &str = "outboxd:kafka-";
pub const NAMES: [&str; 6] =
    ["partition", "timestamp_ms", "key_converter", "key_schema", "value_converter", "value_schema"];

#[derive(Debug, Default)]
pub struct KafkaSettings {
    /// The settings that are the same for every message.
    fixed: BTreeMap<String, String>,
    /// The settings that contain a placeholder.
    templates: Vec<(String, Template)>,
}

impl KafkaSettings {
    /// Adds one of [`NAMES`]. A fixed value is checked here, so that a wrong setting does not
    /// dead-letter every message.
    pub fn add(&mut self, name: String, value: String) -> Result<(), String> {
        let (is_valid, expected) = match name.as_str() {
            "partition" | "timestamp_ms" if value.contains('{') => {
                let template = Template::setting(&name, &value)?;
                self.templates.push((name, template));
                return Ok(());
            }
            "partition" => {
                (value.parse::<i32>().is_ok_and(|number| number >= 0), "a whole number from 0")
            }
            "timestamp_ms" => (false, "a placeholder such as \"{header.time}\""),
            "key_converter" => {
                (matches!(&*value, "string" | "json" | "hex"), "\"string\", \"json\" or \"hex\"")
            }
            "value_converter" => (matches!(&*value, "string" | "json"), "\"string\" or \"json\""),
            _ => (
                is_string_schema(&value),
                r#"the schema of a string, such as {"type":"string","optional":false}"#,
            ),
        };
        if !is_valid {
            return Err(format!("setting `{name}` is {value:?}; it must be {expected}"));
        }
        self.fixed.insert(name, value);
        Ok(())
    }

    pub fn check(&self) -> Result<(), String> {
        for (schema, converter) in
            [("key_schema", "key_converter"), ("value_schema", "value_converter")]
        {
            if self.fixed.contains_key(schema) && !self.is_json(converter) {
                return Err(format!("setting `{schema}` requires {converter} = \"json\""));
            }
        }
        Ok(())
    }

    pub fn is_json(&self, converter: &str) -> bool {
        self.fixed.get(converter).is_some_and(|value| value == "json")
    }

    /// Returns the name of any Kafka setting that is set.
    pub fn first_name(&self) -> Option<&String> {
        self.fixed.keys().chain(self.templates.iter().map(|(name, _)| name)).next()
    }

    /// Returns the reserved headers for a message. If the message lacks a placeholder's value, that
    /// header is left out and Kafka's default applies, as with a null column in Debezium.
    pub fn headers(&self, message: &Fields<'_>) -> impl Iterator<Item = (String, String)> {
        let fixed = self.fixed.iter().map(|(name, value)| (name, value.clone()));
        let filled = self
            .templates
            .iter()
            .filter_map(|(name, template)| Some((name, template.text(message).ok()?)));
        fixed
            .chain(filled)
            .map(|(name, value)| (format!("{HEADER_PREFIX}{}", name.replace('_', "-")), value))
    }
}

fn is_string_schema(text: &str) -> bool {
    serde_json::from_str::<Value>(text).is_ok_and(|schema| schema["type"] == "string")
}
