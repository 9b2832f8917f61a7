//! Wakes a relay with LISTEN, and registers it as a sleeper so that producers notify it.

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
use crate::error::within;
use crate::row::milliseconds;
use crate::statement::Names;
use crate::wake::Signal;
use crate::way::RENEW_RETRY;
use crate::{Listening, StoreError, StoreOptions};

/// How often the listener writes to its connection, since a half-open connection reports no error. The same write
/// renews the sleeper's row.
pub(super) const PROBE_AFTER: Duration = Duration::from_secs(5);

/// The timeout of that write.
pub(super) const PROBE_WITHIN: Duration = Duration::from_secs(2);

/// How long a sleeper's row is valid, which bounds the notifications that are sent to a dead relay.
const BELIEVED_FOR: Duration = Duration::from_secs(15);

/// The delays between rechecks after falling asleep. A publish that read the sleepers just before this relay joined
/// them, and commits just after, notifies nobody. The delays double, so such a message waits no longer than its
/// transaction took, or 4 ms. Polling finds later commits.
pub(super) const LOOK_AGAIN_AFTER_MS: [u64; 8] = [4, 8, 16, 32, 64, 128, 256, 512];

/// Waits up to this long are not announced to producers, since the relay checks again soon anyway.
const SHORT: Duration = Duration::from_millis(25);

/// The longest wait between claims that still counts as continuous work.
const REST: Duration = Duration::from_millis(5);

/// After claiming continuously for this long, a relay deletes its sleeper's row so that producers stop notifying it. A
/// less busy relay keeps its row: two writes per message would cost more than the notifications, and a publish between
/// them would notify nobody.
const BUSY_AFTER: Duration = Duration::from_millis(50);

/// A relay that gets this many notifications in a second without claiming anything is woken for other relays' messages. Each makes its
/// producer's commit wait for a lock of the whole server, so the relay polls for a while instead.
const NOTIFIED_IN_VAIN: u32 = 20;
/// How often and how many times it then polls.
const MUTED_POLLS: (Duration, u32) = (Duration::from_millis(20), 50);

pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(100);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// LISTENs in a task and on a connection of its own, and raises the signal. The same connection tells producers whether
/// the relay sleeps. A lost connection is replaced; meanwhile the poll finds due messages.
pub(crate) struct Listener {
    asleep: watch::Sender<bool>,
    pace: Mutex<Pace>,
    /// The notifications since the last claim.
    notified: Arc<AtomicU32>,
    listens: watch::Receiver<Listening>,
    task: JoinHandle<()>,
}

impl Listener {
    pub(crate) fn start(options: &StoreOptions, signal: Arc<Signal>) -> Result<Self, StoreError> {
        let (up, listens) = watch::channel(Listening::Lost);
        let source = Source {
            connector: listen_connector(options)?,
            channel: options.table.channel(),
            give_up_after: options.give_up_after(),
            age_max: options.connection_age_max,
        };
        let sql = Statements::new(&Names::postgres(&options.table));
        let (relay, notified) = (Uuid::new_v4(), Arc::<AtomicU32>::default());
        let work = |asleep| {
            Work { source, sql, relay, signal, asleep, up, notified: notified.clone(), muted_polls: 0 }.listen()
        };
        let mut listener = Self::with_task(listens, work);
        listener.notified = notified;
        Ok(listener)
    }

    /// Spawns `task`, which is told whether the relay sleeps.
    pub(super) fn with_task<F>(
        listens: watch::Receiver<Listening>,
        task: impl FnOnce(watch::Receiver<bool>) -> F,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (asleep, sleeping) = watch::channel(false);
        Listener {
            asleep,
            pace: Mutex::default(),
            notified: Arc::default(),
            listens,
            task: tokio::spawn(task(sleeping)),
        }
    }

    pub(crate) fn state(&self) -> Listening {
        *self.listens.borrow()
    }

    /// Notes that the relay found nothing and is about to wait.
    pub(crate) fn asleep(&self, at_most: Duration) {
        if at_most >= SHORT {
            self.pace().waits(Instant::now());
            if self.say(true) {
                // The reset limits how often the relay says that it sleeps, even if its waits are short.
                self.pace().busy_since = None;
            }
        }
    }

    /// Notes that the relay claimed something, and looks again before it waits.
    pub(crate) fn claimed(&self) {
        self.notified.store(0, Relaxed);
        if self.pace().claims(Instant::now()) >= BUSY_AFTER {
            self.say(false);
        }
    }

    fn pace(&self) -> MutexGuard<'_, Pace> {
        self.pace.lock()
    }

    /// Returns whether the state changed.
    fn say(&self, asleep: bool) -> bool {
        self.asleep.send_if_modified(|said| std::mem::replace(said, asleep) != asleep)
    }
}

/// Tracks how long a relay has claimed without waiting for work. A saturated relay claims rarely but is not asleep, so
/// the time between claims is not what counts.
#[derive(Default)]
struct Pace {
    busy_since: Option<Instant>,
    /// The beginning of the first wait since the last claim.
    waits_since: Option<Instant>,
}

impl Pace {
    fn waits(&mut self, now: Instant) {
        self.waits_since.get_or_insert(now);
    }

    /// Counts a claim, and returns how long the relay has been claiming continuously.
    fn claims(&mut self, now: Instant) -> Duration {
        if self.waits_since.take().is_some_and(|since| now.saturating_duration_since(since) > REST) {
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
struct Source {
    connector: PgConnector,
    channel: String,
    give_up_after: Duration,
    age_max: Duration,
}

impl Source {
    async fn open(&self) -> Result<Subscription, StoreError> {
        within(self.give_up_after, Subscription::open(&self.connector, "outboxd listener", &self.channel)).await
    }

    /// Opens the successor of a connection that reaches its maximum age. The old one listens until then.
    async fn successor(self) -> Subscription {
        sleep(self.age_max).await;
        loop {
            match self.open().await {
                Ok(subscription) => return subscription,
                Err(_) => sleep(RENEW_RETRY).await,
            }
        }
    }
}

/// The state of the listener's task.
struct Work {
    source: Source,
    sql: Statements,
    relay: Uuid,
    signal: Arc<Signal>,
    asleep: watch::Receiver<bool>,
    up: watch::Sender<Listening>,
    notified: Arc<AtomicU32>,
    /// The polls that are left before producers are asked to notify again.
    muted_polls: u32,
}

impl Work {
    async fn listen(mut self) {
        let mut backoff = BACKOFF_MIN;
        let mut has_warned = false;
        loop {
            let lost = match self.open().await {
                Ok(mut subscription) => {
                    if has_warned {
                        info!("listening again on channel {}", quoted(&self.source.channel));
                        has_warned = false;
                    }
                    backoff = BACKOFF_MIN;
                    self.up.send_replace(Listening::Yes);
                    let lost = loop {
                        // Messages may have been published before this connection listened.
                        self.signal.raise();
                        match self.receive(&mut subscription.listener).await {
                            Ok(successor) => subscription = successor,
                            Err(lost) => break lost,
                        }
                    };
                    self.up.send_replace(Listening::Lost);
                    lost
                }
                Err(error) => error,
            };
            // The log gets one line for a loss, not one for each try.
            if !has_warned {
                has_warned = true;
                warn!("not listening on channel {}: {lost}; falling back to polling", quoted(&self.source.channel));
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    async fn open(&self) -> Result<Subscription, StoreError> {
        let mut subscription = self.source.open().await?;
        // A connection that rejects this is useless; the error delays the next try.
        self.say(&mut subscription.listener).await?;
        Ok(subscription)
    }

    /// Raises the signal for each notification and keeps the sleeper's row current, until the connection is lost or has
    /// a successor.
    async fn receive(&mut self, listener: &mut PgListener) -> Result<Subscription, StoreError> {
        let mut successor = AbortOnDropHandle::new(tokio::spawn(self.source.clone().successor()));
        // A new connection must say the state again.
        self.asleep.mark_changed();
        let mut looks = [].iter();
        let mut look = None;
        let [mut said_at, mut poll_at, mut counted_from] = [Instant::now(); 3];
        loop {
            // The time counts from the last write, not from the last notification: otherwise a sleeper with many
            // notifications would never renew its row, and producers would stop believing it.
            let next = look.unwrap_or(said_at + PROBE_AFTER);
            tokio::select! {
                // This is safe to cancel, since it never consumes part of a notification.
                received = listener.try_recv() => match received {
                    Ok(Some(_)) => {
                        self.signal.raise();
                        if counted_from.elapsed() > Duration::from_secs(1) {
                            counted_from = Instant::now();
                            self.notified.store(0, Relaxed);
                        }
                        if self.muted_polls == 0 && self.notified.fetch_add(1, Relaxed) >= NOTIFIED_IN_VAIN {
                            (self.muted_polls, poll_at) = (MUTED_POLLS.1, Instant::now() + MUTED_POLLS.0);
                            self.asleep.mark_changed();
                        }
                    }
                    Ok(None) => return Err(StoreError::Unavailable("the connection was closed".into())),
                    Err(error) => return Err(error.into()),
                },
                opened = &mut successor => return opened.map_err(StoreError::aborted),
                said = self.asleep.changed() => {
                    if said.is_err() {
                        return Err(StoreError::Unavailable("the store is gone".into()));
                    }
                    self.say(listener).await?;
                    said_at = Instant::now();
                    looks = if *self.asleep.borrow() { LOOK_AGAIN_AFTER_MS.iter() } else { [].iter() };
                    look = looks.next().map(|after| said_at + Duration::from_millis(*after));
                }
                () = sleep_until(poll_at), if self.muted_polls > 0 => {
                    self.signal.nudge();
                    (self.muted_polls, poll_at) = (self.muted_polls - 1, Instant::now() + MUTED_POLLS.0);
                    if self.muted_polls == 0 {
                        self.notified.store(0, Relaxed);
                        self.asleep.mark_changed();
                    }
                }
                () = sleep_until(next) => match look {
                    Some(looked) => {
                        self.signal.nudge();
                        look = looks.next().map(|after| looked + Duration::from_millis(*after));
                    }
                    None => {
                        self.say(listener).await?;
                        said_at = Instant::now();
                    }
                },
            }
        }
    }

    /// Writes or deletes the sleeper's row, which also tests whether the connection is alive.
    async fn say(&self, listener: &mut PgListener) -> Result<(), StoreError> {
        let query = if *self.asleep.borrow() && self.muted_polls == 0 {
            sqlx::query(AssertSqlSafe(self.sql.register_idle_relay.clone()))
                .bind(self.relay)
                .bind(milliseconds(BELIEVED_FOR))
        } else {
            sqlx::query(AssertSqlSafe(self.sql.unregister_idle_relay.clone())).bind(self.relay)
        };
        // A listener's URL may lead to a pooler by mistake, so the query is not prepared by name.
        let saying = query.persistent(false).execute(listener);
        within(PROBE_WITHIN, async { Ok(saying.await.map(drop)?) }).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_relay_that_claims_without_a_rest_is_busy_however_seldom_it_claims() {
        let (mut pace, start) = (Pace::default(), Instant::now());

        assert_eq!(pace.claims(start), Duration::ZERO);
        assert_eq!(pace.claims(start + 20 * MS), 20 * MS);
        assert_eq!(pace.claims(start + 520 * MS), 520 * MS);
    }

    #[test]
    fn a_short_wait_is_no_rest_and_a_long_one_is() {
        let (mut pace, start) = (Pace::default(), Instant::now());
        pace.claims(start);

        pace.waits(start + 10 * MS);
        assert_eq!(pace.claims(start + 15 * MS), 15 * MS);
        pace.waits(start + 20 * MS);
        assert_eq!(pace.claims(start + 26 * MS), Duration::ZERO);
    }

    #[test]
    fn waits_that_end_without_a_claim_are_one() {
        let (mut pace, start) = (Pace::default(), Instant::now());
        pace.claims(start);

        pace.waits(start + 10 * MS);
        pace.waits(start + 14 * MS);
        assert_eq!(pace.claims(start + 16 * MS), Duration::ZERO);
    }
}
