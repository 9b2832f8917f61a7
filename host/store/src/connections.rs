use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use sqlx::{ConnectOptions, Connection};
use tokio::sync::Semaphore;

use crate::StoreError;
use crate::error::is_read_only;

/// The time after `statement_timeout` at which a silent server counts as frozen: a live one has ended the statement by
/// then.
pub(crate) const GIVE_UP_MARGIN: Duration = Duration::from_secs(2);

/// The longest time that a connection may be idle and still be used. Balancers and firewalls drop silent connections,
/// Azure's after 4 minutes, and tell neither end: the next statement would wait in vain until it is given up.
pub(crate) const IDLE_MAX: Duration = Duration::from_secs(120);

/// The longest wait of a settle or a renewal for a lock; the relay then tries again. With a longer one a single locked
/// row would hold up all others.
pub(crate) const SETTLE_LOCK_TIMEOUT: Duration = Duration::from_millis(150);

/// The future of a statement that borrows its connection.
pub(crate) type Work<'c, T> = Pin<Box<dyn Future<Output = Result<T, sqlx::Error>> + Send + 'c>>;

/// The first statements on each new connection.
pub(crate) type Greeting<C> = Arc<dyn for<'c> Fn(&'c mut C) -> Work<'c, ()> + Send + Sync>;

/// A small pool of connections for one purpose, opened when needed.
///
/// Each statement runs in a task that owns its connection, so a caller that goes away leaves no statement half-way. A
/// statement that does not answer in time is given up, and its connection is closed: only that notices a frozen server,
/// since a stopped process still acknowledges TCP. Any other error closes the connection too.
pub(crate) struct Connections<C: Connection> {
    options: C::Options,
    greeting: Option<Greeting<C>>,
    idle: Arc<Idle<C>>,
    permits: Arc<Semaphore>,
    give_up_after: Duration,
}

impl<C: Connection + 'static> Connections<C> {
    pub(crate) fn new(options: C::Options, way: Way, connections_max: usize, give_up_after: Duration) -> Self {
        let permits = Arc::new(Semaphore::new(connections_max.max(1)));
        Connections { options, greeting: None, idle: Arc::new(Idle::new(way)), permits, give_up_after }
    }

    pub(crate) fn greeted_by(self, greeting: Greeting<C>) -> Self {
        Connections { greeting: Some(greeting), ..self }
    }

    /// Closes the idle connections.
    pub(crate) fn close(&self) {
        self.idle.lock().clear();
    }

    /// Runs `work` on a connection of its own. The time limit includes the wait for a free connection and the opening
    /// of one.
    pub(crate) async fn run<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut C) -> Work<'c, T> + Send + 'static,
    {
        let (options, idle, permits) = (self.options.clone(), self.idle.clone(), self.permits.clone());
        let greeting = self.greeting.clone();
        let task = tokio::spawn(async move {
            let _permit = permits.acquire_owned().await.map_err(|_| sqlx::Error::PoolClosed)?;
            let kept = idle.take(Instant::now());
            let mut connection = match kept {
                Some(connection) => connection,
                None => {
                    let mut connection = options.connect().await?;
                    if let Some(greeting) = greeting {
                        greeting(&mut connection).await?;
                    }
                    connection
                }
            };
            let result = work(&mut connection).await;
            match &result {
                Ok(_) => idle.keep(connection, Instant::now()),
                Err(error) if concerns_others(error) => idle.way.broke(Instant::now()),
                Err(_) => {}
            }
            result
        });
        let abort = task.abort_handle();
        match tokio::time::timeout(self.give_up_after, task).await {
            Ok(Ok(result)) => result.map_err(StoreError::from),
            Ok(Err(panic)) => Err(StoreError::Unavailable(format!("the statement's task ended: {panic}"))),
            Err(_) => {
                abort.abort();
                self.idle.way.broke(Instant::now());
                Err(StoreError::late(self.give_up_after))
            }
        }
    }
}

/// The addresses of a server, if its name can be resolved within a moment.
pub(crate) async fn addresses(host: &str, port: u16) -> Vec<SocketAddr> {
    const AT_MOST: Duration = Duration::from_secs(2);
    let found = tokio::time::timeout(AT_MOST, tokio::net::lookup_host((host, port))).await;
    found.into_iter().flatten().flatten().collect()
}

/// Whether an error casts doubt on other connections too: this one is lost, or the server shuts down or refuses clients
/// (PostgreSQL's classes 08 and 57P), or it is read-only and its name may lead to a new primary by now.
fn concerns_others(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Database(answer) => {
            is_read_only(answer.as_ref())
                || answer.code().is_some_and(|code| code.starts_with("08") || code.starts_with("57P"))
        }
        _ => true,
    }
}

/// The network path to a database, shared by the connections that use it. A failure of one connection has probably
/// broken the idle ones as well, so none of those is used again. Otherwise each would cost a statement that waits in
/// vain.
#[derive(Clone)]
pub(crate) struct Way {
    broken_at: Arc<Mutex<Option<Instant>>>,
    idle_max: Duration,
}

impl Way {
    /// Makes a path on which a balancer or firewall may silently drop connections that are idle for longer than
    /// `idle_max`.
    pub(crate) fn new(idle_max: Duration) -> Self {
        Way { broken_at: Arc::default(), idle_max }
    }

    fn broke(&self, now: Instant) {
        *lock(&self.broken_at) = Some(now);
    }

    /// Whether a connection that last answered at `answered_at` is worth a try.
    fn trusts(&self, answered_at: Instant, now: Instant) -> bool {
        lock(&self.broken_at).is_none_or(|broken_at| answered_at > broken_at)
            && now.saturating_duration_since(answered_at) <= self.idle_max
    }
}

/// The idle connections, each with the time of its last answer; the latest is on top.
struct Idle<C> {
    connections: Mutex<Vec<(C, Instant)>>,
    way: Way,
}

impl<C> Idle<C> {
    fn new(way: Way) -> Self {
        Idle { connections: Mutex::default(), way }
    }

    fn keep(&self, connection: C, now: Instant) {
        self.lock().push((connection, now));
    }

    /// Takes the top connection. If it cannot be trusted, all are closed, since the others are older.
    fn take(&self, now: Instant) -> Option<C> {
        let mut connections = self.lock();
        let top = connections.pop().filter(|(_, answered_at)| self.way.trusts(*answered_at, now));
        if top.is_none() {
            connections.clear();
        }
        top.map(|(connection, _)| connection)
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(C, Instant)>> {
        lock(&self.connections)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_connection_that_answered_last_is_used_first() {
        let (idle, start) = (Idle::new(Way::new(60 * SECOND)), Instant::now());
        idle.keep("older", start);
        idle.keep("newer", start + SECOND);

        assert_eq!(idle.take(start + 2 * SECOND), Some("newer"));
        assert_eq!(idle.take(start + 2 * SECOND), Some("older"));
        assert_eq!(idle.take(start + 2 * SECOND), None);
    }

    #[test]
    fn a_connection_that_lay_idle_for_too_long_is_not_used_again() {
        let (idle, start) = (Idle::new(Way::new(60 * SECOND)), Instant::now());
        idle.keep("spare", start);
        idle.keep("busy", start + 50 * SECOND);

        assert_eq!(idle.take(start + 61 * SECOND), Some("busy"));
        assert_eq!(idle.take(start + 61 * SECOND), None);
    }

    #[test]
    fn a_broken_connection_ends_the_idle_ones_of_all_groups_but_none_that_answers_afterwards() {
        let (way, start) = (Way::new(60 * SECOND), Instant::now());
        let (claims, settles) = (Idle::<&str>::new(way.clone()), Idle::<&str>::new(way));
        settles.keep("from before", start);

        claims.way.broke(start + SECOND);
        assert_eq!(settles.take(start + 2 * SECOND), None);
        settles.keep("answered since", start + 2 * SECOND);
        assert_eq!(settles.take(start + 3 * SECOND), Some("answered since"));
    }
}
