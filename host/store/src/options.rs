use std::fmt;
use std::time::Duration;

use outboxd_core::{PAYLOAD_BYTES_MAX_DEFAULT, TableName};

/// The place of the outbox, and how a relay treats it.
#[derive(Clone)]
pub struct StoreOptions {
    /// `sqlite:PATH`, `postgres://…` or `mysql://…`. Default `sqlite:outbox.db`.
    pub url: String,
    /// Default `outbox`.
    pub table: TableName,
    /// The largest payload that is loaded. Bytes. Default 1 MiB.
    pub payload_max: u64,
    /// Default [`OnDelivered::Keep`].
    pub on_delivered: OnDelivered,
    /// Default [`Notify::Listen`].
    pub notify: Notify,
    /// Default [`Pooler::None`].
    pub pooler: Pooler,
    /// Default [`SqliteSynchronous::Full`]. SQLite only.
    pub sqlite_synchronous: SqliteSynchronous,
    /// A direct URL for LISTEN if `url` leads to a pooler. PostgreSQL only.
    pub listen_url: Option<String>,
    /// The time after which the server ends a statement; 2 s later its caller gives up and closes the connection.
    /// Default 5 s.
    pub statement_timeout: Duration,
    /// The time after which the server ends a wait for a lock; a settle waits 150 ms at most. Default 2 s.
    pub lock_timeout: Duration,
    /// The most connections for claims, for settles and for people's commands each; settles may open one more. Default
    /// 2. Not for SQLite.
    pub connections_max: usize,
}

/// The fate of a delivered row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDelivered {
    /// The row stays until it is purged.
    Keep,
    /// The settle deletes the row: `retention.delivered = "0s"`.
    Delete,
}

/// The signals that may end a wait before its time is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notify {
    /// NOTIFY on PostgreSQL, a frequent look at the latest messages on MySQL, a change of the WAL file on SQLite.
    Listen,
    /// No signal: only the poll finds new messages.
    PollOnly,
}

/// The pooler between us and PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pooler {
    None,
    /// The pooler lends a server connection for one transaction: each statement gets a transaction of its own, and
    /// nothing is prepared or set for longer.
    Transaction,
}

/// The durability of our commits on SQLite. Producers' commits follow the settings of their own connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqliteSynchronous {
    /// A commit waits for the disk: a settled message stays settled.
    Full,
    /// A commit does not wait. A power cut may undo the latest settles, so that messages are delivered again; none is
    /// lost.
    Normal,
}

impl Default for StoreOptions {
    fn default() -> Self {
        StoreOptions {
            url: "sqlite:outbox.db".into(),
            table: TableName::default(),
            payload_max: PAYLOAD_BYTES_MAX_DEFAULT,
            on_delivered: OnDelivered::Keep,
            notify: Notify::Listen,
            pooler: Pooler::None,
            sqlite_synchronous: SqliteSynchronous::Full,
            listen_url: None,
            statement_timeout: Duration::from_secs(5),
            lock_timeout: Duration::from_secs(2),
            connections_max: 2,
        }
    }
}

/// Leaves the URLs out: they may hold a password.
impl fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreOptions")
            .field("table", &self.table)
            .field("payload_max", &self.payload_max)
            .field("on_delivered", &self.on_delivered)
            .field("notify", &self.notify)
            .field("pooler", &self.pooler)
            .field("sqlite_synchronous", &self.sqlite_synchronous)
            .field("statement_timeout", &self.statement_timeout)
            .field("lock_timeout", &self.lock_timeout)
            .field("connections_max", &self.connections_max)
            .finish_non_exhaustive()
    }
}
