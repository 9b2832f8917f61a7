//! Collects results into batches for [`super::writer`], and limits how many may be unwritten.
//!
//! A quiet relay writes a result at once, and those that arrive during a statement form the next
//! batch. A busy relay writes once per round, unless something waits for a result.
//!
//! The *result buffer* is a semaphore. A call takes a permit before it starts, and keeps it until
//! its result is written. So calls stop if the database can't keep up, and a crash redelivers a
//! limited number of messages.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::outage::Outage;
use outboxd_base::problems::Reports;
use outboxd_core::Transition;
use outboxd_store::delivery::DeliveryStore;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::changes::Changes;
use super::isolator::Isolator;
use super::locked::LockedBacklog;
use super::result_batch::{PendingResult, ResultBatch, Statement, Urgency};
use super::rounds::Round;
use super::stall::Stall;
use super::writer::{RetryTerms, Writer};

/// The most results in one statement, apart from the rest of a batched run.
const BATCH_MAX: usize = 500;

/// The longest that a result waits for others, unless it waits for a round.
pub const LINGER: Duration = Duration::from_millis(10);

/// The longest that a retry waits for the rest of its batch. Delays count from the write, so a
/// batch that is written in parts would return in parts.
const RETRY_LINGER: Duration = Duration::from_millis(200);

/// The sending side, to which workers submit results.
#[derive(Clone)]
pub struct Results {
    /// For the results that insert no messages.
    plain: Sender,
    /// For the results that insert messages, which have their own writer. They take several times
    /// as long, need the insert privilege, and may be rejected by the application's triggers.
    publishing: Sender,
    /// Set while the relay is busy.
    round: Arc<Mutex<Option<Round>>>,
    pub changes: Arc<Changes>,
    /// The result buffer.
    permits: Arc<Semaphore>,
    buffer_size: usize,
    /// Counts the results that have left the result buffer to wait for a row lock.
    pub locked: Arc<LockedBacklog>,
    pub stall: Stall,
}

/// The receiving side. It runs until every [`Results`] is dropped.
pub struct Batcher {
    plain: Queue,
    publishing: Queue,
    changes: Arc<Changes>,
    store: Arc<dyn DeliveryStore>,
    locked: Arc<LockedBacklog>,
    stall: Stall,
}

#[derive(Clone)]
struct Sender {
    results: mpsc::UnboundedSender<PendingResult>,
    state: Arc<QueueState>,
}

/// The results that one writer writes.
struct Queue {
    results: mpsc::UnboundedReceiver<PendingResult>,
    state: Arc<QueueState>,
}

/// What the two ends of a queue share.
#[derive(Default)]
struct QueueState {
    waiting: Mutex<Waiting>,
    /// Notified when [`Waiting::write_at`] becomes earlier.
    hurry: Notify,
}

/// The results in a queue.
#[derive(Default)]
struct Waiting {
    count: usize,
    /// When the most urgent of them has to be written.
    write_at: Option<Instant>,
}

impl QueueState {
    fn write_by(&self, waiting: &mut Waiting, at: Instant) {
        if waiting.write_at.is_none_or(|current| at < current) {
            waiting.write_at = Some(at);
            self.hurry.notify_one();
        }
    }
}

fn queue() -> (Sender, Queue) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let state = Arc::<QueueState>::default();
    (Sender { results: sender, state: state.clone() }, Queue { results: receiver, state })
}

impl Results {
    pub fn new(store: Arc<dyn DeliveryStore>, buffer_size: usize) -> (Results, Batcher) {
        let (plain, plain_queue) = queue();
        let (publishing, publishing_queue) = queue();
        let results = Results {
            plain,
            publishing,
            round: Arc::default(),
            changes: Arc::default(),
            permits: Arc::new(Semaphore::new(buffer_size)),
            buffer_size,
            locked: LockedBacklog::new(buffer_size),
            stall: Stall::default(),
        };
        let batcher = Batcher {
            plain: plain_queue,
            publishing: publishing_queue,
            changes: results.changes.clone(),
            store,
            locked: results.locked.clone(),
            stall: results.stall.clone(),
        };
        (results, batcher)
    }

    /// Returns how many more calls can start before the buffer is full.
    pub fn buffer_free(&self) -> usize {
        self.permits.available_permits()
    }

    /// Takes a permit of the result buffer. It waits while the buffer is full, usually because the
    /// database is unavailable.
    pub async fn buffer_permit(&self) -> OwnedSemaphorePermit {
        self.permits.clone().acquire_owned().await.expect("the semaphore is never closed")
    }

    pub fn try_buffer_permit(&self) -> Option<OwnedSemaphorePermit> {
        self.permits.clone().try_acquire_owned().ok()
    }

    /// Returns whether no call is running and every result is written or abandoned.
    pub fn all_is_written(&self) -> bool {
        self.buffer_free() == self.buffer_size && self.locked.is_empty()
    }

    /// Waits until [`Results::all_is_written`].
    pub async fn wait_until_written(&self) {
        // All permits can be taken only once no call or result has one.
        let all = u32::try_from(self.buffer_size).unwrap_or(u32::MAX);
        let _ = self.permits.acquire_many(all).await.expect("the semaphore is never closed");
        self.locked.wait_until_empty().await;
    }

    /// Sets the current round. `None` ends the rounds, and writes the results that wait for one.
    pub fn set_round(&self, round: Option<Round>) {
        let previous = std::mem::replace(&mut *self.round.lock(), round);
        if previous.is_some() && round.is_none() {
            for Sender { state, .. } in [&self.plain, &self.publishing] {
                let mut waiting = state.waiting.lock();
                if waiting.count > 0 {
                    state.write_by(&mut waiting, Instant::now());
                }
            }
        }
    }

    /// Queues a result for writing.
    pub fn submit(&self, result: PendingResult) {
        self.send(result.publishes(), [result]);
    }

    /// Queues the results of a batched run, which stay adjacent and in order.
    pub fn submit_together(&self, results: Vec<PendingResult>) {
        self.send(results.iter().any(PendingResult::publishes), results);
    }

    fn send(&self, publishes: bool, new: impl IntoIterator<Item = PendingResult>) {
        let Sender { results, state } = if publishes { &self.publishing } else { &self.plain };
        let mut waiting = state.waiting.lock();
        let round = *self.round.lock();
        let now = Instant::now();
        for result in new {
            waiting.count += 1;
            let at = write_at(result.urgency, waiting.count, self.buffer_free(), round, now);
            state.write_by(&mut waiting, at);
            // The batcher outlives this side. If it panicked, the leases expire and the messages
            // are redelivered.
            let _ = results.send(result);
        }
    }
}

/// Returns when to write a result, if `ready` results wait including this one.
fn write_at(
    urgency: Urgency,
    ready: usize,
    buffer_free: usize,
    round: Option<Round>,
    now: Instant,
) -> Instant {
    // Results take at most half of the free buffer, so that calls continue during their write.
    let is_full = ready >= BATCH_MAX || ready >= buffer_free;
    match round {
        _ if is_full => now,
        Some(round) if !urgency.is_awaited => round.next_save(now),
        _ if ready >= urgency.queued => now,
        _ => now + LINGER,
    }
}

impl Batcher {
    /// Writes results until every [`Results`] is dropped.
    ///
    /// The leases of results that wait for a lock are renewed until `end` is cancelled.
    pub async fn run(self, terms: RetryTerms, reports: Reports, end: CancellationToken) {
        let outage = |doing: &str| Outage::reported(reports.add_on_demand("results"), doing);
        let writer = |doing| {
            Writer::new(
                outage(doing),
                self.store.clone(),
                self.changes.clone(),
                self.stall.clone(),
                terms.clone(),
            )
        };
        // The isolator splits a failed batch until only the locked or rejected result is left.
        let isolator =
            Isolator::new(writer("settling locked rows"), self.locked.clone(), terms.lease, end);
        let (to_isolator, failed_batches) = mpsc::unbounded_channel();
        tokio::join!(
            self.plain.write_all(writer("settling"), to_isolator.clone()),
            self.publishing.write_all(writer("settling"), to_isolator),
            isolator.run(failed_batches)
        );
    }
}

impl Queue {
    /// Writes the queue's results in batches. A batch that meets a locked row or is rejected goes
    /// to `to_isolator`.
    async fn write_all(
        mut self,
        mut writer: Writer,
        to_isolator: mpsc::UnboundedSender<ResultBatch>,
    ) {
        let mut ready = Vec::new();
        while let Some(first) = self.results.recv().await {
            ready.push(first);
            self.gather_more(&mut ready).await;
            // This repeats only if a message has several results, which need separate statements.
            while !ready.is_empty() {
                for batch in take_batches(&mut ready) {
                    if let Some(failed) = writer.write(batch).await {
                        // The receiver outlives this loop.
                        let _ = to_isolator.send(failed);
                    }
                }
            }
            if self.results.is_empty() {
                writer.end_stall();
            }
        }
    }

    /// Waits until the results have to be written, and adds the queued ones to `ready`.
    async fn gather_more(&mut self, ready: &mut Vec<PendingResult>) {
        let write_at = || self.state.waiting.lock().write_at.filter(|at| *at > Instant::now());
        while let Some(at) = write_at() {
            timeout_at(at, self.state.hurry.notified()).await.ok();
        }
        self.receive_queued(ready);
        // If siblings were written separately, their follow-ups or their keys' next messages would
        // end up in separate claims and calls too.
        if ready.len() < BATCH_MAX
            && let Some(last) = ready.last()
            && let Some(siblings) = &last.siblings
        {
            let is_retry = matches!(
                last.settlement.transition,
                Transition::Pending { .. } | Transition::Released { .. }
            );
            timeout(if is_retry { RETRY_LINGER } else { LINGER }, siblings.wait()).await.ok();
            self.receive_queued(ready);
        }
        // Results that are left keep the time, which has passed.
        let mut waiting = self.state.waiting.lock();
        waiting.count -= ready.len();
        if waiting.count == 0 {
            waiting.write_at = None;
        }
    }

    /// Moves the queued results into `ready` without waiting.
    fn receive_queued(&mut self, ready: &mut Vec<PendingResult>) {
        // A run is sent under this lock, so it is either missing or complete.
        let _waiting = self.state.waiting.lock();
        while (ready.len() < BATCH_MAX || ready.last().is_some_and(PendingResult::is_mid_run))
            && let Ok(more) = self.results.try_recv()
        {
            ready.push(more);
        }
    }
}

/// Sorts the results into one batch per statement, and leaves repeated results of the same message
/// in `ready`. A relay that stalled past its lease may have claimed a message twice, and a
/// statement can settle each message only once.
fn take_batches(ready: &mut Vec<PendingResult>) -> [ResultBatch; 3] {
    let mut seen = HashSet::with_capacity(ready.len());
    // This is the first try, so no earlier one can have written these results.
    let may_be_written = false;
    let mut settled = ResultBatch::new(Statement::Settle, may_be_written);
    let mut released = ResultBatch::new(Statement::Release, may_be_written);
    let mut held_back = ResultBatch::new(Statement::Release, may_be_written);
    settled.settlements.reserve(ready.len());
    for result in ready.extract_if(.., |result| seen.insert(result.settlement.id)) {
        // A message that is held back again and again should keep a single history entry. Only the
        // store's statement for releases that change no key does that. So held-back messages get
        // their own batch, apart from releases that may change a key.
        let is_held_back = result.settlement.carryover.held_back;
        let batch = if is_held_back {
            &mut held_back
        } else if matches!(result.settlement.transition, Transition::Released { .. }) {
            &mut released
        } else {
            &mut settled
        };
        batch.push(result.settlement, result.resources);
    }
    [settled, released, held_back]
}

#[cfg(test)]
mod tests {
    use outboxd_core::Settlement;
    use outboxd_fakes::MemoryStore;
    use tokio::time::sleep;
    use tokio_util::task::TaskTracker;

    use super::*;
    use crate::delivery::fakes::claim;
    use crate::delivery::result_batch::{CountedIn, Resources};

    const LEASE: Duration = Duration::from_secs(30);

    const ROUND: Duration = Duration::from_millis(50);
    const ROUTINE: Urgency = Urgency { is_awaited: false, queued: 0 };

    #[test]
    fn a_result_waits_for_a_round_only_if_nothing_waits_for_it() {
        let now = Instant::now();
        let busy = Some(Round { started_at: now, interval: ROUND });
        let behind_queue = Urgency { is_awaited: true, queued: 10 };
        for (what, urgency, ready, buffer_free, round, expected) in [
            ("the relay is quiet", ROUTINE, 1, 1000, None, Duration::ZERO),
            ("the relay is busy", ROUTINE, 1, 1000, busy, ROUND / 2),
            ("a key's next message waits", Urgency::IMMEDIATE, 1, 1000, busy, Duration::ZERO),
            ("that message would be queued", behind_queue, 9, 1000, busy, LINGER),
            ("the queue is about to run out", behind_queue, 10, 1000, busy, Duration::ZERO),
            ("the statement is full", ROUTINE, BATCH_MAX, 1000, busy, Duration::ZERO),
            ("the buffer is half full", ROUTINE, 8, 8, busy, Duration::ZERO),
        ] {
            assert_eq!(write_at(urgency, ready, buffer_free, round, now) - now, expected, "{what}");
        }
    }

    /// Returns how long a result of a busy relay waits, if `meanwhile` happens.
    async fn wait_in_round(meanwhile: impl AsyncFn(&Results)) -> Duration {
        let (results, batcher) = results(100);
        let started_at = Instant::now();
        results.set_round(Some(Round { started_at, interval: ROUND }));
        results.submit(delivered(&results, ROUTINE).await);
        tokio::spawn(batcher.run(terms(), Reports::default(), CancellationToken::new()));
        tokio::task::yield_now().await;
        assert!(!results.all_is_written());

        meanwhile(&results).await;
        results.wait_until_written().await;

        started_at.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn an_awaited_result_or_the_end_of_the_rounds_writes_those_that_wait() {
        let submit = async |results: &Results, urgency| {
            results.submit(delivered(results, urgency).await);
        };

        assert_eq!(wait_in_round(async |results| submit(results, ROUTINE).await).await, ROUND / 2);
        assert_eq!(
            wait_in_round(async |results| submit(results, Urgency::IMMEDIATE).await).await,
            Duration::ZERO
        );
        assert_eq!(wait_in_round(async |results| results.set_round(None)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_result_waits_briefly_for_the_others_of_its_batch() {
        for (others_after, expected) in [(LINGER / 5, LINGER / 5), (LEASE, LINGER)] {
            let (results, batcher) = results(100);
            let siblings = TaskTracker::new();
            siblings.spawn(sleep(others_after));
            siblings.close();
            results.submit(PendingResult {
                siblings: Some(siblings),
                ..delivered(&results, Urgency::IMMEDIATE).await
            });
            let started = Instant::now();
            tokio::spawn(batcher.run(terms(), Reports::default(), CancellationToken::new()));

            results.wait_until_written().await;

            assert_eq!(started.elapsed(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_shutdown_writes_the_lingering_results() {
        let (results, batcher) = results(100);
        results.submit(delivered(&results, Urgency { is_awaited: false, queued: 10 }).await);
        let permits = results.permits.clone();

        drop(results);
        batcher.run(terms(), Reports::default(), CancellationToken::new()).await;

        assert_eq!(permits.available_permits(), 100);
    }

    fn terms() -> RetryTerms {
        RetryTerms { lease: LEASE, ..RetryTerms::default() }
    }

    fn results(permits: usize) -> (Results, Batcher) {
        Results::new(Arc::new(MemoryStore::default()), permits)
    }

    async fn delivered(results: &Results, urgency: Urgency) -> PendingResult {
        let settlement = Settlement::of(&claim("a", 0), Transition::Delivered);
        let give_up_at = Instant::now() + Duration::from_secs(60);
        let counted_in = CountedIn::ResultBuffer { _permit: results.buffer_permit().await };
        let resources = Resources {
            give_up_at,
            counted_in,
            blocks_key: false,
            run: None,
            _suspect_permit: None,
            publishing: None,
        };
        PendingResult { settlement, resources, urgency, siblings: None }
    }
}
