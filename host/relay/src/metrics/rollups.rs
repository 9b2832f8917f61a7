//! Collects the counts for the admin UI's charts.
//!
//! A [`Tally`] has the counts of one topic and failure cause. A *rollup* is the sum of such tallies
//! over an interval of time. A chart shows the rollups of a period, which it gets as [`Tallies`].
//!
//! [`Tallying`] adds up this relay's tallies in memory. To *share* them is to write them to the
//! rollup table, which all relays add to. One statement is sent per [`SHARE_EVERY`], and none if
//! nothing happened.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use outboxd_base::outage::Outage;
use outboxd_base::times::now_ms;
use outboxd_core::TOPIC_LABELS_MAX;
use outboxd_store::{Event, OutboxAdmin, OutboxError, Period, Tallies, Tally, TallySheet};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::gauges::Snapshot;
use super::unshared_facts::UnsharedFacts;
use crate::maintenance::Cadence;

/// How often a relay writes its counts, and the facts from which all relays learn of a stop.
pub const SHARE_EVERY: Duration = Duration::from_secs(10);

/// Shorter waits of a topic's oldest due message are not recorded, since they would only add noise
/// to the chart.
const WAIT_MS_MIN: i64 = 1000;

/// How long to stop querying after the database reports a missing table or privilege.
const PAUSE_AFTER_MISSING: Duration = Duration::from_secs(300);

/// Once the unwritten counts have this many pairs of a topic and a cause, further causes count
/// under [`OTHER_CAUSES`]. A topic's first cause is always kept.
const CAUSES_MAX: usize = 20;
const OTHER_CAUSES: &str = "other causes";

/// Longer topics, and topics beyond [`TOPIC_LABELS_MAX`], count only in the totals. Bytes.
const TOPIC_BYTES_MAX: usize = 255;

/// Adds up this relay's counts for one outbox, and writes them to the rollup table.
#[derive(Default)]
pub struct Tallying {
    unwritten: Mutex<Unwritten>,
    facts: Mutex<UnsharedFacts>,
    /// Held while counts are written.
    writing: tokio::sync::Mutex<()>,
    /// This relay's own rollups in memory, which the admin UI shows while the table is unavailable.
    own: Mutex<TallySheet>,
    /// The last error that said that the table or a privilege is missing, and when it occurred.
    missing: Mutex<Option<(Instant, OutboxError)>>,
}

/// The counts since the last write, by topic and cause.
#[derive(Default)]
struct Unwritten {
    topics: BTreeMap<String, BTreeMap<String, Tally>>,
    /// How many pairs of a topic and a failure cause there are, to apply [`CAUSES_MAX`].
    causes: usize,
}

impl Tallying {
    /// Adds to the unwritten counts.
    pub fn note(&self, mut tally: Tally) {
        let Unwritten { topics, causes } = &mut *self.unwritten.lock();
        let has_room_for_topic =
            topics.len() < TOPIC_LABELS_MAX || topics.contains_key(&tally.topic);
        if tally.topic.len() > TOPIC_BYTES_MAX || !has_room_for_topic {
            // A tally without a topic counts only in the totals.
            tally.topic.clear();
        }
        let sums = topics.entry(tally.topic.clone()).or_default();
        if tally.failed > 0 && !sums.contains_key(&tally.cause) {
            *causes += 1;
            // A topic's first cause may exceed the limit. If 50 topics fail at once, the chart of
            // each still says why.
            let topic_has_cause = || sums.values().any(|sum| sum.failed > 0);
            if *causes > CAUSES_MAX && topic_has_cause() {
                tally.cause = OTHER_CAUSES.into();
            }
        }
        sums.entry(tally.cause.clone()).and_modify(|sum| sum.add(&tally)).or_insert(tally);
    }

    /// Notes a delivery or a failure, to be written with the counts.
    pub(super) fn note_event(&self, topic: &str, event: Event, at: Instant) {
        self.facts.lock().note(topic, event, at);
    }

    /// Writes the unwritten counts. They are not written again after a failure, since the write
    /// may have been applied.
    ///
    /// It first waits for a write in flight, so that all earlier counts are in the table when it
    /// returns. Erasing a message relies on that, because a cause may quote the message.
    pub async fn share(&self, store: &dyn OutboxAdmin) {
        self.try_share(store).await;
    }

    /// Like [`Tallying::share`], but returns the result. It is `None` if there was nothing to
    /// write.
    async fn try_share(&self, store: &dyn OutboxAdmin) -> Option<Result<(), OutboxError>> {
        let _writing = self.writing.lock().await;
        let unwritten = std::mem::take(&mut *self.unwritten.lock());
        let tallies: Vec<Tally> =
            unwritten.topics.into_values().flat_map(BTreeMap::into_values).collect();
        let unshared = std::mem::take(&mut *self.facts.lock());
        let facts = unshared.to_facts();
        if tallies.is_empty() && facts.is_empty() {
            return None;
        }
        self.own.lock().add(now_ms(), &tallies);
        let written = self.query(store.add_tallies(&tallies, &facts)).await;
        if written.is_err() {
            self.facts.lock().restore(unshared);
        }
        Some(written)
    }

    /// Periodically writes the counts, and how long each topic's oldest due message has waited. It
    /// writes once more after `cadence` ends.
    pub async fn share_until(
        &self,
        store: &dyn OutboxAdmin,
        snapshot: Arc<ArcSwap<Snapshot>>,
        mut cadence: Cadence,
    ) {
        // This lists failing writes among the relay's problems. The problem is "on demand": it
        // expires unless it is reported again, since an idle relay makes no write that could clear
        // it.
        let mut outage = Outage::reported(
            cadence.reports.add_on_demand("rollups"),
            "writing the counts for the charts",
        );
        // Once everything is written, the next round can wait until the outbox is active again.
        let mut is_done = true;
        while cadence.next(SHARE_EVERY, is_done).await {
            for stats in &snapshot.load_full().topics {
                if let Some(waited_ms) = stats.oldest_due_ms.and_then(|ms| i64::try_from(ms).ok())
                    && waited_ms >= WAIT_MS_MIN
                {
                    self.note(Tally { topic: stats.topic.clone(), waited_ms, ..Tally::default() });
                }
            }
            let written = self.try_share(store).await;
            is_done = !matches!(written, Some(Err(_)));
            if let Some(written) = written {
                outage.track(&written);
            }
        }
        self.share(store).await;
    }

    /// Returns this outbox's rollups from the database, if it has them. "Fleet" here means all the
    /// relays that write them.
    pub async fn of_fleet(&self, store: &dyn OutboxAdmin, period: Period) -> Option<Tallies> {
        self.query(store.tallies(period)).await.ok()
    }

    /// Renames causes in this relay's own rollups, to remove what they quote of erased messages.
    pub fn rename_causes(&self, rename: impl Fn(&str) -> Option<String>) {
        self.own.lock().rename_causes(rename);
    }

    /// Returns the rollups of this relay alone, from memory.
    pub fn of_this_relay(&self, period: Period) -> Tallies {
        self.own.lock().read(now_ms(), period)
    }

    /// Runs a statement, unless the table or a privilege was recently missing. It then returns that
    /// error again.
    async fn query<T>(
        &self,
        statement: impl Future<Output = Result<T, OutboxError>>,
    ) -> Result<T, OutboxError> {
        let missing = self.missing.lock().clone();
        if let Some((_, error)) = missing.filter(|(since, _)| since.elapsed() < PAUSE_AFTER_MISSING)
        {
            return Err(error);
        }
        let result = statement.await;
        // The store reports a missing table or privilege as `Broken`.
        if let Err(error) = &result
            && error.is_broken()
        {
            *self.missing.lock() = Some((Instant::now(), error.clone()));
        }
        result
    }
}
