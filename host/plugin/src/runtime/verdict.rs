//! Decides a call's outcome from how it ended and from what the host observed.

use std::time::Duration;

use outboxd_core::{Blame, ERROR_BYTES_MAX, Outcome, Reason, safe_text};
use wasmtime::{PoolConcurrencyLimitError, Trap, WasmBacktrace, WasmtimeBug};
use wasmtime_wasi::I32Exit;

use super::bindings::outboxd::plugin::messages::Failure;
use super::buffers::BUFFERED_BYTES_MAX;
use super::call_state::Interrupt;
use super::exception::starts_with_exception;
use super::limiter::Shortage;
use crate::imports::halt::Halt;
use crate::limits::Limits;

/// How a call ended.
pub(crate) enum Ended {
    Answered(Result<(), Failure>),
    Failed(wasmtime::Error),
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
    pub(crate) shortage: Option<Shortage>,
    /// The last thing that the host refused.
    pub(crate) refusal: Option<String>,
    /// What the relay lacked for a request, such as a token.
    pub(crate) unavailable: Option<String>,
    /// The guest made a request, saved a checkpoint, or asked to pause its key.
    pub(crate) has_asked: bool,
    /// The call may have changed something outside the relay.
    pub(crate) had_effects: bool,
    /// Every refusal was caused by this message, so another message would have succeeded.
    pub(crate) message_is_to_blame: bool,
    /// The last network error.
    pub(crate) failure: Option<String>,
    /// The file and line at which an interpreter last reported itself.
    pub(crate) place: Option<String>,
    /// The last lines of stderr.
    pub(crate) tail: String,
    /// The time that the call was allowed to take.
    pub(crate) allowed: Duration,
}

/// What a call shows about the health of its plugin version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    Success,
    /// The plugin itself failed.
    Fault,
    /// It asked for a retry without any external cause, which suggests a wrong setting, a missing secret or a missing
    /// grant. On a version that has never succeeded, this may count as a fault with this reason.
    Unaided(Reason),
    /// The target, the host or the relay may be at fault.
    None,
}

/// An outcome with its evidence. If the evidence is a fault, the version's health decides the blame.
#[derive(Clone)]
pub(crate) struct Verdict {
    pub(crate) outcome: Outcome,
    pub(crate) evidence: Evidence,
}

/// Decides the outcome. The reason comes from the host's observations, so a guest cannot forge it.
pub(crate) fn judge(ended: Ended, seen: &Observations, limits: &Limits) -> Verdict {
    let mut verdict = classify(ended, seen, limits);
    // A call that had effects uses an attempt, whoever is at fault. Otherwise it could be repeated without end.
    if let Outcome::Fault { reason, blame, .. } = &mut verdict.outcome
        && seen.had_effects
        && *reason != Reason::Interrupted
    {
        *blame = Blame::Message;
    }
    verdict
}

fn classify(ended: Ended, seen: &Observations, limits: &Limits) -> Verdict {
    // However the guest reports it, even by cancelling, the message is not at fault.
    if let Some(why) = &seen.unavailable
        && matches!(ended, Ended::Answered(Err(_)) | Ended::Failed(_) | Ended::TimedOut)
    {
        return host_fault(Reason::Denied, why.clone());
    }
    match ended {
        Ended::Answered(Ok(())) => Verdict { outcome: Outcome::Success, evidence: Evidence::Success },
        Ended::Answered(Err(Failure::Retry(retry))) => {
            let after = retry.after_ms.map(Duration::from_millis);
            let evidence = match after {
                _ if seen.message_is_to_blame => Evidence::None,
                None if seen.refusal.is_some() => Evidence::Unaided(Reason::Denied),
                None if !seen.has_asked => Evidence::Unaided(Reason::Retry),
                _ => Evidence::None,
            };
            Verdict { outcome: Outcome::Retry { error: seen.explain(&retry.reason), after }, evidence }
        }
        Ended::Answered(Err(Failure::Cancel(reason))) => {
            without_evidence(Outcome::Cancel { error: seen.explain(&reason) })
        }
        Ended::TimedOut => deadline(seen),
        Ended::Stopped => interrupted(),
        Ended::Panicked(what) => {
            host_fault(Reason::Panic, format!("outboxd itself panicked during the call, please report it: {what}"))
        }
        Ended::Failed(error) => failed(&error, seen, limits),
    }
}

fn failed(error: &wasmtime::Error, seen: &Observations, limits: &Limits) -> Verdict {
    if seen.shortage == Some(Shortage::HostMemory) {
        return host_fault(Reason::Overload, "the memory limit for all plugins together is reached".into());
    }
    let trap = error.downcast_ref::<Trap>();
    if trap == Some(&Trap::Interrupt) {
        return match seen.interrupted {
            Some(Interrupt::Stop) => interrupted(),
            Some(Interrupt::Deadline) => deadline(seen),
            Some(Interrupt::Replaced) => {
                host_fault(Reason::Overload, "its plugin was replaced while the call waited for a CPU core".into())
            }
            Some(Interrupt::Buffers) => {
                let limit = BUFFERED_BYTES_MAX >> 20;
                let what = format!("holds more than {limit} MiB of headers and requests that it does not send");
                plugin_fault(Reason::Memory, seen, format!("{what}{}", failed_function(error)))
            }
            Some(Interrupt::Cpu) | None => {
                let advice = |place| format!(", last seen at {place}; end the loop, or raise the limit");
                let place = seen.place.as_ref().map_or_else(|| failed_function(error), advice);
                plugin_fault(
                    Reason::Cpu,
                    seen,
                    format!("spent its CPU budget of {} (limits.cpu){place}", human(limits.cpu)),
                )
            }
        };
    }
    if let Some(halt) = error.downcast_ref::<Halt>() {
        let error = halt.to_string();
        return match halt {
            Halt::Denied(_) => plugin_fault(Reason::Denied, seen, error),
            Halt::OverLimit(_) => without_evidence(plugin_fault(Reason::Denied, seen, error).outcome),
            Halt::TooManyHops(_) => without_evidence(Outcome::Refused { reason: Reason::Denied, error }),
            Halt::Unavailable(_) => host_fault(Reason::Overload, error),
            Halt::LeaseLost => interrupted(),
        };
    }
    if let Some(error) = error.downcast_ref::<PoolConcurrencyLimitError>() {
        return host_fault(Reason::Overload, format!("no room for another call: {error}"));
    }
    if let Some(bug) = error.downcast_ref::<WasmtimeBug>() {
        return host_fault(Reason::Panic, format!("the sandbox has a bug, please report it: {bug}"));
    }
    let what = match (trap, error.downcast_ref::<I32Exit>()) {
        _ if is_exception(error, seen) => String::new(),
        (_, Some(I32Exit(code))) => format!("called exit({code}) before returning"),
        _ if error.root_cause().to_string().contains("fuel allocated for hostcalls") => {
            format!("passed more than {} MiB to the relay at once (limits.upload)", limits.upload.div_ceil(1 << 20))
        }
        (Some(trap), _) => format!("{trap}{}", failed_function(error)),
        _ => format!("{}{}", error.root_cause(), failed_function(error)),
    };
    let and_what = if what.is_empty() { String::new() } else { format!("; {what}") };
    match seen.shortage {
        Some(Shortage::Memory) => {
            let limit = limits.memory >> 20;
            plugin_fault(
                Reason::Memory,
                seen,
                format!("asked for more than its {limit} MiB of memory (limits.memory){and_what}"),
            )
        }
        Some(Shortage::Table) => {
            plugin_fault(Reason::Memory, seen, format!("asked for larger tables than any plugin may have{and_what}"))
        }
        Some(Shortage::HostMemory) => host_fault(Reason::Overload, what),
        None if seen.refusal.is_some() => plugin_fault(Reason::Denied, seen, what),
        None => plugin_fault(Reason::Trap, seen, what),
    }
}

/// Returns whether the guest's language ended the call, after it had printed an exception or a panic. How it did so says
/// nothing to the plugin's author.
pub(crate) fn is_exception(error: &wasmtime::Error, seen: &Observations) -> bool {
    match error.downcast_ref::<I32Exit>() {
        Some(I32Exit(code)) => *code != 0 && !seen.tail.is_empty(),
        None => {
            error.downcast_ref::<Trap>() == Some(&Trap::UnreachableCodeReached) && starts_with_exception(&seen.tail)
        }
    }
}

impl Observations {
    /// Appends the host's refusal and network error to the guest's message.
    fn explain(&self, words: &str) -> String {
        let mut text = words.to_string();
        for fact in [&self.refusal, &self.failure].into_iter().flatten() {
            // The guest may already have quoted the host's error.
            let known = fact.strip_prefix("denied: ").unwrap_or(fact);
            if !text.contains(known) {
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
fn plugin_fault(reason: Reason, seen: &Observations, what: String) -> Verdict {
    let text =
        if seen.tail.is_empty() || what.is_empty() { what + &seen.tail } else { format!("{}\n{what}", seen.tail) };
    let outcome = Outcome::Fault { reason, error: seen.explain(&text), blame: Blame::Message };
    let is_known = seen.message_is_to_blame && matches!(reason, Reason::Denied | Reason::Trap);
    Verdict { outcome, evidence: if is_known { Evidence::None } else { Evidence::Fault } }
}

fn deadline(seen: &Observations) -> Verdict {
    let error = seen.explain(&format!("did not respond within {} (limits.deadline)", human(seen.allowed)));
    without_evidence(Outcome::Fault { reason: Reason::Deadline, error, blame: Blame::Message })
}

pub(crate) fn interrupted() -> Verdict {
    host_fault(
        Reason::Interrupted,
        "the relay stopped the call, because it is shutting down or lost the message's lease".into(),
    )
}

fn host_fault(reason: Reason, error: String) -> Verdict {
    without_evidence(Outcome::Fault { reason, error: safe_text(&error, ERROR_BYTES_MAX), blame: Blame::Host })
}

/// Names the function that failed: the first frame that is not part of the language's panic handling.
fn failed_function(error: &wasmtime::Error) -> String {
    const MACHINERY: [&str; 9] = [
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
    let shown = backtrace.to_string();
    let names: Vec<&str> =
        shown.lines().filter_map(|line| line.split_once(" - ").map(|(_, name)| name.trim())).collect();
    let mut named = names.iter().filter(|name| !name.contains("<unknown>") && !name.contains("<wasm function"));
    let first = named.clone().next();
    let telling = named.find(|name| !MACHINERY.iter().any(|word| name.contains(word)));
    match telling.or(first) {
        Some(name) => format!(" in {}", safe_text(name.rsplit_once('!').map_or(name, |(_, function)| function), 200)),
        None => String::new(),
    }
}

fn human(duration: Duration) -> String {
    // Truncate to milliseconds, since the remaining time of a deadline has nanosecond noise.
    humantime::format_duration(Duration::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::bindings::outboxd::plugin::messages::Retry;

    fn judged(ended: Ended, seen: &Observations) -> (Reason, String, Evidence) {
        let verdict = judge(ended, seen, &Limits::default());
        match verdict.outcome {
            Outcome::Fault { reason, error, .. } => (reason, error, verdict.evidence),
            other => panic!("{other:?}"),
        }
    }

    fn trapped(trap: Trap) -> Ended {
        Ended::Failed(trap.into())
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
            let seen = Observations { interrupted: Some(interrupt), ..Observations::default() };
            let (seen_reason, _, seen_evidence) = judged(trapped(Trap::Interrupt), &seen);
            assert_eq!((seen_reason, seen_evidence), (reason, evidence));
        }
    }

    #[test]
    fn a_trap_after_a_refused_growth_is_memory_and_after_a_refused_request_denied() {
        let grown = Observations { shortage: Some(Shortage::Memory), ..Observations::default() };
        let refused = Observations { refusal: Some("denied: no".into()), ..Observations::default() };

        assert_eq!(judged(trapped(Trap::UnreachableCodeReached), &grown).0, Reason::Memory);
        assert_eq!(judged(trapped(Trap::UnreachableCodeReached), &refused).0, Reason::Denied);
        assert_eq!(judged(trapped(Trap::UnreachableCodeReached), &Observations::default()).0, Reason::Trap);
    }

    #[test]
    fn a_retry_without_any_target_counts_against_the_version_unless_it_names_its_time() {
        let evidence = |after_ms, has_asked, refusal: Option<&str>| {
            let seen = Observations { has_asked, refusal: refusal.map(str::to_owned), ..Observations::default() };
            let retry = Failure::Retry(Retry { reason: "later".into(), after_ms });
            judge(Ended::Answered(Err(retry)), &seen, &Limits::default()).evidence
        };

        assert_eq!(evidence(None, true, None), Evidence::None);
        assert_eq!(evidence(None, false, None), Evidence::Unaided(Reason::Retry));
        assert_eq!(evidence(None, true, Some("denied: no")), Evidence::Unaided(Reason::Denied));
        assert_eq!(evidence(Some(5), false, None), Evidence::None);
    }

    #[test]
    fn no_failure_after_a_missing_token_uses_an_attempt() {
        let seen = Observations { unavailable: Some("no token".into()), ..Observations::default() };
        let outcome = |ended| judge(ended, &seen, &Limits::default()).outcome;
        let released = Outcome::Fault { reason: Reason::Denied, error: "no token".into(), blame: Blame::Host };

        assert_eq!(outcome(Ended::Answered(Err(Failure::Cancel("denied".into())))), released);
        assert_eq!(outcome(trapped(Trap::UnreachableCodeReached)), released);
        assert_eq!(outcome(Ended::TimedOut), released);
        assert_eq!(outcome(Ended::Answered(Ok(()))), Outcome::Success);
    }

    #[test]
    fn exit_is_never_a_success() {
        let (reason, error, _) = judged(Ended::Failed(I32Exit(0).into()), &Observations::default());

        assert_eq!(reason, Reason::Trap);
        assert_eq!(error, "called exit(0) before returning");
    }

    #[test]
    fn an_exception_or_a_panic_is_the_whole_error() {
        for (tail, ended) in [
            ("thread 'x' panicked at src/lib.rs:3:5:\nboom", trapped(Trap::UnreachableCodeReached)),
            ("TypeError: no total\n    at handle (crm.ts:4)", Ended::Failed(I32Exit(1).into())),
        ] {
            let (reason, error, _) = judged(ended, &Observations { tail: tail.into(), ..Observations::default() });

            assert_eq!((reason, &*error), (Reason::Trap, tail));
        }
    }

    #[test]
    fn a_call_with_effects_uses_an_attempt_unless_the_relay_stopped_it() {
        let seen = Observations { had_effects: true, unavailable: Some("no token".into()), ..Observations::default() };
        let blame = |ended| match judge(ended, &seen, &Limits::default()).outcome {
            Outcome::Fault { blame, .. } => blame,
            other => panic!("{other:?}"),
        };

        let blamed = [Ended::TimedOut, Ended::Panicked("bug".into()), Ended::Stopped].map(blame);

        assert_eq!(blamed, [Blame::Message, Blame::Message, Blame::Host]);
    }

    #[test]
    fn a_refusal_is_added_to_the_guests_words_once() {
        let seen = Observations { refusal: Some("denied: https://a is not granted".into()), ..Observations::default() };
        let retry =
            |reason: &str| Ended::Answered(Err(Failure::Retry(Retry { reason: reason.into(), after_ms: None })));
        let error = |ended| match judge(ended, &seen, &Limits::default()).outcome {
            Outcome::Retry { error, .. } => error,
            other => panic!("{other:?}"),
        };

        assert_eq!(error(retry("send failed")), "send failed [denied: https://a is not granted]");
        assert_eq!(error(retry("oh: https://a is not granted")), "oh: https://a is not granted");
    }
}
