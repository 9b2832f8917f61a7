//! The forms that were submitted lately. All relays see them, so a form that is sent twice takes
//! effect once, whichever relay gets it.

use async_trait::async_trait;
use uuid::Uuid;

use crate::OutboxError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Submission {
    /// It is still running, or its relay stopped before it had a result.
    Begun,
    Finished {
        result: String,
    },
}

/// A submission's ID is a UUID of version 7, and its time decides when the submission is deleted.
#[async_trait]
pub trait OutboxSubmissions: Send + Sync {
    /// Records a submission. Returns true to only one of those who try with this ID.
    async fn begin_submission(&self, id: Uuid) -> Result<bool, OutboxError>;

    /// Stores the result, which must not be empty.
    async fn finish_submission(&self, id: Uuid, result: &str) -> Result<(), OutboxError>;

    async fn submission(&self, id: Uuid) -> Result<Option<Submission>, OutboxError>;

    /// Deletes a submission, so that it can begin again.
    async fn delete_submission(&self, id: Uuid) -> Result<(), OutboxError>;

    /// Lists the IDs of all submissions.
    async fn submissions(&self) -> Result<Vec<Uuid>, OutboxError>;

    /// Reads the database's clock. Milliseconds since the epoch.
    async fn now_ms(&self) -> Result<i64, OutboxError>;
}
