//! One message to a broker or a mail server, and its result.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use outboxd_base::redact::RecordRedactor;
use outboxd_brokers::{Outgoing, SendError};
use outboxd_core::MessageId;
use outboxd_core::transcript::{Content, Exchange, Failure};
use serde::Deserialize;
use serde_json::Value;

use super::content::{self, KeptBody};

pub(crate) struct SendRecord {
    broker: String,
    to: String,
    /// The outbox message that its ID names.
    pub(super) owner: Option<MessageId>,
    checksum: Option<u16>,
    /// Only in a full record.
    message: Option<Box<Outgoing>>,
    started: Instant,
    end: OnceLock<(Result<(), SendError>, Duration)>,
}

impl SendRecord {
    pub(super) fn new(broker: &str, message: &Outgoing, payload: &[u8], is_email: bool, is_full: bool) -> SendRecord {
        let recipients = is_email.then(|| recipients(message.body())).flatten();
        SendRecord {
            broker: broker.into(),
            to: recipients
                .map_or_else(|| message.destination.clone(), |to| format!("{to} (from {})", message.destination)),
            owner: owner_of(message),
            checksum: (message.body() != payload)
                .then(|| {
                    kept(message, payload).public_checksum(payload, |text| outboxd_base::redact::text(text) == text)
                })
                .flatten(),
            message: is_full.then(|| Box::new(message.clone())),
            started: Instant::now(),
            end: OnceLock::new(),
        }
    }

    pub(crate) fn end(&self, result: &Result<(), SendError>) {
        self.end.get_or_init(|| (result.clone(), self.started.elapsed()));
    }

    pub(super) fn exchange(&self, payload: &[u8], redactor: &RecordRedactor<'_>) -> Exchange {
        let (result, took) =
            self.end.get_or_init(|| (Err(SendError::Unknown("the call ended first".into())), self.started.elapsed()));
        let short = |text: &str| content::short(text, redactor);
        let failure =
            result.as_ref().err().map(|error| Failure { kind: error.kind().into(), error: short(&error.to_string()) });
        let content = self.message.as_ref().map(|message| Content {
            key: message.key.as_deref().map(short),
            id: Some(short(&message.id)),
            headers: Vec::from_iter(content::headers(&message.headers, redactor)),
            ..kept(message, payload).sent(payload, redactor)
        });
        Exchange {
            to: short(&self.to),
            sent: self.checksum,
            broker: Some(self.broker.clone()),
            ms: took.as_millis() as u64,
            failure: failure.map(Box::new),
            content: content.map(Box::new),
            ..Exchange::default()
        }
    }
}

pub(super) fn owner_of(message: &Outgoing) -> Option<MessageId> {
    const UUID_BYTES: usize = 36;
    message.id.get(..UUID_BYTES)?.parse().ok().map(MessageId)
}

fn kept(message: &Outgoing, payload: &[u8]) -> KeptBody {
    let mut body = KeptBody { has_ended: true, ..KeptBody::default() };
    body.push_sent(message.body(), payload);
    body
}

/// An email's destination is its sender. The recipients are in its body.
pub(crate) fn recipients(body: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Email {
        to: Option<Value>,
        cc: Option<Value>,
        bcc: Option<Value>,
    }

    let Email { to, cc, bcc } = serde_json::from_slice(body).ok()?;
    let all = [to, cc, bcc]
        .into_iter()
        .flatten()
        .flat_map(|value| if let Value::Array(list) = value { list } else { vec![value] });
    Some(Vec::from_iter(all.map(|one| if let Value::String(text) = one { text } else { one.to_string() })).join(", "))
}
