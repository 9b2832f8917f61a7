//! Queues statements, and sends as many as possible in one round trip.
//!
//! Prepared statements can't share a round trip, so `literal.rs` writes the values into the SQL.
//!
//! Each transaction lowers `wait_timeout`, so that the server closes the connection of a relay that
//! freezes, and frees its rows.
//!
//! The server's `read_only` setting doesn't stop an administrator's account. So each write and each
//! poll checks that setting itself, in the same round trip.

use std::time::Duration;

use sqlx::mysql::{MySqlConnection, MySqlDatabaseError, MySqlRow};
use sqlx::{AssertSqlSafe, Decode, FromRow, Type};

use super::Statements;
use super::literal::{Literal, Sql, fill};

/// The size in bytes at which a new packet is started. It is well below the usual
/// `max_allowed_packet`.
const PACKET_BYTES: usize = 512 << 10;

/// How long a connection may be idle outside a transaction before the server closes it, in seconds.
pub(super) const IDLE_TIMEOUT_S: u64 = 8 * 3600;

/// A type that rows can be read as.
pub(super) trait Readable: for<'r> FromRow<'r, MySqlRow> + Send + 'static {}
impl<T: for<'r> FromRow<'r, MySqlRow> + Send + 'static> Readable for T {}

/// A connection, and the statements that wait to be sent on it. The server stops at the first one
/// that fails.
pub(super) struct Session<'c> {
    pub(super) sql: &'c Statements,
    connection: &'c mut MySqlConnection,
    packets: Vec<String>,
}

impl<'c> Session<'c> {
    pub(super) fn new(connection: &'c mut MySqlConnection, sql: &'c Statements) -> Self {
        Session { sql, connection, packets: Vec::new() }
    }

    /// Queues the start of a transaction. The server ends it if it is idle for `idle_timeout`, so
    /// the locks of a relay that freezes or loses its network can't hide messages for longer.
    pub(super) fn begin(&mut self, idle_timeout: Duration) {
        let seconds = whole_seconds(idle_timeout);
        self.queue(fill!("set wait_timeout = ?1; start transaction", seconds));
    }

    /// Queues a statement that fails on a read-only server, whatever privileges the account has.
    pub(super) fn require_writable(&mut self) {
        self.queue(fill!(self.sql.require_writable));
    }

    /// Queues the commit. It first checks again that the server is writable, since that may have
    /// changed during the transaction.
    pub(super) fn commit(&mut self) {
        self.require_writable();
        self.queue(fill!("commit; set wait_timeout = ?1", IDLE_TIMEOUT_S));
    }

    pub(super) async fn roll_back(&mut self) -> sqlx::Result<()> {
        self.packets.clear();
        self.execute(fill!("rollback; set wait_timeout = ?1", IDLE_TIMEOUT_S)).await.map(drop)
    }

    /// Queues a statement for the next round trip.
    pub(super) fn queue(&mut self, statement: Sql) {
        // Append to the last packet if it has room, or else start a new one.
        let mut packet = self.packets.pop_if(|last| last.len() < PACKET_BYTES).unwrap_or_default();
        statement.write(&mut packet);
        packet.push(';');
        self.packets.push(packet);
    }

    /// Sends the queued statements, and returns the rows of all of them.
    pub(super) async fn send<T: Readable>(&mut self) -> sqlx::Result<Vec<T>> {
        self.send_raw().await?.iter().map(T::from_row).collect()
    }

    pub(super) async fn send_raw(&mut self) -> sqlx::Result<Vec<MySqlRow>> {
        let mut rows = Vec::new();
        for packet in std::mem::take(&mut self.packets) {
            rows.extend(
                sqlx::raw_sql(AssertSqlSafe(packet)).fetch_all(&mut *self.connection).await?,
            );
        }
        Ok(rows)
    }

    /// Sends the queued statements and this one, and returns the rows of all of them.
    pub(super) async fn rows<T: Readable>(&mut self, statement: Sql) -> sqlx::Result<Vec<T>> {
        self.queue(statement);
        self.send().await
    }

    pub(super) async fn row<T: Readable>(&mut self, statement: Sql) -> sqlx::Result<T> {
        self.rows(statement).await?.pop().ok_or(sqlx::Error::RowNotFound)
    }

    /// Like [`Session::rows`], but returns only the first column of each row.
    pub(super) async fn column<T>(&mut self, statement: Sql) -> sqlx::Result<Vec<T>>
    where
        T: for<'r> Decode<'r, sqlx::MySql> + Type<sqlx::MySql> + Send + 'static,
    {
        Ok(self.rows::<(T,)>(statement).await?.into_iter().map(|(value,)| value).collect())
    }

    /// Sends the queued statements and this one, and returns how many rows they matched in total.
    pub(super) async fn execute(&mut self, statement: Sql) -> sqlx::Result<u64> {
        self.queue(statement);
        let mut matched = 0;
        for packet in std::mem::take(&mut self.packets) {
            matched += sqlx::raw_sql(AssertSqlSafe(packet))
                .execute(&mut *self.connection)
                .await?
                .rows_affected();
        }
        Ok(matched)
    }
}

/// Converts a duration for a server setting. It is rounded up, and kept between a second and a day.
pub(super) fn whole_seconds(duration: Duration) -> u64 {
    duration.as_millis().div_ceil(1000).clamp(1, 24 * 3600) as u64
}

/// Returns the error that the server sent, or `None` for other errors, such as a lost connection.
pub(super) fn server_error(error: &sqlx::Error) -> Option<&MySqlDatabaseError> {
    error.as_database_error()?.try_downcast_ref()
}
