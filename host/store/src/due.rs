//! The result of polling for due topics.

use std::time::Duration;

/// The topics that are due, and the time until the next one is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Due {
    /// The due topics, most overdue first. A key with a free slot also makes its topic due.
    pub topics: Vec<DueTopic>,
    /// The time until another topic is due, because of a retry, a delayed message, a lease expiry
    /// or the end of a pause.
    pub next: Option<Duration>,
}

/// Collects topics with the milliseconds for which each has been due. A negative number is the time
/// until it will be.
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

/// A topic that has something due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueTopic {
    pub topic: String,
    /// The time that its oldest due message has been waiting, on the database's clock.
    pub oldest_due: Duration,
}
