//! The rows that the statements on endpoints return.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Endpoint, EndpointDelivery, EndpointState, EndpointTarget};
use crate::HistoryEntry;
use crate::from_row::from_row;
use crate::text::Text;

from_row! {
    /// The columns of `endpoint_columns.sql`. Only `endpoints_with_secrets.sql` adds the secrets.
    pub(crate) struct EndpointRow {
        id: Text,
        tenant: Text,
        /// The endpoint's number among those of its tenant, from 1. It is not a concurrency slot.
        pub(crate) slot: i64,
        url: Text,
        topics: Text,
        headers: Text,
        state: Text,
        disabled_at_ms: Option<i64>,
        disabled_reason: Option<Text>,
        failing_since_ms: Option<i64>,
        last_error: Option<Text>,
        previous_secret_expires_at_ms: Option<i64>,
        revision: i64,
        created_at_ms: i64,
        updated_at_ms: i64,
        now_ms: i64,
        secret: Option<Text> = None,
        previous_secret: Option<Text> = None,
    }
}

/// Topics and header values that are not strings are left out, so that a row which was edited by
/// hand cannot make a whole read fail.
impl From<EndpointRow> for EndpointTarget {
    fn from(row: EndpointRow) -> Self {
        let topics: Vec<Value> = serde_json::from_str(&row.topics.0).unwrap_or_default();
        let headers: BTreeMap<String, Value> =
            serde_json::from_str(&row.headers.0).unwrap_or_default();
        let headers: BTreeMap<String, String> = headers
            .into_iter()
            .filter_map(|(name, value)| Some((name, value.as_str()?.to_owned())))
            .collect();
        // After a secret is rotated, the previous one stays valid for a grace period.
        let grace_ends_at_ms =
            row.previous_secret_expires_at_ms.filter(|at_ms| *at_ms > row.now_ms);
        let is_in_grace_period = grace_ends_at_ms.is_some();
        let previous_secret = if is_in_grace_period { row.previous_secret } else { None };
        let endpoint = Endpoint {
            id: row.id.0,
            tenant: row.tenant.0,
            url: row.url.0,
            topics: topics.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
            header_names: headers.keys().cloned().collect(),
            state: row.state.0.parse().unwrap_or(EndpointState::Disabled),
            disabled_at_ms: row.disabled_at_ms,
            disabled_reason: row.disabled_reason.map(String::from),
            failing_since_ms: row.failing_since_ms,
            last_error: row.last_error.map(String::from),
            previous_secret_expires_at_ms: grace_ends_at_ms,
            revision: row.revision,
            created_at_ms: row.created_at_ms,
            updated_at_ms: row.updated_at_ms,
        };
        let secrets = row.secret.into_iter().chain(previous_secret).map(String::from).collect();
        EndpointTarget { endpoint, headers, secrets, now_ms: row.now_ms }
    }
}

impl From<EndpointRow> for Endpoint {
    fn from(row: EndpointRow) -> Self {
        EndpointTarget::from(row).endpoint
    }
}

from_row! {
    pub(crate) struct RevisionRow {
        pub id: Text,
        pub revision: i64,
    }
}

from_row! {
    /// A message's copy for an endpoint.
    pub struct CopyRow {
        pub id: Text,
        pub original_id: Option<Text>,
        pub original_topic: Option<Text>,
        pub state: Text,
        pub attempts: i64,
        pub created_at_ms: i64,
        pub next_attempt_at_ms: Option<i64>,
        /// The last entry of its history, as JSON.
        pub last_entry: Option<Text>,
        pub reason: Option<Text>,
        pub last_error: Option<Text>,
    }
}

/// The result matches what the SQL view `<table>_endpoint_deliveries` shows.
impl From<CopyRow> for EndpointDelivery {
    fn from(row: CopyRow) -> Self {
        let last: Option<HistoryEntry> =
            row.last_entry.and_then(|entry| serde_json::from_str(&entry.0).ok());
        // If the last request got no response, a stored entry may have the response to an earlier
        // request instead. Ignore that one.
        let has_stale_response =
            last.as_ref().is_some_and(|entry| entry.unanswered && entry.http_status.is_some());
        let responded = if has_stale_response { None } else { last.as_ref() };
        let is_waiting = matches!(row.state.0.as_str(), "pending" | "held");
        EndpointDelivery {
            message_id: Some(row.original_id.map_or_else(|| row.id.0.clone(), String::from)),
            id: row.id.0,
            topic: row.original_topic.map(String::from),
            status: if is_waiting { "pending".into() } else { row.state.0 },
            attempts: row.attempts,
            created_at_ms: row.created_at_ms,
            last_attempt_at_ms: last.as_ref().map(|entry| entry.at_ms),
            next_attempt_at_ms: row.next_attempt_at_ms,
            http_status: responded.and_then(|entry| entry.http_status).map(i64::from),
            response: responded.and_then(|entry| entry.response.clone()),
            reason: row.reason.map(String::from),
            error: row.last_error.map(String::from),
        }
    }
}
