//! Implements the operator's traits once for all databases.
//!
//! Each database has its own SQL for the [`CommonStatements`], but they take the same parameters
//! everywhere. Each database also implements [`Database`], which says how to run a statement. The
//! submodules implement the public traits for every `Database`.

mod admin;
pub(crate) mod cancellations;
mod contents;
mod deploys;
mod endpoint_secrets;
mod endpoints;
mod operator_changes;
mod records;
mod replay;
mod schedules;
mod shared_limits;
mod stable_ids;
mod submissions;

use std::sync::Arc;
use std::time::Duration;

use crate::admin::progress::FactRow;
use async_trait::async_trait;
use outboxd_core::{MessageId, State};
use sqlx::FromRow;
use sqlx::mysql::MySqlRow;
use sqlx::postgres::PgRow;
use sqlx::sqlite::SqliteRow;
use uuid::Uuid;

use crate::admin::purge::Undeletable;
use crate::admin::replay::copies_json;
use crate::privileges::{Need, Privileges};
use crate::refusals::RefusalLog;
use crate::row::{KeySummaryRow, StatsRow, SummaryRow, milliseconds};
use crate::statement::CommonStatements;
use crate::{
    EndpointKeys, Finished, Listed, Listening, MessageFilter, NewCopy, Operation, OutboxError,
    Requeue, Scanned, Search, SnapshotHolder, Tally,
};

/// A statement with the values of its parameters.
#[derive(Clone)]
pub(crate) struct Query {
    pub(crate) sql: Arc<str>,
    pub(crate) parameters: Vec<Parameter>,
}

/// Makes a [`Query`] of a statement and its parameters.
macro_rules! query {
    ($statement:expr $(, $value:expr)* $(,)?) => {
        $crate::database::Query { sql: $statement.clone(), parameters: vec![$($crate::database::Parameter::from($value)),*] }
    };
}
pub(crate) use query;

/// The value of a parameter. A list is bound as an array on PostgreSQL, as JSON on SQLite, and as
/// comma-separated values on MySQL.
#[derive(Clone)]
pub(crate) enum Parameter {
    Text(Option<String>),
    Number(Option<i64>),
    Id(Option<Uuid>),
    Texts(Vec<String>),
    Ids(Vec<Uuid>),
}

/// Implements `From<Type> for Parameter` for each line.
macro_rules! parameters {
    ($($value:ident: $type:ty => $parameter:expr,)*) => {$(
        impl From<$type> for Parameter {
            fn from($value: $type) -> Parameter {
                $parameter
            }
        }
    )*};
}
parameters! {
    text: &str => Parameter::Text(Some(text.into())),
    text: &String => Parameter::Text(Some(text.clone())),
    text: String => Parameter::Text(Some(text)),
    text: Option<&str> => Parameter::Text(text.map(Into::into)),
    number: i64 => Parameter::Number(Some(number)),
    number: u32 => Parameter::Number(Some(number.into())),
    number: Option<i64> => Parameter::Number(number),
    time: Duration => Parameter::Number(Some(milliseconds(time))),
    id: MessageId => Parameter::Id(Some(id.0)),
    id: Option<MessageId> => Parameter::Id(id.map(|id| id.0)),
    texts: Vec<String> => Parameter::Texts(texts),
    ids: &[MessageId] => Parameter::Ids(ids.iter().map(|id| id.0).collect()),
}

/// A type that the rows of every database can be read as.
pub(crate) trait AnyRow:
    for<'r> FromRow<'r, PgRow>
    + for<'r> FromRow<'r, MySqlRow>
    + for<'r> FromRow<'r, SqliteRow>
    + Send
    + 'static
{
}

impl<T> AnyRow for T where
    T: for<'r> FromRow<'r, PgRow>
        + for<'r> FromRow<'r, MySqlRow>
        + for<'r> FromRow<'r, SqliteRow>
        + Send
        + 'static
{
}

/// Who runs a query, which decides its connection pool. Delivery has its own pools, so that an
/// operator's slow search cannot block it.
#[derive(Clone, Copy)]
pub(crate) enum Reader {
    /// The delivery loop, just before a claim.
    Claim,
    /// Work that an attempt may be waiting for. It uses the pool for checkpoints, except on SQLite.
    Attempt,
    /// The writer of results, just before a settle.
    Settle,
    /// A relay's background tasks. They share the operators' pool, except on SQLite.
    Maintenance,
    Operator,
}

/// How one database runs statements, and the operations that differ in more than their SQL.
#[async_trait]
pub(crate) trait Database: Send + Sync {
    fn sql(&self) -> &CommonStatements;

    /// The largest payload that a relay delivers. Bytes.
    fn payload_max(&self) -> i64;

    fn keys_for_endpoints(&self) -> &EndpointKeys;

    /// Returns what purges remember about rows that the database refuses to delete, and the log in
    /// which they report those rows.
    fn undeletable(&self) -> (&Undeletable, &RefusalLog);

    /// Runs a query on the connections of `reader`, and returns its rows.
    async fn rows_for<T: AnyRow>(
        &self,
        reader: Reader,
        query: Query,
    ) -> Result<Vec<T>, OutboxError>;

    /// Runs a statement on the operators' connections, and returns how many rows it changed.
    async fn execute(&self, query: Query) -> Result<u64, OutboxError>;

    /// Like [`Database::execute`], on the connections of [`Reader::Attempt`].
    async fn execute_for_attempt(&self, query: Query) -> Result<u64, OutboxError>;

    /// Runs `condition` and then `queries` in one transaction. If there is a condition and it
    /// matches no row, the queries don't run. Returns whether they ran.
    async fn transaction(
        &self,
        condition: Option<Query>,
        queries: Vec<Query>,
    ) -> Result<bool, OutboxError>;

    /// Wakes this process's relay.
    fn wake_relay(&self);

    /// Reports that messages were updated or deleted. Each leaves an old version, which PostgreSQL
    /// calls a *dead row*, and its store uses the count to decide when to vacuum.
    fn count_dead_rows(&self, _rows: u64) {}

    /// Like [`Database::rows_for`], on the operators' connections.
    async fn rows<T: AnyRow>(&self, query: Query) -> Result<Vec<T>, OutboxError> {
        self.rows_for(Reader::Operator, query).await
    }

    /// Like [`Database::execute`], for a statement that updates or deletes messages. It counts the
    /// dead rows.
    async fn change_messages(&self, query: Query) -> Result<u64, OutboxError> {
        self.execute(query).await.inspect(|count| self.count_dead_rows(*count))
    }

    /// Wakes the relay and returns `result` unchanged. Wrap it around a change that may make
    /// messages due. It also wakes the relay after an error, since the change may still have been
    /// made.
    fn wake_relay_after<T>(&self, result: T) -> T {
        self.wake_relay();
        result
    }

    // Each of the remaining methods is a step of an operator's operation that at least one database
    // does in its own way. A default is what the others do.

    /// Implements [`crate::OutboxAdmin::list`].
    async fn list_rows(
        &self,
        filter: &MessageFilter,
        after: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<SummaryRow>, OutboxError>;

    /// Counts each topic's messages. It reads at most `rows_max` messages from each range of an
    /// index, and estimates the rest.
    async fn stats_rows(&self, rows_max: Option<i64>) -> Result<Vec<StatsRow>, OutboxError> {
        self.rows(query!(self.sql().stats, rows_max)).await
    }

    /// Returns the query for how long each topic's failed and held messages have been waiting.
    async fn waits_query(&self, rows_max: i64) -> Result<Query, OutboxError> {
        Ok(query!(self.sql().topic_waits, rows_max))
    }

    /// Runs a query of `list_keys.sql`. MySQL counts each key's messages in further statements.
    async fn key_rows(&self, keys: Query) -> Result<Vec<KeySummaryRow>, OutboxError> {
        self.rows(keys).await
    }

    /// Returns the first `limit` of `ids` that an operation, such as a redrive, applies to. The
    /// default returns them all, for databases whose statement applies the limit itself.
    async fn first_eligible(
        &self,
        ids: Vec<MessageId>,
        _: Operation,
        _limit: u32,
    ) -> Result<Vec<MessageId>, OutboxError> {
        Ok(ids)
    }

    /// Discards at most `limit` of these messages, if they are in one of `states`.
    async fn discard_ids(
        &self,
        ids: &[MessageId],
        states: &[State],
        limit: u32,
    ) -> Result<u64, OutboxError>;

    /// Deletes at most `limit` finished messages, after the `skip` oldest.
    async fn purge_batch(
        &self,
        state: Finished,
        older_than: Duration,
        limit: i64,
        skip: i64,
    ) -> Result<u64, OutboxError>;

    async fn purge_replace_keys(
        &self,
        older_than: Duration,
        limit: u32,
    ) -> Result<u64, OutboxError> {
        self.execute(query!(self.sql().purge_replace_keys, older_than, limit)).await
    }

    async fn delete_cancelled(&self, ids: &[MessageId]) -> Result<u64, OutboxError> {
        self.execute(query!(self.sql().delete_cancelled, ids)).await
    }

    /// Makes at most `limit` held messages pending, in a topic that is no longer ordered or limited
    /// by key. See [`crate::OutboxAdmin::unorder`].
    async fn unhold_topic(&self, topic: &str, limit: u32) -> Result<u64, OutboxError>;

    /// Refuses a topic that doesn't fit into `_control`, the table that stores pauses.
    fn check_topic(&self, _topic: &str) -> Result<(), OutboxError> {
        Ok(())
    }

    /// Examines `window` messages, and returns the IDs of at most `limit` that match.
    async fn scan_window(
        &self,
        search: &Search,
        window: u32,
        limit: u32,
    ) -> Result<Scanned, OutboxError>;

    /// Like [`Database::scan_window`], but also loads the matches. Returns `None` if the database
    /// can't do that faster than with two separate statements.
    async fn scan_with_failures(
        &self,
        _: &Search,
        _window: u32,
        _limit: u32,
    ) -> Result<Option<(Scanned, Vec<Listed>)>, OutboxError> {
        Ok(None)
    }

    /// Returns the statement that replaces a dead letter's payload.
    async fn set_payload_statement(&self) -> Result<Arc<str>, OutboxError> {
        Ok(self.sql().set_payload.clone())
    }

    /// Removes deleted rows from the WAL, where a client can do that.
    async fn truncate_wal(&self) -> Result<(), OutboxError> {
        Ok(())
    }

    /// Adds counts to the charts' rollups, and stores the facts in the same table.
    async fn write_rollups(&self, rollups: &[Tally], facts: &[FactRow]) -> Result<(), OutboxError>;

    /// Makes messages pending again, for a replay.
    async fn requeue_messages(&self, messages: &[Requeue]) -> Result<u64, OutboxError>;

    /// Inserts the new copies of a replay.
    async fn write_copies(&self, copies: &[NewCopy]) -> Result<u64, OutboxError> {
        self.execute(query!(self.sql().insert_replay_copies, copies_json(copies))).await
    }

    /// Called after a statement has found no endpoints. Fails if some may exist anyway, for example
    /// because row level security hides them from this role.
    async fn confirm_no_endpoints(&self) -> Result<(), OutboxError> {
        Ok(())
    }

    /// Returns the privileges that each feature needs, or `None` if the database has no roles.
    fn privileges(&self) -> Option<&Privileges> {
        None
    }

    /// Returns this connection's role if it lacks a privilege. An object that doesn't exist needs
    /// none.
    async fn role_that_lacks(&self, _need: &Need) -> Result<Option<String>, OutboxError> {
        Ok(None)
    }

    /// Returns the session with the oldest open snapshot, which keeps dead rows from being removed.
    async fn snapshot_holder(&self) -> Result<Option<SnapshotHolder>, OutboxError> {
        Ok(None)
    }

    /// Whether the store listens for producers' notifications.
    fn listener_state(&self) -> Listening {
        Listening::Never
    }
}
