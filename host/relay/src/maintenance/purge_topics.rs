//! Deletes finished messages by the rules of `[retention.topics]`.
//!
//! No index has both the topic and the time, so this pages through the index of the time. Each minute it reads only the
//! messages that have just reached one of the periods. A slow sweep beside that finds the rest: older ones, and those that
//! were locked or blocked their key.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use outboxd_core::MessageId;
use outboxd_core::retention::{Periods, TopicRetention};
use outboxd_store::{Finished, FinishedMessage, OutboxAdmin, StoreError};
use tokio::time::{Instant, sleep};
use tracing::info;

use super::cadence::Cadence;
use super::purge::{BATCH, EVERY, PAUSE, word};

const STATES: [Finished; 2] = [Finished::Delivered, Finished::Dead];

/// The time from the end of a sweep to the next, unless the configuration is reloaded.
const SWEEP_EVERY: Duration = Duration::from_secs(6 * 3600);

/// How long after its timestamp a result may be committed.
const COMMIT_DELAY_MAX: Duration = Duration::from_secs(15);

/// Purges until `end` is cancelled. A change of the rules applies from the next page.
pub async fn purge_until(store: Arc<dyn OutboxAdmin>, rules: Arc<ArcSwap<TopicRetention>>, end: impl Into<Cadence>) {
    let purger = Purger { store, rules, cadence: end.into() };
    tokio::join!(purger.keep_up(), purger.keep_sweeping());
}

struct Purger {
    store: Arc<dyn OutboxAdmin>,
    rules: Arc<ArcSwap<TopicRetention>>,
    cadence: Cadence,
}

impl Purger {
    async fn keep_up(&self) {
        let mut outage = self.cadence.outage("retention", "purging by topic");
        let mut done_until = Instant::now();
        while self.wait(EVERY).await {
            let started = Instant::now();
            match self.purge_expired_since(done_until).await {
                Ok(()) => {
                    outage.over();
                    done_until = started;
                }
                Err(error) => _ = outage.note(&error),
            }
        }
    }

    async fn purge_expired_since(&self, since: Instant) -> Result<(), StoreError> {
        for state in STATES {
            for period in self.periods(state).distinct() {
                self.purge(state, period..=period + since.elapsed() + COMMIT_DELAY_MAX).await?;
            }
        }
        Ok(())
    }

    async fn keep_sweeping(&self) {
        let mut outage = self.cadence.outage("retention", "purging old messages by topic");
        let mut swept: Option<(Arc<TopicRetention>, Instant)> = None;
        loop {
            let rules = self.rules.load_full();
            if swept.as_ref().is_none_or(|(by, at)| !Arc::ptr_eq(by, &rules) || at.elapsed() >= SWEEP_EVERY) {
                match self.sweep().await {
                    Ok(()) => {
                        outage.over();
                        swept = Some((rules, Instant::now()));
                    }
                    Err(error) => _ = outage.note(&error),
                }
            }
            if !self.wait(EVERY).await {
                return;
            }
        }
    }

    async fn sweep(&self) -> Result<(), StoreError> {
        for state in STATES {
            if let Some(shortest) = self.periods(state).distinct().pop_first() {
                self.purge(state, shortest..=Duration::MAX).await?;
            }
        }
        Ok(())
    }

    async fn purge(&self, state: Finished, mut ages: RangeInclusive<Duration>) -> Result<(), StoreError> {
        let store = self.store.contents()?;
        let mut last = None;
        let mut purged = 0;
        loop {
            let mut page = store.finished(state, ages.clone(), last.as_ref(), BATCH).await?;
            for (period, ids) in expired(&page, &self.periods(state)) {
                purged += store.purge_ids(&ids, state, period).await?;
            }
            if page.len() < BATCH as usize || !self.wait(PAUSE).await {
                break;
            }
            last = page.pop();
            // The unread messages keep aging, so only the cursor bounds the later pages.
            ages = *ages.start()..=Duration::MAX;
        }
        if purged > 0 {
            info!("purged {purged} {} messages by [retention.topics]", word(state));
        }
        Ok(())
    }

    fn periods(&self, state: Finished) -> Periods {
        let rules = self.rules.load();
        if state == Finished::Dead { rules.dead.clone() } else { rules.delivered.clone() }
    }

    /// Returns false if the task must end.
    async fn wait(&self, time: Duration) -> bool {
        self.cadence.end.run_until_cancelled(sleep(time)).await.is_some()
    }
}

/// Groups the messages that have outlived their period by that period.
fn expired(page: &[FinishedMessage], periods: &Periods) -> BTreeMap<Duration, Vec<MessageId>> {
    let mut expired = BTreeMap::<_, Vec<_>>::new();
    for message in page {
        if let Some(period) = periods.of(&message.topic).filter(|period| message.age >= *period) {
            expired.entry(period).or_default().push(message.id);
        }
    }
    expired
}
