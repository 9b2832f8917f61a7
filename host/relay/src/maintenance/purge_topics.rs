//! Deletes finished messages by the rules of `[retention.topics]`, which give each topic its own
//! retention period.
//!
//! No index has both the topic and the time, so this pages through the index of the time, and
//! checks each message's topic. Two loops do that. One runs every minute, and reads only the
//! messages whose age has just reached one of the periods. The other is a slow *sweep* that finds
//! the rest: older messages, and those that couldn't be deleted because they were locked or blocked
//! their key.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use outboxd_core::MessageId;
use outboxd_core::retention::{Periods, TopicRetention};
use outboxd_store::{Finished, FinishedMessage, OutboxAdmin, OutboxError};
use tokio::time::{Instant, sleep};
use tracing::info;

use super::cadence::Cadence;
use super::purge::{BATCH, BATCH_DELAY, PURGE_EVERY, state_name};

const STATES: [Finished; 2] = [Finished::Delivered, Finished::Dead];

/// The time from the end of a sweep to the next, unless the configuration is reloaded.
const SWEEP_EVERY: Duration = Duration::from_secs(6 * 3600);

/// How long after its timestamp a result may be committed.
const COMMIT_DELAY_MAX: Duration = Duration::from_secs(15);

/// Purges until `end` is cancelled. A change of the rules applies from the next page.
pub async fn purge_until(
    store: Arc<dyn OutboxAdmin>,
    rules: Arc<ArcSwap<TopicRetention>>,
    end: impl Into<Cadence>,
) {
    let purger = Purger { store, rules, cadence: end.into() };
    tokio::join!(purger.purge_every_minute(), purger.sweep_periodically());
}

struct Purger {
    store: Arc<dyn OutboxAdmin>,
    rules: Arc<ArcSwap<TopicRetention>>,
    /// Has the token that ends the task, and creates each loop's `Outage`, which logs its failures
    /// and lists them as a problem until a pass succeeds.
    cadence: Cadence,
}

impl Purger {
    /// Purges the messages that have expired since the last pass, every minute.
    async fn purge_every_minute(&self) {
        let mut outage = self.cadence.outage("retention", "purging by topic");
        let mut done_until = Instant::now();
        while self.wait(PURGE_EVERY).await {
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

    /// Purges the messages whose age has reached one of the periods after `since`.
    async fn purge_expired_since(&self, since: Instant) -> Result<(), OutboxError> {
        for state in STATES {
            for period in self.periods(state).distinct() {
                // With a period of 1 h and a last pass 1 min ago, this reads the ages from 60 to 61
                // min, plus a margin for results that the last pass could not see yet.
                self.purge(state, period..=period + since.elapsed() + COMMIT_DELAY_MAX).await?;
            }
        }
        Ok(())
    }

    /// Sweeps at the start, whenever the rules are reloaded, and every few hours.
    async fn sweep_periodically(&self) {
        let mut outage = self.cadence.outage("retention", "purging old messages by topic");
        let mut last_sweep: Option<(Arc<TopicRetention>, Instant)> = None;
        loop {
            let rules = self.rules.load_full();
            let is_due = last_sweep.as_ref().is_none_or(|(swept_rules, at)| {
                let were_rules_reloaded = !Arc::ptr_eq(swept_rules, &rules);
                were_rules_reloaded || at.elapsed() >= SWEEP_EVERY
            });
            if is_due {
                match self.sweep().await {
                    Ok(()) => {
                        outage.over();
                        last_sweep = Some((rules, Instant::now()));
                    }
                    Err(error) => _ = outage.note(&error),
                }
            }
            if !self.wait(PURGE_EVERY).await {
                return;
            }
        }
    }

    /// Checks every finished message that is older than the shortest period.
    async fn sweep(&self) -> Result<(), OutboxError> {
        for state in STATES {
            if let Some(shortest) = self.periods(state).distinct().pop_first() {
                self.purge(state, shortest..=Duration::MAX).await?;
            }
        }
        Ok(())
    }

    /// Reads the messages whose age is within `ages`, and deletes those that are older than their
    /// topic's period.
    async fn purge(
        &self,
        state: Finished,
        mut ages: RangeInclusive<Duration>,
    ) -> Result<(), OutboxError> {
        let store = &self.store;
        let mut cursor = None;
        let mut purged = 0;
        loop {
            let mut page = store.finished(state, ages.clone(), cursor.as_ref(), BATCH).await?;
            for (period, ids) in expired(&page, &self.periods(state)) {
                purged += store.purge_ids(&ids, state, period).await?;
            }
            if page.len() < BATCH as usize || !self.wait(BATCH_DELAY).await {
                break;
            }
            cursor = page.pop();
            // The unread messages keep aging, and could pass the upper bound before they are read.
            // So the later pages have none: they start after the cursor.
            ages = *ages.start()..=Duration::MAX;
        }
        if purged > 0 {
            info!("purged {purged} {} messages by [retention.topics]", state_name(state));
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

/// Returns the messages that are older than their topic's period, grouped by that period.
fn expired(page: &[FinishedMessage], periods: &Periods) -> BTreeMap<Duration, Vec<MessageId>> {
    let mut expired = BTreeMap::<_, Vec<_>>::new();
    for message in page {
        if let Some(period) = periods.of(&message.topic).filter(|period| message.age >= *period) {
            expired.entry(period).or_default().push(message.id);
        }
    }
    expired
}
