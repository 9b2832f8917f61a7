//! Wakes the relay when a message is published. MySQL has no notifications, so a task polls the
//! `seq` values of the latest messages, and raises the signal when it sees a new one.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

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
pub(super) struct NewMessagePoll(OnceLock<AbortOnDropHandle<()>>);

impl NewMessagePoll {
    pub(super) fn ensure_started(
        &self,
        group: &Arc<Group>,
        latest_seqs: Sql,
        signal: &Arc<Signal>,
    ) {
        self.0.get_or_init(|| {
            AbortOnDropHandle::new(tokio::spawn(poll(group.clone(), latest_seqs, signal.clone())))
        });
    }
}

async fn poll(group: Arc<Group>, latest_seqs: Sql, signal: Arc<Signal>) {
    let mut known: Option<Vec<(i64,)>> = None;
    loop {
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
            signal.raise();
        }
        known = Some(found);
        // A slow server is polled less often, by waiting five times as long as it took to respond.
        tokio::time::sleep((5 * started.elapsed()).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)).await;
    }
}
