//! Implements [`OutboxLimits`] for the memory store.

use async_trait::async_trait;

use super::MemoryStore;
use outboxd_store::{OutboxError, OutboxLimits, StoredLimit};

#[async_trait]
impl OutboxLimits for MemoryStore {
    async fn read_limit(&self, name: &str) -> Result<StoredLimit, OutboxError> {
        let table = self.table();
        let (revision, state) = table.limits.get(name).cloned().unwrap_or_default();
        Ok(StoredLimit { revision, state, now_us: table.now() * 1000 })
    }

    async fn write_limit(
        &self,
        name: &str,
        revision: i64,
        state: &str,
    ) -> Result<bool, OutboxError> {
        let mut table = self.table();
        let is_current = table.limits.get(name).map_or(0, |(stored, _)| *stored) == revision;
        if is_current {
            table.limits.insert(name.into(), (revision + 1, state.into()));
        }
        Ok(is_current)
    }
}
