//! How the end of a call becomes an outcome, and then the message's next state.

use std::time::Duration;

use arbitrary::Unstructured;
use outboxd_core::{
    Attempt, Backoff, Blame, ERROR_BYTES_MAX, Jitter, Outcome, Reason, RetryPolicy, Transition,
    decide,
};
use outboxd_plugin::fuzzing::{GuestEnding, outcome_of};

/// The bytes choose how a call ended, what the host observed, and a retry policy.
pub fn try_one(bytes: &[u8]) {
    // Missing bytes at the end count as zeros, so every input is a case.
    let _ = judge_and_decide(&mut Unstructured::new(bytes));
}

fn judge_and_decide(bytes: &mut Unstructured<'_>) -> arbitrary::Result<()> {
    let answer = match bytes.int_in_range(0..=3)? {
        0 => GuestEnding::Success,
        1 => GuestEnding::Cancel(bytes.arbitrary()?),
        2 => GuestEnding::Retry(bytes.arbitrary()?, bytes.arbitrary()?),
        _ => GuestEnding::Trap(bytes.arbitrary()?),
    };
    let is_success = matches!(answer, GuestEnding::Success);
    let outcome = outcome_of(answer, bytes.arbitrary()?, bytes.arbitrary()?, bytes.arbitrary()?);
    match &outcome {
        Outcome::Success => assert!(is_success, "only a success is one"),
        Outcome::Retry { error, .. } | Outcome::Cancel { error } | Outcome::Fault { error, .. } => {
            assert_storable(error)
        }
        Outcome::Refused { .. } => panic!("a plugin ran: {outcome:?}"),
    }

    let backoff = Backoff {
        base: Duration::from_millis(bytes.arbitrary()?),
        max: Duration::from_millis(bytes.arbitrary()?),
        jitter: f64::from(bytes.arbitrary::<u8>()?) / 255.0,
    };
    let policy =
        RetryPolicy { max_attempts: bytes.arbitrary()?, backoff, ..RetryPolicy::default() };
    let attempt: u32 = bytes.arbitrary()?;
    let may_repeat = attempt < policy.max_attempts;
    let retry_after = bytes.arbitrary::<Option<u64>>()?.map(Duration::from_millis);
    let transition = decide(
        outcome.clone(),
        retry_after,
        Attempt(attempt),
        &policy,
        Jitter::new(bytes.arbitrary()?),
    );
    match (transition, outcome) {
        (Transition::Delivered, Outcome::Success) => {}
        (Transition::Dead { reason: Reason::Cancelled, .. }, Outcome::Cancel { .. }) => {}
        (
            Transition::Released { .. },
            Outcome::Fault { blame: Blame::Host | Blame::Plugin, .. },
        ) => {}
        (
            Transition::Dead { .. },
            Outcome::Retry { .. } | Outcome::Fault { blame: Blame::Message, .. },
        ) => {
            assert!(!may_repeat)
        }
        (
            Transition::Pending { after, .. },
            Outcome::Retry { .. } | Outcome::Fault { blame: Blame::Message, .. },
        ) => {
            assert!(may_repeat && after <= backoff.max, "{after:?} of at most {:?}", backoff.max)
        }
        (transition, outcome) => panic!("{transition:?} does not follow from {outcome:?}"),
    }
    Ok(())
}

/// Checks that no error text can make a settle fail or drive a terminal.
fn assert_storable(error: &str) {
    assert!(error.len() <= ERROR_BYTES_MAX, "{} bytes", error.len());
    assert!(
        !error.chars().any(|char| char.is_control() && char != '\n' && char != '\t'),
        "{error:?}"
    );
}
