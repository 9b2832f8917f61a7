//! Makes one delivery attempt for a message that has a slot.
//!
//! [`Attempts::attempt`] checks that the message may be sent, calls its plugin, decides its next
//! state, and submits the result to [`super::results`] for writing.
//!
//! Two buffers limit what is not yet written. Every result needs a *permit* of the result buffer,
//! and its follow-ups need space in the follow-up buffer. A result that has to wait for either does
//! so in a separate task, so that it doesn't occupy a worker.
//!
//! Any failure of a call, and any reason not to make it, becomes an `Outcome`. A `Route` has a
//! topic's handler, with its plugin's limits and retry policy. A *paced* plugin has its requests
//! slowed for a destination that refuses them, and its calls may be held back.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::endpoints::Endpoints;
use outboxd_base::plugins::Checkpoints as _;
use outboxd_base::plugins::pacing::{CallPacing, Paced};
use outboxd_base::plugins::{BatchGate, CallControl, CallResult, Plugins, Route};
use outboxd_core::concurrency::CallEnd;
use outboxd_core::failure::{
    Carryover, Conclusion, Dependency, EndedAttempt, HELD_BACK, Outages, Previous,
};
use outboxd_core::pacing::{Line, Reply};
use outboxd_core::{
    Attempt, AttemptRecord, Blame, Claim, CopyTopic, InRun, Jitter, Lease, Order, Outcome, Reason,
    RetryPolicy, Settlement, Target, Transition, admit, in_doubt, why_not_sent,
};
use outboxd_store::delivery::DeliveryStore;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::{Instrument as _, Span};

use super::batch_calls::BatchCalls;
use super::batched_runs::BatchedRun;
use super::checkpoints::LeasedCheckpoints;
use super::conclusion::{conclude, log_transition};
use super::failing_endpoints::{postpone, would_be_sent};
use super::leases::{FinalLease, HeldLease, Leases};
use super::publishing::{FollowUpBuffer, Publishing, dead_letter_events, repeated_success};
use super::result_batch::{CountedIn, PendingResult, Resources, Urgency};
use super::results::{LINGER, Results};
use super::runs::Run;
use super::slots::{OutboxSlots, Worker};
use super::waker::{Waker, ahead_of_backlog};
use crate::capacity::Finished;

/// How often in a row `run --once` repeats a call at once that has made room for others.
const MADE_ROOM_REPEATS_MAX: u32 = 10;

/// The error that is recorded for a message that is released at shutdown.
pub const STOPPED_ERROR: &str = "the relay stopped before the attempt started";

/// Returns random jitter for a delay. It is injected so that a simulation can derive it from its
/// seed.
pub type DrawJitter = Arc<dyn Fn() -> Jitter + Send + Sync>;

/// Everything that the attempts of one outbox share. Its methods for queueing messages are in
/// `workers.rs`, `runs.rs`, `batched_runs.rs` and `queue_place.rs`.
pub struct Attempts {
    /// The outbox's name, if the relay has several.
    pub outbox: Option<Arc<str>>,
    pub span: Span,
    pub store: Arc<dyn DeliveryStore>,
    pub endpoints: Arc<dyn Endpoints>,
    pub plugins: Arc<dyn Plugins>,
    pub slots: OutboxSlots<LeasedMessage>,
    /// Whether a plugin is paced unless its manifest says otherwise.
    pub paces_by_default: bool,
    pub leases: Arc<Leases>,
    pub results: Results,
    pub follow_ups: FollowUpBuffer,
    /// The followers whose turn has just come, until they are queued.
    pub advanced: Mutex<Vec<LeasedMessage>>,
    /// Counts the failures in a row for each target and plugin, across all outboxes.
    pub outages: Arc<Mutex<Outages>>,
    /// Makes waiting messages due early, for example when their target has recovered.
    pub waker: Arc<Waker>,
    /// The relay's runtime, as opposed to the one that runs plugins.
    pub runtime: Handle,
    pub draw_jitter: DrawJitter,
    /// How long after a lease has expired a relay that has to end keeps trying to write its result.
    pub settle_grace: Duration,
    /// Counts the claimed messages that have no result yet.
    pub running: TaskTracker,
    /// Cancelled at shutdown, after which no new call starts.
    pub stopping: CancellationToken,
    /// A message is dead-lettered as `crashed` after this many lease expiries.
    pub max_lapses: u32,
    /// Has one permit, which the running crash suspect holds. See [`Attempts::lease_expiries_max`].
    pub suspect_gate: Arc<Semaphore>,
}

impl Attempts {
    /// Returns the most lease expiries that a message may have had to be claimed now.
    ///
    /// A message that is one expiry short of `max_lapses` is a crash suspect: it may be what kills
    /// relays. Only one suspect runs at a time, so that a poison message cannot get an innocent
    /// suspect dead-lettered with it. With `max_lapses` 3, the result is 1 while a suspect runs,
    /// and there is no limit otherwise.
    pub fn lease_expiries_max(&self) -> u32 {
        let is_suspect_running = self.suspect_gate.available_permits() == 0;
        let expiries_of_suspect = self.max_lapses.saturating_sub(1);
        if is_suspect_running { expiries_of_suspect.saturating_sub(1) } else { u32::MAX }
    }

    /// Makes an attempt and submits its result.
    ///
    /// A message normally has its buffer permit before the call. A message of a batch takes it only
    /// afterwards, or a few hung batches would fill the buffer and stop all plugins. Claims still
    /// pause while the buffer is full.
    pub async fn attempt(
        self: &Arc<Self>,
        mut leased: LeasedMessage,
        route: &Route,
        worker: &Worker<LeasedMessage>,
    ) -> Finished {
        let mut report = self.call(&mut leased, route, worker).await;
        let call_end = report.call_end(route);
        let mut finished = match call_end {
            Some(CallEnd::Success) if !report.result.memory_wait.is_zero() => {
                Finished::DeliveredAfterWait
            }
            Some(end) => Finished::Called(end),
            None => Finished::NotCalled,
        };
        // With `at_most_once`, `doubt` is set if a write of the call may have arrived. A failed
        // call must then not be repeated, not even as a message that was held back or throttled.
        let result = &mut report.result;
        if let Some(doubt) = &result.doubt
            && result.outcome != Outcome::Success
        {
            let (_, error, _) = result.outcome.parts();
            result.outcome = in_doubt::outcome(doubt, error);
            result.paced = Paced::No;
            finished = call_end.map_or(finished, Finished::InDoubt);
        }
        if let Paced::HeldBack(line) = report.result.paced {
            let not_sent = self.hold_back(route, line, &leased, report.result.batch_max);
            self.finish_when_buffer_has_space(leased, not_sent, Some(worker));
            return Finished::HeldBack;
        }
        if !report.result.follow_ups.is_empty() {
            let bytes = self.follow_ups.bytes(&report.result.follow_ups, &leased.claim.message);
            report.follow_up_space = self.follow_ups.try_take(&route.plugin, bytes);
            if report.follow_up_space.is_none() {
                // The follow-up buffer is full, so a task waits for space, and the worker moves on.
                let attempts = self.clone();
                self.spawn(async move {
                    report.follow_up_space = Some(attempts.follow_ups.take(bytes).await);
                    attempts.finish_when_buffer_has_space(leased, report, None);
                    attempts.slots.may_claim.notify_one();
                });
                return finished;
            }
        }
        self.finish_when_buffer_has_space(leased, report, Some(worker));
        finished
    }

    /// Puts a message into its destination's waiting line, and returns the report that releases it.
    /// `batch_max` is set if the message must be retried in a smaller batch, of at most that size.
    fn hold_back(
        &self,
        route: &Route,
        line: Line,
        leased: &LeasedMessage,
        batch_max: Option<usize>,
    ) -> AttemptReport {
        let due_in = self.join_line(leased, route, line);
        let outcome = host_fault(Reason::Overload, HELD_BACK.into());
        let mut report = AttemptReport::not_called(CallResult::new(outcome), Some(route));
        report.result.batch_max = batch_max;
        report.held_back = Some((line.cause(), due_in));
        report
    }

    /// Submits an outcome without calling the plugin, as soon as the result buffer has space.
    pub fn skip(self: &Arc<Self>, leased: LeasedMessage, outcome: Outcome) {
        self.finish_when_buffer_has_space(
            leased,
            AttemptReport::not_called(CallResult::new(outcome), None),
            None,
        );
    }

    /// Calls [`Attempts::finish`] now if the message has or gets a buffer permit, and otherwise in
    /// a task that waits for one.
    fn finish_when_buffer_has_space(
        self: &Arc<Self>,
        mut leased: LeasedMessage,
        report: AttemptReport,
        worker: Option<&Worker<LeasedMessage>>,
    ) {
        if let Some(run) = leased.batched_run.take() {
            return self.finish_in_run(run, leased, report);
        }
        if let Some(_permit) =
            leased.buffer_permit.take().or_else(|| self.results.try_buffer_permit())
        {
            let submit = |result| self.results.submit(result);
            return self.finish(
                leased,
                report,
                CountedIn::ResultBuffer { _permit },
                worker,
                submit,
            );
        }
        let attempts = self.clone();
        self.spawn(async move {
            let _permit = attempts.results.buffer_permit().await;
            let submit = |result| attempts.results.submit(result);
            attempts.finish(leased, report, CountedIn::ResultBuffer { _permit }, None, submit);
        });
    }

    /// Runs a task on the relay's runtime, with the outbox's name in its log lines.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task.instrument(self.span.clone()));
    }

    /// Calls the plugin, unless a check rules that out. Every failure is returned as an outcome.
    async fn call(
        &self,
        leased: &mut LeasedMessage,
        route: &Route,
        worker: &Worker<LeasedMessage>,
    ) -> AttemptReport {
        let joining = leased.joining.take();
        let run = leased.batched_run.as_mut().and_then(|run| run.member.take());
        let LeasedMessage { claim, previous, lease, .. } = &*leased;
        let not_called = |outcome| AttemptReport::not_called(CallResult::new(outcome), Some(route));
        if self.stopping.is_cancelled() {
            return not_called(host_fault(Reason::Interrupted, STOPPED_ERROR.into()));
        }
        if self.results.stall.is_active() {
            let error = "the database was unavailable when the attempt was about to start".into();
            return not_called(host_fault(Reason::Interrupted, error));
        }
        // The handler has succeeded, so it no longer matters whether the message has expired. One
        // that keeps crashing relays is left to `admit`.
        if let Some(unpublished) = &previous.carryover.unpublished
            && claim.lapses < self.max_lapses
        {
            return AttemptReport::not_called(repeated_success(unpublished), Some(route));
        }
        let has_lost_lease = claim.lapses > 0;
        if route.limits.at_most_once && has_lost_lease {
            return not_called(in_doubt::outcome(in_doubt::LOST_LEASE, None));
        }
        // A message that is refused, for example after too many lease expiries, is dead-lettered.
        if let Err(refused) = admit(claim, &route.policy, self.max_lapses) {
            return not_called(refused);
        }
        if previous.awaits_predecessor {
            let error = "it waits for the call of the version that it replaces".into();
            return not_called(host_fault(Reason::Overload, error));
        }
        // The lease may be about to expire, if the claim's response was slow or the relay stalled
        // while the message was queued.
        if !lease.is_trusted() {
            let error = "its lease was about to expire when a slot became free".into();
            return not_called(host_fault(Reason::Overload, error));
        }
        // Postpone a message for a failing endpoint if those already have their share of the slots.
        // That isn't needed for a deleted or disabled endpoint, to which nothing would be sent.
        if worker.slot.exceeds_failing_share && would_be_sent(&*self.endpoints, claim).await {
            return AttemptReport::not_called(
                postpone(route.limits.deadline, (self.draw_jitter)()),
                Some(route),
            );
        }
        let started = Instant::now();
        let checkpoints = Arc::new(LeasedCheckpoints {
            store: self.store.clone(),
            leases: self.leases.clone(),
            runtime: self.runtime.clone(),
            original_lease: Lease { id: claim.message.id, lease_id: claim.lease_id },
        });
        // Make sure that the lease is on the database's disk. If a crash undid the claim, nothing
        // would show that the call was made, and it would be repeated.
        if route.limits.at_most_once
            && let Err(error) = checkpoints.flush_lease().await
        {
            return not_called(host_fault(Reason::Overload, error));
        }
        let call = self.call_control(leased, route, worker, checkpoints.clone(), joining);
        let result = route.handler.attempt(claim, previous, CallControl { run, ..call }).await;
        let took = started.elapsed();

        // A message that its producer has cancelled gets no dead-letter event. Finding that out
        // takes a statement, so it is only done if there may be such an event.
        let may_be_dead_lettered = match result.outcome {
            Outcome::Success => false,
            Outcome::Cancel { .. } | Outcome::Refused { .. } => true,
            _ => route.policy.is_final(claim.attempt) || result.doubt.is_some(),
        };
        let is_cancelled_by_producer = may_be_dead_lettered
            && !self.plugins.dead_letter_topics(&claim.message.topic).is_empty()
            && !checkpoints.cancelled(vec![claim.message.id]).await.is_empty();
        AttemptReport {
            result,
            called_plugin: Some(route.plugin.clone()),
            held_back: None,
            took,
            policy: route.policy.clone(),
            spacing: route.spacing,
            follow_up_space: None,
            is_cancelled_by_producer,
        }
    }

    /// Builds what connects a call to the relay: its stop signal, its outbox, pacing and batching.
    fn call_control(
        &self,
        leased: &LeasedMessage,
        route: &Route,
        worker: &Worker<LeasedMessage>,
        checkpoints: Arc<LeasedCheckpoints>,
        joining: Option<TaskTrackerToken>,
    ) -> CallControl {
        let mut pacing = None;
        if self.is_paced(route) || route.limits.at_most_once {
            let caller = self.caller(leased, route, worker.slot.number);
            pacing = Some(Arc::new(CallPacing::new(self.slots.pool.clone(), caller)));
        }
        let takes_batches = route.limits.batch.is_some();
        let mut batch_gate: Option<Arc<dyn BatchGate>> = None;
        if takes_batches {
            batch_gate = Some(Arc::new(BatchCalls {
                slots: self.slots.pool.clone(),
                outbox: self.slots.outbox_id,
                plugin: route.plugin.clone(),
                has_shared_limit: route.limits.shared.is_some(),
                stopping: self.stopping.clone(),
            }));
        }
        // A batch waits for more messages only if they can come. None come for a crash suspect,
        // which runs alone. And if the route takes no batches but its canary does, the relay
        // doesn't claim enough messages to fill one.
        let is_crash_suspect = leased.suspect_permit.is_some();
        let can_fill_batch = takes_batches && !is_crash_suspect;
        CallControl {
            stop: leased.lease.stop.clone(),
            stopping: Some(self.stopping.clone()),
            checkpoints: Some(checkpoints),
            outbox: self.outbox.clone(),
            endpoints: Some(self.endpoints.clone()),
            recipient: None,
            batch_wait: can_fill_batch.then(|| self.stopping.clone()),
            pacing,
            batch_gate,
            joining,
            run: None,
            header_keys: leased.previous.carryover.header_keys.clone(),
            lost_keys: leased.previous.carryover.lost_keys.clone(),
        }
    }

    /// Decides the message's next state, and passes the result to `submit`, unless the lease was
    /// lost.
    pub(super) fn finish(
        &self,
        leased: LeasedMessage,
        report: AttemptReport,
        counted_in: CountedIn,
        worker: Option<&Worker<LeasedMessage>>,
        submit: impl FnOnce(PendingResult),
    ) {
        let LeasedMessage {
            claim,
            previous,
            route,
            requested_at,
            lease,
            suspect_permit,
            claimed_together,
            run,
            in_run,
            _running,
            ..
        } = leased;
        let Some(FinalLease { lease_id, attempt, trusted_until, has_timed_out }) =
            lease.stop_renewing()
        else {
            return;
        };
        // Releasing the message would refund the attempt of a call that may have had an effect.
        if has_timed_out && report.was_stopped_after_effects() {
            metrics::counter!("outboxd_settles_fenced_total").increment(1);
            return;
        }
        // `rest` is the pause of the message's key, and `wait` is set if it will be tried again.
        let (Conclusion { transition, rest, wait }, carryover, would_flood_log) =
            self.decide_next_state(&claim, &previous, attempt, &report);
        let would_flood_log = would_flood_log || in_run == InRun::Dropped;
        log_transition(&claim, &transition, requested_at, would_flood_log);
        let AttemptReport {
            result,
            took,
            policy,
            mut follow_up_space,
            is_cancelled_by_producer,
            ..
        } = report;
        let dead_letter_topics = || self.plugins.dead_letter_topics(&claim.message.topic);
        if let Some(wait) = &wait {
            self.waker.add(&claim.message.topic, wait, carryover.held_back);
        }

        // Build what is written.
        let events = match transition {
            Transition::Dead { .. } if !is_cancelled_by_producer => {
                dead_letter_events(&dead_letter_topics(), &claim.message, &transition)
            }
            _ => Vec::new(),
        };
        let CallResult { follow_ups, has_checkpoint, log, transcript, doubt, returning, .. } =
            result;
        let has_next_attempt = wait.is_some();
        let carryover = match transition {
            _ if has_next_attempt => carryover,
            Transition::Delivered => Carryover::default(),
            _ => carryover.for_redrive(),
        };
        let overdue_by = match transition {
            Transition::Released { reason: Reason::Interrupted, .. } => {
                ahead_of_backlog(previous.due_for + requested_at.elapsed())
            }
            _ => Duration::ZERO,
        };

        // A customer sees the response, and would otherwise suspect their own server.
        let has_no_response = result.http_status.is_none() && result.response_excerpt.is_none();
        let not_sent = transition
            .cause()
            .filter(|_| has_no_response && CopyTopic::is_for_endpoints(&claim.message.topic))
            .map(|(reason, _)| why_not_sent(reason).to_owned());
        let record = AttemptRecord {
            attempt,
            took,
            http_status: result.http_status,
            response_excerpt: result.response_excerpt.or(not_sent),
            digest: result.digest,
            clues: result.clues,
            failed_write: result.failed_write,
        };

        let mut settlement = Settlement {
            lease_id,
            in_run,
            rest,
            record,
            follow_ups,
            has_checkpoint,
            wait,
            carryover,
            overdue_by,
            events,
            log,
            transcript,
            ..Settlement::of(&claim, transition)
        };

        // Collect what the result keeps until it is written.
        let run = run.filter(|_| settlement.continues_run());
        if let Some(follower) = run.as_ref().and_then(|run| run.next_follower()) {
            settlement.in_run = InRun::Followed(follower);
        }
        if settlement.published().is_empty() {
            follow_up_space = None;
        }
        let mut publishing = None;
        if follow_up_space.is_some() {
            // If the database rejects the follow-ups, the attempt counts as failed, which may
            // dead-letter the message.
            let jitter = (self.draw_jitter)();
            let is_last_attempt = policy.is_final(attempt) || doubt.is_some();
            let if_dead = is_last_attempt.then(|| (claim.clone(), dead_letter_topics()));
            publishing =
                Some(Publishing { buffer_space: follow_up_space, policy, jitter, if_dead, doubt });
        }
        let blocks_key = previous.blocks_key && claim.order != Order::None;
        // A crash would put the message in doubt, or the next crash suspect waits for this one.
        let must_not_wait =
            suspect_permit.is_some() || route.is_some_and(|route| route.limits.at_most_once);
        let resources = Resources {
            give_up_at: trusted_until + self.settle_grace,
            counted_in,
            blocks_key,
            run: run.map(|run| run as _),
            _suspect_permit: suspect_permit,
            publishing,
        };

        let mut result =
            PendingResult { settlement, resources, urgency: Urgency::IMMEDIATE, siblings: None };
        if !must_not_wait {
            result.urgency =
                Urgency { is_awaited: result.is_awaited(), queued: self.queued(worker) };
        }
        let siblings = match returning {
            // Only a slow batch call's results are written together. Those of a fast call may be
            // split, so that one part's keys get their next call while the other part is written.
            // Retries are never split, since their delays count from the write.
            Some(ref token_of_batch) if took >= LINGER || has_next_attempt => Some(token_of_batch),
            // One transaction publishes a claim's follow-ups, so that one claim can take them.
            _ if result.publishes() && result.urgency.queued == 0 && !must_not_wait => {
                claimed_together.as_ref()
            }
            _ => None,
        };
        result.siblings = siblings.map(|token| token.task_tracker().clone());
        submit(result);
    }

    /// Decides the message's next state. Also returns what its next attempt has to know, and
    /// whether logging each such result would flood the log.
    fn decide_next_state(
        &self,
        claim: &Claim,
        previous: &Previous,
        attempt: Attempt,
        report: &AttemptReport,
    ) -> (Conclusion, Carryover, bool) {
        let result = &report.result;

        // A message that has only waited so far has not been failing for that time.
        let has_only_waited = !previous.is_retry && previous.releases() == 0;
        let is_first_call = has_only_waited && report.called_plugin.is_some();
        let new_message = Previous { expires_in: previous.expires_in, ..Previous::default() };
        let ended = EndedAttempt {
            claim,
            past: if is_first_call { &new_message } else { previous },
            attempt,
            policy: &report.policy,
            spacing: report.spacing,
            outcome: &result.outcome,
            cause: result.contacts.cause(),
            target: result.target,
            has_error_response: result.http_status.is_some_and(|status| status >= 500),
            retry_after: result.retry_after,
            pause_key: result.pause_key,
            took: report.took,
        };
        let batch_max = result.batch_max.or(previous.carryover.batch_max);
        let mut carryover = Carryover {
            held_back: report.held_back.is_some(),
            batch_max,
            ..previous.carryover.clone()
        };
        if !result.header_keys.is_empty() {
            carryover.header_keys = result.header_keys.clone();
        }
        if let Some(lost_keys) = &result.lost_keys {
            carryover.lost_keys = lost_keys.clone();
        }
        let draw_jitter = &*self.draw_jitter;
        let (mut conclusion, would_flood_log) = match (report.held_back, &report.called_plugin) {
            (Some((cause, due_in)), _) => {
                (ended.release_held_back(cause, due_in, previous.due_for), true)
            }
            (None, Some(plugin)) => conclude(
                &ended,
                plugin,
                result,
                &mut carryover,
                &self.outages,
                self.waker.wakes_retries(),
                draw_jitter,
            ),
            // No plugin was called, so no outage can be the cause.
            (None, None) => (ended.conclude(None, draw_jitter), false),
        };
        // `run --once` ends when nothing is due, and would leave such a message behind.
        if result.made_room
            && self.waker.runs_once()
            && previous.releases() < MADE_ROOM_REPEATS_MAX
            && let Transition::Released { after, .. } = &mut conclusion.transition
        {
            *after = Duration::ZERO;
        }
        (conclusion, carryover, would_flood_log)
    }

    /// Returns how many of this outbox's messages are queued for the worker's plugin. `worker` is
    /// `None` if the result isn't submitted by the worker that made the call.
    fn queued(&self, worker: Option<&Worker<LeasedMessage>>) -> usize {
        let Some(worker) = worker else { return 0 };
        let outbox = self.slots.outbox_id;
        self.slots.pool.with(|capacity, _| capacity.account(outbox, &worker.slot.plugin).queued)
    }
}

/// A claimed message, from the claim until its result is submitted.
pub struct LeasedMessage {
    /// The shared state of the outbox that it came from.
    pub attempts: Arc<Attempts>,
    pub claim: Arc<Claim>,
    /// What is known of its earlier attempts.
    pub previous: Previous,
    /// Its route when it was claimed.
    pub route: Option<Arc<Route>>,
    /// When its claim was sent to the database.
    pub requested_at: Instant,
    pub lease: HeldLease,
    /// Set if it is a crash suspect. See [`Attempts::lease_expiries_max`].
    pub suspect_permit: Option<OwnedSemaphorePermit>,
    /// Its permit for the result buffer, once it has one.
    pub buffer_permit: Option<OwnedSemaphorePermit>,
    /// If its plugin takes batches, this lets a batch wait for the other messages of the same
    /// claim. See [`CallControl`].
    pub joining: Option<TaskTrackerToken>,
    /// Counts the messages of its claim and its plugin that have no result yet.
    pub claimed_together: Option<TaskTrackerToken>,
    /// The later messages of its key that were claimed with it, once it is the first of them.
    pub run: Option<Arc<Run>>,
    pub batched_run: Option<BatchedRun>,
    pub in_run: InRun,
    /// Keeps it counted in [`Attempts::running`].
    pub _running: TaskTrackerToken,
}

/// The outcome of an attempt, with the policy that turns it into a transition.
pub struct AttemptReport {
    pub result: CallResult,
    /// The plugin that was called, if any.
    called_plugin: Option<Arc<str>>,
    /// If the message is held back: what it waits for, and the delay after which it is due.
    held_back: Option<(Dependency, Duration)>,
    took: Duration,
    policy: Arc<RetryPolicy>,
    /// The per-key rate limit, as the minimum interval between calls.
    spacing: Duration,
    /// The buffer space reserved for its follow-ups, if it has any.
    follow_up_space: Option<OwnedSemaphorePermit>,
    /// If set, the message gets no dead-letter event. It is only looked up if there may be one.
    is_cancelled_by_producer: bool,
}

impl AttemptReport {
    /// Returns what the call says about the load on the plugin's target, if there was a call.
    fn call_end(&self, route: &Route) -> Option<CallEnd> {
        /// A request that got no response after this long has timed out, or was about to.
        const TIMEOUT_MIN: Duration = Duration::from_secs(2);
        self.called_plugin.as_ref()?;
        let result = &self.result;
        let is_slow = self.took >= TIMEOUT_MIN + self.result.memory_wait;
        let has_retry_after = false;
        let is_gateway_timeout =
            |status| Reply::of_http(status, has_retry_after) == Reply::TimedOut;
        Some(match (&result.outcome, result.http_status) {
            (Outcome::Success, _) => CallEnd::Success,
            _ if self.result.paced != Paced::No => CallEnd::Refused,
            // Without pacing, all servers share one limit, and one server's failure says nothing
            // about the others.
            _ if route.limits.has_several_servers && route.limits.pacing == Some(false) => {
                CallEnd::Other
            }
            (Outcome::Fault { reason: Reason::Deadline, .. }, _) => CallEnd::TimedOut,
            (_, None) if is_slow && result.target == Target::Failed => CallEnd::TimedOut,
            (_, Some(status)) if is_slow && is_gateway_timeout(status) => CallEnd::TimedOut,
            _ => CallEnd::Other,
        })
    }

    fn was_stopped_after_effects(&self) -> bool {
        let outcome = &self.result.outcome;
        self.result.had_effects
            && matches!(outcome, Outcome::Fault { reason: Reason::Interrupted, .. })
    }

    pub fn behind_earlier_message() -> Self {
        AttemptReport::not_called(CallResult::new(Outcome::behind_earlier_message()), None)
    }

    fn not_called(result: CallResult, route: Option<&Route>) -> Self {
        let policy = route.map_or_else(Arc::default, |route| route.policy.clone());
        AttemptReport {
            result: CallResult { had_effects: false, ..result },
            held_back: None,
            called_plugin: None,
            took: Duration::ZERO,
            policy,
            spacing: Duration::ZERO,
            follow_up_space: None,
            is_cancelled_by_producer: false,
        }
    }
}

/// Returns a failure for which the relay is to blame, so that it uses no attempt.
pub fn host_fault(reason: Reason, error: String) -> Outcome {
    Outcome::Fault { reason, error, blame: Blame::Host }
}
