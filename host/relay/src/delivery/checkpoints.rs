//! Reads and writes a message's checkpoint during a call, fenced by the relay's current lease.

use std::sync::Arc;

use async_trait::async_trait;
use outboxd_base::plugins::CheckpointError;
use outboxd_base::plugins::Checkpoints;
use outboxd_core::{Checkpoint, Lease, LeaseStatus, MessageId};
use outboxd_store::OutboxError;
use outboxd_store::delivery::DeliveryStore;
use tokio::runtime::Handle;

use super::leases::Leases;

/// One call's access to its message's row.
pub struct LeasedCheckpoints {
    pub store: Arc<dyn DeliveryStore>,
    pub leases: Arc<Leases>,
    /// The relay's runtime, as opposed to the one that runs plugins.
    pub runtime: Handle,
    /// The lease under which the call started. [`Leases::current`] finds the one that it has now.
    pub original_lease: Lease,
}

#[async_trait]
impl Checkpoints for LeasedCheckpoints {
    async fn read(&self) -> Result<Option<Checkpoint>, CheckpointError> {
        self.fenced(|store, held| async move { store.saved(held).await }).await
    }

    async fn write(&self, checkpoint: Checkpoint) -> Result<(), CheckpointError> {
        self.fenced(|store, held| async move { Ok((store.save(held, &checkpoint).await?, ())) })
            .await
    }

    /// Returns those of `ids` that a producer has cancelled, or an empty list after an error.
    async fn cancelled(&self, ids: Vec<MessageId>) -> Vec<MessageId> {
        let store = self.store.clone();
        let read =
            self.runtime.spawn(async move { store.cancelled(&ids).await.unwrap_or_default() });
        read.await.unwrap_or_default()
    }
}

impl LeasedCheckpoints {
    /// Makes sure that the lease survives a crash of the database, by renewing it. PostgreSQL
    /// doesn't wait for a claim to reach the disk, but it does for a renewal.
    pub async fn flush_lease(&self) -> Result<(), String> {
        let lease = self.leases.duration;
        let renewed = self
            .fenced(|store, held| async move { Ok((store.renew(&[held], lease).await?[0], ())) })
            .await;
        renewed.map_err(|error| match error {
            CheckpointError::LeaseLost => "its lease was lost before its call".into(),
            CheckpointError::Unavailable(why) | CheckpointError::Refused(why) => {
                format!("cannot renew its lease: {why}")
            }
        })
    }

    /// Runs a statement under the call's current lease, and fails if that lease is lost.
    ///
    /// The statement has its own task on the relay's runtime, because the call may be dropped
    /// midway and the plugin threads may be busy.
    async fn fenced<T, F>(
        &self,
        statement: impl FnOnce(Arc<dyn DeliveryStore>, Lease) -> F,
    ) -> Result<T, CheckpointError>
    where
        T: Send + 'static,
        F: Future<Output = Result<(LeaseStatus, T), OutboxError>> + Send + 'static,
    {
        let held = self.leases.current(self.original_lease).ok_or(CheckpointError::LeaseLost)?;
        let task = self.runtime.spawn(statement(self.store.clone(), held));
        match task.await.map_err(|error| CheckpointError::Unavailable(error.to_string()))? {
            Ok((LeaseStatus::Held, value)) => Ok(value),
            Ok((LeaseStatus::Lost, _)) => Err(CheckpointError::LeaseLost),
            Err(error) if !error.is_temporary() => Err(CheckpointError::Refused(error.reason())),
            Err(error) => Err(CheckpointError::Unavailable(error.to_string())),
        }
    }
}
