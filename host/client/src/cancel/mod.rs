//! Cancels messages in the caller's transaction.

pub(crate) mod statements;

use serde::Serialize;
use sqlx::Transaction;
use uuid::Uuid;

use self::statements::Target;
use crate::routines::with_advice;
use crate::{Outbox, OutboxDatabase, PublishError};

/// The messages that a cancel found. Each is counted once, and none gets a new attempt after the
/// commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Cancelled {
    /// Deleted before their first attempt.
    pub cancelled: u64,
    /// Deleted while they waited for a retry. An earlier attempt may have reached the target.
    pub attempted: u64,
    /// Claimed by a relay. That attempt continues and may succeed.
    pub in_flight: u64,
}

/// Cancels the unfinished messages of a topic and key, and their fan-out copies. A rollback undoes
/// it.
pub async fn cancel<DB: OutboxDatabase>(
    transaction: &mut Transaction<'_, DB>,
    outbox: &Outbox,
    topic: &str,
    key: &str,
) -> Result<Cancelled, PublishError> {
    if topic.is_empty() {
        return Err(PublishError::Invalid("the topic is empty".into()));
    }
    if let Some((field, text)) =
        [("topic", topic), ("key", key)].into_iter().find(|(_, text)| text.contains('\0'))
    {
        return Err(PublishError::Invalid(format!("the {field} {text:?} contains a NUL")));
    }
    cancel_target(transaction, outbox, Target::Key { topic, key }).await
}

/// Cancels one message, or its fan-out copies if it was copied already. A rollback undoes it.
pub async fn cancel_id<DB: OutboxDatabase>(
    transaction: &mut Transaction<'_, DB>,
    outbox: &Outbox,
    id: Uuid,
) -> Result<Cancelled, PublishError> {
    cancel_target(transaction, outbox, Target::Id(id)).await
}

async fn cancel_target<DB: OutboxDatabase>(
    transaction: &mut Transaction<'_, DB>,
    outbox: &Outbox,
    target: Target<'_>,
) -> Result<Cancelled, PublishError> {
    let counts = DB::cancel(transaction, outbox, target).await;
    // If the database lacks the routine, `with_advice` says how to upgrade the schema. It matches
    // the start of the routine's name, so "cancel" covers both `cancel` and `cancel_id`.
    let (cancelled, attempted, in_flight) =
        counts.map_err(|error| with_advice(error, outbox, "cancel"))?;
    Ok(Cancelled {
        cancelled: cancelled.unsigned_abs(),
        attempted: attempted.unsigned_abs(),
        in_flight: in_flight.unsigned_abs(),
    })
}
