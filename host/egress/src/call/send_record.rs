//! The record of one message to a broker or a mail server, and of its result. It becomes one
//! exchange in the transcript of the attempt.
//!
//! Here, `message` is what the plugin sends, and `payload` belongs to the outbox message that it is
//! delivering. The two are compared, so that a body that equals the payload isn't stored again.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use outboxd_base::redact::RecordRedactor;
use outboxd_brokers::surrogates::well_formed;
use outboxd_brokers::{BrokerError, Outgoing};
use outboxd_core::MessageId;
use outboxd_core::transcript::{Content, Exchange, Failure};
use serde::Deserialize;
use serde_json::Value;

use super::content::{self, BodyLimit, BodyPrefix};

pub(crate) struct SendRecord {
    broker: String,
    /// The destination at the broker, or an email's recipients and sender.
    pub(crate) to: String,
    pub(crate) is_captured: bool,
    /// The outbox message that this one was sent for, if its ID names one.
    pub(super) message_id: Option<MessageId>,
    /// The checksum of the body, unless the body is the payload or may contain a secret.
    checksum: Option<u16>,
    /// The whole message. Set only if the manifest has `record = "full"`.
    message: Option<Box<Outgoing>>,
    started: Instant,
    /// The result, and how long it took to arrive. A success says whether it was a duplicate.
    completion: OnceLock<(Result<bool, BrokerError>, Duration)>,
}

impl SendRecord {
    pub(super) fn new(
        broker: &str,
        message: &Outgoing,
        payload: &[u8],
        is_email: bool,
        is_full: bool,
    ) -> SendRecord {
        let recipients = if is_email { recipients(message.body()) } else { None };
        let to = match recipients {
            Some(recipients) => format!("{recipients} (from {})", message.destination),
            None => message.destination.clone(),
        };
        let checksum = if message.body() == payload {
            None
        } else {
            let has_no_secret = |text: &str| outboxd_base::redact::text(text) == text;
            record_body(message, payload, BodyLimit::Usual).public_checksum(payload, has_no_secret)
        };
        SendRecord {
            broker: broker.into(),
            to,
            is_captured: false,
            message_id: outbox_message_id(message),
            checksum,
            message: is_full.then(|| Box::new(message.clone())),
            started: Instant::now(),
            completion: OnceLock::new(),
        }
    }

    pub(crate) fn end(&self, result: &Result<(), BrokerError>, is_duplicate: bool) {
        self.completion
            .get_or_init(|| (result.clone().map(|()| is_duplicate), self.started.elapsed()));
    }

    /// Returns the redacted form that the outbox message's history stores.
    pub(super) fn to_exchange(&self, payload: &[u8], redactor: &RecordRedactor<'_>) -> Exchange {
        let (result, took) = self.completion.get_or_init(|| {
            (Err(BrokerError::Unknown("the call ended first".into())), self.started.elapsed())
        });
        let redact = |text: &str| content::redact_and_truncate(text, redactor);
        let failure = result
            .as_ref()
            .err()
            .map(|error| Failure { kind: error.kind().into(), error: redact(&error.to_string()) });
        let limit = if self.is_captured { BodyLimit::Captured } else { BodyLimit::Usual };
        let content = self.message.as_ref().map(|message| Content {
            key: message.key.as_deref().map(redact),
            id: Some(redact(&message.id)),
            headers: Vec::from_iter(content::redact_headers(&message.headers, redactor)),
            ..record_body(message, payload, limit).to_sent_content(payload, redactor)
        });
        Exchange {
            to: redact(&self.to),
            sent: self.checksum,
            broker: Some(self.broker.clone()),
            ms: took.as_millis() as u64,
            failure: failure.map(Box::new),
            response: (*result == Ok(true)).then(|| "skipped as a duplicate".into()),
            content: content.map(Box::new),
            captured: self.is_captured,
            ..Exchange::default()
        }
    }
}

/// Returns the UUID at the start of a broker message's ID. A generated ID starts with the ID of the
/// outbox message.
pub(super) fn outbox_message_id(message: &Outgoing) -> Option<MessageId> {
    const UUID_BYTES: usize = 36;
    message.id.get(..UUID_BYTES)?.parse().ok().map(MessageId)
}

fn record_body(message: &Outgoing, payload: &[u8], limit: BodyLimit) -> BodyPrefix {
    let mut body = BodyPrefix { has_ended: true, limit, ..BodyPrefix::default() };
    body.push_sent(message.body(), payload);
    body
}

/// Returns the recipients of an email, separated by commas. They are in its JSON body, because an
/// email's `destination` is its sender.
pub(crate) fn recipients(body: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Email {
        to: Option<Value>,
        cc: Option<Value>,
        bcc: Option<Value>,
    }

    let Email { to, cc, bcc } = serde_json::from_slice(&well_formed(body)).ok()?;
    let to_list = |value: Value| if let Value::Array(list) = value { list } else { vec![value] };
    let to_text =
        |value: Value| if let Value::String(text) = value { text } else { value.to_string() };
    let addresses = [to, cc, bcc].into_iter().flatten().flat_map(to_list).map(to_text);
    Some(Vec::from_iter(addresses).join(", "))
}
