//! Response types that mirror types of the relay and brokers crates, which do not depend on utoipa.
//! The conversions name every field, so a new field cannot be left out of the API by mistake.

use outboxd_brokers::{BrokerInfo, Protocol};
use outboxd_relay::metrics::Failure;
use serde::Serialize;
use utoipa::ToSchema;

/// A broker and its status on this relay.
#[derive(Serialize, ToSchema)]
pub struct Broker {
    name: String,
    /// `kafka`, `amqp`, `nats`, `redis` or `smtp`.
    #[schema(value_type = String)]
    protocol: Protocol,
    /// The URL without its credentials.
    url: String,
    /// `connecting`, `up` or `down`.
    state: &'static str,
    /// Why the broker is down.
    error: Option<String>,
    /// Confirmed sends since the relay started.
    confirmed: u64,
    /// Failed sends since the relay started.
    failed: u64,
    /// The error of the last failed send.
    last_error: Option<String>,
}

impl From<BrokerInfo> for Broker {
    fn from(
        BrokerInfo { name, protocol, url, state, error, confirmed, failed, last_error }: BrokerInfo,
    ) -> Self {
        Broker { name, protocol, url, state, error, confirmed, failed, last_error }
    }
}

/// An attempt that did not deliver its message.
#[derive(Serialize, ToSchema)]
pub struct FailedAttempt {
    /// When the attempt ended, on this relay's clock.
    at_ms: i64,
    /// The ID of the message.
    id: String,
    topic: String,
    reason: String,
    error: String,
}

impl From<Failure> for FailedAttempt {
    fn from(Failure { at_ms, id, topic, reason, error }: Failure) -> Self {
        FailedAttempt { at_ms, id, topic, reason, error }
    }
}
