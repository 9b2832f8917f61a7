//! Defines the [`Sqlite`] store, and the options that its connections are opened with.

use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use sqlx::ConnectOptions;
use sqlx::sqlite::{
    SqliteConnectOptions, SqliteConnection, SqliteJournalMode, SqliteSynchronous as Synchronous,
};

use super::Statements;
use super::file::{DatabaseFile, refuse_network_share};
use super::open::open;
use super::wake::WalWatch;
use crate::admin::purge::Undeletable;
use crate::cancellations::LongLease;
use crate::claiming::ClaimState;
use crate::connections::Opener;
use crate::job::Work;
use crate::refusals::RefusalLog;
use crate::servers::admission::Class;
use crate::servers::poll::Member;
use crate::servers::pool::{Connections, DatabasePool, ServerPool, new_id};
use crate::statement::Names;
use crate::wake::Signal;
use crate::{Notify, OnDelivered, OutboxError, SqliteSynchronous, StoreOptions};

/// The number of rows that a connection buffers, which is more than a claim returns with the usual
/// settings. When the buffer is full, SQLite's thread waits for it to be read, while the database
/// is locked.
const ROW_BUFFER_SIZE: usize = 1024;

/// The size in bytes to which the WAL is truncated after SQLite has copied it into the file.
/// Otherwise it would keep the largest size that it ever had.
const WAL_SIZE_LIMIT: &str = "8388608";

/// A row is updated only if the process may use this many times its size. SQLite holds two copies
/// of it, and the relay needs the rest.
const MEMORY_PER_ROW_BYTE: u64 = 4;

/// An outbox in an SQLite file, with three connections.
///
/// One connection does all writes. SQLite has one writer at a time anyway, and this way our own
/// statements never wait for each other inside SQLite. The second connection reads for the relay.
/// The third reads for operators, whose queries may be slow.
pub(crate) struct Sqlite {
    pub(crate) sql: Arc<Statements>,
    writes: Connections<SqliteConnection>,
    reads: Connections<SqliteConnection>,
    admin: Connections<SqliteConnection>,
    file: DatabaseFile,
    pub(crate) payload_max: i64,
    pub(super) endpoint_keys: crate::EndpointKeys,
    pub(crate) on_delivered: OnDelivered,
    /// Wakes the relay when a message may be due.
    pub(crate) signal: Arc<Signal>,
    /// Raises `signal` when any process writes to the WAL.
    pub(crate) watch: Option<WalWatch>,
    /// Set if the process has many outboxes, which then share one poll for due messages.
    pub(crate) member: Option<Arc<Member>>,
    /// Logs the rows that the database rejects, at most once a minute.
    pub(crate) refusals: RefusalLog,
    /// The finished messages that the database refuses to delete, which purges skip.
    pub(crate) undeletable: Undeletable,
    pub(crate) claim_state: ClaimState,
    /// Whether this relay has recorded that its leases are longer than producers expect.
    pub(crate) long_lease: LongLease,
    /// Held while a handler's checkpoint is written, so that a settle waits behind at most one such
    /// write.
    pub(crate) checkpoint_lock: tokio::sync::Mutex<()>,
}

impl Sqlite {
    /// Creates the store without opening the file. Connections are opened when statements need
    /// them.
    pub(crate) fn connect(options: &StoreOptions) -> Result<Self, OutboxError> {
        let connect = connect_options(options)?;
        // The connections don't share their health, since an error on one connection to a file says
        // little about the others.
        let connections_max = 1;
        let connections_for = |class| {
            let pool =
                DatabasePool::for_file(ServerPool::for_one_outbox(), opener(&connect), options);
            Connections::new(
                &pool,
                new_id(),
                class,
                "".into(),
                connections_max,
                options.client_timeout(),
            )
        };
        Self::assemble(options, connect.get_filename(), None, connections_for)
    }

    /// Creates the store from connections that are either its own or borrowed from a shared pool. A
    /// `Class` tells that pool which kind of statement needs them. `member` is the outbox's
    /// membership in the shared poll, if there is one.
    pub(super) fn assemble(
        options: &StoreOptions,
        path: &Path,
        member: Option<Arc<Member>>,
        connections_for: impl Fn(Class) -> Connections<SqliteConnection>,
    ) -> Result<Self, OutboxError> {
        let signal = member.as_ref().map(|member| member.signal.clone()).unwrap_or_default();
        // The shared poll notices writes by itself, so its members don't watch the WAL.
        let watches_wal = options.notify == Notify::Listen && member.is_none();
        let watch = watches_wal.then(|| WalWatch::new(path, signal.clone()));
        let mut names = Names::sqlite(&options.table).map_err(OutboxError::broken)?;
        if let Some(memory) = options.memory_max {
            names.set("row_bytes_max", (memory / MEMORY_PER_ROW_BYTE).to_string());
        }
        Ok(Sqlite {
            sql: Arc::new(Statements::new(&names)),
            writes: connections_for(Class::Settle),
            file: DatabaseFile::new(path),
            reads: connections_for(Class::Claim),
            admin: connections_for(Class::Admin),
            payload_max: i64::try_from(options.payload_max).unwrap_or(i64::MAX),
            endpoint_keys: options.endpoint_keys.clone(),
            on_delivered: options.on_delivered,
            signal,
            watch,
            member,
            refusals: RefusalLog::default(),
            undeletable: Undeletable::default(),
            claim_state: Default::default(),
            long_lease: LongLease::default(),
            checkpoint_lock: tokio::sync::Mutex::default(),
        })
    }

    /// Runs `work`, which writes.
    pub(crate) async fn write<T, F>(&self, work: F) -> Result<T, OutboxError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut SqliteConnection) -> Work<'c, T> + Send + 'static,
    {
        self.check_file()?;
        self.writes.run(work).await
    }

    /// Runs `work`, which only reads.
    pub(crate) async fn read<T, F>(&self, work: F) -> Result<T, OutboxError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut SqliteConnection) -> Work<'c, T> + Send + 'static,
    {
        self.check_file()?;
        self.reads.run(work).await
    }

    /// Runs `work`, which only reads, on the connection for operators.
    pub(crate) async fn read_for_admin<T, F>(&self, work: F) -> Result<T, OutboxError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut SqliteConnection) -> Work<'c, T> + Send + 'static,
    {
        self.check_file()?;
        self.admin.run(work).await
    }

    /// Fails and closes the connections if the file was replaced or removed. The next statement
    /// then opens the current file.
    fn check_file(&self) -> Result<(), OutboxError> {
        self.file.check().inspect_err(|_| {
            self.writes.close();
            self.reads.close();
            self.admin.close();
        })
    }
}

pub(super) fn opener(connect: &SqliteConnectOptions) -> Opener<SqliteConnection> {
    let connect = connect.clone();
    Box::new(move || {
        let connect = connect.clone();
        Box::pin(async move { open(&connect).await })
    })
}

pub(crate) fn parse_url(url: &str) -> Result<SqliteConnectOptions, OutboxError> {
    if url.contains(":memory:") || url.contains("mode=memory") {
        return Err(OutboxError::broken(
            "an SQLite database in memory is lost with its connection; name a file",
        ));
    }
    let connect = SqliteConnectOptions::from_str(url)
        .map_err(|error| OutboxError::broken(format!("the database URL is not valid: {error}")))?;
    if connect.get_filename().as_os_str().is_empty() {
        return Err(OutboxError::broken(
            "the database URL \"sqlite:\" names no file; write it as in sqlite:outbox.db",
        ));
    }
    Ok(connect)
}

/// Returns the options for a connection.
///
/// They turn on WAL mode, so that readers and the writer don't wait for each other. Even if commits
/// don't wait for the disk, the WAL is synced before it is copied into the file. So a power cut may
/// undo the latest commits, but corrupts nothing.
pub(crate) fn connect_options(options: &StoreOptions) -> Result<SqliteConnectOptions, OutboxError> {
    let connect = parse_url(&options.url)?;
    refuse_network_share(connect.get_filename())?;
    Ok(connect
        .journal_mode(SqliteJournalMode::Wal)
        .pragma("journal_size_limit", WAL_SIZE_LIMIT)
        // Overwrites deleted rows wherever that takes no extra write.
        .pragma("secure_delete", "fast")
        .synchronous(match options.sqlite_synchronous {
            SqliteSynchronous::Full => Synchronous::Full,
            SqliteSynchronous::Normal => Synchronous::Normal,
        })
        .row_buffer_size(ROW_BUFFER_SIZE)
        .busy_timeout(options.statement_timeout)
        .disable_statement_logging())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_synchronous_option_sets_the_pragma() {
        let folder = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}?mode=rwc", folder.path().join("outbox.db").display());
        for (sqlite_synchronous, pragma) in
            [(SqliteSynchronous::Full, 2), (SqliteSynchronous::Normal, 1)]
        {
            let options =
                StoreOptions { url: url.clone(), sqlite_synchronous, ..StoreOptions::default() };

            let mut connection = connect_options(&options).unwrap().connect().await.unwrap();

            let actual: i64 =
                sqlx::query_scalar("pragma synchronous").fetch_one(&mut connection).await.unwrap();
            assert_eq!(actual, pragma, "{sqlite_synchronous:?}");
        }
    }
}
