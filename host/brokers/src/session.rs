//! One open connection, with the history that decides when it is replaced.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::clients::connect;
use super::connection::{Connection, LATE_WRITE_MAX, Pending};
use super::login::Fingerprint;
use super::message::{Outgoing, SendError};
use super::route::Route;

/// A connection is replaced after this many denied or unconfirmed sends. Clients keep a little memory for each request
/// without a response, and for each unknown destination.
const FAILURES_MAX: u32 = 10_000;

pub(crate) struct Session {
    pub(crate) connection: Arc<dyn Connection>,
    /// The credentials that the connection was opened with.
    pub(crate) credentials: Fingerprint,
    pub(crate) opened: Instant,
    /// Cancelled when a send timed out and nothing else was confirmed meanwhile.
    pub(crate) abandoned: CancellationToken,
    confirmed: AtomicU64,
    failures: AtomicU32,
    /// The end of the last send that may still reach the broker.
    unconfirmed_at: Mutex<Option<Instant>>,
}

pub(crate) struct Failed {
    pub(crate) error: SendError,
    /// The connection was closed or silent, so the send may succeed on the next one.
    pub(crate) by_dead_connection: bool,
}

/// Records an unconfirmed send when it is dropped, which also covers a call that is stopped.
struct InFlight<'a>(&'a Session);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        *self.0.unconfirmed_at.lock() = Some(Instant::now());
    }
}

impl Session {
    pub(crate) async fn open(route: Route) -> Result<Arc<Session>, SendError> {
        // Taken first, so that a change during the login leads to a renewal.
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

    pub(crate) async fn send(&self, message: &Outgoing, limit: Duration) -> Result<(), Failed> {
        let (started, confirmed, in_flight) = (Instant::now(), self.confirmed.load(Ordering::Relaxed), InFlight(self));
        let sent = match timeout(limit, self.connection.send(message)).await {
            Ok(sent) => sent,
            Err(_) => Err(self.timed_out(limit, self.confirmed.load(Ordering::Relaxed) == confirmed)),
        };
        if !matches!(sent, Err(SendError::Unknown(_))) {
            std::mem::forget(in_flight);
        }
        self.count(sent, started)
    }

    /// Sends many messages within one time limit.
    pub(crate) async fn send_all(&self, messages: &[&Outgoing], limit: Duration) -> Vec<Result<(), Failed>> {
        let (started, confirmed, in_flight) = (Instant::now(), self.confirmed.load(Ordering::Relaxed), InFlight(self));
        let mut batch: Vec<_> = messages.iter().map(|message| Pending { message, result: None }).collect();
        timeout(limit, self.connection.send_all(&mut batch)).await.ok();
        let is_silent = self.confirmed.load(Ordering::Relaxed) == confirmed
            && !batch.iter().any(|pending| pending.result == Some(Ok(())));
        let late = || Err(self.timed_out(limit, is_silent));
        let sent: Vec<_> = batch.into_iter().map(|pending| pending.result.unwrap_or_else(late)).collect();
        if !sent.iter().any(|one| matches!(one, Err(SendError::Unknown(_)))) {
            std::mem::forget(in_flight);
        }
        sent.into_iter().map(|one| self.count(one, started)).collect()
    }

    fn count(&self, sent: Result<(), SendError>, started: Instant) -> Result<(), Failed> {
        let Err(error) = sent else {
            self.confirmed.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        };
        if matches!(error, SendError::Denied(_) | SendError::Unknown(_)) {
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        let by_dead_connection = error.is_transient() && (self.is_lost() || self.connection.fell_silent_after(started));
        Err(Failed { error, by_dead_connection })
    }

    fn timed_out(&self, limit: Duration, is_silent: bool) -> SendError {
        let why = format!("no confirmation in {}", humantime::format_duration(limit));
        if let Some(obstacle) = self.connection.obstacle() {
            return SendError::Unknown(format!("{why}: {obstacle}"));
        }
        if is_silent && !self.connection.can_resume() {
            self.abandoned.cancel();
        }
        SendError::Unknown(why)
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.abandoned.is_cancelled() || self.connection.is_lost()
    }

    /// A number that grows while the connection is in use.
    pub(crate) fn sends(&self) -> u64 {
        self.confirmed.load(Ordering::Relaxed) + u64::from(self.failures.load(Ordering::Relaxed))
    }

    pub(crate) fn is_worn_out(&self) -> bool {
        self.connection.needs_renewal() || self.failures.load(Ordering::Relaxed) >= FAILURES_MAX
    }

    /// Whether a write may still be on its way, and only this connection makes the broker reject it.
    pub(crate) fn fences_a_late_write(&self) -> bool {
        self.connection.fences_late_writes()
            && self.unconfirmed_at.lock().is_some_and(|at| at.elapsed() < LATE_WRITE_MAX)
    }
}
