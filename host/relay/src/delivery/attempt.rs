//! One delivery attempt: admit the message, call its plugin, decide the transition, and submit the result.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::endpoints::Endpoints;
use outboxd_base::handler::{CallControl, Checkpoints as _, Handled, Handlers, Route};
use outboxd_core::failure::{CallDetails, Conclusion, Contacts, Ended, Outage, Outages, Past};
use outboxd_core::{
    AttemptRecord, Blame, Claim, Held, Jitter, Order, Outcome, Reason, RetryPolicy, Settlement, Transition, admit,
    one_line,
};
use outboxd_store::{Note, OutboxStore};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::{Instrument as _, Span};

use super::batch::{Holds, PendingResult, Slot};
use super::checkpoints::LeasedCheckpoints;
use super::leases::{FinalLease, HeldLease, Leases};
use super::plugins::{Plugins, Worker};
use super::publishing::{FollowUpBuffer, Publishing, dead_letter_events};
use super::recovery::{Recovery, now};
use super::results::{FLUSH_AT, FLUSH_AT_KEYED, FLUSH_IMMEDIATELY, Results};
use super::retries::{HeldRetry, RetryCounts};

pub const STOPPED: &str = "the relay stopped before the attempt started";

/// Returns random jitter for a delay. It is injected so that a simulation can derive it from its seed.
pub type DrawJitter = Arc<dyn Fn() -> Jitter + Send + Sync>;

/// Makes the attempts of one outbox.
pub struct Attempts {
    /// The outbox's name, if the relay has several.
    pub outbox: Option<Arc<str>>,
    pub span: Span,
    pub store: Arc<dyn OutboxStore>,
    pub endpoints: Arc<dyn Endpoints>,
    pub handlers: Arc<dyn Handlers>,
    pub plugins: Arc<Plugins<Leased>>,
    pub leases: Arc<Leases>,
    pub results: Results,
    pub follow_ups: FollowUpBuffer,
    pub outages: Arc<Mutex<Outages>>,
    pub retries: Arc<RetryCounts>,
    /// `None` if nothing would wake a message early. No retry is slowed then.
    pub recovery: Option<Arc<Recovery>>,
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

    /// Makes an attempt and submits its result. If `route` is an outcome, that outcome is submitted without calling the
    /// plugin. Returns whether the plugin was called.
    pub async fn attempt(
        self: &Arc<Self>,
        leased: Leased,
        route: Result<Route, Outcome>,
        buffer_slot: OwnedSemaphorePermit,
        worker: &Worker<Leased>,
    ) -> bool {
        let mut attempted = match route {
            _ if self.stopping.is_cancelled() => Attempted::not_called(host_fault(Reason::Interrupted, STOPPED.into())),
            Ok(route) => self.call(&leased, route).await,
            Err(later) => Attempted::not_called(later),
        };
        let was_called = attempted.called.is_some();
        if !attempted.handled.follow_ups.is_empty() {
            let bytes = FollowUpBuffer::bytes(&attempted.handled.follow_ups, &leased.claim.message);
            attempted.room = match self.follow_ups.try_take(bytes) {
                // Other outboxes need the worker, and this one's database may be frozen.
                None if self.plugins.is_shared() => {
                    let attempts = self.clone();
                    self.spawn(async move {
                        attempted.room = Some(attempts.follow_ups.take(bytes).await);
                        attempts.finish(leased, attempted, buffer_slot, None);
                    });
                    return was_called;
                }
                None => Some(self.follow_ups.take(bytes).await),
                room => room,
            };
        }
        self.finish(leased, attempted, buffer_slot, Some(worker));
        was_called
    }

    /// Makes an attempt that takes its slot in the result buffer only after the call. Otherwise a few hung batches would
    /// fill the buffer and stop all plugins. Claims still pause while the buffer is full.
    pub async fn attempt_in_batch(self: &Arc<Self>, leased: Leased, route: Route, worker: &Worker<Leased>) -> bool {
        let attempted = match self.stopping.is_cancelled() {
            true => Attempted::not_called(host_fault(Reason::Interrupted, STOPPED.into())),
            false => self.call(&leased, route).await,
        };
        let was_called = attempted.called.is_some();
        self.finish_when_buffered(leased, attempted, Some(worker));
        was_called
    }

    /// Submits an outcome without calling the plugin, once the result buffer has a slot.
    pub fn skip(self: &Arc<Self>, leased: Leased, outcome: Outcome) {
        self.finish_when_buffered(leased, Attempted::not_called(outcome), None);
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
    async fn call(&self, leased: &Leased, route: Route) -> Attempted {
        let Leased { claim, past, lease, .. } = leased;
        if let Err(refused) = admit(claim, &route.policy, self.max_lapses) {
            return Attempted { policy: route.policy, ..Attempted::not_called(refused) };
        }
        // The claim's response was slow, or the relay stalled while the message was queued.
        if !lease.is_trusted() {
            let error = "its lease was about to expire when a slot became free".into();
            return Attempted { policy: route.policy, ..Attempted::not_called(host_fault(Reason::Overload, error)) };
        }
        let started = Instant::now();
        let checkpoints = Arc::new(LeasedCheckpoints {
            store: self.store.clone(),
            leases: self.leases.clone(),
            threads: self.threads.clone(),
            began: Held { id: claim.message.id, lease_id: claim.lease_id },
        });
        // Crash suspects come one at a time. A route without batches may lead to a canary with them.
        let can_fill_batch = route.batch.is_some() && leased.suspect_permit.is_none();
        let call = CallControl {
            stop: lease.stop.clone(),
            checkpoints: Some(checkpoints.clone()),
            outbox: self.outbox.clone(),
            endpoints: Some(self.endpoints.clone()),
            recipient: None,
            batch_wait: can_fill_batch.then(|| self.stopping.clone()),
        };
        let (handled, details) = route.handler.attempt(claim, past, call).await;
        let took = started.elapsed();
        let may_die = match handled.outcome {
            Outcome::Success => false,
            Outcome::Cancel { .. } => true,
            _ => route.policy.is_final(claim.attempt),
        };
        let is_cancelled = may_die
            && !self.handlers.dead_letter_topics(&claim.message.topic).is_empty()
            && !checkpoints.cancelled(vec![claim.message.id]).await.is_empty();
        let called = Some((route.plugin, details));
        Attempted { handled, called, took, policy: route.policy, spacing: route.spacing, room: None, is_cancelled }
    }

    /// Decides the message's transition and submits it for writing. Submits nothing if the lease was lost.
    fn finish(
        &self,
        leased: Leased,
        attempted: Attempted,
        buffer_slot: OwnedSemaphorePermit,
        worker: Option<&Worker<Leased>>,
    ) {
        let Leased { claim, past, requested_at, lease, suspect_permit, _running, .. } = leased;
        let FinalLease::Trusted { until, lease_id, attempt } = lease.stop_renewing() else { return };
        let Attempted { handled, called, took, policy, spacing, room, is_cancelled } = attempted;
        let ended = Ended {
            claim: &claim,
            past: &past,
            attempt,
            policy: &policy,
            spacing,
            outcome: &handled.outcome,
            cause: called.as_ref().map(|(_, details)| details.contacts.cause()).unwrap_or_default(),
            target: handled.target,
            has_error_response: handled.http_status.is_some_and(|status| status >= 500),
            retry_after: handled.retry_after,
            pause_key: handled.pause_key,
            took,
        };
        let outage = called.as_ref().map(|(plugin, details)| self.observe(plugin, &details.contacts, &ended));
        let outage = outage.unwrap_or_default();
        let Conclusion { transition, rest, wait } = ended.conclude(outage.lasted, &*self.draw_jitter);
        report(&claim, &transition, requested_at, outage.is_noisy);
        let dead_letter_topics = || self.handlers.dead_letter_topics(&claim.message.topic);
        if let (Some(recovery), Some(wait)) = (&self.recovery, &wait) {
            recovery.add(&claim.message.topic, wait);
        }
        let events = match transition {
            Transition::Dead { .. } if !is_cancelled => {
                dead_letter_events(&dead_letter_topics(), &claim.message, &transition)
            }
            _ => Vec::new(),
        };
        let log = called.and_then(|(_, details)| details.log);
        let note = Some(Note { wait, events, log }).filter(|note| *note != Note::default());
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
        let if_dead = || policy.is_final(attempt).then(|| (claim.clone(), dead_letter_topics()));
        let publishing = room.is_some().then(|| Publishing {
            room,
            policy: policy.clone(),
            jitter: (self.draw_jitter)(),
            if_dead: if_dead(),
        });
        let slot = Slot::Buffer { _permit: buffer_slot };
        let holds = Holds { give_up_at: until + self.settle_grace, slot, _suspect_permit: suspect_permit, publishing };
        self.results.submit(PendingResult { settlement, note, holds, flush_at: flush_at(claim.order, worker) });
    }

    /// Records what a call shows about its plugin's dependencies, and logs the start and the end of an outage.
    fn observe(&self, plugin: &Arc<str>, contacts: &Contacts, ended: &Ended) -> Outage {
        if *ended.outcome == Outcome::Success {
            let lasted = self.outages.lock().succeeded(plugin, contacts, now());
            if let Some(seconds) = lasted.map(|lasted| lasted.as_secs()) {
                tracing::info!(%plugin, "plugin {plugin} delivers again after {seconds} s; retrying the messages that failed");
            }
        }
        if !ended.is_failure() {
            return Outage::default();
        }
        let outage = self.outages.lock().failed(plugin, ended.cause, !ended.past.is_retry, now());
        let outage = if self.recovery.is_some() { outage } else { Outage::default() };
        if outage.is_new {
            let error = one_line(ended.outcome.parts().1.unwrap_or_default(), 300);
            tracing::warn!(%plugin, "plugin {plugin}: many messages in a row have failed; their retries are slowed until one succeeds: {error}");
        }
        outage
    }
}

/// A claimed message, from the claim until its result is submitted.
pub struct Leased {
    /// The outbox that it came from.
    pub attempts: Arc<Attempts>,
    pub claim: Arc<Claim>,
    pub past: Past,
    pub requested_at: Instant,
    pub lease: HeldLease,
    pub suspect_permit: Option<OwnedSemaphorePermit>,
    /// Set if it has already waited for a slot in the result buffer.
    pub buffer_slot: Option<OwnedSemaphorePermit>,
    pub _running: TaskTrackerToken,
    pub _retry: Option<HeldRetry>,
}

/// The outcome of an attempt, with the policy that turns it into a transition.
struct Attempted {
    handled: Handled,
    /// The plugin that was called, if any, and what its call has used.
    called: Option<(Arc<str>, CallDetails)>,
    took: Duration,
    policy: Arc<RetryPolicy>,
    spacing: Duration,
    /// The buffer space reserved for its follow-ups, if it has any.
    room: Option<OwnedSemaphorePermit>,
    /// A producer has cancelled it, so it gets no dead-letter event. Only looked up if it would get one.
    is_cancelled: bool,
}

impl Attempted {
    fn not_called(outcome: Outcome) -> Self {
        let policy = RetryPolicy::default().into();
        Attempted {
            handled: Handled::new(outcome),
            called: None,
            took: Duration::ZERO,
            policy,
            spacing: Duration::ZERO,
            room: None,
            is_cancelled: false,
        }
    }
}

/// Returns the batch size at which this result is written without waiting for more.
fn flush_at(order: Order, worker: Option<&Worker<Leased>>) -> usize {
    match order {
        // The plugin has no other result coming that this one could be batched with.
        Order::None if worker.is_some_and(Worker::has_single_message) => FLUSH_IMMEDIATELY,
        Order::None => FLUSH_AT,
        // The key's next message would have to queue anyway, so a short wait costs nothing.
        _ if worker.is_some_and(Worker::has_backlog) => FLUSH_AT_KEYED,
        // The key's next message could start as soon as this result is written.
        _ => FLUSH_IMMEDIATELY,
    }
}

pub fn host_fault(reason: Reason, error: String) -> Outcome {
    Outcome::Fault { reason, error, blame: Blame::Host }
}

/// Logs a transition. Retries are logged only at the debug level while they would flood the log.
fn report(claim: &Claim, transition: &Transition, requested_at: Instant, is_noisy: bool) {
    let (id, topic, attempt) = (claim.message.id, &*claim.message.topic, claim.attempt.0);
    match transition {
        Transition::Delivered => {
            tracing::debug!(message.id = %id, topic, attempt, "message {id} was delivered in {} ms", requested_at.elapsed().as_millis());
        }
        Transition::Pending { reason, error, .. } | Transition::Released { reason, error, .. } if is_noisy => {
            tracing::debug!(message.id = %id, topic, attempt, reason = %reason, "message {id} failed too: {reason}: {}", one_line(error, 300));
        }
        Transition::Pending { after, reason, error } => {
            let (after, error) = (after.as_secs_f64(), one_line(error, 300));
            tracing::info!(message.id = %id, topic, attempt, reason = %reason, "message {id} will be retried in {after:.1} s: {reason}: {error}");
        }
        Transition::Released { reason, error, .. } => {
            let error = one_line(error, 300);
            tracing::info!(message.id = %id, topic, attempt, reason = %reason, "message {id} was released without using an attempt: {reason}: {error}");
        }
        Transition::Dead { reason, error } => {
            let error = one_line(error, 300);
            tracing::warn!(message.id = %id, topic, attempt, reason = %reason, "message {id} is dead: {reason}: {error}");
        }
    }
}
