//! Polls many idle outboxes at once, and wakes those that have work.
//!
//! The poll never reports an error itself. It hands the outbox back to its delivery loop, whose own statements then get
//! the error, and takes it again when that loop next waits for work.
//!
//! `batched_poll.sql` must find whatever `due_topics.sql` finds. SQLite's poll compares file times and needs no connection.

use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use crate::wake::Signal;
use crate::{StoreError, Wake};

/// The most outboxes in one statement. PostgreSQL locks about 15 tables and indexes for each while it plans, and by
/// default has room for 6,400 locks in all.
const BATCH: usize = 50;

/// How long an outbox that made a batch fail polls by itself.
const EXCLUDED_FOR: Duration = Duration::from_secs(10);

/// The longest wait of a poll for a lock. All outboxes of the database wait with it.
pub(crate) const POLL_LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// The part of polling that differs between databases.
#[async_trait]
pub(crate) trait Probe: Send + Sync + 'static {
    /// What it needs to know about one outbox.
    type Part: Clone + Send + Sync + 'static;

    /// The interval for this many outboxes, if it may be shorter than the poll interval.
    fn interval(&self, _outboxes: usize) -> Duration {
        Duration::MAX
    }

    /// Waits until the next round may start.
    async fn turn(&self) {}

    /// Returns a mark for each outbox that has work within `horizon`, and `None` for the others. The same mark means
    /// that it may be the same work. Without parts, it only checks that the database is writable.
    async fn probe(&self, parts: &[Self::Part], horizon: Duration) -> Result<Vec<Option<i64>>, StoreError>;
}

/// An outbox that shares a poll.
pub(crate) struct Member {
    pub(crate) signal: Arc<Signal>,
    poll_interval: Duration,
    state: Mutex<Coverage>,
    /// Keeps the poll and the listener running.
    _database: Arc<dyn Send + Sync>,
}

#[derive(Default)]
struct Coverage {
    is_polled: bool,
    excluded_until: Option<Instant>,
    /// The last mark that woke the outbox, and when.
    woken: Option<(i64, Instant)>,
}

impl Coverage {
    /// Work that stays, such as a topic without a plugin, wakes the outbox no more than twice per poll interval.
    fn wakes(&mut self, mark: i64, now: Instant, poll_interval: Duration) -> bool {
        let wakes = self.woken.is_none_or(|(last, at)| last != mark || now - at >= poll_interval / 2);
        if wakes {
            self.woken = Some((mark, now));
        }
        wakes
    }
}

impl Member {
    pub(super) fn new(poll_interval: Duration, database: Arc<dyn Send + Sync>) -> Arc<Self> {
        Arc::new(Member { signal: Arc::default(), poll_interval, state: Mutex::default(), _database: database })
    }

    /// Implements [`crate::delivery::DeliveryStore::wait_for_work`].
    pub(crate) async fn wait(&self, at_most: Duration) -> Wake {
        let is_polled = {
            let mut state = self.state.lock();
            state.is_polled = state.excluded_until.is_none_or(|until| until <= Instant::now());
            state.is_polled
        };
        self.signal.wait(if is_polled { at_most } else { at_most.min(self.poll_interval) }).await
    }

    /// Keeps the outbox out of the shared poll for its next wait.
    pub(crate) fn poll_alone(&self) {
        let mut state = self.state.lock();
        state.excluded_until = state.excluded_until.max(Some(Instant::now() + self.poll_interval));
    }

    fn found(&self, mark: Option<i64>) {
        if mark.is_some_and(|mark| self.state.lock().wakes(mark, Instant::now(), self.poll_interval)) {
            self.signal.nudge();
        }
    }

    fn exclude(&self, duration: Duration) {
        *self.state.lock() = Coverage { excluded_until: Some(Instant::now() + duration), ..Coverage::default() };
        self.signal.nudge();
    }
}

/// An outbox keeps its index, so that the other batches keep their prepared statements when one comes or goes.
type Members<Part> = Mutex<Vec<(Weak<Member>, Part)>>;

/// The polling task, which ends when this is dropped.
pub(crate) struct Poller<P: Probe> {
    members: Arc<Members<P::Part>>,
    _task: AbortOnDropHandle<()>,
}

impl<P: Probe> Poller<P> {
    pub(crate) fn start(probe: P, poll_interval: Duration) -> Self {
        let members: Arc<Members<P::Part>> = Arc::default();
        let task = tokio::spawn(poll(probe, members.clone(), poll_interval));
        Poller { members, _task: AbortOnDropHandle::new(task) }
    }

    /// The outbox is polled from its first wait until it is dropped.
    pub(crate) fn add(&self, member: &Arc<Member>, part: P::Part) {
        let (mut members, new) = (self.members.lock(), (Arc::downgrade(member), part));
        match members.iter().position(|(member, _)| member.strong_count() == 0) {
            Some(free) => members[free] = new,
            None => members.push(new),
        }
    }
}

async fn poll<P: Probe>(probe: P, members: Arc<Members<P::Part>>, poll_interval: Duration) {
    loop {
        let (started, count) = (Instant::now(), members.lock().len());
        let interval = probe.interval(count).min(poll_interval);
        if (0..count).step_by(BATCH).any(|first| !batch(&members, first).0.is_empty()) {
            probe.turn().await;
        }
        let probed_from = Instant::now();
        for first in (0..count).step_by(BATCH) {
            if let Err(error) = poll_batch(&probe, batch(&members, first), interval).await {
                debug!("the shared poll failed, so each outbox polls by itself: {error}");
                let all = (0..count).step_by(BATCH).flat_map(|first| batch(&members, first).0);
                all.for_each(|member| member.exclude(Duration::ZERO));
                break;
            }
        }
        // A slow poll leaves the server some time in between.
        let rest = probed_from.elapsed().min(poll_interval / 2);
        sleep(interval.saturating_sub(started.elapsed()).max(rest)).await;
    }
}

/// The polled outboxes of the batch that starts at index `first`.
fn batch<Part: Clone>(members: &Members<Part>, first: usize) -> (Vec<Arc<Member>>, Vec<Part>) {
    let members = members.lock();
    let alive = members.iter().skip(first).take(BATCH).filter_map(|(member, part)| Some((member.upgrade()?, part)));
    alive.filter(|(member, _)| member.state.lock().is_polled).map(|(member, part)| (member, part.clone())).unzip()
}

/// Fails only if the database does.
async fn poll_batch<P: Probe>(
    probe: &P,
    (members, parts): (Vec<Arc<Member>>, Vec<P::Part>),
    horizon: Duration,
) -> Result<(), StoreError> {
    if members.is_empty() {
        return Ok(());
    }
    if let Ok(marks) = probe.probe(&parts, horizon).await {
        members.iter().zip(marks).for_each(|(member, mark)| member.found(mark));
        return Ok(());
    }
    probe.probe(&[], horizon).await?;
    for (index, member) in members.iter().enumerate() {
        match probe.probe(&parts[index..=index], horizon).await {
            Ok(mut marks) => member.found(marks.pop().flatten()),
            Err(_) => {
                probe.probe(&[], horizon).await?;
                member.exclude(EXCLUDED_FOR);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_work_wakes_at_once_and_the_same_work_only_now_and_then() {
        let (mut coverage, start, second) = (Coverage::default(), Instant::now(), Duration::from_secs(1));

        assert!(coverage.wakes(1, start, second));
        assert!(!coverage.wakes(1, start + second / 10, second));
        assert!(coverage.wakes(2, start + second / 5, second));
        assert!(coverage.wakes(2, start + second, second));
    }
}
