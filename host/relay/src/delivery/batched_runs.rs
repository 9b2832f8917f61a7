//! Delivers a run whose plugin has `batch.runs`. Its messages start together, and meet in one batch
//! in the plugin host.
//!
//! Their results are collected here. **One statement saves the delivered messages and the first
//! failure, and the rest is released** without an attempt, whatever became of it. If a later result
//! were saved first, a crash could repeat an earlier message without those after it.

use std::sync::Arc;

use outboxd_base::plugins::{RunMember, RunPlace};
use outboxd_core::{InRun, Lease};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::task::TaskTracker;

use super::attempt::{AttemptReport, Attempts, LeasedMessage};
use super::result_batch::{CountedIn, PendingResult};

/// The attempts of a run that have ended, each with its index.
type Ended = Vec<(usize, LeasedMessage, AttemptReport)>;

/// A message's part in a batched run.
pub struct BatchedRun {
    index: usize,
    /// Until it is passed to the handler.
    pub member: Option<RunMember>,
    /// Shared by the run's attempts that have not ended.
    ended: Arc<Mutex<Ended>>,
}

/// Makes a run of these messages, which are in order.
pub fn link(messages: &mut [LeasedMessage]) {
    let head = Lease { id: messages[0].claim.message.id, lease_id: messages[0].claim.lease_id };
    let ended = Arc::new(Mutex::new(Vec::with_capacity(messages.len())));
    let arriving = TaskTracker::new();
    arriving.close();
    for (index, message) in messages.iter_mut().enumerate() {
        let member = RunMember { place: RunPlace { head, index }, arriving: arriving.token() };
        message.batched_run =
            Some(BatchedRun { index, member: Some(member), ended: ended.clone() });
    }
}

impl Attempts {
    /// Keeps an attempt until the others of its run have ended too, and then submits their results.
    pub fn finish_in_run(
        self: &Arc<Self>,
        run: BatchedRun,
        mut leased: LeasedMessage,
        report: AttemptReport,
    ) {
        // Without a call it still has these, for which the run's batch would wait forever.
        leased.joining = None;
        leased.buffer_permit = None;
        drop(run.member);
        run.ended.lock().push((run.index, leased, report));
        let Some(ended) = Arc::into_inner(run.ended) else { return };
        let ended = ended.into_inner();
        match self.results.try_buffer_permit() {
            Some(permit) => self.submit_run(ended, permit),
            None => {
                let attempts = self.clone();
                self.spawn(async move {
                    attempts.submit_run(ended, attempts.results.buffer_permit().await);
                });
            }
        }
    }

    fn submit_run(&self, mut ended: Ended, mut permit: OwnedSemaphorePermit) {
        // The buffer may be smaller than the run, so the run doesn't wait for further permits.
        for further in (1..ended.len()).map_while(|_| self.results.try_buffer_permit()) {
            permit.merge(further);
        }
        let permit = Arc::new(permit);
        ended.sort_unstable_by_key(|(index, ..)| *index);
        // The other results of the batch wait for this, to be written together with the run.
        let _returning = ended[0].2.result.returning.clone();

        let mut results: Vec<PendingResult> = Vec::with_capacity(ended.len());
        let mut delivered = 0;
        for (index, mut leased, mut report) in ended {
            let is_next = index == delivered;
            if !is_next {
                leased.in_run = InRun::Dropped;
                report = AttemptReport::behind_earlier_message();
            }
            let counted_in = CountedIn::Run { _permit: permit.clone() };
            self.finish(leased, report, counted_in, None, |result| {
                if is_next && let Some(PendingResult { settlement, .. }) = results.last_mut() {
                    settlement.in_run = InRun::Followed(result.settlement.id);
                    // A success would reset the key's count, which a later failure has to raise.
                    settlement.rest.failures = None;
                }
                delivered += usize::from(is_next && result.settlement.continues_run());
                results.push(result);
            });
        }
        self.results.submit_together(results);
    }
}
