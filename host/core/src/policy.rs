//! The retry policy of a topic.

use std::time::Duration;

use crate::{Attempt, Backoff};

/// How many attempts a message gets, and the delays between them.
#[derive(Clone, Debug, PartialEq)]
pub struct RetryPolicy {
    /// Default 25, which spans about 7 hours on average and so outlasts an evening's outage.
    pub max_attempts: u32,
    /// The first delay of a message that is released without using an attempt. It doubles each
    /// time. Default 1 s.
    pub pause: Duration,
    pub backoff: Backoff,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        RetryPolicy { max_attempts: 25, pause: Duration::from_secs(1), backoff: Backoff::default() }
    }
}

impl RetryPolicy {
    /// Returns whether a failure of this attempt dead-letters the message.
    pub fn is_final(&self, attempt: Attempt) -> bool {
        attempt.0 >= self.max_attempts
    }
}
