//! Collects results into batches for [`super::writer`].
//!
//! Results that arrive while one statement runs form the next batch. Under load, a small batch lingers briefly for
//! more. On an idle relay, results are written immediately.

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

use super::batch::{Batch, PendingResult, Statement};
use super::isolator::Isolator;
use super::locked::LockedBacklog;
use super::writer::{SuccessorClaim, Writer};

/// The most results in one statement.
const BATCH_MAX: usize = 500;

/// If this many results arrived during one statement, more are probably coming.
const BUSY: usize = 4;

/// A batch of this size is written without lingering. Small batches cost about three times as much per result.
pub const FLUSH_AT: usize = 400;

/// The same for a result that blocks its key's next message.
pub const FLUSH_AT_KEYED: usize = FLUSH_AT / 3;

/// Writes a result immediately, however small the batch is.
pub const FLUSH_IMMEDIATELY: usize = 1;

/// How long a small batch waits for more results. No call is blocked by this, but a crash in that time redelivers its
/// messages.
pub const LINGER: Duration = Duration::from_millis(10);

/// The sending side, to which workers submit results.
#[derive(Clone)]
pub struct Results {
    plain: Sender,
    /// The results that insert messages are written apart. They take several times as long, need the insert privilege, and may be
    /// rejected by the application's triggers.
    publishing: Sender,
    /// Notified when a message or a key will be due at another time.
    pub retry: Arc<Notify>,
    permits: Arc<Semaphore>,
    capacity: usize,
    pub locked: Arc<LockedBacklog>,
}

/// The receiving side. It runs until every [`Results`] is dropped.
pub struct Batcher {
    plain: Queue,
    publishing: Queue,
    retry: Arc<Notify>,
    store: Arc<dyn DeliveryStore>,
    locked: Arc<LockedBacklog>,
}

#[derive(Clone)]
struct Sender {
    results: mpsc::UnboundedSender<PendingResult>,
    waiting: Arc<Waiting>,
}

/// The results that one writer writes.
struct Queue {
    results: mpsc::UnboundedReceiver<PendingResult>,
    waiting: Arc<Waiting>,
}

#[derive(Default)]
struct Waiting {
    /// The number of results that wait to be written.
    count: AtomicUsize,
    /// Ends the lingering early.
    flush: Notify,
}

fn queue() -> (Sender, Queue) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let waiting = Arc::<Waiting>::default();
    (Sender { results: sender, waiting: waiting.clone() }, Queue { results: receiver, waiting })
}

impl Results {
    /// `permits` is the size of the result buffer. Each call takes a slot before it starts, and keeps it until its
    /// result is written.
    pub fn new(store: Arc<dyn DeliveryStore>, permits: usize) -> (Results, Batcher) {
        let (plain, plain_queue) = queue();
        let (publishing, publishing_queue) = queue();
        let results = Results {
            plain,
            publishing,
            retry: Arc::default(),
            permits: Arc::new(Semaphore::new(permits)),
            capacity: permits,
            locked: LockedBacklog::new(permits),
        };
        let batcher = Batcher {
            plain: plain_queue,
            publishing: publishing_queue,
            retry: results.retry.clone(),
            store,
            locked: results.locked.clone(),
        };
        (results, batcher)
    }

    /// Returns how many more calls can start before the buffer is full.
    pub fn buffer_free(&self) -> usize {
        self.permits.available_permits()
    }

    /// Reserves a buffer slot. It waits while the buffer is full, usually because the database is unavailable.
    pub async fn buffer_slot(&self) -> OwnedSemaphorePermit {
        self.permits.clone().acquire_owned().await.expect("the places are never closed")
    }

    pub fn try_buffer_slot(&self) -> Option<OwnedSemaphorePermit> {
        self.permits.clone().try_acquire_owned().ok()
    }

    /// Returns whether no call is running and every result is written or abandoned.
    pub fn all_is_written(&self) -> bool {
        self.buffer_free() == self.capacity && self.locked.is_empty()
    }

    /// Waits until [`Results::all_is_written`].
    pub async fn wait_until_written(&self) {
        let all = u32::try_from(self.capacity).unwrap_or(u32::MAX);
        let _ = self.permits.acquire_many(all).await.expect("the places are never closed");
        self.locked.wait_until_empty().await;
    }

    pub fn submit(&self, ready: PendingResult) {
        let Sender { results, waiting } = if ready.publishes() { &self.publishing } else { &self.plain };
        let flush_at = ready.flush_at;
        let queued = waiting.count.fetch_add(1, Relaxed) + 1;
        // The batcher outlives this side. If it panicked, the leases expire and the messages are redelivered.
        let _ = results.send(ready);
        // Notify once at the threshold to avoid needless wakeups. A full buffer also flushes, since it blocks all
        // calls.
        if queued == flush_at || flush_at == FLUSH_IMMEDIATELY || self.buffer_free() == 0 {
            waiting.flush.notify_one();
        }
    }
}

impl Batcher {
    /// The leases of results that wait for a lock are renewed to `lease`, until `end` is cancelled. `claim_for` decides
    /// whether a batch also claims successors.
    pub async fn run(
        self,
        lease: Duration,
        reports: Reports,
        end: CancellationToken,
        claim_for: impl Fn(&Batch) -> Option<SuccessorClaim>,
    ) {
        let outage = |doing: &str| Outage::reported(reports.add_on_demand("results"), doing);
        let writer = |doing| Writer::new(outage(doing), self.store.clone(), self.retry.clone());
        let isolator = Isolator::new(writer("settling locked rows"), self.locked.clone(), lease, end);
        let (deferred, locked) = mpsc::unbounded_channel();
        tokio::join!(
            self.plain.write_all(writer("settling"), deferred.clone(), &claim_for),
            self.publishing.write_all(writer("settling"), deferred, &claim_for),
            isolator.run(locked)
        );
    }
}

impl Queue {
    async fn write_all(
        mut self,
        mut writer: Writer,
        deferred: mpsc::UnboundedSender<Batch>,
        claim_for: impl Fn(&Batch) -> Option<SuccessorClaim>,
    ) {
        let mut ready = Vec::new();
        while let Some(first) = self.results.recv().await {
            ready.push(first);
            // Clear a stale flush signal: the result that raised it is already in the queue.
            tokio::select! {
                biased;
                () = self.waiting.flush.notified() => {}
                () = std::future::ready(()) => {}
            }
            self.take(&mut ready);
            // Results that are written apart would split their keys' next batch.
            if let Some(siblings) =
                ready.last().and_then(|last| last.siblings.as_ref()).filter(|_| ready.len() < BATCH_MAX)
            {
                timeout(LINGER, siblings.wait()).await.ok();
                self.take(&mut ready);
            }
            if should_linger(&ready) {
                tokio::select! {
                    () = sleep(LINGER) => {}
                    () = self.waiting.flush.notified() => {}
                }
                self.take(&mut ready);
            }
            self.waiting.count.fetch_sub(ready.len(), Relaxed);
            while !ready.is_empty() {
                for batch in take_batches(&mut ready) {
                    let locked = match claim_for(&batch) {
                        Some(claim) => writer.write_and_claim(batch, claim).await,
                        None => writer.write(batch).await,
                    };
                    if let Some(locked) = locked {
                        // The receiver outlives this loop.
                        let _ = deferred.send(locked);
                    }
                }
            }
        }
    }

    /// Moves the queued results into `ready` without waiting.
    fn take(&mut self, ready: &mut Vec<PendingResult>) {
        while ready.len() < BATCH_MAX
            && let Ok(more) = self.results.try_recv()
        {
            ready.push(more);
        }
    }
}

/// Returns whether the batch is small and more results are likely.
fn should_linger(ready: &[PendingResult]) -> bool {
    ready.len() >= BUSY && ready.iter().all(|one| ready.len() < one.flush_at)
}

/// Sorts the results into one batch per statement, and leaves repeated results of the same message in `ready`. A relay that
/// stalled past its lease may have claimed a message twice, and a statement can settle each message only once.
fn take_batches(ready: &mut Vec<PendingResult>) -> [Batch; 3] {
    let mut seen = HashSet::with_capacity(ready.len());
    let [mut settled, mut released, mut held_back] =
        [Statement::Settle, Statement::Release, Statement::Release].map(|statement| Batch::new(statement, false));
    settled.settlements.reserve(ready.len());
    for result in ready.extract_if(.., |result| seen.insert(result.settlement.id)) {
        let batch = match result.settlement.transition {
            // Only the statement that changes no key keeps one history entry for repeated holds.
            _ if result.note.as_ref().is_some_and(|note| note.carryover.held_back) => &mut held_back,
            Transition::Released { .. } => &mut released,
            _ => &mut settled,
        };
        batch.push(result.settlement, result.note, result.holds);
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
    use crate::delivery::batch::{Holds, Slot};
    use crate::delivery::fakes::claim;

    const LEASE: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn a_few_results_wait_for_more_unless_they_are_enough() {
        for (what, count, flush_at, expected) in [
            ("a few", BUSY, FLUSH_AT, LINGER),
            ("one alone", 1, FLUSH_AT, Duration::ZERO),
            ("many", FLUSH_AT, FLUSH_AT, Duration::ZERO),
            ("a few that the next of their keys could follow at once", BUSY, FLUSH_IMMEDIATELY, Duration::ZERO),
            ("a few whose keys wait", BUSY, FLUSH_AT_KEYED, LINGER),
            ("many whose keys wait", FLUSH_AT_KEYED, FLUSH_AT_KEYED, Duration::ZERO),
        ] {
            let (results, batcher) = results(1000);
            submit(&results, count, flush_at).await;
            let begun = Instant::now();
            tokio::spawn(batcher.run(LEASE, Reports::default(), CancellationToken::new(), |_| None));

            results.wait_until_written().await;

            assert_eq!(begun.elapsed().as_millis() / 10, expected.as_millis() / 10, "{what}");
        }
    }

    /// How long a few results wait that are ready when others come.
    async fn waited_beside(permits: usize, more: usize, flush_at: usize) -> Duration {
        let (results, batcher) = results(permits);
        submit(&results, BUSY, FLUSH_AT).await;
        let begun = Instant::now();
        tokio::spawn(batcher.run(LEASE, Reports::default(), CancellationToken::new(), |_| None));
        tokio::task::yield_now().await;
        assert!(!results.all_is_written());

        submit(&results, more, flush_at).await;
        results.wait_until_written().await;

        begun.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_ends_when_enough_have_come_or_none_can_come() {
        assert_eq!(waited_beside(1000, 1, FLUSH_IMMEDIATELY).await, Duration::ZERO, "one that is written at once");
        assert_eq!(waited_beside(2 * BUSY, BUSY, FLUSH_AT).await, Duration::ZERO, "all places are taken");
        assert_eq!(waited_beside(1000, FLUSH_AT - BUSY, FLUSH_AT).await, Duration::ZERO, "enough");
        assert!(waited_beside(1000, FLUSH_AT - BUSY - 1, FLUSH_AT).await >= LINGER, "one less");
    }

    #[tokio::test(start_paused = true)]
    async fn a_result_waits_briefly_for_the_others_of_its_batch() {
        for (others_after, expected) in [(LINGER / 5, LINGER / 5), (LEASE, LINGER)] {
            let (results, batcher) = results(100);
            let siblings = TaskTracker::new();
            siblings.spawn(sleep(others_after));
            siblings.close();
            results.submit(PendingResult { siblings: Some(siblings), ..delivered(&results, FLUSH_IMMEDIATELY).await });
            let begun = Instant::now();
            tokio::spawn(batcher.run(LEASE, Reports::default(), CancellationToken::new(), |_| None));

            results.wait_until_written().await;

            assert_eq!(begun.elapsed(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_writes_the_results_that_wait_for_more() {
        let (results, batcher) = results(100);
        submit(&results, BUSY, FLUSH_AT).await;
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
        let slot = Slot::Buffer { _permit: results.buffer_slot().await };
        let holds = Holds { give_up_at, slot, _suspect_permit: None, publishing: None };
        PendingResult { settlement, note: None, holds, flush_at, siblings: None }
    }
}
