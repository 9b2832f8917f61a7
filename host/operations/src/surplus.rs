//! Discards the copies that a relay made for a missing subscriber that has not returned.

use std::time::Duration;

use outboxd_store::{Intervention, OutboxAdmin, Period, Selection, StoreError};
use tokio::time::Instant;
use tracing::{info, warn};
use uuid::Uuid;

use super::activity::Activity;
use super::bulk::{self, Change};
use super::format::counted;

/// The most IDs that are read at once.
const PAGE: u32 = 100_000;

/// Discards the topic's messages that were added `since` then and have had no attempt.
pub async fn discard(store: &dyn OutboxAdmin, topic: &str, since: Instant) -> Result<(), StoreError> {
    if had_attempts(store, topic, since.elapsed() / 2).await? {
        info!("the copies in {topic:?} are not discarded, because another relay delivers them");
        return Ok(());
    }
    loop {
        let ids = store.deploys()?.untried(topic, since.elapsed(), PAGE).await?;
        if ids.is_empty() {
            return Ok(());
        }
        let done = bulk::change(store, Change::Discard, &Selection::Found(ids), u64::MAX, &|_| {}).await;
        match done.map_err(|broken| broken.error)?.changed {
            0 => return Ok(()),
            count => record(store, topic, count).await,
        }
    }
}

/// Looks at the whole minutes `within` this time. Without the rollups, as on schema 4, no attempt is known.
async fn had_attempts(store: &dyn OutboxAdmin, topic: &str, within: Duration) -> Result<bool, StoreError> {
    let rollups = match store.tallies(Period::Hour).await {
        Err(error) if error.is_missing_object() => return Ok(false),
        rollups => rollups?,
    };
    let curves = Activity::new(&rollups, Period::Hour, &[topic.into()], true).total;
    let slots = within.as_millis() as usize / Period::Hour.slot_ms() as usize;
    Ok([curves.delivered, curves.failed].iter().any(|curve| curve.iter().rev().take(slots).any(|count| *count > 0)))
}

async fn record(store: &dyn OutboxAdmin, topic: &str, count: u64) {
    let what = format!("topic {topic:?}, whose subscriber was removed");
    info!("discarded {} of {what}; a redrive with --reason discarded restores them", counted(count, "untried message"));
    let entry = Intervention {
        id: Uuid::now_v7().to_string(),
        who: "outboxd".into(),
        via: "relay".into(),
        action: "discard".into(),
        what,
        changed: i64::try_from(count).ok(),
        ..Intervention::default()
    };
    if let Err(error) = store.keep(&entry).await {
        warn!("the discard in {topic:?} is missing from the audit log: {error}");
    }
}
