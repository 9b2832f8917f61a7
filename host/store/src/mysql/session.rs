//! Sends statements, as many as possible in one round trip.
//!
//! Prepared statements cannot share one, so `literal.rs` writes the values into the SQL. Each transaction sets
//! `wait_timeout` below the lease, so that the server frees the rows of a relay that freezes during a claim.
//! `read_only` does not stop an administrator, so each write and poll checks it in the same packet.

use std::time::Duration;

use sqlx::mysql::{MySqlConnection, MySqlDatabaseError, MySqlRow};
use sqlx::{AssertSqlSafe, Decode, FromRow, Type};

use super::Statements;
use super::literal::{Literal, Sql, fill};

/// The size at which statements go into another packet, well below the usual `max_allowed_packet`. Bytes.
const PACKET_BYTES: usize = 512 << 10;

/// The server closes a connection after this silence outside a transaction. Seconds.
pub(super) const SILENCE_S_MAX: u64 = 8 * 3600;

/// A type that rows can be read as.
pub(super) trait Readable: for<'r> FromRow<'r, MySqlRow> + Send + 'static {}
impl<T: for<'r> FromRow<'r, MySqlRow> + Send + 'static> Readable for T {}

/// A connection, and the statements that wait to be sent on it. The server stops at the first one that fails.
pub(super) struct Session<'c> {
    pub(super) sql: &'c Statements,
    connection: &'c mut MySqlConnection,
    packets: Vec<String>,
}

impl<'c> Session<'c> {
    pub(super) fn new(connection: &'c mut MySqlConnection, sql: &'c Statements) -> Self {
        Session { sql, connection, packets: Vec::new() }
    }

    /// Queues the start of a transaction. The server ends it after a silence of `silence_max`, so the locks of a relay
    /// that freezes or loses its network hide no messages for longer.
    pub(super) fn begin(&mut self, silence_max: Duration) {
        let seconds = whole_seconds(silence_max);
        self.queue(fill!("set wait_timeout = ?1; start transaction", seconds));
    }

    /// Queues a statement that fails on a read-only server, whatever privileges the account has.
    pub(super) fn require_writable(&mut self) {
        self.queue(fill!(self.sql.require_writable));
    }

    /// Queues the end of a transaction. The server may have become read-only since its start.
    pub(super) fn commit(&mut self) {
        self.require_writable();
        self.queue(fill!("commit; set wait_timeout = ?1", SILENCE_S_MAX));
    }

    pub(super) async fn roll_back(&mut self) -> sqlx::Result<()> {
        self.packets.clear();
        self.change(fill!("rollback; set wait_timeout = ?1", SILENCE_S_MAX)).await.map(drop)
    }

    /// Sends a statement with the next round trip.
    pub(super) fn queue(&mut self, statement: Sql) {
        let mut packet = self.packets.pop_if(|last| last.len() < PACKET_BYTES).unwrap_or_default();
        statement.write(&mut packet);
        packet.push(';');
        self.packets.push(packet);
    }

    /// Sends the queued statements and answers the rows of all.
    pub(super) async fn send<T: Readable>(&mut self) -> sqlx::Result<Vec<T>> {
        self.send_raw().await?.iter().map(T::from_row).collect()
    }

    pub(super) async fn send_raw(&mut self) -> sqlx::Result<Vec<MySqlRow>> {
        let mut rows = Vec::new();
        for packet in std::mem::take(&mut self.packets) {
            rows.extend(sqlx::raw_sql(AssertSqlSafe(packet)).fetch_all(&mut *self.connection).await?);
        }
        Ok(rows)
    }

    pub(super) async fn rows<T: Readable>(&mut self, statement: Sql) -> sqlx::Result<Vec<T>> {
        self.queue(statement);
        self.send().await
    }

    pub(super) async fn row<T: Readable>(&mut self, statement: Sql) -> sqlx::Result<T> {
        self.rows(statement).await?.pop().ok_or(sqlx::Error::RowNotFound)
    }

    /// Answers the first column of each row.
    pub(super) async fn column<T>(&mut self, statement: Sql) -> sqlx::Result<Vec<T>>
    where
        T: for<'r> Decode<'r, sqlx::MySql> + Type<sqlx::MySql> + Send + 'static,
    {
        Ok(self.rows::<(T,)>(statement).await?.into_iter().map(|(value,)| value).collect())
    }

    /// Sends the queued statements and this one, and answers how many rows they matched.
    pub(super) async fn change(&mut self, statement: Sql) -> sqlx::Result<u64> {
        self.queue(statement);
        let mut matched = 0;
        for packet in std::mem::take(&mut self.packets) {
            matched += sqlx::raw_sql(AssertSqlSafe(packet)).execute(&mut *self.connection).await?.rows_affected();
        }
        Ok(matched)
    }
}

/// A duration for the server's settings: rounded up, between a second and a day.
pub(super) fn whole_seconds(duration: Duration) -> u64 {
    duration.as_millis().div_ceil(1000).clamp(1, 24 * 3600) as u64
}

/// The server's own answer in an error.
pub(super) fn answer(error: &sqlx::Error) -> Option<&MySqlDatabaseError> {
    error.as_database_error()?.try_downcast_ref()
}
