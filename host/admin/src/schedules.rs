//! The schedules of this relay's plugins, with their last and next run.

use outboxd_base::schedule::Schedule;
use outboxd_store::OutboxError;
use serde::Serialize;

use crate::Admin;

/// A schedule. Times are milliseconds since the epoch, on the database's clock.
#[derive(Serialize, utoipa::ToSchema)]
pub struct ScheduleStatus {
    /// `PLUGIN` or `PLUGIN/NAME`. It is also the key of the schedule's messages.
    pub name: String,
    pub topic: String,
    pub cron: String,
    pub timezone: String,
    /// The last tick that any relay published.
    pub last_run_ms: Option<i64>,
    pub next_run_ms: Option<i64>,
}

/// Lists the schedules of this outbox. It only queries the database if there are any, because older
/// schemas have no table for them.
pub async fn list(admin: &Admin) -> Result<Vec<ScheduleStatus>, OutboxError> {
    let mut schedules = admin.handlers.schedules();
    // On a relay with several outboxes, keep only the schedules that publish to this one.
    schedules
        .retain(|schedule| admin.outbox.as_deref().is_none_or(|outbox| schedule.names(outbox)));
    if schedules.is_empty() {
        return Ok(Vec::new());
    }
    let stored = admin.store.schedules().await?;
    let status = |Schedule { name, topic, timetable, .. }| {
        let last_run_ms = stored.get(&name).and_then(|row| row.last_tick_ms);
        // A tick is published only once, so the next one is after both now and the last one.
        let next_run_ms = timetable.next_after(stored.now_ms.max(last_run_ms.unwrap_or(0)));
        let cron = timetable.expression().into();
        let timezone = timetable.zone().into();
        ScheduleStatus { name, topic, cron, timezone, last_run_ms, next_run_ms }
    };
    Ok(schedules.into_iter().map(status).collect())
}
