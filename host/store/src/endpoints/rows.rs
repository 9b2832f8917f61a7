//! The rows that the statements on endpoints return.

use std::collections::BTreeMap;

use serde_json::Value;

use super::sealing::{EndpointKeys, Owner, Sealed, Secrets, StoredSecrets};
use super::{Endpoint, EndpointDelivery, EndpointState, EndpointTarget};
use crate::HistoryEntry;
use crate::from_row::from_row;
use crate::text::Text;

from_row! {
    /// The columns of `endpoint_columns.sql`. Some statements add `secret_columns.sql`.
    pub(crate) struct EndpointRow {
        id: Text,
        tenant: Text,
        /// The endpoint's number among those of its tenant, from 1. It is not a concurrency slot.
        pub(crate) slot: i64,
        url: Text,
        topics: Text,
        /// JSON.
        pub(crate) headers: Text,
        config: Option<Text>,
        state: Text,
        disabled_at_ms: Option<i64>,
        disabled_reason: Option<Text>,
        failing_since_ms: Option<i64>,
        last_error: Option<Text>,
        previous_secret_expires_at_ms: Option<i64>,
        revision: i64,
        created_at_ms: i64,
        updated_at_ms: i64,
        pub(crate) now_ms: i64,
        secret: Option<Text> = None,
        previous_secret: Option<Text> = None,
        older_secrets: Option<Text> = None,
        sealed: Option<Text> = None,
        sealed_key: Option<Text> = None,
        /// 1 if its current outage has had a notice.
        notice_count: i64 = 0,
    }
}

/// Topics and header values that are not strings are left out, so that a row which was edited by
/// hand cannot make a whole read fail.
impl EndpointRow {
    pub(crate) fn owner(&self) -> Owner<'_> {
        Owner { tenant: &self.tenant.0, id: &self.id.0 }
    }

    /// Returns the endpoint without opening it, so a sealed URL is masked.
    pub(crate) fn endpoint(&self) -> Endpoint {
        let topics: Vec<Value> = serde_json::from_str(&self.topics.0).unwrap_or_default();
        Endpoint {
            id: self.id.0.clone(),
            tenant: self.tenant.0.clone(),
            url: self.url.0.clone(),
            topics: topics.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
            header_names: self.header_values().into_keys().collect(),
            config: text(&self.config).unwrap_or_else(|| "{}".into()),
            state: self.state.0.parse().unwrap_or(EndpointState::Disabled),
            disabled_at_ms: self.disabled_at_ms,
            disabled_reason: text(&self.disabled_reason),
            failing_since_ms: self.failing_since_ms,
            last_error: text(&self.last_error),
            previous_secret_expires_at_ms: self.if_future(self.previous_secret_expires_at_ms),
            revision: self.revision,
            created_at_ms: self.created_at_ms,
            updated_at_ms: self.updated_at_ms,
        }
    }

    pub(crate) fn stored_secrets(&self) -> StoredSecrets {
        let columns = Secrets {
            url: self.url.0.clone(),
            headers: self.header_values(),
            secret: text(&self.secret).unwrap_or_default(),
            previous_secret: text(&self.previous_secret),
            previous_secret_expires_at_ms: self.previous_secret_expires_at_ms,
            older_secrets: (self.older_secrets.as_ref())
                .and_then(|json| serde_json::from_str(&json.0).ok())
                .unwrap_or_default(),
        };
        let key = || text(&self.sealed_key).unwrap_or_default();
        StoredSecrets {
            columns,
            sealed: text(&self.sealed).map(|text| Sealed { key: key(), text }),
        }
    }

    pub(crate) fn target(&self, keys: &EndpointKeys) -> EndpointTarget {
        let mut target = EndpointTarget {
            endpoint: self.endpoint(),
            headers: BTreeMap::new(),
            secrets: Vec::new(),
            open_error: None,
            has_failure_notice: self.notice_count > 0,
            now_ms: self.now_ms,
        };
        match keys.open(self.owner(), &self.stored_secrets(), self.now_ms) {
            Err(error) => target.open_error = Some(error),
            Ok(opened) => {
                target.secrets.push(opened.secret.clone());
                for secret in opened.old_secrets_at(self.now_ms).filter_map(|old| old.secret) {
                    if !target.secrets.contains(&secret) {
                        target.secrets.push(secret);
                    }
                }
                target.endpoint.previous_secret_expires_at_ms =
                    self.if_future(opened.previous_secret_expires_at_ms);
                target.endpoint.url = opened.url;
                target.headers = opened.headers;
            }
        }
        target
    }

    fn header_values(&self) -> BTreeMap<String, String> {
        let headers: BTreeMap<String, Value> =
            serde_json::from_str(&self.headers.0).unwrap_or_default();
        let strings = headers.into_iter();
        strings.filter_map(|(name, value)| Some((name, value.as_str()?.to_owned()))).collect()
    }

    fn if_future(&self, at_ms: Option<i64>) -> Option<i64> {
        at_ms.filter(|at_ms| *at_ms > self.now_ms)
    }
}

fn text(column: &Option<Text>) -> Option<String> {
    column.as_ref().map(|text| text.0.clone())
}

impl From<EndpointRow> for Endpoint {
    fn from(row: EndpointRow) -> Self {
        row.endpoint()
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
