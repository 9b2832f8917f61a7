//! Publishes messages in the caller's transaction.

use sqlx::{Database, MySql, Postgres, Sqlite, Transaction};
use uuid::Uuid;

use crate::cancel::statements::Cancels;
use crate::endpoints::statements::CallsEndpoints;
use crate::insert::{Inserts, Row};
use crate::missing_table::with_advice;
use crate::replace::statements::Replaces;
use crate::{Insertion, NewMessage, Outbox, PublishError, Published};

/// The most messages in one INSERT; more are split.
const BATCH_MAX: usize = 1000;

/// How often a publish alternates between inserting a message and looking up the one that holds its
/// dedup key. That one may be deleted between the two steps.
const TRIES_MAX: usize = 10;

/// The databases that can hold an outbox: [`sqlx::Postgres`], [`sqlx::MySql`] (also for MariaDB)
/// and [`sqlx::Sqlite`].
pub trait OutboxDatabase:
    Database + sealed::Sealed + Inserts + Cancels + Replaces + CallsEndpoints
{
}

impl<DB: sealed::Sealed + Inserts + Cancels + Replaces + CallsEndpoints> OutboxDatabase for DB {}

pub(crate) mod sealed {
    pub trait Sealed {}
}

impl sealed::Sealed for Postgres {}
impl sealed::Sealed for MySql {}
impl sealed::Sealed for Sqlite {}

/// Publishes one message in the caller's own open transaction. If the transaction rolls back, the
/// message is not published.
///
/// Fails if the database has already ended the transaction, as MySQL does after a deadlock. If you
/// drop the future before it completes, roll back: the transaction may or may not contain the
/// message. On MySQL close the connection instead, since sqlx cannot always continue after a
/// dropped query.
pub async fn publish<DB: OutboxDatabase>(
    transaction: &mut Transaction<'_, DB>,
    outbox: &Outbox,
    message: NewMessage,
) -> Result<Published, PublishError> {
    let published = publish_all(transaction, outbox, std::slice::from_ref(&message)).await?;
    published.first().copied().ok_or_else(|| PublishError::Invalid("nothing was published".into()))
}

/// Publishes many messages in their order, and returns their results in the same order. All are
/// checked before the first is written.
pub async fn publish_all<DB: OutboxDatabase>(
    transaction: &mut Transaction<'_, DB>,
    outbox: &Outbox,
    messages: &[NewMessage],
) -> Result<Vec<Published>, PublishError> {
    for message in messages {
        message.check(outbox.payload_max)?;
    }
    // Reject a tenant on a database that would ignore it, and messages beyond the database's own
    // limits.
    crate::citus::check::<DB>(messages)?;
    DB::check(transaction, messages).await?;
    let mut published = Vec::with_capacity(messages.len());
    for batch in messages.chunks(BATCH_MAX) {
        // The client generates the IDs, not the database. That lets it tell which rows were
        // inserted and which were duplicates, and makes the IDs of one process ascend.
        let rows: Vec<Row<'_>> =
            batch.iter().map(|message| Row { id: Uuid::now_v7(), message }).collect();
        let results = DB::insert(transaction, outbox, &rows)
            .await
            .map_err(|error| with_advice(error, &outbox.table))?;
        for row in &rows {
            published.push(match results.get(&row.id) {
                Some(result) => *result,
                None => resolve_duplicate(transaction, outbox, row).await?,
            });
        }
    }
    Ok(published)
}

/// Returns the result for a row that the insert skipped, by finding the message that holds its
/// dedup key. That needs a separate statement, because the insert's snapshot may not see that
/// message. If it has been deleted since, the row is inserted after all.
async fn resolve_duplicate<DB: OutboxDatabase>(
    transaction: &mut Transaction<'_, DB>,
    outbox: &Outbox,
    row: &Row<'_>,
) -> Result<Published, PublishError> {
    let dedup_key = row.message.dedup_key.as_deref().unwrap_or_default();
    for _ in 0..TRIES_MAX {
        if let Some(id) =
            DB::duplicate_of(transaction, outbox, &row.message.topic, dedup_key).await?
        {
            return Ok(Published { id, insertion: Insertion::Duplicate });
        }
        if let Some(published) = DB::insert(transaction, outbox, &[*row]).await?.remove(&row.id) {
            return Ok(published);
        }
    }
    Err(PublishError::DedupKeyUnsettled(dedup_key.into()))
}
