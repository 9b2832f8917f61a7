//! The signal that wakes a waiting relay.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::Wake;

/// Signals that a message may be due. If nobody is waiting, the signal is kept for the next wait.
#[derive(Default)]
pub(crate) struct Signal {
    raised: Notify,
    /// Whether a publish raised the signal, as opposed to a timer.
    notified: AtomicBool,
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

    pub(crate) async fn wait(&self, at_most: Duration) -> Wake {
        // The flag below says why the wait ended, so the timeout's result is not needed.
        let _ = tokio::time::timeout(at_most, self.raised.notified()).await;
        if self.notified.swap(false, Ordering::Relaxed) { Wake::Notify } else { Wake::Poll }
    }
}
