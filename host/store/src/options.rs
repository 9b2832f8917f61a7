//! The settings of a store.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::{Jitter, PAYLOAD_BYTES_MAX_DEFAULT, TableName, connection};
use uuid::Uuid;

use crate::citus::Shard;
use crate::{EndpointKeys, OutboxError};

/// How much longer than `statement_timeout` to wait before a server counts as frozen. A working
/// server has cancelled the statement by then.
const CLIENT_TIMEOUT_MARGIN: Duration = Duration::from_secs(2);

/// Returns the current URL of a database, for example from a file whose password is rotated. It may
/// block.
pub type UrlReader = Arc<dyn Fn() -> String + Send + Sync>;

/// Supplies a short-lived password for each new connection, such as an RDS IAM token.
#[async_trait::async_trait]
pub trait PasswordSource: Send + Sync {
    async fn password(&self, host: &str, port: u16, user: &str) -> Result<String, OutboxError>;
}

/// Where the outbox is, and how a relay uses it.
#[derive(Clone)]
pub struct StoreOptions {
    /// `sqlite:PATH`, `postgres://…` or `mysql://…`. Default `sqlite:outbox.db`.
    pub url: String,
    /// Replaces `url` for each new connection. Not for SQLite.
    pub url_reader: Option<UrlReader>,
    /// Replaces the password in `url` and `listen_url`, and makes TLS mandatory. PostgreSQL only.
    pub password_source: Option<Arc<dyn PasswordSource>>,
    /// Default `outbox`.
    pub table: TableName,
    /// Limits the outbox to one shard of `table`, on the Citus node that `url` leads to. Default:
    /// none.
    pub shard: Option<Shard>,
    /// Whether a migration may take over a table that the application created. Default: yes.
    pub adopts: bool,
    /// The largest payload that is loaded. Bytes. Default 1 MiB.
    pub payload_max: u64,
    /// The keys that seal the secrets of customers' endpoints. Default: none.
    pub endpoint_keys: EndpointKeys,
    /// The process's memory limit, which decides the largest row that SQLite may load. Bytes.
    /// Default: none.
    pub memory_max: Option<u64>,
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
    /// Replaces `listen_url` for each new connection.
    pub listen_url_reader: Option<UrlReader>,
    /// The files that `url_reader` and `listen_url_reader` read. Outboxes share connections only if
    /// these are the same.
    pub url_files: [Option<PathBuf>; 2],
    /// The time after which the server cancels a statement. If it has not responded 2 s later,
    /// outboxd closes the connection. Default 5 s.
    pub statement_timeout: Duration,
    /// The time after which the server stops waiting for a lock. A settle waits at most 150 ms.
    /// Default 2 s.
    pub lock_timeout: Duration,
    /// The size of each connection pool, such as those for claims, settles and operators' commands.
    /// The pool for settles may open one more. Default 2. Not for SQLite.
    pub connections_max: usize,
    /// The age at which connections are replaced. Default 20 to 25 s. Not for SQLite.
    pub connection_age_max: Duration,
    /// Collects the addresses that the URLs lead to.
    pub seen_addresses: connection::SeenAddresses,
}

impl StoreOptions {
    /// The client-side timeout of a statement, and of opening a connection.
    pub(crate) fn client_timeout(&self) -> Duration {
        self.statement_timeout + CLIENT_TIMEOUT_MARGIN
    }
}

/// What happens to the row of a delivered message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDelivered {
    /// The row stays until it is purged.
    Keep,
    /// The settle deletes the row: `retention.delivered = "0s"`.
    Delete,
}

/// How a waiting relay learns of new messages before its next poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notify {
    /// It uses NOTIFY on PostgreSQL, frequently checks the latest messages on MySQL, and watches
    /// the WAL file on SQLite.
    Listen,
    /// Only the poll finds new messages.
    PollOnly,
}

/// The connection pooler between outboxd and PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pooler {
    /// None is configured. Each connection is still tested, and is treated as pooled unless it is
    /// proven to be direct.
    None,
    /// The pooler assigns a server connection for one transaction at a time. So each statement runs
    /// in its own transaction, and no prepared statement or setting outlives that.
    Transaction,
}

/// The durability of our commits on SQLite. Producers' commits follow the settings of their own
/// connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqliteSynchronous {
    /// A commit waits for the disk: a settled message stays settled.
    Full,
    /// A commit does not wait. A power cut may undo the latest settles, so that messages are
    /// delivered again; none is lost.
    Normal,
}

impl StoreOptions {
    /// Returns the options for the single connection that runs long sweeps. Those are polls that
    /// read past all old row versions that await a vacuum, and need more than the usual timeout.
    pub(crate) fn for_long_sweeps(&self) -> StoreOptions {
        let statement_timeout =
            self.statement_timeout.saturating_mul(outboxd_core::due_bounds::LONG_SWEEP_FACTOR);
        StoreOptions { statement_timeout, connections_max: 1, ..self.clone() }
    }

    /// Whether a relay on PostgreSQL tries to listen for notifications.
    pub(crate) fn listens(&self) -> bool {
        let has_direct_url = self.pooler == Pooler::None || self.listen_url.is_some();
        self.notify == Notify::Listen && has_direct_url
    }
}

impl Default for StoreOptions {
    fn default() -> Self {
        let random_byte = Uuid::new_v4().as_bytes()[0];
        let jitter = Jitter::new(f64::from(random_byte) / 255.0);
        StoreOptions {
            url: "sqlite:outbox.db".into(),
            url_reader: None,
            password_source: None,
            table: TableName::default(),
            shard: None,
            adopts: true,
            payload_max: PAYLOAD_BYTES_MAX_DEFAULT,
            endpoint_keys: EndpointKeys::default(),
            memory_max: None,
            on_delivered: OnDelivered::Keep,
            notify: Notify::Listen,
            pooler: Pooler::None,
            sqlite_synchronous: SqliteSynchronous::Full,
            listen_url: None,
            listen_url_reader: None,
            url_files: [None, None],
            statement_timeout: Duration::from_secs(5),
            lock_timeout: Duration::from_secs(2),
            connections_max: 2,
            connection_age_max: connection::age_max(jitter),
            seen_addresses: connection::SeenAddresses::default(),
        }
    }
}

/// Leaves out the URLs, because they may contain a password.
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
