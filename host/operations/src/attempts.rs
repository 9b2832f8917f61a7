//! Presents what attempts have sent and received, in the same form for a message's history,
//! `plugin invoke` and dry runs.
//!
//! An *exchange* is one request, broker send, email or TCP connection, with its result. The history
//! stores an attempt's exchanges as a compact [`Transcript`], which this module expands into an
//! [`AttemptRecord`].
//!
//! A [`Story`] is a message with its plugin, its checkpoint and its related messages. A *repair* is
//! an operator's change to a message's payload.

use std::collections::BTreeMap;

use outboxd_core::transcript::{Exchange, Transcript, checksum};
use outboxd_core::{CopyTopic, MessageId};
use outboxd_store::{HistoryEntry, MessageDetail, OutboxAdmin, OutboxError};
use serde::Serialize;
use utoipa::ToSchema;

use super::event_types::PluginTypes;
use super::events::Recipients;
use super::format::counted;
use super::message_context::Story;

/// What is shown in place of a body that was not recorded.
const NOT_KEPT: &str = "(not kept)";

/// A message with its context, its recipients, and what its attempts sent.
#[derive(Serialize, ToSchema)]
pub struct FullStory {
    #[serde(flatten)]
    pub story: Story,
    /// The event's type. Present if its plugin has `event_type`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub event_type: Option<String>,
    /// Present if the message was fanned out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipients: Option<Recipients>,
    /// One for each entry of `history`, in the same order.
    pub records: Vec<AttemptRecord>,
}

impl FullStory {
    pub async fn load(
        store: &dyn OutboxAdmin,
        id: MessageId,
        story: Story,
        types: &PluginTypes,
    ) -> Result<FullStory, OutboxError> {
        Ok(FullStory {
            event_type: types.of_message(&story.message),
            recipients: Recipients::of(store, id).await?,
            records: AttemptRecord::all(&story.message),
            story,
        })
    }

    /// Says in one phrase how the message ended, or what it is waiting for.
    pub fn headline(&self) -> String {
        match &self.recipients {
            Some(recipients) if recipients.total() == 0 => {
                "routed, but nobody subscribes to it".into()
            }
            Some(recipients) => {
                format!("routed to {}", counted(recipients.total() as u64, "recipient"))
            }
            None => self.story.headline(),
        }
    }
}

/// What an attempt sent. It is empty for the attempts of older relays.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct AttemptRecord {
    pub exchanges: Vec<RecordedExchange>,
    /// The number of exchanges before the last one that were not kept.
    pub exchanges_omitted: usize,
    /// The handler's last log lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
    // The attempt only made copies for subscribers or endpoints.
    #[serde(skip)]
    pub was_routed: bool,
}

/// A request, a broker send, an email or a TCP connection, with its result. Secrets are redacted.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct RecordedExchange {
    /// The method and the URL, a broker's destination, or an email's recipients.
    pub destination: String,
    /// The name of the broker or the mail server.
    pub broker: Option<String>,
    /// The time until the response's head or the confirmation.
    pub took_ms: u64,
    pub http_status: Option<u16>,
    /// Why there was no response or confirmation.
    pub error: Option<String>,
    pub response: Option<String>,
    /// Some or all of the response's body was not kept.
    pub response_cut: bool,
    /// Null unless the manifest has `record = "full"`.
    pub content: Option<RecordedContent>,
    /// The content was dropped, because the record was too large.
    pub content_cut: bool,
    /// Present if a relay with `--capture` recorded it instead of sending it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub captured: bool,
}

/// Headers and the body, before the host added secrets, credentials, and an endpoint's headers and
/// signature.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct RecordedContent {
    /// The key of a broker message.
    pub key: Option<String>,
    /// The ID of a broker message.
    pub id: Option<String>,
    pub headers: BTreeMap<String, String>,
    /// Null if it is empty, binary or not kept.
    pub body: Option<String>,
    pub body_bytes: u64,
    /// The body equals the message's current payload.
    pub body_is_payload: bool,
    /// Some or all of the body was not kept, or it was the payload before a repair.
    pub body_cut: bool,
    pub response_headers: BTreeMap<String, String>,
}

/// Returns the message's history, with its transcripts expanded.
pub(super) fn full_history(message: &MessageDetail) -> Vec<HistoryEntry> {
    let is_for_endpoint = CopyTopic::is_for_endpoints(&message.summary.topic);
    let mut history = message.history.clone();
    for entry in &mut history {
        // A stored transcript leaves out the status and the response that its entry already has.
        entry.transcript.expand(entry.http_status, entry.response.as_deref(), is_for_endpoint);
    }
    history
}

impl AttemptRecord {
    /// Returns a record for each entry of the message's history.
    pub fn all(message: &MessageDetail) -> Vec<AttemptRecord> {
        let payload =
            message.binary_payload().or_else(|| message.payload.clone().map(String::into_bytes));
        let record = |details: HistoryEntry| AttemptRecord {
            log: details.log,
            was_routed: details.copies.is_some(),
            ..AttemptRecord::of(details.transcript, payload.as_deref(), message.payload_bytes)
        };
        full_history(message).into_iter().map(record).collect()
    }

    /// Converts a transcript. `payload` is the message's current payload, or `None` if it is too
    /// large to show. `payload_bytes` is its size in either case.
    pub fn of(transcript: Transcript, payload: Option<&[u8]>, payload_bytes: u64) -> AttemptRecord {
        let exchanges = transcript
            .exchanges
            .into_iter()
            .map(|exchange| RecordedExchange::of(exchange, payload, payload_bytes));
        AttemptRecord {
            exchanges: exchanges.collect(),
            exchanges_omitted: transcript.exchanges_omitted,
            ..AttemptRecord::default()
        }
    }

    /// Returns whether this record lacks the last response, as it does for a batch or an older
    /// relay. The `response` of the history entry may still have it.
    pub fn lacks_response(&self) -> bool {
        self.exchanges.last().is_none_or(|last| last.response_cut && last.response.is_none())
    }

    /// Describes the exchanges that were not recorded, if there are any.
    pub fn describe_omitted(&self) -> Option<String> {
        (self.exchanges_omitted > 0).then(|| {
            format!("{} before the last one", counted(self.exchanges_omitted as u64, "exchange"))
        })
    }

    /// Returns the details of an exchange. `index` counts only the exchanges of this
    /// [kind](RecordedExchange::kind).
    pub fn details_of(&self, kind: &str, index: usize) -> Vec<(&'static str, String)> {
        // If exchanges were omitted before the last one, its index is unknown, so leave it out.
        let indexed = match self.exchanges.split_last() {
            Some((_, before_last)) if self.exchanges_omitted > 0 => before_last,
            _ => &self.exchanges[..],
        };
        indexed
            .iter()
            .filter(|exchange| exchange.kind() == kind)
            .nth(index)
            .map(RecordedExchange::details)
            .unwrap_or_default()
    }
}

impl RecordedExchange {
    fn of(exchange: Exchange, payload: Option<&[u8]>, payload_bytes: u64) -> RecordedExchange {
        let content = exchange.content.map(|content| {
            // A body that equalled the payload is stored only as a checksum. Show the payload in
            // its place, unless a repair has changed the payload since.
            let matches_current_payload = |sum| {
                content.body_bytes == payload_bytes
                    && payload.is_none_or(|payload| checksum(payload) == sum)
            };
            let payload_checksum = content.payload;
            let body_is_payload = payload_checksum.is_some_and(matches_current_payload);
            let was_repaired = payload_checksum.is_some() && !body_is_payload;
            let payload_text = match payload {
                Some(payload) if body_is_payload => str::from_utf8(payload).ok(),
                _ => None,
            };
            let redacted_payload =
                payload_text.map(|text| outboxd_base::redact::sent_payload(text).into_owned());
            RecordedContent {
                body: content.body.or(redacted_payload),
                body_bytes: content.body_bytes,
                body_is_payload,
                body_cut: content.body_cut || was_repaired,
                key: content.key,
                id: content.id,
                headers: content.headers.into_iter().collect(),
                response_headers: content.response_headers.into_iter().collect(),
            }
        });
        RecordedExchange {
            destination: exchange.to,
            broker: exchange.broker,
            took_ms: exchange.ms,
            http_status: exchange.status,
            error: exchange
                .failure
                .map(|failure| if failure.error.is_empty() { failure.kind } else { failure.error }),
            response: exchange.response,
            response_cut: exchange.cut,
            content,
            content_cut: exchange.content_cut,
            captured: exchange.captured,
        }
    }

    /// Returns `send` for a broker or a mail server, and otherwise `request`.
    pub fn kind(&self) -> &'static str {
        if self.broker.is_some() { "send" } else { "request" }
    }

    pub fn target(&self) -> String {
        self.broker
            .as_ref()
            .map_or(self.destination.clone(), |broker| format!("{broker} {}", self.destination))
    }

    /// Returns the error or the HTTP status. A success without a status is the broker's remark or
    /// `confirmed` for a send, and `allowed` for a TCP connection.
    pub fn result(&self) -> String {
        let without_status = match self.broker {
            Some(_) => self.response.as_deref().unwrap_or("confirmed"),
            None => "allowed",
        };
        let result = self
            .error
            .clone()
            .or(self.http_status.map(|status| status.to_string()))
            .unwrap_or(without_status.into());
        if self.captured { format!("{result} (captured)") } else { result }
    }

    pub fn has_failed(&self) -> bool {
        self.error.is_some() || self.http_status >= Some(300)
    }

    /// The parts that were recorded, each with its name.
    pub fn details(&self) -> Vec<(&'static str, String)> {
        let lines = |headers: &BTreeMap<String, String>| {
            Vec::from_iter(headers.iter().map(|(name, value)| format!("{name}: {value}")))
                .join("\n")
        };
        let mut details = Vec::new();
        if let Some(content) = &self.content {
            details.extend([
                ("key", content.key.clone().unwrap_or_default()),
                ("id", content.id.clone().unwrap_or_default()),
                ("headers", lines(&content.headers)),
                ("body", content.shown_body()),
                ("response headers", lines(&content.response_headers)),
            ]);
        }
        if self.content_cut {
            details.push(("body", NOT_KEPT.into()));
        }
        details
            .push(("response", with_truncation_note(self.response.as_deref(), self.response_cut)));
        details.retain(|(_, text)| !text.is_empty());
        details
    }
}

impl RecordedContent {
    fn shown_body(&self) -> String {
        let size = counted(self.body_bytes, "byte");
        match self.body.as_deref() {
            None if self.body_is_payload => format!("(the payload, {size})"),
            None if self.body_bytes > 0 => format!("({size}, not kept)"),
            body => with_truncation_note(body, self.body_cut),
        }
    }
}

/// Returns the text, with a note if some or all of it was not recorded.
fn with_truncation_note(text: Option<&str>, is_truncated: bool) -> String {
    match text {
        Some(text) if is_truncated => format!("{text} (truncated)"),
        None if is_truncated => NOT_KEPT.into(),
        text => text.unwrap_or_default().into(),
    }
}
