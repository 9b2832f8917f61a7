//! Decides a call's outcome from how it ended and from what the host observed.
//!
//! A [`Verdict`] has two parts. The outcome decides what happens to the message. The [`Evidence`]
//! says what the call shows about the plugin version, so that a bad deploy can be told from a bad
//! message.

use std::time::Duration;

use outboxd_base::plugins::Evidence;
use outboxd_core::{Blame, ERROR_BYTES_MAX, Outcome, Reason, safe_text};
use wasmtime::{PoolConcurrencyLimitError, Trap, WasmBacktrace, WasmtimeBug};
use wasmtime_wasi::I32Exit;

use super::bindings::outboxd::plugin::messages::Failure;
use super::buffers::BUFFERED_BYTES_MAX;
use super::call_state::Interrupt;
use super::exception::starts_with_exception;
use super::limiter::ExceededLimit;
use crate::imports::halt::Halt;
use crate::limits::Limits;

/// How a call ended.
pub(crate) enum CallEnd {
    /// The handler returned a success, a retry or a cancellation.
    Returned(Result<(), Failure>),
    /// The guest trapped or exited, or the host ended the call with an error.
    Failed(wasmtime::Error),
    /// A limit of the machine has ended the call, as described.
    Shortage(String),
    /// The deadline passed while the guest was waiting for the host.
    TimedOut,
    /// The lease was lost, or the relay is shutting down.
    Stopped,
    /// The host panicked, which is a bug in outboxd.
    Panicked(String),
}

/// The host's observations during the call.
#[derive(Default)]
pub(crate) struct Observations {
    pub(crate) interrupted: Option<Interrupt>,
    pub(crate) exceeded_limit: Option<ExceededLimit>,
    /// The last thing that the host refused.
    pub(crate) refusal: Option<String>,
    /// What the relay lacked for a request, such as a token.
    pub(crate) unavailable: Option<String>,
    /// A body got no memory, or a request failed after a wait for memory.
    pub(crate) memory_shortage: Option<String>,
    /// The call needed more memory than the machine can give to one call.
    pub(crate) is_too_large: bool,
    /// The guest made a request, saved a checkpoint, or asked to pause its key.
    pub(crate) has_acted: bool,
    /// The call may have changed something outside the relay.
    pub(crate) had_effects: bool,
    pub(crate) has_saved_checkpoint: bool,
    /// The call has used up its budget of requests or bytes.
    pub(crate) has_reached_limit: bool,
    /// A target has accepted a write since the last checkpoint.
    pub(crate) would_repeat_write: bool,
    /// The SDK has ended the call, because the handler has misused it.
    pub(crate) is_refused_by_sdk: bool,
    /// Every refusal was caused by this message, so another message would have succeeded.
    pub(crate) message_is_to_blame: bool,
    /// The last network error.
    pub(crate) failure: Option<String>,
    /// Why the handler's success is false.
    pub(crate) unhandled_failure: Option<String>,
    /// The file and line at which an interpreter last reported itself.
    pub(crate) location: Option<String>,
    /// The last lines of stderr.
    pub(crate) stderr_tail: String,
    /// The time that the call was allowed to take.
    pub(crate) time_limit: Duration,
}

/// An outcome with its evidence. If the evidence is a fault, the version's health decides the
/// blame.
#[derive(Clone)]
pub(crate) struct Verdict {
    pub(crate) outcome: Outcome,
    pub(crate) evidence: Evidence,
}

/// Decides the outcome. The reason comes from the host's observations, so a guest cannot forge it.
pub(crate) fn judge(ended: CallEnd, observed: &Observations, limits: &Limits) -> Verdict {
    let is_final = observed.would_repeat_write && is_ended_by_refusal(&ended, observed);
    let mut verdict = classify(ended, observed, limits);
    if is_final && let (_, Some(error), _) = verdict.outcome.parts() {
        let error =
            format!("{error}\nit is not retried, because that would repeat an accepted write");
        verdict.outcome = Outcome::Refused { reason: Reason::Denied, error };
        // A canary that makes dead letters must not be promoted.
        if let Evidence::UnexplainedRetry(_) = verdict.evidence {
            verdict.evidence = Evidence::Fault;
        }
    }
    // A call that had effects uses an attempt, whoever is at fault. Otherwise it could be repeated
    // without end.
    if let Outcome::Fault { reason, blame, .. } = &mut verdict.outcome
        && observed.had_effects
        && *reason != Reason::Interrupted
    {
        *blame = Blame::Message;
    }
    verdict
}

/// Returns whether the host or the SDK has ended the call with a refusal that a retry would get
/// too.
fn is_ended_by_refusal(ended: &CallEnd, observed: &Observations) -> bool {
    // A call that has saved its progress continues with new budgets in the next attempt.
    let can_continue = observed.has_saved_checkpoint;
    let quotes_refusal = |text: &str| {
        let is_quoted = observed.refusal.as_ref().is_some_and(|refusal| quotes(text, refusal));
        is_quoted && !(observed.has_reached_limit && can_continue)
    };
    match ended {
        CallEnd::Returned(Err(Failure::Retry(retry))) => {
            retry.after_ms.is_none() && quotes_refusal(&retry.reason)
        }
        CallEnd::Failed(error) => match error.downcast_ref::<Halt>() {
            Some(Halt::Denied(_)) => true,
            Some(Halt::OverLimit(_)) => !can_continue,
            Some(_) => false,
            None => observed.is_refused_by_sdk || quotes_refusal(&observed.stderr_tail),
        },
        _ => false,
    }
}

/// Returns whether a guest's text contains an error of the host.
fn quotes(text: &str, error: &str) -> bool {
    text.contains(error.strip_prefix("denied: ").unwrap_or(error))
}

fn classify(ended: CallEnd, observed: &Observations, limits: &Limits) -> Verdict {
    // The relay lacked something for a request, such as a token. That is not the message's fault,
    // however the guest reports it, even by cancelling.
    if matches!(ended, CallEnd::Returned(Err(_)) | CallEnd::Failed(_) | CallEnd::TimedOut)
        || matches!(ended, CallEnd::Returned(Ok(())) if observed.unhandled_failure.is_some())
    {
        if let Some(why) = &observed.memory_shortage {
            return shortage(observed, why.clone());
        }
        if let Some(why) = &observed.unavailable {
            return host_fault(Reason::Denied, why.clone());
        }
    }
    match ended {
        CallEnd::Returned(Ok(())) => match &observed.unhandled_failure {
            None => Verdict { outcome: Outcome::Success, evidence: Evidence::Success },
            // The message backs off as if the handler had asked for it, and a canary rolls back.
            Some(error) => Verdict {
                outcome: Outcome::Retry { error: observed.with_host_errors(error), after: None },
                evidence: if observed.message_is_to_blame {
                    Evidence::None
                } else {
                    Evidence::Fault
                },
            },
        },
        CallEnd::Returned(Err(Failure::Retry(retry))) => {
            let after = retry.after_ms.map(Duration::from_millis);
            // A retry with a delay is deliberate.
            let evidence = if after.is_some() || observed.message_is_to_blame {
                Evidence::None
            } else if observed.refusal.is_some() {
                Evidence::UnexplainedRetry(Reason::Denied)
            } else if observed.has_acted {
                Evidence::None
            } else {
                Evidence::UnexplainedRetry(Reason::Retry)
            };
            Verdict {
                outcome: Outcome::Retry { error: observed.with_host_errors(&retry.reason), after },
                evidence,
            }
        }
        CallEnd::Returned(Err(Failure::Cancel(reason))) => {
            without_evidence(Outcome::Cancel { error: observed.with_host_errors(&reason) })
        }
        CallEnd::Shortage(description) => shortage(observed, description),
        CallEnd::TimedOut => deadline_exceeded(observed),
        CallEnd::Stopped => interrupted(),
        CallEnd::Panicked(description) => host_fault(
            Reason::Panic,
            format!("outboxd itself panicked during the call, please report it: {description}"),
        ),
        CallEnd::Failed(error) => classify_error(&error, observed, limits),
    }
}

/// Decides the verdict on a call that ended with an error instead of returning.
fn classify_error(error: &wasmtime::Error, observed: &Observations, limits: &Limits) -> Verdict {
    if error.downcast_ref::<Trap>() == Some(&Trap::Interrupt) {
        return classify_interrupt(error, observed, limits);
    }
    // A `Halt` is the error with which a host function ends the call.
    if let Some(halt) = error.downcast_ref::<Halt>() {
        let error = halt.to_string();
        return match halt {
            Halt::Denied(_) => plugin_fault(Reason::Denied, observed, error),
            // Other messages may stay within the limit, so this says nothing about the plugin.
            Halt::OverLimit(_) => {
                without_evidence(plugin_fault(Reason::Denied, observed, error).outcome)
            }
            Halt::TooManyHops(_) => {
                without_evidence(Outcome::Refused { reason: Reason::Denied, error })
            }
            Halt::Unavailable(_) => host_fault(Reason::Overload, error),
            Halt::LeaseLost => interrupted(),
        };
    }
    if let Some(error) = error.downcast_ref::<PoolConcurrencyLimitError>() {
        return host_fault(Reason::Overload, format!("no room for another call: {error}"));
    }
    if let Some(bug) = error.downcast_ref::<WasmtimeBug>() {
        return host_fault(
            Reason::Panic,
            format!("the sandbox has a bug, please report it: {bug}"),
        );
    }
    let description = describe_crash(error, observed, limits);
    let suffix = if description.is_empty() { String::new() } else { format!("; {description}") };
    match observed.exceeded_limit {
        Some(ExceededLimit::Memory) => {
            let limit = limits.memory >> 20;
            plugin_fault(
                Reason::Memory,
                observed,
                format!("asked for more than its {limit} MiB of memory (limits.memory){suffix}"),
            )
        }
        Some(ExceededLimit::Table) => plugin_fault(
            Reason::Memory,
            observed,
            format!("asked for larger tables than any plugin may have{suffix}"),
        ),

        None if observed.refusal.is_some() => plugin_fault(Reason::Denied, observed, description),
        None => plugin_fault(Reason::Trap, observed, description),
    }
}

/// Decides the verdict on a call that the host has interrupted while the guest was running.
fn classify_interrupt(
    error: &wasmtime::Error,
    observed: &Observations,
    limits: &Limits,
) -> Verdict {
    match observed.interrupted {
        Some(Interrupt::Stop) => interrupted(),
        Some(Interrupt::Deadline) => deadline_exceeded(observed),
        Some(Interrupt::Replaced) => host_fault(
            Reason::Overload,
            "its plugin was replaced while the call waited for a CPU core".into(),
        ),
        Some(Interrupt::Buffers) => {
            let limit = BUFFERED_BYTES_MAX >> 20;
            let description = format!(
                "holds more than {limit} MiB of headers and requests that it does not send"
            );
            plugin_fault(
                Reason::Memory,
                observed,
                format!("{description}{}", in_failed_function(error)),
            )
        }
        Some(Interrupt::Cpu) | None => {
            let location = match &observed.location {
                Some(location) => {
                    format!(", last seen at {location}; end the loop, or raise the limit")
                }
                None => in_failed_function(error),
            };
            let budget = format_duration_ms(limits.cpu);
            plugin_fault(
                Reason::Cpu,
                observed,
                format!("spent its CPU budget of {budget} (limits.cpu){location}"),
            )
        }
    }
}

/// Describes a trap or an exit. The text is empty if the guest's stderr already explains it.
fn describe_crash(error: &wasmtime::Error, observed: &Observations, limits: &Limits) -> String {
    if is_exception(error, observed) {
        return String::new();
    }
    if let Some(I32Exit(code)) = error.downcast_ref::<I32Exit>() {
        return format!("called exit({code}) before returning");
    }
    // This is wasmtime's error for a host call that copies too many bytes out of the guest.
    if error.root_cause().to_string().contains("fuel allocated for hostcalls") {
        return format!(
            "passed more than {} MiB to the relay at once (limits.upload)",
            limits.upload.div_ceil(1 << 20)
        );
    }
    match error.downcast_ref::<Trap>() {
        Some(trap) => format!("{trap}{}", in_failed_function(error)),
        None => format!("{}{}", error.root_cause(), in_failed_function(error)),
    }
}

/// Returns whether the guest's language runtime ended the call after it had printed an exception or
/// a panic. The exit code or trap is then left out of the error, since it wouldn't help the
/// plugin's author.
pub(crate) fn is_exception(error: &wasmtime::Error, observed: &Observations) -> bool {
    match error.downcast_ref::<I32Exit>() {
        Some(I32Exit(code)) => *code != 0 && !observed.stderr_tail.is_empty(),
        None => {
            error.downcast_ref::<Trap>() == Some(&Trap::UnreachableCodeReached)
                && starts_with_exception(&observed.stderr_tail)
        }
    }
}

impl Observations {
    /// Appends the host's refusal and network error to the guest's message.
    fn with_host_errors(&self, message: &str) -> String {
        let mut text = message.to_string();
        for fact in [&self.refusal, &self.failure].into_iter().flatten() {
            if !quotes(&text, fact) {
                text = format!("{text} [{fact}]");
            }
        }
        safe_text(&text, ERROR_BYTES_MAX)
    }
}

fn without_evidence(outcome: Outcome) -> Verdict {
    Verdict { outcome, evidence: Evidence::None }
}

/// Builds a plugin fault. The end of stderr comes first, since it contains the panic message.
fn plugin_fault(reason: Reason, observed: &Observations, description: String) -> Verdict {
    let stderr = &observed.stderr_tail;
    let separator = if stderr.is_empty() || description.is_empty() { "" } else { "\n" };
    let text = format!("{stderr}{separator}{description}");
    let outcome =
        Outcome::Fault { reason, error: observed.with_host_errors(&text), blame: Blame::Message };
    let is_caused_by_message =
        observed.message_is_to_blame && matches!(reason, Reason::Denied | Reason::Trap);
    Verdict {
        outcome,
        evidence: if is_caused_by_message { Evidence::None } else { Evidence::Fault },
    }
}

/// A call that can never fit fails as it would at `limits.memory`. Any other shortage is nobody's
/// failure.
fn shortage(observed: &Observations, description: String) -> Verdict {
    if observed.is_too_large {
        plugin_fault(Reason::Memory, observed, description)
    } else {
        host_fault(Reason::Overload, description)
    }
}

fn deadline_exceeded(observed: &Observations) -> Verdict {
    let error = observed.with_host_errors(&format!(
        "did not respond within {} (limits.deadline)",
        format_duration_ms(observed.time_limit)
    ));
    without_evidence(Outcome::Fault { reason: Reason::Deadline, error, blame: Blame::Message })
}

/// The verdict on a call that the relay has stopped.
pub(crate) fn interrupted() -> Verdict {
    host_fault(
        Reason::Interrupted,
        "the relay stopped the call, because it is shutting down or lost the message's lease"
            .into(),
    )
}

fn host_fault(reason: Reason, error: String) -> Verdict {
    without_evidence(Outcome::Fault {
        reason,
        error: safe_text(&error, ERROR_BYTES_MAX),
        blame: Blame::Host,
    })
}

/// Returns " in NAME" for the function that failed, or nothing if it is unknown. That function is
/// the first frame that is not part of the language's panic handling.
fn in_failed_function(error: &wasmtime::Error) -> String {
    const PANIC_HANDLING: [&str; 9] = [
        "panic",
        "abort",
        "rust_begin_unwind",
        "__rust",
        "__cxa",
        "_exit",
        "unwrap_failed",
        "expect_failed",
        "lang_start",
    ];
    let Some(backtrace) = error.downcast_ref::<WasmBacktrace>() else { return String::new() };
    // A frame is shown as `INDEX: ADDRESS - MODULE!FUNCTION`.
    let shown = backtrace.to_string();
    let names: Vec<&str> = shown
        .lines()
        .filter_map(|line| line.split_once(" - ").map(|(_, name)| name.trim()))
        .collect();
    let mut named =
        names.iter().filter(|name| !name.contains("<unknown>") && !name.contains("<wasm function"));
    let first = named.clone().next();
    let informative = named.find(|name| !PANIC_HANDLING.iter().any(|word| name.contains(word)));
    match informative.or(first) {
        Some(name) => format!(
            " in {}",
            safe_text(name.rsplit_once('!').map_or(name, |(_, function)| function), 200)
        ),
        None => String::new(),
    }
}

fn format_duration_ms(duration: Duration) -> String {
    // Truncate to milliseconds, since the remaining time of a deadline has nanosecond noise.
    humantime::format_duration(Duration::from_millis(
        u64::try_from(duration.as_millis()).unwrap_or(u64::MAX),
    ))
    .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::bindings::outboxd::plugin::messages::Retry;

    fn fault_of(ended: CallEnd, observed: &Observations) -> (Reason, String, Evidence) {
        let verdict = judge(ended, observed, &Limits::default());
        match verdict.outcome {
            Outcome::Fault { reason, error, .. } => (reason, error, verdict.evidence),
            other => panic!("{other:?}"),
        }
    }

    fn trapped(trap: Trap) -> CallEnd {
        CallEnd::Failed(trap.into())
    }

    #[test]
    fn each_interrupt_has_its_own_reason() {
        for (interrupt, reason, evidence) in [
            (Interrupt::Cpu, Reason::Cpu, Evidence::Fault),
            (Interrupt::Deadline, Reason::Deadline, Evidence::None),
            (Interrupt::Replaced, Reason::Overload, Evidence::None),
            (Interrupt::Stop, Reason::Interrupted, Evidence::None),
            (Interrupt::Buffers, Reason::Memory, Evidence::Fault),
        ] {
            let observed = Observations { interrupted: Some(interrupt), ..Observations::default() };
            let (actual_reason, _, actual_evidence) = fault_of(trapped(Trap::Interrupt), &observed);
            assert_eq!((actual_reason, actual_evidence), (reason, evidence));
        }
    }

    #[test]
    fn the_reason_for_a_trap_is_the_memory_or_request_that_was_refused_before() {
        let grown =
            Observations { exceeded_limit: Some(ExceededLimit::Memory), ..Observations::default() };
        let refused =
            Observations { refusal: Some("denied: no".into()), ..Observations::default() };

        assert_eq!(fault_of(trapped(Trap::UnreachableCodeReached), &grown).0, Reason::Memory);
        assert_eq!(fault_of(trapped(Trap::UnreachableCodeReached), &refused).0, Reason::Denied);
        assert_eq!(
            fault_of(trapped(Trap::UnreachableCodeReached), &Observations::default()).0,
            Reason::Trap
        );
    }

    #[test]
    fn a_retry_without_a_request_counts_against_the_version_unless_it_has_a_delay() {
        let evidence = |after_ms, has_acted, refusal: Option<&str>| {
            let observed = Observations {
                has_acted,
                refusal: refusal.map(str::to_owned),
                ..Observations::default()
            };
            let retry = Failure::Retry(Retry { reason: "later".into(), after_ms });
            judge(CallEnd::Returned(Err(retry)), &observed, &Limits::default()).evidence
        };

        assert_eq!(evidence(None, true, None), Evidence::None);
        assert_eq!(evidence(None, false, None), Evidence::UnexplainedRetry(Reason::Retry));
        assert_eq!(
            evidence(None, true, Some("denied: no")),
            Evidence::UnexplainedRetry(Reason::Denied)
        );
        assert_eq!(evidence(Some(5), false, None), Evidence::None);
    }

    #[test]
    fn no_failure_after_a_missing_token_uses_an_attempt() {
        let observed =
            Observations { unavailable: Some("no token".into()), ..Observations::default() };
        let outcome = |ended| judge(ended, &observed, &Limits::default()).outcome;
        let released =
            Outcome::Fault { reason: Reason::Denied, error: "no token".into(), blame: Blame::Host };

        assert_eq!(outcome(CallEnd::Returned(Err(Failure::Cancel("denied".into())))), released);
        assert_eq!(outcome(trapped(Trap::UnreachableCodeReached)), released);
        assert_eq!(outcome(CallEnd::TimedOut), released);
        assert_eq!(outcome(CallEnd::Returned(Ok(()))), Outcome::Success);
    }

    #[test]
    fn a_body_without_memory_is_not_a_failure_of_the_target() {
        let why = Some("no memory".to_owned());
        let observed = Observations {
            unavailable: why.clone(),
            memory_shortage: why,
            ..Observations::default()
        };

        let verdict = judge(trapped(Trap::UnreachableCodeReached), &observed, &Limits::default());

        let (reason, blame) = (Reason::Overload, Blame::Host);
        assert_eq!(verdict.outcome, Outcome::Fault { reason, error: "no memory".into(), blame });
    }

    #[test]
    fn exit_is_never_a_success() {
        let (reason, error, _) =
            fault_of(CallEnd::Failed(I32Exit(0).into()), &Observations::default());

        assert_eq!(reason, Reason::Trap);
        assert_eq!(error, "called exit(0) before returning");
    }

    #[test]
    fn an_exception_or_a_panic_is_the_whole_error() {
        for (stderr_tail, ended) in [
            ("thread 'x' panicked at src/lib.rs:3:5:\nboom", trapped(Trap::UnreachableCodeReached)),
            ("TypeError: no total\n    at handle (crm.ts:4)", CallEnd::Failed(I32Exit(1).into())),
        ] {
            let (reason, error, _) = fault_of(
                ended,
                &Observations { stderr_tail: stderr_tail.into(), ..Observations::default() },
            );

            assert_eq!((reason, &*error), (Reason::Trap, stderr_tail));
        }
    }

    #[test]
    fn a_call_with_effects_uses_an_attempt_unless_the_relay_stopped_it() {
        let observed = Observations {
            had_effects: true,
            unavailable: Some("no token".into()),
            ..Observations::default()
        };
        let blame = |ended| match judge(ended, &observed, &Limits::default()).outcome {
            Outcome::Fault { blame, .. } => blame,
            other => panic!("{other:?}"),
        };

        let blamed =
            [CallEnd::TimedOut, CallEnd::Panicked("bug".into()), CallEnd::Stopped].map(blame);

        assert_eq!(blamed, [Blame::Message, Blame::Message, Blame::Host]);
    }

    #[test]
    fn a_refusal_is_added_to_the_guests_error_once() {
        let observed = Observations {
            refusal: Some("denied: https://a is not granted".into()),
            ..Observations::default()
        };
        let retry = |reason: &str| {
            CallEnd::Returned(Err(Failure::Retry(Retry { reason: reason.into(), after_ms: None })))
        };
        let error = |ended| match judge(ended, &observed, &Limits::default()).outcome {
            Outcome::Retry { error, .. } => error,
            other => panic!("{other:?}"),
        };

        assert_eq!(error(retry("send failed")), "send failed [denied: https://a is not granted]");
        assert_eq!(error(retry("oh: https://a is not granted")), "oh: https://a is not granted");
    }
}
