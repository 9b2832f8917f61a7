//! What a claim returns about a message's earlier attempts.
//!
//! Most of it is read from the last entry of the message's history.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::LastAttempt;
use crate::Unpublished;
use crate::header_keys::HeaderKeys;
use crate::lost_keys::LostKey;

/// Everything that a claim knows about a message's earlier attempts and its place in the queue. The
/// default describes a new message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Previous {
    /// Whether a plugin was called with the message before.
    pub is_retry: bool,
    pub last: Option<Box<LastAttempt>>,
    /// The time until `expires_at`.
    pub expires_in: Option<Duration>,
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
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost_keys: Vec<LostKey>,
    /// See [`crate::Claim::replay`].
    #[serde(skip_serializing_if = "is_default")]
    pub replay: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unpublished: Option<Box<Unpublished>>,
}

impl Previous {
    /// Returns whether the message is new to the plugin version `digest`. It is, unless its last
    /// attempt was a fault of that version.
    pub fn is_new_to(&self, digest: &str) -> bool {
        !self
            .last
            .as_ref()
            .is_some_and(|last| last.was_fault && last.digest.as_deref() == Some(digest))
    }

    /// Returns how much earlier this attempt runs than it would on the plain schedule.
    pub(super) fn ahead_of_schedule(&self) -> Duration {
        let time_left = |last: &LastAttempt| {
            Some(Duration::from_millis(last.wait?.plain_ms).saturating_sub(last.age))
        };
        self.last.as_deref().and_then(time_left).unwrap_or_default()
    }

    /// Returns the time since the message's first failure.
    pub(super) fn failing_for(&self) -> Duration {
        let failing_time = |last: &LastAttempt| {
            Some(Duration::from_millis(last.wait?.failing_ms).saturating_add(last.age))
        };
        self.last.as_deref().and_then(failing_time).unwrap_or_default()
    }

    /// Returns how often in a row the message was released without using an attempt.
    pub fn releases(&self) -> u32 {
        self.last.as_ref().and_then(|last| last.wait).map_or(0, |wait| wait.releases)
    }

    /// Returns how much longer the message would have been held back if it had not been woken.
    pub fn hold_left(&self) -> Option<Duration> {
        let last = self.last.as_ref().filter(|_| self.carryover.held_back)?;
        Duration::from_millis(last.wait?.delay_ms).checked_sub(last.age)
    }
}

impl Carryover {
    /// Returns what still applies after a redrive.
    pub fn for_redrive(self) -> Carryover {
        let Carryover { header_keys, lost_keys, replay, unpublished, .. } = self;
        Carryover { header_keys, lost_keys, replay, unpublished, ..Carryover::default() }
    }

    pub fn is_empty(&self) -> bool {
        is_default(self)
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
