//! Converts a message to a Kafka record.
//!
//! The plugin contract has no fields for a record's options, so each is passed as a header
//! `outboxd:kafka-NAME`.

mod json_converter;

use std::borrow::Cow;

use outboxd_core::safe_text;

use crate::BrokerError;
use crate::message::Outgoing;

pub(crate) const OPTION_PREFIX: &str = "outboxd:kafka-";

#[cfg_attr(
    not(feature = "kafka"),
    allow(dead_code, reason = "test cases check records without the client")
)]
#[derive(Debug)]
pub(crate) struct Record<'a> {
    pub(crate) message: &'a Outgoing,
    pub(crate) key: Option<Cow<'a, [u8]>>,
    pub(crate) value: Option<Cow<'a, [u8]>>,
    pub(crate) partition: Option<i32>,
    pub(crate) timestamp_ms: Option<i64>,
}

/// How a key or a value is encoded. The converter's name is `string` (the default), `json` or
/// `hex`.
#[derive(Default)]
struct Converter<'a> {
    name: Option<&'a str>,
    schema: Option<&'a str>,
}

impl Record<'_> {
    /// Whether both records certainly go to the same partition.
    #[cfg(feature = "kafka")]
    pub(crate) fn shares_partition(&self, other: &Record<'_>) -> bool {
        let has_same_key = self.key.is_some() && self.key == other.key;
        self.message.destination == other.message.destination
            && self.partition == other.partition
            && (self.partition.is_some() || has_same_key)
    }

    pub(crate) fn of(message: &Outgoing) -> Result<Record<'_>, BrokerError> {
        let mut record =
            Record { message, key: None, value: None, partition: None, timestamp_ms: None };
        let mut key_converter = Converter::default();
        let mut value_converter = Converter::default();
        for (name, text) in &message.headers {
            let Some(option) = name.strip_prefix(OPTION_PREFIX) else { continue };
            match option {
                // An empty value leaves the option unset.
                _ if text.is_empty() => {}
                "partition" => {
                    let number = text.parse().ok().filter(|number| *number >= 0);
                    record.partition =
                        Some(number.ok_or_else(|| invalid(option, text, "a whole number from 0"))?);
                }
                "timestamp-ms" => {
                    // librdkafka would replace zero with the current time.
                    let number = text.parse().ok().filter(|number| *number > 0);
                    let error =
                        || invalid("timestamp", text, "a whole number of milliseconds after 1970");
                    record.timestamp_ms = Some(number.ok_or_else(error)?);
                }
                "key-converter" => key_converter.name = Some(text),
                "key-schema" => key_converter.schema = Some(text),
                "value-converter" => value_converter.name = Some(text),
                "value-schema" => value_converter.schema = Some(text),
                _ => return Err(invalid("header", name, "a known option of a Kafka record")),
            }
        }
        record.key = key_converter.convert("key", message.key.as_deref().map(str::as_bytes))?;
        record.value = match message.body.as_deref() {
            // A message without a body is a tombstone, which no converter changes.
            None => None,
            // The JSON converter writes this body as a null, not as the string "null".
            Some(b"null") if value_converter.name == Some("json") => {
                value_converter.convert("value", None)?
            }
            body => value_converter.convert("value", body)?,
        };
        Ok(record)
    }
}

impl Converter<'_> {
    /// Encodes a key or a value. `part` says which of the two it is, for errors.
    fn convert<'a>(
        &self,
        part: &str,
        bytes: Option<&'a [u8]>,
    ) -> Result<Option<Cow<'a, [u8]>>, BrokerError> {
        match (self.name.unwrap_or("string"), self.schema) {
            ("json", Some(schema)) if !json_converter::is_string_schema(schema) => {
                Err(invalid(&format!("{part} schema"), schema, "the schema of a string"))
            }
            ("json", schema) => {
                let not_text = |_| {
                    BrokerError::Refused(format!(
                        "the {part} must be UTF-8 for the converter \"json\""
                    ))
                };
                let text = bytes.map(str::from_utf8).transpose().map_err(not_text)?;
                Ok(Some(json_converter::encode(text, schema).into_bytes().into()))
            }
            (name, Some(_)) => {
                Err(invalid(&format!("{part} converter"), name, "\"json\" if there is a schema"))
            }
            ("string", None) => Ok(bytes.map(Cow::Borrowed)),
            ("hex", None) => {
                let Some(digits) = bytes else { return Ok(None) };
                let error = |_| {
                    invalid(part, &String::from_utf8_lossy(digits), "pairs of hexadecimal digits")
                };
                Ok(Some(hex::decode(digits).map_err(error)?.into()))
            }
            (name, None) => {
                Err(invalid(&format!("{part} converter"), name, "\"string\", \"json\" or \"hex\""))
            }
        }
    }
}

fn invalid(what: &str, value: &str, expected: &str) -> BrokerError {
    BrokerError::Refused(format!("{what} {:?} must be {expected}", safe_text(value, 100)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Protocol;

    fn message(
        key: Option<&str>,
        body: Option<&'static [u8]>,
        options: &[(&str, &str)],
    ) -> Outgoing {
        let headers = options
            .iter()
            .map(|(name, value)| (format!("{OPTION_PREFIX}{name}"), value.to_string()))
            .collect();
        Outgoing {
            destination: "a".into(),
            id: "1".into(),
            key: key.map(Into::into),
            headers,
            body: body.map(Into::into),
            ..Outgoing::default()
        }
    }

    #[test]
    fn the_json_converter_writes_null_except_for_a_tombstone() {
        let options = [("key-converter", "json"), ("value-converter", "json")];
        let null = Some(&b"null"[..]);

        for body in [None, null] {
            let message = message(None, body, &options);
            let record = Record::of(&message).unwrap();

            assert_eq!((record.key.as_deref(), record.value.as_deref()), (null, body));
        }
    }

    #[test]
    fn what_cannot_be_written_is_refused() {
        for (options, words) in [
            (&[("partition", "-1")][..], "partition \"-1\" must be"),
            (&[("partition", "2147483648")], "a whole number"),
            (&[("timestamp-ms", "0")], "milliseconds after 1970"),
            (&[("key-converter", "hex")], "key \"abc\" must be pairs"),
            (&[("key-converter", "avro")], "key converter \"avro\""),
            (&[("key-schema", r#"{"type":"string"}"#)], "if there is a schema"),
            (
                &[("key-converter", "json"), ("key-schema", r#"{"type":"int64"}"#)],
                "the schema of a string",
            ),
            (&[("value-converter", "json")], "must be UTF-8"),
            (&[("offset", "1")], "a known option"),
        ] {
            let error =
                message(Some("abc"), Some(b"\xff"), options).check(Protocol::Kafka).unwrap_err();

            assert!(matches!(&error, BrokerError::Refused(why) if why.contains(words)), "{error}");
        }
        let error = message(None, None, &[("partition", "1")]).check(Protocol::Nats).unwrap_err();
        assert!(error.to_string().contains("only for Kafka"), "{error}");
    }
}
