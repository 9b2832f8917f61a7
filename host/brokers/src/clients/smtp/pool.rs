//! The connections to one SMTP server. Each carries one email at a time.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use outboxd_base::queue_time::QueueTime;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

use super::handshake::{LoginGate, SmtpConnection, open};
use crate::error::BrokerError;
use crate::route::Route;

/// An unused connection is closed after this long. Servers close it themselves after anything from
/// seconds to minutes.
const IDLE_MAX: Duration = Duration::from_secs(20);
const QUIT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Pool {
    /// The unused connections, each with the time of its last use.
    idle: Mutex<Vec<(Instant, SmtpConnection)>>,
    /// A send needs a slot to use or open a connection.
    slots: Semaphore,
    /// How long it took to open the first connection. Some servers delay their greeting.
    pub(super) open_time: Duration,
    /// The number of slots, free or not. It shrinks while the server accepts fewer connections than
    /// are configured.
    size: AtomicUsize,
    size_max: usize,
    /// Set when no connection can be opened. The *supervisor*, which is the task that keeps a
    /// broker connected, then reconnects with a backoff.
    is_lost: AtomicBool,
    /// Makes connections log in one at a time, so that they don't all try a revoked password.
    login_gate: LoginGate,
}

/// A connection in use.
pub(super) struct PooledConnection<'a> {
    pub(super) connection: SmtpConnection,
    pub(super) is_reused: bool,
    pub(super) slot: SemaphorePermit<'a>,
}

impl Pool {
    pub(super) fn new(first: SmtpConnection, open_time: Duration, size: usize) -> Pool {
        Pool {
            idle: Mutex::new(vec![(Instant::now(), first)]),
            slots: Semaphore::new(size),
            open_time,
            size: size.into(),
            size_max: size,
            is_lost: false.into(),
            login_gate: LoginGate::default(),
        }
    }

    /// Waits for a slot, in turn with the other sends. Those that have one have their own timeouts.
    pub(super) async fn slot(&self, waited: &QueueTime) -> SemaphorePermit<'_> {
        waited.count(self.slots.acquire()).await.expect("the semaphore is never closed")
    }

    /// Returns the most recently used connection, or opens a new one. If the server refuses a
    /// further connection, the pool shrinks by this slot and returns `None`. The caller then needs
    /// another slot.
    pub(super) async fn take<'a>(
        &'a self,
        route: &Route,
        waited: &QueueTime,
        slot: SemaphorePermit<'a>,
    ) -> Result<Option<PooledConnection<'a>>, BrokerError> {
        let idle = self.idle.lock().pop();
        if let Some((_, connection)) = idle {
            return Ok(Some(PooledConnection { connection, is_reused: true, slot }));
        }
        if self.is_lost() {
            return Err(BrokerError::Unavailable("the connection was lost".into()));
        }
        // Time out before the send does, so that an unresponsive server is noticed. The supervisor
        // then allows it more time to connect.
        let no_response = |_| BrokerError::Unavailable("the server does not respond".into());
        let limit = self.open_time + route.options.timeout / 3;
        let opened = waited.count(timeout(limit, open(route, &self.login_gate))).await;
        let error = match opened.map_err(no_response).flatten() {
            Ok(connection) => {
                return Ok(Some(PooledConnection { connection, is_reused: false, slot }));
            }
            Err(error) => error,
        };
        // The server may limit its connections per client. If others are open, shrink the pool by
        // this slot, so that the send waits for one of them. Otherwise the pool is lost.
        let own_and_free_slots = self.slots.available_permits() + 1;
        let others_are_sending = own_and_free_slots < self.size.load(Ordering::Relaxed);
        let may_wait = error.is_transient() && (others_are_sending || !self.idle.lock().is_empty());
        let shrink = |size: usize| if may_wait && size > 1 { Some(size - 1) } else { None };
        let has_shrunk = self.size.try_update(Ordering::Relaxed, Ordering::Relaxed, shrink).is_ok();
        if !has_shrunk {
            self.is_lost.store(true, Ordering::Relaxed);
            return Err(error);
        }
        // A forgotten permit does not return to the semaphore.
        slot.forget();
        Ok(None)
    }

    pub(super) fn put_back(&self, pooled: PooledConnection<'_>) {
        self.idle.lock().push((Instant::now(), pooled.connection));
    }

    /// Closes connections that have been idle for too long, and gives a shrunken pool one slot
    /// back.
    pub(super) fn maintain(&self) {
        let old: Vec<_> =
            self.idle.lock().extract_if(.., |(since, _)| since.elapsed() >= IDLE_MAX).collect();
        old.into_iter().for_each(|(_, connection)| close(connection));
        let grow = |size: usize| (size < self.size_max).then_some(size + 1);
        if self.size.try_update(Ordering::Relaxed, Ordering::Relaxed, grow).is_ok() {
            self.slots.add_permits(1);
        }
    }

    pub(super) fn close_idle(&self) {
        let idle = std::mem::take(&mut *self.idle.lock());
        idle.into_iter().for_each(|(_, connection)| close(connection));
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.close_idle();
    }
}

/// Sends QUIT in the background. Servers log a connection that ends without it as an error.
pub(super) fn close(connection: SmtpConnection) {
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(async { timeout(QUIT_TIMEOUT, connection.wire.quit()).await.ok() });
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};

    use super::super::wire::Wire;
    use super::*;

    #[tokio::test]
    async fn an_idle_connection_is_kept_for_a_while_and_then_closed_with_quit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let wire = Wire::new(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let (mut server, _) = listener.accept().await.unwrap();
        let pool = Pool::new(
            SmtpConnection {
                wire,
                supports_utf8: false,
                supports_pipelining: false,
                emails_sent: 0,
                was_deferred: false,
            },
            Duration::ZERO,
            1,
        );

        tokio::time::pause();
        pool.maintain();
        assert_eq!(pool.idle.lock().len(), 1);
        tokio::time::advance(IDLE_MAX).await;
        tokio::time::resume();
        pool.maintain();

        let mut line = [0; 6];
        server.read_exact(&mut line).await.unwrap();
        assert_eq!(&line, b"QUIT\r\n");
    }
}
