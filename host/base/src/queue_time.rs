//! Measures how long a call waits inside outboxd: for its turn at a destination, for a connection
//! or for memory, or behind earlier records for Kafka. That is no delay of the target, so it
//! extends the call's deadline.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

/// The time during which any of a call's requests has waited.
#[derive(Clone, Debug, Default)]
pub struct QueueTime(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The total of the periods that have ended.
    ended: Duration,
    waiting_requests: usize,
    waiting_since: Option<Instant>,
}

/// A request that waits, until this is dropped.
struct Waiting<'a>(&'a QueueTime);

impl QueueTime {
    pub fn total(&self) -> Duration {
        let state = self.0.lock();
        state.ended + state.waiting_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Like [`QueueTime::count`], for a long wait. It is counted in steps, so that a guest can't
    /// extend its deadline without end by leaving a waiting request unpolled.
    pub async fn count_in_steps<T>(&self, wait: impl Future<Output = T>) -> T {
        const STEP: Duration = Duration::from_millis(100);
        let mut wait = pin!(wait);
        loop {
            let started = Instant::now();
            let ended = timeout(STEP, &mut wait).await;
            self.0.lock().ended += started.elapsed().min(10 * STEP);
            if let Ok(output) = ended {
                return output;
            }
        }
    }

    /// Runs `wait`, and counts its duration.
    pub async fn count<T>(&self, wait: impl Future<Output = T>) -> T {
        {
            let mut state = self.0.lock();
            state.waiting_requests += 1;
            state.waiting_since.get_or_insert_with(Instant::now);
        }
        let _waiting = Waiting(self);
        wait.await
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.waiting_requests -= 1;
        if state.waiting_requests == 0
            && let Some(since) = state.waiting_since.take()
        {
            state.ended += since.elapsed();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn overlapping_waits_count_once_and_other_work_does_not_count() {
        let time = QueueTime::default();

        tokio::join!(time.count(sleep(2 * SECOND)), time.count(sleep(3 * SECOND)));
        sleep(10 * SECOND).await;
        timeout(SECOND, time.count(sleep(5 * SECOND))).await.unwrap_err();
        sleep(10 * SECOND).await;

        assert_eq!(time.total(), 4 * SECOND);
    }
}
