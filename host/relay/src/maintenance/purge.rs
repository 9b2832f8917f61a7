//! Deletes finished messages after their retention period, in small batches that keep locks short.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use outboxd_core::State;
use outboxd_store::{Finished, OutboxAdmin};
use tracing::info;

use super::cadence::Cadence;

/// How long finished messages are kept. `None` means forever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Zero makes the settle itself delete the message. Default 7 days.
    pub delivered: Option<Duration>,
    /// Default: forever.
    pub dead: Option<Duration>,
}

impl Default for Retention {
    fn default() -> Self {
        Retention { delivered: Some(Duration::from_secs(7 * 24 * 3600)), dead: None }
    }
}

/// The most rows in one statement.
pub(super) const BATCH: u32 = 1000;
/// The interval between purges.
pub(super) const PURGE_EVERY: Duration = Duration::from_secs(60);
/// The delay after a failure.
pub(super) const RETRY_AFTER: Duration = Duration::from_secs(10);
/// The delay between batches, which keeps a purge from starving claims and settles.
pub(super) const BATCH_DELAY: Duration = Duration::from_millis(50);

/// Purges every minute until `end` is cancelled. A change to `retention` applies from the next
/// purge. `end` is a cancellation token, or a [`Cadence`], which can also skip passes in an idle
/// outbox.
pub async fn purge_until(
    store: Arc<dyn OutboxAdmin>,
    retention: Arc<ArcSwap<Retention>>,
    end: impl Into<Cadence>,
) {
    let mut cadence: Cadence = end.into();
    let mut outage = cadence.outage("retention", "purging");
    loop {
        let mut wait = PURGE_EVERY;
        let mut result = Ok(());
        let retention = **retention.load();
        for (state, period) in
            [(Finished::Delivered, retention.delivered), (Finished::Dead, retention.dead)]
        {
            let Some(older_than) = period else { continue };
            match store.purge(state, older_than, BATCH).await {
                Ok(0) => {}
                Ok(purged) => {
                    info!(
                        "purged {purged} messages that were {} for more than {}",
                        state_name(state),
                        humantime::format_duration(older_than)
                    );
                    if purged >= u64::from(BATCH) {
                        wait = BATCH_DELAY;
                    }
                }
                Err(error) => {
                    result = Err(error);
                    wait = wait.min(RETRY_AFTER);
                }
            }
        }
        outage.track(&result);
        // A shorter wait means that this pass has left work.
        let is_done = wait == PURGE_EVERY;
        if !cadence.next(wait, is_done).await {
            return;
        }
    }
}

pub(super) fn state_name(state: Finished) -> &'static str {
    match state {
        Finished::Delivered => State::Delivered.as_str(),
        Finished::Dead => State::Dead.as_str(),
    }
}

#[cfg(test)]
mod tests {
    use outboxd_core::{Lane, Order, Settlement, Transition};
    use outboxd_fakes::Shortcuts as _;
    use outboxd_fakes::{MemoryMessage, MemoryStore};
    use outboxd_store::MessageFilter;
    use outboxd_store::delivery::DeliveryStore as _;
    use tokio::time::sleep;
    use tokio_util::sync::CancellationToken;

    use super::*;

    /// Longer than any wait between two rounds.
    const ROUND: Duration = Duration::from_secs(61);

    async fn store_with_a_delivered_message() -> Arc<MemoryStore> {
        let store = Arc::new(MemoryStore::default());
        store.put(MemoryMessage {
            topic: "a".into(),
            payload: b"{}".to_vec(),
            ..MemoryMessage::default()
        });
        let lanes = [Lane::new("a", 1, Order::None)];
        let claim = store
            .claim_oldest(&lanes, Duration::from_secs(30), u32::MAX)
            .await
            .unwrap()
            .claims
            .remove(0);
        let transition = Transition::Delivered;
        store.settle(&[Settlement::of(&claim, transition)]).await.unwrap();
        store
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_retention_applies_from_the_next_purge() {
        let store = store_with_a_delivered_message().await;
        let retention_of = |delivered| Retention { delivered, dead: None };
        let retention = Arc::new(ArcSwap::from_pointee(retention_of(None)));
        let end = CancellationToken::new();
        let purger = tokio::spawn(purge_until(store.clone(), retention.clone(), end.clone()));
        let rows = async || store.list(&MessageFilter::default(), None, 10).await.unwrap().len();

        sleep(ROUND).await;
        assert_eq!(rows().await, 1, "kept forever");
        retention.store(Arc::new(retention_of(Some(Duration::from_secs(1)))));
        sleep(ROUND).await;
        assert_eq!(rows().await, 0);

        end.cancel();
        purger.await.unwrap();
    }
}
