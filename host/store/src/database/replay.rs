//! Implements [`OutboxReplay`] for all databases.

use async_trait::async_trait;
use outboxd_core::MessageId;

use super::stable_ids::CopySources;
use super::{Database, Reader, query};
use crate::admin::replay::facts;
use crate::{NewCopy, OutboxError, OutboxReplay, ReplayFacts, Requeue};

#[async_trait]
impl<D: Database> OutboxReplay for D {
    async fn replay_facts(&self, ids: &[MessageId]) -> Result<Vec<ReplayFacts>, OutboxError> {
        Ok(self.rows(query!(self.sql().replay_facts, ids)).await.map(facts)?)
    }

    async fn oldest_delivery(&self) -> Result<Option<i64>, OutboxError> {
        Ok(self.rows(query!(self.sql().oldest_delivery)).await?.pop().map(|(at_ms,)| at_ms))
    }

    async fn requeue(&self, messages: &[Requeue]) -> Result<u64, OutboxError> {
        Ok(self
            .wake_relay_after(self.requeue_messages(messages).await)
            .inspect(|count| self.count_dead_rows(*count))?)
    }

    async fn insert_copies(&self, copies: &[NewCopy]) -> Result<u64, OutboxError> {
        let originals = copies.iter().map(|copy| (copy.original, copy.topic.as_str())).collect();
        let sources = CopySources::read(self, Reader::Operator, originals).await?;
        let mut copies = copies.to_vec();
        for copy in &mut copies {
            let stable_id_header = sources.header(copy.original, &copy.topic);
            copy.headers.extend(stable_id_header);
        }
        Ok(self.wake_relay_after(self.write_copies(&copies).await)?)
    }
}
