//! Checks that the outbox can record the ticks of the plugins' schedules.

use outboxd_base::times::moment;
use outboxd_store::{Finding, OutboxAdmin, OutboxError, TableName};

use super::manifests::PluginFolder;

/// Returns `None` if no plugin has a schedule.
pub async fn examine(
    store: &dyn OutboxAdmin,
    outbox: &TableName,
    folder: &PluginFolder,
) -> Result<Option<Finding>, OutboxError> {
    const CHECK: &str = "schedules";
    let mut schedules = folder.plugins.iter().flat_map(|manifest| &manifest.schedules).peekable();
    if schedules.peek().is_none() {
        return Ok(None);
    }
    let table = outbox.derived("schedules");
    let stored = match store.schedules().await {
        Err(why) if why.is_broken() => {
            let advice =
                "run \"outboxd migrate\", and the statements that \"outboxd privileges\" prints";
            return Ok(Some(Finding::fail(
                CHECK,
                format!("none can run: {}", why.reason()),
                advice,
            )));
        }
        stored => stored?,
    };
    // A schedule whose last tick is in the future waits until that time has passed.
    let future_tick = schedules.find_map(|schedule| {
        let last_tick_ms = stored.get(&schedule.name)?.last_tick_ms?;
        (last_tick_ms > stored.now_ms).then_some((&schedule.name, last_tick_ms))
    });
    Ok(Some(match future_tick {
        None => Finding::ok(CHECK, "the outbox records their ticks"),
        Some((name, tick)) => Finding::warn(
            CHECK,
            format!(
                "{name:?} waits until {}, the time of its last tick; the database's clock went back",
                moment(tick)
            ),
            format!("to restart it now, delete its row from {table}"),
        ),
    }))
}
