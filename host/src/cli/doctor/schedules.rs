//! Checks that the outbox can record the ticks of the plugins' schedules.

use outboxd_base::times::moment;
use outboxd_store::{Finding, Notify, Store, StoreError, StoreOptions};

use super::manifests::Folder;

/// Returns `None` if no plugin has a schedule, or if the database is unavailable, which another check reports.
pub async fn examine(options: StoreOptions, folder: &Folder) -> Option<Finding> {
    const CHECK: &str = "schedules";
    let mut schedules = folder.plugins.iter().flat_map(|manifest| &manifest.schedules).peekable();
    schedules.peek()?;
    let table = options.table.derived("schedules");
    let store = Store::connect(&StoreOptions { notify: Notify::PollOnly, ..options }).await.ok()?;
    let stored = match store.admin.schedules().await {
        Err(StoreError::Broken(why)) => {
            let advice = "run \"outboxd migrate\", and the statements that \"outboxd privileges\" prints";
            return Some(Finding::fail(CHECK, format!("none can run: {why}"), advice));
        }
        stored => stored.ok()?,
    };
    if let Some(warning) = schedules.clone().find_map(|schedule| schedule.timetable.warning()) {
        return Some(Finding::warn(CHECK, warning, "change `cron` in the manifest"));
    }
    let ahead = schedules.find_map(|schedule| {
        Some((&schedule.name, stored.get(&schedule.name)?.last_tick_ms.filter(|tick| *tick > stored.now_ms)?))
    });
    Some(match ahead {
        None => Finding::ok(CHECK, "the outbox records their ticks"),
        Some((name, tick)) => Finding::warn(
            CHECK,
            format!("{name:?} waits until {}, the time of its last tick; the database's clock went back", moment(tick)),
            format!("to restart it now, delete its row from {table}"),
        ),
    })
}
