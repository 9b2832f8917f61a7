//! A *session* is one open connection to a broker. It applies the time limit to each send, and
//! keeps the counts and times that decide when the connection is replaced.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::clients::connect;
use super::connection::{Connection, LATE_WRITE_MAX, Pending};
use super::error::BrokerError;
use super::login::Fingerprint;
use super::message::Outgoing;
use super::route::Route;

/// A connection is replaced after this many denied or unconfirmed sends. Clients keep a little
/// memory for each request without a response, and for each unknown destination.
const FAILURES_MAX: u32 = 10_000;

pub(crate) struct Session {
    pub(crate) connection: Arc<dyn Connection>,
    /// Identifies the credentials that the connection was opened with, so that a change is noticed.
    pub(crate) credentials: Fingerprint,
    pub(crate) opened: Instant,
    /// Cancelled when a send timed out and nothing else was confirmed meanwhile. The connection
    /// then counts as dead.
    pub(crate) abandoned: CancellationToken,
    confirmed: AtomicU64,
    failures: AtomicU32,
    /// When the last unconfirmed send ended. Its write may still reach the broker.
    unconfirmed_at: Mutex<Option<Instant>>,
}

pub(crate) struct SendFailure {
    pub(crate) error: BrokerError,
    /// The connection was closed or silent, so the send may succeed on the next one.
    pub(crate) connection_was_dead: bool,
}

/// Records an unconfirmed send when it is dropped, which also covers a call that is stopped. A send
/// is *unconfirmed* if nobody knows whether it arrived (`BrokerError::Unknown`). A send whose
/// result is certain disarms the guard with `mem::forget`.
struct UnconfirmedGuard<'a>(&'a Session);

impl Drop for UnconfirmedGuard<'_> {
    fn drop(&mut self) {
        *self.0.unconfirmed_at.lock() = Some(Instant::now());
    }
}

impl Session {
    pub(crate) async fn open(route: Route) -> Result<Arc<Session>, BrokerError> {
        // Read this before connecting, so that a change during the login leads to a renewal.
        let credentials = route.options.fingerprint();
        Ok(Session::new(connect(&route).await?, credentials))
    }

    pub(crate) fn new(connection: Arc<dyn Connection>, credentials: Fingerprint) -> Arc<Session> {
        Arc::new(Session {
            connection,
            credentials,
            opened: Instant::now(),
            abandoned: CancellationToken::new(),
            confirmed: AtomicU64::new(0),
            failures: AtomicU32::new(0),
            unconfirmed_at: Mutex::default(),
        })
    }

    pub(crate) async fn send(
        &self,
        message: &Outgoing,
        limit: Duration,
    ) -> Result<(), SendFailure> {
        let started = Instant::now();
        let confirmed_before = self.confirmed.load(Ordering::Relaxed);
        let guard = UnconfirmedGuard(self);
        let sent = match timeout(limit, self.connection.send(message)).await {
            Ok(sent) => sent,
            Err(_) => {
                let is_silent = self.confirmed.load(Ordering::Relaxed) == confirmed_before;
                Err(self.handle_timeout(limit, is_silent))
            }
        };
        let is_unconfirmed = sent.as_ref().is_err_and(BrokerError::is_unconfirmed);
        if !is_unconfirmed {
            std::mem::forget(guard);
        }
        self.record_result(sent, started)
    }

    /// Sends many messages within one time limit.
    pub(crate) async fn send_all(
        &self,
        messages: &[&Outgoing],
        limit: Duration,
    ) -> Vec<Result<(), SendFailure>> {
        let started = Instant::now();
        let confirmed_before = self.confirmed.load(Ordering::Relaxed);
        let guard = UnconfirmedGuard(self);
        let mut batch: Vec<_> =
            messages.iter().map(|message| Pending { message, result: None }).collect();
        timeout(limit, self.connection.send_all(&mut batch)).await.ok();
        let is_silent = self.confirmed.load(Ordering::Relaxed) == confirmed_before
            && !batch.iter().any(|pending| pending.result == Some(Ok(())));
        let timeout_error = || Err(self.handle_timeout(limit, is_silent));
        let sent: Vec<_> =
            batch.into_iter().map(|pending| pending.result.unwrap_or_else(timeout_error)).collect();
        let any_is_unconfirmed =
            sent.iter().any(|result| result.as_ref().is_err_and(BrokerError::is_unconfirmed));
        if !any_is_unconfirmed {
            std::mem::forget(guard);
        }
        sent.into_iter().map(|result| self.record_result(result, started)).collect()
    }

    fn record_result(
        &self,
        sent: Result<(), BrokerError>,
        started: Instant,
    ) -> Result<(), SendFailure> {
        let Err(error) = sent else {
            self.confirmed.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        };
        if error.is_denied() || error.is_unconfirmed() {
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        let connection_was_dead =
            error.is_transient() && (self.is_lost() || self.connection.fell_silent_after(started));
        Err(SendFailure { error, connection_was_dead })
    }

    /// Returns the error for a send that timed out. `is_silent` means that no other send was
    /// confirmed meanwhile. The session is then abandoned, unless the client reconnects by itself,
    /// or the broker has reported an obstacle, such as a memory alarm of RabbitMQ.
    fn handle_timeout(&self, limit: Duration, is_silent: bool) -> BrokerError {
        let why = format!("no confirmation in {}", humantime::format_duration(limit));
        if let Some(obstacle) = self.connection.obstacle() {
            return BrokerError::Unknown(format!("{why}: {obstacle}"));
        }
        if is_silent && !self.connection.can_resume() {
            self.abandoned.cancel();
        }
        BrokerError::Unknown(why)
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.abandoned.is_cancelled() || self.connection.is_lost()
    }

    /// Counts the confirmed, denied and unconfirmed sends. A change shows that the connection is in
    /// use.
    pub(crate) fn send_count(&self) -> u64 {
        self.confirmed.load(Ordering::Relaxed) + u64::from(self.failures.load(Ordering::Relaxed))
    }

    pub(crate) fn should_be_replaced(&self) -> bool {
        self.connection.needs_renewal() || self.failures.load(Ordering::Relaxed) >= FAILURES_MAX
    }

    /// Whether this connection must be kept because an unconfirmed write may still arrive. Some
    /// brokers *fence* such a late write: they reject it if newer ones have arrived, but only if
    /// all came from the same client. So replacing the connection now could reorder a key's
    /// messages.
    pub(crate) fn must_fence_late_write(&self) -> bool {
        self.connection.fences_late_writes()
            && self.unconfirmed_at.lock().is_some_and(|at| at.elapsed() < LATE_WRITE_MAX)
    }
}
