//! Keeps connections open between requests.
//!
//! [`Pools`] holds the idle connections of all plugins under one limit, and a background task
//! closes those that have expired. A [`Pool`] is one plugin version's share of them.
//!
//! We don't use hyper-util's pool, because it runs a task per connection, so a request would switch
//! between tasks half a dozen times. Here a request stays in the call's task.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::connection::Connection;
use super::idle::{IdleSet, Owner};
use super::resend::IDLE_MAX_WITHOUT_RESEND;
use crate::call::deadline::CallDeadline;
use crate::guard::destination::Destination;

/// Each connection takes a file descriptor, and a process may have only 1,024 by default.
const IDLE_CONNECTIONS_MAX: usize = 400;
/// How often connections that are too old, or that their target has closed, are removed.
const SWEEP_EVERY: Duration = Duration::from_secs(2);

/// The idle connections of all plugins.
pub struct Pools {
    idle: Mutex<Idle>,
    next_owner: AtomicU64,
}

struct Idle {
    connections: IdleSet<Connection>,
    /// Whether the task that removes expired connections is running.
    has_sweeper: bool,
}

impl Default for Pools {
    fn default() -> Self {
        let idle = Idle { connections: IdleSet::new(IDLE_CONNECTIONS_MAX), has_sweeper: false };
        Pools { idle: Mutex::new(idle), next_owner: AtomicU64::new(0) }
    }
}

impl Pools {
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
}

impl Pool {
    pub(crate) fn new(pools: Arc<Pools>) -> Arc<Pool> {
        let owner = pools.next_owner.fetch_add(1, Ordering::Relaxed);
        Arc::new(Pool { pools, owner })
    }

    /// Returns another share, which has none of this one's connections.
    pub(crate) fn sibling(&self) -> Arc<Pool> {
        Pool::new(self.pools.clone())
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
