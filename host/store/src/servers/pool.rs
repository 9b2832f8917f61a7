//! The connections to a server, which its databases and their outboxes share.
//!
//! A statement first gets a slot of the budget, and then an idle connection to its database or a new one. Before a new
//! one is opened, idle ones to other databases are closed until it fits.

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
use crate::connections::{Opener, Writable, discard, renew};
use crate::job::{Job, Output};
use crate::way::{Times, Way};

/// After a statement that took this long, the next one of its outbox and purpose is in [`Class::Slow`].
const SLOW: Duration = Duration::from_millis(500);

/// How long the error of a failed connection attempt is returned without another attempt. Otherwise each outbox of a
/// database that is down would make its own.
const FAILURE_KEPT: Duration = Duration::from_millis(250);

/// Returns a new identifier for a database or an outbox.
pub(crate) fn new_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Relaxed)
}

/// A server's budget and idle connections.
pub(crate) struct ServerPool<C: Writable> {
    budget: Arc<Budget>,
    /// The connection that responded last is at the end.
    idle: Mutex<Vec<Pooled<C>>>,
    /// Held by the poll whose turn it is to replace another database's connection.
    reconnects: tokio::sync::Mutex<()>,
    databases: AtomicUsize,
    /// `None` for files, which are not checked.
    checks: Option<Mutex<Checks>>,
}

struct Pooled<C> {
    connection: C,
    database: u64,
    /// The statements that set its session up last.
    settings: Arc<str>,
    has_polled: bool,
    times: Times,
}

impl<C: Writable> ServerPool<C> {
    pub(crate) fn new(connections_max: usize) -> Self {
        ServerPool {
            budget: Budget::new(connections_max),
            idle: Mutex::default(),
            reconnects: tokio::sync::Mutex::default(),
            databases: AtomicUsize::new(0),
            checks: Some(Mutex::default()),
        }
    }

    pub(crate) fn for_files(connections_max: usize) -> Self {
        ServerPool { checks: None, ..ServerPool::new(connections_max) }
    }

    /// Closes idle connections until every slot in use can have a new one.
    fn make_room(&self) {
        let mut idle = self.idle.lock();
        while !idle.is_empty() && idle.len() + self.budget.in_use() > self.budget.slots {
            // Polls go round the databases, so the one that was polled last is needed last. Closing the oldest
            // connection would also let them push out those of busy databases.
            let index = idle.iter().rposition(|pooled| pooled.has_polled).unwrap_or(0);
            idle.remove(index).connection.hang_up();
        }
    }
}

/// The connections to one database.
pub(crate) struct DatabasePool<C: Writable> {
    id: u64,
    server: Arc<ServerPool<C>>,
    open: Opener<C>,
    way: Way,
    give_up_after: Duration,
    failure: Mutex<Option<(Instant, StoreError)>>,
    responses: Mutex<Responses>,
    /// Held while a new or silent database is checked. It contains the last error, for those who waited.
    checking: tokio::sync::Mutex<Option<(Instant, StoreError)>>,
}

impl<C: Writable> DatabasePool<C> {
    pub(crate) fn new(server: Arc<ServerPool<C>>, open: Opener<C>, way: Way, give_up_after: Duration) -> Arc<Self> {
        server.databases.fetch_add(1, Relaxed);
        Arc::new(DatabasePool {
            id: new_id(),
            server,
            open,
            way,
            give_up_after,
            failure: Mutex::default(),
            responses: Mutex::default(),
            checking: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) fn budget(&self) -> &Budget {
        &self.server.budget
    }

    /// How many databases share the server, including this one.
    pub(crate) fn databases(&self) -> usize {
        self.server.databases.load(Relaxed)
    }

    /// Waits for a slot for a connection that the caller opens and closes itself.
    pub(crate) async fn vacancy(&self, class: Class) -> Slot {
        let slot = self.server.budget.acquire(Request { class, database: self.id, outbox: new_id() }).await;
        self.server.make_room();
        slot
    }

    /// Delays a poll that would have to replace another database's connection, so that a server gets at most one such
    /// login per `pause`.
    pub(crate) async fn turn_to_poll(&self, pause: Duration) {
        let is_free = {
            let idle = self.server.idle.lock();
            idle.iter().any(|pooled| pooled.database == self.id)
                || idle.len() + self.server.budget.in_use() < self.server.budget.slots
        };
        if !is_free {
            let _turn = self.server.reconnects.lock().await;
            sleep(pause).await;
        }
    }

    /// Closes the idle connections.
    pub(crate) fn close(&self) {
        let mut idle = self.server.idle.lock();
        idle.extract_if(.., |pooled| pooled.database == self.id).for_each(|pooled| pooled.connection.hang_up());
    }

    /// Takes an idle connection, preferably one with these settings, and closes those that cannot be trusted.
    fn take(&self, settings: &str, now: Instant) -> Option<Pooled<C>> {
        let mut idle = self.server.idle.lock();
        let is_ours = |pooled: &Pooled<C>| pooled.database == self.id;
        idle.extract_if(.., |pooled| is_ours(pooled) && !self.way.trusts(pooled.times, now))
            .for_each(|pooled| pooled.connection.hang_up());
        // A connection that changes its purpose has to plan other statements, and the poll's has a plan for every outbox.
        let (used, slots) = (idle.len() + self.server.budget.in_use(), self.server.budget.slots);
        let may_change = |pooled: &Pooled<C>| used > if pooled.has_polled { slots } else { slots / 2 };
        let alike = idle.iter().rposition(|pooled| is_ours(pooled) && *pooled.settings == *settings);
        let blank = || idle.iter().rposition(|pooled| is_ours(pooled) && pooled.settings.is_empty());
        let index =
            alike.or_else(blank).or_else(|| idle.iter().rposition(|pooled| is_ours(pooled) && may_change(pooled)));
        index.map(|index| idle.remove(index))
    }

    /// Opens a connection. The caller holds a slot.
    async fn connect(&self, deadline: Instant) -> Result<Pooled<C>, StoreError> {
        let failure = self.failure.lock().clone();
        if let Some((_, error)) = failure.filter(|(at, _)| at.elapsed() < FAILURE_KEPT) {
            return Err(error);
        }
        self.server.make_room();
        let opened_at = Instant::now();
        let opened = timeout_at(deadline.into(), (self.open)()).await;
        match opened.unwrap_or_else(|_| Err(StoreError::late(self.give_up_after))) {
            Ok(connection) => {
                if let Some(checks) = &self.server.checks {
                    checks.lock().last_login = opened_at.elapsed();
                }
                Ok(self.fresh(connection, opened_at))
            }
            Err(error) => {
                *self.failure.lock() = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    fn fresh(&self, connection: C, opened_at: Instant) -> Pooled<C> {
        let times = Times { opened_at, responded_at: opened_at };
        Pooled { connection, database: self.id, settings: "".into(), has_polled: false, times }
    }

    fn keep(&self, mut pooled: Pooled<C>) {
        pooled.times.responded_at = Instant::now();
        self.responses.lock().responded(pooled.times.responded_at);
        self.server.idle.lock().push(pooled);
    }

    async fn renew(self: Arc<Self>) {
        let _slot = self.vacancy(Class::Claim).await;
        let keep = |connection, opened_at| self.keep(self.fresh(connection, opened_at));
        renew(&self.open, &self.way, self.give_up_after, keep).await;
    }
}

impl<C: Writable> Drop for DatabasePool<C> {
    fn drop(&mut self) {
        self.server.databases.fetch_sub(1, Relaxed);
        self.close();
    }
}

/// One outbox's use of a database's connections, for one purpose.
pub(crate) struct Borrower<C: Writable> {
    pub(crate) pool: Arc<DatabasePool<C>>,
    request: Request,
    /// The statements that set a session up for this purpose, whichever it had before. Empty if there are none.
    settings: Arc<str>,
    permits: Arc<Semaphore>,
    /// The longest wait for a statement.
    give_up_after: Duration,
    was_slow: AtomicBool,
}

impl<C: Writable> Borrower<C> {
    pub(crate) fn new(
        pool: &Arc<DatabasePool<C>>,
        outbox: u64,
        class: Class,
        settings: Arc<str>,
        connections_max: usize,
        give_up_after: Duration,
    ) -> Arc<Self> {
        Arc::new(Borrower {
            pool: pool.clone(),
            request: Request { class, database: pool.id, outbox },
            settings,
            permits: Arc::new(Semaphore::new(connections_max.max(1))),
            give_up_after,
            was_slow: AtomicBool::new(false),
        })
    }

    /// Runs `work` in a task that owns its connection.
    pub(crate) async fn run(self: &Arc<Self>, work: Job<C>) -> Result<Output, StoreError> {
        let (pool, class) = (&self.pool, self.request.class);
        let (held, checked) = loop {
            pool.wait_until_ready(class).await?;
            let held = self.queue().await?;
            if !pool.is_ready(class) {
                continue;
            }
            if !pool.needs_check(class) {
                break (held, None);
            }
            if let Some(checked) = pool.check(&held.0, pool.take(&self.settings, Instant::now())).await? {
                break (held, Some(checked));
            }
        };
        let this = self.clone();
        let task = tokio::spawn(async move {
            let started = Instant::now();
            let result = this.run_now(work, checked, started).await;
            this.was_slow.store(started.elapsed() >= SLOW, Relaxed);
            drop(held);
            result
        });
        task.await.map_err(StoreError::aborted)?
    }

    /// Waits for a slot. This has a time limit of its own, so that a long queue is not mistaken for a frozen server.
    async fn queue(&self) -> Result<(Slot, Option<OwnedSemaphorePermit>), StoreError> {
        let limit = self.pool.give_up_after;
        let queued = async {
            let permit = self.permits.clone().acquire_owned().await.ok();
            (self.pool.server.budget.acquire(self.request()).await, permit)
        };
        timeout(limit, queued).await.map_err(|_| {
            // It may have recovered, and would otherwise never get past the others to show that.
            self.was_slow.store(false, Relaxed);
            StoreError::Unavailable(format!(
                "no connection became free within {:.1} s; the server is slow, or relay.connections_per_server is too low",
                limit.as_secs_f64()
            ))
        })
    }

    fn request(&self) -> Request {
        match self.request.class {
            Class::Claim | Class::Checkpoint | Class::Admin if self.was_slow.load(Relaxed) => {
                Request { class: Class::Slow, ..self.request }
            }
            _ => self.request,
        }
    }

    async fn run_now(&self, work: Job<C>, checked: Option<Pooled<C>>, now: Instant) -> Result<Output, StoreError> {
        let pool = &self.pool;
        let mut pooled = match checked.or_else(|| pool.take(&self.settings, now)) {
            Some(idle) => {
                if pool.way.starts_renewal(now) {
                    tokio::spawn(pool.clone().renew());
                }
                idle
            }
            None => pool.connect(now + pool.give_up_after).await?,
        };
        let settings = (pooled.settings != self.settings).then(|| self.settings.clone());
        let connection = &mut pooled.connection;
        let statement = async move {
            if let Some(settings) = settings {
                connection.set_up(settings).await?;
            }
            work(connection).await
        };
        let ended = timeout_at((now + self.give_up_after).into(), statement).await;
        match ended {
            Ok(Ok(done)) => {
                pooled.settings = self.settings.clone();
                pooled.has_polled = self.request.class == Class::Poll;
                pool.keep(pooled);
                Ok(done)
            }
            Ok(Err(error)) => {
                discard(&pool.way, pooled.connection, &error);
                Err(error.into())
            }
            Err(_) => {
                pool.missed(now);
                Err(StoreError::late(self.give_up_after))
            }
        }
    }
}
