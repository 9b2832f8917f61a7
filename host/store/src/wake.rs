//! The signal that wakes a waiting relay.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Wake;

/// Signals that a message may be due. If nobody is waiting, the signal is kept for the next wait.
#[derive(Default)]
pub(crate) struct Signal {
    raised: Notify,
    /// Whether a publish raised the signal, as opposed to a timer.
    notified: AtomicBool,
    /// The times of the coming *rechecks*, soonest first. A recheck is an extra poll for a commit
    /// that raises no signal.
    rechecks: Mutex<Vec<Instant>>,
}

impl Signal {
    /// Wakes the relay because a message was published or changed. The wait returns
    /// [`Wake::Notify`].
    pub(crate) fn raise(&self) {
        self.notified.store(true, Ordering::Relaxed);
        self.raised.notify_one();
    }

    /// Wakes the relay so that it polls. The wait returns [`Wake::Poll`].
    pub(crate) fn nudge(&self) {
        self.raised.notify_one();
    }

    /// Replaces the rechecks by new ones, this many milliseconds from now. A wait that is in
    /// progress doesn't see them, so wake the relay afterwards.
    pub(crate) fn recheck_after(&self, delays_ms: &[u64]) {
        let now = Instant::now();
        let times = delays_ms.iter().map(|delay_ms| now + Duration::from_millis(*delay_ms));
        *self.rechecks.lock() = times.collect();
    }

    pub(crate) async fn wait(&self, at_most: Duration) -> Wake {
        let next_recheck = self.rechecks.lock().first().copied();
        let at_most = next_recheck.map_or(at_most, |at| at_most.min(at - Instant::now()));
        // The flag below says why the wait ended, so the timeout's result is not needed.
        let _ = tokio::time::timeout(at_most, self.raised.notified()).await;
        self.rechecks.lock().retain(|at| *at > Instant::now());
        if self.notified.swap(false, Ordering::Relaxed) { Wake::Notify } else { Wake::Poll }
    }
}
