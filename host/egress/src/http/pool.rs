//! Keeps connections open between requests.
//!
//! [`Pools`] holds the idle connections of all plugins under one limit, and a background task
//! closes those that have expired. A [`Pool`] is one plugin version's share of them. All open
//! connections have another limit, so that the database and the plugin folder never run out of
//! files.
//!
//! We don't use hyper-util's pool, because it runs a task per connection, so a request would switch
//! between tasks half a dozen times. Here a request stays in the call's task.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, sleep_until};

use super::connection::Connection;
use super::idle::{IdleSet, Owner};
use super::resend::IDLE_MAX_WITHOUT_RESEND;
use crate::call::deadline::CallDeadline;
use crate::guard::destination::Destination;

const IDLE_CONNECTIONS_MAX: usize = 400;
/// A plugin version may open this many connections beyond the limit, so that another plugin's hung
/// requests can't stop it.
const OWN_CONNECTIONS: usize = 2;
/// How often connections that are too old, or that their target has closed, are removed.
const SWEEP_EVERY: Duration = Duration::from_secs(2);

/// The idle connections of all plugins.
pub struct Pools {
    idle: Mutex<Idle>,
    next_owner: AtomicU64,
    /// Each open connection holds a permit.
    open: Arc<Semaphore>,
    /// How many requests wait for a permit.
    waiting: AtomicUsize,
}

struct Idle {
    connections: IdleSet<Connection>,
    /// Whether the task that removes expired connections is running.
    has_sweeper: bool,
}

impl Default for Pools {
    fn default() -> Self {
        Pools::with_limit(Semaphore::MAX_PERMITS)
    }
}

impl Pools {
    /// Allows this many open connections, whether they are idle or in use.
    pub fn with_limit(connections: usize) -> Self {
        let idle = Idle { connections: IdleSet::new(IDLE_CONNECTIONS_MAX), has_sweeper: false };
        Pools {
            idle: Mutex::new(idle),
            next_owner: AtomicU64::new(0),
            open: Arc::new(Semaphore::new(connections)),
            waiting: AtomicUsize::new(0),
        }
    }

    /// Removes the connections that have expired or closed. Returns whether any connection is left.
    fn sweep(&self) -> bool {
        let now = Instant::now();
        let mut idle = self.idle.lock();
        idle.connections
            .retain(|_, since, connection| now < connection.expires(since) && connection.is_idle());
        idle.has_sweeper = !idle.connections.is_empty();
        idle.has_sweeper
    }
}

async fn sweep_until_empty(pools: Weak<Pools>) {
    loop {
        sleep(SWEEP_EVERY).await;
        if !pools.upgrade().is_some_and(|pools| pools.sweep()) {
            return;
        }
    }
}

/// One plugin version's share of the [`Pools`]. Versions share no connections, since a reused
/// connection skips the checks that opened it.
pub(crate) struct Pool {
    pools: Arc<Pools>,
    owner: Owner,
    own_permits: Arc<Semaphore>,
}

impl Pool {
    pub(crate) fn new(pools: Arc<Pools>) -> Arc<Pool> {
        let owner = pools.next_owner.fetch_add(1, Ordering::Relaxed);
        Arc::new(Pool { pools, owner, own_permits: Arc::new(Semaphore::new(OWN_CONNECTIONS)) })
    }

    /// Returns another share, which has none of this one's connections.
    pub(crate) fn sibling(&self) -> Arc<Pool> {
        Pool::new(self.pools.clone())
    }

    /// Returns the permit for a new connection. At the limit, it closes an idle connection, or
    /// waits for a request to end. Returns `None` if none has by `until`.
    pub(crate) async fn permit(&self, until: Instant) -> Option<OwnedSemaphorePermit> {
        let Pools { idle, open, waiting, .. } = &*self.pools;
        waiting.fetch_add(1, Ordering::SeqCst);
        let _waiting = Waiting(waiting);
        while open.available_permits() == 0 {
            let Some(evicted) = idle.lock().connections.evict() else { break };
            drop(evicted);
        }
        tokio::select! {
            biased;
            permit = open.clone().acquire_owned() => permit.ok(),
            permit = self.own_permits.clone().acquire_owned() => permit.ok(),
            () = sleep_until(until) => None,
        }
    }

    /// Takes the connection that was used last and has not expired. Its target may have closed it
    /// since. Unsuitable connections that it finds first are closed.
    pub(crate) fn take(
        &self,
        destination: &Destination,
        is_resendable: bool,
    ) -> Option<Connection> {
        let now = Instant::now();
        loop {
            let (idle_since, connection) =
                self.pools.idle.lock().connections.pop(self.owner, destination)?;
            // The longer a connection is idle, the more likely it is dead. Only a request that can
            // be resent may take that risk.
            let is_safe_to_use = is_resendable || now < idle_since + IDLE_MAX_WITHOUT_RESEND;
            if now < connection.expires(idle_since) && is_safe_to_use {
                return Some(connection);
            }
        }
    }

    /// Closes the idle connections to a destination after one of them was found dead. A failover or
    /// a gateway that lost its state kills all of them.
    pub(crate) fn clear(&self, destination: &Destination) {
        self.pools.idle.lock().connections.remove_destination(self.owner, destination);
    }

    /// Returns a connection to the pool, once its request was written and the head of the response
    /// has arrived. Most bodies arrive with their head. Otherwise a task drives the connection
    /// until the body has ended or is dropped, or until `deadline`.
    pub(crate) fn put_back(
        self: &Arc<Self>,
        destination: Destination,
        mut connection: Connection,
        deadline: CallDeadline,
    ) {
        if connection.is_idle() {
            self.add_idle(destination, connection);
        } else if !connection.is_closed() {
            let pool = self.clone();
            tokio::spawn(async move {
                tokio::select! {
                    () = connection.finish() => {}
                    () = deadline.passed() => return,
                }
                if connection.is_idle() {
                    pool.add_idle(destination, connection);
                }
            });
        }
    }

    fn add_idle(&self, destination: Destination, connection: Connection) {
        let mut idle = self.pools.idle.lock();
        if self.pools.waiting.load(Ordering::SeqCst) > 0 && self.pools.open.available_permits() == 0
        {
            return;
        }
        let evicted = idle.connections.push(self.owner, destination, Instant::now(), connection);
        let had_sweeper = std::mem::replace(&mut idle.has_sweeper, true);
        // Closing takes system calls, which other plugins should not wait for.
        drop(idle);
        drop(evicted);
        if !had_sweeper {
            tokio::spawn(sweep_until_empty(Arc::downgrade(&self.pools)));
        }
    }
}

/// Counts a request in [`Pools::waiting`] until it is dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.pools.idle.lock().connections.retain(|owner, _, _| owner != self.owner);
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::super::socket::Socket;
    use super::*;

    /// Returns a pool with one idle connection, and pauses the clock.
    async fn pool() -> (Arc<Pool>, Destination, TcpListener) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        tokio::time::pause();
        let pool = Pool::new(Arc::default());
        let destination = Destination::of(&"http://a.test".parse().unwrap()).unwrap();
        pool.put_back(
            destination.clone(),
            Connection::handshake(Socket::Plain(tcp)).await.unwrap(),
            CallDeadline::fixed(Instant::now()),
        );
        (pool, destination, listener)
    }

    #[tokio::test]
    async fn at_the_limit_a_new_connection_replaces_an_idle_one_or_waits_for_a_busy_one() {
        let (other, destination, _listener) = pool().await;
        let connection = other.take(&destination, true).unwrap();
        let pool = Pool::new(Arc::new(Pools::with_limit(1)));
        let soon = || Instant::now() + Duration::from_secs(1);
        let connection = connection.holding(pool.permit(soon()).await.unwrap());
        let _own = [pool.permit(soon()).await.unwrap(), pool.permit(soon()).await.unwrap()];
        assert!(pool.permit(soon()).await.is_none());
        assert!(pool.sibling().permit(soon()).await.is_some());

        pool.add_idle(destination.clone(), connection);

        assert!(pool.permit(soon()).await.is_some());
        assert!(pool.take(&destination, true).is_none());
    }

    #[tokio::test]
    async fn a_busy_connection_is_replaced_within_30_seconds() {
        let (pool, destination, _listener) = pool().await;
        let mut seconds = 0;

        while let Some(used) = pool.take(&destination, true).filter(|_| seconds < 60) {
            pool.put_back(destination.clone(), used, CallDeadline::fixed(Instant::now()));
            tokio::time::advance(Duration::from_secs(1)).await;
            seconds += 1;
        }

        assert!((20..30).contains(&seconds), "{seconds}");
    }

    #[tokio::test]
    async fn a_request_that_cannot_be_resent_takes_only_a_connection_that_was_just_used() {
        let (pool, destination, _listener) = pool().await;
        let used = pool.take(&destination, false).unwrap();
        pool.put_back(destination.clone(), used, CallDeadline::fixed(Instant::now()));

        tokio::time::advance(IDLE_MAX_WITHOUT_RESEND).await;

        assert!(pool.take(&destination, false).is_none());
    }
}
