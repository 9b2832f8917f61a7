//! What this relay has recently done in one outbox. It is kept in memory for the admin UI, the
//! readiness check and the summary of `run --once`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use outboxd_base::problems::Reports;
use outboxd_store::Tally;
use parking_lot::Mutex;
use serde::Serialize;

use super::rollups::Tallying;
use super::stop_reasons::StopReasons;
use super::waits::LatestWaits;
use super::writes::Writes;
use crate::maintenance::Activity;

const FAILURES_MAX: usize = 50;

/// The totals of this relay's attempts in one outbox, its latest errors, and its current problems.
#[derive(Default)]
pub struct Recent {
    /// The counts for the admin UI's charts.
    pub tallying: Tallying,
    /// Whether the database accepts the delivery loop's statements.
    pub writes: Writes,
    /// What stops delivery: the outbox belongs to another environment, or a part of it is missing.
    pub stop_reasons: StopReasons,
    /// The current failures of the outbox's tasks.
    pub reports: Reports,
    /// Tells the background tasks that the outbox may have changed, so they can skip idle ones.
    pub activity: Activity,
    /// How long failed and held messages have been waiting.
    pub waits: Arc<LatestWaits>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    failures: VecDeque<Failure>,
    /// Attempts since the start, by result.
    results: BTreeMap<&'static str, u64>,
}

/// The key in `results` for messages that were fanned out, which means that they were only copied
/// for their subscribers or endpoints. They count as delivered too.
const ROUTED: &str = "routed";

/// An attempt that did not deliver.
#[derive(Clone, Debug, Serialize)]
pub struct Failure {
    /// Milliseconds since the epoch, on this host's clock.
    pub at_ms: i64,
    pub id: String,
    pub topic: String,
    pub reason: String,
    pub error: String,
}

impl Recent {
    /// Returns why the relay delivers nothing although the database responds.
    pub fn why_stopped(&self) -> Option<String> {
        let StopReasons { mismatch, schema } = &self.stop_reasons;
        let reason = mismatch.borrow().clone().or_else(|| schema.borrow().clone());
        if reason.is_none() && self.writes.are_failing() {
            return Some("the relay cannot write to the database; see its log".into());
        }
        reason
    }

    /// Counts attempts that delivered, for the charts only. [`Recent::settled`] adds to the totals.
    pub fn delivered(&self, topic: &str, count: u64) {
        self.tallying.note(Tally {
            topic: topic.into(),
            delivered: count as i64,
            ..Tally::default()
        });
    }

    /// Counts messages that the host has copied for their recipients.
    pub(super) fn routed(&self, topic: &str, count: u64) {
        self.settled(ROUTED, count);
        self.tallying.note(Tally {
            topic: topic.into(),
            cause: Tally::ROUTED.into(),
            delivered: count as i64,
            ..Tally::default()
        });
    }

    /// Removes the latest failures of these messages.
    pub fn forget_failures(&self, ids: &[String]) {
        self.state.lock().failures.retain(|failure| !ids.contains(&failure.id));
    }

    /// Counts a failed attempt for the charts, which group it by `cause`, and adds it to the latest
    /// failures.
    pub fn failed(&self, cause: String, failure: Failure) {
        self.tallying.note(Tally {
            topic: failure.topic.clone(),
            cause,
            failed: 1,
            ..Tally::default()
        });
        let mut state = self.state.lock();
        state.failures.truncate(FAILURES_MAX - 1);
        state.failures.push_front(failure);
    }

    /// Adds attempts to the total of `result`, a name from `Transition::result` such as "retry".
    pub fn settled(&self, result: &'static str, count: u64) {
        *self.state.lock().results.entry(result).or_default() += count;
    }

    /// Adds the totals of another outbox.
    pub fn add_totals(&self, other: &Recent) {
        let results = other.state.lock().results.clone();
        results.into_iter().for_each(|(result, count)| self.settled(result, count));
    }

    /// Summarizes all attempts since startup in one line.
    pub fn summary(&self) -> String {
        let mut results = self.state.lock().results.clone();
        let routed = results.get(ROUTED).copied().unwrap_or(0);
        // Routed messages were also counted as delivered.
        results.entry("delivered").and_modify(|count| *count = count.saturating_sub(routed));
        results.retain(|_, count| *count > 0);
        let descriptions = [
            ("delivered", "delivered"),
            ("retry", "waiting for a retry"),
            ("dead", "dead"),
            ("released", "released without an attempt"),
        ];
        let mut counts = Vec::new();
        for (result, description) in descriptions {
            if let Some(count) = results.get(result) {
                counts.push(format!("{count} {description}"));
            }
        }
        if !counts.is_empty() {
            counts.join(", ")
        } else if routed == 0 {
            "no message was due that a plugin handles".into()
        } else {
            "nothing was delivered: the due messages were only routed".into()
        }
    }

    /// Lists the latest failures, the newest first.
    pub fn failures(&self) -> Vec<Failure> {
        self.state.lock().failures.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_failures_are_kept() {
        let recent = Recent::default();
        for n in 0..2 * FAILURES_MAX as i64 {
            let failure = Failure {
                at_ms: n,
                id: String::new(),
                topic: String::new(),
                reason: String::new(),
                error: String::new(),
            };
            recent.failed("trap".into(), failure);
        }

        let failures = recent.failures();
        assert_eq!(
            (failures.len(), failures[0].at_ms),
            (FAILURES_MAX, 2 * FAILURES_MAX as i64 - 1)
        );
    }
}
