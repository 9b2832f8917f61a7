//! Implements [`OutboxRecords`] for all databases: searches for messages, the audit log, and the
//! rollups behind the charts.
//!
//! An *intervention* is an entry of the audit log, and a *tally* is a rollup.

use async_trait::async_trait;
use outboxd_core::{Checkpoint, MessageId};

use super::admin::{convert_rows, detail};
use super::{Database, Query, query};
use crate::admin::record_rows::{self, AuditEntryRow, ListedRow};
use crate::admin::rollups::ROLLUPS_MAX;
use crate::{
    Extent, Fact, FailedMessage, Intervention, Listed, MessageDetail, MessageStatus, OutboxError,
    OutboxRecords, Period, Progress, Scanned, Search, Tallies, Tally,
};

#[async_trait]
impl<D: Database> OutboxRecords for D {
    /// Examines `window` messages, and returns the IDs of at most `limit` that match.
    async fn scan(&self, search: &Search, window: u32, limit: u32) -> Result<Scanned, OutboxError> {
        Ok(self.scan_window(search, window, limit).await?)
    }

    /// Like `scan`, but also loads the matching messages.
    async fn scan_failures(
        &self,
        search: &Search,
        window: u32,
        limit: u32,
    ) -> Result<(Scanned, Vec<Listed>), OutboxError> {
        // A database that can't do both faster in one statement returns `None`.
        if let Some(found) = self.scan_with_failures(search, window, limit).await? {
            return Ok(found);
        }
        let scanned = self.scan_window(search, window, limit).await?;
        let listed = self.listed(&scanned.ids, Extent::CAUSES).await?;
        Ok((scanned, listed))
    }

    /// Loads messages for a list. `extent` says how much of each error and payload to load.
    async fn listed(&self, ids: &[MessageId], extent: Extent) -> Result<Vec<Listed>, OutboxError> {
        let listed = query!(
            self.sql().messages_with_last_attempt,
            ids,
            extent.error_chars,
            extent.payload_chars
        );
        Ok(self.rows::<ListedRow>(listed).await.map(convert_rows)?)
    }

    async fn statuses(&self, ids: &[MessageId]) -> Result<Vec<MessageStatus>, OutboxError> {
        Ok(self.rows(query!(self.sql().statuses, ids)).await.map(record_rows::statuses)?)
    }

    /// Loads a message with its whole payload.
    async fn whole(&self, id: MessageId) -> Result<Option<MessageDetail>, OutboxError> {
        detail(self, id, self.payload_max()).await
    }

    async fn checkpoint(&self, id: MessageId) -> Result<Option<Checkpoint>, OutboxError> {
        let mut rows: Vec<(Option<Vec<u8>>,)> =
            self.rows(query!(self.sql().show_checkpoint, id)).await?;
        Ok(rows.pop().and_then(|(column,)| Checkpoint::from_column(&column?)))
    }

    /// Undoes the redrive of these messages.
    async fn take_back(&self, ids: &[MessageId]) -> Result<u64, OutboxError> {
        Ok(self.change_messages(query!(self.sql().undo_redrive, ids)).await?)
    }

    async fn drop_follow_ups(&self, ids: &[MessageId]) -> Result<(), OutboxError> {
        self.change_messages(query!(self.sql().drop_follow_ups, ids)).await?;
        Ok(())
    }

    /// Writes an entry to the audit log.
    async fn keep(&self, entry: &Intervention) -> Result<(), OutboxError> {
        self.execute(audit_query(self, entry)).await?;
        Ok(())
    }

    async fn interventions(&self, limit: u32) -> Result<Vec<Intervention>, OutboxError> {
        self.rows::<AuditEntryRow>(query!(self.sql().list_audit_entries, limit))
            .await
            .map(convert_rows)
    }

    async fn add_tallies(&self, tallies: &[Tally], facts: &[Fact]) -> Result<(), OutboxError> {
        self.write_rollups(tallies, &Fact::rows(facts)).await
    }

    async fn progress(&self) -> Result<Progress, OutboxError> {
        let read = query!(self.sql().read_progress, Fact::AGE_MAX, ROLLUPS_MAX);
        self.rows(read).await.map(Progress::from_rows)
    }

    async fn failed_messages(&self, ids: &[MessageId]) -> Result<Vec<FailedMessage>, OutboxError> {
        self.rows(query!(self.sql().failed_messages, ids)).await.map(FailedMessage::from_rows)
    }

    async fn forget_failures(&self, ids: &[MessageId]) -> Result<(), OutboxError> {
        self.execute(forget_query(self, ids)).await.map(drop)
    }

    async fn tallies(&self, period: Period) -> Result<Tallies, OutboxError> {
        self.rows(query!(self.sql().read_rollups, period.slot_ms(), period.slots(), ROLLUPS_MAX))
            .await
            .map(record_rows::rollups)
    }
}

pub(super) fn audit_query(
    database: &impl Database,
    Intervention { id, who, via, action, what, changed, .. }: &Intervention,
) -> Query {
    query!(database.sql().write_audit_entry, id, who, via, action, what, *changed)
}

pub(super) fn forget_query(database: &impl Database, ids: &[MessageId]) -> Query {
    let ids = Vec::from_iter(ids.iter().map(MessageId::to_string));
    query!(database.sql().forget_failures, ids, Fact::AGE_MAX)
}
