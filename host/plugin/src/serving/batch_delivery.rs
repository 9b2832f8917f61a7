//! Delivers one batch. If its call fails as a whole and had no effect, the halves are called again until the bad message is
//! alone. If it may have had an effect, its messages use an attempt, and get smaller batches for the next one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use metrics::counter;
use outboxd_base::plugins::pacing::Paced;
use outboxd_base::plugins::{CallControl, CallResult, Handled};
use outboxd_core::failure::Past;
use outboxd_core::{BatchLimits, Bisection, Blame, Claim, Outcome, Reason, Target, one_line};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::called::Called;
use super::version::Version;
use crate::runtime::batch::{BatchReport, Judged};
use crate::runtime::call::Report;
use crate::runtime::verdict::interrupted;
use crate::runtime::{Evidence, Sandbox};

/// A call that starts later than this after its batch was opened leaves out the messages that were cancelled meanwhile.
const UNCHECKED_WAIT_MAX: Duration = Duration::from_millis(200);

/// A message in a batch, whose attempt waits for the response.
pub(super) struct Member {
    pub(super) claim: Arc<Claim>,
    pub(super) past: Past,
    pub(super) control: CallControl,
    pub(super) respond: oneshot::Sender<Called>,
    pub(super) returning: TaskTrackerToken,
    /// The retry of a whole batch that would have used its last attempt. It stands if the search gives up.
    pub(super) last_retry: Option<Box<(Judged, Arc<Report>)>>,
}

/// Responds to every member.
pub(super) async fn deliver(sandbox: &Arc<Sandbox>, version: &Version, mut members: Vec<Member>, opened: Instant) {
    // The same messages then always make the same call, with the same idempotency key.
    members.sort_by_cached_key(|member| member.claim.message.shown_id());
    let bisection = Bisection::new(members);
    let mut delivery =
        Delivery { sandbox, version, bisection, isolated: vec![], has_succeeded: false, has_split: false };
    while let Some(mut part) = delivery.bisection.next_part() {
        if opened.elapsed() > UNCHECKED_WAIT_MAX {
            release_cancelled(&mut part).await;
        }
        delivery.call(part).await;
    }
    delivery.finish();
}

/// The members all belong to one outbox.
async fn release_cancelled(members: &mut Vec<Member>) {
    let Some(outbox) = members.first().and_then(|member| member.control.checkpoints.clone()) else { return };
    let cancelled = outbox.cancelled(members.iter().map(|member| member.claim.message.id).collect()).await;
    for member in members.extract_if(.., |member| cancelled.contains(&member.claim.message.id)) {
        let error = "it was cancelled while its batch waited".into();
        member.respond(Called::without_call(Outcome::Fault { reason: Reason::Interrupted, error, blame: Blame::Host }));
    }
}

struct Delivery<'a> {
    sandbox: &'a Arc<Sandbox>,
    version: &'a Version,
    bisection: Bisection<Member>,
    /// The messages that failed alone. They are recorded last, when it is known whether the plugin delivers others.
    isolated: Vec<(Member, Judged, Arc<Report>)>,
    has_succeeded: bool,
    has_split: bool,
}

impl Delivery<'_> {
    async fn call(&mut self, mut part: Vec<Member>) {
        for stopped in part.extract_if(.., |member| member.control.stop.is_cancelled()) {
            stopped.respond(Called::without_call(interrupted().outcome));
        }
        let gate = part.first().and_then(|member| member.control.batch_gate.clone());
        let _permit = match OptionFuture::from(gate.as_ref().map(|gate| gate.enter(part.len()))).await {
            Some(Err(outcome)) => return self.postpone(part, || Called::without_call(outcome.clone())),
            permit => permit,
        };
        let Some(called) = call_until_stopped(self.sandbox, self.version, &part).await else { return };
        let BatchReport { mut call, each, needs_split, is_repeatable } = match called {
            Ok(report) if report.call.paced.is_held_back() => {
                return self.postpone(part, || Called::held_back(report.call.paced));
            }
            Ok(report) => report,
            Err(error) => {
                tracing::error!("a batch of {} messages: {error}", part.len());
                let outcome = Outcome::Fault { reason: Reason::Panic, error, blame: Blame::Host };
                return part.into_iter().for_each(|member| member.respond(Called::without_call(outcome.clone())));
            }
        };
        // The handler has returned an outcome for each message, so those that failed were not stored.
        if call.paced == Paced::PartlyThrottled && each.iter().any(|judged| judged.verdict.outcome == Outcome::Success)
        {
            call.paced = Paced::Throttled;
        }
        let (version, call, count) = (self.version, Arc::new(call), part.len());
        version.usage.note(&part[0].claim.message.topic, call.cpu, call.memory);
        counter!("outboxd_batch_calls_total", "plugin" => version.name.to_string()).increment(1);
        counter!("outboxd_batch_messages_total", "plugin" => version.name.to_string()).increment(count as u64);
        let (delivered, failed): (Vec<_>, Vec<_>) =
            part.into_iter().zip(each).partition(|(_, judged)| judged.verdict.outcome == Outcome::Success);
        if !delivered.is_empty() {
            self.has_succeeded = true;
            self.bisection.succeeded();
        }
        // Successes come first, so that the plugin's health counts them before it judges the failures.
        delivered.into_iter().for_each(|(member, judged)| member.record(version, judged, &call, count));
        // If the handler reports a refusal that its only message caused, the plugin and the target are working.
        let has_returned = call.verdict.outcome == Outcome::Success && call.target != Target::Failed;
        let is_explained = |judged: &Judged| has_returned && judged.verdict.evidence == Evidence::None;
        if count > 1 && (call.paced != Paced::No || !is_repeatable) && needs_split {
            retry_smaller(version, failed, &call, count);
        } else if !needs_split
            && is_repeatable
            && call.paced == Paced::No
            && is_retried_as_a_whole(&failed, &call, count)
        {
            self.isolate_last_attempts(failed, call);
        } else if !needs_split || (count == 1 && failed.iter().all(|(_, judged)| is_explained(judged))) {
            failed.into_iter().for_each(|(member, judged)| member.record(version, judged, &call, count));
        } else if count > 1 {
            self.split(failed, count);
        } else if let Some((member, judged)) = failed.into_iter().next() {
            // An exception before any request is cheap, so the search continues past any number of them.
            if call.had_effects || !matches!(judged.verdict.outcome, Outcome::Fault { reason: Reason::Trap, .. }) {
                self.bisection.failed_alone();
            }
            self.isolated.push((member, judged, call));
        }
    }

    /// Releases messages that have to wait for a limit. The parts of a split batch keep their size, or they would be collected
    /// into the same batch again, and the search would never end.
    fn postpone(&self, part: Vec<Member>, released: impl Fn() -> Called) {
        let batch_max = self.has_split.then(|| part.len().next_power_of_two());
        for member in part {
            let mut called = released();
            called.result.batch_max = batch_max;
            member.respond(called);
        }
    }

    /// The target may be rejecting each request because of one message, which must not dead-letter the others.
    fn isolate_last_attempts(&mut self, failed: Vec<(Member, Judged)>, call: Arc<Report>) {
        let (count, mut last_attempts) = (failed.len(), vec![]);
        for (mut member, judged) in failed {
            if count == 1 && member.last_retry.is_some() {
                self.bisection.failed_alone();
                self.isolated.push((member, judged, call.clone()));
            } else if count > 1 && self.version.manifest.retry.is_final(member.claim.attempt) {
                member.last_retry = Some(Box::new((judged.clone(), call.clone())));
                last_attempts.push((member, judged));
            } else {
                member.record(self.version, judged, &call, count);
            }
        }
        self.split(last_attempts, count);
    }

    fn split(&mut self, failed: Vec<(Member, Judged)>, count: usize) {
        let Some((_, first)) = failed.first() else { return };
        let plugin = &self.version.name;
        counter!("outboxd_batch_splits_total", "plugin" => plugin.to_string()).increment(1);
        if !std::mem::replace(&mut self.has_split, true) {
            let error = one_line(first.verdict.outcome.parts().1.unwrap_or_default(), 300);
            tracing::info!(%plugin, "plugin {plugin}: a batch of {count} messages is split: {error}");
        }
        self.bisection.split(failed.into_iter().map(|(member, _)| member).collect());
    }

    fn finish(self) {
        let Delivery { version, bisection, isolated, has_succeeded, .. } = self;
        let last = isolated.last().map(|(_, judged, call)| (judged.verdict.clone(), call.clone()));
        for (member, judged, call) in isolated {
            if has_succeeded {
                // Bad messages that were collected together are not a run of faults.
                version.record_success();
            }
            member.record(version, judged, &call, 1);
        }
        let Some((last, call)) = last else { return };
        let cause = last.outcome.parts().1.unwrap_or_default();
        let error = format!("its batch failed, and so did three other messages of it alone; the last one: {cause}");
        let reason = if let Outcome::Fault { reason, .. } = last.outcome { reason } else { Reason::Retry };
        for mut member in bisection.abandoned() {
            if let Some((judged, call)) = member.last_retry.take().map(|retry| *retry) {
                member.record(version, judged, &call, 1);
                continue;
            }
            // They may have been sent, which uses an attempt. Only a call with one message may use its final one.
            let is_counted = call.had_effects && !version.manifest.retry.is_final(member.claim.attempt);
            let blame = if is_counted { Blame::Message } else { Blame::Plugin };
            let outcome = Outcome::Fault { reason, error: error.clone(), blame };
            let handled = Handled { digest: Some(version.digest().clone()), ..Handled::new(outcome) };
            let result = CallResult { contacts: call.contacts.clone(), ..handled.into() };
            // They share the evidence, or a canary would count them as calls that went well.
            member.respond(Called { result, evidence: last.evidence });
        }
    }
}

/// Fails the messages of a call that can't be repeated at once. For the plugin's health, that is one fault.
fn retry_smaller(version: &Version, failed: Vec<(Member, Judged)>, call: &Report, count: usize) {
    for (index, (member, mut judged)) in failed.into_iter().enumerate() {
        let evidence = judged.verdict.evidence;
        if index > 0 {
            judged.verdict.evidence = Evidence::None;
        }
        let batch_max = (call.paced != Paced::Throttled).then(|| BatchLimits::after_failure_of(count));
        let result = CallResult { batch_max, ..member.result(version, judged, call, count) };
        member.respond(Called { result, evidence });
    }
}

/// Whether all `count` messages got the same retry, and nobody asked for a delay, as an overloaded target does.
fn is_retried_as_a_whole(failed: &[(Member, Judged)], call: &Report, count: usize) -> bool {
    let outcomes = || failed.iter().map(|(_, judged)| &judged.verdict.outcome);
    let Some(first @ Outcome::Retry { after: None, .. }) = outcomes().next() else { return false };
    failed.len() == count && call.retry_after.is_none() && outcomes().all(|outcome| outcome == first)
}

/// Calls the plugin, and stops the call if any member's lease is lost: another relay may be delivering that message,
/// and the next of its key. Returns `None` if there is no member.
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
    let mut call = std::pin::pin!(version.code.call_batch(sandbox, claims, control, None));
    let mut stops = FuturesUnordered::new();
    for member in part {
        stops.push(member.control.stop.cancelled());
    }
    tokio::select! {
        biased;
        called = &mut call => return Some(called),
        _ = stops.next() => stop.cancel(),
    }
    Some(call.await)
}

impl Member {
    /// Responds with the verdict of a call that had `count` messages, and counts it for the plugin's health.
    fn record(self, version: &Version, judged: Judged, call: &Report, count: usize) {
        let evidence = judged.verdict.evidence;
        let result = self.result(version, judged, call, count);
        self.respond(Called { result, evidence });
    }

    fn result(&self, version: &Version, judged: Judged, call: &Report, count: usize) -> CallResult {
        let Judged { verdict, clues, .. } = judged;
        // The last response may be about other messages. It must not pause a delivered one's key, or fill its history.
        let is_concerned = count == 1 || verdict.outcome != Outcome::Success;
        let handled = Handled {
            digest: Some(version.digest().clone()),
            http_status: call.http_status,
            response_excerpt: if is_concerned { call.response_excerpt.clone() } else { None },
            clues,
            target: if is_concerned { call.target } else { Target::Answered },
            retry_after: call.retry_after,
            ..Handled::new(version.record(verdict, call, &self.claim, &self.past))
        };
        let log = match handled.outcome {
            Outcome::Success => call.success_log.clone(),
            // The log of a larger batch is about other messages too, which may be another tenant's.
            _ => call.log.clone().filter(|_| count == 1),
        };
        CallResult {
            contacts: call.contacts.clone(),
            log,
            transcript: call.transcripts.of(self.claim.message.id),
            had_effects: call.had_effects,
            paced: call.paced,
            ..handled.into()
        }
    }

    pub(super) fn respond(self, mut called: Called) {
        called.result.returning = Some(self.returning);
        // The attempt is gone only if the relay is.
        self.respond.send(called).ok();
    }
}
