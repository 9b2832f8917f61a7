//! Delivers one batch, and keeps a single bad message from failing the others.
//!
//! If the call fails as a whole, what happens depends on whether it can be repeated safely:
//!
//! - If it had no effect, the batch is split in halves, and each half is called again within the
//!   same attempt. This *search* continues until the bad message is alone. It gives up once three
//!   messages in a row have failed alone, since the plugin or its target is then the likelier
//!   cause.
//! - If it may have had an effect, its messages use an attempt, and get smaller batches for the
//!   next one.
//!
//! With `batch.runs`, a message is called only if those before it in its run are delivered, or are
//! in the same call. Otherwise it is released.
//!
//! A call returns a [`Report`] on the call as a whole, and a [`MessageReport`] for each message.
//! The latter has a *verdict*: the message's outcome, and the *evidence* that it gives about the
//! health of the plugin version. `Evidence::None` means that the plugin may not be at fault.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metrics::counter;
use outboxd_base::plugins::Evidence;
use outboxd_base::plugins::pacing::Paced;
use outboxd_base::plugins::{BatchBackoff, CallControl, CallResult, RunPlace};
use outboxd_core::failure::Previous;
use outboxd_core::{
    BatchLimits, Bisection, Blame, Claim, Lease, Outcome, Reason, Target, one_line,
};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::version::Version;
use crate::runtime::Sandbox;
use crate::runtime::batch::{BatchReport, MessageReport};
use crate::runtime::call::Report;
use crate::runtime::verdict::interrupted;

/// If a call starts later than this after its batch was opened, the database is first asked which
/// of its messages were cancelled in the meantime.
const UNCHECKED_WAIT_MAX: Duration = Duration::from_millis(200);

/// A message in a batch. Its attempt waits until a result is sent to `respond`.
pub(super) struct Member {
    pub(super) claim: Arc<Claim>,
    /// What is known from its earlier attempts.
    pub(super) previous: Previous,
    pub(super) control: CallControl,
    pub(super) run: Option<RunPlace>,
    pub(super) respond: oneshot::Sender<CallResult>,
    /// Lets the relay count the results of this batch that it has not yet received. This and
    /// `backoff` are set once it has joined a batch.
    pub(super) returning: Option<TaskTrackerToken>,
    pub(super) backoff: Option<Arc<OnceLock<BatchBackoff>>>,
    /// Set if the whole batch got a retry in this message's final attempt. The message is called
    /// again in a smaller batch, and this result is used only if the search gives up.
    pub(super) last_retry: Option<Box<(MessageReport, Arc<Report>)>>,
}

/// Delivers a batch, and sends each member its result.
pub(super) async fn deliver(
    sandbox: &Arc<Sandbox>,
    version: &Version,
    mut members: Vec<Member>,
    opened: Instant,
) {
    // Sorting means that the same messages always make the same call, with the same idempotency
    // key. A run stays together and in order.
    members.sort_by_cached_key(|member| match member.run {
        Some(RunPlace { head, index }) => (head.id, index),
        None => (member.claim.message.shown_id(), 0),
    });
    let bisection = Bisection::new(members);
    let mut delivery = Delivery {
        sandbox,
        version,
        bisection,
        delivered_of_runs: HashMap::new(),
        lone_failures: vec![],
        has_succeeded: false,
        has_split: false,
    };
    while let Some(mut part) = delivery.bisection.next_part() {
        if opened.elapsed() > UNCHECKED_WAIT_MAX {
            release_cancelled(&mut part).await;
        }
        delivery.call_plugin(part).await;
    }
    delivery.finish();
}

/// Removes and releases the members that a producer has cancelled. All members belong to one
/// outbox.
async fn release_cancelled(members: &mut Vec<Member>) {
    // The handle for checkpoints is also the way to ask the outbox about cancellations.
    let Some(outbox) = members.first().and_then(|member| member.control.checkpoints.clone()) else {
        return;
    };
    let cancelled =
        outbox.cancelled(members.iter().map(|member| member.claim.message.id).collect()).await;
    for member in members.extract_if(.., |member| cancelled.contains(&member.claim.message.id)) {
        let error = "it was cancelled while its batch waited".into();
        member.respond(CallResult::without_call(Outcome::Fault {
            reason: Reason::Interrupted,
            error,
            blame: Blame::Host,
        }));
    }
}

/// The state of one batch's delivery, which may take several calls.
struct Delivery<'a> {
    sandbox: &'a Arc<Sandbox>,
    version: &'a Version,
    bisection: Bisection<Member>,
    /// How many messages of each run are delivered, by its head.
    delivered_of_runs: HashMap<Lease, usize>,
    /// The messages that failed alone. They are recorded last, when it is known whether the plugin
    /// delivers others.
    lone_failures: Vec<(Member, MessageReport, Arc<Report>)>,
    /// Whether any message of the batch was delivered.
    has_succeeded: bool,
    has_split: bool,
}

impl Delivery<'_> {
    /// Calls the plugin with the batch or a part of it. Each member then either gets its result, or
    /// is kept for a further call or for [`Self::finish`].
    async fn call_plugin(&mut self, mut part: Vec<Member>) {
        for stopped in part.extract_if(.., |member| member.control.stop.is_cancelled()) {
            stopped.respond(CallResult::without_call(interrupted().outcome));
        }
        let mut next_of_runs = self.delivered_of_runs.clone();
        let is_behind_gap = |member: &mut Member| {
            let Some(RunPlace { head, index }) = member.run else { return false };
            let next = next_of_runs.entry(head).or_default();
            let is_next = index == *next;
            *next += usize::from(is_next);
            !is_next
        };
        part.extract_if(.., is_behind_gap).for_each(Member::release_behind_earlier_message);
        // The relay starts single messages, but its limits count calls. So each batch call needs a
        // permit from the relay's gate.
        let gate = part.first().and_then(|member| member.control.batch_gate.clone());
        let _permit = match &gate {
            Some(gate) => match gate.enter(part.len()).await {
                Ok(permit) => Some(permit),
                Err(outcome) => {
                    return self.postpone(part, || CallResult::without_call(outcome.clone()));
                }
            },
            None => None,
        };
        let Some(batch_result) = call_until_stopped(self.sandbox, self.version, &part).await else {
            return;
        };
        match batch_result {
            Ok(report) if report.call.result.paced.is_held_back() => {
                self.postpone(part, || CallResult::held_back(report.call.result.paced));
            }
            Ok(report) => self.apply_report(part, report),
            Err(error) => {
                tracing::error!("a batch of {} messages: {error}", part.len());
                for member in part {
                    member.respond(CallResult::host_failure(error.clone()));
                }
            }
        }
    }

    /// Responds to the members that a call has delivered, and decides what happens to the others.
    fn apply_report(&mut self, part: Vec<Member>, report: BatchReport) {
        // `needs_split` means that one message may have caused the failures of the others, and
        // `is_repeatable` that sending the failed messages again causes no duplicates.
        let BatchReport { call: mut call_report, per_message, needs_split, is_repeatable } = report;
        let is_success =
            |message_report: &MessageReport| message_report.verdict.outcome == Outcome::Success;
        // `PartlyThrottled` means that the target stored some messages of one request, and
        // throttled the others. A success shows that the handler has told the two apart. So the
        // messages that failed were not stored, and count as simply throttled.
        if call_report.result.paced == Paced::PartlyThrottled && per_message.iter().any(is_success)
        {
            call_report.result.paced = Paced::Throttled;
        }
        let version = self.version;
        let call_report = Arc::new(call_report);
        let call_size = part.len();
        version.usage.record(&part[0].claim.message.topic, call_report.cpu, call_report.memory);
        counter!("outboxd_batch_calls_total", "plugin" => version.name.to_string()).increment(1);
        counter!("outboxd_batch_messages_total", "plugin" => version.name.to_string())
            .increment(call_size as u64);

        let was_told_to_slow_down = call_report.result.paced != Paced::No;
        let can_repeat_now = is_repeatable && !was_told_to_slow_down;
        let mut reports = Vec::from_iter(part.into_iter().zip(per_message));
        // Only a key's first failure counts. The messages behind it stay only to be called again.
        let is_dropped = |(_, report): &mut (Member, MessageReport)| {
            report.is_behind_failure && (is_success(report) || !(needs_split && can_repeat_now))
        };
        for (member, message_report) in reports.extract_if(.., is_dropped) {
            if is_success(&message_report) {
                version.report_overtaking();
            }
            member.release_behind_earlier_message();
        }
        let (delivered, failed): (Vec<_>, Vec<_>) =
            reports.into_iter().partition(|(_, message_report)| is_success(message_report));
        if !delivered.is_empty() {
            self.has_succeeded = true;
            self.bisection.succeeded();
        }
        // Successes come first, so that the plugin's health counts them before it judges the
        // failures.
        for (member, message_report) in delivered {
            if let Some(RunPlace { head, index }) = member.run {
                self.delivered_of_runs.insert(head, index + 1);
            }
            member.record_and_respond(version, message_report, &call_report, call_size);
        }

        if !needs_split {
            if can_repeat_now && is_retried_as_a_whole(&failed, &call_report, call_size) {
                self.search_final_attempts(failed, call_report);
            } else {
                for (member, message_report) in failed {
                    member.record_and_respond(version, message_report, &call_report, call_size);
                }
            }
        } else if call_size > 1 {
            if can_repeat_now {
                self.split(failed, call_size);
            } else {
                retry_smaller(version, failed, &call_report, call_size);
            }
        } else if let Some((member, message_report)) = failed.into_iter().next() {
            self.handle_lone_failure(member, message_report, call_report);
        }
    }

    /// Handles a message that has failed alone, in a way that would have split a larger batch.
    fn handle_lone_failure(
        &mut self,
        member: Member,
        message_report: MessageReport,
        call_report: Arc<Report>,
    ) {
        // If the handler has returned, and neither the target nor the plugin has failed, then the
        // message itself was refused. Its result doesn't depend on how the search ends.
        let has_returned = call_report.result.outcome == Outcome::Success;
        if has_returned
            && call_report.result.target != Target::Failed
            && message_report.verdict.evidence == Evidence::None
        {
            return member.record_and_respond(self.version, message_report, &call_report, 1);
        }
        // An exception before any request is cheap, so it doesn't count toward giving up the
        // search.
        let is_exception =
            matches!(message_report.verdict.outcome, Outcome::Fault { reason: Reason::Trap, .. });
        if call_report.result.had_effects || !is_exception {
            self.bisection.failed_alone();
        }
        self.lone_failures.push((member, message_report, call_report));
    }

    /// Releases messages that have to wait for a limit. If the batch was already split, their next
    /// batch is limited to the size of this part. Otherwise they would be collected into the same
    /// batch again, and the search would never end.
    fn postpone(&self, part: Vec<Member>, released: impl Fn() -> CallResult) {
        let batch_max = self.has_split.then(|| part.len().next_power_of_two());
        for member in part {
            let delivered = |head| self.delivered_of_runs.get(&head).copied().unwrap_or(0);
            // Only the first message of a run takes a place in the line for the limit.
            match member.run {
                Some(RunPlace { head, index }) if index > delivered(head) => {
                    member.release_behind_earlier_message()
                }
                _ => member.respond(CallResult { batch_max, ..released() }),
            }
        }
    }

    /// Handles a batch whose messages all got the same retry. The target may be rejecting the whole
    /// request because of one message, which must not dead-letter the others. So the search
    /// continues with the messages in their final attempt, and the others simply get their retry.
    fn search_final_attempts(
        &mut self,
        failed: Vec<(Member, MessageReport)>,
        call_report: Arc<Report>,
    ) {
        let call_size = failed.len();
        let mut final_attempts = vec![];
        for (mut member, message_report) in failed {
            if call_size == 1 && member.last_retry.is_some() {
                // The search has narrowed an earlier retry down to this message.
                self.bisection.failed_alone();
                self.lone_failures.push((member, message_report, call_report.clone()));
            } else if call_size > 1 && self.version.manifest.retry.is_final(member.claim.attempt) {
                member.last_retry = Some(Box::new((message_report.clone(), call_report.clone())));
                final_attempts.push((member, message_report));
            } else {
                member.record_and_respond(self.version, message_report, &call_report, call_size);
            }
        }
        self.split(final_attempts, call_size);
    }

    /// Schedules a call for each half of the failed messages.
    fn split(&mut self, failed: Vec<(Member, MessageReport)>, call_size: usize) {
        let Some((_, first)) = failed.first() else { return };
        let plugin = &self.version.name;
        counter!("outboxd_batch_splits_total", "plugin" => plugin.to_string()).increment(1);
        if !self.has_split {
            self.has_split = true;
            let (_, error, _) = first.verdict.outcome.parts();
            let error = one_line(error.unwrap_or_default(), 300);
            tracing::info!(%plugin, "plugin {plugin}: a batch of {call_size} messages is split: {error}");
        }
        self.bisection.split(failed.into_iter().map(|(member, _)| member).collect());
    }

    /// Sends the results of the messages that failed alone, and of those that the search gave up
    /// on.
    fn finish(self) {
        let Delivery { version, bisection, lone_failures, has_succeeded, .. } = self;
        let last_failure = lone_failures.last().map(|(_, message_report, call_report)| {
            (message_report.verdict.clone(), call_report.clone())
        });
        for (member, message_report, call_report) in lone_failures {
            if has_succeeded {
                // The plugin has delivered other messages of this batch. Recording a success
                // between the failures keeps them from counting as faults in a row, which would
                // park it.
                version.record_success();
            }
            member.record_and_respond(version, message_report, &call_report, 1);
        }

        // The messages that the search gave up on get their error from the last one that failed
        // alone.
        let Some((last_verdict, last_call)) = last_failure else { return };
        let (_, cause, _) = last_verdict.outcome.parts();
        let cause = cause.unwrap_or_default();
        let error = format!(
            "its batch failed, and so did three other messages of it alone; the last one: {cause}"
        );
        let reason = if let Outcome::Fault { reason, .. } = last_verdict.outcome {
            reason
        } else {
            Reason::Retry
        };
        for mut member in bisection.abandoned() {
            if let Some(retry) = member.last_retry.take() {
                let (message_report, call_report) = *retry;
                member.record_and_respond(version, message_report, &call_report, 1);
                continue;
            }
            // If the call had effects, this message may have been sent, which uses an attempt. But
            // only a call with a single message may use the final attempt. A fault that is blamed
            // on the plugin uses none.
            let uses_attempt = last_call.result.had_effects
                && !version.manifest.retry.is_final(member.claim.attempt);
            let blame = if uses_attempt { Blame::Message } else { Blame::Plugin };
            let outcome = Outcome::Fault { reason, error: error.clone(), blame };
            member.respond(CallResult {
                digest: Some(version.digest().clone()),
                contacts: last_call.result.contacts.clone(),
                // Use the evidence of the last failure, or a canary would count this as a good
                // call.
                evidence: last_verdict.evidence,
                ..CallResult::new(outcome)
            });
        }
    }
}

/// Fails the messages of a call that can't be repeated at once, and limits the size of their next
/// batch unless they were only throttled. The plugin's health counts this as a single fault.
fn retry_smaller(
    version: &Version,
    failed: Vec<(Member, MessageReport)>,
    call_report: &Report,
    call_size: usize,
) {
    for (index, (member, mut message_report)) in failed.into_iter().enumerate() {
        // The version's health gets the evidence of the first message only. A canary gets that of
        // each.
        let evidence = message_report.verdict.evidence;
        if index > 0 {
            message_report.verdict.evidence = Evidence::None;
        }
        let batch_max = (call_report.result.paced != Paced::Throttled)
            .then(|| BatchLimits::after_failure_of(call_size));
        let result = member.record_verdict(version, message_report, call_report, call_size);
        member.respond(CallResult { batch_max, evidence, ..result });
    }
}

/// Returns whether all `call_size` messages got the same retry without a delay. A delay would
/// suggest an overloaded target rather than a bad message.
fn is_retried_as_a_whole(
    failed: &[(Member, MessageReport)],
    call_report: &Report,
    call_size: usize,
) -> bool {
    let outcomes = || failed.iter().map(|(_, message_report)| &message_report.verdict.outcome);
    let Some(first @ Outcome::Retry { after: None, .. }) = outcomes().next() else { return false };
    failed.len() == call_size
        && call_report.result.retry_after.is_none()
        && outcomes().all(|outcome| outcome == first)
}

/// Calls the plugin, and stops the call if any member's lease is lost: another relay may be
/// delivering that message, and the next of its key. Returns `None` if there is no member.
async fn call_until_stopped(
    sandbox: &Arc<Sandbox>,
    version: &Version,
    part: &[Member],
) -> Option<Result<BatchReport, String>> {
    let stop = CancellationToken::new();
    let first = &part.first()?.control;
    let pacing = first.pacing.as_ref().map(|pacing| Arc::new(pacing.for_batch()));
    let control = CallControl { stop: stop.clone(), checkpoints: None, pacing, ..first.clone() };
    let claims = part.iter().map(|member| member.claim.clone()).collect();
    let gateway_override = None;
    let mut call =
        std::pin::pin!(version.code.call_batch(sandbox, claims, control, gateway_override));
    let mut stops = FuturesUnordered::new();
    for member in part {
        stops.push(member.control.stop.cancelled());
    }
    tokio::select! {
        biased;
        report = &mut call => return Some(report),
        _ = stops.next() => stop.cancel(),
    }
    Some(call.await)
}

impl Member {
    /// Responds with the verdict of a call that had `call_size` messages, and counts it for the
    /// plugin's health.
    fn record_and_respond(
        self,
        version: &Version,
        message_report: MessageReport,
        call_report: &Report,
        call_size: usize,
    ) {
        let result = self.record_verdict(version, message_report, call_report, call_size);
        self.respond(result);
    }

    /// Builds this message's result, and counts its verdict for the plugin's health.
    fn record_verdict(
        &self,
        version: &Version,
        message_report: MessageReport,
        call_report: &Report,
        call_size: usize,
    ) -> CallResult {
        let MessageReport { verdict, clues, .. } = message_report;
        // The last response may be about other messages. It must not pause the key of a delivered
        // message, or appear in that message's history.
        let is_about_this_message = call_size == 1 || verdict.outcome != Outcome::Success;
        let evidence = verdict.evidence;
        let outcome = version.record(verdict, call_report, &self.claim, &self.previous);
        let call = &call_report.result;
        let log = match outcome {
            Outcome::Success => call_report.success_log.clone(),
            _ if call_size == 1 => call_report.result.log.clone(),
            // The log of a larger batch is about other messages too, which may be another tenant's.
            _ => None,
        };
        CallResult {
            digest: Some(version.digest().clone()),
            http_status: call.http_status,
            response_excerpt: call.response_excerpt.clone().filter(|_| is_about_this_message),
            clues,
            target: if is_about_this_message { call.target } else { Target::Answered },
            retry_after: call.retry_after,
            evidence,
            contacts: call.contacts.clone(),
            log,
            transcript: call_report.transcripts.of(self.claim.message.id),
            header_keys: call.header_keys.clone(),
            lost_keys: call.lost_keys.clone(),
            failed_write: call.failed_write.clone(),
            had_effects: call.had_effects,
            paced: call.paced,
            ..CallResult::new(outcome)
        }
    }

    pub(super) fn release_behind_earlier_message(self) {
        self.respond(CallResult::without_call(Outcome::behind_earlier_message()));
    }

    pub(super) fn respond(self, mut result: CallResult) {
        result.returning = self.returning;
        result.batch_backoff = self.backoff;
        // This fails only if the relay has stopped, and has dropped the attempt.
        self.respond.send(result).ok();
    }
}
