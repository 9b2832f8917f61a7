//! Counts the results that wait for a row lock, by topic.
//!
//! They leave the result buffer, or a long transaction of the application would stop every topic. Instead, a topic with
//! too many of them gets no further calls.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

/// A topic stops when its waiting follow-ups take this much memory. Bytes.
const TOPIC_BYTES_MAX: usize = 2 << 20;

pub struct LockedBacklog {
    /// The size of the result buffer. A topic stops at a quarter of it, and all topics together may have twice as many.
    capacity: usize,
    /// The number of results, and the bytes of their follow-ups.
    topics: Mutex<HashMap<Arc<str>, (usize, usize)>>,
    total: watch::Sender<usize>,
}

/// One result in the backlog, until this is dropped.
pub struct Locked {
    backlog: Arc<LockedBacklog>,
    topic: Arc<str>,
    bytes: usize,
}

impl LockedBacklog {
    pub fn new(capacity: usize) -> Arc<Self> {
        Arc::new(LockedBacklog { capacity, topics: Mutex::default(), total: watch::Sender::new(0) })
    }

    /// Returns `None` if the backlog is full. The result then stays in the buffer.
    pub fn add(self: &Arc<Self>, topic: &Arc<str>, bytes: usize) -> Option<Locked> {
        let mut topics = self.topics.lock();
        if *self.total.borrow() >= 2 * self.capacity {
            return None;
        }
        let (count, topic_bytes) = topics.entry(topic.clone()).or_default();
        (*count, *topic_bytes) = (*count + 1, *topic_bytes + bytes);
        self.total.send_modify(|total| *total += 1);
        metrics::gauge!("outboxd_locked_results").increment(1);
        Some(Locked { backlog: self.clone(), topic: topic.clone(), bytes })
    }

    pub fn stops(&self, topic: &str) -> bool {
        let is_full = |(count, bytes): &(usize, usize)| *count > self.capacity / 4 || *bytes > TOPIC_BYTES_MAX;
        self.topics.lock().get(topic).is_some_and(is_full)
    }

    pub fn is_empty(&self) -> bool {
        *self.total.borrow() == 0
    }

    pub async fn wait_until_empty(&self) {
        // The sender is a field of `self`.
        let _ = self.total.subscribe().wait_for(|total| *total == 0).await;
    }
}

impl Drop for Locked {
    fn drop(&mut self) {
        let mut topics = self.backlog.topics.lock();
        if let Some((count, bytes)) = topics.remove(&self.topic).filter(|(count, _)| *count > 1) {
            topics.insert(self.topic.clone(), (count - 1, bytes - self.bytes));
        }
        self.backlog.total.send_modify(|total| *total -= 1);
        metrics::gauge!("outboxd_locked_results").decrement(1);
    }
}
