//! Implements [`OutboxSubmissions`] for the memory store.

use async_trait::async_trait;
use outboxd_store::{OutboxError, OutboxSubmissions, Submission};
use uuid::Uuid;

use super::MemoryStore;

#[async_trait]
impl OutboxSubmissions for MemoryStore {
    async fn begin_submission(&self, id: Uuid) -> Result<bool, OutboxError> {
        let submissions = &mut self.table().submissions;
        let is_new = !submissions.contains_key(&id);
        submissions.entry(id).or_insert(Submission::Begun);
        Ok(is_new)
    }

    async fn finish_submission(&self, id: Uuid, result: &str) -> Result<(), OutboxError> {
        self.table().submissions.insert(id, Submission::Finished { result: result.into() });
        Ok(())
    }

    async fn submission(&self, id: Uuid) -> Result<Option<Submission>, OutboxError> {
        Ok(self.table().submissions.get(&id).cloned())
    }

    async fn delete_submission(&self, id: Uuid) -> Result<(), OutboxError> {
        self.table().submissions.remove(&id);
        Ok(())
    }

    async fn submissions(&self) -> Result<Vec<Uuid>, OutboxError> {
        Ok(self.table().submissions.keys().copied().collect())
    }

    async fn now_ms(&self) -> Result<i64, OutboxError> {
        Ok(self.table().now())
    }
}
