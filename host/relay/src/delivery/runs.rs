//! Holds the *followers* of a run: messages of an ordered key that were claimed together with its
//! head. A busy key then needs one statement per message, instead of a claim for each. With
//! `batch.runs`, `batched_runs.rs` applies instead.
//!
//! **A follower starts only once the result before it is saved as delivered.** So a crash repeats
//! at most one message of a key. Any other result ends the run, as do a lost lease, a shutdown, and
//! a wait of [`WAIT_MAX`]. The remaining followers are then released, and use no attempt.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use outboxd_base::plugins::Route;
use outboxd_core::{Admission, InRun, MessageId, Outcome};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::attempt::{Attempts, LeasedMessage};
use super::result_batch::WaitingRun;

/// Followers are released this long after their claim, so that another relay can continue.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The followers that still wait. It belongs to the message before them, and later to its result.
/// Dropping it ends the run.
pub struct Run {
    attempts: Weak<Attempts>,
    followers: Mutex<VecDeque<LeasedMessage>>,
}

impl Run {
    pub fn next_follower(&self) -> Option<MessageId> {
        self.followers.lock().front().map(|next| next.claim.message.id)
    }

    fn end(&self) {
        let followers = std::mem::take(&mut *self.followers.lock());
        for follower in followers {
            follower.count_as_follower(-1);
            let attempts = follower.attempts.clone();
            let dropped = LeasedMessage { in_run: InRun::Dropped, ..follower };
            attempts.span.in_scope(|| attempts.skip(dropped, Outcome::behind_earlier_message()));
        }
    }
}

impl WaitingRun for Run {
    fn advance(self: Arc<Self>) -> bool {
        let Some(next) = self.followers.lock().pop_front() else { return false };
        next.count_as_follower(-1);
        next.attempts.clone().advanced.lock().push(LeasedMessage { run: Some(self), ..next });
        true
    }

    fn queue_advanced(&self) {
        let Some(attempts) = self.attempts.upgrade() else { return };
        let advanced = std::mem::take(&mut *attempts.advanced.lock());
        let mut ready = Vec::new();
        for leased in advanced {
            let plugin = leased.route.as_ref().map_or("", |route| &route.plugin);
            match attempts.current_route(&leased, plugin) {
                Ok(route) => ready.push(LeasedMessage { route: Some(route), ..leased }),
                Err(outcome) => attempts.skip(leased, outcome),
            }
        }
        attempts.enqueue(ready);
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.end();
    }
}

impl LeasedMessage {
    fn count_as_follower(&self, change: isize) {
        if let Some(route) = &self.route {
            self.attempts
                .slots
                .pool
                .with(|capacity, _| capacity.count_followers(&route.plugin, change));
        }
    }
}

impl Attempts {
    /// Returns whether a route's messages may be claimed in runs. A crash costs each follower an
    /// attempt, which must not be its last.
    pub fn allows_runs(&self, route: &Route) -> bool {
        route.spacing.is_zero()
            && route.admission == Admission::Open
            && route.policy.max_attempts > 1
    }

    /// Makes a run of each list of followers, and starts the timer that ends them.
    pub fn begin_runs(self: &Arc<Self>, lists: Vec<Vec<LeasedMessage>>) -> Vec<Option<Arc<Run>>> {
        let begin = |followers: Vec<LeasedMessage>| {
            followers.first()?.count_as_follower(followers.len() as isize);
            Some(Arc::new(Run {
                attempts: Arc::downgrade(self),
                followers: Mutex::new(followers.into()),
            }))
        };
        let runs = Vec::from_iter(lists.into_iter().map(begin));
        let to_end = Vec::from_iter(runs.iter().flatten().map(Arc::downgrade));
        if !to_end.is_empty() {
            let stopping = self.stopping.clone();
            self.spawn(async move {
                stopping.run_until_cancelled(sleep(WAIT_MAX)).await;
                to_end.iter().filter_map(Weak::upgrade).for_each(|run| run.end());
            });
        }
        runs
    }
}
