//! A small connection pool that runs each statement in its own task, with a timeout.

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
use crate::connection_health::{ConnectionHealth, ConnectionTimes};
use crate::error::{READ_ONLY, is_read_only, with_timeout};
use crate::job::{Job, Output, Work, job};
use crate::servers::pool::Borrower;

/// How long a settle or a lease renewal waits for a lock before the relay tries again. With a
/// longer timeout, a single locked row would hold up all the others.
pub(crate) const SETTLE_LOCK_TIMEOUT: Duration = Duration::from_millis(150);

/// Opens a connection and sets up its session.
pub(crate) type Opener<C> =
    Box<dyn Fn() -> Pin<Box<dyn Future<Output = Result<C, StoreError>> + Send>> + Send + Sync>;

/// What the pools need from a connection to any database.
#[async_trait]
pub(crate) trait DatabaseConnection: Send + 'static {
    /// Whether the server accepts writes.
    async fn is_writable(&mut self) -> sqlx::Result<bool>;

    /// Runs statements that change the session's settings.
    async fn set_up(&mut self, settings: Arc<str>) -> sqlx::Result<()>;

    /// Closes the connection without waiting.
    fn close_without_waiting(self);
}

/// SQLite has no replicas, so it always counts as writable.
#[async_trait]
impl DatabaseConnection for SqliteConnection {
    async fn is_writable(&mut self) -> sqlx::Result<bool> {
        Ok(true)
    }

    async fn set_up(&mut self, settings: Arc<str>) -> sqlx::Result<()> {
        sqlx::raw_sql(AssertSqlSafe(settings)).execute(self).await.map(drop)
    }

    fn close_without_waiting(self) {
        close_at_once(self);
    }
}

/// The connections for one purpose, such as claims. They are opened on demand.
///
/// Each statement runs in a task that owns its connection, so cancelling the caller never leaves a
/// statement half done. If a statement doesn't respond in time, it is abandoned and its connection
/// is closed. This timeout is the only way to notice a frozen server, because a stopped process
/// still acknowledges TCP packets. Any other error closes the connection too.
pub(crate) enum Connections<C: DatabaseConnection> {
    /// A pool of its own, if the process has only one outbox.
    Own(Arc<Pool<C>>),
    /// Connections that are shared with the other outboxes on the same server (`servers/`).
    Shared(Arc<Borrower<C>>),
}

pub(crate) struct Pool<C: DatabaseConnection> {
    open: Opener<C>,
    /// The most recently used connection is at the end.
    idle: Mutex<Vec<(C, ConnectionTimes)>>,
    /// Decides which idle connections are still usable. Once one connection breaks, none of the
    /// idle ones is used again.
    health: ConnectionHealth,
    /// One permit for each connection that may be in use.
    permits: Semaphore,
    client_timeout: Duration,
}

impl<C: DatabaseConnection> Connections<C> {
    pub(crate) fn new(
        open: Opener<C>,
        health: ConnectionHealth,
        connections_max: usize,
        client_timeout: Duration,
    ) -> Self {
        let permits = Semaphore::new(connections_max.max(1));
        Connections::Own(Arc::new(Pool {
            open,
            idle: Mutex::default(),
            health,
            permits,
            client_timeout,
        }))
    }

    /// Closes the idle connections.
    pub(crate) fn close(&self) {
        match self {
            Connections::Own(pool) => pool.close(),
            Connections::Shared(borrower) => borrower.pool.close(),
        }
    }

    /// Runs `work` with exclusive use of a connection. The timeout includes waiting for a free
    /// connection and opening a new one.
    pub(crate) async fn run<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut C) -> Work<'c, T> + Send + 'static,
    {
        let output = self.run_job(job(work)).await?;
        Ok(output.take())
    }

    /// Like [`Connections::run`], for work whose types are erased (`job.rs`).
    pub(crate) async fn run_job(&self, work: Job<C>) -> Result<Output, StoreError> {
        let pool = match self {
            Connections::Own(pool) => pool,
            Connections::Shared(borrower) => return borrower.run(work).await,
        };
        let task = tokio::spawn(pool.clone().run(work));
        let abort = task.abort_handle();
        match tokio::time::timeout(pool.client_timeout, task).await {
            Ok(joined) => joined.map_err(StoreError::aborted)?,
            Err(_) => {
                abort.abort();
                pool.health.mark_broken(Instant::now());
                Err(StoreError::timed_out(pool.client_timeout))
            }
        }
    }
}

impl<C: DatabaseConnection> Pool<C> {
    /// Waits for a permit, and runs `work` on an idle connection or a new one.
    async fn run(self: Arc<Self>, work: Job<C>) -> Result<Output, StoreError> {
        let _permit = self.permits.acquire().await.map_err(|_| sqlx::Error::PoolClosed)?;
        let now = Instant::now();
        let (mut connection, opened_at) = match self.take_idle(now) {
            Some(idle) => {
                // Connections are replaced regularly (see `rotate`). When that is due, this is true
                // for one caller.
                if self.health.starts_rotation(now) {
                    tokio::spawn(self.clone().rotate());
                }
                idle
            }
            None => ((self.open)().await?, now),
        };
        let result = work(&mut connection).await;
        match &result {
            Ok(_) => self.put_back(connection, opened_at),
            Err(error) => close_after_error(&self.health, connection, error),
        }
        result.map_err(StoreError::from)
    }

    /// Returns an idle connection and the time when it was opened. It first closes the idle
    /// connections that are no longer usable.
    fn take_idle(&self, now: Instant) -> Option<(C, Instant)> {
        let mut idle = self.idle();
        idle.extract_if(.., |(_, times)| !self.health.is_usable(*times, now))
            .for_each(|(connection, _)| connection.close_without_waiting());
        idle.pop().map(|(connection, times)| (connection, times.opened_at))
    }

    fn put_back(&self, connection: C, opened_at: Instant) {
        self.idle().push((connection, ConnectionTimes { opened_at, responded_at: Instant::now() }));
    }

    async fn rotate(self: Arc<Self>) {
        let add_to_pool = |connection, opened_at| self.put_back(connection, opened_at);
        rotate(&self.open, &self.health, self.client_timeout, add_to_pool).await;
    }

    fn close(&self) {
        self.idle().drain(..).for_each(|(connection, _)| connection.close_without_waiting());
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(C, ConnectionTimes)>> {
        self.idle.lock()
    }
}

impl<C: DatabaseConnection> Drop for Pool<C> {
    fn drop(&mut self) {
        self.close();
    }
}

/// Replaces the old connections, which is done regularly so that none stays on a former primary.
/// It opens a new one and passes it to `add_to_pool`. The old ones expire only if that succeeds
/// within `timeout`, so a DNS outage doesn't stop a relay that is already connected.
pub(crate) async fn rotate<C: DatabaseConnection>(
    open: &Opener<C>,
    health: &ConnectionHealth,
    timeout: Duration,
    add_to_pool: impl FnOnce(C, Instant),
) {
    let started_at = Instant::now();
    let open_writable = async {
        let mut connection = open().await?;
        if connection.is_writable().await? {
            return Ok(connection);
        }
        connection.close_without_waiting();
        Err(StoreError::Unavailable(READ_ONLY.into()))
    };
    match with_timeout(timeout, open_writable).await {
        Ok(connection) => {
            add_to_pool(connection, started_at);
            health.rotation_succeeded(started_at);
        }
        Err(error) => {
            let is_first_failure = health.rotation_failed(Instant::now());
            if is_first_failure {
                warn!(
                    "cannot open a new connection to the database: {}; the open ones stay in use",
                    error.reason()
                );
            }
        }
    }
}

/// Closes a connection whose statement failed.
pub(crate) fn close_after_error<C: DatabaseConnection>(
    health: &ConnectionHealth,
    connection: C,
    error: &sqlx::Error,
) {
    if affects_other_connections(error) {
        health.mark_broken(Instant::now());
    }
    // Only an error from the server allows a clean close. After any other error, part of a
    // statement may still be in the send buffer, so the connection is just dropped.
    if error.as_database_error().is_some() {
        connection.close_without_waiting();
    }
}

/// Closes an idle connection with the protocol's termination message. Without that message, servers
/// count and log the connection as aborted. Polling the future once is enough to write those few
/// bytes, so this never waits for a dead server, and also works while the process exits.
pub(crate) fn close_at_once<C: Connection>(connection: C) {
    let _ = pin!(connection.close()).poll(&mut Context::from_waker(Waker::noop()));
}

/// Whether an error suggests that the other connections are broken too. That is so if the
/// connection was lost, or if the server is shutting down or refusing clients (PostgreSQL's classes
/// 08 and 57P). It is also so if the server is read-only, because its name may resolve to a new
/// primary by now.
fn affects_other_connections(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Database(response) => {
            is_read_only(response.as_ref())
                || response
                    .code()
                    .is_some_and(|code| code.starts_with("08") || code.starts_with("57P"))
        }
        _ => true,
    }
}
