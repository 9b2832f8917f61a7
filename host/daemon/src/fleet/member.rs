//! The life of one outbox in a running relay: open it, deliver until it is removed or the relay stops, and close it.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use outboxd_admin::{Admin, Outbox, Outboxes};
use outboxd_base::redact;
use outboxd_base::schedule::Schedule;
use outboxd_relay::delivery::Stopped;
use outboxd_relay::metrics::{Figures, Gauges, Snapshot};
use outboxd_relay::scheduler::Scheduler;
use outboxd_store::{StoreError, TopicStats};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, info, warn};

use super::shared::Shared;
use crate::admin_server::AdminSources;
use crate::outbox::OpenOutbox;
use crate::retention::LiveRetention;
use crate::tasks::Tasks;
use outboxd_config::OutboxConfig;
use outboxd_config::database_name::{whole_name, without_password};

/// The delay before an outbox is opened again starts here, and doubles.
const REOPEN_MIN: Duration = Duration::from_millis(250);
/// The longest such delay while its server is unavailable.
const REOPEN_UNAVAILABLE_MAX: Duration = Duration::from_secs(5);
/// The longest such delay while it needs an operator, for example to migrate it.
const REOPEN_BROKEN_MAX: Duration = Duration::from_secs(30);

/// The maintenance of a new outbox starts within this time per outbox, so that a thousand don't all count at startup.
const SPREAD: Duration = Duration::from_millis(10);

/// What each running outbox needs, and where it reports its state.
pub struct Members {
    pub shared: Arc<Shared>,
    pub retention: LiveRetention,
    pub schedules: watch::Receiver<Vec<Schedule>>,
    pub admin: Option<AdminSources>,
    pub outboxes: Outboxes,
    /// The outboxes that have started and not yet ended.
    pub names: Mutex<HashSet<Arc<str>>>,
    pub shutdown: CancellationToken,
}

impl Members {
    /// Runs an outbox until `stop`, which is cancelled by its removal and at shutdown.
    pub async fn run(&self, outbox: OutboxConfig, stop: CancellationToken) -> Stopped {
        let name: Arc<str> = outbox.name.as_str().into();
        // An outbox of this name may have been removed a moment ago, and still finish its calls.
        while !self.names.lock().insert(name.clone()) {
            if stop.run_until_cancelled(sleep(REOPEN_MIN)).await.is_none() {
                return Stopped::Drained;
            }
        }
        self.shared.metrics.set(name.clone(), None);
        self.show(&outbox, Err("it is being opened".into()));
        let run = async {
            let Some(open) = self.open(&outbox, &stop).await else {
                if !self.shutdown.is_cancelled() {
                    info!("the outbox was removed before it could be opened, so its messages were not counted");
                }
                return Stopped::Drained;
            };
            self.deliver(&name, &outbox, open, stop.clone()).await
        };
        let leave = || {
            self.outboxes.remove(&name);
            self.shared.metrics.remove(&name);
            self.names.lock().remove(&name);
        };
        // A shard that has moved starts on its new node at once, like a second relay, while its calls end here.
        let makes_way = async {
            stop.cancelled().await;
            (outbox.placement.is_some() && !self.shutdown.is_cancelled()).then(leave).is_some()
        };
        let (stopped, has_left) = tokio::join!(biased; run, makes_way);
        if !has_left {
            leave();
        }
        stopped
    }

    /// Tries until the outbox is open. Returns `None` if `stop` comes first.
    async fn open(&self, outbox: &OutboxConfig, stop: &CancellationToken) -> Option<OpenOutbox> {
        let (mut pause, mut logged) = (REOPEN_MIN, None);
        loop {
            // It has its own task, because a migration must not be dropped midway.
            let (shared, settings) = (self.shared.clone(), outbox.clone());
            let opening = tokio::spawn(async move { shared.open(&settings).await }.in_current_span());
            let error = match stop.run_until_cancelled(opening).await? {
                Ok(Ok(open)) => return Some(open),
                Ok(Err(error)) => error,
                Err(panic) => StoreError::Broken(format!("outboxd itself failed, please report it: {panic}")),
            };
            let why = redact::text(&format!("{error} ({})", outbox.described())).into_owned();
            // An outage is logged once, however its errors vary.
            let (kind, pause_max) = match error {
                StoreError::Unavailable(_) | StoreError::Locked(_) => (String::new(), REOPEN_UNAVAILABLE_MAX),
                StoreError::Refused(_) | StoreError::Broken(_) => (why.clone(), REOPEN_BROKEN_MAX),
            };
            if logged.as_ref() != Some(&kind) {
                warn!("cannot open the outbox: {why}; retrying");
            }
            logged = Some(kind);
            self.show(outbox, Err(why));
            stop.run_until_cancelled(sleep(pause.mul_f64(1.0 - fastrand::f64() / 4.0))).await?;
            pause = (pause * 2).min(pause_max);
        }
    }

    async fn deliver(
        &self,
        name: &Arc<str>,
        outbox: &OutboxConfig,
        open: OpenOutbox,
        stop: CancellationToken,
    ) -> Stopped {
        let (snapshot, recent, store) = (open.snapshot.clone(), open.recent.clone(), open.store.admin.clone());
        snapshot.store(Arc::new(Snapshot {
            answered_at: Some(Instant::now()),
            is_watched: true,
            ..Snapshot::default()
        }));
        self.shared.metrics.set(name.clone(), Some(Figures { snapshot, recent, store: store.clone() }));
        if let Some(admin) = &self.admin {
            self.show(
                outbox,
                Ok(Admin { outbox: Some(name.clone()), ..admin.of(&open, &outbox.database, &outbox.table) }),
            );
        }
        info!("delivering from table {} in {}", outbox.table, without_password(&outbox.database));

        let (tasks, mut relay) = (Tasks::default(), self.shared.relay(&open, name));
        let is_shard = outbox.placement.is_some();
        if !is_shard {
            let settings = Arc::new((self.shared.clone(), outbox.clone()));
            relay = open.rechecking(relay, move || {
                let settings = settings.clone();
                async move { settings.0.prepare(&settings.1).await }
            });
            let name = name.clone();
            let schedules = self.schedules.clone();
            open.start_changing(&tasks, move |store, cadence| {
                Scheduler::default().run_for(name.clone(), store, schedules.clone(), cadence.end)
            });
        }
        let others = self.names.lock().len() - 1;
        let delay = stop.run_until_cancelled(sleep(SPREAD.mul_f64(others as f64 * fastrand::f64())));
        let maintain = async { delay.await.map(|()| open.maintain(&tasks, self.retention.clone(), Gauges::Fleet)) };
        // A statement makes a moved shard's store learn the new node, before the old one may be shut down.
        let follow = async {
            stop.cancelled().await;
            if is_shard {
                self.shutdown.run_until_cancelled(store.schema()).await;
            }
        };
        let grace_starts = if is_shard { self.shutdown.clone() } else { stop.clone() };
        let (stopped, maintained, ()) = tokio::join!(relay.run_and_drain(stop.clone(), grace_starts), maintain, follow);
        if maintained.is_none() {
            let (recent, store) = (open.recent.clone(), store.clone());
            tasks.start(|_| async move { recent.tallying.share(&*store).await });
        }
        tasks.end().await;

        // A shard's messages have moved on with it.
        if !self.shutdown.is_cancelled() && !is_shard {
            match self.shutdown.run_until_cancelled(store.bounded_stats()).await {
                Some(Ok(topics)) => log_removal(&topics),
                Some(Err(error)) => warn!("the outbox was removed, and its messages could not be counted: {error}"),
                None => {}
            }
        }
        stopped
    }

    fn show(&self, outbox: &OutboxConfig, admin: Result<Admin, String>) {
        let (name, database, table) = (outbox.name.clone(), whole_name(&outbox.database), outbox.table.clone());
        self.outboxes.set(Outbox { name, database, table, server: outbox.server(), admin });
    }
}

fn log_removal(topics: &[TopicStats]) {
    let waiting: u64 = topics.iter().map(TopicStats::live).sum();
    let dead: u64 = topics.iter().map(TopicStats::dead_letters).sum();
    let line = format!("the outbox was removed; messages left in it: {waiting} undelivered, {dead} dead");
    if waiting > 0 { warn!("{line}") } else { info!("{line}") }
}
