//! Reads and changes what messages contain, and what outboxd has derived from them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::MessageId;
use uuid::Uuid;

use crate::{Finished, HistoryEntry, OutboxError};

/// The operations behind searches by payload field, payload repairs, retention
/// rules and erasure.
#[async_trait]
pub trait OutboxContents: Send + Sync {
    /// The largest payload that a relay delivers.
    fn payload_bytes_max(&self) -> u64;

    /// Loads payloads as they are stored, except those that are too large to deliver.
    async fn payloads(
        &self,
        ids: &[MessageId],
    ) -> Result<BTreeMap<MessageId, Vec<u8>>, OutboxError>;

    /// Loads the dedup keys of those messages that have one, in no order.
    async fn dedup_keys(&self, ids: &[MessageId]) -> Result<Vec<String>, OutboxError>;

    /// Returns those of the messages that only `run --capture` has delivered, in no order.
    async fn captured(&self, ids: &[MessageId]) -> Result<Vec<MessageId>, OutboxError>;

    /// Loads histories, oldest attempt first.
    async fn histories(
        &self,
        ids: &[MessageId],
    ) -> Result<BTreeMap<MessageId, Vec<HistoryEntry>>, OutboxError>;

    /// Finds the copies of `originals`. It examines only the first `window` messages whose IDs are
    /// in the range `among`.
    async fn copies(
        &self,
        originals: &[MessageId],
        among: RangeInclusive<Uuid>,
        window: u32,
    ) -> Result<Vec<MessageId>, OutboxError>;

    /// Reads a page of the delivered or dead messages of all topics, oldest first. `ages` limits
    /// how long ago they finished, and `after` is the last message of the previous page.
    async fn finished(
        &self,
        state: Finished,
        ages: RangeInclusive<Duration>,
        after: Option<&FinishedMessage>,
        limit: u32,
    ) -> Result<Vec<FinishedMessage>, OutboxError>;

    /// Deletes the given messages if they are in `state`, finished more than `older_than` ago, and
    /// don't block their key. Returns how many it deleted.
    async fn purge_ids(
        &self,
        ids: &[MessageId],
        state: Finished,
        older_than: Duration,
    ) -> Result<u64, OutboxError>;

    /// Lists the causes of failures that occur in the rollups, which are the counts for the charts.
    async fn rollup_causes(&self) -> Result<Vec<String>, OutboxError>;

    async fn erase_remnant(&self, remnant: Remnant<'_>) -> Result<(), OutboxError>;
}

/// What a retention rule needs to know about a message.
#[derive(Clone, Debug)]
pub struct FinishedMessage {
    pub id: MessageId,
    /// Its own topic, or that of its original.
    pub topic: String,
    pub age: Duration,
    /// When it finished, in the database's own unit. The next page continues from this time.
    pub position: i64,
}

/// Data that was derived from erased messages and is stored elsewhere, so it has to be erased
/// separately.
#[derive(Clone, Copy, Debug)]
pub enum Remnant<'a> {
    /// The cause of a failure in the rollups.
    Cause { name: &'a str, replacement: &'a str },
    /// The description of an entry in the audit log.
    AuditEntry { id: &'a str, replacement: &'a str },
    /// The last errors of the endpoints with these IDs.
    EndpointErrors(&'a [String]),
    /// The rows of these keys in the keys table.
    Keys(&'a [String]),
    /// The replace keys that refer to these messages.
    ReplaceKeys(&'a [MessageId]),
    /// The deleted rows in SQLite's WAL.
    Wal,
}
