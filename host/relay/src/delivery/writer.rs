//! Writes batches of results, and retries until it knows that they were written.
//!
//! If a row is locked or the database rejects a result, the batch goes to [`super::isolator`].
//! Later batches are not blocked, and the batch's other results only briefly.

use std::sync::Arc;

use outboxd_base::outage::Outage;
use outboxd_core::failure::Previous;
use outboxd_core::{Claim, LeaseStatus, Settlement};
use outboxd_store::StoreError;
use outboxd_store::delivery::{DeliveryStore, Settled, Successors};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::changes::Changes;
use super::result_batch::ResultBatch;

/// Claimed messages, each with what its earlier attempts have recorded.
type Claims = Vec<(Claim, Previous)>;

/// A claim that runs in a settle's transaction. It takes *successors*: the next messages of the
/// ordered keys that the settle frees.
pub struct SuccessorClaim {
    pub successors: Successors,
    /// Starts the messages that were claimed.
    pub start: Box<dyn FnOnce(Claims) + Send>,
}

/// Writes batches of results, one statement at a time.
pub struct Writer {
    pub store: Arc<dyn DeliveryStore>,
    /// Logs failed writes. Its `note` returns the backoff delay, and `over` records a success.
    pub outage: Outage,
    changes: Arc<Changes>,
}

impl Writer {
    pub fn new(outage: Outage, store: Arc<dyn DeliveryStore>, changes: Arc<Changes>) -> Self {
        Writer { store, outage, changes }
    }

    /// Retries until every result is written. It gives up on a result once its lease and a grace
    /// period have ended. Returns the batch, for the isolator, if a row is locked or rejected.
    pub async fn write(&mut self, mut batch: ResultBatch) -> Option<ResultBatch> {
        while !batch.settlements.is_empty() {
            match self.try_once(&batch).await {
                Ok(()) => return None,
                Err(StoreError::Locked(_) | StoreError::Refused(_)) => return Some(batch),
                Err(error) => {
                    sleep(self.outage.note(&error)).await;
                }
            }
            batch.may_be_written = true;
            batch = batch.without_expired(Instant::now());
        }
        None
    }

    /// Like [`Writer::write`], but its first try also claims successors.
    pub async fn write_and_claim(
        &mut self,
        mut batch: ResultBatch,
        claim: SuccessorClaim,
    ) -> Option<ResultBatch> {
        let SuccessorClaim { successors, start } = claim;
        let error = match self.try_once_with_successors(&batch, Some(&successors)).await {
            Ok(claims) => {
                start(claims);
                return None;
            }
            Err(error) => error,
        };
        // Report that nothing was claimed, which a shutdown may be waiting for.
        start(Vec::new());
        if matches!(error, StoreError::Locked(_) | StoreError::Refused(_)) {
            return Some(batch);
        }
        // The try may have succeeded without a response. So settle again, and then undo its claim.
        let lease_ends_at = Instant::now() + successors.lease;
        sleep(self.outage.note(&error)).await;
        batch.may_be_written = true;
        let unwritten = self.write(batch.without_expired(Instant::now())).await;
        self.release_successors(&successors, lease_ends_at).await;
        unwritten
    }

    /// Undoes the claim of a try whose response was lost. It may have claimed successors, whose
    /// keys would otherwise wait until those leases expire.
    async fn release_successors(&mut self, successors: &Successors, lease_ends_at: Instant) {
        while Instant::now() < lease_ends_at
            && let Err(error) = self.store.release_successors(successors).await
        {
            sleep(self.outage.note(&error)).await;
            if !matches!(error, StoreError::Unavailable(_)) {
                return;
            }
        }
    }

    pub async fn try_once(&mut self, batch: &ResultBatch) -> Result<(), StoreError> {
        self.try_once_with_successors(batch, None).await.map(drop)
    }

    /// Runs the statement once, and returns the successors that it has claimed.
    async fn try_once_with_successors(
        &mut self,
        batch: &ResultBatch,
        successors: Option<&Successors>,
    ) -> Result<Claims, StoreError> {
        let Settled { statuses, successors } = batch.write(&*self.store, successors).await?;
        self.outage.over();
        count_lost(&batch.settlements, &statuses, batch.may_be_written);
        self.changes.record(batch, &successors);
        Ok(successors)
    }
}

/// Counts results whose lease was lost. On a first try, another relay has the message. On a retry,
/// our own earlier statement may have succeeded, so the result is counted as unknown.
fn count_lost(settlements: &[Settlement], statuses: &[LeaseStatus], may_be_written: bool) {
    for (settlement, _) in
        settlements.iter().zip(statuses).filter(|(_, status)| **status == LeaseStatus::Lost)
    {
        let id = settlement.id;
        if !may_be_written {
            metrics::counter!("outboxd_settles_fenced_total").increment(1);
            warn!(message.id = %id, lease.id = %settlement.lease_id, "message {id} was settled by another relay or deleted; result dropped");
        } else {
            metrics::counter!("outboxd_settles_unknown_total").increment(1);
            info!(message.id = %id, "message {id} was settled by a statement whose response was lost, or by another relay");
        }
    }
}
