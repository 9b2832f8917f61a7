//! Wakes an idle relay with LISTEN and NOTIFY when a message is published.
//!
//! A NOTIFY makes the producer's commit wait for a server-wide lock, so producers send one only
//! while some relay is idle. A relay *registers* as idle by writing a row with an expiry time into
//! the `_sleepers` table. It deletes the row when it becomes busy.
//!
//! The delivery loop reports its waits and claims to [`Listener`], which decides whether the relay
//! is idle. [`ListenTask`] owns the connection. It receives the notifications, writes the
//! registration, and reconnects after an error.
//!
//! The relay becomes idle when it is about to wait for `WAIT_TO_REGISTER_MIN` or longer. It becomes
//! busy when it has been claiming for `BUSY_PERIOD_TO_UNREGISTER`. A wait that a new message ends
//! within `GAP_IN_BUSY_PERIOD_MAX` doesn't interrupt that period.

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
use crate::connection_health::ROTATION_RETRY_DELAY;
use crate::error::with_timeout;
use crate::row::milliseconds;
use crate::statement::Names;
use crate::wake::Signal;
use crate::{Listening, StoreError, StoreOptions};

/// How often the listener writes to its connection. A half-open connection reports no error until
/// it is written to. The same write renews the registration.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// The timeout of that write.
pub(super) const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a registration is valid, and therefore how long producers keep notifying a dead relay.
const REGISTRATION_VALID_FOR: Duration = Duration::from_secs(15);

/// When to poll after the relay has registered as idle. Milliseconds.
///
/// A producer that read the registrations just before this one was written sends no notification,
/// although it commits later. These *rechecks* find its message. They are frequent at first, since
/// most transactions are short. The regular poll finds what is committed after the last one.
pub(super) const RECHECKS_AFTER_REGISTERING_MS: [u64; 7] = [12, 28, 60, 124, 252, 508, 1020];

/// When to poll after a notification. Milliseconds.
///
/// Of the commits that overlap, only the first notifies (`repeatable.sql`). The others end about
/// one disk flush later. The next notification replaces these rechecks, so a stream pays for few.
pub(super) const RECHECKS_AFTER_NOTIFICATION_MS: [u64; 3] = [60, 150, 400];

/// A relay doesn't register as idle for a shorter wait, since it polls again soon anyway.
const WAIT_TO_REGISTER_MIN: Duration = Duration::from_millis(25);

/// The longest wait between claims that still counts as continuous work.
const GAP_IN_BUSY_PERIOD_MAX: Duration = Duration::from_millis(5);

/// After claiming continuously for this long, a relay unregisters so that producers stop notifying
/// it. A less busy relay stays registered, because two writes per message would cost more than the
/// notifications, and a publish between those writes would notify nobody.
const BUSY_PERIOD_TO_UNREGISTER: Duration = Duration::from_millis(50);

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
    /// Counts notifications for the task, which mutes the relay if there are too many. Each claim
    /// resets it.
    useless_notifications: Arc<AtomicU32>,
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
        let useless_notifications = Arc::<AtomicU32>::default();
        let new_task = |idle| {
            let task = ListenTask {
                source,
                sql,
                relay: Uuid::new_v4(),
                signal,
                idle,
                state_sender,
                useless_notifications: useless_notifications.clone(),
                counting_since: Instant::now(),
                muted_polls_left: 0,
                muted_poll_at: Instant::now(),
            };
            task.listen()
        };
        let mut listener = Self::with_task(state, new_task);
        // The listener resets this counter and the task increments it, so they must share it.
        listener.useless_notifications = useless_notifications;
        Ok(listener)
    }

    /// Spawns `task`, and passes it a channel that says whether the relay is idle. The task is a
    /// [`ListenTask`], or the one in `shared_listener.rs` if several outboxes share a connection.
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
            useless_notifications: Arc::default(),
            state,
            task: tokio::spawn(task(idle_receiver)),
        }
    }

    pub(crate) fn state(&self) -> Listening {
        *self.state.borrow()
    }

    /// Records that the relay found no work, and is about to wait for `at_most`.
    pub(crate) fn on_wait(&self, at_most: Duration) {
        if at_most >= WAIT_TO_REGISTER_MIN {
            self.tracker().record_wait(Instant::now());
            let has_become_idle = self.set_idle(true);
            if has_become_idle {
                // End the busy period now, since `record_claim` does so only after a long wait.
                // Otherwise, if this wait were cut short, the next claim would unregister the relay
                // again at once, and the registration would be written far too often.
                self.tracker().busy_since = None;
            }
        }
    }

    /// Records that the relay has claimed messages, and will poll again before it waits.
    pub(crate) fn on_claim(&self) {
        self.useless_notifications.store(0, Relaxed);
        let busy_for = self.tracker().record_claim(Instant::now());
        if busy_for >= BUSY_PERIOD_TO_UNREGISTER {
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
        if self
            .waiting_since
            .take()
            .is_some_and(|since| now.saturating_duration_since(since) > GAP_IN_BUSY_PERIOD_MAX)
        {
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
        with_timeout(
            self.client_timeout,
            Subscription::open(&self.connector, "outboxd listener", &self.channel),
        )
        .await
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
    useless_notifications: Arc<AtomicU32>,
    /// The start of the second in which `useless_notifications` are being counted.
    counting_since: Instant,
    /// The number of polls until a muted relay registers again. It is 0 unless the relay is muted.
    muted_polls_left: u32,
    /// The time of the next of those polls.
    muted_poll_at: Instant,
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
                warn!(
                    "not listening on channel {}: {error}; falling back to polling",
                    quoted(&self.source.channel)
                );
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
        let mut replacement =
            AbortOnDropHandle::new(tokio::spawn(self.source.clone().replacement()));
        self.request_registration_write();
        let now = Instant::now();
        self.counting_since = now;
        self.muted_poll_at = now;
        let mut written_at = now;
        // Both `raise` and `nudge` wake the relay. Its metrics show the source of the first as
        // "notify", and that of the second as "poll".
        loop {
            tokio::select! {
                // This is safe to cancel, since it never consumes part of a notification.
                received = listener.try_recv() => match received {
                    Ok(Some(_)) => {
                        self.signal.recheck_after(&RECHECKS_AFTER_NOTIFICATION_MS);
                        self.signal.raise();
                        self.mute_if_notified_too_often();
                    }
                    Ok(None) => return Err(StoreError::Unavailable("the connection was closed".into())),
                    Err(error) => return Err(error.into()),
                },
                opened = &mut replacement => return opened.map_err(StoreError::aborted),
                // The relay has become idle or busy, or `request_registration_write` was called.
                changed = self.idle.changed() => {
                    if changed.is_err() {
                        return Err(StoreError::Unavailable("the store is gone".into()));
                    }
                    self.write_registration(listener).await?;
                    written_at = Instant::now();
                    if *self.idle.borrow() {
                        self.signal.recheck_after(&RECHECKS_AFTER_REGISTERING_MS);
                        self.signal.nudge();
                    }
                }
                () = sleep_until(self.muted_poll_at), if self.muted_polls_left > 0 => {
                    self.signal.nudge();
                    self.count_muted_poll();
                }
                // The heartbeat counts from the last write, not from the last notification.
                // Otherwise a relay that gets many notifications would never renew its
                // registration, and producers would stop notifying it.
                () = sleep_until(written_at + HEARTBEAT_INTERVAL) => {
                    self.write_registration(listener).await?;
                    written_at = Instant::now();
                }
            }
        }
    }

    /// Counts a notification, and mutes the relay if it has had too many within a second, and no
    /// claim.
    fn mute_if_notified_too_often(&mut self) {
        if self.counting_since.elapsed() > Duration::from_secs(1) {
            self.counting_since = Instant::now();
            self.useless_notifications.store(0, Relaxed);
        }
        if self.muted_polls_left == 0
            && self.useless_notifications.fetch_add(1, Relaxed) >= USELESS_NOTIFICATIONS_MAX
        {
            self.muted_polls_left = MUTED_POLLS;
            self.muted_poll_at = Instant::now() + MUTED_POLL_INTERVAL;
            self.request_registration_write();
        }
    }

    /// Schedules a muted relay's next poll, or unmutes it after the last one.
    fn count_muted_poll(&mut self) {
        self.muted_polls_left -= 1;
        self.muted_poll_at = Instant::now() + MUTED_POLL_INTERVAL;
        if self.muted_polls_left == 0 {
            self.useless_notifications.store(0, Relaxed);
            self.request_registration_write();
        }
    }

    /// Makes [`Self::receive`] write the registration again, as if the relay had become idle or
    /// busy.
    fn request_registration_write(&mut self) {
        self.idle.mark_changed();
    }

    /// Registers or unregisters the relay, which also tests whether the connection is alive.
    async fn write_registration(&self, listener: &mut PgListener) -> Result<(), StoreError> {
        let wants_notifications = *self.idle.borrow() && self.muted_polls_left == 0;
        let query = if wants_notifications {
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
        let mut tracker = BusyTracker::default();
        let start = Instant::now();

        assert_eq!(tracker.record_claim(start), Duration::ZERO);
        assert_eq!(tracker.record_claim(start + 20 * MS), 20 * MS);
        assert_eq!(tracker.record_claim(start + 520 * MS), 520 * MS);
    }

    #[test]
    fn only_a_long_wait_ends_the_busy_period() {
        let mut tracker = BusyTracker::default();
        let start = Instant::now();
        tracker.record_claim(start);

        tracker.record_wait(start + 10 * MS);
        assert_eq!(tracker.record_claim(start + 15 * MS), 15 * MS);
        tracker.record_wait(start + 20 * MS);
        assert_eq!(tracker.record_claim(start + 26 * MS), Duration::ZERO);
    }

    #[test]
    fn waits_without_a_claim_between_them_count_as_one() {
        let mut tracker = BusyTracker::default();
        let start = Instant::now();
        tracker.record_claim(start);

        tracker.record_wait(start + 10 * MS);
        tracker.record_wait(start + 14 * MS);
        assert_eq!(tracker.record_claim(start + 16 * MS), Duration::ZERO);
    }
}
