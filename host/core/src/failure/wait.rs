//! What a message's row remembers of its last failure, so that any relay can continue from it.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Dependency;

/// Why a message waits, and how early it may be woken. It is stored in the last entry of the history, and its times
/// count from that entry.
///
/// A message's *plain schedule* is the times at which backoff alone would have made its attempts. It is never woken
/// more than one attempt ahead of that, however many relays wake it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Wait {
    pub cause: Dependency,
    /// When it is due unless it is woken.
    pub delay_ms: u64,
    /// When it may be woken.
    pub earliest_ms: u64,
    /// When its plain schedule makes it due.
    pub plain_ms: u64,
    /// How long the message had been failing before. The history keeps too few entries to tell.
    pub failing_ms: u64,
    /// How many times in a row it was released without using an attempt.
    pub releases: u32,
    /// Whether the delay is longer than its backoff, because the cause has an outage.
    pub is_slowed: bool,
}

impl Wait {
    /// Returns whether it is meant to end when its cause recovers, as opposed to an ordinary backoff delay.
    pub fn awaits_recovery(&self) -> bool {
        self.is_slowed || self.releases > 0
    }
}

/// The last entry of a message's history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastAttempt {
    /// The time since it was written, on the database's clock.
    pub age: Duration,
    pub attempt: u32,
    /// The version that was called.
    pub digest: Option<Arc<str>>,
    /// Whether the plugin itself failed.
    pub was_fault: bool,
    /// `None` if it was written by an older relay, or the message was finished.
    pub wait: Option<Wait>,
}

/// What a claim knows of a message's earlier attempts. The default is a new message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Past {
    /// Whether a plugin was called with the message before.
    pub is_retry: bool,
    pub last: Option<Box<LastAttempt>>,
    /// The time until `expires_at`.
    pub expires_in: Option<Duration>,
}

impl Past {
    /// Returns whether a fault of this version would be its first on the message.
    pub fn is_new_to(&self, digest: &str) -> bool {
        !self.last.as_ref().is_some_and(|last| last.was_fault && last.digest.as_deref() == Some(digest))
    }

    /// Returns how far this attempt is ahead of the plain schedule.
    pub(super) fn lead(&self) -> Duration {
        let plain = |last: &LastAttempt| Some(Duration::from_millis(last.wait?.plain_ms).saturating_sub(last.age));
        self.last.as_deref().and_then(plain).unwrap_or_default()
    }

    /// Returns the time since the message's first failure.
    pub(super) fn failing_for(&self) -> Duration {
        let since = |last: &LastAttempt| Some(Duration::from_millis(last.wait?.failing_ms).saturating_add(last.age));
        self.last.as_deref().and_then(since).unwrap_or_default()
    }

    /// Returns how often in a row the message was released without using an attempt.
    pub fn releases(&self) -> u32 {
        self.last.as_ref().and_then(|last| last.wait).map_or(0, |wait| wait.releases)
    }
}
