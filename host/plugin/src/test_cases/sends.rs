//! The broker sends that a test case expects.

use std::collections::BTreeMap;

use outboxd_brokers::Outgoing;
use outboxd_core::safe_text;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::bytes::Base64;

/// An expected send. Omitted fields are not compared, and `null` means that the field must be
/// absent.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ExpectedSend {
    broker: String,
    destination: String,
    #[serde(default, deserialize_with = "present")]
    key: Option<Option<String>>,
    id: Option<String>,
    /// Required headers. Others are allowed.
    #[serde(default)]
    headers: BTreeMap<String, String>,
    /// A string is compared exactly, and any other value as JSON.
    #[serde(default, deserialize_with = "present")]
    body: Option<Value>,
    body_base64: Option<Base64>,
}

/// Deserializes a field as `Some` even if it is `null`, to tell that from an omitted field.
fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    field: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(field).map(Some)
}

impl ExpectedSend {
    pub(super) fn compare_all(
        expected: &[ExpectedSend],
        sent: &[(String, Outgoing)],
    ) -> Result<(), String> {
        if expected.len() != sent.len() {
            return Err(format!("expected {} sends, got {}", expected.len(), sent.len()));
        }
        (1..).zip(expected.iter().zip(sent)).try_for_each(|(n, (expected, (broker, message)))| {
            expected
                .compare(broker, message)
                .map_err(|why| format!("send {n}: {}", safe_text(&why, 1000)))
        })
    }

    fn compare(&self, broker: &str, sent: &Outgoing) -> Result<(), String> {
        expect_equal("broker", Some(&self.broker), Some(broker))?;
        expect_equal("destination", Some(&self.destination), Some(&sent.destination))?;
        if let Some(key) = &self.key {
            expect_equal("key", key.as_deref(), sent.key.as_deref())?;
        }
        if let Some(id) = &self.id {
            expect_equal("id", Some(id), Some(&sent.id))?;
        }
        for (name, value) in &self.headers {
            let actual = sent
                .headers
                .iter()
                .find(|(actual, _)| actual == name)
                .map(|(_, value)| value.as_str());
            expect_equal(&format!("header {name}"), Some(value), actual)?;
        }
        if let Some(expected) = &self.body_base64 {
            expected.compare("body", sent.body.as_deref().ok_or("expected a body, got none")?)?;
        }
        let is_same = match (&self.body, &sent.body) {
            (None, _) => true,
            (Some(Value::Null), body) => body.is_none(),
            (Some(_), None) => return Err("expected a body, got none".into()),
            (Some(Value::String(text)), Some(body)) => body == text,
            (Some(json), Some(body)) => {
                serde_json::from_slice::<Value>(body).is_ok_and(|body| body == *json)
            }
        };
        if is_same {
            Ok(())
        } else {
            Err(format!("expected a different body, got {}", String::from_utf8_lossy(sent.body())))
        }
    }
}

fn expect_equal(what: &str, expected: Option<&str>, actual: Option<&str>) -> Result<(), String> {
    let shown = |text: Option<&str>| text.map_or("none".into(), |text| format!("{text:?}"));
    if expected == actual {
        Ok(())
    } else {
        Err(format!("expected {what} {}, got {}", shown(expected), shown(actual)))
    }
}
