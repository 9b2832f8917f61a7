//! An operator's changes without an entry in the audit log, each in one call.

use async_trait::async_trait;
use outboxd_core::MessageId;
use outboxd_store::{
    Changed, EndpointChange, NewEndpoint, OperatorChange, OutboxAdmin, OutboxError, new_endpoint_id,
};
use uuid::Uuid;

#[async_trait]
pub trait Unaudited: OutboxAdmin {
    /// Returns the endpoint's ID.
    async fn add_endpoint(&self, new: &NewEndpoint) -> Result<String, OutboxError> {
        let id = new_endpoint_id();
        self.apply(OperatorChange::AddEndpoint { id: &id, new }, None).await?;
        Ok(id)
    }

    /// Returns whether the endpoint existed.
    async fn change_endpoint(
        &self,
        id: &str,
        change: &EndpointChange,
    ) -> Result<bool, OutboxError> {
        let change = OperatorChange::Endpoint { id, updated_at_ms: None, change, resume_in: &[] };
        Ok(self.apply(change, None).await? == Changed::Yes)
    }

    /// Returns `None` if the endpoint does not exist.
    async fn send_test_event(&self, id: &str) -> Result<Option<MessageId>, OutboxError> {
        let Some(endpoint) = self.endpoint(id).await? else { return Ok(None) };
        let id = MessageId(Uuid::now_v7());
        let event = &endpoint.test_event()?;
        self.apply(OperatorChange::PublishTestEvent { id, event }, None).await?;
        Ok(Some(id))
    }

    /// Skips whichever dead letter blocks the key.
    async fn skip_key(&self, topic: &str, key: &str) -> Result<Changed, OutboxError> {
        let Some(dead_letter) = self.key_wait(topic, key).await?.head else {
            return Ok(Changed::No);
        };
        self.apply(OperatorChange::SkipKey { topic, key, dead_letter }, None).await
    }
}

impl<T: OutboxAdmin + ?Sized> Unaudited for T {}
