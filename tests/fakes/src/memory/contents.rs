//! Implements the operations on messages' contents for the memory store.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{MessageId, ORIGINAL_HEADER, State};
use uuid::Uuid;

use super::{MemoryStore, Row};
use outboxd_store::admin::waits::duration;
use outboxd_store::{
    Finished, FinishedMessage, HistoryEntry, OutboxAdmin as _, OutboxContents, OutboxError,
    OutboxRecords as _, Period, Remnant,
};

impl MemoryStore {
    /// Collects what `read` returns for those of the messages that exist.
    fn read<T, C: FromIterator<T>>(
        &self,
        ids: &[MessageId],
        read: impl Fn(MessageId, &Row) -> Option<T>,
    ) -> Result<C, OutboxError> {
        let table = self.table();
        Ok(ids.iter().filter_map(|id| read(*id, table.rows.get(id)?)).collect())
    }
}

impl Row {
    pub(super) fn finished_at(&self, state: Finished) -> Option<i64> {
        match state {
            Finished::Delivered => self.delivered_at.filter(|_| self.state == State::Delivered),
            Finished::Dead => self.dead_at.filter(|_| self.state == State::Dead),
        }
    }
}

#[async_trait]
impl OutboxContents for MemoryStore {
    fn payload_bytes_max(&self) -> u64 {
        self.payload_max
    }

    async fn payloads(
        &self,
        ids: &[MessageId],
    ) -> Result<BTreeMap<MessageId, Vec<u8>>, OutboxError> {
        self.read(ids, |id, row| {
            (row.payload.len() as u64 <= self.payload_max).then(|| (id, row.payload.clone()))
        })
    }

    async fn dedup_keys(&self, ids: &[MessageId]) -> Result<Vec<String>, OutboxError> {
        self.read(ids, |_, row| row.dedup_key.clone())
    }

    /// This store keeps no transcripts, which is where a capture shows.
    async fn captured(&self, _: &[MessageId]) -> Result<Vec<MessageId>, OutboxError> {
        Ok(Vec::new())
    }

    async fn histories(
        &self,
        ids: &[MessageId],
    ) -> Result<BTreeMap<MessageId, Vec<HistoryEntry>>, OutboxError> {
        self.read(ids, |id, row| Some((id, row.history.clone())))
    }

    async fn copies(
        &self,
        originals: &[MessageId],
        among: RangeInclusive<Uuid>,
        window: u32,
    ) -> Result<Vec<MessageId>, OutboxError> {
        let originals = Vec::from_iter(originals.iter().map(MessageId::to_string));
        let is_copy =
            |row: &Row| row.headers.get(ORIGINAL_HEADER).is_some_and(|id| originals.contains(id));
        let table = self.table();
        let rows = table.rows.iter().filter(|(id, _)| among.contains(&id.0)).take(window as usize);
        Ok(rows.filter(|(_, row)| is_copy(row)).map(|(id, _)| *id).collect())
    }

    async fn finished(
        &self,
        state: Finished,
        ages: RangeInclusive<Duration>,
        after: Option<&FinishedMessage>,
        limit: u32,
    ) -> Result<Vec<FinishedMessage>, OutboxError> {
        let table = self.table();
        let mut page = Vec::from_iter(table.rows.iter().filter_map(|(id, row)| {
            let position = row.finished_at(state)?;
            let topic =
                row.lineage().original().map_or(&*row.topic, |original| original.topic).into();
            Some(FinishedMessage {
                id: *id,
                topic,
                age: duration(table.now() - position),
                position,
            })
        }));
        let place = |message: &FinishedMessage| (message.position, message.id);
        page.retain(|message| {
            ages.contains(&message.age) && Some(place(message)) > after.map(place)
        });
        page.sort_by_key(place);
        page.truncate(limit as usize);
        Ok(page)
    }

    async fn purge_ids(
        &self,
        ids: &[MessageId],
        state: Finished,
        older_than: Duration,
    ) -> Result<u64, OutboxError> {
        let now = self.table().now();
        let mut old: Vec<_> = self.read(ids, |id, row| {
            (duration(now - row.finished_at(state)?) >= older_than).then_some(id)
        })?;
        old.retain(|id| !self.table().blocks_its_key(*id));
        self.erase(&old).await
    }

    async fn rollup_causes(&self) -> Result<Vec<String>, OutboxError> {
        let rollups = self.tallies(Period::Day).await?.rows;
        Ok(rollups.into_iter().map(|(_, tally)| tally.cause).collect())
    }

    async fn erase_remnant(&self, _: Remnant<'_>) -> Result<(), OutboxError> {
        Err(OutboxError::broken("test an erasure on a database"))
    }
}
