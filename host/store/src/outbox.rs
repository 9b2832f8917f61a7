//! The interface through which a relay claims and settles messages.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Checkpoint, Claim, Held, Lane, LeaseStatus, MessageId, Settlement};

use crate::StoreError;

/// The topics that are due, and the time until the next one is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Due {
    /// The due topics, most overdue first. A key with a free slot also makes its topic due.
    pub topics: Vec<DueTopic>,
    /// The time until another topic is due, because of a retry, a delayed message, a lease expiry or the end of a
    /// pause.
    pub next: Option<Duration>,
}

/// Collects topics with the milliseconds for which each has been due. A negative number is the time until it will be.
impl FromIterator<(i64, String)> for Due {
    fn from_iter<I: IntoIterator<Item = (i64, String)>>(topics: I) -> Self {
        let mut due = Due::default();
        for (due_ms, topic) in topics {
            let time = Duration::from_millis(due_ms.unsigned_abs());
            match due_ms {
                0.. => due.topics.push(DueTopic { topic, oldest_due: time }),
                _ => due.next = Some(due.next.map_or(time, |next| next.min(time))),
            }
        }
        due
    }
}

/// The result of a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claimed {
    pub claims: Vec<Claim>,
    /// Messages without a slot were in the way and are now held, so another claim may find more behind them.
    pub more: bool,
}

/// A topic that has something due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueTopic {
    pub topic: String,
    /// The time that its oldest due message has been waiting, on the database's clock.
    pub oldest_due: Duration,
}

/// The operations that a relay performs on the outbox. No method leaves a transaction open. Only
/// [`OutboxStore::wait_for_work`] is safe to cancel.
#[async_trait]
pub trait OutboxStore: Send + Sync {
    /// Finds the topics that are due and not paused, and the time until the next one is. Costs one index probe per
    /// topic, not per row.
    async fn due_topics(&self) -> Result<Due, StoreError>;

    /// Leases due messages, oldest due first, up to each lane's `slots`. It skips paused topics, and messages that
    /// would have more than `lapses_max` lease expiries. In topics that are ordered or limited by key, a message must
    /// have a slot.
    ///
    /// The claim counts an attempt, and a lease expiry if the message was still `processing`. The lease lasts for
    /// `lease` on the database's clock.
    async fn claim(&self, lanes: &[Lane], lease: Duration, lapses_max: u32) -> Result<Claimed, StoreError>;

    /// Extends leases to `lease` from now. Returns the statuses in the order of `held`, which must not repeat a
    /// message. `Lost` means that another relay may hold the message, so stop the call and don't settle.
    async fn renew(&self, held: &[Held], lease: Duration) -> Result<Vec<LeaseStatus>, StoreError>;

    /// Writes the transitions whose lease is still held, and reports the others as `Lost`. Returns the statuses in the
    /// order of `settlements`, which must not repeat a message or contain `Released`. In an ordered topic, a freed slot
    /// passes to the key's next message immediately, unless the key is paused.
    ///
    /// The same transaction publishes the follow-ups of delivered messages in order, and deletes their checkpoints. A
    /// permanent error of the follow-ups is `Refused`.
    async fn settle(&self, settlements: &[Settlement]) -> Result<Vec<LeaseStatus>, StoreError>;

    /// Makes messages due again after their delay, without counting the attempt or resetting lease expiries. Returns
    /// the statuses in the order of `released`, which must not repeat a message and may only contain `Released`.
    async fn release(&self, released: &[Settlement]) -> Result<Vec<LeaseStatus>, StoreError>;

    /// Writes a message's checkpoint if its lease is still held, as durably as a settle.
    async fn save(&self, held: Held, checkpoint: &Checkpoint) -> Result<LeaseStatus, StoreError>;

    /// Reads a message's checkpoint, and whether its lease is still held. There is no checkpoint if the lease is lost.
    async fn saved(&self, held: Held) -> Result<(LeaseStatus, Option<Checkpoint>), StoreError>;

    /// Returns the `grant` statement that this role needs to publish follow-ups, or `None` if it has the privilege.
    async fn missing_insert(&self) -> Result<Option<String>, StoreError>;

    /// Returns those of the messages that a producer has cancelled or replaced since they were claimed. A wrapper must
    /// forward this.
    async fn cancelled(&self, _ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
        Ok(Vec::new())
    }

    /// The outbox's customer endpoints. Every database has them, and a wrapper must forward this.
    fn endpoints(&self) -> Option<&dyn crate::OutboxEndpoints> {
        None
    }

    /// What the failure policy needs. Every database has it. If a wrapper doesn't offer it, retries follow their plain
    /// backoff and compete with first attempts.
    fn retries(&self) -> Option<&dyn crate::OutboxRetries> {
        None
    }

    /// Waits until something may be due, or for `at_most`. Spurious wakeups are harmless. A wait under 25 ms is not
    /// announced to producers, so they don't send notifications for it.
    ///
    /// This is safe to cancel, because it waits for the listener task and not for the database. A signal that arrives
    /// between waits is kept for the next one.
    async fn wait_for_work(&self, at_most: Duration) -> Wake;

    /// Returns whether the store polls by itself, so that a relay with nothing due need not. If so,
    /// [`OutboxStore::wait_for_work`] returns soon after a message is due, a cancellation is recorded, or that poll fails.
    fn watches(&self) -> bool {
        false
    }
}

/// The event that ended a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wake {
    Notify,
    Poll,
}
