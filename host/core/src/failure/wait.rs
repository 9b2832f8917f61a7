//! What a message's row stores about its last failure, so that any relay can continue from there.
//!
//! A relay can *wake* a waiting message, which makes it due before its delay has passed. It does so
//! when the cause of the failure has recovered, for example. [`Wait`] holds the limits for that.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Dependency;

/// Why a message waits, and how early it may be woken. It is stored in the last entry of the
/// history. `delay_ms`, `earliest_ms` and `plain_ms` count from when that entry was written.
///
/// A message's *plain schedule* is the times at which its attempts would happen with backoff alone.
/// A message is never woken more than one attempt ahead of that schedule, however many relays wake
/// it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Wait {
    /// The dependency that the failure is attributed to.
    pub cause: Dependency,
    /// When the message is due, unless it is woken.
    pub delay_ms: u64,
    /// The earliest time at which the message may be woken.
    pub earliest_ms: u64,
    /// When the message would be due on its plain schedule.
    pub plain_ms: u64,
    /// How long the message had already been failing, or waiting for its first attempt if it is
    /// held back. The history keeps too few entries to work that out.
    pub failing_ms: u64,
    /// How many times in a row the message was released without using an attempt.
    pub releases: u32,
    /// Whether the delay is longer than the backoff delay, because the cause has an outage.
    pub is_slowed: bool,
}

impl Wait {
    /// Returns whether the wait should end when its cause recovers, unlike an ordinary backoff
    /// delay.
    pub fn awaits_recovery(&self) -> bool {
        self.is_slowed || self.releases > 0
    }
}

/// The last entry of a message's history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastAttempt {
    /// The time since the entry was written, on the database's clock.
    pub age: Duration,
    pub attempt: u32,
    /// The digest of the plugin version that was called.
    pub digest: Option<Arc<str>>,
    /// Whether the plugin itself failed.
    pub was_fault: bool,
    /// `None` if the entry lacks it, or if the attempt finished the message.
    pub wait: Option<Wait>,
}
