//! Implements [`Cancellations`].

use std::collections::BTreeSet;

use async_trait::async_trait;
use outboxd_core::MessageId;

use super::{Database, Reader, query};
use crate::StoreError;
use crate::cancellations::{Cancellation, Cancellations, Step, parse};

#[async_trait]
impl<D: Database> Cancellations for D {
    async fn cancellations(&self, limit: u32) -> Result<Vec<Cancellation>, StoreError> {
        self.rows_for(Reader::Maintenance, query!(self.sql().cancellations, limit)).await.map(parse)
    }

    async fn perform(&self, step: Step, cancellations: &[Cancellation]) -> Result<u64, StoreError> {
        let topics = Vec::from_iter(BTreeSet::from_iter(cancellations.iter().map(|one| one.topic.clone())));
        let ids: Vec<MessageId> = cancellations.iter().map(|one| one.id).collect();
        match step {
            Step::Remove => self.remove_cancelled(&ids).await,
            Step::FreeKeys => {
                let freed = self.execute(query!(self.sql().cancel_free_keys, topics, &ids[..])).await?;
                Ok(if freed > 0 { self.waking(freed) } else { 0 })
            }
            Step::CancelCopies => self.cancel_copies(topics, &ids).await,
            Step::Forget => {
                let mut forgotten = 0;
                for topic in topics {
                    let keys = Vec::from_iter(cancellations.iter().filter(|one| one.topic == topic).map(Cancellation::key));
                    // Most of the messages were deleted by their producers, and count as dead rows too.
                    forgotten += self.change_messages(query!(self.sql().cancel_forget, topic, keys)).await?;
                }
                Ok(forgotten)
            }
        }
    }
}
