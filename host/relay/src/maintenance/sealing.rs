//! Seals the secrets that applications have written through SQL.
//!
//! No index finds those rows, because it would cost every write. So the pause between two passes
//! grows with the time that reading the table takes.

use std::sync::Arc;
use std::time::Duration;

use outboxd_store::{OutboxAdmin, Sealing};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::cadence::Cadence;

const EVERY: Duration = Duration::from_secs(2);
/// The pause for one of several outboxes, since thousands of idle ones must cost little.
const EVERY_IN_FLEET: Duration = Duration::from_secs(60);
/// The pause is at least this many times as long as the pass's last read.
const PAUSE_FACTOR: u32 = 100;

/// Runs until the cadence ends. Without a key, it returns at once.
pub async fn seal_until(store: Arc<dyn OutboxAdmin>, mut cadence: Cadence) {
    if store.endpoint_keys().first_id().is_err() {
        return;
    }
    let mut outage = cadence.outage("endpoints", "sealing endpoints' secrets");
    let pause_min = if cadence.skips_passes() { EVERY_IN_FLEET } else { EVERY };
    let mut pause = Duration::ZERO;
    // Adding an endpoint is no activity that the relay notices, so no pass is skipped.
    let waits_for_activity = false;
    while cadence.next(pause, waits_for_activity).await {
        let (result, last_read) = pass(&*store, &cadence.end).await;
        pause = (last_read * PAUSE_FACTOR).clamp(pause_min, EVERY_IN_FLEET);
        outage.track(&result);
    }
}

/// Makes one pass, for `run --once`.
pub async fn seal_once(store: &dyn OutboxAdmin, end: &CancellationToken) {
    if store.endpoint_keys().first_id().is_ok()
        && let (Err(error), _) = pass(store, end).await
    {
        warn!("cannot seal endpoints' secrets: {error}");
    }
}

/// Also returns how long its last read took.
async fn pass(store: &dyn OutboxAdmin, end: &CancellationToken) -> (Result<(), String>, Duration) {
    let mut after = Some(String::new());
    let mut result = Ok(());
    let mut last_read = Duration::ZERO;
    while let Some(id) = after.take().filter(|_| !end.is_cancelled()) {
        let started = Instant::now();
        match store.seal_endpoints(Sealing::Plain, &id).await {
            Ok(mut page) => {
                result = result.and(page.errors.pop().map_or(Ok(()), Err));
                after = page.next;
            }
            Err(error) => result = Err(error.to_string()),
        }
        last_read = started.elapsed();
    }
    (result, last_read)
}
