//! Tasks that run beside the relay: counting, purging, watching the plugins folder, serving the admin address.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use outboxd_base::problems::Reports;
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
    /// Starts the task that `task` makes of a token. The task returns when the token is cancelled. A panic stays on the list of
    /// problems until then.
    pub fn start<F: Future<Output = ()> + Send + 'static>(&self, task: impl FnOnce(CancellationToken) -> F) {
        self.supervise(Box::pin(task(self.end.clone())));
    }

    fn supervise(&self, task: BoxFuture<'static, ()>) {
        let end = self.end.clone();
        let supervised = async move {
            if AssertUnwindSafe(task).catch_unwind().await.is_err() {
                let report = Reports::of_process().add("internal");
                report.set(Some("a background task has crashed; restart the relay, and please report its log".into()));
                end.cancelled().await;
            }
        };
        self.tasks.spawn(supervised.in_current_span());
    }

    pub async fn end(self) {
        self.end.cancel();
        self.tasks.close();
        let _ = timeout(ENDS_WITHIN, self.tasks.wait()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_that_panics_is_a_problem() {
        let tasks = Tasks::default();

        tasks.start(|_| async { panic!("on purpose") });
        tokio::task::yield_now().await;

        assert!(Reports::of_process().current().iter().any(|(kind, _)| *kind == "internal"));
    }
}
