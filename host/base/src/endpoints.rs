//! The interface through which the plugin host reads and updates customers' webhook endpoints. The
//! relay provides it to each call.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Contact, Draft, EndpointChoices};
use parking_lot::Mutex;
use secrecy::SecretString;

/// The endpoints of one outbox. Nothing is cached: a result reflects every change that was
/// committed before the call. The futures are safe to cancel, and an error is one line for the
/// message's history.
#[async_trait]
pub trait Endpoints: Send + Sync {
    /// Lists the IDs and choices of a tenant's endpoints, including the disabled ones.
    async fn of_tenant(&self, tenant: &str) -> Result<Vec<(String, Choices)>, String>;

    async fn load(&self, id: &str) -> Result<Option<Recipient>, String>;

    /// Records that the endpoint has started to fail. Like the other writes, this has no effect if
    /// the endpoint has changed since it was loaded.
    async fn record_failure(&self, endpoint: &Recipient, error: &str) -> Result<(), String>;

    /// Records that the endpoint works again.
    async fn record_success(&self, endpoint: &Recipient) -> Result<(), String>;

    /// Publishes `notice`, unless the endpoint's outage has already had one.
    async fn notify_of_failure(&self, endpoint: &Recipient, notice: Draft) -> Result<(), String>;

    /// Disables the endpoint and publishes `notification`, in one transaction. Returns whether this
    /// call disabled it.
    async fn disable(
        &self,
        endpoint: &Recipient,
        reason: &str,
        notification: Draft,
    ) -> Result<bool, String>;
}

/// An endpoint's topic patterns and its config.
#[derive(Default)]
pub struct Choices {
    pub topics: Vec<String>,
    pub config: String,
}

impl Choices {
    pub fn borrowed(&self) -> EndpointChoices<'_> {
        EndpointChoices { topics: &self.topics, config: &self.config }
    }
}

/// The endpoint that one attempt delivers to. A customer wrote its URL and headers, so treat them
/// as untrusted input.
#[derive(Default)]
pub struct Recipient {
    pub id: String,
    pub tenant: String,
    pub url: String,
    pub headers: BTreeMap<String, String>,
    /// The current secret, and the previous one during a rotation's grace period.
    pub secrets: Vec<SecretString>,
    pub is_enabled: bool,
    pub choices: Choices,
    /// The time since its first failure after its last success.
    pub failing_for: Option<Duration>,
    /// Whether that outage has had a notice.
    pub has_failure_notice: bool,
    /// Changes when the endpoint gets a new URL or new choices, or is enabled or disabled.
    pub revision: i64,
    /// The result of the attempt's last request to this endpoint. It is kept separately, because
    /// the call's last response may be from another host.
    pub contact: Mutex<Contact>,
}
