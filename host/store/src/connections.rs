//! A small pool of connections that runs each statement in a task of its own, under a time limit.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use sqlx::{AssertSqlSafe, Connection, SqliteConnection};
use tokio::sync::Semaphore;
use tracing::warn;

use crate::StoreError;
use crate::error::{READ_ONLY, is_read_only, within};
use crate::job::{Job, Output, Work, job};
use crate::servers::pool::Borrower;
use crate::way::{Times, Way};

/// The longest wait of a settle or a renewal for a lock; the relay then tries again. With a longer one a single locked
/// row would hold up all others.
pub(crate) const SETTLE_LOCK_TIMEOUT: Duration = Duration::from_millis(150);

/// Opens a connection and sets up its session.
pub(crate) type Opener<C> = Box<dyn Fn() -> Pin<Box<dyn Future<Output = Result<C, StoreError>> + Send>> + Send + Sync>;

#[async_trait]
pub(crate) trait Writable: Send + 'static {
    /// Whether the server accepts writes.
    async fn is_writable(&mut self) -> sqlx::Result<bool>;

    /// Runs statements that change the session's settings.
    async fn set_up(&mut self, settings: Arc<str>) -> sqlx::Result<()>;

    /// Closes the connection without waiting.
    fn hang_up(self);
}

/// A file has no replicas.
#[async_trait]
impl Writable for SqliteConnection {
    async fn is_writable(&mut self) -> sqlx::Result<bool> {
        Ok(true)
    }

    async fn set_up(&mut self, settings: Arc<str>) -> sqlx::Result<()> {
        sqlx::raw_sql(AssertSqlSafe(settings)).execute(self).await.map(drop)
    }

    fn hang_up(self) {
        close_at_once(self);
    }
}

/// Connections for one purpose, opened when needed.
///
/// Each statement runs in a task that owns its connection, so a caller that goes away leaves no statement half-way. A
/// statement that does not respond in time is given up, and its connection is closed: only that notices a frozen server,
/// since a stopped process still acknowledges TCP. Any other error closes the connection too.
pub(crate) enum Connections<C: Writable> {
    /// Those of a process's only outbox.
    Own(Arc<Pool<C>>),
    /// Those that an outbox borrows from its server's budget.
    Shared(Arc<Borrower<C>>),
}

pub(crate) struct Pool<C: Writable> {
    open: Opener<C>,
    /// The connection that responded last is at the end.
    idle: Mutex<Vec<(C, Times)>>,
    way: Way,
    permits: Semaphore,
    give_up_after: Duration,
}

impl<C: Writable> Connections<C> {
    pub(crate) fn new(open: Opener<C>, way: Way, connections_max: usize, give_up_after: Duration) -> Self {
        let permits = Semaphore::new(connections_max.max(1));
        Connections::Own(Arc::new(Pool { open, idle: Mutex::default(), way, permits, give_up_after }))
    }

    /// Closes the idle connections.
    pub(crate) fn close(&self) {
        match self {
            Connections::Own(pool) => pool.close(),
            Connections::Shared(borrower) => borrower.pool.close(),
        }
    }

    /// Runs `work` on a connection of its own. The time limit includes the wait for a free connection and the opening
    /// of one.
    pub(crate) async fn run<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut C) -> Work<'c, T> + Send + 'static,
    {
        Ok(self.run_job(job(work)).await?.take())
    }

    pub(crate) async fn run_job(&self, work: Job<C>) -> Result<Output, StoreError> {
        let own = match self {
            Connections::Own(pool) => pool,
            Connections::Shared(borrower) => return borrower.run(work).await,
        };
        let pool = own.clone();
        let task = tokio::spawn(async move {
            let _permit = pool.permits.acquire().await.map_err(|_| sqlx::Error::PoolClosed)?;
            let now = Instant::now();
            let (mut connection, opened_at) = match pool.take(now) {
                Some(idle) => {
                    if pool.way.starts_renewal(now) {
                        tokio::spawn(pool.clone().renew());
                    }
                    idle
                }
                None => ((pool.open)().await?, now),
            };
            let result = work(&mut connection).await;
            match &result {
                Ok(_) => pool.keep(connection, opened_at),
                Err(error) => discard(&pool.way, connection, error),
            }
            result.map_err(StoreError::from)
        });
        let abort = task.abort_handle();
        match tokio::time::timeout(own.give_up_after, task).await {
            Ok(ended) => ended.map_err(StoreError::aborted)?,
            Err(_) => {
                abort.abort();
                own.way.broke(Instant::now());
                Err(StoreError::late(own.give_up_after))
            }
        }
    }
}

impl<C: Writable> Pool<C> {
    /// Takes an idle connection with the time that it was opened, and closes those that cannot be trusted.
    fn take(&self, now: Instant) -> Option<(C, Instant)> {
        let mut idle = self.idle();
        idle.extract_if(.., |(_, times)| !self.way.trusts(*times, now))
            .for_each(|(connection, _)| connection.hang_up());
        idle.pop().map(|(connection, times)| (connection, times.opened_at))
    }

    fn keep(&self, connection: C, opened_at: Instant) {
        self.idle().push((connection, Times { opened_at, responded_at: Instant::now() }));
    }

    async fn renew(self: Arc<Self>) {
        let keep = |connection, opened_at| self.keep(connection, opened_at);
        renew(&self.open, &self.way, self.give_up_after, keep).await;
    }

    fn close(&self) {
        self.idle().drain(..).for_each(|(connection, _)| connection.hang_up());
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(C, Times)>> {
        self.idle.lock()
    }
}

impl<C: Writable> Drop for Pool<C> {
    fn drop(&mut self) {
        self.close();
    }
}

/// Opens a connection for `keep` while the old ones still work, and then lets them expire.
pub(crate) async fn renew<C: Writable>(open: &Opener<C>, way: &Way, limit: Duration, keep: impl FnOnce(C, Instant)) {
    let started_at = Instant::now();
    let open_writable = async {
        let mut connection = open().await?;
        if connection.is_writable().await? {
            return Ok(connection);
        }
        connection.hang_up();
        Err(StoreError::Unavailable(READ_ONLY.into()))
    };
    match within(limit, open_writable).await {
        Ok(connection) => {
            keep(connection, started_at);
            way.renewed(started_at);
        }
        Err(error) if way.renewal_failed(Instant::now()) => {
            warn!("cannot open a new connection to the database: {}; the open ones stay in use", error.reason());
        }
        Err(_) => {}
    }
}

/// Closes a connection whose statement failed.
pub(crate) fn discard<C: Writable>(way: &Way, connection: C, error: &sqlx::Error) {
    if concerns_others(error) {
        way.broke(Instant::now());
    }
    // After any other error, the rest of a statement may still be in the send buffer.
    if error.as_database_error().is_some() {
        connection.hang_up();
    }
}

/// Closes an idle connection with the protocol's goodbye, without which servers count and log it as aborted. One poll
/// writes those few bytes, so this never waits for a dead server and also works while the process exits.
pub(crate) fn close_at_once<C: Connection>(connection: C) {
    let _ = pin!(connection.close()).poll(&mut Context::from_waker(Waker::noop()));
}

/// Whether an error casts doubt on other connections too: this one is lost, or the server shuts down or refuses clients
/// (PostgreSQL's classes 08 and 57P), or it is read-only and its name may lead to a new primary by now.
fn concerns_others(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Database(response) => {
            is_read_only(response.as_ref())
                || response.code().is_some_and(|code| code.starts_with("08") || code.starts_with("57P"))
        }
        _ => true,
    }
}
