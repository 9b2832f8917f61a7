//! Frees the messages that were held for their key, once their topic is no longer ordered or
//! limited by key. They would otherwise keep waiting for the key's other messages.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::plugins::Plugins;
use outboxd_core::Order;
use outboxd_store::{OutboxAdmin, OutboxError};
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::cadence::Cadence;

/// The most rows in one statement.
const BATCH: u32 = 1000;
/// The most statements per topic in one pass. If two relays have different manifests, one holds the
/// messages that the other releases, and an unbounded pass would never end.
const BATCHES_MAX: u32 = 100;
const EVERY: Duration = Duration::from_secs(5);

/// Runs [`unorder`] every few seconds until `end` is cancelled. Failures are logged, and listed
/// among the relay's problems.
pub async fn unorder_until(
    store: Arc<dyn OutboxAdmin>,
    handlers: Arc<dyn Plugins>,
    end: impl Into<Cadence>,
) {
    let mut cadence: Cadence = end.into();
    let mut outage = cadence.outage("keys", "releasing messages that were held for their key");
    loop {
        let released = unorder(&*store, &*handlers, &cadence.end).await;
        // If nothing was left to free, the cadence may skip passes while the outbox is idle.
        let is_done = matches!(released, Ok(0));
        outage.track(&released);
        if !cadence.next(EVERY, is_done).await {
            return;
        }
    }
}

/// Frees the held messages of all topics that are no longer ordered or limited by key, and returns
/// the number of changed rows. Unrouted topics are skipped: their messages wait anyway, and their
/// plugin may return with ordering.
pub async fn unorder(
    store: &dyn OutboxAdmin,
    handlers: &dyn Plugins,
    end: &CancellationToken,
) -> Result<u64, OutboxError> {
    let mut total = 0;
    let is_unordered =
        |topic: &String| handlers.route(topic).is_some_and(|route| route.order == Order::None);
    // The store also lists the topics that were once ordered. Only the route says which still are.
    for topic in store.ordered_topics().await?.into_iter().filter(is_unordered) {
        let mut changed = 0;
        for _ in 0..BATCHES_MAX {
            if end.is_cancelled() {
                break;
            }
            match store.unorder(&topic, BATCH).await? {
                0 => break,
                rows => changed += rows,
            }
        }
        if changed > 0 {
            info!(
                "topic {topic:?} is no longer ordered or limited by key: the messages that were held for their key are released"
            );
        }
        total += changed;
    }
    Ok(total)
}
