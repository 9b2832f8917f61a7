//! Limits the memory of unwritten follow-ups, and handles follow-ups that the database rejects.

use std::collections::BTreeSet;
use std::sync::Arc;

use outboxd_base::redact;
use outboxd_core::failure::dead_letter_event;
use outboxd_core::{
    Blame, Claim, Draft, FollowUp, Jitter, Message, Outcome, Reason, RetryPolicy, Settlement, Transition, decide,
    in_doubt,
};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The total size of unwritten follow-ups, which also bounds one transaction. A plugin starts no calls beyond it. Bytes.
const WAITING_BYTES_MAX: usize = 8 << 20;
/// The overhead charged per follow-up, which bounds the number of small ones. Bytes.
const ROW_BYTES: usize = 2 << 10;

/// A byte budget for follow-ups that are not written yet.
pub struct FollowUpBuffer {
    bytes: Arc<Semaphore>,
    /// The least that a result is charged, so that a backlog of routing leaves half of the result buffer to deliveries.
    result_bytes_min: usize,
    /// The plugins whose follow-ups have had to wait for space.
    blocked_plugins: Mutex<BTreeSet<Arc<str>>>,
}

impl FollowUpBuffer {
    pub fn new(result_buffer: usize) -> Self {
        FollowUpBuffer {
            bytes: Arc::new(Semaphore::new(WAITING_BYTES_MAX)),
            result_bytes_min: WAITING_BYTES_MAX / result_buffer.div_ceil(2).max(1),
            blocked_plugins: Mutex::default(),
        }
    }

    /// Returns the space that the follow-ups of `cause` take. If they exceed the whole budget, they need an empty buffer.
    pub fn bytes(&self, follow_ups: &[FollowUp], cause: &Message) -> u32 {
        let bytes = follow_ups.iter().map(|follow_up| match follow_up {
            FollowUp::Copy { .. } | FollowUp::EndpointCopy(_) => ROW_BYTES + cause.payload.as_bytes().len(),
            FollowUp::New(draft) => ROW_BYTES + draft.bytes(),
        });
        bytes.sum::<usize>().clamp(self.result_bytes_min, WAITING_BYTES_MAX) as u32
    }

    /// Waits until `bytes` fit.
    pub async fn take(&self, bytes: u32) -> OwnedSemaphorePermit {
        self.bytes.clone().acquire_many_owned(bytes).await.expect("the room is never closed")
    }

    pub fn try_take(&self, plugin: &Arc<str>, bytes: u32) -> Option<OwnedSemaphorePermit> {
        let space = self.bytes.clone().try_acquire_many_owned(bytes).ok();
        if space.is_none() {
            self.blocked_plugins.lock().insert(plugin.clone());
        }
        space
    }

    /// Returns whether the plugin is known to publish, and no byte is free. That is also the case while a result waits for space.
    pub fn is_full_for(&self, plugin: &str) -> bool {
        self.bytes.available_permits() == 0 && self.blocked_plugins.lock().contains(plugin)
    }
}

/// What a result with follow-ups needs until it is written.
pub struct Publishing {
    pub room: Option<OwnedSemaphorePermit>,
    pub policy: Arc<RetryPolicy>,
    pub jitter: Jitter,
    /// If it has no further attempt, the message and its dead-letter topics.
    pub if_dead: Option<(Arc<Claim>, Vec<String>)>,
    /// Why the call must not be repeated, if it must not.
    pub doubt: Option<String>,
}

impl Publishing {
    /// Returns the space that it takes in the buffer.
    pub fn bytes(&self) -> usize {
        self.room.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    /// Turns the success into a failed attempt with the database's error. A message must not count as delivered without
    /// its follow-ups.
    pub fn refused(self, settlement: &mut Settlement, error: &str) -> Vec<Draft> {
        let (id, error) = (settlement.id, format!("the database refuses its follow-ups: {error}"));
        tracing::warn!(message.id = %id, "message {id} is not delivered: {error}");
        let fault = match &self.doubt {
            Some(doubt) => in_doubt::outcome(doubt, Some(&error)),
            None => Outcome::Fault { reason: Reason::Denied, error, blame: Blame::Message },
        };
        let transition = decide(fault, None, settlement.record.attempt, &self.policy, self.jitter);
        settlement.transition = settlement.order.after_rest(transition, settlement.rest.time);
        settlement.follow_ups.clear();
        self.if_dead.map_or_else(Vec::new, |(claim, topics)| {
            dead_letter_events(&topics, &claim.message, &settlement.transition)
        })
    }
}

/// Builds the events for these topics if the transition dead-letters the message.
pub fn dead_letter_events(topics: &[String], message: &Message, transition: &Transition) -> Vec<Draft> {
    let Transition::Dead { reason, error } = transition else { return Vec::new() };
    topics.iter().filter_map(|topic| dead_letter_event(topic, message, *reason, &redact::text(error))).collect()
}
