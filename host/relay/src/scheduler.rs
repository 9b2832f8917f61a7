//! Publishes the ticks of the plugins' schedules. (Which claimed message starts when is decided in
//! `capacity/`.)
//!
//! There is no leader. Every relay computes the same ticks from the database's clock, and the store
//! accepts each only once, by advancing the schedule's row in the transaction that publishes the
//! tick. A dedup key would not be enough, since it is deleted with its message.
//!
//! The row also records the schedule's *timetable*, which is its cron expression, and since when
//! that applies. So a changed expression does not look like a missed tick.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use metrics::gauge;
use outboxd_base::outage::Outage;
use outboxd_base::plugins::Plugins;
use outboxd_base::problems::{Report, Reports};
use outboxd_base::schedule::Schedule;
use outboxd_store::{OutboxAdmin, OutboxError, StoredSchedule, StoredSchedules, Tick};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

/// The longest time between two readings of the database's clock, which can jump or drift against
/// ours.
const READ_CLOCK_EVERY: Duration = Duration::from_secs(30);
/// How often the plugins' schedules are compared with the known ones.
const RELOAD_EVERY: Duration = Duration::from_secs(1);
/// A schedule counts as stopped if the database's clock is this far behind its last tick.
/// Milliseconds.
const CLOCK_BEHIND_MS: i64 = 60_000;
/// A tick that is published this late is logged as missed. Milliseconds.
const MISSED_AFTER_MS: i64 = 60_000;

/// Publishes the ticks of one outbox's schedules.
#[derive(Default)]
pub struct Scheduler {
    /// What this relay has written to each schedule's row, by the schedule's name.
    registered: HashMap<String, Registration>,
    stopped: StoppedSchedules,
    /// The outbox's name, if the relay has several.
    outbox: Option<Arc<str>>,
}

struct Registration {
    timetable: String,
    /// When it was written, in milliseconds on the database's clock.
    at_ms: i64,
}

/// The schedules whose ticks one scheduler can't publish. The schedulers of all outboxes add theirs
/// to the same gauge, and dropping this subtracts them again.
#[derive(Default)]
pub struct StoppedSchedules {
    names: Vec<String>,
    /// Lists them among the relay's problems, while there are any.
    report: Option<Report>,
}

impl StoppedSchedules {
    /// Replaces the stopped schedules. The others add 0 to the gauge, so that they have a series
    /// which shows that this relay publishes them.
    pub fn set(&mut self, schedules: &[Schedule], is_stopped: impl Fn(&Schedule) -> bool) {
        let before = std::mem::take(&mut self.names);
        for schedule in schedules {
            if is_stopped(schedule) {
                add_to_stopped_gauge(&schedule.name, 1.0);
                self.names.push(schedule.name.clone());
            } else {
                add_to_stopped_gauge(&schedule.name, 0.0);
            }
        }
        if self.names.is_empty() {
            self.report = None;
        } else {
            let report = self.report.get_or_insert_with(|| Reports::of_process().add("schedules"));
            report.set(Some(format!(
                "these schedules publish no ticks: {}; see the relay's log",
                self.names.join(", ")
            )));
        }
        // Subtract the old ones last, so that a scrape in between doesn't see a stopped schedule as
        // running.
        before.iter().for_each(|name| add_to_stopped_gauge(name, -1.0));
    }
}

impl Drop for StoppedSchedules {
    fn drop(&mut self) {
        self.set(&[], |_| false);
    }
}

fn add_to_stopped_gauge(schedule: &str, count: f64) {
    gauge!("outboxd_schedule_stopped", "schedule" => schedule.to_owned()).increment(count);
}

/// Sends the plugins' schedules to `known` whenever they change, until `end` is cancelled. The
/// schedulers of thousands of outboxes then need not each compare them.
pub async fn follow_until(
    handlers: Arc<dyn Plugins>,
    known: watch::Sender<Vec<Schedule>>,
    end: CancellationToken,
) {
    while end.run_until_cancelled(sleep(RELOAD_EVERY)).await.is_some() {
        let schedules = handlers.schedules();
        if *known.borrow() != schedules {
            known.send_replace(schedules);
        }
    }
}

impl Scheduler {
    /// Makes a scheduler for [`Scheduler::publish_due`]. A relay's only outbox has no name.
    pub fn of(outbox: Option<Arc<str>>) -> Self {
        Scheduler { outbox, ..Scheduler::default() }
    }

    /// Publishes the ticks of the schedules that name `outbox`, until `end` is cancelled. While no
    /// schedule does, the task sleeps without a timer.
    pub async fn run_for(
        mut self,
        outbox: Arc<str>,
        store: Arc<dyn OutboxAdmin>,
        mut known: watch::Receiver<Vec<Schedule>>,
        end: CancellationToken,
    ) {
        self.outbox = Some(outbox.clone());
        let mut outage = Outage::new("publishing scheduled messages");
        loop {
            let mut schedules = known.borrow_and_update().clone();
            schedules.retain(|schedule| schedule.names(&outbox));
            let wait = match self.publish_due(&*store, &schedules).await {
                Ok(wait) => {
                    outage.over();
                    if schedules.is_empty() { Duration::MAX } else { wait }
                }
                // `note` returns the backoff delay.
                Err(error) => outage.note(&error),
            };
            // Stop if `end` is cancelled, or the sender of `known` is gone.
            if let None | Some(Ok(Err(_))) =
                end.run_until_cancelled(timeout(wait, known.changed())).await
            {
                return;
            }
        }
    }

    /// Like [`Scheduler::run_for`], for a relay's only outbox. It publishes the ticks of all
    /// schedules, and checks `handlers` for changes itself.
    pub async fn run(
        mut self,
        store: Arc<dyn OutboxAdmin>,
        handlers: Arc<dyn Plugins>,
        end: CancellationToken,
    ) {
        let mut outage = Outage::new("publishing scheduled messages");
        loop {
            let schedules = handlers.schedules();
            let wait = match self.publish_due(&*store, &schedules).await {
                Ok(wait) => {
                    outage.over();
                    wait
                }
                // `note` returns the backoff delay.
                Err(error) => outage.note(&error),
            };
            // Sleep in short steps, to stop early if a reload changes the schedules.
            let due = Instant::now() + wait;
            while Instant::now() < due && handlers.schedules() == schedules && !end.is_cancelled() {
                end.run_until_cancelled(sleep_until(due.min(Instant::now() + RELOAD_EVERY))).await;
            }
            if end.is_cancelled() {
                return;
            }
        }
    }

    /// Publishes each schedule's latest tick, unless some relay has. Returns how long to wait
    /// before the next call. A schedule that the database rejects does not affect the others.
    pub async fn publish_due(
        &mut self,
        store: &dyn OutboxAdmin,
        schedules: &[Schedule],
    ) -> Result<Duration, OutboxError> {
        let mut running = HashSet::new();
        let wait = self.publish_each(store, schedules, &mut running).await;
        self.stopped.set(schedules, |schedule| !running.contains(&schedule.name));
        wait
    }

    /// Does the work of [`Scheduler::publish_due`], and adds the name of each schedule that works
    /// to `running`. The others count as stopped, also if an error ends this call early.
    async fn publish_each(
        &mut self,
        store: &dyn OutboxAdmin,
        schedules: &[Schedule],
        running: &mut HashSet<String>,
    ) -> Result<Duration, OutboxError> {
        self.registered.retain(|name, _| schedules.iter().any(|schedule| schedule.name == *name));
        if schedules.is_empty() {
            return Ok(READ_CLOCK_EVERY);
        }
        let stored = store.schedules().await?;
        let read_at = Instant::now();
        let mut rejected = None;
        for schedule in schedules {
            match self.publish_latest(store, schedule, &stored).await {
                Err(error) if error.is_unavailable() => return Err(error),
                Err(error) => {
                    rejected =
                        Some(OutboxError::refused(format!("schedule {:?}: {error}", schedule.name)))
                }
                Ok(()) => {
                    let last_tick_ms = stored.get(&schedule.name).and_then(|row| row.last_tick_ms);
                    // If the database's clock went back, no tick is due until it reaches the last
                    // one.
                    let is_clock_behind = last_tick_ms
                        .is_some_and(|tick_ms| tick_ms > stored.now_ms + CLOCK_BEHIND_MS);
                    if !is_clock_behind {
                        running.insert(schedule.name.clone());
                    }
                }
            }
        }
        if let Some(error) = rejected {
            return Err(error);
        }
        let next_tick_ms = schedules
            .iter()
            .filter_map(|schedule| schedule.timetable.next_after(stored.now_ms))
            .min();
        let wait = next_tick_ms.map_or(READ_CLOCK_EVERY, |tick_ms| {
            Duration::from_millis(tick_ms.abs_diff(stored.now_ms))
        });
        // The wait counts from when the clock was read, and publishing has used some of it.
        Ok(wait.saturating_sub(read_at.elapsed()).min(READ_CLOCK_EVERY))
    }

    /// Registers the schedule's timetable if this relay hasn't yet, and publishes its latest tick
    /// if that is still missing.
    async fn publish_latest(
        &mut self,
        store: &dyn OutboxAdmin,
        schedule: &Schedule,
        stored: &StoredSchedules,
    ) -> Result<(), OutboxError> {
        let Schedule { name, timetable, expires, .. } = schedule;
        let row = stored.get(name);
        let now_ms = stored.now_ms;
        let our_timetable = timetable.to_string();
        let registered_ms = match self.registered.get(name) {
            // Register only once, or relays with different manifests would keep overwriting each
            // other.
            Some(registration) if registration.timetable == our_timetable && row.is_some() => {
                registration.at_ms
            }
            _ => {
                store.register_schedule(name, &our_timetable).await?;
                self.registered.insert(
                    name.clone(),
                    Registration { timetable: our_timetable.clone(), at_ms: now_ms },
                );
                now_ms
            }
        };
        // A schedule that had no row is new, so it has missed no tick.
        let Some(row) = row else { return Ok(()) };
        let missing_tick =
            timetable.latest(up_to_date_until(row, &our_timetable, registered_ms), now_ms);
        let Some(at_ms) = missing_tick else { return Ok(()) };
        let expires_at_ms =
            expires.map(|expires| at_ms.saturating_add_unsigned(expires.as_millis() as u64));
        let tick =
            Tick { schedule: name.clone(), at_ms, message: schedule.message(at_ms), expires_at_ms };
        let outbox = self.outbox.as_deref().unwrap_or_default();
        let is_published = store.publish_tick(outbox, &tick).await?;
        if !is_published {
            // Another relay was first.
            return Ok(());
        }
        if now_ms - at_ms < MISSED_AFTER_MS {
            debug!("schedule {name:?} published its tick of {}", timetable.local(at_ms));
        } else {
            info!(
                "schedule {name:?} published its latest missed tick, of {}",
                timetable.local(at_ms)
            );
        }
        // A relay with an older manifest may have registered last. After a restart, our timetable
        // would then look changed, and a tick missed meanwhile would be skipped. So write it again.
        if row.timetable != our_timetable {
            store.register_schedule(name, &our_timetable).await?;
        }
        Ok(())
    }
}

/// Returns the time up to which no tick is missing. A new or changed timetable has missed nothing,
/// so it counts from when it was registered. If the row has another relay's timetable, as during a
/// rolling deployment, that is `registered_ms`, when this relay registered its own.
fn up_to_date_until(row: &StoredSchedule, timetable: &str, registered_ms: i64) -> i64 {
    let since_ms = if row.timetable == timetable { row.since_ms } else { registered_ms };
    since_ms.max(row.last_tick_ms.unwrap_or(since_ms))
}

#[cfg(test)]
mod tests {
    use outboxd_base::schedule::{SCHEDULED_AT_HEADER, Timetable};
    use outboxd_fakes::MemoryStore;
    use outboxd_store::MessageFilter;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const HOUR: Duration = Duration::from_secs(3600);

    struct FakePlugins(arc_swap::ArcSwap<Vec<Schedule>>);

    impl outboxd_fakes::Routes for FakePlugins {
        fn route(&self, _: &str) -> Option<outboxd_base::plugins::Route> {
            None
        }

        fn schedules(&self) -> Vec<Schedule> {
            self.0.load().to_vec()
        }
    }

    fn report(cron: &str) -> Vec<Schedule> {
        let timetable = Timetable::parse(cron).unwrap();
        vec![Schedule {
            name: "report".into(),
            timetable,
            topic: "report".into(),
            payload: None,
            expires: None,
            outbox: None,
        }]
    }

    /// Starts a relay's scheduler, which stops when the guard is dropped.
    fn start(
        store: &Arc<MemoryStore>,
        cron: &str,
    ) -> (Arc<FakePlugins>, tokio_util::sync::DropGuard) {
        let plugins = Arc::new(FakePlugins(Arc::new(report(cron)).into()));
        let end = CancellationToken::new();
        tokio::spawn(Scheduler::default().run(
            store.clone(),
            outboxd_fakes::plugins(plugins.clone()),
            end.clone(),
        ));
        (plugins, end.drop_guard())
    }

    /// Lists the day and time of each published tick. The store's clock starts on 1 January at
    /// midnight.
    async fn ticks(store: &MemoryStore) -> Vec<String> {
        let mut ticks = Vec::new();
        for message in store.list(&MessageFilter::default(), None, 100).await.unwrap().iter().rev()
        {
            let headers = store
                .show(outboxd_core::MessageId(message.id.parse().unwrap()))
                .await
                .unwrap()
                .unwrap()
                .headers;
            ticks.push(headers[SCHEDULED_AT_HEADER].as_str().unwrap()[8..19].to_owned());
        }
        ticks
    }

    #[tokio::test(start_paused = true)]
    async fn three_relays_publish_each_tick_once_and_on_time() {
        let store = Arc::new(MemoryStore::default());
        let _relays = [(); 3].map(|()| start(&store, "0 * * * * *"));

        tokio::time::sleep(2 * MINUTE - Duration::from_millis(5)).await;
        assert_eq!(ticks(&store).await, ["01T00:01:00"]);
        tokio::time::sleep(Duration::from_millis(10)).await;

        assert_eq!(ticks(&store).await, ["01T00:01:00", "01T00:02:00"]);
    }

    #[tokio::test(start_paused = true)]
    async fn after_downtime_only_the_latest_missed_tick_is_published() {
        let store = Arc::new(MemoryStore::default());
        store.advance(5 * HOUR);
        let restart =
            async |cron| Scheduler::default().publish_due(&*store, &report(cron)).await.unwrap();
        restart("0 3 * * *").await;
        assert_eq!(ticks(&store).await, [""; 0], "a new schedule has missed nothing");

        store.advance(72 * HOUR);
        restart("0 3 * * *").await;
        restart("0 3 * * *").await;
        assert_eq!(ticks(&store).await, ["04T03:00:00"]);

        restart("0 4 * * *").await;
        restart("0 4 * * *").await;
        assert_eq!(ticks(&store).await, ["04T03:00:00"], "neither has a changed one");
    }

    #[tokio::test(start_paused = true)]
    async fn a_reloaded_schedule_applies_from_then_on_and_a_removed_one_stops() {
        let store = Arc::new(MemoryStore::default());
        let (plugins, _relay) = start(&store, "0 * * * * *");
        tokio::time::sleep(MINUTE + MINUTE / 2).await;

        plugins.0.store(Arc::new(report("15 * * * * *")));
        tokio::time::sleep(MINUTE).await;
        plugins.0.store(Arc::default());
        tokio::time::sleep(2 * MINUTE).await;

        assert_eq!(ticks(&store).await, ["01T00:01:00", "01T00:02:15"]);
    }

    #[tokio::test(start_paused = true)]
    async fn relays_with_different_timetables_share_their_common_ticks() {
        let store = Arc::new(MemoryStore::default());
        let _relays = ["0,20 * * * * *", "0,40 * * * * *"].map(|cron| start(&store, cron));

        tokio::time::sleep(MINUTE + MINUTE / 2).await;

        assert_eq!(
            ticks(&store).await,
            ["01T00:00:20", "01T00:00:40", "01T00:01:00", "01T00:01:20"]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_missed_tick_is_published_although_an_outdated_relay_registered_last() {
        let store = Arc::new(MemoryStore::default());
        let mut relay = Scheduler::default();
        let new = report("0 3 * * *");
        relay.publish_due(&*store, &new).await.unwrap();
        Scheduler::default().publish_due(&*store, &report("0 4 * * *")).await.unwrap();
        store.advance(4 * HOUR);
        relay.publish_due(&*store, &new).await.unwrap();

        store.advance(24 * HOUR);
        Scheduler::default().publish_due(&*store, &new).await.unwrap();

        assert_eq!(ticks(&store).await, ["01T03:00:00", "02T03:00:00"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_of_the_databases_clock_is_noticed() {
        let store = Arc::new(MemoryStore::default());
        let _relay = start(&store, "0 3 * * *");
        tokio::time::sleep(MINUTE).await;

        store.advance(5 * HOUR);
        tokio::time::sleep(READ_CLOCK_EVERY + RELOAD_EVERY).await;

        assert_eq!(ticks(&store).await, ["01T03:00:00"]);
    }
}
