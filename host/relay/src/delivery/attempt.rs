//! One delivery attempt: admit the message, call its plugin, decide the transition, and submit the result.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::endpoints::Endpoints;
use outboxd_base::handler::Checkpoints as _;
use outboxd_base::plugins::pacing::{CallPacing, Caller, Paced};
use outboxd_base::plugins::{BatchGate, CallControl, CallResult, Handled, Plugins, Route};
use outboxd_core::concurrency::CallEnd;
use outboxd_core::failure::{Carryover, Conclusion, Dependency, Ended, HELD_BACK, Outages, Previous};
use outboxd_core::pacing::Reply;
use outboxd_core::{
    AttemptRecord, Blame, Claim, Held, Jitter, Order, Outcome, Reason, RetryPolicy, Settlement, Target, Transition,
    admit, in_doubt,
};
use outboxd_store::delivery::{DeliveryStore, Note};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::{Instrument as _, Span};

use super::batch::{Holds, PendingResult, Slot};
use super::batch_calls::BatchCalls;
use super::checkpoints::LeasedCheckpoints;
use super::conclusion::{conclude, report};
use super::failing_endpoints::{deferred, would_be_sent};
use super::leases::{FinalLease, HeldLease, Leases};
use super::publishing::{FollowUpBuffer, Publishing, dead_letter_events};
use super::results::{FLUSH_AT, FLUSH_AT_KEYED, FLUSH_IMMEDIATELY, LINGER, Results};
use super::slots::{OutboxSlots, Worker};
use super::waker::Waker;
use crate::capacity::Finished;

pub const STOPPED: &str = "the relay stopped before the attempt started";

/// Returns random jitter for a delay. It is injected so that a simulation can derive it from its seed.
pub type DrawJitter = Arc<dyn Fn() -> Jitter + Send + Sync>;

/// Makes the attempts of one outbox.
pub struct Attempts {
    /// The outbox's name, if the relay has several.
    pub outbox: Option<Arc<str>>,
    pub span: Span,
    pub store: Arc<dyn DeliveryStore>,
    pub endpoints: Arc<dyn Endpoints>,
    pub plugins: Arc<dyn Plugins>,
    pub slots: OutboxSlots<Leased>,
    /// Whether a plugin is paced unless its manifest says otherwise.
    pub paces_by_default: bool,
    pub leases: Arc<Leases>,
    pub results: Results,
    pub follow_ups: FollowUpBuffer,
    pub outages: Arc<Mutex<Outages>>,
    pub waker: Arc<Waker>,
    /// The relay's runtime, as opposed to the one that runs plugins.
    pub threads: Handle,
    pub draw_jitter: DrawJitter,
    /// How long after its lease expires a result is still retried, if it is unknown whether it was written.
    pub settle_grace: Duration,
    /// Counts the claimed messages that have no result yet.
    pub running: TaskTracker,
    /// Cancelled at shutdown, after which no new call starts.
    pub stopping: CancellationToken,
    /// A message is dead-lettered as `crashed` after this many lease expiries.
    pub max_lapses: u32,
    /// One permit, held by the crash suspect that is running. See [`Attempts::lapses_max`].
    pub suspect_gate: Arc<Semaphore>,
}

impl Attempts {
    /// Returns the most lease expiries that a message may have had to be claimed now.
    ///
    /// A message that is one expiry short of `max_lapses` is a crash suspect: it may be what kills relays. Only one
    /// suspect runs at a time, so that a poison message cannot get an innocent suspect dead-lettered with it.
    pub fn lapses_max(&self) -> u32 {
        match self.suspect_gate.available_permits() {
            0 => self.max_lapses.saturating_sub(2),
            _ => u32::MAX,
        }
    }

    /// Makes an attempt and submits its result.
    ///
    /// A message of a batch has no `buffer_slot` until after its call. Otherwise a few hung batches would fill the buffer and
    /// stop all plugins. Claims still pause while the buffer is full.
    pub async fn attempt(self: &Arc<Self>, mut leased: Leased, route: &Route, worker: &Worker<Leased>) -> Finished {
        let mut attempted = self.call(&mut leased, route, worker).await;
        let finished = attempted.end(route).map_or(Finished::NotCalled, Finished::Called);
        let CallResult { handled, doubt, paced, .. } = &mut attempted.result;
        if let Some(doubt) = doubt.as_ref().filter(|_| handled.outcome != Outcome::Success) {
            handled.outcome = in_doubt::outcome(doubt, handled.outcome.parts().1);
            *paced = Paced::No;
        }
        if let Paced::HeldBack(line) = attempted.result.paced {
            metrics::counter!("outboxd_held_back_total", "plugin" => route.plugin.clone()).increment(1);
            let due_in = self.slots.all.with(|capacity, now| capacity.hold_back(&route.plugin, line, now));
            let mut held =
                Attempted::not_called(Handled::new(host_fault(Reason::Overload, HELD_BACK.into())), Some(route));
            held.result.batch_max = attempted.result.batch_max;
            held.held_back = Some((line.cause(), due_in));
            self.finish_when_buffered(leased, held, Some(worker));
            return Finished::HeldBack;
        }
        if !attempted.result.handled.follow_ups.is_empty() {
            let bytes = self.follow_ups.bytes(&attempted.result.handled.follow_ups, &leased.claim.message);
            attempted.room = self.follow_ups.try_take(&route.plugin, bytes);
            if attempted.room.is_none() {
                let attempts = self.clone();
                self.spawn(async move {
                    attempted.room = Some(attempts.follow_ups.take(bytes).await);
                    attempts.finish_when_buffered(leased, attempted, None);
                    attempts.slots.room.notify_one();
                });
                return finished;
            }
        }
        self.finish_when_buffered(leased, attempted, Some(worker));
        finished
    }

    /// Submits an outcome without calling the plugin, once the result buffer has a slot.
    pub fn skip(self: &Arc<Self>, leased: Leased, outcome: Outcome) {
        self.finish_when_buffered(leased, Attempted::not_called(Handled::new(outcome), None), None);
    }

    fn finish_when_buffered(
        self: &Arc<Self>,
        mut leased: Leased,
        attempted: Attempted,
        worker: Option<&Worker<Leased>>,
    ) {
        if let Some(buffer_slot) = leased.buffer_slot.take().or_else(|| self.results.try_buffer_slot()) {
            return self.finish(leased, attempted, buffer_slot, worker);
        }
        let attempts = self.clone();
        self.spawn(async move {
            let buffer_slot = attempts.results.buffer_slot().await;
            attempts.finish(leased, attempted, buffer_slot, None);
        });
    }

    /// Runs a task on the relay's threads, with the outbox's name in its log lines.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.threads.spawn(task.instrument(self.span.clone()));
    }

    /// Calls the plugin. Every failure is returned as an outcome.
    async fn call(&self, leased: &mut Leased, route: &Route, worker: &Worker<Leased>) -> Attempted {
        let joining = leased.joining.take();
        let Leased { claim, previous, lease, .. } = &*leased;
        let not_called = |outcome| Attempted::not_called(Handled::new(outcome), Some(route));
        if self.stopping.is_cancelled() {
            return not_called(host_fault(Reason::Interrupted, STOPPED.into()));
        }
        if route.limits.at_most_once && claim.lapses > 0 {
            return not_called(in_doubt::outcome(in_doubt::LOST_LEASE, None));
        }
        if let Err(refused) = admit(claim, &route.policy, self.max_lapses) {
            return not_called(refused);
        }
        // The claim's response was slow, or the relay stalled while the message was queued.
        if !lease.is_trusted() {
            let error = "its lease was about to expire when a slot became free".into();
            return not_called(host_fault(Reason::Overload, error));
        }
        if worker.slot.is_over_share && would_be_sent(&*self.endpoints, claim).await {
            return Attempted::not_called(deferred(route.limits.deadline, (self.draw_jitter)()), Some(route));
        }
        let started = Instant::now();
        let checkpoints = Arc::new(LeasedCheckpoints {
            store: self.store.clone(),
            leases: self.leases.clone(),
            threads: self.threads.clone(),
            began: Held { id: claim.message.id, lease_id: claim.lease_id },
        });
        if route.limits.at_most_once
            && let Err(error) = checkpoints.flush_lease().await
        {
            return not_called(host_fault(Reason::Overload, error));
        }
        let slots = || self.slots.all.clone();
        let is_paced = route.limits.pacing.unwrap_or(self.paces_by_default);
        let caller = || Caller {
            plugin: route.plugin.clone(),
            outbox: self.slots.id,
            number: worker.slot.number,
            is_retry: previous.past.is_retry,
            is_patient: previous.carryover.held_back,
        };
        let pacing = is_paced.then(|| CallPacing::new(slots(), caller()));
        let batch_gate = route.limits.batch.map(|_| -> Arc<dyn BatchGate> {
            Arc::new(BatchCalls {
                slots: slots(),
                outbox: self.slots.id,
                plugin: route.plugin.clone(),
                has_shared_limit: route.limits.shared.is_some(),
                stopping: self.stopping.clone(),
            })
        });
        // Crash suspects come one at a time. A route without batches may lead to a canary with them.
        let can_fill_batch = route.limits.batch.is_some() && leased.suspect_permit.is_none();
        let call = CallControl {
            stop: lease.stop.clone(),
            checkpoints: Some(checkpoints.clone()),
            outbox: self.outbox.clone(),
            endpoints: Some(self.endpoints.clone()),
            recipient: None,
            batch_wait: can_fill_batch.then(|| self.stopping.clone()),
            pacing: pacing.map(Arc::new),
            batch_gate,
            joining,
        };
        let result = route.handler.attempt(claim, previous, call).await;
        let took = started.elapsed();
        let may_die = match result.handled.outcome {
            Outcome::Success => false,
            Outcome::Cancel { .. } => true,
            _ => route.policy.is_final(claim.attempt) || result.doubt.is_some(),
        };
        let is_cancelled = may_die
            && !self.plugins.dead_letter_topics(&claim.message.topic).is_empty()
            && !checkpoints.cancelled(vec![claim.message.id]).await.is_empty();
        let called = Some(route.plugin.clone());
        Attempted {
            result,
            called,
            held_back: None,
            took,
            policy: route.policy.clone(),
            spacing: route.spacing,
            room: None,
            is_cancelled,
        }
    }

    /// Decides the message's transition and submits it for writing. Submits nothing if the lease was lost.
    fn finish(
        &self,
        leased: Leased,
        attempted: Attempted,
        buffer_slot: OwnedSemaphorePermit,
        worker: Option<&Worker<Leased>>,
    ) {
        let Leased { claim, previous, requested_at, lease, suspect_permit, _running, .. } = leased;
        let FinalLease::Trusted { until, lease_id, attempt } = lease.stop_renewing() else { return };
        let Attempted { result, called, held_back, took, policy, spacing, room, is_cancelled } = attempted;
        let handled = &result.handled;
        let ended = Ended {
            claim: &claim,
            past: &previous.past,
            attempt,
            policy: &policy,
            spacing,
            outcome: &handled.outcome,
            cause: result.contacts.cause(),
            target: handled.target,
            has_error_response: handled.http_status.is_some_and(|status| status >= 500),
            retry_after: handled.retry_after,
            pause_key: handled.pause_key,
            took,
        };
        let batch_max = result.batch_max.or(previous.carryover.batch_max);
        let mut carryover = Carryover { held_back: held_back.is_some(), batch_max, ..previous.carryover };
        let draw = &*self.draw_jitter;
        let (Conclusion { transition, rest, wait }, is_noisy) = match (held_back, &called) {
            (Some((cause, due_in)), _) => (ended.conclude_held_back(cause, due_in), true),
            (None, Some(plugin)) => {
                conclude(&ended, (plugin, &result), &mut carryover, &self.outages, self.waker.wakes_retries(), draw)
            }
            (None, None) => (ended.conclude(None, draw), false),
        };
        report(&claim, &transition, requested_at, is_noisy);
        let dead_letter_topics = || self.plugins.dead_letter_topics(&claim.message.topic);
        if let Some(wait) = &wait {
            self.waker.add(&claim.message.topic, wait, carryover.held_back);
        }
        let events = match transition {
            Transition::Dead { .. } if !is_cancelled => {
                dead_letter_events(&dead_letter_topics(), &claim.message, &transition)
            }
            _ => Vec::new(),
        };
        let CallResult { handled, log, transcript, doubt, returning, .. } = result;
        let carryover = if wait.is_some() { carryover } else { Carryover::default() };
        let note = Some(Note { wait, carryover, events, log, transcript }).filter(|note| *note != Note::default());
        let record = AttemptRecord {
            attempt,
            took,
            http_status: handled.http_status,
            response_excerpt: handled.response_excerpt,
            digest: handled.digest,
            clues: handled.clues,
        };
        let Handled { follow_ups, has_checkpoint, .. } = handled;
        let settlement =
            Settlement { lease_id, rest, record, follow_ups, has_checkpoint, ..Settlement::of(&claim, transition) };
        let room = room.filter(|_| !settlement.published().is_empty());
        let if_dead = || (policy.is_final(attempt) || doubt.is_some()).then(|| (claim.clone(), dead_letter_topics()));
        let publishing = room.is_some().then(|| Publishing {
            room,
            policy: policy.clone(),
            jitter: (self.draw_jitter)(),
            if_dead: if_dead(),
            doubt: doubt.clone(),
        });
        let slot = Slot::Buffer { _permit: buffer_slot };
        let holds = Holds { give_up_at: until + self.settle_grace, slot, _suspect_permit: suspect_permit, publishing };
        let flush_at = self.flush_at(claim.order, worker);
        // A quick batch may split, so that one part is delivered while the other's results are written.
        let siblings = returning.as_ref().filter(|_| took >= LINGER).map(|returning| returning.task_tracker().clone());
        self.results.submit(PendingResult { settlement, note, holds, flush_at, siblings });
    }

    /// Returns the batch size at which a result is written without waiting for more.
    fn flush_at(&self, order: Order, worker: Option<&Worker<Leased>>) -> usize {
        let account = worker
            .map(|worker| self.slots.all.with(|capacity, _| capacity.account(self.slots.id, &worker.slot.plugin)));
        match order {
            // The plugin has no other result coming that this one could be batched with.
            Order::None if account.is_some_and(|account| account.claimed() <= 1) => FLUSH_IMMEDIATELY,
            Order::None => FLUSH_AT,
            // The key's next message would have to queue anyway, so a short wait costs nothing.
            _ if account.is_some_and(|account| account.queued > 0) => FLUSH_AT_KEYED,
            // The key's next message could start as soon as this result is written.
            _ => FLUSH_IMMEDIATELY,
        }
    }
}

/// A claimed message, from the claim until its result is submitted.
pub struct Leased {
    /// The outbox that it came from.
    pub attempts: Arc<Attempts>,
    pub claim: Arc<Claim>,
    pub previous: Previous,
    /// Its route when it was claimed.
    pub route: Option<Arc<Route>>,
    pub requested_at: Instant,
    pub lease: HeldLease,
    pub suspect_permit: Option<OwnedSemaphorePermit>,
    /// Set if it has already waited for a slot in the result buffer.
    pub buffer_slot: Option<OwnedSemaphorePermit>,
    /// See [`CallControl::joining`].
    pub joining: Option<TaskTrackerToken>,
    pub _running: TaskTrackerToken,
}

/// The outcome of an attempt, with the policy that turns it into a transition.
struct Attempted {
    result: CallResult,
    /// The plugin that was called, if any.
    called: Option<Arc<str>>,
    /// The cause of the line that it waits in, and when it is due.
    held_back: Option<(Dependency, Duration)>,
    took: Duration,
    policy: Arc<RetryPolicy>,
    spacing: Duration,
    /// The buffer space reserved for its follow-ups, if it has any.
    room: Option<OwnedSemaphorePermit>,
    /// A producer has cancelled it, so it gets no dead-letter event. Only looked up if it would get one.
    is_cancelled: bool,
}

impl Attempted {
    /// Returns what the call says about the load on the plugin's target, if there was a call.
    fn end(&self, route: &Route) -> Option<CallEnd> {
        /// A request that got no response after this long has timed out, or was about to.
        const SILENT: Duration = Duration::from_secs(2);
        self.called.as_ref()?;
        let handled = &self.result.handled;
        Some(match (&handled.outcome, handled.http_status) {
            (Outcome::Success, _) => CallEnd::Success,
            _ if self.result.paced != Paced::No => CallEnd::Refused,
            // Without pacing, all servers share one limit, and one of them says nothing about the others.
            _ if route.limits.has_several_servers && route.limits.pacing == Some(false) => CallEnd::Other,
            (Outcome::Fault { reason: Reason::Deadline, .. }, _) => CallEnd::TimedOut,
            (_, None) if handled.target == Target::Failed && self.took >= SILENT => CallEnd::TimedOut,
            (_, Some(status)) if Reply::of_http(status, false) == Reply::TimedOut && self.took >= SILENT => {
                CallEnd::TimedOut
            }
            _ => CallEnd::Other,
        })
    }

    fn not_called(handled: Handled, route: Option<&Route>) -> Self {
        let policy = route.map_or_else(Arc::default, |route| route.policy.clone());
        Attempted {
            result: handled.into(),
            held_back: None,
            called: None,
            took: Duration::ZERO,
            policy,
            spacing: Duration::ZERO,
            room: None,
            is_cancelled: false,
        }
    }
}

pub fn host_fault(reason: Reason, error: String) -> Outcome {
    Outcome::Fault { reason, error, blame: Blame::Host }
}
