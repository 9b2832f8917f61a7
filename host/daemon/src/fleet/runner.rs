//! Runs one of a relay's several outboxes: opens it, delivers until it is removed or the relay
//! stops, and closes it.
//!
//! On Citus, each shard is an outbox. A shard that moves to another node is stopped here, and
//! started again under the same name.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use outboxd_admin::portal::Portal;
use outboxd_admin::{Admin, NotOpen, Outbox, Outboxes};
use outboxd_base::redact;
use outboxd_base::schedule::Schedule;
use outboxd_relay::delivery::Stopped;
use outboxd_relay::metrics::{Figures, Gauges, Snapshot};
use outboxd_relay::scheduler::Scheduler;
use outboxd_store::{OutboxError, TopicStats};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, info, warn};

use super::shared::Shared;
use crate::admin_server::SharedAdminState;
use crate::environment::SiblingStamps;
use crate::outbox::OpenOutbox;
use crate::retention::LiveRetention;
use crate::tasks::Tasks;
use outboxd_config::OutboxConfig;
use outboxd_config::database_name::{canonical_name, without_password};

/// The first delay before trying to open an outbox again. It doubles after each failure.
const REOPEN_DELAY_MIN: Duration = Duration::from_millis(250);
/// The longest such delay while its server is unavailable.
const REOPEN_UNAVAILABLE_MAX: Duration = Duration::from_secs(5);
/// The longest such delay while it needs an operator, for example to migrate it.
const REOPEN_BROKEN_MAX: Duration = Duration::from_secs(30);

/// An outbox's maintenance starts after a random delay of up to this much for each other outbox.
/// Otherwise a thousand outboxes would all count their messages at once at startup.
const MAINTENANCE_SPREAD: Duration = Duration::from_millis(10);

/// What each running outbox needs, and where it reports its state. One runner serves all outboxes.
pub struct OutboxRunner {
    pub shared: Arc<Shared>,
    pub retention: LiveRetention,
    pub schedules: watch::Receiver<Vec<Schedule>>,
    pub admin: Option<SharedAdminState>,
    pub portal: Option<Arc<Portal>>,
    /// The registry that the admin UI and the API read.
    pub outboxes: Outboxes,
    /// The names of the outboxes that have started and not yet ended.
    pub names: Mutex<HashSet<Arc<str>>>,
    pub shutdown: CancellationToken,
}

impl OutboxRunner {
    /// Runs an outbox until `stop`, which is cancelled by its removal and at shutdown.
    pub async fn run(
        &self,
        outbox: OutboxConfig,
        stamps: SiblingStamps,
        stop: CancellationToken,
    ) -> Stopped {
        let name: Arc<str> = outbox.name.as_str().into();
        // An outbox with this name may just have been removed, and still be finishing its calls.
        // Wait until it has ended.
        while !self.names.lock().insert(name.clone()) {
            if stop.run_until_cancelled(sleep(REOPEN_DELAY_MIN)).await.is_none() {
                return Stopped::Drained;
            }
        }
        // List the outbox in the metrics and the admin UI, without any figures yet.
        self.shared.metrics.set(name.clone(), None);
        let opening = NotOpen { why: "it is being opened".into(), needs_upgrade: false };
        self.update_admin(&outbox, Err(opening));
        let unregister = || {
            self.outboxes.remove(&name);
            if let Some(portal) = &self.portal {
                portal.remove_outbox(&name);
            }
            self.shared.metrics.remove(&name);
            self.names.lock().remove(&name);
        };
        let Some(open) = self.open(&outbox, &stamps, &stop).await else {
            if !self.shutdown.is_cancelled() {
                info!(
                    "the outbox was removed before it could be opened, so its messages were not counted"
                );
            }
            unregister();
            return Stopped::Drained;
        };
        // A Citus shard that has moved gives up its name as soon as it is stopped. It can then
        // start on its new node at once, like a second relay, while its calls in flight finish
        // here.
        let unregister_moved_shard = async {
            stop.cancelled().await;
            let is_shard = outbox.placement.is_some();
            let has_moved = is_shard && !self.shutdown.is_cancelled();
            if has_moved {
                unregister();
            }
            has_moved
        };
        // `deliver` must start first, or it could list a shard that has already been unregistered.
        let deliver = self.deliver(&name, &outbox, open, stop.clone());
        let (stopped, is_unregistered) = tokio::join!(biased; deliver, unregister_moved_shard);
        if !is_unregistered {
            unregister();
        }
        stopped
    }

    /// Tries until the outbox is open. Returns `None` if `stop` comes first.
    async fn open(
        &self,
        outbox: &OutboxConfig,
        stamps: &SiblingStamps,
        stop: &CancellationToken,
    ) -> Option<OpenOutbox> {
        let mut delay = REOPEN_DELAY_MIN;
        let mut logged_kind = None;
        loop {
            // Opening runs in its own task, so that `stop` cannot drop a migration halfway.
            let shared = self.shared.clone();
            let settings = outbox.clone();
            let stamps = stamps.clone();
            let opening = tokio::spawn(
                async move { shared.open(&settings, &stamps).await }.in_current_span(),
            );
            let error = match stop.run_until_cancelled(opening).await? {
                Ok(Ok(open)) => return Some(open),
                Ok(Err(error)) => error,
                Err(panic) => {
                    OutboxError::broken(format!("outboxd itself failed, please report it: {panic}"))
                }
            };
            let why = redact::text(&format!("{error} ({})", outbox.described())).into_owned();
            // An error is logged when its kind changes. All errors of an outage have the empty
            // kind, even if their text varies. For any other error, the kind is its text.
            let (kind, delay_max) = if error.is_temporary() {
                (String::new(), REOPEN_UNAVAILABLE_MAX)
            } else {
                (why.clone(), REOPEN_BROKEN_MAX)
            };
            if logged_kind.as_ref() != Some(&kind) {
                warn!("cannot open the outbox: {why}; retrying");
            }
            logged_kind = Some(kind);
            self.update_admin(outbox, Err(NotOpen { why, needs_upgrade: error.needs_upgrade() }));
            // Shorten the delay by up to a quarter, so that outboxes don't all retry at once.
            let jittered = delay.mul_f64(1.0 - fastrand::f64() / 4.0);
            stop.run_until_cancelled(sleep(jittered)).await?;
            delay = (delay * 2).min(delay_max);
        }
    }

    /// Runs the delivery loop, the schedules and the maintenance of an open outbox until `stop`.
    async fn deliver(
        &self,
        name: &Arc<str>,
        outbox: &OutboxConfig,
        open: OpenOutbox,
        stop: CancellationToken,
    ) -> Stopped {
        let store = open.store.admin.clone();
        self.report_open(name, outbox, &open);
        info!("delivering from table {} in {}", outbox.table, without_password(&outbox.database));

        let tasks = Tasks::default();
        let mut relay = self.shared.relay(&open, name);
        let is_shard = outbox.placement.is_some();
        // If a table or column turns out to be missing, claims stop until `prepare_schema`
        // succeeds. A Citus shard has neither that recheck nor schedules.
        if !is_shard {
            let settings = Arc::new((self.shared.clone(), outbox.clone()));
            relay = open.with_schema_recheck(relay, move || {
                let settings = settings.clone();
                async move {
                    let (shared, outbox) = &*settings;
                    shared.prepare_schema(outbox).await
                }
            });
            let name = name.clone();
            let schedules = self.schedules.clone();
            open.start_writing_task(&tasks, move |store, cadence| {
                Scheduler::default().run_for(name.clone(), store, schedules.clone(), cadence.end)
            });
        }

        let other_outboxes = self.names.lock().len() - 1;
        let maintenance_delay =
            sleep(MAINTENANCE_SPREAD.mul_f64(other_outboxes as f64 * fastrand::f64()));
        let start_maintenance = async {
            let has_delay_passed = stop.run_until_cancelled(maintenance_delay).await.is_some();
            if has_delay_passed {
                open.start_maintenance(&tasks, self.retention.clone(), Gauges::Fleet);
            }
            has_delay_passed
        };
        // The store of a moved shard finds the new node when it runs a statement. Run one now,
        // since the old node may soon be shut down.
        let locate_moved_shard = async {
            stop.cancelled().await;
            if is_shard {
                self.shutdown.run_until_cancelled(store.schema_error()).await;
            }
        };
        // The calls of a moved shard may run to their deadline. Their grace period only starts at
        // shutdown.
        let grace_starts = if is_shard { self.shutdown.clone() } else { stop.clone() };
        let (stopped, maintenance_started, ()) = tokio::join!(
            relay.run_and_drain(stop.clone(), grace_starts),
            start_maintenance,
            locate_moved_shard
        );

        // Maintenance writes the counts of attempts for the charts. If it never started, do that
        // now.
        if !maintenance_started {
            let recent = open.recent.clone();
            let store = store.clone();
            tasks.start(|_| async move { recent.tallying.share(&*store).await });
        }
        tasks.stop().await;

        // Log what is left in a removed outbox. A shard leaves nothing, because its messages have
        // moved with it.
        if !self.shutdown.is_cancelled() && !is_shard {
            match self.shutdown.run_until_cancelled(store.bounded_stats()).await {
                Some(Ok(topics)) => log_removal(&topics),
                Some(Err(error)) => {
                    warn!("the outbox was removed, and its messages could not be counted: {error}")
                }
                None => {}
            }
        }
        stopped
    }

    /// Shows in the metrics, the admin UI and the API that the outbox is open and has responded.
    fn report_open(&self, name: &Arc<str>, outbox: &OutboxConfig, open: &OpenOutbox) {
        open.snapshot.store(Arc::new(Snapshot {
            answered_at: Some(Instant::now()),
            // The store reports outages by itself, so an idle outbox doesn't have to be pinged.
            is_watched: true,
            ..Snapshot::default()
        }));
        let figures = Figures {
            snapshot: open.snapshot.clone(),
            recent: open.recent.clone(),
            store: open.store.admin.clone(),
        };
        self.shared.metrics.set(name.clone(), Some(figures));
        if let Some(portal) = &self.portal {
            portal.add_outbox(Some(name), open.store.admin.clone(), open.recent.clone());
        }
        if let Some(admin) = &self.admin {
            self.update_admin(
                outbox,
                Ok(Admin {
                    outbox: Some(name.clone()),
                    ..admin.for_outbox(open, &outbox.database, &outbox.table)
                }),
            );
        }
    }

    /// Gives the admin UI and the API this outbox's state, or the reason why it is not open.
    fn update_admin(&self, outbox: &OutboxConfig, admin: Result<Admin, NotOpen>) {
        let name = outbox.name.clone();
        let database = canonical_name(&outbox.database);
        let table = outbox.table.clone();
        self.outboxes.set(Outbox { name, database, table, server: outbox.server(), admin });
    }
}

fn log_removal(topics: &[TopicStats]) {
    let waiting: u64 = topics.iter().map(TopicStats::live).sum();
    let dead: u64 = topics.iter().map(TopicStats::dead_letters).sum();
    let line =
        format!("the outbox was removed; messages left in it: {waiting} undelivered, {dead} dead");
    if waiting > 0 { warn!("{line}") } else { info!("{line}") }
}
