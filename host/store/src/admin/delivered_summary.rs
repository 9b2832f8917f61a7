//! The age and size of the delivered messages that are still in an outbox.

use std::time::Duration;

/// The age and size of the delivered messages in an outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kept {
    /// The time since the oldest one was delivered, on the database's clock.
    pub oldest: Duration,
    /// The average size of payload, headers and history, among the most recently delivered
    /// messages.
    pub content_bytes: u64,
}

impl Kept {
    /// Reads the result of `delivered_age_and_size.sql`, whose columns are null if there is no
    /// delivered message.
    pub(crate) fn from_rows(rows: Vec<(Option<i64>, Option<i64>)>) -> Option<Kept> {
        let (oldest_ms, bytes) = rows.into_iter().next()?;
        let oldest = Duration::from_millis(oldest_ms?.max(0).unsigned_abs());
        Some(Kept { oldest, content_bytes: bytes?.unsigned_abs() })
    }
}
