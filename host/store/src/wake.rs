//! The signal that wakes a waiting relay.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Why a wait for work has ended. If there were several causes, the last in this list counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum WakeCause {
    /// It is time to poll.
    #[default]
    Poll,
    /// Something was written that may have made a message due, possibly by the relay itself.
    Write,
    /// A producer has published a message.
    Publish,
}

/// Signals that a message may be due. If nobody is waiting, the signal is kept for the next wait.
#[derive(Default)]
pub struct Signal {
    raised: Notify,
    cause: Mutex<WakeCause>,
    /// The times of the coming *rechecks*, soonest first. A recheck is an extra poll for a commit
    /// that raises no signal.
    rechecks: Mutex<Vec<Instant>>,
}

impl Signal {
    /// Wakes the relay because a producer has published a message.
    pub fn announce_publish(&self) {
        self.wake(WakeCause::Publish);
    }

    /// Wakes the relay because a write may have made a message due.
    pub fn raise(&self) {
        self.wake(WakeCause::Write);
    }

    /// Wakes the relay so that it polls.
    pub(crate) fn nudge(&self) {
        self.wake(WakeCause::Poll);
    }

    fn wake(&self, cause: WakeCause) {
        let mut current = self.cause.lock();
        *current = cause.max(*current);
        self.raised.notify_one();
    }

    /// Replaces the rechecks by new ones, this many milliseconds from now. A wait that is in
    /// progress doesn't see them, so wake the relay afterwards.
    pub(crate) fn recheck_after(&self, delays_ms: &[u64]) {
        let now = Instant::now();
        let times = delays_ms.iter().map(|delay_ms| now + Duration::from_millis(*delay_ms));
        *self.rechecks.lock() = times.collect();
    }

    pub async fn wait(&self, at_most: Duration) -> WakeCause {
        let next_recheck = self.rechecks.lock().first().copied();
        let at_most = next_recheck.map_or(at_most, |at| at_most.min(at - Instant::now()));
        // `cause` says why the wait ended, so the timeout's result is not needed.
        let _ = tokio::time::timeout(at_most, self.raised.notified()).await;
        self.rechecks.lock().retain(|at| *at > Instant::now());
        std::mem::take(&mut self.cause.lock())
    }
}
