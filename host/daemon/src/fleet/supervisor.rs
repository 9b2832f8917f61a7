//! Starts and stops the outboxes of a *fleet*: the several outboxes that one relay serves.
//!
//! Each entry of `[outboxes]` has a task that discovers its outboxes, and each outbox has a task
//! that delivers from it. SIGHUP can add and remove entries. Dropping the guard of an entry or an
//! outbox cancels its task.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use outboxd_admin::Outboxes;
use outboxd_admin::portal::Portal;
use outboxd_admin::problems::Severity;
use outboxd_base::schedule::Schedule;
use outboxd_relay::delivery::Stopped;
use outboxd_relay::scheduler::{self, StoppedSchedules};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;
use tracing::{Instrument as _, error, warn};

use super::discovery_gauge::DiscoveryGauge;
use super::runner::OutboxRunner;
use super::shared::{Shared, log_unpublished, span, why_unpublished, worse_outcome};
use crate::admin_server::SharedAdminState;
use crate::delivery::Delivery;
use crate::environment::SiblingStamps;
use crate::retention::LiveRetention;
use crate::tasks::Tasks;
use outboxd_config::{Config, OutboxConfig, OutboxSource};

/// How often the schedules are compared with the outboxes that have been discovered.
const SCHEDULES_CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub struct Supervisor {
    runner: OutboxRunner,
    /// The entries of `[outboxes]`. Each is a *source* of outboxes.
    sources: watch::Sender<Vec<OutboxSource>>,
    /// The tasks of all entries and outboxes.
    running: TaskTracker,
    /// The worst outcome among the outboxes that were running at shutdown.
    stopped: Mutex<Stopped>,
}

impl Supervisor {
    /// Starts the tasks that all outboxes share. The outboxes start with [`Supervisor::run`], and
    /// stop at `shutdown`.
    pub fn new(
        config: &Config,
        delivery: &Delivery,
        admin: Option<SharedAdminState>,
        portal: Option<Arc<Portal>>,
        retention: LiveRetention,
        tasks: &Tasks,
        shutdown: CancellationToken,
    ) -> Arc<Self> {
        let shared = Shared::new(config, delivery);
        let handlers = &delivery.handlers;
        let (schedules_sender, schedules) = watch::channel(handlers.schedules());
        // One task keeps `schedules` up to date as plugins reload, and one exports the gauges.
        tasks.start(|end| scheduler::follow_until(handlers.clone(), schedules_sender, end));
        tasks.start(|end| shared.metrics.clone().export_until(handlers.clone(), end));
        let outboxes = Outboxes::default();
        let names = Mutex::default();
        Arc::new(Supervisor {
            runner: OutboxRunner {
                shared,
                retention,
                schedules,
                admin,
                portal,
                outboxes,
                names,
                shutdown,
            },
            sources: watch::Sender::new(config.outboxes.clone()),
            running: TaskTracker::new(),
            stopped: Mutex::new(Stopped::Drained),
        })
    }

    /// Returns the admin UI and the API for all outboxes, if the relay has an admin address.
    pub fn router(&self) -> Option<axum::Router> {
        let OutboxRunner { admin, outboxes, .. } = &self.runner;
        Some(outboxd_admin::fleet_router(admin.as_ref()?.for_fleet(outboxes.clone())))
    }

    /// Returns the sender through which a reload replaces the entries. Added entries start, and
    /// removed ones stop.
    pub fn sources(&self) -> watch::Sender<Vec<OutboxSource>> {
        self.sources.clone()
    }

    /// Delivers until shutdown, and then waits for every outbox to stop.
    pub async fn run(self: Arc<Self>) -> Stopped {
        self.runner.shared.protect_all_servers().await;
        let mut sources = self.sources.subscribe();
        let mut schedules = self.runner.schedules.clone();
        let mut entry_guards = HashMap::new();
        let mut logged_lines = Vec::new();
        let mut stopped_schedules = StoppedSchedules::default();
        loop {
            let current_sources = sources.borrow_and_update().clone();
            self.sync_entries(&current_sources, &mut entry_guards);

            // Report the schedules that can't be published, in the log and in the metrics.
            let current_schedules = schedules.borrow_and_update().clone();
            logged_lines = log_unpublished(&current_schedules, &current_sources, &logged_lines);
            stopped_schedules.set(&current_schedules, |schedule| {
                why_unpublished(schedule, &current_sources).is_some()
                    || !self.has_outbox_for(schedule)
            });

            tokio::select! {
                () = self.runner.shutdown.cancelled() => break,
                Ok(()) = sources.changed() => {}
                Ok(()) = schedules.changed() => {}
                () = sleep(SCHEDULES_CHECK_INTERVAL), if !current_schedules.is_empty() => {}
            }
        }
        self.running.close();
        self.running.wait().await;
        *self.stopped.lock()
    }

    /// Returns whether the schedule publishes to an outbox that is running.
    fn has_outbox_for(&self, schedule: &Schedule) -> bool {
        self.runner.names.lock().iter().any(|name| schedule.names(name))
    }

    /// Starts the entries of `sources` that are not running, and stops those that are no longer
    /// listed. `entries` has the guards of the running ones.
    fn sync_entries(
        self: &Arc<Self>,
        sources: &[OutboxSource],
        entries: &mut HashMap<String, DropGuard>,
    ) {
        entries.retain(|name, _| sources.iter().any(|source| source.name() == name));
        for source in sources {
            entries.entry(source.name().to_owned()).or_insert_with(|| {
                let stop = self.runner.shutdown.child_token();
                self.running.spawn(self.clone().run_entry(source.clone(), stop.clone()));
                stop.drop_guard()
            });
        }
    }

    /// Keeps the outboxes of one entry running until `stop`.
    async fn run_entry(self: Arc<Self>, source: OutboxSource, stop: CancellationToken) {
        let entry = source.name();
        let gauge = DiscoveryGauge::new(&source);
        let stamps = SiblingStamps::default();
        let mut outbox_guards = HashMap::new();
        let mut watcher = match self.runner.shared.watcher(&source) {
            Ok(watcher) => watcher,
            Err(error) => {
                let problem = format!("outboxes.{entry} is not served: {error:#}");
                warn!("{problem}");
                self.runner.outboxes.set_problems(entry, vec![problem]);
                gauge.set_failed();
                stop.cancelled().await;
                self.runner.outboxes.set_problems(entry, Vec::new());
                return;
            }
        };
        // Each round first keeps plugins from connecting to the database server, whose address may
        // have changed. Then it discovers the outboxes, applies the changes, and waits.
        while stop.run_until_cancelled(self.runner.shared.protect_server(&source)).await.is_some() {
            let Some(changes) = stop.run_until_cancelled(watcher.refresh()).await else { break };
            // A row with an invalid name was never an outbox, unlike a shard that is skipped.
            let has_only_bad_rows =
                matches!(source, OutboxSource::Discovered(_)) && !watcher.has_failed();
            let severity = if has_only_bad_rows { Severity::Ticket } else { Severity::Page };
            self.runner.outboxes.report_discovery(entry, watcher.problems(), severity);
            gauge.update(&watcher);
            // An outbox that isn't stamped with an environment inherits that of the entry's other
            // outboxes. Register all of them before any opens, so that it knows which to wait for.
            stamps.update(&changes.added, &changes.removed);
            for name in changes.removed {
                // Dropping the guard stops the outbox.
                outbox_guards.remove(&name);
            }
            for outbox in changes.added {
                let stop = stop.child_token();
                let span = span(&outbox.name);
                outbox_guards.insert(outbox.name.clone(), stop.clone().drop_guard());
                let run = self.clone().run_outbox(outbox, stamps.clone(), stop);
                self.running.spawn(run.instrument(span));
            }
            match watcher.interval() {
                Some(interval) => _ = stop.run_until_cancelled(sleep(interval)).await,
                None => stop.cancelled().await,
            }
        }
        self.runner.outboxes.set_problems(entry, Vec::new());
    }

    /// Runs one outbox, and records how it stopped at shutdown. A panic stops the whole relay.
    async fn run_outbox(
        self: Arc<Self>,
        outbox: OutboxConfig,
        stamps: SiblingStamps,
        stop: CancellationToken,
    ) {
        let shutdown = &self.runner.shutdown;
        let run = AssertUnwindSafe(self.runner.run(outbox, stamps, stop)).catch_unwind();
        let stopped = run.await.unwrap_or_else(|_| {
            // Otherwise the relay would look healthy while this outbox is never delivered again.
            error!("outboxd itself failed, please report it; the relay stops");
            shutdown.cancel();
            Stopped::Unsettled
        });
        if shutdown.is_cancelled() {
            let mut combined = self.stopped.lock();
            *combined = worse_outcome(*combined, stopped);
        }
    }
}
