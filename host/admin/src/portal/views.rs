//! What a customer sees of endpoints and deliveries. The pages and the API show only these types.
//!
//! They have no field for a handler's error, its log or its other requests, nor for the reason that
//! an operator gave.

use std::collections::BTreeMap;

use outboxd_core::endpoint_rules::{TEST_HEADER, TEST_TOPIC};
use outboxd_core::{DisableCause, NO_LONGER_RECEIVES, Reason, Routing, in_doubt, why_not_sent};
use outboxd_store::{EndpointDelivery, EndpointState, HistoryEntry, MessageDetail, ReplayFacts};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::operations::attempts::AttemptRecord;
use crate::operations::catalog::config_parts;

/// An endpoint, without its secret and the values of its headers.
#[derive(Serialize, ToSchema)]
pub struct Endpoint {
    pub id: String,
    /// Tokens in it are masked.
    pub url: String,
    pub event_types: Vec<String>,
    #[schema(value_type = Object)]
    pub filter: Box<RawValue>,
    /// Empty for the default.
    pub format: String,
    pub header_names: Vec<String>,
    pub status: EndpointStatus,
    /// The first failure since the last success, or since the endpoint was last changed.
    pub failing_since_ms: Option<i64>,
    /// `gone` after a 410 response, `failing` after a long outage, or `manual`.
    pub disabled_reason: Option<&'static str>,
    pub disabled_at_ms: Option<i64>,
    /// Set while the previous secret also signs.
    pub previous_secret_expires_at_ms: Option<i64>,
    pub created_at_ms: i64,
    pub updated_at_ms: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum EndpointStatus {
    Active,
    Failing,
    Disabled,
}

impl Endpoint {
    /// `stored` must have a masked URL.
    pub fn of(stored: &outboxd_store::Endpoint) -> Endpoint {
        let (filter, format) = config_parts(&stored.config);
        let no_filter = |_| RawValue::from_string("{}".into()).expect("it is JSON");
        let status = match (stored.state, stored.failing_since_ms) {
            (EndpointState::Disabled, _) => EndpointStatus::Disabled,
            (EndpointState::Enabled, Some(_)) => EndpointStatus::Failing,
            (EndpointState::Enabled, None) => EndpointStatus::Active,
        };
        let cause = [DisableCause::Gone, DisableCause::Failing]
            .map(DisableCause::as_str)
            .into_iter()
            .find(|cause| stored.disabled_reason.as_deref() == Some(cause));
        Endpoint {
            id: stored.id.clone(),
            url: stored.url.clone(),
            event_types: stored.topics.clone(),
            filter: RawValue::from_string(filter).unwrap_or_else(no_filter),
            format,
            header_names: stored.header_names.clone(),
            status,
            failing_since_ms: stored.failing_since_ms,
            disabled_reason: (status == EndpointStatus::Disabled)
                .then(|| cause.unwrap_or("manual")),
            disabled_at_ms: stored.disabled_at_ms,
            previous_secret_expires_at_ms: stored.previous_secret_expires_at_ms,
            created_at_ms: stored.created_at_ms,
            updated_at_ms: stored.updated_at_ms,
        }
    }
}

/// One event for one endpoint.
#[derive(Serialize, ToSchema)]
pub struct Delivery {
    pub id: String,
    /// The header `webhook-id`, which a retry or a resend keeps.
    pub webhook_id: String,
    pub event_type: String,
    pub is_test: bool,
    pub status: DeliveryStatus,
    /// Why it is not delivered, if the last response doesn't say.
    pub explanation: Option<&'static str>,
    /// The sender has cancelled it, or it has expired. It can't be resent.
    pub is_withdrawn: bool,
    pub attempts: i64,
    pub created_at_ms: i64,
    pub next_attempt_at_ms: Option<i64>,
    /// The status of the last response.
    pub http_status: Option<i64>,
    /// The start of the last response's body. Without a status, it says why there was none.
    pub response: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum DeliveryStatus {
    Pending,
    Retrying,
    Delivered,
    Failed,
    Skipped,
}

impl DeliveryStatus {
    pub fn of(row: &EndpointDelivery) -> DeliveryStatus {
        let attempts_ended = row.attempts - i64::from(row.status == "processing");
        match (row.status.as_str(), reason_of(row)) {
            ("delivered", _) if was_dropped(row) => DeliveryStatus::Skipped,
            ("delivered", _) => DeliveryStatus::Delivered,
            ("dead", Some(Reason::Discarded | Reason::Expired)) => DeliveryStatus::Skipped,
            ("dead", _) => DeliveryStatus::Failed,
            _ if attempts_ended > 0 => DeliveryStatus::Retrying,
            _ => DeliveryStatus::Pending,
        }
    }

    pub fn has_failed(self) -> bool {
        matches!(self, DeliveryStatus::Retrying | DeliveryStatus::Failed)
    }
}

/// Returns whether a handler has finished a webhook without a request to its endpoint. After a
/// retry, an earlier attempt may have made that request.
fn was_dropped(row: &EndpointDelivery) -> bool {
    let has_one_attempt = row.attempts == 1 && row.last_attempt_at_ms.is_some();
    let has_no_result = row.http_status.is_none() && row.response.is_none();
    row.status == "delivered" && has_one_attempt && has_no_result
}

fn reason_of(row: &EndpointDelivery) -> Option<Reason> {
    row.reason.as_deref()?.parse().ok()
}

pub fn may_have_arrived(row: &EndpointDelivery) -> bool {
    in_doubt::is_in_doubt(row.reason.as_deref(), row.error.as_deref())
}

/// Returns whether the last request got no response, or one that is not a success.
pub fn has_failed_at_endpoint(row: &EndpointDelivery) -> bool {
    match row.http_status {
        Some(status) => !(200..300).contains(&status),
        None => {
            row.response.is_some() && row.response.as_deref() != reason_of(row).map(why_not_sent)
        }
    }
}

impl Delivery {
    pub fn of(row: EndpointDelivery, facts: &ReplayFacts, plugin: &Routing) -> Delivery {
        let status = DeliveryStatus::of(&row);
        let topic = row.topic.as_deref().unwrap_or_default();
        let is_test = topic == TEST_TOPIC;
        let event_type = if is_test {
            let header = facts.headers.iter().find(|(name, _)| name == TEST_HEADER);
            header.map_or("test", |(_, name)| name)
        } else {
            let types = plugin.event_types.as_ref();
            types.and_then(|types| types.of(topic, &facts.headers)).unwrap_or(topic)
        };
        let is_unwanted = row.error.as_deref().is_some_and(|it| it.starts_with(NO_LONGER_RECEIVES));
        let response_says_why = match row.http_status {
            Some(_) => has_failed_at_endpoint(&row),
            None => row.response.is_some(),
        };
        let explanation = match status {
            DeliveryStatus::Delivered | DeliveryStatus::Pending => None,
            _ if was_dropped(&row) => Some("We didn't send this event to this endpoint."),
            DeliveryStatus::Skipped if !is_unwanted => Some("It was cancelled or has expired."),
            _ if may_have_arrived(&row) => Some("It may have arrived, so it wasn't retried."),
            _ if response_says_why => None,
            _ => Some("There was a problem on our side."),
        };
        let is_cancelled = status == DeliveryStatus::Skipped && !is_unwanted && !was_dropped(&row);
        Delivery {
            event_type: event_type.into(),
            webhook_id: row.message_id.unwrap_or_default(),
            id: row.id,
            is_test,
            status,
            explanation,
            is_withdrawn: facts.is_expired || is_cancelled,
            attempts: row.attempts,
            created_at_ms: row.created_at_ms,
            next_attempt_at_ms: row.next_attempt_at_ms,
            http_status: row.http_status,
            response: row.response,
        }
    }
}

/// One page of deliveries, newest first.
#[derive(Serialize, ToSchema)]
pub struct DeliveryPage {
    pub deliveries: Vec<Delivery>,
    /// The value of `after` for the next page. Null on the last page. With `failed`, even an empty
    /// page can have one.
    pub next: Option<String>,
    /// The time of the oldest delivery that this page has examined.
    pub searched_to_ms: Option<i64>,
}

#[derive(Serialize, ToSchema)]
pub struct DeliveryDetails {
    #[serde(flatten)]
    pub delivery: Delivery,
    /// The event's data. Null unless it is sent unchanged, is text and has at most 64 KiB.
    pub payload: Option<String>,
    /// The latest requests, newest first.
    pub requests: Vec<Attempt>,
}

/// A request to the endpoint, and its response.
#[derive(Serialize, ToSchema)]
pub struct Attempt {
    pub at_ms: i64,
    pub took_ms: u64,
    /// The method and the masked URL.
    pub request: Option<String>,
    /// Empty unless they were recorded. They lack the signature and the endpoint's own headers.
    pub request_headers: BTreeMap<String, String>,
    /// Null unless it was recorded. It may be truncated.
    pub request_body: Option<String>,
    pub http_status: Option<u16>,
    /// The start of the response's body. Without a status, it says why there was none.
    pub response: Option<String>,
}

impl Attempt {
    /// Returns `None` if the attempt has no result for the endpoint, as when it was postponed.
    pub fn of(entry: &HistoryEntry, message: &MessageDetail) -> Option<Attempt> {
        // For a webhook, the entry's own status and response are those of its endpoint, unless an
        // unanswered request has left an earlier one's.
        let is_stale = entry.unanswered && entry.http_status.is_some();
        if is_stale || (entry.http_status.is_none() && entry.response.is_none()) {
            return None;
        }
        let mut transcript = entry.transcript.clone();
        transcript.expand(entry.http_status, entry.response.as_deref(), true);
        transcript.exchanges.retain(|exchange| exchange.endpoint);
        let payload = message.payload.as_deref().map(str::as_bytes);
        let sent = AttemptRecord::of(transcript, payload, message.payload_bytes).exchanges.pop();
        let content = sent.as_ref().and_then(|sent| sent.content.clone());
        Some(Attempt {
            at_ms: entry.at_ms,
            took_ms: sent.as_ref().map_or(entry.took_ms, |sent| sent.took_ms),
            request_body: content.as_ref().and_then(|content| content.body.clone()),
            request_headers: content.map(|content| content.headers).unwrap_or_default(),
            http_status: entry.http_status,
            response: sent.as_ref().and_then(|it| it.response.clone()).or(entry.response.clone()),
            request: sent.map(|sent| sent.destination),
        })
    }
}

#[derive(Serialize, ToSchema)]
pub struct Resent {
    /// The number of deliveries that will be sent again.
    pub resent: u64,
    /// Set if there were more than 10,000. For the rest, repeat the request with this time.
    pub continue_since_ms: Option<i64>,
}
