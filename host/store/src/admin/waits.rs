//! What unfinished messages wait for, and for how long.

use std::time::Duration;

use outboxd_core::MessageId;

use crate::retries::counts_held_back_as_due;
use crate::text::Text;

/// How long a topic's failed and held messages have been waiting. The topic's lag doesn't show
/// these waits. Ages are on the database's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicWaits {
    pub topic: String,
    /// The longest time that an unfinished message has been failing, counted from the first attempt
    /// in its history. A redrive or a replay resets it.
    pub failed: Option<Duration>,
    /// The age of the oldest message that is held for its key, from when it became due.
    pub held: Option<Duration>,
    /// The age of the first message that is held back for its destination and was never tried. For
    /// a customer's endpoint, which is a key, that is part of `held` instead.
    pub held_back: Option<Duration>,
}

/// What keeps the messages of one key waiting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyWait {
    /// The message at the head of an ordered key's queue. For a key with a concurrency limit, it
    /// only marks that none of the key's slots is free.
    pub head: Option<MessageId>,
    /// While the key is paused: the name of the cause, and the time that is left.
    pub pause: Option<(String, Duration)>,
}

/// The enabled customer endpoints, by the result of their last attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndpointCounts {
    /// This includes those that have had no attempt.
    pub healthy: u64,
    /// Those that started to fail within the time that was passed to `endpoint_counts`.
    pub newly_failing: u64,
    /// Those that have been failing for longer than that.
    pub failing: u64,
}

type TopicWaitsRow = (Text, Option<i64>, Option<i64>, Option<i64>);

pub fn duration(ms: i64) -> Duration {
    Duration::from_millis(ms.max(0).unsigned_abs())
}

impl TopicWaits {
    /// Reads the result of `topic_waits.sql`.
    pub fn from_rows(rows: Vec<TopicWaitsRow>) -> Vec<TopicWaits> {
        let waits =
            rows.into_iter().map(|(Text(topic), failed_ms, mut held_ms, mut held_back_ms)| {
                if !counts_held_back_as_due(&topic) {
                    held_ms = held_ms.max(held_back_ms.take());
                }
                let [failed, held, held_back] =
                    [failed_ms, held_ms, held_back_ms].map(|ms| ms.map(duration));
                TopicWaits { topic, failed, held, held_back }
            });
        waits.filter(|waits| waits.failed.or(waits.held).or(waits.held_back).is_some()).collect()
    }
}

impl KeyWait {
    /// Reads the result of `key_wait.sql`.
    pub fn from_rows(mut rows: Vec<(Option<Text>, Option<Text>, i64)>) -> KeyWait {
        let Some((head, cause, left_ms)) = rows.pop() else { return KeyWait::default() };
        KeyWait {
            head: head.and_then(|head| head.0.parse().ok()).map(MessageId),
            pause: if left_ms > 0 { cause.map(|cause| (cause.0, duration(left_ms))) } else { None },
        }
    }
}

impl EndpointCounts {
    /// Reads the result of `endpoint_counts.sql`.
    pub fn from_rows(mut rows: Vec<(i64, i64, i64)>) -> EndpointCounts {
        let (enabled, all_failing, newly_failing) = rows.pop().unwrap_or_default();
        EndpointCounts {
            healthy: (enabled - all_failing).unsigned_abs(),
            newly_failing: newly_failing.unsigned_abs(),
            failing: (all_failing - newly_failing).unsigned_abs(),
        }
    }
}
