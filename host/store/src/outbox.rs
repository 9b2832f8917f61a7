use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Checkpoint, Claim, Held, Lane, LeaseStatus, Settlement};

use crate::StoreError;

/// The topics that are due, and the time until the next one is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Due {
    /// The due topics, longest first. A key that may go on makes its topic due, too.
    pub topics: Vec<DueTopic>,
    /// The time until another topic is due: by a retry, a delayed message, the end of a lease or of a key's rest.
    pub next: Option<Duration>,
}

/// Takes topics, each with the milliseconds it has been due; a negative number is the time until it will be.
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
    /// Messages without a turn were in the way and are now held: another claim may find others behind them.
    pub more: bool,
}

/// A topic that has something due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueTopic {
    pub topic: String,
    /// The time that its oldest due message has been waiting, on the database's clock.
    pub oldest_due: Duration,
}

/// The operations that a relay performs on the outbox. No method leaves a transaction open, and no future of these may
/// be dropped half-way, except that of [`OutboxStore::wait_for_work`].
#[async_trait]
pub trait OutboxStore: Send + Sync {
    /// Finds the topics that are due and not paused, and the time until the next one is. Costs one index probe per
    /// topic, not per row.
    async fn due_topics(&self) -> Result<Due, StoreError>;

    /// Leases due messages, oldest due first: at most a lane's slots of each lane, and none of a paused topic. Messages
    /// that would have lost more than `lapses_max` leases by now stay. In topics that are ordered or limited by key a
    /// message must have its turn.
    ///
    /// Counts the attempt, and a lapse if the message was still `processing`. The lease ends `lease` after the
    /// database's now.
    async fn claim(&self, lanes: &[Lane], lease: Duration, lapses_max: u32) -> Result<Claimed, StoreError>;

    /// Extends leases by `lease` from the database's now; answers in the order of `held`, which must name each message
    /// once. `Lost` means that another relay may already hold the message: stop the work and do not settle.
    async fn renew(&self, held: &[Held], lease: Duration) -> Result<Vec<LeaseStatus>, StoreError>;

    /// Writes the transitions whose lease is still held; the others change nothing and are `Lost`. Answers in the order
    /// of `settlements`, which must name each message once. Takes every transition except `Released`. A settlement that
    /// frees its key lets the next message go; in an ordered topic that message gets its turn at once, unless the key
    /// rests.
    ///
    /// The follow-ups of delivered messages are published in the same transaction, each message's in their order, and
    /// their checkpoints go. An error that another try of the follow-ups would meet again is `Refused`.
    async fn settle(&self, settlements: &[Settlement]) -> Result<Vec<LeaseStatus>, StoreError>;

    /// Gives messages back, due again after the transition's delay: the attempt is not spent, and lapses stay. Answers
    /// in the order of `released`, which must name each message once. Takes `Released` only.
    async fn release(&self, released: &[Settlement]) -> Result<Vec<LeaseStatus>, StoreError>;

    /// Writes a message's checkpoint if its lease is still held, as durably as a settle.
    async fn save(&self, held: Held, checkpoint: &Checkpoint) -> Result<LeaseStatus, StoreError>;

    /// Reads a message's checkpoint, and whether its lease is still held. A lost lease reads none.
    async fn saved(&self, held: Held) -> Result<(LeaseStatus, Option<Checkpoint>), StoreError>;

    /// The statement that gives this role the right to publish follow-ups, if it lacks the right.
    async fn missing_insert(&self) -> Result<Option<String>, StoreError>;

    /// Returns when something may be due, or after `at_most`, and says which. Early returns are harmless. Producers do
    /// not hear of a wait of less than 25 ms, so that they need not notify for it.
    ///
    /// The future may be dropped: it waits on a signal from the listener's task, never on the database itself. A signal
    /// that nobody waits for is kept for the next wait.
    async fn wait_for_work(&self, at_most: Duration) -> Wake;
}

/// The event that ended a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wake {
    Notify,
    Poll,
}
