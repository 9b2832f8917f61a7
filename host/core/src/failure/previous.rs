//! What a claim returns about a message's earlier attempts.
//!
//! Most of it is read from the last entry of the message's history. [`Past`] is released API and
//! can't get new fields, so [`Previous`] wraps it and adds the newer ones.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Past;
use crate::header_keys::HeaderKeys;

/// Everything that a claim knows about a message's earlier attempts and its place in the queue. The
/// default describes a new message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Previous {
    pub past: Past,
    pub carryover: Carryover,
    /// How long ago the message was published.
    pub age: Duration,
    /// About how long the message had been due when it was claimed. The relay sets this.
    pub due_for: Duration,
    /// Whether later messages wait for its key, in a topic that is ordered or limited by key.
    pub blocks_key: bool,
    /// Whether the message replaces one whose call may still be in flight.
    pub awaits_predecessor: bool,
}

/// State that one attempt passes to the next through the history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Carryover {
    /// The message is held back for a paced destination. The `cause` of its [`super::Wait`]
    /// identifies the [`crate::pacing::Line`] that it waits in.
    #[serde(skip_serializing_if = "is_default")]
    pub held_back: bool,
    /// How many of the message's calls were throttled and used no attempt.
    #[serde(skip_serializing_if = "is_default")]
    pub throttled: u8,
    /// The maximum size of the message's next batch. It is set when a batch has failed and a single
    /// bad message may be the reason.
    #[serde(skip_serializing_if = "is_default")]
    pub batch_max: Option<usize>,
    /// For the head of an ordered key: when its next attempt is due on its probe schedule, counted
    /// from its first failure. See [`super::EndedAttempt::keep_probe_schedule`].
    #[serde(skip_serializing_if = "is_default")]
    pub probe_due_ms: u64,
    #[serde(skip_serializing_if = "HeaderKeys::is_empty")]
    pub header_keys: HeaderKeys,
    /// See [`crate::Claim::replay`].
    #[serde(skip_serializing_if = "is_default")]
    pub replay: Option<String>,
}

impl Previous {
    /// Returns how much longer the message would have been held back if it had not been woken.
    pub fn hold_left(&self) -> Option<Duration> {
        let last = self.past.last.as_ref().filter(|_| self.carryover.held_back)?;
        Duration::from_millis(last.wait?.delay_ms).checked_sub(last.age)
    }
}

impl Carryover {
    /// Returns what still applies after a redrive.
    pub fn for_redrive(self) -> Carryover {
        Carryover { header_keys: self.header_keys, replay: self.replay, ..Carryover::default() }
    }

    pub fn is_empty(&self) -> bool {
        is_default(self)
    }
}

impl From<Past> for Previous {
    fn from(past: Past) -> Previous {
        Previous { past, ..Previous::default() }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
