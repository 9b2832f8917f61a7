//! Collects results into batches for [`super::writer`], and limits how many may be unwritten.
//!
//! Results that arrive while one statement runs form the next batch. Under load, a small batch
//! *lingers*: it waits briefly for more results. On an idle relay, results are written immediately.
//!
//! The *result buffer* is a semaphore. A call takes a permit before it starts, and keeps it until
//! its result is written. So calls stop if the database can't keep up, and a crash redelivers a
//! limited number of messages.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use outboxd_base::outage::Outage;
use outboxd_base::problems::Reports;
use outboxd_core::Transition;
use outboxd_store::delivery::DeliveryStore;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::isolator::Isolator;
use super::locked::LockedBacklog;
use super::result_batch::{PendingResult, ResultBatch, Statement};
use super::writer::{SuccessorClaim, Writer};

/// The most results in one statement.
const BATCH_MAX: usize = 500;

/// If this many results arrived during one statement, more are probably coming.
const LINGER_BATCH_MIN: usize = 4;

/// Each result has a `flush_at`: the size from which its batch is written without lingering. This
/// is the usual value. Small batches cost about three times as much per result.
pub const FLUSH_AT: usize = 400;

/// Like [`FLUSH_AT`], for a result that blocks its key's next message.
pub const FLUSH_AT_KEYED: usize = FLUSH_AT / 3;

/// The `flush_at` of a result that is written immediately, however small the batch is.
pub const FLUSH_IMMEDIATELY: usize = 1;

/// How long a small batch waits for more results. No call is blocked by this, but a crash in that
/// time redelivers its messages.
pub const LINGER: Duration = Duration::from_millis(10);

/// The sending side, to which workers submit results.
#[derive(Clone)]
pub struct Results {
    /// For the results that insert no messages.
    plain: Sender,
    /// For the results that insert messages, which have their own writer. They take several times
    /// as long, need the insert privilege, and may be rejected by the application's triggers.
    publishing: Sender,
    /// Notified when the time has changed at which a message or a key is due.
    pub due_time_changed: Arc<Notify>,
    /// The result buffer.
    permits: Arc<Semaphore>,
    buffer_size: usize,
    /// Counts the results that have left the result buffer to wait for a row lock.
    pub locked: Arc<LockedBacklog>,
}

/// The receiving side. It runs until every [`Results`] is dropped.
pub struct Batcher {
    plain: Queue,
    publishing: Queue,
    due_time_changed: Arc<Notify>,
    store: Arc<dyn DeliveryStore>,
    locked: Arc<LockedBacklog>,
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
    /// The number of results that wait to be written.
    count: AtomicUsize,
    /// Ends the lingering early.
    flush: Notify,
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
            due_time_changed: Arc::default(),
            permits: Arc::new(Semaphore::new(buffer_size)),
            buffer_size,
            locked: LockedBacklog::new(buffer_size),
        };
        let batcher = Batcher {
            plain: plain_queue,
            publishing: publishing_queue,
            due_time_changed: results.due_time_changed.clone(),
            store,
            locked: results.locked.clone(),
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

    /// Queues a result for writing.
    pub fn submit(&self, result: PendingResult) {
        let Sender { results, state } =
            if result.publishes() { &self.publishing } else { &self.plain };
        let flush_at = result.flush_at;
        let queued = state.count.fetch_add(1, Relaxed) + 1;
        // The batcher outlives this side. If it panicked, the leases expire and the messages are
        // redelivered.
        let _ = results.send(result);
        // Only the result that reaches `flush_at` ends the lingering, since later ones would cause
        // needless wakeups. A full buffer ends it too, since that blocks all calls.
        if queued == flush_at || flush_at == FLUSH_IMMEDIATELY || self.buffer_free() == 0 {
            state.flush.notify_one();
        }
    }
}

impl Batcher {
    /// Writes results until every [`Results`] is dropped.
    ///
    /// The leases of results that wait for a lock are extended by `lease` at a time, until `end` is
    /// cancelled. `successor_claim_for` decides whether a batch's settle also claims the next
    /// messages of its ordered keys.
    pub async fn run(
        self,
        lease: Duration,
        reports: Reports,
        end: CancellationToken,
        successor_claim_for: impl Fn(&ResultBatch) -> Option<SuccessorClaim>,
    ) {
        let outage = |doing: &str| Outage::reported(reports.add_on_demand("results"), doing);
        let writer =
            |doing| Writer::new(outage(doing), self.store.clone(), self.due_time_changed.clone());
        // The isolator splits a failed batch until only the locked or rejected result is left.
        let isolator =
            Isolator::new(writer("settling locked rows"), self.locked.clone(), lease, end);
        let (to_isolator, failed_batches) = mpsc::unbounded_channel();
        tokio::join!(
            self.plain.write_all(writer("settling"), to_isolator.clone(), &successor_claim_for),
            self.publishing.write_all(writer("settling"), to_isolator, &successor_claim_for),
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
        successor_claim_for: impl Fn(&ResultBatch) -> Option<SuccessorClaim>,
    ) {
        let mut ready = Vec::new();
        while let Some(first) = self.results.recv().await {
            ready.push(first);
            self.gather_more(&mut ready).await;
            self.state.count.fetch_sub(ready.len(), Relaxed);
            // This repeats only if a message has several results, which need separate statements.
            while !ready.is_empty() {
                for batch in take_batches(&mut ready) {
                    let failed = match successor_claim_for(&batch) {
                        Some(claim) => writer.write_and_claim(batch, claim).await,
                        None => writer.write(batch).await,
                    };
                    if let Some(failed) = failed {
                        // The receiver outlives this loop.
                        let _ = to_isolator.send(failed);
                    }
                }
            }
        }
    }

    /// Adds the queued results to `ready`, and lingers for more if that is worthwhile.
    async fn gather_more(&mut self, ready: &mut Vec<PendingResult>) {
        // Clear a stale flush signal, without waiting for one. The result that raised it is already
        // in the queue.
        tokio::select! {
            biased;
            () = self.state.flush.notified() => {}
            () = std::future::ready(()) => {}
        }
        self.receive_queued(ready);
        // If one plugin call has delivered several messages, wait for its other results, the
        // `siblings`. If they were written separately, their keys' next messages would end up in
        // separate calls too.
        if ready.len() < BATCH_MAX
            && let Some(siblings) = ready.last().and_then(|last| last.siblings.as_ref())
        {
            timeout(LINGER, siblings.wait()).await.ok();
            self.receive_queued(ready);
        }
        if should_linger(ready) {
            tokio::select! {
                () = sleep(LINGER) => {}
                () = self.state.flush.notified() => {}
            }
            self.receive_queued(ready);
        }
    }

    /// Moves the queued results into `ready` without waiting.
    fn receive_queued(&mut self, ready: &mut Vec<PendingResult>) {
        while ready.len() < BATCH_MAX
            && let Ok(more) = self.results.try_recv()
        {
            ready.push(more);
        }
    }
}

/// Returns whether the batch is small and more results are likely.
fn should_linger(ready: &[PendingResult]) -> bool {
    ready.len() >= LINGER_BATCH_MIN && ready.iter().all(|result| ready.len() < result.flush_at)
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
        let is_held_back = result.note.as_ref().is_some_and(|note| note.carryover.held_back);
        let batch = if is_held_back {
            &mut held_back
        } else if matches!(result.settlement.transition, Transition::Released { .. }) {
            &mut released
        } else {
            &mut settled
        };
        batch.push(result.settlement, result.note, result.resources);
    }
    [settled, released, held_back]
}

#[cfg(test)]
mod tests {
    use outboxd_core::Settlement;
    use outboxd_store::MemoryStore;
    use tokio::time::Instant;
    use tokio_util::task::TaskTracker;

    use super::*;
    use crate::delivery::fakes::claim;
    use crate::delivery::result_batch::{CountedIn, Resources};

    const LEASE: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn only_a_small_batch_lingers() {
        for (what, count, flush_at, expected) in [
            ("a few", LINGER_BATCH_MIN, FLUSH_AT, LINGER),
            ("one alone", 1, FLUSH_AT, Duration::ZERO),
            ("many", FLUSH_AT, FLUSH_AT, Duration::ZERO),
            (
                "a few whose keys' next messages could start at once",
                LINGER_BATCH_MIN,
                FLUSH_IMMEDIATELY,
                Duration::ZERO,
            ),
            (
                "a few whose keys' next messages would be queued",
                LINGER_BATCH_MIN,
                FLUSH_AT_KEYED,
                LINGER,
            ),
            (
                "many whose keys' next messages would be queued",
                FLUSH_AT_KEYED,
                FLUSH_AT_KEYED,
                Duration::ZERO,
            ),
        ] {
            let (results, batcher) = results(1000);
            submit(&results, count, flush_at).await;
            let started = Instant::now();
            tokio::spawn(
                batcher.run(LEASE, Reports::default(), CancellationToken::new(), |_| None),
            );

            results.wait_until_written().await;

            assert_eq!(started.elapsed().as_millis() / 10, expected.as_millis() / 10, "{what}");
        }
    }

    /// Returns how long a small batch lingers if `more` results arrive meanwhile.
    async fn linger_time(permits: usize, more: usize, flush_at: usize) -> Duration {
        let (results, batcher) = results(permits);
        submit(&results, LINGER_BATCH_MIN, FLUSH_AT).await;
        let started = Instant::now();
        tokio::spawn(batcher.run(LEASE, Reports::default(), CancellationToken::new(), |_| None));
        tokio::task::yield_now().await;
        assert!(!results.all_is_written());

        submit(&results, more, flush_at).await;
        results.wait_until_written().await;

        started.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn lingering_ends_when_enough_results_have_arrived_or_no_more_can() {
        assert_eq!(
            linger_time(1000, 1, FLUSH_IMMEDIATELY).await,
            Duration::ZERO,
            "one that is written at once"
        );
        assert_eq!(
            linger_time(2 * LINGER_BATCH_MIN, LINGER_BATCH_MIN, FLUSH_AT).await,
            Duration::ZERO,
            "the result buffer is full"
        );
        assert_eq!(
            linger_time(1000, FLUSH_AT - LINGER_BATCH_MIN, FLUSH_AT).await,
            Duration::ZERO,
            "enough"
        );
        assert!(
            linger_time(1000, FLUSH_AT - LINGER_BATCH_MIN - 1, FLUSH_AT).await >= LINGER,
            "one less"
        );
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
                ..delivered(&results, FLUSH_IMMEDIATELY).await
            });
            let started = Instant::now();
            tokio::spawn(
                batcher.run(LEASE, Reports::default(), CancellationToken::new(), |_| None),
            );

            results.wait_until_written().await;

            assert_eq!(started.elapsed(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_shutdown_writes_the_lingering_results() {
        let (results, batcher) = results(100);
        submit(&results, LINGER_BATCH_MIN, FLUSH_AT).await;
        let permits = results.permits.clone();

        drop(results);
        batcher.run(LEASE, Reports::default(), CancellationToken::new(), |_| None).await;

        assert_eq!(permits.available_permits(), 100);
    }

    fn results(permits: usize) -> (Results, Batcher) {
        Results::new(Arc::new(MemoryStore::default()), permits)
    }

    async fn submit(results: &Results, count: usize, flush_at: usize) {
        for _ in 0..count {
            results.submit(delivered(results, flush_at).await);
        }
    }

    async fn delivered(results: &Results, flush_at: usize) -> PendingResult {
        let settlement = Settlement::of(&claim("a", 0), Transition::Delivered);
        let give_up_at = Instant::now() + Duration::from_secs(60);
        let counted_in = CountedIn::ResultBuffer { _permit: results.buffer_permit().await };
        let resources =
            Resources { give_up_at, counted_in, _suspect_permit: None, publishing: None };
        PendingResult { settlement, note: None, resources, flush_at, siblings: None }
    }
}
