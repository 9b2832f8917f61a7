//! Tells the delivery loop what written results have made due.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::failure::Previous;
use outboxd_core::{Claim, FollowUp, Settlement, Transition};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::result_batch::ResultBatch;

/// The changes that the delivery loop has not seen yet.
#[derive(Default)]
pub struct Changes {
    /// Notified when the time has changed at which a message or a key is due. A quiet relay then
    /// has to ask the database for the next due time, since those use the database's clock.
    pub due_time: Notify,
    /// Notified when the waker has made messages due.
    pub woken: Arc<Notify>,
    /// The topics with a message that shouldn't wait for a round: a copy, a follow-up, or the next
    /// message of a key. Each has the earliest time at which one can start.
    unblocked: Mutex<HashMap<Arc<str>, Instant>>,
    has_unblocked: Notify,
}

impl Changes {
    /// Records a batch that was written, and has claimed these successors.
    pub fn record(&self, batch: &ResultBatch, successors: &[(Claim, Previous)]) {
        if batch.settlements.iter().any(schedules_work) {
            self.due_time.notify_one();
        }
        let published = batch.settlements.iter().flat_map(Settlement::published);
        let dead_letter_events = batch.settlements.iter().flat_map(|settlement| &settlement.events);
        let topics: HashSet<&str> = published
            .filter_map(topic_if_due_now)
            .chain(dead_letter_events.map(|event| &*event.topic))
            .collect();
        let now = Instant::now();
        let published = topics.into_iter().map(|topic| (topic, Duration::ZERO));
        for (topic, after) in published.chain(freed_keys(batch, successors)) {
            let mut unblocked = self.unblocked.lock();
            let at = unblocked.entry(topic.into()).or_insert(now + after);
            *at = (now + after).min(*at);
            self.has_unblocked.notify_one();
        }
    }

    /// Takes the topics that are unblocked by now.
    pub fn take_unblocked(&self, now: Instant) -> HashSet<Arc<str>> {
        self.unblocked.lock().extract_if(|_, at| *at <= now).map(|(topic, _)| topic).collect()
    }

    /// Waits until there are topics to take. This is safe to cancel.
    pub async fn wait_for_unblocked(&self) {
        loop {
            let earliest = self.unblocked.lock().values().min().copied();
            match earliest {
                Some(at) if at <= Instant::now() => return,
                Some(at) => drop(timeout_at(at, self.has_unblocked.notified()).await),
                None => self.has_unblocked.notified().await,
            }
        }
    }
}

/// Returns whether the settlement makes something due later: a retry, a key after its pause, or a
/// delayed follow-up.
fn schedules_work(settlement: &Settlement) -> bool {
    let is_retried =
        matches!(settlement.transition, Transition::Pending { .. } | Transition::Released { .. });
    let pauses_key = !settlement.rest.time.is_zero();
    let is_delayed = |follow_up| topic_if_due_now(follow_up).is_none();
    is_retried || pauses_key || settlement.published().iter().any(is_delayed)
}

fn topic_if_due_now(follow_up: &FollowUp) -> Option<&str> {
    match follow_up {
        FollowUp::Copy { topic } => Some(topic),
        FollowUp::EndpointCopy(copy) => Some(&copy.topic),
        FollowUp::New(draft) => draft.delay.is_zero().then_some(&draft.topic),
    }
}

/// Returns the topics in which more keys with waiting messages were freed than successors claimed.
/// Each comes with the shortest pause of those keys.
fn freed_keys<'a>(
    batch: &'a ResultBatch,
    successors: &[(Claim, Previous)],
) -> impl Iterator<Item = (&'a str, Duration)> {
    let mut pauses: HashMap<&str, Vec<Duration>> = HashMap::new();
    for (settlement, resources) in batch.settlements.iter().zip(&batch.resources) {
        if resources.blocks_key && settlement.order.frees_key(&settlement.transition) {
            pauses.entry(&settlement.topic).or_default().push(settlement.rest.time);
        }
    }
    // A topic has successors only if none of its keys was paused.
    for (successor, _) in successors {
        pauses.get_mut(&*successor.message.topic).and_then(Vec::pop);
    }
    pauses.into_iter().filter_map(|(topic, pauses)| Some((topic, pauses.into_iter().min()?)))
}
