//! Opens an SQLite outbox and its connections.

use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use sqlx::ConnectOptions;
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection, SqliteJournalMode, SqliteSynchronous as Synchronous};

use super::Statements;
use super::file::{DatabaseFile, refuse_network_share};
use super::wake::WalWatch;
use crate::admin::purge::Undeletable;
use crate::cancellations::LongLease;
use crate::claiming::ClaimState;
use crate::connections::{Connections, Opener};
use crate::effects::BinaryGate;
use crate::job::Work;
use crate::refusals::Refusals;
use crate::servers::admission::Class;
use crate::servers::poll::Member;
use crate::statement::Names;
use crate::wake::Signal;
use crate::way::Way;
use crate::{Notify, OnDelivered, SqliteSynchronous, StoreError, StoreOptions};

/// The number of rows that a connection buffers, more than a claim returns with usual settings. At the limit SQLite's
/// thread waits for the reader, with the database locked.
const ROWS_MAX: usize = 1024;

/// The size to which the write-ahead log is cut after a checkpoint; otherwise it would keep the size of its worst hour.
/// Bytes.
const LOG_BYTES_KEPT: &str = "8388608";

/// The outbox in an SQLite file. One connection writes: SQLite has one writer at a time anyway, so our own statements
/// never wait for each other inside SQLite. A second connection reads for the relay, and a third one for people, whose
/// queries may be large.
pub(crate) struct Sqlite {
    pub(crate) sql: Arc<Statements>,
    writes: Connections<SqliteConnection>,
    reads: Connections<SqliteConnection>,
    people: Connections<SqliteConnection>,
    file: DatabaseFile,
    pub(crate) payload_max: i64,
    pub(crate) on_delivered: OnDelivered,
    pub(crate) signal: Arc<Signal>,
    pub(crate) watch: Option<WalWatch>,
    /// Its place in a poll of many files, if it is one of many outboxes.
    pub(crate) member: Option<Arc<Member>>,
    pub(crate) refusals: Refusals,
    pub(crate) left: Undeletable,
    pub(crate) claim_state: ClaimState,
    pub(crate) binary_gate: BinaryGate,
    pub(crate) long_lease: LongLease,
    /// Held while a checkpoint is written, so that a settle waits behind one of them at most.
    pub(crate) saving: tokio::sync::Mutex<()>,
}

impl Sqlite {
    /// Opens no file yet: each statement opens it if it must.
    pub(crate) fn connect(options: &StoreOptions) -> Result<Self, StoreError> {
        let connect = parse(options)?;
        // Each has a way of its own: an error on one connection to a file says little about the others.
        let connection = |_: Class| Connections::new(opener(&connect), Way::to_file(), 1, options.give_up_after());
        Self::assemble(options, connect.get_filename(), None, connection)
    }

    pub(super) fn assemble(
        options: &StoreOptions,
        path: &Path,
        member: Option<Arc<Member>>,
        connection: impl Fn(Class) -> Connections<SqliteConnection>,
    ) -> Result<Self, StoreError> {
        let signal = member.as_ref().map(|member| member.signal.clone()).unwrap_or_default();
        let watch = (options.notify == Notify::Listen && member.is_none()).then(|| WalWatch::new(path, signal.clone()));
        Ok(Sqlite {
            sql: Arc::new(Statements::new(&Names::sqlite(&options.table).map_err(StoreError::Broken)?)),
            writes: connection(Class::Settle),
            file: DatabaseFile::new(path),
            reads: connection(Class::Claim),
            people: connection(Class::Admin),
            payload_max: i64::try_from(options.payload_max).unwrap_or(i64::MAX),
            on_delivered: options.on_delivered,
            signal,
            watch,
            member,
            refusals: Refusals::default(),
            left: Undeletable::default(),
            claim_state: Default::default(),
            binary_gate: BinaryGate::default(),
            long_lease: LongLease::default(),
            saving: tokio::sync::Mutex::default(),
        })
    }

    /// Runs `work`, which writes.
    pub(crate) async fn write<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut SqliteConnection) -> Work<'c, T> + Send + 'static,
    {
        self.check_file()?;
        self.writes.run(work).await
    }

    /// Runs `work`, which only reads.
    pub(crate) async fn read<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut SqliteConnection) -> Work<'c, T> + Send + 'static,
    {
        self.check_file()?;
        self.reads.run(work).await
    }

    /// Runs `work`, which only reads, for a person.
    pub(crate) async fn ask<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut SqliteConnection) -> Work<'c, T> + Send + 'static,
    {
        self.check_file()?;
        self.people.run(work).await
    }

    /// Closes a file that was replaced or removed: the next statement opens the one that is there then.
    fn check_file(&self) -> Result<(), StoreError> {
        self.file.check().inspect_err(|_| {
            self.writes.close();
            self.reads.close();
            self.people.close();
        })
    }
}

pub(super) fn opener(connect: &SqliteConnectOptions) -> Opener<SqliteConnection> {
    let connect = connect.clone();
    Box::new(move || {
        let connect = connect.clone();
        Box::pin(async move { Ok(connect.connect().await?) })
    })
}

/// Sets up WAL mode, so that readers and the writer do not wait for each other. The log is synced before it is copied
/// into the file, even if our commits do not wait for the disk: a power cut may undo the latest commits, but damages
/// nothing.
pub(crate) fn parse(options: &StoreOptions) -> Result<SqliteConnectOptions, StoreError> {
    if options.url.contains(":memory:") || options.url.contains("mode=memory") {
        return Err(StoreError::Broken("an SQLite database in memory is lost with its connection; name a file".into()));
    }
    let connect = SqliteConnectOptions::from_str(&options.url)
        .map_err(|error| StoreError::Broken(format!("the database URL is not valid: {error}")))?;
    if connect.get_filename().as_os_str().is_empty() {
        return Err(StoreError::Broken(
            "the database URL \"sqlite:\" names no file; write it as in sqlite:outbox.db".into(),
        ));
    }
    refuse_network_share(connect.get_filename())?;
    Ok(connect
        .journal_mode(SqliteJournalMode::Wal)
        .pragma("journal_size_limit", LOG_BYTES_KEPT)
        // Overwrites deleted rows wherever that takes no extra write.
        .pragma("secure_delete", "fast")
        .synchronous(match options.sqlite_synchronous {
            SqliteSynchronous::Full => Synchronous::Full,
            SqliteSynchronous::Normal => Synchronous::Normal,
        })
        .row_buffer_size(ROWS_MAX)
        .busy_timeout(options.statement_timeout)
        .disable_statement_logging())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_commit_waits_for_the_disk_unless_it_is_told_not_to() {
        let folder = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}?mode=rwc", folder.path().join("outbox.db").display());
        for (sqlite_synchronous, pragma) in [(SqliteSynchronous::Full, 2), (SqliteSynchronous::Normal, 1)] {
            let options = StoreOptions { url: url.clone(), sqlite_synchronous, ..StoreOptions::default() };

            let mut connection = parse(&options).unwrap().connect().await.unwrap();

            let said: i64 = sqlx::query_scalar("pragma synchronous").fetch_one(&mut connection).await.unwrap();
            assert_eq!(said, pragma, "{sqlite_synchronous:?}");
        }
    }
}
