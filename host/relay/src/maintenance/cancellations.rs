//! Completes the cancellations that producers record, and purges old replace keys.
//!
//! A producer that cancels messages deletes the waiting ones itself, and records the cancellation.
//! The relay does the rest: it deletes messages that were in flight, frees their keys, and passes
//! the cancellation on to their copies.
//!
//! Both tasks wait between passes with [`Cadence::next`], which returns false when they must end.
//! After a pass that left no work, it can also wait until there is activity in the outbox.

use std::sync::Arc;
use std::time::Duration;

use outboxd_store::{OutboxAdmin, OutboxError};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::cadence::Cadence;

/// The most rows in one statement.
const BATCH: u32 = 1000;
/// The shortest interval between passes, which is used while producers keep cancelling or
/// replacing.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// A replace key is kept this long, so that a replacement still supersedes copies that wait for a
/// subscriber.
const REPLACE_KEY_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
const PURGE_EVERY: Duration = Duration::from_secs(600);

/// Completes cancellations until `end` is cancelled, at least once per `poll_interval` while the
/// outbox is active. If the first message of an ordered key is cancelled, the key's other messages
/// wait for this.
pub async fn complete_until(
    store: Arc<dyn OutboxAdmin>,
    poll_interval: Duration,
    end: impl Into<Cadence>,
) {
    let mut cadence: Cadence = end.into();
    let mut outage = cadence.outage("cancellations", "completing cancellations");
    let mut pause = poll_interval;
    loop {
        let started = Instant::now();
        let completed = store.complete_cancellations(BATCH).await;
        let is_done = matches!(completed, Ok(0));
        pause = match completed {
            Ok(completed) => {
                outage.over();
                next_pause(completed, started.elapsed(), pause).min(poll_interval)
            }
            // `note` reports the failure, and returns the backoff delay.
            Err(error) => outage.note(&error),
        };
        if !cadence.next(pause, is_done).await {
            return;
        }
    }
}

/// Returns the delay before the next pass. It doubles while there is nothing to do, and is zero
/// after a full batch. Otherwise it keeps passes to a fifth of the time, because each may read a
/// large backlog of copies.
fn next_pause(completed: u64, took: Duration, last_pause: Duration) -> Duration {
    match completed {
        0 => last_pause.saturating_mul(2).max(PAUSE_MIN),
        full if full >= u64::from(BATCH) => Duration::ZERO,
        _ => (took * 4).max(PAUSE_MIN),
    }
}

/// Completes the cancellations that can be completed now, and returns how many.
pub async fn complete(
    store: &dyn OutboxAdmin,
    end: &CancellationToken,
) -> Result<u64, OutboxError> {
    let mut total = 0;
    while !end.is_cancelled() {
        match store.complete_cancellations(BATCH).await? {
            0 => break,
            completed => total += completed,
        }
    }
    Ok(total)
}

/// Purges old replace keys every few minutes until `end` is cancelled.
pub async fn purge_replace_keys_until(store: Arc<dyn OutboxAdmin>, end: impl Into<Cadence>) {
    let mut cadence: Cadence = end.into();
    let mut outage = cadence.outage("retention", "purging replace keys");
    let mut pause = PURGE_EVERY;
    // The pause is only shortened after a full batch or an error, so the regular one means that no
    // work is left.
    while cadence.next(pause, pause == PURGE_EVERY).await {
        pause = PURGE_EVERY;
        match store.purge_replacements(REPLACE_KEY_RETENTION, BATCH).await {
            Ok(purged) if purged >= u64::from(BATCH) => pause = PAUSE_MIN,
            Ok(_) => outage.over(),
            Err(error) => {
                outage.note(&error);
                pause = super::purge::RETRY_AFTER;
            }
        }
    }
}
