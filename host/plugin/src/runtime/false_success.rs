//! Finds out whether a handler has returned a success although its message may not have arrived.
//! Such an attempt fails, because a delivered message is never sent again.

use outboxd_egress::{SentKeys, StatusCheck};

use super::call_state::{Call, CallSetup};

/// Returns the error for a call whose handler has succeeded, if the success is false.
pub(super) fn error_of(call: &Call, keys: &SentKeys, setup: &CallSetup) -> Option<String> {
    let reused_key = || keys.reused_key().filter(|_| !setup.silenced.idempotency_key);
    let reported_by_sdk = call.diagnostics.unhandled_failure.clone();
    reported_by_sdk.or_else(|| failed_last_write(call, setup)).or_else(reused_key)
}

fn failed_last_write(call: &Call, setup: &CallSetup) -> Option<String> {
    if setup.silenced.unhandled_failure || call.diagnostics.has_reported_failure {
        return None;
    }
    // The SDKs of the interpreters report a status that the handler hasn't read.
    let check = if setup.is_interpreter { StatusCheck::Transient } else { StatusCheck::Any };
    let failure = call.egress.last_write_failure(check)?;
    Some(format!(
        "the handler returned after {failure}: retry, or cancel to give up; if that write is optional, set warnings.unhandled_failure = false in the manifest"
    ))
}
