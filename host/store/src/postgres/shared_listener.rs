//! Listens for all outboxes of a database on one connection.
//!
//! Unlike a single outbox's listener, it writes the sleepers' rows on other connections, because a locked outbox would
//! delay the notifications of all. It wakes nobody after a gap, since the batched poll finds what it missed.

use std::collections::{HashMap, HashSet};
use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use sqlx::AssertSqlSafe;
use sqlx::postgres::{PgConnection, PgListener};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info, warn};
use uuid::Uuid;

use super::Statements;
use super::driver::{PgConnector, listen_connector};
use super::group::Group;
use super::session::Session;
use super::subscription::Subscription;
use super::wake::{BACKOFF_MAX, BACKOFF_MIN, LOOK_AGAIN_AFTER_MS, Listener, PROBE_AFTER, PROBE_WITHIN};
use crate::connector::{Driver, server_name};
use crate::error::within;
use crate::row::milliseconds;
use crate::servers::admission::Class;
use crate::servers::pool::DatabasePool;
use crate::wake::Signal;
use crate::{Listening, StoreError, StoreOptions};

/// The time between two renewals of sleepers' rows in a database with many outboxes.
const RENEWAL_SPACING: Duration = Duration::from_millis(100);

/// The longest interval between renewals of one row. Producers notify a dead relay for three times as long.
const RENEW_AFTER_MAX: Duration = Duration::from_secs(100);

/// The listening task, which ends when this is dropped.
pub(super) struct SharedListener {
    channels: Arc<Channels>,
    _task: AbortOnDropHandle<()>,
}

struct Channels {
    signals: Mutex<HashMap<String, Vec<Weak<Signal>>>>,
    added: Notify,
    state: watch::Sender<Listening>,
    /// Writes the sleepers' rows, one at a time.
    sleepers: tokio::sync::Mutex<Group>,
    connector: PgConnector,
    /// The database and its server, for the log.
    place: String,
    give_up_after: Duration,
    age_max: Duration,
}

impl SharedListener {
    /// Connects when the first outbox waits for work, and only if the server's budget has room for another listener.
    pub(super) fn new(
        options: &StoreOptions,
        pool: Arc<DatabasePool<Session>>,
        sleepers: Group,
    ) -> Result<Self, StoreError> {
        let url = options.listen_url.as_ref().unwrap_or(&options.url);
        let server = PgConnection::servers(url)?.swap_remove(0).options;
        let database = server.get_database().unwrap_or(server.get_username());
        let channels = Arc::new(Channels {
            place: format!("database {database:?} on {}", server_name::<PgConnection>(url)?),
            signals: Mutex::default(),
            added: Notify::new(),
            state: watch::Sender::new(Listening::Never),
            sleepers: tokio::sync::Mutex::new(sleepers),
            connector: listen_connector(options)?,
            give_up_after: options.give_up_after(),
            age_max: options.connection_age_max,
        });
        let task = AbortOnDropHandle::new(tokio::spawn(channels.clone().listen(pool)));
        Ok(SharedListener { channels, _task: task })
    }

    pub(super) fn add(&self, options: &StoreOptions, sql: &Statements, signal: Arc<Signal>) -> Listener {
        let sleeper = Sleeper {
            channels: self.channels.clone(),
            channel: options.table.channel(),
            signal,
            relay: Uuid::new_v4(),
            register: sql.register_idle_relay.clone(),
            unregister: sql.unregister_idle_relay.clone(),
        };
        Listener::with_task(self.channels.state.subscribe(), |asleep| sleeper.announce(asleep))
    }
}

impl Channels {
    async fn listen(self: Arc<Self>, pool: Arc<DatabasePool<Session>>) {
        self.added.notified().await;
        let mut backoff = BACKOFF_MIN;
        loop {
            let held = (pool.budget().listeners.acquire().await, pool.vacancy(Class::Listen).await);
            let lost = loop {
                if let Err(lost) = self.listen_until_old(&pool.budget().spare).await {
                    break lost;
                }
            };
            drop(held);
            if self.state.send_replace(Listening::Lost) != Listening::Lost {
                warn!("not listening to {}: {lost}; falling back to polling", self.place);
                backoff = BACKOFF_MIN;
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Listens on one connection until its maximum age. The next one no longer has the channels of removed outboxes.
    async fn listen_until_old(&self, spare: &tokio::sync::Mutex<()>) -> Result<(), StoreError> {
        let opening = Subscription::connect(&self.connector, "outboxd listener", spare);
        let mut subscription = within(self.give_up_after, opening).await?;
        let mut heard = HashSet::new();
        self.subscribe(&mut subscription.listener, &mut heard).await?;
        if self.state.send_replace(Listening::Yes) == Listening::Lost {
            info!("listening to {} again", self.place);
        }
        let (old_at, mut probe_at) = (Instant::now() + self.age_max, Instant::now() + PROBE_AFTER);
        loop {
            tokio::select! {
                // This is safe to cancel, since it never consumes part of a notification.
                received = subscription.listener.try_recv() => match received? {
                    Some(notification) => self.raise(notification.channel()),
                    None => return Err(StoreError::Unavailable("the connection was closed".into())),
                },
                () = self.added.notified() => self.subscribe(&mut subscription.listener, &mut heard).await?,
                // A half-open connection reports no error until it is written to.
                () = sleep_until(probe_at) => {
                    let probe = sqlx::query("select 1").persistent(false).execute(&mut subscription.listener);
                    within(PROBE_WITHIN, async { Ok(probe.await.map(drop)?) }).await?;
                    probe_at = Instant::now() + PROBE_AFTER;
                }
                () = sleep_until(old_at) => break,
            }
        }
        let _ = timeout(PROBE_WITHIN, subscription.close()).await;
        Ok(())
    }

    async fn subscribe(&self, listener: &mut PgListener, heard: &mut HashSet<String>) -> Result<(), StoreError> {
        let new: Vec<String> = {
            let mut all = self.signals.lock();
            all.retain(|_, signals| {
                signals.retain(|signal| signal.strong_count() > 0);
                !signals.is_empty()
            });
            all.keys().filter(|channel| !heard.contains(*channel)).cloned().collect()
        };
        if !new.is_empty() {
            let channels: Vec<&str> = new.iter().map(String::as_str).collect();
            let listening = timeout(self.give_up_after, listener.listen_all(channels)).await;
            listening.map_err(|_| StoreError::late(self.give_up_after))??;
        }
        heard.extend(new);
        Ok(())
    }

    fn raise(&self, channel: &str) {
        let all = self.signals.lock();
        all.get(channel).into_iter().flatten().filter_map(Weak::upgrade).for_each(|signal| signal.raise());
    }

    fn renew_after(&self) -> Duration {
        let outboxes = u32::try_from(self.signals.lock().len()).unwrap_or(u32::MAX);
        RENEWAL_SPACING.saturating_mul(outboxes).clamp(PROBE_AFTER, RENEW_AFTER_MAX)
    }
}

/// Tells the producers of one outbox whether the relay wants notifications.
struct Sleeper {
    channels: Arc<Channels>,
    channel: String,
    signal: Arc<Signal>,
    relay: Uuid,
    register: Arc<str>,
    unregister: Arc<str>,
}

impl Sleeper {
    async fn announce(self, mut asleep: watch::Receiver<bool>) {
        if asleep.changed().await.is_err() {
            return;
        }
        self.channels.signals.lock().entry(self.channel.clone()).or_default().push(Arc::downgrade(&self.signal));
        self.channels.added.notify_one();
        let (mut state, mut was_awake) = (self.channels.state.subscribe(), false);
        while state.wait_for(|state| *state == Listening::Yes).await.is_ok() {
            let sleepers = self.channels.sleepers.lock().await;
            let (is_asleep, renew_after) = (*asleep.borrow_and_update(), self.channels.renew_after());
            if let Err(error) = self.write(&sleepers, is_asleep, 3 * renew_after).await {
                debug!("cannot tell the producers of {} whether to notify: {error}", self.channel);
            }
            drop(sleepers);
            let has_fallen_asleep = std::mem::replace(&mut was_awake, !is_asleep) && is_asleep;
            let until_renewal = async {
                if has_fallen_asleep {
                    for after_ms in LOOK_AGAIN_AFTER_MS {
                        sleep(Duration::from_millis(after_ms)).await;
                        self.signal.nudge();
                    }
                }
                if is_asleep { sleep(renew_after).await } else { pending().await }
            };
            tokio::select! {
                changed = asleep.changed() => if changed.is_err() {
                    return;
                },
                () = until_renewal => {}
            }
        }
    }

    async fn write(&self, group: &Group, is_asleep: bool, believed_for: Duration) -> Result<(), StoreError> {
        let query = match is_asleep {
            true => sqlx::query(AssertSqlSafe(self.register.clone())).bind(self.relay).bind(milliseconds(believed_for)),
            false => sqlx::query(AssertSqlSafe(self.unregister.clone())).bind(self.relay),
        };
        group.run(move |connection| Box::pin(query.persistent(false).execute(connection))).await.map(drop)
    }
}
