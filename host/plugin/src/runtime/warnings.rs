//! The warnings about a call that has ended. The host's own apply to every language.

use super::call_state::{CallSetup, CallState, Interrupt};
use super::limiter::ExceededLimit;
use super::verdict::CallEnd;
use crate::imports::halt::Halt;

/// Returns the warnings, one per line.
pub(super) fn of_call(state: &CallState, ended: &CallEnd, setup: &CallSetup) -> Option<String> {
    let limit = reached_limit(state, ended, setup).map(|name| {
        format!(
            "a call ran into limits.{name}; raise it in the manifest, or do less for each message"
        )
    });
    [state.call.diagnostics.warning.clone(), limit]
        .into_iter()
        .flatten()
        .reduce(|lines, line| lines + "\n" + &line)
}

/// Returns the limit's key in `[limits]`, even if the handler has caught the error.
fn reached_limit(state: &CallState, ended: &CallEnd, setup: &CallSetup) -> Option<&'static str> {
    let call = &state.call;
    let halt = if let CallEnd::Failed(error) = ended { error.downcast_ref() } else { None };
    // A request times out before the deadline, so that its handler can still react.
    let is_late = || call.bounds.deadline.time_left() < setup.limits.deadline / 2;
    match (halt, call.interrupted) {
        _ if call.follow_ups.has_reached_limit => Some("publishes"),
        (Some(Halt::TooManyHops(_)), _) => Some("hops"),
        (_, Some(Interrupt::Cpu)) => Some("cpu"),
        (_, Some(Interrupt::Deadline)) => Some("deadline"),
        _ if state.limiter.exceeded_limit == Some(ExceededLimit::Memory) => Some("memory"),
        _ if matches!(ended, CallEnd::TimedOut) || (call.egress.has_timed_out() && is_late()) => {
            Some("deadline")
        }
        _ => call.egress.reached_limit(),
    }
}
