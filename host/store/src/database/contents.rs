//! Implements [`OutboxContents`] for all databases: the operations that read, repair and erase what
//! messages contain.
//!
//! A search examines at most `window` rows, and returns at most `limit` of them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Lineage, MessageId};
use uuid::Uuid;

use super::{Database, query};
use crate::row::{RowId, parse_headers};
use crate::statement::Statement;
use crate::text::Text;
use crate::{Finished, FinishedMessage, HistoryEntry, OutboxContents, OutboxError, Remnant};

#[async_trait]
impl<D: Database> OutboxContents for D {
    fn payload_bytes_max(&self) -> u64 {
        self.payload_max().unsigned_abs()
    }

    async fn payloads(
        &self,
        ids: &[MessageId],
    ) -> Result<BTreeMap<MessageId, Vec<u8>>, OutboxError> {
        let rows: Vec<(Text, Vec<u8>)> =
            self.rows(query!(self.sql().payloads, ids, self.payload_max())).await?;
        rows.into_iter().map(|(id, payload)| Ok((message_id(id)?, payload))).collect()
    }

    async fn dedup_keys(&self, ids: &[MessageId]) -> Result<Vec<String>, OutboxError> {
        let rows: Vec<(Text,)> = self.rows(query!(self.sql().dedup_keys, ids)).await?;
        Ok(rows.into_iter().map(|(key,)| key.0).collect())
    }

    async fn captured(&self, ids: &[MessageId]) -> Result<Vec<MessageId>, OutboxError> {
        let rows: Vec<(Text,)> = self.rows(query!(self.sql().captured_ids, ids)).await?;
        rows.into_iter().map(|(id,)| message_id(id)).collect()
    }

    async fn histories(
        &self,
        ids: &[MessageId],
    ) -> Result<BTreeMap<MessageId, Vec<HistoryEntry>>, OutboxError> {
        let rows: Vec<(Text, Text)> = self.rows(query!(self.sql().histories, ids)).await?;
        rows.into_iter()
            .map(|(id, history)| Ok((message_id(id)?, HistoryEntry::parse_all(&history.0))))
            .collect()
    }

    /// Finds the copies of `originals`, among the messages whose IDs are in the range `among`.
    async fn copies(
        &self,
        originals: &[MessageId],
        among: RangeInclusive<Uuid>,
        window: u32,
    ) -> Result<Vec<MessageId>, OutboxError> {
        let originals = Vec::from_iter(originals.iter().map(MessageId::to_string));
        let copies = query!(
            self.sql().find_copies,
            originals,
            MessageId(*among.start()),
            MessageId(*among.end()),
            window
        );
        self.rows(copies).await?.into_iter().map(|(id,)| message_id(id)).collect()
    }

    /// Reads a page of delivered or dead messages. `after` is the last one of the previous page.
    async fn finished(
        &self,
        state: Finished,
        ages: RangeInclusive<Duration>,
        after: Option<&FinishedMessage>,
        limit: u32,
    ) -> Result<Vec<FinishedMessage>, OutboxError> {
        // Pages are sorted by `position`, the time at which a message finished, and then by ID.
        let position = after.map_or(0, |last| last.position);
        let id = after.map_or(MessageId(Uuid::nil()), |last| last.id);
        let page = query!(
            for_state(&self.sql().finished_page, state),
            *ages.start(),
            *ages.end(),
            position,
            id,
            limit
        );
        self.rows(page).await?.into_iter().map(finished_message).collect()
    }

    async fn purge_ids(
        &self,
        ids: &[MessageId],
        state: Finished,
        older_than: Duration,
    ) -> Result<u64, OutboxError> {
        let purge = for_state(&self.sql().purge_ids, state);
        // If the database refuses a batch, halve it until the undeletable message is alone.
        let mut batches = vec![ids];
        let mut deleted = 0;
        while let Some(batch) = batches.pop() {
            match self.change_messages(query!(purge, batch, older_than)).await {
                Err(error) if error.is_refused() && batch.len() > 1 => {
                    batches.extend(batch.chunks(batch.len().div_ceil(2)))
                }
                Err(error) if error.is_refused() => {
                    let (_, refusal_log) = self.undeletable();
                    refusal_log.log("a finished message cannot be purged and is skipped", &error);
                }
                Err(error) => return Err(error),
                Ok(count) => deleted += count,
            }
        }
        Ok(deleted)
    }

    async fn rollup_causes(&self) -> Result<Vec<String>, OutboxError> {
        let rows: Vec<(Text,)> = self.rows(query!(self.sql().rollup_causes)).await?;
        Ok(rows.into_iter().map(|(cause,)| cause.0).collect())
    }

    /// Erases a *remnant*: data that is derived from a message and outlives its row.
    async fn erase_remnant(&self, remnant: Remnant<'_>) -> Result<(), OutboxError> {
        let sql = self.sql();
        let erase = match remnant {
            Remnant::Cause { name, replacement } => {
                query!(sql.erase_rollup_cause, name, replacement)
            }
            Remnant::AuditEntry { id, replacement } => {
                query!(sql.erase_audit_description, id, replacement)
            }
            Remnant::EndpointErrors(ids) => query!(sql.erase_endpoint_errors, ids.to_vec()),
            Remnant::Keys(keys) => query!(sql.erase_keys, keys.to_vec()),
            Remnant::ReplaceKeys(ids) => query!(sql.erase_replace_keys, ids),
            Remnant::Wal => return self.truncate_wal().await,
        };
        self.execute(erase).await?;
        Ok(())
    }
}

/// Writes the state into the SQL. A partial index is only used if the state is a literal rather
/// than a parameter.
fn for_state(statement: &Statement, state: Finished) -> Arc<str> {
    let state = if state == Finished::Dead { "dead" } else { "delivered" };
    statement.with([("finished", state.into())])
}

fn message_id(id: Text) -> Result<MessageId, OutboxError> {
    id.0.uuid().map(MessageId)
}

fn finished_message(
    row: (Text, i64, i64, Text, Option<Text>),
) -> Result<FinishedMessage, OutboxError> {
    let (id, position, age_ms, Text(topic), stored_headers) = row;
    let headers = stored_headers.map(|text| parse_headers(&text.0)).unwrap_or_default();
    let header = |name: &str| {
        headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    };
    // A copy is reported under the topic of its original.
    let topic = Lineage::decode(&topic, None, header)
        .original()
        .map_or(&*topic, |original| original.topic)
        .into();
    Ok(FinishedMessage {
        id: message_id(id)?,
        topic,
        age: Duration::from_millis(age_ms.max(0) as u64),
        position,
    })
}
