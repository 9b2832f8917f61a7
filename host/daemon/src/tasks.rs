//! Tasks that run beside the relay: counting, purging, watching the plugins folder, serving the admin address.

use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;

/// Longest time that tasks may take to end. A database that is frozen may hold one up for longer; nothing depends on
/// its end.
const ENDS_WITHIN: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub struct Tasks {
    tasks: TaskTracker,
    end: CancellationToken,
}

impl Tasks {
    /// Starts the task that `task` makes of a token. The task returns when the token is cancelled.
    pub fn start<F: Future<Output = ()> + Send + 'static>(&self, task: impl FnOnce(CancellationToken) -> F) {
        self.tasks.spawn(task(self.end.clone()).in_current_span());
    }

    pub async fn end(self) {
        self.end.cancel();
        self.tasks.close();
        let _ = timeout(ENDS_WITHIN, self.tasks.wait()).await;
    }
}
