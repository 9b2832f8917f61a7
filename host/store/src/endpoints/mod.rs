//! Customers' webhook endpoints. They are rows that applications write in their own transactions.
//!
//! Only [`EndpointTarget`] carries secrets, and only an attempt loads it.
//!
//! Applications change the rows through SQL routines. Operators use the store's own statements,
//! because a relay's MySQL account can't call procedures. `tests/store/endpoints/` checks that both
//! have the same effect.
//!
//! A tenant may have only a limited number of endpoints. The column `slot` numbers them up to that
//! limit, so `unique (tenant, slot)` enforces it at every isolation level, without a lock.

pub mod rows;
pub(crate) mod sealing;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{
    Draft, EndpointChoices, EndpointConfig, MessageId, endpoint_rules as rules, one_line,
};
use serde::{Serialize, Serializer};
use serde_json::json;
use serde_json::value::RawValue;
use uuid::Uuid;

use self::sealing::{EndpointKeys, KeyUse, SealedPage, Sealing};
use crate::OutboxError;

/// The operations on endpoints. Times are milliseconds since the epoch on the database's clock, and
/// invalid input is [`crate::ErrorClass::Refused`].
///
/// The relay's writes change nothing unless the endpoint is enabled and still has `revision`, so
/// the late result of an attempt at an earlier URL, such as a 410 response that would disable it,
/// has no effect.
#[async_trait]
pub trait OutboxEndpoints: Send + Sync {
    /// Reads the enabled and disabled endpoints of these tenants, sorted by ID. Costs one index
    /// probe per tenant.
    async fn endpoints_of(&self, tenants: &[String]) -> Result<Vec<Endpoint>, OutboxError>;

    /// Reads endpoints with their secrets, sorted by ID. Those that don't exist are left out.
    async fn endpoint_targets(&self, ids: &[String]) -> Result<Vec<EndpointTarget>, OutboxError>;

    /// Records the error, and the time unless the endpoint was failing already. It may skip a
    /// locked row.
    async fn record_endpoint_failure(
        &self,
        id: &str,
        revision: i64,
        error: &str,
    ) -> Result<(), OutboxError>;

    /// Clears the endpoint's failures. It may skip a locked row.
    async fn record_endpoint_success(&self, id: &str, revision: i64) -> Result<(), OutboxError>;

    /// Disables the endpoint and publishes `notification` in one transaction, ignoring its delay.
    /// Returns true to only one of the relays that try. It is safe to retry.
    async fn disable_failing_endpoint(
        &self,
        id: &str,
        revision: i64,
        reason: &str,
        notification: &Draft,
    ) -> Result<bool, OutboxError>;

    /// Publishes `notification`, unless the endpoint's current outage has had one or has ended.
    /// Returns true to only one of the relays that try.
    async fn notify_of_failing_endpoint(
        &self,
        id: &str,
        revision: i64,
        notification: &Draft,
    ) -> Result<bool, OutboxError>;

    fn endpoint_keys(&self) -> &EndpointKeys;

    /// Rewrites some of the endpoints whose IDs follow `after`. Each is written by its own
    /// statement, and only if it has not changed since it was read.
    async fn seal_endpoints(&self, how: Sealing, after: &str) -> Result<SealedPage, OutboxError>;

    async fn endpoints_by_key(&self) -> Result<Vec<KeyUse>, OutboxError>;

    /// Lists the ID and revision of each endpoint whose deliveries can resume: its key in `topic`
    /// is waiting because of a failure, but the endpoint has been changed and has not failed since.
    async fn repaired_endpoints(&self, topic: &str) -> Result<Vec<(String, i64)>, OutboxError>;

    /// Lists endpoints by ID, which is the order of their creation. To get the next page, pass the
    /// last ID as `after`.
    async fn list_endpoints(
        &self,
        filter: &EndpointFilter,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Vec<Endpoint>, OutboxError>;

    async fn endpoint(&self, id: &str) -> Result<Option<Endpoint>, OutboxError>;

    /// Lists an endpoint's copies by ID, newest first. To get the next page, pass the last ID as
    /// `before`. Any producer can use the endpoint's ID as a key, so only copies for `tenant` are
    /// included.
    async fn endpoint_deliveries(
        &self,
        id: &str,
        tenant: &str,
        which: Deliveries,
        before: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<EndpointDelivery>, OutboxError>;
}

/// Which of an endpoint's deliveries are listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deliveries {
    All,
    /// Dead letters and those that wait for a retry, but not discarded ones.
    Failed,
}

/// Whether an endpoint receives messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum EndpointState {
    Enabled,
    Disabled,
}

impl EndpointState {
    pub fn as_str(self) -> &'static str {
        match self {
            EndpointState::Enabled => "enabled",
            EndpointState::Disabled => "disabled",
        }
    }
}

impl FromStr for EndpointState {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = [EndpointState::Enabled, EndpointState::Disabled]
            .into_iter()
            .find(|state| state.as_str() == text);
        found.ok_or_else(|| {
            format!("unknown endpoint state {:?}; use enabled or disabled", one_line(text, 40))
        })
    }
}

/// A customer's webhook endpoint, without its secrets and header values. Times are milliseconds
/// since the epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, utoipa::ToSchema)]
pub struct Endpoint {
    pub id: String,
    pub tenant: String,
    pub url: String,
    /// The patterns of the topics that it receives.
    pub topics: Vec<String>,
    /// The names of its extra headers.
    pub header_names: Vec<String>,
    /// Its `filter` and its `format`.
    #[serde(serialize_with = "as_json")]
    #[schema(value_type = Object)]
    pub config: String,
    pub state: EndpointState,
    pub disabled_at_ms: Option<i64>,
    pub disabled_reason: Option<String>,
    /// The first failure since the last success. It stays while the endpoint is disabled.
    pub failing_since_ms: Option<i64>,
    pub last_error: Option<String>,
    /// Set while the previous secret also signs.
    pub previous_secret_expires_at_ms: Option<i64>,
    /// Rises when the URL, the topics, the config or the state change, and when a failing endpoint
    /// is enabled.
    pub revision: i64,
    pub created_at_ms: i64,
    pub updated_at_ms: i64,
}

/// Writes JSON text as JSON, with its exact numbers. Malformed text is written as a string.
fn as_json<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    match serde_json::from_str::<&RawValue>(text) {
        Ok(json) => json.serialize(serializer),
        Err(_) => serializer.serialize_str(text),
    }
}

/// An endpoint with its headers and secrets, as an attempt needs it. The row may have been edited
/// by hand, so its values may be invalid.
#[derive(Clone, PartialEq, Eq)]
pub struct EndpointTarget {
    pub endpoint: Endpoint,
    pub headers: BTreeMap<String, String>,
    /// The current secret, and then the old ones whose grace periods are running, newest first.
    pub secrets: Vec<String>,
    /// Why its sealed values can't be opened. It then has no secrets, no headers and a masked URL.
    pub open_error: Option<String>,
    /// Whether its current outage has had a notice.
    pub has_failure_notice: bool,
    /// The database's time when the row was read.
    pub now_ms: i64,
}

#[derive(Clone, PartialEq, Eq)]
pub struct NewEndpoint {
    pub tenant: String,
    pub url: String,
    /// Patterns. `*` matches all topics.
    pub topics: Vec<String>,
    pub headers: BTreeMap<String, String>,
    /// An imported secret, or one from [`new_endpoint_secret`].
    pub secret: String,
    /// Its filter and format, as JSON.
    pub config: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndpointFilter {
    pub tenant: Option<String>,
    pub state: Option<EndpointState>,
}

#[derive(Clone, PartialEq, Eq)]
pub enum EndpointChange {
    /// Changes the fields that are set. A new URL, new topics or a new config clear the failures
    /// of an enabled endpoint.
    Update {
        url: Option<String>,
        topics: Option<Vec<String>>,
        headers: Option<BTreeMap<String, String>>,
        config: Option<String>,
    },
    /// Replaces the secret. During the grace period, requests are also signed with the replaced
    /// secret. Earlier secrets keep their grace periods, unless this one is zero.
    Rotate {
        secret: String,
        grace: Duration,
        /// Ends the earlier secrets anyway.
        force: bool,
    },
    Disable {
        reason: String,
    },
    /// Enables the endpoint and clears its failures.
    Enable,
    Delete,
}

/// One copy of a message for an endpoint. Times are milliseconds since the epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, utoipa::ToSchema)]
pub struct EndpointDelivery {
    /// The ID of the copy.
    pub id: String,
    /// The ID of the published message, which the endpoint receives as `webhook-id`.
    pub message_id: Option<String>,
    /// The topic of the published message.
    pub topic: Option<String>,
    /// `pending`, `processing`, `delivered` or `dead`.
    pub status: String,
    pub attempts: i64,
    pub created_at_ms: i64,
    pub last_attempt_at_ms: Option<i64>,
    /// The earliest time of the next attempt.
    pub next_attempt_at_ms: Option<i64>,
    pub http_status: Option<i64>,
    /// The start of the last response's body. Without a status, it says why there was no response.
    pub response: Option<String>,
    pub reason: Option<String>,
    pub error: Option<String>,
}

/// Generates the ID of an endpoint. IDs sort in the order of their creation.
pub fn new_endpoint_id() -> String {
    format!("ep_{}", Uuid::now_v7().simple())
}

/// Generates a Standard Webhooks secret of 24 bytes from the operating system's random source.
pub fn new_endpoint_secret() -> String {
    // The two random UUIDs only supply the bytes.
    rules::secret_from([Uuid::new_v4(), Uuid::new_v4()])
}

impl NewEndpoint {
    pub fn check(&self) -> Result<(), OutboxError> {
        rules::check_tenant(&self.tenant)
            .and_then(|()| rules::check_url(&self.url))
            .and_then(|()| rules::check_topics(&self.topics))
            .and_then(|()| rules::check_headers(&self.headers))
            .and_then(|()| rules::check_unmasked(&self.url, &self.headers))
            .and_then(|()| rules::check_secret(&self.secret))
            .and_then(|()| self.config.as_deref().map_or(Ok(()), EndpointConfig::check))
            .map_err(OutboxError::refused)
    }
}

impl EndpointChange {
    pub fn check(&self) -> Result<(), OutboxError> {
        let checked = match self {
            EndpointChange::Update { url, topics, headers, config } => {
                let url_check = url.as_deref().map_or(Ok(()), rules::check_url);
                let topics_check = topics.as_deref().map_or(Ok(()), rules::check_topics);
                let headers_check = headers.as_ref().map_or(Ok(()), rules::check_headers);
                let config_check = config.as_deref().map_or(Ok(()), EndpointConfig::check);
                url_check.and(topics_check).and(headers_check).and(config_check)
            }
            EndpointChange::Rotate { secret, grace, .. } => {
                rules::check_secret(secret).and(rules::check_grace(*grace))
            }
            EndpointChange::Disable { .. } | EndpointChange::Enable | EndpointChange::Delete => {
                Ok(())
            }
        };
        checked.map_err(OutboxError::refused)
    }
}

impl Endpoint {
    pub fn choices(&self) -> EndpointChoices<'_> {
        EndpointChoices { topics: &self.topics, config: &self.config }
    }

    /// Returns the endpoint's test event, which is the same message that the SQL routines publish.
    pub fn test_event(&self) -> Result<Draft, OutboxError> {
        if self.state == EndpointState::Disabled {
            return Err(OutboxError::refused(rules::TEST_WHILE_DISABLED));
        }
        let headers = [(rules::TENANT_HEADER, &self.tenant), (rules::ENDPOINT_HEADER, &self.id)];
        Ok(Draft {
            topic: rules::TEST_TOPIC.into(),
            payload: format!(
                r#"{{"type":"{}","data":{{"endpoint_id":{}}}}}"#,
                rules::TEST_TOPIC,
                json!(self.id)
            ),
            headers: headers
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value.clone()))
                .collect(),
            ..Draft::default()
        })
    }
}

/// Shortens an error or a reason to the single line that is stored.
pub fn stored_text(text: &str) -> String {
    one_line(text, 255)
}

/// Leaves out the secrets and the header values.
impl fmt::Debug for EndpointTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EndpointTarget").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}

/// Leaves out the secret and the headers.
impl fmt::Debug for NewEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewEndpoint").field("tenant", &self.tenant).finish_non_exhaustive()
    }
}

/// Leaves out the values.
impl fmt::Debug for EndpointChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            EndpointChange::Update { .. } => "Update",
            EndpointChange::Rotate { .. } => "Rotate",
            EndpointChange::Disable { .. } => "Disable",
            EndpointChange::Enable => "Enable",
            EndpointChange::Delete => "Delete",
        })
    }
}
