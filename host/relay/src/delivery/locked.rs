//! Counts the results that wait for a row lock, by topic.
//!
//! Such results move from the result buffer to this backlog. Otherwise one long transaction of the
//! application would fill the buffer, and stop every topic. Instead, only a topic with too many of
//! them gets no further calls.

use std::collections::HashMap;
use std::sync::Arc;

use outboxd_base::problems::{Report, Reports};
use parking_lot::Mutex;
use tokio::sync::watch;

/// A topic gets no further calls while the follow-ups of its waiting results take more than this.
/// Bytes.
const TOPIC_BYTES_MAX: usize = 2 << 20;

pub struct LockedBacklog {
    /// The size of the result buffer. A topic is blocked if it has more than a quarter of that many
    /// results here. The whole backlog may have twice that many.
    result_buffer_size: usize,
    /// For each topic, the number of results and the bytes of their follow-ups.
    topics: Mutex<HashMap<Arc<str>, (usize, usize)>>,
    total: watch::Sender<usize>,
    report: Report,
}

/// Counts one result in the backlog, until it is dropped.
pub struct BacklogEntry {
    backlog: Arc<LockedBacklog>,
    topic: Arc<str>,
    bytes: usize,
}

impl LockedBacklog {
    pub fn new(result_buffer_size: usize) -> Arc<Self> {
        Arc::new(LockedBacklog {
            result_buffer_size,
            topics: Mutex::default(),
            total: watch::Sender::new(0),
            report: Reports::of_process().add("row-locks"),
        })
    }

    /// Counts a result whose follow-ups take `bytes`. Returns `None` if the backlog is full, and
    /// the result then stays in the buffer.
    pub fn add(self: &Arc<Self>, topic: &Arc<str>, bytes: usize) -> Option<BacklogEntry> {
        let mut topics = self.topics.lock();
        if *self.total.borrow() >= 2 * self.result_buffer_size {
            return None;
        }
        let (count, topic_bytes) = topics.entry(topic.clone()).or_default();
        self.report.set(Some("results wait for a row lock before they can be saved".into()));
        *count += 1;
        *topic_bytes += bytes;
        self.total.send_modify(|total| *total += 1);
        metrics::gauge!("outboxd_locked_results").increment(1);
        Some(BacklogEntry { backlog: self.clone(), topic: topic.clone(), bytes })
    }

    /// Returns whether the topic has so many waiting results that it must get no further calls.
    pub fn blocks_topic(&self, topic: &str) -> bool {
        let is_full = |(count, bytes): &(usize, usize)| {
            *count > self.result_buffer_size / 4 || *bytes > TOPIC_BYTES_MAX
        };
        self.topics.lock().get(topic).is_some_and(is_full)
    }

    pub fn is_empty(&self) -> bool {
        *self.total.borrow() == 0
    }

    pub async fn wait_until_empty(&self) {
        // This can't fail, because the sender is a field of `self`.
        let _ = self.total.subscribe().wait_for(|total| *total == 0).await;
    }
}

impl Drop for BacklogEntry {
    fn drop(&mut self) {
        let mut topics = self.backlog.topics.lock();
        if let Some((count, bytes)) = topics.remove(&self.topic).filter(|(count, _)| *count > 1) {
            topics.insert(self.topic.clone(), (count - 1, bytes - self.bytes));
        }
        if topics.is_empty() {
            self.backlog.report.set(None);
        }
        self.backlog.total.send_modify(|total| *total -= 1);
        metrics::gauge!("outboxd_locked_results").decrement(1);
    }
}
