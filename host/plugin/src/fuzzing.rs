//! Entry points for `tests/fuzz`. They are not a public API.

use std::time::Duration;

use outboxd_core::Outcome;
use wasmtime::Trap;

use super::compile::check_kind;
use super::limits::Limits;
use super::runtime::messages::{Failure, Retry};
use super::runtime::{CallEnd, Observations, judge};
pub use outboxd_egress::fuzzing::{
    account_key, admitted, aws_authorization, aws_scope, filled_url, raw_status, retry_after,
    token_response, tunnel_status, without_chunks,
};

/// Checks a plugin's file before wasmtime sees it.
pub fn component_kind(bytes: &[u8]) -> Result<(), String> {
    check_kind(bytes)
}

/// How a guest's call ends: with one of the three results of a handler, or with a trap code.
pub enum GuestEnding<'a> {
    Success,
    Retry(&'a str, Option<u64>),
    Cancel(&'a str),
    Trap(u8),
}

/// Returns the outcome of a call with this ending and these observations.
pub fn outcome_of(
    ending: GuestEnding<'_>,
    refusal: Option<String>,
    failure: Option<String>,
    stderr: String,
) -> Outcome {
    let observed = Observations {
        refusal,
        failure,
        stderr_tail: stderr,
        time_limit: Duration::from_secs(1),
        ..Observations::default()
    };
    let ended = match ending {
        GuestEnding::Success => CallEnd::Returned(Ok(())),
        GuestEnding::Retry(reason, after_ms) => {
            CallEnd::Returned(Err(Failure::Retry(Retry { reason: reason.into(), after_ms })))
        }
        GuestEnding::Cancel(reason) => CallEnd::Returned(Err(Failure::Cancel(reason.into()))),
        GuestEnding::Trap(code) => {
            CallEnd::Failed(Trap::from_u8(code).unwrap_or(Trap::UnreachableCodeReached).into())
        }
    };
    judge(ended, &observed, &Limits::default()).outcome
}
