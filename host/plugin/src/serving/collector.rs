//! Collects the messages of a plugin with `[batch]` into batches.
//!
//! The relay runs one attempt per message, as for any plugin. Each attempt joins the open batch and waits for its own
//! result, so leases, retries and traces need to know nothing about batches.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_base::plugins::CallControl;
use outboxd_core::failure::{Previous, SlotUse};
use outboxd_core::{BatchLimits, Blame, Claim, Order, Outcome, Reason};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::batch_delivery::{Member, deliver};
use super::called::Called;
use super::version::Version;
use crate::runtime::Sandbox;

/// The relay claims for full batches. Smaller ones could keep its slots, and their leases, for hours.
const SHRUNKEN_WAIT_MAX: Duration = Duration::from_secs(5);

/// The messages of one claim join a batch within this time of each other.
const JOINS_WITHIN: Duration = Duration::from_millis(2);

/// What the messages of a batch have in common. Retries stay apart, since they may be what makes a call fail or hang.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Kind {
    outbox: Option<Arc<str>>,
    is_retry: bool,
    count_max: usize,
}

/// The open batches of one plugin version.
pub(super) struct Collector {
    sandbox: Arc<Sandbox>,
    version: Arc<Version>,
    limits: BatchLimits,
    /// One permit per concurrent call.
    calls: Semaphore,
    /// One permit per concurrent call with retries. They leave some calls for first attempts.
    retry_calls: Semaphore,
    /// One call never waits for other plugins.
    first_call: Semaphore,
    open: Mutex<HashMap<Kind, Arc<Batch>>>,
}

#[derive(Default)]
struct Batch {
    /// The members and their bytes. Locked only while [`Collector::open`] is.
    members: Mutex<(Vec<Member>, usize)>,
    /// Ends the wait for more messages.
    ready: Notify,
    /// When the first of its ordered messages is `wait` old. Their keys' next messages can't join, and wait for this batch.
    ordered_due_at: watch::Sender<Option<tokio::time::Instant>>,
}

impl Batch {
    /// Waits until an ordered message is due and no more messages are joining.
    async fn ordered_is_due(&self) {
        let mut joins = self.ordered_due_at.subscribe();
        loop {
            let due_at = *joins.borrow_and_update();
            let quiet_for = due_at.map_or(Duration::MAX, |at| (at - tokio::time::Instant::now()).max(JOINS_WITHIN));
            if tokio::time::timeout(quiet_for, joins.changed()).await.is_err() {
                return;
            }
        }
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
    ) -> Called {
        let (respond, response) = oneshot::channel();
        let count_max = self.limits.count_for(
            claim.attempt,
            self.version.manifest.retry.max_attempts,
            previous.carryover.batch_max,
        );
        let kind = Kind { outbox: control.outbox.clone(), is_retry: previous.past.is_retry, count_max };
        let member = Member { claim: claim.clone(), past: previous.past.clone(), control, respond, last_retry: None };
        self.join(kind, member, previous.age);
        response.await.unwrap_or_else(|_| {
            let error = "outboxd itself failed during a batch, please report it".into();
            Called::without_call(Outcome::Fault { reason: Reason::Panic, error, blame: Blame::Host })
        })
    }

    fn join(self: &Arc<Self>, kind: Kind, member: Member, age: Duration) {
        let size = member.claim.message.bytes();
        let mut open = self.open.lock();
        let close = |open: &mut HashMap<Kind, Arc<Batch>>| {
            if let Some(batch) = open.remove(&kind) {
                batch.ready.notify_one();
            }
        };
        if open.get(&kind).is_some_and(|batch| batch.members.lock().1 + size > self.limits.bytes) {
            close(&mut open);
        }
        let batch = open.entry(kind.clone()).or_insert_with(|| {
            let (batch, wait) = (Arc::<Batch>::default(), member.control.batch_wait.clone());
            let wait_max = member.control.batch_gate.as_ref().map_or(Duration::MAX, |gate| gate.fill_wait_max());
            let wait = wait.map(|until| (self.limits.wait.min(wait_max), until));
            self.sandbox.threads().spawn(self.clone().run(kind.clone(), batch.clone(), wait));
            batch
        });
        if member.control.batch_wait.is_none() {
            batch.ready.notify_one();
        }
        if matches!(member.claim.order, Order::ByKey { .. }) && member.claim.message.key.is_some() {
            let due_at = tokio::time::Instant::now() + self.limits.wait.saturating_sub(age);
            batch.ordered_due_at.send_modify(|first| *first = Some(first.map_or(due_at, |first| first.min(due_at))));
        }
        let is_full = {
            let (members, bytes) = &mut *batch.members.lock();
            members.push(member);
            *bytes += size;
            // The relay claims only as many messages of the usual size as fit.
            members.len() >= self.limits.fitting(bytes.div_ceil(members.len())).min(kind.count_max)
        };
        if is_full {
            close(&mut open);
        }
    }

    /// Delivers a batch once it is full or has waited long enough. It keeps growing until a call is free. `wait` ends with its
    /// first member's [`CallControl::batch_wait`].
    async fn run(self: Arc<Self>, kind: Kind, batch: Arc<Batch>, wait: Option<(Duration, CancellationToken)>) {
        let opened = Instant::now();
        if let Some((wait, until)) = wait {
            tokio::select! {
                () = until.cancelled() => {}
                () = tokio::time::sleep(wait) => {}
                () = batch.ready.notified() => {}
                () = batch.ordered_is_due() => {}
            }
        }
        let patience = if kind.count_max < self.limits.count { SHRUNKEN_WAIT_MAX } else { Duration::MAX };
        let retry_call =
            if kind.is_retry { Some(tokio::time::timeout(patience, self.retry_calls.acquire()).await) } else { None };
        if matches!(retry_call, Some(Err(_))) {
            let error = "released because its smaller batch waited too long for a free slot".into();
            let released = Outcome::Fault { reason: Reason::Overload, error, blame: Blame::Host };
            return self
                .close(&kind, &batch)
                .into_iter()
                .for_each(|member| member.respond(Called::without_call(released.clone())));
        }
        let _call = self.calls.acquire().await;
        let _instance = tokio::select! {
            biased;
            own = self.first_call.acquire() => own,
            shared = self.sandbox.further_batch_calls.acquire() => shared,
        };
        let members = self.close(&kind, &batch);
        if !members.is_empty() {
            deliver(&self.sandbox, &self.version, members, opened).await;
        }
    }

    fn close(&self, kind: &Kind, batch: &Arc<Batch>) -> Vec<Member> {
        let mut open = self.open.lock();
        if open.get(kind).is_some_and(|open| Arc::ptr_eq(open, batch)) {
            open.remove(kind);
        }
        std::mem::take(&mut batch.members.lock().0)
    }
}
