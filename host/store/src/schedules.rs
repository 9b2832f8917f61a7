//! The table that remembers each schedule's last tick, so that a tick is published once even if its
//! message is deleted.

use async_trait::async_trait;
use outboxd_core::Draft;

use crate::OutboxError;
use crate::text::Text;

/// The operations behind schedules. Times are milliseconds since the epoch on the database's clock.
#[async_trait]
pub trait OutboxSchedules: Send + Sync {
    /// Reads all schedules that were ever registered, and the time.
    async fn schedules(&self) -> Result<StoredSchedules, OutboxError>;

    /// Adds a schedule, or records that its timetable changes now. Does nothing if the timetable is
    /// the stored one.
    async fn register_schedule(&self, name: &str, timetable: &str) -> Result<(), OutboxError>;

    /// Publishes a tick's message and records the tick, in one transaction. Returns false and does
    /// nothing if the schedule is not registered, or if this tick or a later one is recorded. It is
    /// safe to retry.
    ///
    /// `outbox` is the outbox's name, which gives the ticks of cloned databases different IDs. It
    /// is empty if the relay has only one outbox.
    async fn publish_tick(&self, outbox: &str, tick: &Tick) -> Result<bool, OutboxError>;
}

/// One run of a schedule.
#[derive(Clone, Debug)]
pub struct Tick {
    pub schedule: String,
    pub at_ms: i64,
    /// Its delay is ignored.
    pub message: Draft,
    pub expires_at_ms: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredSchedules {
    pub now_ms: i64,
    /// Sorted by name.
    pub schedules: Vec<StoredSchedule>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSchedule {
    pub name: String,
    /// The cron expression and time zone that were registered last.
    pub timetable: String,
    /// When that timetable was registered.
    pub since_ms: i64,
    pub last_tick_ms: Option<i64>,
}

/// A row of `list_schedules.sql`: the time, and a schedule unless the table is empty.
pub(crate) type ScheduleRow = (i64, Option<Text>, Option<Text>, Option<i64>, Option<i64>);

impl StoredSchedules {
    pub fn get(&self, name: &str) -> Option<&StoredSchedule> {
        let index =
            self.schedules.binary_search_by(|schedule| schedule.name.as_str().cmp(name)).ok()?;
        self.schedules.get(index)
    }

    pub fn from_rows(rows: Vec<ScheduleRow>) -> Self {
        let now_ms = rows.first().map_or(0, |row| row.0);
        let schedule = |(_, name, timetable, since_ms, last_tick_ms): ScheduleRow| {
            Some(StoredSchedule {
                name: name?.into(),
                timetable: timetable?.into(),
                since_ms: since_ms?,
                last_tick_ms,
            })
        };
        let mut schedules: Vec<StoredSchedule> = rows.into_iter().filter_map(schedule).collect();
        // The database's collation may sort differently.
        schedules.sort_by(|a, b| a.name.cmp(&b.name));
        StoredSchedules { now_ms, schedules }
    }
}
