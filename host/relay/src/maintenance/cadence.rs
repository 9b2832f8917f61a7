//! Decides when a periodic background task runs its next pass.
//!
//! With thousands of outboxes, the tasks of an idle one must cost nothing. So a task that has
//! finished its work can skip passes until there is [`Activity`] in its outbox.

use std::time::Duration;

use outboxd_base::outage::Outage;
use outboxd_base::problems::Reports;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Signals that an outbox may have changed, because its delivery loop ran a statement or an
/// operator is looking at it.
#[derive(Default)]
pub struct Activity(watch::Sender<()>);

impl Activity {
    /// Records activity, so that the tasks run their next pass.
    pub fn note(&self) {
        self.0.send_replace(());
    }

    /// Returns a cadence that skips passes while there is no activity.
    pub fn cadence(&self, end: CancellationToken) -> Cadence {
        Cadence { activity: Some(self.0.subscribe()), ..end.into() }
    }
}

/// The waits between the passes of one task.
pub struct Cadence {
    /// Cancelled when the task must end.
    pub end: CancellationToken,
    activity: Option<watch::Receiver<()>>,
    /// The list of problems to which the task adds its failures.
    pub reports: Reports,
}

/// A cadence that never skips a pass.
impl From<CancellationToken> for Cadence {
    fn from(end: CancellationToken) -> Self {
        Cadence { end, activity: None, reports: Reports::default() }
    }
}

impl Cadence {
    /// Waits for `pause`. If the last pass left no work (`is_done`), it then also waits until there
    /// has been activity since that pass started. Returns false if the task must end.
    pub async fn next(&mut self, pause: Duration, is_done: bool) -> bool {
        let Cadence { end, activity, .. } = self;
        let wait = async {
            sleep(pause).await;
            match activity {
                Some(activity) if is_done => activity.changed().await.is_ok(),
                _ => true,
            }
        };
        end.run_until_cancelled(wait).await.unwrap_or(false)
    }

    /// Returns an [`Outage`] that logs the task's failures, and lists them as a problem of this
    /// `kind`. `doing` starts the log lines, for example "purging".
    pub fn outage(&self, kind: &'static str, doing: &str) -> Outage {
        Outage::reported(self.reports.add(kind), doing)
    }

    /// Returns whether the task sleeps while its outbox is idle.
    pub fn skips_passes(&self) -> bool {
        self.activity.is_some()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    const PAUSE: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn a_task_runs_again_after_activity_or_if_it_is_not_done() {
        let activity = Activity::default();
        let mut cadence = activity.cadence(CancellationToken::new());
        let mut runs =
            async |is_done| timeout(PAUSE * 1000, cadence.next(PAUSE, is_done)).await == Ok(true);

        assert!(!runs(true).await);
        assert!(runs(false).await);
        activity.note();
        assert!(runs(true).await);
        assert!(!runs(true).await);
    }
}
