//! Wakes the relay when a message is published. MySQL has no notifications, so a task polls the
//! `seq` values of the latest messages, and raises the signal when it sees a new one.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::connect::Group;
use super::literal::Sql;
use crate::wake::Signal;

/// The polling interval. A new message waits for half of it on average.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(80);

/// The interval after an error, and the longest one after a slow response.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The polling task. It starts on the first wait, so that only relays run it.
#[derive(Default)]
pub(super) struct NewMessagePoll {
    task: OnceLock<AbortOnDropHandle<()>>,
    is_paused: watch::Sender<bool>,
}

impl NewMessagePoll {
    /// Starts the task, or lets it continue.
    pub(super) fn resume(&self, group: &Arc<Group>, latest_seqs: Sql, signal: &Arc<Signal>) {
        self.is_paused.send_replace(false);
        self.task.get_or_init(|| {
            let is_paused = self.is_paused.subscribe();
            let polling = poll(group.clone(), latest_seqs, signal.clone(), is_paused);
            AbortOnDropHandle::new(tokio::spawn(polling))
        });
    }

    pub(super) fn pause(&self) {
        self.is_paused.send_replace(true);
    }
}

async fn poll(
    group: Arc<Group>,
    latest_seqs: Sql,
    signal: Arc<Signal>,
    mut is_paused: watch::Receiver<bool>,
) {
    let mut known: Option<Vec<(i64,)>> = None;
    while is_paused.wait_for(|is_paused| !is_paused).await.is_ok() {
        let started = Instant::now();
        // The relay's own statements get the same error and report it.
        let Ok(found) = group.rows(latest_seqs.clone()).await else {
            tokio::time::sleep(POLL_INTERVAL_MAX).await;
            continue;
        };
        // At the first poll, any message may be new.
        let has_new_message =
            known.is_none_or(|known| found.iter().any(|seq| !known.contains(seq)));
        if has_new_message {
            signal.announce_publish();
        }
        known = Some(found);
        // A slow server is polled less often, by waiting five times as long as it took to respond.
        tokio::time::sleep((5 * started.elapsed()).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)).await;
    }
}
