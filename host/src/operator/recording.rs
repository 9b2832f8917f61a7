//! A real message with all that is known of it, and the golden message that is made of it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::{Checkpoint, MessageId};
use outboxd_store::{HistoryEntry, MessageDetail, OutboxAdmin, StoreError};
use serde_json::{Value, json};

/// Names of fields that hold secrets or tell of a person contain one of these.
const SENSITIVE: [&str; 25] = [
    "password",
    "passwd",
    "secret",
    "token",
    "auth",
    "apikey",
    "privatekey",
    "credential",
    "cookie",
    "signature",
    "session",
    "mail",
    "phone",
    "mobile",
    "name",
    "address",
    "street",
    "city",
    "zip",
    "postal",
    "birth",
    "iban",
    "card",
    "cvv",
    "ssn",
];
const STRUCK_OUT: &str = "redacted";
/// A shorter value is struck out in its own field alone: it would hit ordinary text. Bytes.
const ECHO_BYTES_MIN: usize = 4;

pub struct Recording {
    pub message: MessageDetail,
    pub checkpoint: Option<Checkpoint>,
}

/// The fields to strike out.
#[derive(Clone, Debug, Default)]
pub struct Strike {
    /// Names of fields at any depth, and of headers. `key` is also the message's key.
    pub fields: Vec<String>,
    /// Also strikes out fields with the usual names of secrets and personal data, and mail addresses.
    pub usual: bool,
}

impl Recording {
    pub async fn load(store: &dyn OutboxAdmin, id: MessageId) -> Result<Option<Recording>, StoreError> {
        let Some(message) = store.whole(id).await? else { return Ok(None) };
        Ok(Some(Recording { message, checkpoint: store.checkpoint(id).await? }))
    }

    /// The payload, unless it could not be read byte for byte.
    pub fn payload(&self) -> Result<&str, String> {
        match &self.message.payload {
            Some(payload) if payload.len() as u64 == self.message.payload_bytes => Ok(payload),
            Some(_) => Err("its payload is not UTF-8".into()),
            None => Err(format!("its payload has {} bytes, more than payload_max", self.message.payload_bytes)),
        }
    }

    /// The headers as a plugin sees them.
    pub fn headers(&self) -> BTreeMap<String, String> {
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        self.message
            .headers
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, value)| (name.clone(), text(value)))
            .collect()
    }

    /// The latest attempt that asked a target, with the answer as a golden message's reply.
    pub fn answer(&self) -> Option<(&HistoryEntry, Value)> {
        let attempt = self.message.history.iter().rfind(|entry| entry.unanswered || entry.http_status.is_some())?;
        let reply = match attempt.unanswered {
            true => json!({ "error": "connect" }),
            false => json!({ "status": attempt.http_status, "body": attempt.response }),
        };
        Some((attempt, reply))
    }

    /// Writes a golden message that expects `outcome`. The target answers as it did; if a success is expected and it did
    /// not accept the message, it answers 200. Also answers the names of the fields that were struck out.
    pub fn golden(&self, outcome: &str, strike: &Strike) -> Result<(Value, BTreeSet<String>), String> {
        let summary = &self.message.summary;
        let mut payload: Value =
            serde_json::from_str(self.payload()?).map_err(|error| format!("its payload is not JSON: {error}"))?;
        let is_accepted = |reply: &Value| matches!(reply["status"].as_u64(), Some(200..300));
        let reply = self.answer().map(|(_, reply)| reply).filter(|reply| outcome != "success" || is_accepted(reply));
        let mut reply = reply.unwrap_or_else(|| json!({ "status": 200 }));
        let saved = self.checkpoint.as_ref().map(|saved| str::from_utf8(&saved.bytes)).transpose();
        let mut saved = saved.map_err(|_| "its checkpoint is not text")?.map_or(Value::Null, structured);
        let mut body = reply["body"].as_str().map_or(Value::Null, structured);
        let (mut key, mut headers) = (json!({ "key": summary.key }), json!(self.headers()));

        let struck = strike.out(&mut [&mut payload, &mut key, &mut headers, &mut saved, &mut body])?;
        if let Some(recorded) = reply.get_mut("body") {
            // The fields of an answer that was cut short, or is no JSON, cannot be told apart.
            *recorded = if body.is_string() && (strike.usual || !struck.is_empty()) { STRUCK_OUT.into() } else { body };
        }
        let mut golden = json!({
            "message": {
                "id": summary.id,
                "topic": summary.topic,
                "key": key["key"],
                "headers": headers,
                "payload": payload,
                "created_at_ms": summary.created_at_ms.max(0),
            },
            "replies": [reply],
            "expect": { "outcome": outcome },
        });
        if !saved.is_null() {
            golden["saved"] = saved;
        }
        Ok((golden, struck))
    }
}

/// A JSON object or list as such, and any other text as it is.
fn structured(text: &str) -> Value {
    serde_json::from_str(text).ok().filter(|value: &Value| value.is_object() || value.is_array()).unwrap_or(text.into())
}

/// The names and the texts that were struck out.
#[derive(Default)]
struct Struck {
    names: BTreeSet<String>,
    texts: BTreeSet<String>,
}

impl Strike {
    /// Strikes out the fields, and then their texts wherever else they stand. A named field that is nowhere is an error,
    /// since its value would stay in the file under the right name.
    fn out(&self, parts: &mut [&mut Value]) -> Result<BTreeSet<String>, String> {
        let mut struck = Struck::default();
        parts.iter_mut().for_each(|part| self.visit("payload", part, &mut struck));
        let is_struck = |field: &&String| struck.names.iter().any(|name| name.eq_ignore_ascii_case(field));
        if let Some(field) = self.fields.iter().find(|field| !is_struck(field)) {
            return Err(format!("it has no field or header {field:?} to strike out"));
        }
        let mut echoes: Vec<&String> = struck.texts.iter().filter(|text| text.len() >= ECHO_BYTES_MIN).collect();
        echoes.retain(|echo| !STRUCK_OUT_MAIL.contains(*echo));
        echoes.sort_by_key(|text| Reverse(text.len()));
        for part in parts {
            each_leaf(part, &mut |leaf| {
                if let Value::String(text) = leaf {
                    *text = echoes.iter().fold(text.clone(), |text, echo| text.replace(*echo, STRUCK_OUT));
                }
            });
        }
        Ok(struck.names)
    }

    fn visit(&self, name: &str, value: &mut Value, struck: &mut Struck) {
        match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    self.visit(name, value, struck);
                    if self.names(name) {
                        struck.blank(name, value);
                    }
                }
            }
            Value::Array(items) => items.iter_mut().for_each(|item| self.visit(name, item, struck)),
            Value::String(text) if self.usual && text.split_whitespace().any(is_mail) => struck.blank(name, value),
            _ => {}
        }
    }

    fn names(&self, name: &str) -> bool {
        let plain = name.to_lowercase().replace(['-', '_'], "");
        self.fields.iter().any(|field| field.eq_ignore_ascii_case(name))
            || self.usual && SENSITIVE.iter().any(|word| plain.contains(word))
    }
}

const STRUCK_OUT_MAIL: &str = "redacted@example.com";

impl Struck {
    /// Keeps the shape and the types, which the plugin may depend on.
    fn blank(&mut self, name: &str, value: &mut Value) {
        self.names.insert(name.into());
        each_leaf(value, &mut |leaf| match leaf {
            Value::String(text) if !text.is_empty() => {
                let blank = if is_mail(text) { STRUCK_OUT_MAIL } else { STRUCK_OUT };
                self.texts.insert(std::mem::replace(text, blank.into()));
            }
            Value::Number(number) => {
                self.texts.insert(std::mem::replace(number, 0.into()).to_string());
            }
            Value::Bool(flag) => *flag = false,
            _ => {}
        });
    }
}

fn is_mail(word: &str) -> bool {
    word.split_once('@').is_some_and(|(user, host)| !user.is_empty() && host.contains('.'))
}

fn each_leaf(value: &mut Value, change: &mut dyn FnMut(&mut Value)) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(|value| each_leaf(value, change)),
        Value::Array(items) => items.iter_mut().for_each(|item| each_leaf(item, change)),
        leaf => change(leaf),
    }
}
