//! The connections to a server, which its databases and their outboxes share.
//!
//! A [`ServerPool`] owns all idle connections. A [`DatabasePool`] opens the connections to one
//! database, and a [`Borrower`] runs one outbox's statements on them.
//!
//! A statement first gets a *slot*, the right to use one connection, from the server's budget. It
//! then takes an idle connection to its database, or opens a new one. Before a new connection is
//! opened, idle ones are closed until it fits into the budget.
//!
//! An outbox has a borrower for each *purpose*, such as claims or settles, with its own session
//! settings. The budget prioritizes statements by their [`Class`], so that settles go first. A
//! *poll* looks for due messages, and all outboxes of a database share it.

mod check;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout, timeout_at};

use self::check::{Checks, Responses};
use super::admission::{Class, Request};
use super::budget::{Budget, Slot};
use crate::StoreError;
use crate::connection_health::{ConnectionHealth, ConnectionTimes};
use crate::connections::{DatabaseConnection, Opener, close_after_error, rotate};
use crate::job::{Job, Output};

/// After a statement that took this long, the next one of its outbox and purpose is in
/// [`Class::Slow`].
const SLOW: Duration = Duration::from_millis(500);

/// How long the error of a failed connection attempt is cached. Otherwise every outbox of a
/// database that is down would make its own attempt.
const FAILURE_CACHED_FOR: Duration = Duration::from_millis(250);

/// Returns a new identifier for a database or an outbox.
pub(crate) fn new_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Relaxed)
}

/// A server's budget and idle connections.
pub(crate) struct ServerPool<C: DatabaseConnection> {
    budget: Arc<Budget>,
    /// The most recently used connection is at the end.
    idle: Mutex<Vec<Pooled<C>>>,
    /// Serializes the polls that have to close another database's connection in order to open their
    /// own.
    reconnects: tokio::sync::Mutex<()>,
    database_count: AtomicUsize,
    /// The state of the health checks. It is `None` for SQLite files, which are not checked.
    checks: Option<Mutex<Checks>>,
}

struct Pooled<C> {
    connection: C,
    database: u64,
    /// The `set` statements that were last run on it.
    settings: Arc<str>,
    /// Whether its last statement was a poll.
    last_ran_poll: bool,
    times: ConnectionTimes,
}

impl<C: DatabaseConnection> ServerPool<C> {
    pub(crate) fn new(connections_max: usize) -> Self {
        ServerPool {
            budget: Budget::new(connections_max),
            idle: Mutex::default(),
            reconnects: tokio::sync::Mutex::default(),
            database_count: AtomicUsize::new(0),
            checks: Some(Mutex::default()),
        }
    }

    /// Creates the pool of all SQLite files.
    pub(crate) fn for_files(connections_max: usize) -> Self {
        ServerPool { checks: None, ..ServerPool::new(connections_max) }
    }

    /// Closes idle connections until every slot in use can have a new one.
    fn make_room(&self) {
        let mut idle = self.idle.lock();
        while !idle.is_empty() && idle.len() + self.budget.in_use() > self.budget.slots {
            // Close the connection of the latest poll, or else the least recently used one. Polls
            // visit the databases in turn, so the one that was polled last is needed again last.
            // Always closing the oldest would let polls evict the connections of busy databases.
            let index = idle.iter().rposition(|pooled| pooled.last_ran_poll).unwrap_or(0);
            idle.remove(index).connection.close_without_waiting();
        }
    }
}

/// The connections to one database.
pub(crate) struct DatabasePool<C: DatabaseConnection> {
    id: u64,
    server: Arc<ServerPool<C>>,
    open: Opener<C>,
    /// Decides which idle connections are still usable, and when to replace old ones.
    health: ConnectionHealth,
    client_timeout: Duration,
    /// The last failed connection attempt.
    connect_failure: Mutex<Option<(Instant, StoreError)>>,
    /// Whether the database has responded lately, which decides if it needs a health check.
    responses: Mutex<Responses>,
    /// Locked while a new or unresponsive database is checked. It contains the check's error, for
    /// the callers that waited for the lock.
    checking: tokio::sync::Mutex<Option<(Instant, StoreError)>>,
}

impl<C: DatabaseConnection> DatabasePool<C> {
    pub(crate) fn new(
        server: Arc<ServerPool<C>>,
        open: Opener<C>,
        health: ConnectionHealth,
        client_timeout: Duration,
    ) -> Arc<Self> {
        server.database_count.fetch_add(1, Relaxed);
        Arc::new(DatabasePool {
            id: new_id(),
            server,
            open,
            health,
            client_timeout,
            connect_failure: Mutex::default(),
            responses: Mutex::default(),
            checking: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) fn budget(&self) -> &Budget {
        &self.server.budget
    }

    /// How many databases share the server, including this one.
    pub(crate) fn databases(&self) -> usize {
        self.server.database_count.load(Relaxed)
    }

    /// Waits for a slot for a connection that the caller opens and closes itself.
    pub(crate) async fn reserve_slot(&self, class: Class) -> Slot {
        let slot = self
            .server
            .budget
            .acquire(Request { class, database: self.id, outbox: new_id() })
            .await;
        self.server.make_room();
        slot
    }

    /// Delays a poll that would have to close another database's connection and open its own. So
    /// the server gets at most one such new connection per `pause`.
    pub(crate) async fn throttle_poll_reconnect(&self, pause: Duration) {
        let must_close_another = {
            let idle = self.server.idle.lock();
            let has_own = idle.iter().any(|pooled| pooled.database == self.id);
            !has_own && idle.len() + self.server.budget.in_use() >= self.server.budget.slots
        };
        if must_close_another {
            let _turn = self.server.reconnects.lock().await;
            sleep(pause).await;
        }
    }

    /// Closes the idle connections.
    pub(crate) fn close(&self) {
        let mut idle = self.server.idle.lock();
        idle.extract_if(.., |pooled| pooled.database == self.id)
            .for_each(|pooled| pooled.connection.close_without_waiting());
    }

    /// Returns an idle connection, preferably one that already has these settings. It first closes
    /// the idle connections that are no longer usable.
    fn take_idle(&self, settings: &str, now: Instant) -> Option<Pooled<C>> {
        let mut idle = self.server.idle.lock();
        let is_ours = |pooled: &Pooled<C>| pooled.database == self.id;
        idle.extract_if(.., |pooled| is_ours(pooled) && !self.health.is_usable(pooled.times, now))
            .for_each(|pooled| pooled.connection.close_without_waiting());
        // A connection that switches to another purpose's settings needs new query plans for that
        // purpose's statements, so opening a new one is better until half of the budget is open. A
        // poll's connection has a query plan for every outbox, so it is switched only if the budget
        // has no room for a new one.
        let open_count = idle.len() + self.server.budget.in_use();
        let slots = self.server.budget.slots;
        let may_switch = |pooled: &Pooled<C>| {
            let threshold = if pooled.last_ran_poll { slots } else { slots / 2 };
            open_count > threshold
        };
        let same_settings =
            idle.iter().rposition(|pooled| is_ours(pooled) && *pooled.settings == *settings);
        let without_settings =
            || idle.iter().rposition(|pooled| is_ours(pooled) && pooled.settings.is_empty());
        let switchable = || idle.iter().rposition(|pooled| is_ours(pooled) && may_switch(pooled));
        let index = same_settings.or_else(without_settings).or_else(switchable)?;
        Some(idle.remove(index))
    }

    /// Opens a connection. The caller holds a slot.
    async fn connect(&self, deadline: Instant) -> Result<Pooled<C>, StoreError> {
        let connect_failure = self.connect_failure.lock().clone();
        if let Some((_, error)) =
            connect_failure.filter(|(at, _)| at.elapsed() < FAILURE_CACHED_FOR)
        {
            return Err(error);
        }
        self.server.make_room();
        let opened_at = Instant::now();
        let opened = timeout_at(deadline.into(), (self.open)()).await;
        match opened.unwrap_or_else(|_| Err(StoreError::timed_out(self.client_timeout))) {
            Ok(connection) => {
                if let Some(checks) = &self.server.checks {
                    checks.lock().last_connect_time = opened_at.elapsed();
                }
                Ok(self.new_pooled(connection, opened_at))
            }
            Err(error) => {
                *self.connect_failure.lock() = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    fn new_pooled(&self, connection: C, opened_at: Instant) -> Pooled<C> {
        let times = ConnectionTimes { opened_at, responded_at: opened_at };
        Pooled { connection, database: self.id, settings: "".into(), last_ran_poll: false, times }
    }

    fn put_back(&self, mut pooled: Pooled<C>) {
        pooled.times.responded_at = Instant::now();
        self.responses.lock().record_response(pooled.times.responded_at);
        self.server.idle.lock().push(pooled);
    }

    /// Opens a new connection. If that succeeds, the old ones expire.
    async fn rotate(self: Arc<Self>) {
        let _slot = self.reserve_slot(Class::Claim).await;
        let add_to_pool =
            |connection, opened_at| self.put_back(self.new_pooled(connection, opened_at));
        rotate(&self.open, &self.health, self.client_timeout, add_to_pool).await;
    }
}

impl<C: DatabaseConnection> Drop for DatabasePool<C> {
    fn drop(&mut self) {
        self.server.database_count.fetch_sub(1, Relaxed);
        self.close();
    }
}

/// One outbox's use of a database's connections, for one purpose.
pub(crate) struct Borrower<C: DatabaseConnection> {
    pub(crate) pool: Arc<DatabasePool<C>>,
    /// What each statement asks the budget for, unless the previous one was slow.
    usual_request: Request,
    /// The `set` statements for this purpose. They override those of any other purpose. Empty if
    /// there are none.
    settings: Arc<str>,
    /// Limits how many of this borrower's statements run at once.
    permits: Arc<Semaphore>,
    /// The timeout of one statement.
    client_timeout: Duration,
    was_slow: AtomicBool,
}

impl<C: DatabaseConnection> Borrower<C> {
    pub(crate) fn new(
        pool: &Arc<DatabasePool<C>>,
        outbox: u64,
        class: Class,
        settings: Arc<str>,
        connections_max: usize,
        client_timeout: Duration,
    ) -> Arc<Self> {
        Arc::new(Borrower {
            pool: pool.clone(),
            usual_request: Request { class, database: pool.id, outbox },
            settings,
            permits: Arc::new(Semaphore::new(connections_max.max(1))),
            client_timeout,
            was_slow: AtomicBool::new(false),
        })
    }

    /// Runs `work` in a task that owns its connection.
    pub(crate) async fn run(self: &Arc<Self>, work: Job<C>) -> Result<Output, StoreError> {
        let pool = &self.pool;
        let class = self.usual_request.class;
        // Get a slot. If the database might hang and so block the server's other databases, first
        // run a trivial query as a health check. Start over if the database stops responding during
        // the wait, or if a slow check gives up its slot to another database and returns `None`.
        let (reservation, checked) = loop {
            pool.wait_until_ready(class).await?;
            let reservation = self.wait_for_slot().await?;
            if !pool.is_ready(class) {
                continue;
            }
            if !pool.needs_check(class) {
                break (reservation, None);
            }
            let (slot, _permit) = &reservation;
            let idle = pool.take_idle(&self.settings, Instant::now());
            if let Some(connection) = pool.check(slot, idle).await? {
                break (reservation, Some(connection));
            }
        };
        let this = self.clone();
        let task = tokio::spawn(async move {
            let started = Instant::now();
            let result = this.run_in_slot(work, checked, started).await;
            this.was_slow.store(started.elapsed() >= SLOW, Relaxed);
            drop(reservation);
            result
        });
        task.await.map_err(StoreError::aborted)?
    }

    /// Waits for one of this borrower's permits, and then for a slot. This has a time limit of its
    /// own, so that a long queue is not mistaken for a frozen server.
    async fn wait_for_slot(&self) -> Result<(Slot, Option<OwnedSemaphorePermit>), StoreError> {
        let limit = self.pool.client_timeout;
        let queued = async {
            let permit = self.permits.clone().acquire_owned().await.ok();
            (self.pool.server.budget.acquire(self.next_request()).await, permit)
        };
        timeout(limit, queued).await.map_err(|_| {
            // The outbox may have recovered. If it stayed in the slow class, it might never get a
            // slot in which to show that.
            self.was_slow.store(false, Relaxed);
            StoreError::Unavailable(format!(
                "no connection became free within {:.1} s; the server is slow, or relay.connections_per_server is too low",
                limit.as_secs_f64()
            ))
        })
    }

    /// Returns the request for the next slot. After a slow statement, it is in [`Class::Slow`],
    /// where the statements of slow outboxes only wait for each other.
    fn next_request(&self) -> Request {
        match self.usual_request.class {
            Class::Claim | Class::Checkpoint | Class::Admin if self.was_slow.load(Relaxed) => {
                Request { class: Class::Slow, ..self.usual_request }
            }
            _ => self.usual_request,
        }
    }

    /// Runs `work` while the caller holds a slot. `checked` is the connection that has just passed
    /// a health check, if one was needed.
    async fn run_in_slot(
        &self,
        work: Job<C>,
        checked: Option<Pooled<C>>,
        now: Instant,
    ) -> Result<Output, StoreError> {
        let pool = &self.pool;
        let mut pooled = match checked.or_else(|| pool.take_idle(&self.settings, now)) {
            Some(idle) => {
                // If the connections have reached their maximum age, replace them in the
                // background.
                if pool.health.starts_rotation(now) {
                    tokio::spawn(pool.clone().rotate());
                }
                idle
            }
            None => pool.connect(now + pool.client_timeout).await?,
        };
        let new_settings = (pooled.settings != self.settings).then(|| self.settings.clone());
        let connection = &mut pooled.connection;
        let statement = async move {
            if let Some(settings) = new_settings {
                connection.set_up(settings).await?;
            }
            work(connection).await
        };
        let result = timeout_at((now + self.client_timeout).into(), statement).await;
        match result {
            Ok(Ok(output)) => {
                pooled.settings = self.settings.clone();
                pooled.last_ran_poll = self.usual_request.class == Class::Poll;
                pool.put_back(pooled);
                Ok(output)
            }
            Ok(Err(error)) => {
                close_after_error(&pool.health, pooled.connection, &error);
                Err(error.into())
            }
            Err(_timeout) => {
                // The database may hang. Counting that makes later statements wait for a health
                // check.
                pool.record_miss(now);
                Err(StoreError::timed_out(self.client_timeout))
            }
        }
    }
}
