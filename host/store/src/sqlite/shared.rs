//! What many SQLite outboxes share: a limit on open connections, each of which is a thread, and one poll.
//!
//! The poll compares the files' sizes and times, so an idle file needs no connection. File system events would take a
//! watch per folder and a thread per watcher, and Linux allows a user 128 watchers.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::Mutex;
use sqlx::sqlite::SqliteConnection;
use tokio::task::spawn_blocking;

use super::Sqlite;
use super::connect::{opener, parse};
use crate::connections::Connections;
use crate::servers::SharedDatabase;
use crate::servers::admission::Class;
use crate::servers::budget::{Budget, Slot};
use crate::servers::poll::{Member, Poller, Probe};
use crate::servers::pool::{Borrower, DatabasePool, ServerPool, new_id};
use crate::way::Way;
use crate::{Store, StoreError, StoreOptions};

/// The most connections to all files together. Each takes a thread and three file descriptors.
const CONNECTIONS_MAX: usize = 64;

const INTERVAL_MIN: Duration = Duration::from_millis(25);
const INTERVAL_PER_OUTBOX: Duration = Duration::from_millis(1);

/// The times after a write at which the outbox looks again. A commit is only visible after its sync, which changes no
/// file's size or time.
const RECHECK_AFTER: [Duration; 4] =
    [Duration::from_millis(20), Duration::from_millis(150), Duration::from_secs(1), Duration::from_secs(6)];

/// The connections and the poll of all files.
pub(crate) struct Files {
    pool: Arc<ServerPool<SqliteConnection>>,
    poller: Poller<Stamps>,
}

impl Files {
    pub(crate) fn new(poll_interval: Duration) -> Self {
        Files { pool: Arc::new(ServerPool::for_files(CONNECTIONS_MAX)), poller: Poller::start(Stamps, poll_interval) }
    }
}

/// One file.
pub(crate) struct Shared {
    files: Arc<Files>,
    path: PathBuf,
    pool: Arc<DatabasePool<SqliteConnection>>,
}

impl Shared {
    /// Opens no file yet.
    pub(crate) fn new(options: &StoreOptions, files: Arc<Files>) -> Result<Self, StoreError> {
        let connect = parse(options)?;
        let pool = DatabasePool::new(files.pool.clone(), opener(&connect), Way::to_file(), options.give_up_after());
        Ok(Shared { files, path: connect.get_filename().to_owned(), pool })
    }
}

#[async_trait]
impl SharedDatabase for Shared {
    fn store(&self, options: &StoreOptions, member: Arc<Member>) -> Result<Store, StoreError> {
        self.files.poller.add(&member, Arc::new(Mutex::new(Changes::of(&self.path))));
        let id = new_id();
        let connection =
            |class| Connections::Shared(Borrower::new(&self.pool, id, class, "".into(), 1, options.give_up_after()));
        Ok(Store::over(Arc::new(Sqlite::assemble(options, &self.path, Some(member), connection)?)))
    }

    fn budget(&self) -> &Budget {
        self.pool.budget()
    }

    async fn vacancy(&self, class: Class) -> Slot {
        self.pool.vacancy(class).await
    }

    fn lock_timeout<'a>(&self, options: &'a mut StoreOptions) -> &'a mut Duration {
        &mut options.statement_timeout
    }

    async fn identity(&self, options: &StoreOptions) -> Result<String, StoreError> {
        Ok(format!("sqlite {:?}", (resolved(&self.path), options.table.table().to_ascii_lowercase())))
    }
}

/// The path without links, also if the file does not exist yet.
fn resolved(path: &Path) -> PathBuf {
    let in_folder = || {
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        Some(fs::canonicalize(folder).ok()?.join(path.file_name()?))
    };
    fs::canonicalize(path).ok().or_else(in_folder).unwrap_or_else(|| path.to_owned())
}

/// A file's inode, size and time of modification.
type Stamp = Option<(u64, u64, i64, i64)>;

/// Tracks the writes to a database file and its WAL.
struct Changes {
    paths: [PathBuf; 2],
    stamps: Option<[Stamp; 2]>,
    changed_at: Instant,
    rechecks: usize,
    mark: i64,
}

impl Changes {
    fn of(path: &Path) -> Self {
        // SQLite puts the WAL beside the target of a link.
        let mut wal = resolved(path).into_os_string();
        wal.push("-wal");
        Changes { paths: [path.to_owned(), wal.into()], stamps: None, changed_at: Instant::now(), rechecks: 0, mark: 0 }
    }

    /// Returns a new mark if the outbox has to look.
    fn look(&mut self, now: Instant) -> Option<i64> {
        // Readers create and delete an empty WAL, which must not count as a change.
        let stamps = self.paths.each_ref().map(|path| {
            let file = fs::metadata(path).ok().filter(|file| file.len() > 0)?;
            Some((file.ino(), file.len(), file.mtime(), file.mtime_nsec()))
        });
        if self.stamps.replace(stamps) != Some(stamps) {
            (self.changed_at, self.rechecks) = (now, 0);
        } else {
            let passed = RECHECK_AFTER.iter().filter(|after| self.changed_at + **after <= now).count();
            if std::mem::replace(&mut self.rechecks, passed) == passed {
                return None;
            }
        }
        self.mark += 1;
        Some(self.mark)
    }
}

struct Stamps;

#[async_trait]
impl Probe for Stamps {
    type Part = Arc<Mutex<Changes>>;

    fn interval(&self, outboxes: usize) -> Duration {
        INTERVAL_PER_OUTBOX.saturating_mul(u32::try_from(outboxes).unwrap_or(u32::MAX)).max(INTERVAL_MIN)
    }

    async fn probe(&self, parts: &[Self::Part], _horizon: Duration) -> Result<Vec<Option<i64>>, StoreError> {
        let parts = parts.to_vec();
        let look = move || parts.iter().map(|changes| changes.lock().look(Instant::now())).collect::<Vec<_>>();
        spawn_blocking(look).await.map_err(StoreError::aborted)
    }
}
