//! Collects the messages of a plugin with `[batch]` into batches.
//!
//! The relay runs one attempt per message, as for any plugin. Each attempt joins an *open* batch,
//! which is one that still accepts messages, and waits for its own result. So leases, retries and
//! traces need to know nothing about batches.
//!
//! The first message of a batch spawns a task. That task waits for more messages and for the
//! permits to call the plugin, then closes the batch and passes it to `batch_delivery.rs`. A
//! [`Member`] is a message in a batch, with the channel on which its attempt awaits the result.
//!
//! With `batch.runs`, the messages of a run first wait for each other, and then join a batch
//! together.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use outboxd_base::plugins::CallResult;
use outboxd_base::plugins::{BatchBackoff, BatchGate, CallControl, OpenBatch, RunMember};
use outboxd_core::failure::{Previous, SlotUse};
use outboxd_core::{BatchLimits, Blame, Claim, Lease, Order, Outcome, Reason};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::batch_delivery::{Member, deliver};
use super::version::Version;
use crate::runtime::Sandbox;

/// The longest time that a *reduced* batch waits for a permit, before its messages are released.
/// That is a batch of retries whose size limit is below the manifest's. The relay claims enough
/// messages for full batches, so in small batches they could keep its slots and their leases for
/// hours.
const REDUCED_BATCH_WAIT_MAX: Duration = Duration::from_secs(5);

/// What the messages of a batch have in common. Retries are kept apart from first attempts, since
/// they may be what makes a call fail or hang.
#[derive(Clone, PartialEq, Eq, Hash)]
struct BatchKey {
    outbox: Option<Arc<str>>,
    is_retry: bool,
    /// The most messages in the batch. It shrinks as retries run out of attempts, so that a bad
    /// message ends up alone.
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
    /// A single permit, so that this version always gets an instance for one call. Further calls
    /// need one of the sandbox's `extra_batch_calls`, which all plugins share.
    first_call: Semaphore,
    open_batches: Mutex<HashMap<BatchKey, Arc<Batch>>>,
    /// The members of each run that have arrived so far, by its head.
    arriving_runs: Mutex<HashMap<Lease, Vec<Member>>>,
}

#[derive(Default)]
struct Batch {
    /// Locked only while [`Collector::open_batches`] is.
    members: Mutex<Members>,
    /// Ends the wait for more messages.
    ready: Notify,
    /// Counts the results that the relay has not yet received, so that it can wait for all of them
    /// and write them together. Each member has one of its tokens, as `returning`.
    results: TaskTracker,
    backoff: Arc<OnceLock<BatchBackoff>>,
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
    /// Ends the wait for more messages at `due_at`. If `still_joining` is given, it also waits
    /// until the messages that the relay claimed together with this one have joined a batch.
    async fn end_wait_at(
        self: Arc<Self>,
        due_at: tokio::time::Instant,
        still_joining: Option<TaskTracker>,
    ) {
        // Skip a timer that has expired, since even that takes up to a millisecond.
        if due_at > tokio::time::Instant::now() {
            tokio::time::sleep_until(due_at).await;
        }
        if let Some(still_joining) = still_joining {
            still_joining.wait().await;
        }
        self.ready.notify_one();
    }
}

impl Collector {
    /// Returns `None` for a version without batches.
    pub(super) fn new(sandbox: &Arc<Sandbox>, version: &Arc<Version>) -> Option<Arc<Collector>> {
        let handler = version.code.batch.as_ref()?;
        let limits = handler.limits;
        let calls = Semaphore::new(handler.concurrency);
        let retry_calls_max = SlotUse { slots: handler.concurrency, retries: 0 }.retry_room();
        Some(Arc::new(Collector {
            sandbox: sandbox.clone(),
            version: version.clone(),
            limits,
            calls,
            retry_calls: Semaphore::new(retry_calls_max),
            first_call: Semaphore::new(1),
            open_batches: Mutex::default(),
            arriving_runs: Mutex::default(),
        }))
    }

    /// Delivers a message as part of a batch.
    pub(super) async fn call(
        self: &Arc<Self>,
        claim: &Arc<Claim>,
        previous: &Previous,
        mut control: CallControl,
    ) -> CallResult {
        let run = control.run.take();
        let (respond, response) = oneshot::channel();
        let member = Member {
            claim: claim.clone(),
            previous: previous.clone(),
            control,
            run: run.as_ref().map(|run| run.place),
            respond,
            returning: None,
            backoff: None,
            last_retry: None,
        };
        match run {
            Some(run) => self.arrive(member, run).await,
            None => self.join(vec![member]),
        }
        // The sender is dropped without a result only if the batch's task has panicked or was
        // aborted.
        response.await.unwrap_or_else(|_| {
            let error = "outboxd itself failed during a batch, please report it".into();
            CallResult::host_failure(error)
        })
    }

    /// Sets a member of a run aside. The first to arrive waits for the others, and then adds as
    /// many to a batch as fit into one. `batch_delivery.rs` releases those behind a missing one.
    async fn arrive(self: &Arc<Self>, member: Member, RunMember { place, arriving }: RunMember) {
        let is_first_to_arrive = {
            let mut runs = self.arriving_runs.lock();
            let members = runs.entry(place.head).or_default();
            members.push(member);
            members.len() == 1
        };
        if !is_first_to_arrive {
            return;
        }
        let others = arriving.task_tracker().clone();
        drop(arriving);
        others.wait().await;

        let mut members = self.arriving_runs.lock().remove(&place.head).unwrap_or_default();
        members.sort_unstable_by_key(|member| member.run.map(|place| place.index));
        let mut bytes = 0;
        let fitting =
            members.iter().take(self.batch_key(&members[0]).count_max).take_while(|member| {
                bytes += member.claim.message.bytes();
                bytes <= self.limits.bytes
            });
        let fitting = fitting.count().max(1);
        members.drain(fitting..).for_each(Member::release_behind_earlier_message);
        self.join(members);
    }

    fn batch_key(&self, Member { claim, previous, control, .. }: &Member) -> BatchKey {
        let count_max = self.limits.count_for(
            claim.attempt,
            self.version.manifest.retry.max_attempts,
            previous.carryover.batch_max,
        );
        BatchKey { outbox: control.outbox.clone(), is_retry: previous.is_retry, count_max }
    }

    /// Adds a message or a run to the open batch of its kind, or opens one.
    fn join(self: &Arc<Self>, mut new: Vec<Member>) {
        // Dropped when this returns, which tells waiting batches that the messages have joined.
        let joining = new.iter_mut().filter_map(|member| member.control.joining.take()).last();
        let size: usize = new.iter().map(|member| member.claim.message.bytes()).sum();
        let key = self.batch_key(&new[0]);
        let Member { claim, previous, control, .. } = &new[0];
        let mut open = self.open_batches.lock();
        // The next message then opens a new batch, and this one's task stops waiting for more.
        let mark_full = |open: &mut HashMap<BatchKey, Arc<Batch>>| {
            if let Some(batch) = open.remove(&key) {
                batch.ready.notify_one();
            }
        };
        let would_overflow = open.get(&key).is_some_and(|batch| {
            let members = batch.members.lock();
            members.bytes + size > self.limits.bytes
                || members.all.len() + new.len() > key.count_max
        });
        if would_overflow {
            mark_full(&mut open);
        }
        let batch = open.entry(key.clone()).or_insert_with(|| self.start_batch(&key, control));
        // `None` means that the relay won't send enough messages to fill the batch, so don't wait.
        if control.batch_wait.is_none() {
            batch.ready.notify_one();
        }

        // For an ordered message, the time since it was published counts toward `batch.wait`.
        let mut members = batch.members.lock();
        let due_at = tokio::time::Instant::now() + self.limits.wait.saturating_sub(previous.age);
        let is_ordered = matches!(claim.order, Order::ByKey { .. }) && claim.message.key.is_some();
        if is_ordered && members.ordered_due_at.is_none_or(|earliest| due_at < earliest) {
            members.ordered_due_at = Some(due_at);
            let still_joining = joining.as_ref().map(|joining| joining.task_tracker().clone());
            self.sandbox.threads().spawn(batch.clone().end_wait_at(due_at, still_joining));
        }

        members.all.extend(new.into_iter().map(|member| Member {
            returning: Some(batch.results.token()),
            backoff: Some(batch.backoff.clone()),
            ..member
        }));
        members.bytes += size;
        // The batch is also full if another message of the average size wouldn't fit, since the
        // relay claims no more than that.
        let count = members.all.len();
        let average_size = members.bytes.div_ceil(count);
        let is_full = count >= self.limits.fitting(average_size).min(key.count_max);
        drop(members);
        if is_full {
            mark_full(&mut open);
        }
    }

    /// Creates an empty batch, and spawns the task that delivers it. `control` is that of its first
    /// message.
    fn start_batch(self: &Arc<Self>, key: &BatchKey, control: &CallControl) -> Arc<Batch> {
        let batch = Arc::<Batch>::default();
        // A tracker has to be closed for a wait on it to end. It still hands out tokens.
        batch.results.close();
        // The relay's gate shortens the wait for more messages if the plugin has a shared limit.
        let gate = control.batch_gate.clone();
        let wait_max = gate.as_ref().map_or(Duration::MAX, |gate| gate.fill_wait_max());
        let wait =
            control.batch_wait.clone().map(|end_early| (self.limits.wait.min(wait_max), end_early));
        self.sandbox.threads().spawn(self.clone().run(key.clone(), batch.clone(), wait, gate));
        batch
    }

    /// Delivers a batch once it is full or has waited long enough. The batch keeps growing until a
    /// call is free, and earlier batches no longer wait for a slowed destination.
    ///
    /// `wait` has the longest time to wait for more messages, and a token that ends the wait early:
    /// the [`CallControl::batch_wait`] of the first member.
    async fn run(
        self: Arc<Self>,
        key: BatchKey,
        batch: Arc<Batch>,
        wait: Option<(Duration, CancellationToken)>,
        gate: Option<Arc<dyn BatchGate>>,
    ) {
        let opened = Instant::now();
        if let Some((wait_max, end_early)) = wait {
            tokio::select! {
                () = end_early.cancelled() => {}
                () = tokio::time::sleep(wait_max) => {}
                () = batch.ready.notified() => {}
            }
        }
        let _retry_permit = if key.is_retry {
            let is_reduced = key.count_max < self.limits.count;
            let wait_max = if is_reduced { REDUCED_BATCH_WAIT_MAX } else { Duration::MAX };
            let Ok(permit) = tokio::time::timeout(wait_max, self.retry_calls.acquire()).await
            else {
                let error =
                    "released because its smaller batch waited too long for a free slot".into();
                let released =
                    Outcome::Fault { reason: Reason::Overload, error, blame: Blame::Host };
                for member in self.close(&key, &batch) {
                    member.respond(CallResult::without_call(released.clone()));
                }
                return;
            };
            Some(permit)
        } else {
            None
        };
        let _call_permit = self.calls.acquire().await;
        if let Some(gate) = gate {
            let is_full = !is_open(&self.open_batches.lock(), &key, &batch);
            gate.wait_for_paced_requests(OpenBatch { is_retry: key.is_retry, is_full }).await;
        }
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
        let mut open = self.open_batches.lock();
        if is_open(&open, key, batch) {
            open.remove(key);
        }
        std::mem::take(&mut batch.members.lock().all)
    }
}

/// Returns whether a batch still accepts messages. If it is full, a newer one may have its place.
fn is_open(open: &HashMap<BatchKey, Arc<Batch>>, key: &BatchKey, batch: &Arc<Batch>) -> bool {
    open.get(key).is_some_and(|current| Arc::ptr_eq(current, batch))
}
