//! Wakes an idle relay with LISTEN and NOTIFY when a message is published.
//!
//! A NOTIFY makes the producer's commit wait for a server-wide lock, so producers send one only
//! while some relay is idle. A relay *registers* as idle by writing a row with an expiry time into
//! the `_sleepers` table. It deletes the row when it becomes busy.
//!
//! The delivery loop reports its waits and claims to [`Listener`], which decides whether the relay
//! is idle. [`ListenTask`] owns the connection. It receives the notifications, writes the
//! registration, and reconnects after an error.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use outboxd_core::quoted;
use parking_lot::{Mutex, MutexGuard};
use sqlx::AssertSqlSafe;
use sqlx::postgres::PgListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};
use uuid::Uuid;

use super::Statements;
use super::driver::{PgConnector, listen_connector};
use super::subscription::Subscription;
use crate::error::with_timeout;
use crate::row::milliseconds;
use crate::statement::Names;
use crate::wake::Signal;
use crate::connection_health::ROTATION_RETRY_DELAY;
use crate::{Listening, StoreError, StoreOptions};

/// How often the listener writes to its connection. A half-open connection reports no error until
/// it is written to. The same write renews the registration.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// The timeout of that write.
pub(super) const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a registration is valid, and therefore how long producers keep notifying a dead relay.
const REGISTRATION_VALID_FOR: Duration = Duration::from_secs(15);

/// The delays between extra polls after the relay registers as idle.
///
/// A producer that read the registrations just before this one was written, and commits just after,
/// sends no notification. The delays double, so such a message waits no longer than its transaction
/// took, or 4 ms. The regular poll finds later commits.
pub(super) const RECHECK_DELAYS_MS: [u64; 8] = [4, 8, 16, 32, 64, 128, 256, 512];

/// A shorter wait doesn't count as idle, since the relay polls again soon anyway.
const IDLE_WAIT_MIN: Duration = Duration::from_millis(25);

/// The longest wait between claims that still counts as continuous work.
const BUSY_WAIT_MAX: Duration = Duration::from_millis(5);

/// After claiming continuously for this long, a relay unregisters so that producers stop notifying
/// it. A less busy relay stays registered, because two writes per message would cost more than the
/// notifications, and a publish between those writes would notify nobody.
const BUSY_AFTER: Duration = Duration::from_millis(50);

/// A relay that gets this many notifications in a second without claiming anything is being woken
/// for other relays' messages. Each notification slows a producer's commit, so the relay *mutes*
/// itself: it unregisters, and polls for a while instead.
const USELESS_NOTIFICATIONS_MAX: u32 = 20;
/// How often and how many times a muted relay polls before it registers again.
const MUTED_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MUTED_POLLS: u32 = 50;

pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(100);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The handle of a listening task, which ends when this is dropped. While the task has no
/// connection, the regular poll finds due messages.
pub(crate) struct Listener {
    /// Tells the task whether the relay is idle.
    idle: watch::Sender<bool>,
    tracker: Mutex<BusyTracker>,
    /// The number of notifications since the last claim.
    notifications: Arc<AtomicU32>,
    state: watch::Receiver<Listening>,
    task: JoinHandle<()>,
}

impl Listener {
    pub(crate) fn start(options: &StoreOptions, signal: Arc<Signal>) -> Result<Self, StoreError> {
        let (state_sender, state) = watch::channel(Listening::Lost);
        let source = SubscriptionSource {
            connector: listen_connector(options)?,
            channel: options.table.channel(),
            client_timeout: options.client_timeout(),
            age_max: options.connection_age_max,
        };
        let sql = Statements::new(&Names::postgres(&options.table));
        let (relay, notifications) = (Uuid::new_v4(), Arc::<AtomicU32>::default());
        let new_task = |idle| {
            ListenTask { source, sql, relay, signal, idle, state_sender, notifications: notifications.clone(), muted_polls: 0 }.listen()
        };
        let mut listener = Self::with_task(state, new_task);
        listener.notifications = notifications;
        Ok(listener)
    }

    /// Spawns `task`, and passes it a channel that says whether the relay is idle.
    pub(super) fn with_task<F>(
        state: watch::Receiver<Listening>,
        task: impl FnOnce(watch::Receiver<bool>) -> F,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (idle, idle_receiver) = watch::channel(false);
        Listener {
            idle,
            tracker: Mutex::default(),
            notifications: Arc::default(),
            state,
            task: tokio::spawn(task(idle_receiver)),
        }
    }

    pub(crate) fn state(&self) -> Listening {
        *self.state.borrow()
    }

    /// Records that the relay found no work, and is about to wait for `at_most`.
    pub(crate) fn on_wait(&self, at_most: Duration) {
        if at_most >= IDLE_WAIT_MIN {
            self.tracker().record_wait(Instant::now());
            if self.set_idle(true) {
                // The relay must now be busy for `BUSY_AFTER` again before it unregisters. That
                // limits how often the registration is written, even if its waits are short.
                self.tracker().busy_since = None;
            }
        }
    }

    /// Records that the relay has claimed messages, and will poll again before it waits.
    pub(crate) fn on_claim(&self) {
        self.notifications.store(0, Relaxed);
        if self.tracker().record_claim(Instant::now()) >= BUSY_AFTER {
            self.set_idle(false);
        }
    }

    fn tracker(&self) -> MutexGuard<'_, BusyTracker> {
        self.tracker.lock()
    }

    /// Tells the task whether the relay is idle. Returns whether that has changed.
    fn set_idle(&self, is_idle: bool) -> bool {
        self.idle.send_if_modified(|current| std::mem::replace(current, is_idle) != is_idle)
    }
}

/// Tracks how long a relay has been claiming without waiting for work. The time between claims
/// can't show that, since a saturated relay claims rarely although it is busy.
#[derive(Default)]
struct BusyTracker {
    busy_since: Option<Instant>,
    /// The beginning of the first wait since the last claim.
    waiting_since: Option<Instant>,
}

impl BusyTracker {
    fn record_wait(&mut self, now: Instant) {
        self.waiting_since.get_or_insert(now);
    }

    /// Counts a claim, and returns how long the relay has been claiming continuously.
    fn record_claim(&mut self, now: Instant) -> Duration {
        if self.waiting_since.take().is_some_and(|since| now.saturating_duration_since(since) > BUSY_WAIT_MAX) {
            self.busy_since = None;
        }
        now.saturating_duration_since(*self.busy_since.get_or_insert(now))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Opens the listener's connections.
#[derive(Clone)]
struct SubscriptionSource {
    connector: PgConnector,
    channel: String,
    client_timeout: Duration,
    age_max: Duration,
}

impl SubscriptionSource {
    async fn open(&self) -> Result<Subscription, StoreError> {
        with_timeout(self.client_timeout, Subscription::open(&self.connector, "outboxd listener", &self.channel)).await
    }

    /// Waits until the current connection reaches its maximum age, and opens its replacement. The
    /// old connection keeps listening until the new one is open.
    async fn replacement(self) -> Subscription {
        sleep(self.age_max).await;
        loop {
            match self.open().await {
                Ok(subscription) => return subscription,
                Err(_) => sleep(ROTATION_RETRY_DELAY).await,
            }
        }
    }
}

/// The state of the listener's task.
struct ListenTask {
    source: SubscriptionSource,
    sql: Statements,
    relay: Uuid,
    signal: Arc<Signal>,
    idle: watch::Receiver<bool>,
    state_sender: watch::Sender<Listening>,
    notifications: Arc<AtomicU32>,
    /// The number of polls until a muted relay registers again. It is 0 unless the relay is muted.
    muted_polls: u32,
}

impl ListenTask {
    /// Listens until the task is aborted, and reconnects with backoff after an error.
    async fn listen(mut self) {
        let mut backoff = BACKOFF_MIN;
        let mut has_warned = false;
        loop {
            let error = match self.open().await {
                Ok(mut subscription) => {
                    if has_warned {
                        info!("listening again on channel {}", quoted(&self.source.channel));
                        has_warned = false;
                    }
                    backoff = BACKOFF_MIN;
                    self.state_sender.send_replace(Listening::Yes);
                    let error = loop {
                        // Messages may have been published before this connection listened.
                        self.signal.raise();
                        match self.receive(&mut subscription.listener).await {
                            Ok(replacement) => subscription = replacement,
                            Err(error) => break error,
                        }
                    };
                    self.state_sender.send_replace(Listening::Lost);
                    error
                }
                Err(error) => error,
            };
            // Log once for each outage, not once for each try.
            if !has_warned {
                has_warned = true;
                warn!("not listening on channel {}: {error}; falling back to polling", quoted(&self.source.channel));
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    async fn open(&self) -> Result<Subscription, StoreError> {
        let mut subscription = self.source.open().await?;
        // A connection that can't write the registration is useless. Failing here makes the caller
        // back off.
        self.write_registration(&mut subscription.listener).await?;
        Ok(subscription)
    }

    /// Raises the signal for each notification, and keeps the registration up to date. Returns the
    /// replacement connection when it is ready, or an error when this connection is lost.
    async fn receive(&mut self, listener: &mut PgListener) -> Result<Subscription, StoreError> {
        let mut replacement = AbortOnDropHandle::new(tokio::spawn(self.source.clone().replacement()));
        // Write the registration again on the new connection.
        self.idle.mark_changed();
        let mut recheck_delays = [].iter();
        let mut recheck_at = None;
        let now = Instant::now();
        let mut written_at = now;
        let mut muted_poll_at = now;
        let mut counting_since = now;
        loop {
            // The heartbeat counts from the last write, not from the last notification. Otherwise a
            // relay that gets many notifications would never renew its registration, and producers
            // would stop notifying it.
            let timer_at = recheck_at.unwrap_or(written_at + HEARTBEAT_INTERVAL);
            tokio::select! {
                // This is safe to cancel, since it never consumes part of a notification.
                received = listener.try_recv() => match received {
                    Ok(Some(_)) => {
                        self.signal.raise();
                        if counting_since.elapsed() > Duration::from_secs(1) {
                            counting_since = Instant::now();
                            self.notifications.store(0, Relaxed);
                        }
                        if self.muted_polls == 0 && self.notifications.fetch_add(1, Relaxed) >= USELESS_NOTIFICATIONS_MAX {
                            (self.muted_polls, muted_poll_at) = (MUTED_POLLS, Instant::now() + MUTED_POLL_INTERVAL);
                            self.idle.mark_changed();
                        }
                    }
                    Ok(None) => return Err(StoreError::Unavailable("the connection was closed".into())),
                    Err(error) => return Err(error.into()),
                },
                opened = &mut replacement => return opened.map_err(StoreError::aborted),
                changed = self.idle.changed() => {
                    if changed.is_err() {
                        return Err(StoreError::Unavailable("the store is gone".into()));
                    }
                    self.write_registration(listener).await?;
                    written_at = Instant::now();
                    recheck_delays = if *self.idle.borrow() { RECHECK_DELAYS_MS.iter() } else { [].iter() };
                    recheck_at = recheck_delays.next().map(|after| written_at + Duration::from_millis(*after));
                }
                () = sleep_until(muted_poll_at), if self.muted_polls > 0 => {
                    self.signal.nudge();
                    (self.muted_polls, muted_poll_at) = (self.muted_polls - 1, Instant::now() + MUTED_POLL_INTERVAL);
                    if self.muted_polls == 0 {
                        self.notifications.store(0, Relaxed);
                        self.idle.mark_changed();
                    }
                }
                () = sleep_until(timer_at) => match recheck_at {
                    Some(last_recheck_at) => {
                        self.signal.nudge();
                        recheck_at = recheck_delays.next().map(|after| last_recheck_at + Duration::from_millis(*after));
                    }
                    None => {
                        self.write_registration(listener).await?;
                        written_at = Instant::now();
                    }
                },
            }
        }
    }

    /// Registers or unregisters the relay, which also tests whether the connection is alive.
    async fn write_registration(&self, listener: &mut PgListener) -> Result<(), StoreError> {
        let query = if *self.idle.borrow() && self.muted_polls == 0 {
            sqlx::query(AssertSqlSafe(self.sql.register_idle_relay.clone()))
                .bind(self.relay)
                .bind(milliseconds(REGISTRATION_VALID_FOR))
        } else {
            sqlx::query(AssertSqlSafe(self.sql.unregister_idle_relay.clone())).bind(self.relay)
        };
        // A listener's URL may lead to a pooler by mistake, so the query is not prepared by name.
        let writing = query.persistent(false).execute(listener);
        with_timeout(HEARTBEAT_TIMEOUT, async { Ok(writing.await.map(drop)?) }).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_relay_that_never_waits_is_busy_however_rarely_it_claims() {
        let (mut tracker, start) = (BusyTracker::default(), Instant::now());

        assert_eq!(tracker.record_claim(start), Duration::ZERO);
        assert_eq!(tracker.record_claim(start + 20 * MS), 20 * MS);
        assert_eq!(tracker.record_claim(start + 520 * MS), 520 * MS);
    }

    #[test]
    fn only_a_long_wait_ends_the_busy_period() {
        let (mut tracker, start) = (BusyTracker::default(), Instant::now());
        tracker.record_claim(start);

        tracker.record_wait(start + 10 * MS);
        assert_eq!(tracker.record_claim(start + 15 * MS), 15 * MS);
        tracker.record_wait(start + 20 * MS);
        assert_eq!(tracker.record_claim(start + 26 * MS), Duration::ZERO);
    }

    #[test]
    fn waits_without_a_claim_between_them_count_as_one() {
        let (mut tracker, start) = (BusyTracker::default(), Instant::now());
        tracker.record_claim(start);

        tracker.record_wait(start + 10 * MS);
        tracker.record_wait(start + 14 * MS);
        assert_eq!(tracker.record_claim(start + 16 * MS), Duration::ZERO);
    }
}
