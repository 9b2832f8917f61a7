//! Loads a real message with its checkpoint, and turns it into a plugin's test case. Dry runs and
//! comparisons load their messages this way too.
//!
//! A test case is a JSON document with a message, the mock responses of its target (*replies*), and
//! the expected outcome.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::endpoint_rules::FORMAT_HEADER;
use outboxd_core::{
    Checkpoint, CopyTopic, EndpointConfig, EndpointCopy, Message, MessageId, Payload, Reason,
    Routing, binary,
};
use outboxd_store::{Endpoint, HistoryEntry, MessageDetail, OutboxAdmin, OutboxError};
use serde_json::{Value, json};

pub use super::anonymize::Redaction;
use super::anonymize::{REDACTED, replace_strings};
use super::responses::{is_truncated, parseable_body};
use outboxd_base::exact_json::ExactJson;
use outboxd_base::redact;

/// A stored message, with everything that is needed to pass it to a plugin again.
pub struct Recording {
    pub message: MessageDetail,
    pub checkpoint: Option<Checkpoint>,
    /// The endpoint that it is a copy for, as that is now.
    pub endpoint: Option<Endpoint>,
}

impl Recording {
    pub async fn load(
        store: &dyn OutboxAdmin,
        id: MessageId,
    ) -> Result<Option<Recording>, OutboxError> {
        let Some(message) = store.whole(id).await? else { return Ok(None) };
        let summary = &message.summary;
        let endpoint_id =
            summary.key.clone().filter(|_| CopyTopic::is_for_endpoints(&summary.topic));
        let endpoint =
            super::endpoints::of_copies(store, endpoint_id.into_iter().collect()).await?.pop();
        Ok(Some(Recording { message, checkpoint: store.checkpoint(id).await?, endpoint }))
    }

    /// The payload, unless it could not be read byte for byte.
    pub fn payload(&self) -> Result<Vec<u8>, String> {
        if let Some(bytes) = self.message.binary_payload() {
            return Ok(bytes);
        }
        match &self.message.payload {
            Some(payload) if payload.len() as u64 == self.message.payload_bytes => {
                Ok(payload.clone().into_bytes())
            }
            Some(_) => Err("its payload is not UTF-8".into()),
            None => Err(format!(
                "its payload has {} bytes, more than payload_max",
                self.message.payload_bytes
            )),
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

    /// The message as a relay hands it to a plugin. An endpoint's copy has its original's ID, topic
    /// and key. With the plugin's `routing`, it fails if a relay would not send that copy.
    pub(crate) fn message_for_plugin(
        &self,
        id: MessageId,
        routing: Option<&Routing>,
    ) -> Result<Message, String> {
        let summary = &self.message.summary;
        let message = Message {
            id,
            topic: summary.topic.as_str().into(),
            key: summary.key.clone(),
            payload: Payload::Bytes(self.payload()?),
            headers: self.headers().into_iter().collect(),
            created_at_ms: summary.created_at_ms.max(0) as u64,
        };
        if let Some((endpoint, routing)) = self.endpoint.as_ref().zip(routing) {
            return routing.webhook(&message, endpoint.choices()).map_err(|(reason, why)| {
                let verb = if reason == Reason::Discarded { "discard" } else { "dead-letter" };
                format!("a relay would {verb} it: {why}")
            });
        }
        Ok(if CopyTopic::is_for_endpoints(&message.topic) {
            let mut webhook = EndpointCopy::restore(&message);
            let config =
                self.endpoint.as_ref().and_then(|it| EndpointConfig::parse(&it.config).ok());
            webhook.headers.extend(config.and_then(|it| Some((FORMAT_HEADER.into(), it.format?))));
            webhook
        } else {
            Message {
                id: message.shown_id(),
                headers: message.shown_headers().cloned().collect(),
                ..message
            }
        })
    }

    /// Returns the latest attempt that sent a request, and its response in the format of a test
    /// case's reply.
    pub fn answer(&self) -> Option<(&HistoryEntry, Value)> {
        let attempt = self
            .message
            .history
            .iter()
            .rfind(|entry| entry.unanswered || entry.http_status.is_some())?;
        if attempt.unanswered {
            return Some((attempt, json!({ "error": "connect" })));
        }
        // A handler parses the body of a success, so that must be valid even if it was truncated.
        let reply =
            match (attempt.http_status, attempt.response.as_deref().and_then(parseable_body)) {
                (Some(status @ 200..300), Some(body)) => json!({ "status": status, "body": body }),
                (status, _) => json!({ "status": status, "body": attempt.response }),
            };
        Some((attempt, reply))
    }

    /// Returns whether the history has the complete response of the attempt that [`Self::answer`]
    /// returns.
    pub fn has_whole_response(&self) -> bool {
        self.answer()
            .and_then(|(attempt, _)| attempt.response.as_deref())
            .is_some_and(|body| !is_truncated(body))
    }

    /// Returns the recorded response as a reply. Returns `None` if `outcome` is a success but the
    /// target rejected the message.
    pub fn reply_for(&self, outcome: &str) -> Option<Value> {
        let is_accepted = |reply: &Value| matches!(reply["status"].as_u64(), Some(200..300));
        self.answer()
            .map(|(_, reply)| reply)
            .filter(|reply| outcome != "success" || is_accepted(reply))
    }

    /// Builds a test case that expects `outcome`, and returns it with the names of the redacted
    /// fields. The target responds as it did, or with 200 if a success is expected and it rejected
    /// the message.
    pub fn golden(
        &self,
        outcome: &str,
        redaction: &Redaction,
    ) -> Result<(ExactJson, BTreeSet<String>), String> {
        self.test_case(
            outcome,
            &[self.reply_for(outcome).unwrap_or_else(|| json!({ "status": 200 }))],
            redaction,
        )
    }

    /// Like [`Self::golden`], but the target responds with `replies`.
    pub fn test_case(
        &self,
        outcome: &str,
        replies: &[Value],
        redaction: &Redaction,
    ) -> Result<(ExactJson, BTreeSet<String>), String> {
        // Turn each part that may contain private data into JSON.
        let id = self.message.summary.id.parse().map_err(|_| "its ID is not a UUID")?;
        let plugin_message = self.message_for_plugin(MessageId(id), None)?;
        let bytes = self.payload()?;
        let is_binary = self.message.content_type.is_some();
        // `usual` asks to redact what is commonly private, such as credentials and email addresses.
        let wants_redaction = redaction.usual || !redaction.fields.is_empty();
        if is_binary && wants_redaction {
            return Err(
                "its payload is binary and cannot be redacted; record it without redaction".into(),
            );
        }
        let mut payload: ExactJson = if is_binary {
            // It is written from `bytes` instead.
            ExactJson::Null
        } else {
            String::from_utf8_lossy(&bytes)
                .parse()
                .map_err(|error| format!("its payload is not JSON: {error}"))?
        };
        let mut headers = BTreeMap::from_iter(plugin_message.headers);
        let content_type = headers.remove(binary::CONTENT_TYPE_HEADER);
        let mut checkpoint = match &self.checkpoint {
            // `structured` parses text that holds JSON, so that its fields can be redacted.
            Some(saved) => ExactJson::structured(
                str::from_utf8(&saved.bytes).map_err(|_| "its checkpoint is not text")?,
            ),
            None => ExactJson::default(),
        };
        let mut key = ExactJson::of(json!({ "key": plugin_message.key }));
        let mut headers = ExactJson::of(headers);
        let mut replies: Vec<Reply> = replies.iter().map(Reply::of).collect();

        // Redact those parts. Secrets are always removed from the checkpoint, because a handler may
        // have saved a response that echoes one.
        replace_strings(&mut checkpoint, &mut |text| redact::text(text).into_owned());
        let mut parts = vec![&mut payload, &mut key, &mut headers, &mut checkpoint];
        parts.extend(
            replies.iter_mut().flat_map(|reply| reply.headers.iter_mut().chain(&mut reply.body)),
        );
        let redacted_fields = redaction.apply(&mut parts)?;
        // A response that is truncated or not JSON has no fields to redact one by one, so its whole
        // body is redacted.
        if redaction.usual || !redacted_fields.is_empty() {
            let bodies = replies.iter_mut().filter_map(|reply| reply.body.as_mut());
            bodies
                .filter(|body| matches!(body, ExactJson::String(_)))
                .for_each(|body| *body = ExactJson::of(REDACTED));
        }

        // Assemble the test case. `merged` adds the fields of another object.
        let payload_fields = match content_type {
            Some(content_type) => ExactJson::of(
                json!({ "payload_base64": binary::to_base64(&bytes), "content_type": content_type }),
            ),
            None => ExactJson::object([("payload", payload)]),
        };
        let message = ExactJson::object([
            ("id", ExactJson::of(plugin_message.id.to_string())),
            ("topic", ExactJson::of(&*plugin_message.topic)),
            ("headers", headers),
            ("created_at_ms", ExactJson::of(plugin_message.created_at_ms)),
        ]);
        let test_case = ExactJson::object([
            ("message", message.merged(Some(key)).merged(Some(payload_fields))),
            ("replies", ExactJson::Array(replies.into_iter().map(Reply::into_json).collect())),
            ("expect", ExactJson::of(json!({ "outcome": outcome }))),
        ]);
        let saved_field =
            self.checkpoint.is_some().then(|| ExactJson::object([("saved", checkpoint)]));
        Ok((test_case.merged(saved_field), redacted_fields))
    }
}

/// A reply of a test case. Its headers and its body are kept separately, so that they can be
/// redacted.
struct Reply {
    original: ExactJson,
    headers: Option<ExactJson>,
    body: Option<ExactJson>,
}

impl Reply {
    fn of(reply: &Value) -> Reply {
        let body = reply["body"].as_str().map(ExactJson::structured);
        Reply {
            original: ExactJson::of(reply),
            headers: reply.get("headers").map(ExactJson::of),
            body,
        }
    }

    /// Puts the headers and the body back into the reply.
    fn into_json(self) -> ExactJson {
        let field =
            |name, value: Option<ExactJson>| value.map(|value| ExactJson::object([(name, value)]));
        self.original.merged(field("headers", self.headers)).merged(field("body", self.body))
    }
}
