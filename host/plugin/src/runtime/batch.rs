//! Runs one call with many messages, and judges each of them.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::FutureExt;
use outboxd_base::plugins::CallControl;
use outboxd_core::{Blame, Claim, Clues, Outcome};
use outboxd_egress::{CallDeadline, Gateway};
use wasmtime::component::ComponentExportIndex;

use super::batch_handler::{BatchHandler, NO_BATCH_HANDLER};
use super::bindings::outboxd::plugin::messages::{Failure, Message};
use super::call::{Report, headers_of, host_failed, message_of, observe, report, run};
use super::call_state::{CallBounds, CallInput};
use super::cpu::CpuMeter;
use super::guest_code::GuestCode;
use super::instance::Instance;
use super::shared::Sandbox;
use super::verdict::{Ended, Verdict, judge};

type Answers = (Vec<Result<(), Failure>>,);

/// The result of a call with one or more messages.
pub(crate) struct BatchReport {
    /// The facts that all messages share. Its verdict only says whether the call returned.
    pub(crate) call: Report,
    /// One for each message, in their order.
    pub(crate) each: Vec<Judged>,
    /// Whether one message, or the size of the batch, may have caused the failures of the others: the call did not
    /// return, the host refused it something, or a request timed out.
    pub(crate) needs_split: bool,
    /// Whether the failed messages were not sent, or the target or the handler rejected them as invalid.
    pub(crate) is_repeatable: bool,
}

/// The verdict on one message of a batch.
#[derive(Clone)]
pub(crate) struct Judged {
    pub(crate) verdict: Verdict,
    /// The outcome before redaction. Test cases compare with it; it must never be shown.
    pub(crate) unredacted: Outcome,
    pub(crate) clues: Option<Box<Clues>>,
}

impl BatchReport {
    /// Presents an ordinary call as a batch of one.
    pub(crate) fn of_single(call: Report) -> BatchReport {
        BatchReport { each: vec![Judged::like(&call)], call, needs_split: false, is_repeatable: false }
    }

    /// Turns the report on a batch of one into that of an ordinary call.
    pub(super) fn into_single(mut self) -> Report {
        match self.each.pop() {
            Some(Judged { verdict, unredacted, clues }) => Report { verdict, unredacted, clues, ..self.call },
            None => self.call,
        }
    }
}

impl Judged {
    fn like(call: &Report) -> Judged {
        Judged { verdict: call.verdict.clone(), unredacted: call.unredacted.clone(), clues: call.clues.clone() }
    }
}

impl GuestCode {
    /// Passes messages to the batch handler in one call. Otherwise like [`GuestCode::call`].
    pub(crate) async fn call_batch(
        self: &Arc<Self>,
        sandbox: &Arc<Sandbox>,
        claims: Arc<[Arc<Claim>]>,
        control: CallControl,
        gateway: Option<Arc<Gateway>>,
    ) -> Result<BatchReport, String> {
        let Some(BatchHandler { handle, limits, .. }) = self.batch else {
            return Err("a batch of messages needs [batch] in the manifest".into());
        };
        if claims.len() > limits.count {
            return Err(format!(
                "{} messages are more than the manifest's batch.count, {}",
                claims.len(),
                limits.count
            ));
        }
        let (code, shared) = (self.clone(), sandbox.clone());
        let work = |cpu| async move { call(&shared, &code, handle, claims, control, cpu, gateway).await };
        sandbox.threads.run(self.meter(), work).await.map_err(|error| host_failed(&error))
    }

    /// Checks the batch handler's type, and that an interpreter's code has one.
    pub(crate) async fn check_batch_handler(self: &Arc<Self>, sandbox: &Arc<Sandbox>) -> Result<(), String> {
        let Some(BatchHandler { accepts, handle, .. }) = self.batch else { return Ok(()) };
        let accepts = self.with_instance(sandbox, move |store, instance| {
            async move {
                instance.get_typed_func::<(&[Message<'_>],), Answers>(&mut *store, handle)?;
                let accepts = instance.get_typed_func::<(), (bool,)>(&mut *store, accepts)?;
                Ok(accepts.call_async(&mut *store, ()).await?.0)
            }
            .boxed()
        });
        match accepts.await {
            Ok(true) => Ok(()),
            Ok(false) => Err(NO_BATCH_HANDLER.into()),
            Err(error) => Err(format!("its batch handler cannot be called: {error}")),
        }
    }
}

async fn call(
    sandbox: &Sandbox,
    code: &GuestCode,
    handle: ComponentExportIndex,
    claims: Arc<[Arc<Claim>]>,
    control: CallControl,
    cpu: Arc<CpuMeter>,
    gateway: Option<Arc<Gateway>>,
) -> BatchReport {
    let (setup, allowed) = (&code.setup, code.setup.limits.deadline);
    let bounds = CallBounds {
        deadline: CallDeadline::after(allowed, cpu.clone()),
        cpu,
        stop: control.stop.clone(),
        pacing: control.pacing.clone(),
    };
    let input = CallInput::of_batch(claims.clone(), bounds.clone(), control);
    let texts: Vec<_> = claims.iter().map(|claim| (claim.message.shown_id().to_string(), headers_of(claim))).collect();
    let messages: Vec<Message<'_>> =
        claims.iter().zip(&texts).map(|(claim, (id, headers))| message_of(setup, claim, id, headers)).collect();
    let is_dry_run = gateway.is_some();
    let mut instance = match gateway {
        Some(gateway) => Instance::new(sandbox, setup, gateway, input),
        None => code.idle.take(sandbox, setup, input),
    };
    instance.store.data().output.mute_stderr(code.is_noisy.load(Ordering::Relaxed));
    let mut answers = None;
    let mut is_rejected = false;
    let ended = {
        let host_call = instance.store.data().host_call.clone();
        let work = pin!(async {
            let (store, started) = instance.start_untyped(&code.code).await?;
            let function = started.get_typed_func::<(&[Message<'_>],), Answers>(&mut *store, handle)?;
            let (returned,) = function.call_async(store, (messages.as_slice(),)).await?;
            if returned.is_empty() && messages.len() > 1 {
                is_rejected = true;
                wasmtime::bail!(
                    "rejected the whole batch of {}; a relay splits it to find the bad message",
                    messages.len()
                );
            }
            if returned.len() != messages.len() {
                wasmtime::bail!("returned {} outcomes for a batch of {}", returned.len(), messages.len());
            }
            answers = Some(returned);
            Ok(Ok(()))
        });
        run(sandbox, work, host_call, &bounds).await
    };
    let call = report(&mut instance.store, ended, &bounds, code, allowed);
    let state = instance.store.data();
    let egress = &state.call.egress;
    let (has_answered, was_refused) = (answers.is_some(), egress.has_refused());
    let delivered = answers.iter().flatten().filter(|answer| answer.is_ok()).count();
    // A handler with a request per message may have run out of its budget before it sent the others.
    let is_repeatable =
        is_rejected || egress.writes().is_some_and(|writes| writes == 0 || (was_refused && writes == delivered));
    let (each, needs_split) = match answers {
        Some(answers) => {
            let seen = observe(state, false, allowed);
            let judged = answers.into_iter().map(|answer| {
                let mut verdict = judge(Ended::Answered(answer), &seen, &setup.limits);
                let unredacted = verdict.outcome.clone();
                egress.redact(&mut verdict.outcome);
                Judged { clues: egress.clues(&verdict.outcome), verdict, unredacted }
            });
            (judged.collect(), (was_refused || egress.has_timed_out()) && seen.unavailable.is_none())
        }
        None => {
            let is_suspect = matches!(call.verdict.outcome, Outcome::Fault { blame: Blame::Message, .. });
            (claims.iter().map(|_| Judged::like(&call)).collect(), is_suspect)
        }
    };
    if has_answered && !is_dry_run && !was_refused && !call.paced.is_held_back() {
        code.idle.put_back(sandbox, setup.reuse, instance);
    } else {
        instance.dispose();
    }
    BatchReport { call, each, needs_split, is_repeatable }
}
