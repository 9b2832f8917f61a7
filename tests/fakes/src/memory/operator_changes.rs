//! Implements [`OutboxChanges`] for the memory store.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::State;
use outboxd_store::{
    Changed, Intervention, OperatorChange, OutboxAdmin as _, OutboxChanges, OutboxError,
    OutboxRecords as _, Selection,
};

use super::endpoints::message;
use super::{MemoryMessage, MemoryStore};

#[async_trait]
impl OutboxChanges for MemoryStore {
    async fn apply(
        &self,
        change: OperatorChange<'_>,
        entry: Option<&Intervention>,
    ) -> Result<Changed, OutboxError> {
        let has_applied = match change {
            OperatorChange::AddEndpoint { id, new } => {
                self.table().add_endpoint(id, new)?;
                true
            }
            OperatorChange::Endpoint { id, updated_at_ms, change, resume_in } => {
                let has_applied = self.table().change_endpoint(id, updated_at_ms, change)?;
                if has_applied {
                    for topic in resume_in {
                        self.resume_key(topic, id).await?;
                    }
                }
                has_applied
            }
            OperatorChange::PublishTestEvent { id, event } => {
                self.put(MemoryMessage { id: Some(id), ..message(event.clone()) });
                true
            }
            OperatorChange::Repair { id, payload } => {
                if let Some(row) =
                    self.table().rows.get_mut(&id).filter(|row| row.state == State::Dead)
                {
                    row.payload = payload.into();
                    row.carryover.unpublished = None;
                }
                self.redrive(&Selection::Ids(vec![id]), 1, Duration::ZERO, Duration::ZERO).await?
                    > 0
            }
            OperatorChange::SkipKey { topic, key, dead_letter } => {
                self.key_wait(topic, key).await?.head == Some(dead_letter)
                    && self.table().skip_key(topic, key)
            }
            OperatorChange::ResumeKey { topic, key } => {
                self.resume_key(topic, key).await? == Changed::Yes
            }
        };
        if has_applied && let Some(entry) = entry {
            self.keep(entry).await?;
        }
        self.signal.raise();
        Ok(Changed::from_rows(has_applied.into()))
    }
}
