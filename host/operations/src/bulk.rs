//! Applies a change to many messages in batches, and counts how many were changed.

use std::time::Duration;

use outboxd_store::{Changed, Operation, OutboxAdmin, OutboxError, Selection};
use serde::Serialize;
use utoipa::ToSchema;

/// The most messages that one statement changes.
pub const BATCH: u32 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// `spacing` is the interval between messages. This rate limit protects a target that has just
    /// recovered.
    Redrive {
        spacing: Duration,
    },
    /// A redrive that drops the follow-ups that a message has kept, and so calls its handler.
    Rerun {
        spacing: Duration,
    },
    StopRedrive,
    RetryNow,
    Discard,
}

/// The result of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Done {
    /// The number of messages, topics or keys that were changed.
    pub changed: u64,
    /// The request stopped at its limit. Repeat it to change the remaining messages.
    pub more: bool,
}

impl From<Changed> for Done {
    fn from(changed: Changed) -> Self {
        Done { changed: u64::from(changed == Changed::Yes), more: false }
    }
}

/// A database error, with the number of messages that were changed before it.
#[derive(Debug, thiserror::Error)]
#[error("{}{error}", progress_prefix(.changed))]
pub struct ChangeError {
    pub changed: u64,
    pub error: OutboxError,
}

impl From<OutboxError> for ChangeError {
    fn from(error: OutboxError) -> Self {
        ChangeError { changed: 0, error }
    }
}

fn progress_prefix(changed: &u64) -> String {
    if *changed == 0 {
        String::new()
    } else {
        format!("{changed} messages were changed before an error: ")
    }
}

/// Changes the first `limit` selected messages. `progress` gets the total after each batch.
///
/// All IDs are read before the first batch, so a redriven message that dies again is not redriven
/// twice.
pub async fn change(
    store: &dyn OutboxAdmin,
    change: Change,
    selection: &Selection,
    limit: u64,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<Done, ChangeError> {
    // The operation decides which messages the selection resolves to. Stopping a redrive applies to
    // pending messages, as retrying does.
    let operation = match change {
        Change::Redrive { .. } | Change::Rerun { .. } => Operation::Redrive,
        Change::RetryNow | Change::StopRedrive => Operation::RetryNow,
        Change::Discard => Operation::Discard,
    };
    let (mut ids, states) = selection.resolve(store, operation).await?;
    let more = ids.len() as u64 > limit;
    ids.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
    let mut changed = 0;
    for ids in ids.chunks(BATCH as usize) {
        let batch = Selection::InStates { ids: ids.into(), states: states.clone() };
        if let Change::Rerun { .. } = change {
            store.drop_follow_ups(ids).await.map_err(|error| ChangeError { changed, error })?;
        }
        let count = match change {
            Change::Redrive { spacing } | Change::Rerun { spacing } => {
                // This batch becomes due after the earlier ones, so the rate holds across batches.
                let first_due_after = times(spacing, changed);
                store.redrive(&batch, BATCH, first_due_after, spacing).await
            }
            Change::StopRedrive => store.take_back(ids).await,
            Change::RetryNow => store.retry_now(&batch, BATCH).await,
            Change::Discard => store.discard(&batch, BATCH).await,
        };
        changed += count.map_err(|error| ChangeError { changed, error })?;
        progress(changed);
    }
    Ok(Done { changed, more })
}

/// Returns `spacing` multiplied by `count`: the time over which a redrive spreads `count` messages.
pub fn times(spacing: Duration, count: u64) -> Duration {
    spacing.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
}
