//! Collects the messages of a plugin with `[batch]` into batches.
//!
//! The relay runs one attempt per message, as for any plugin. Each attempt joins an *open* batch,
//! which is one that still accepts messages, and waits for its own result. So leases, retries and
//! traces need to know nothing about batches.
//!
//! The first message of a batch spawns a task. That task waits for more messages and for a free
//! call, then closes the batch and passes it to `batch_delivery.rs`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_base::plugins::CallControl;
use outboxd_core::failure::{Previous, SlotUse};
use outboxd_core::{BatchLimits, Blame, Claim, Order, Outcome, Reason};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::batch_delivery::{Member, deliver};
use super::attempt_result::AttemptResult;
use super::version::Version;
use crate::runtime::Sandbox;

/// The longest time that a batch of retries with a reduced size waits for a free call. The relay
/// claims enough messages for full batches, so in small batches they could keep its slots and their
/// leases for hours.
const REDUCED_BATCH_WAIT_MAX: Duration = Duration::from_secs(5);

/// What the messages of a batch have in common. Retries are kept apart from first attempts, since
/// they may be what makes a call fail or hang.
#[derive(Clone, PartialEq, Eq, Hash)]
struct BatchKey {
    outbox: Option<Arc<str>>,
    is_retry: bool,
    /// The most messages in the batch. For retries it can be below the manifest's limit.
    count_max: usize,
}

/// The open batches of one plugin version.
pub(super) struct Collector {
    sandbox: Arc<Sandbox>,
    version: Arc<Version>,
    limits: BatchLimits,
    /// One permit per concurrent call.
    calls: Semaphore,
    /// One permit per concurrent call with retries. It has fewer than `calls` where possible, which
    /// leaves some calls for first attempts.
    retry_calls: Semaphore,
    /// A single permit. It lets one call run without a permit from the pool that all plugins share.
    first_call: Semaphore,
    open: Mutex<HashMap<BatchKey, Arc<Batch>>>,
}

#[derive(Default)]
struct Batch {
    /// Locked only while [`Collector::open`] is.
    members: Mutex<Members>,
    /// Ends the wait for more messages.
    ready: Notify,
    /// Counts the results that the relay has not yet received.
    results: TaskTracker,
}

#[derive(Default)]
struct Members {
    all: Vec<Member>,
    bytes: usize,
    /// When the oldest ordered message will have waited for `batch.wait`. The batch must not wait
    /// longer, because the next messages of that key can't be claimed until it is delivered.
    ordered_due_at: Option<tokio::time::Instant>,
}

impl Batch {
    /// Ends the wait for more messages at `due_at`. If `claimed` is given, it first waits until all
    /// messages of the same claim have joined.
    async fn end_wait_at(self: Arc<Self>, due_at: tokio::time::Instant, claimed: Option<TaskTracker>) {
        // A timer takes up to a millisecond, even if it has expired.
        if due_at > tokio::time::Instant::now() {
            tokio::time::sleep_until(due_at).await;
        }
        if let Some(claimed) = claimed {
            claimed.wait().await;
        }
        self.ready.notify_one();
    }
}

impl Collector {
    /// Returns `None` for a version without batches.
    pub(super) fn new(sandbox: &Arc<Sandbox>, version: &Arc<Version>) -> Option<Arc<Collector>> {
        let handler = version.code.batch.as_ref()?;
        let (limits, calls) = (handler.limits, Semaphore::new(handler.concurrency));
        Some(Arc::new(Collector {
            sandbox: sandbox.clone(),
            version: version.clone(),
            limits,
            calls,
            retry_calls: Semaphore::new(SlotUse { slots: handler.concurrency, retries: 0 }.retry_room()),
            first_call: Semaphore::new(1),
            open: Mutex::default(),
        }))
    }

    /// Delivers a message as part of a batch.
    pub(super) async fn call(
        self: &Arc<Self>,
        claim: &Arc<Claim>,
        previous: &Previous,
        control: CallControl,
    ) -> AttemptResult {
        let count_max = self.limits.count_for(
            claim.attempt,
            self.version.manifest.retry.max_attempts,
            previous.carryover.batch_max,
        );
        let key = BatchKey { outbox: control.outbox.clone(), is_retry: previous.past.is_retry, count_max };
        self.join(key, claim, previous, control).await.unwrap_or_else(|_| {
            let error = "outboxd itself failed during a batch, please report it".into();
            AttemptResult::without_call(Outcome::Fault { reason: Reason::Panic, error, blame: Blame::Host })
        })
    }

    /// Adds a message to the open batch for `key`, or opens one. Returns a receiver for its result.
    fn join(
        self: &Arc<Self>,
        key: BatchKey,
        claim: &Arc<Claim>,
        previous: &Previous,
        mut control: CallControl,
    ) -> oneshot::Receiver<AttemptResult> {
        let joining = control.joining.take();
        let size = claim.message.bytes();
        let mut open = self.open.lock();
        let close = |open: &mut HashMap<BatchKey, Arc<Batch>>| {
            if let Some(batch) = open.remove(&key) {
                batch.ready.notify_one();
            }
        };
        if open.get(&key).is_some_and(|batch| batch.members.lock().bytes + size > self.limits.bytes) {
            close(&mut open);
        }
        let batch = open.entry(key.clone()).or_insert_with(|| {
            let batch = Arc::<Batch>::default();
            batch.results.close();
            let wait_max = control.batch_gate.as_ref().map_or(Duration::MAX, |gate| gate.fill_wait_max());
            let wait = control.batch_wait.clone().map(|until| (self.limits.wait.min(wait_max), until));
            self.sandbox.threads().spawn(self.clone().run(key.clone(), batch.clone(), wait));
            batch
        });
        if control.batch_wait.is_none() {
            batch.ready.notify_one();
        }
        let mut members = batch.members.lock();
        let due_at = tokio::time::Instant::now() + self.limits.wait.saturating_sub(previous.age);
        let is_ordered = matches!(claim.order, Order::ByKey { .. }) && claim.message.key.is_some();
        if is_ordered && members.ordered_due_at.is_none_or(|first| due_at < first) {
            members.ordered_due_at = Some(due_at);
            let claimed = joining.as_ref().map(|joining| joining.task_tracker().clone());
            self.sandbox.threads().spawn(batch.clone().end_wait_at(due_at, claimed));
        }
        let (respond, response) = oneshot::channel();
        let returning = batch.results.token();
        let past = previous.past.clone();
        members.all.push(Member { claim: claim.clone(), past, control, respond, returning, last_retry: None });
        members.bytes += size;
        // The batch is also full if another message of the average size wouldn't fit, since the
        // relay claims no more than that.
        let count = members.all.len();
        let is_full = count >= self.limits.fitting(members.bytes.div_ceil(count)).min(key.count_max);
        drop(members);
        if is_full {
            close(&mut open);
        }
        response
    }

    /// Delivers a batch once it is full or has waited long enough. The batch keeps growing until a
    /// call is free.
    ///
    /// `wait` has the longest time to wait for more messages, and a token that ends the wait early:
    /// the [`CallControl::batch_wait`] of the first member.
    async fn run(self: Arc<Self>, key: BatchKey, batch: Arc<Batch>, wait: Option<(Duration, CancellationToken)>) {
        let opened = Instant::now();
        if let Some((wait, until)) = wait {
            tokio::select! {
                () = until.cancelled() => {}
                () = tokio::time::sleep(wait) => {}
                () = batch.ready.notified() => {}
            }
        }
        let retry_wait_max = if key.count_max < self.limits.count { REDUCED_BATCH_WAIT_MAX } else { Duration::MAX };
        let retry_permit =
            if key.is_retry { Some(tokio::time::timeout(retry_wait_max, self.retry_calls.acquire()).await) } else { None };
        if matches!(retry_permit, Some(Err(_))) {
            let error = "released because its smaller batch waited too long for a free slot".into();
            let released = Outcome::Fault { reason: Reason::Overload, error, blame: Blame::Host };
            return self
                .close(&key, &batch)
                .into_iter()
                .for_each(|member| member.respond(AttemptResult::without_call(released.clone())));
        }
        let _call_permit = self.calls.acquire().await;
        let _instance_permit = tokio::select! {
            biased;
            own = self.first_call.acquire() => own,
            shared = self.sandbox.extra_batch_calls.acquire() => shared,
        };
        let members = self.close(&key, &batch);
        if !members.is_empty() {
            deliver(&self.sandbox, &self.version, members, opened).await;
        }
    }

    /// Stops the batch from accepting messages, and takes its members.
    fn close(&self, key: &BatchKey, batch: &Arc<Batch>) -> Vec<Member> {
        let mut open = self.open.lock();
        if open.get(key).is_some_and(|open| Arc::ptr_eq(open, batch)) {
            open.remove(key);
        }
        std::mem::take(&mut batch.members.lock().all)
    }
}
