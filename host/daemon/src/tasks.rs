//! A group of background tasks that are stopped together, such as counting, purging, watching the
//! plugins folder and serving the admin address.

use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;

/// How long to wait for the tasks to return. A frozen database may block one for longer, but
/// nothing depends on its result.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub struct Tasks {
    tasks: TaskTracker,
    end: CancellationToken,
}

impl Tasks {
    /// Calls `task` with a cancellation token, and spawns the future. The future must return when
    /// the token is cancelled.
    pub fn start<F: Future<Output = ()> + Send + 'static>(
        &self,
        task: impl FnOnce(CancellationToken) -> F,
    ) {
        self.tasks.spawn(task(self.end.clone()).in_current_span());
    }

    pub async fn stop(self) {
        self.end.cancel();
        self.tasks.close();
        let _ = timeout(STOP_TIMEOUT, self.tasks.wait()).await;
    }
}
