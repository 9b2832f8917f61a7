//! An operator's changes to one endpoint, key or message. Each is one transaction, which includes
//! its entry in the audit log.

use async_trait::async_trait;
use outboxd_core::{Draft, MessageId};

use crate::{Changed, EndpointChange, Intervention, NewEndpoint, OutboxError};

#[derive(Clone, Copy)]
pub enum OperatorChange<'a> {
    /// `id` comes from [`crate::new_endpoint_id`].
    AddEndpoint { id: &'a str, new: &'a NewEndpoint },
    /// Applies if the endpoint exists, even if it is already as the change would leave it.
    Endpoint {
        id: &'a str,
        /// If it is set, the change applies only while the endpoint has this `updated_at_ms`.
        updated_at_ms: Option<i64>,
        change: &'a EndpointChange,
        /// The topics in which the endpoint's key is also resumed.
        resume_in: &'a [String],
    },
    /// Publishes an [`crate::Endpoint::test_event`].
    PublishTestEvent { id: MessageId, event: &'a Draft },
    /// Replaces a dead letter's stored payload, and redrives it.
    Repair { id: MessageId, payload: &'a str },
    /// Unblocks a key if this message blocks it, which stays dead. It may have been deleted.
    SkipKey { topic: &'a str, key: &'a str, dead_letter: MessageId },
    /// Like [`crate::OutboxAdmin::resume_key`].
    ResumeKey { topic: &'a str, key: &'a str },
}

#[async_trait]
pub trait OutboxChanges: Send + Sync {
    /// Makes a change and writes `entry` to the audit log, in one transaction. If the change
    /// doesn't apply, it writes nothing. Invalid input is [`crate::ErrorClass::Refused`].
    async fn apply(
        &self,
        change: OperatorChange<'_>,
        entry: Option<&Intervention>,
    ) -> Result<Changed, OutboxError>;
}
