//! Decides whether a claimed message may be attempted, and its next state after the attempt.

use std::time::Duration;

use crate::{
    Attempt, Blame, Claim, HEADERS_BYTES_MAX, Jitter, Outcome, Payload, Reason, RetryPolicy,
    Transition,
};

/// Checks whether a claimed message may be passed to a plugin. A refused message is dead-lettered
/// without a call. After `max_lapses` lease expiries, a message is refused as `crashed`.
pub fn admit(claim: &Claim, policy: &RetryPolicy, max_lapses: u32) -> Result<(), Outcome> {
    let refused = |reason, error| Err(Outcome::Refused { reason, error });
    if claim.lapses >= max_lapses {
        let error = format!(
            "{} leases were lost without a result; the message may be killing its relay",
            claim.lapses
        );
        return refused(Reason::Crashed, error);
    }
    if claim.expired {
        return refused(Reason::Expired, "expired before it could be delivered".into());
    }
    // `Payload::HEADERS_TOO_LARGE` is `TooLarge` with a size of zero, so the pattern excludes zero.
    if let Payload::TooLarge { bytes: bytes @ 1.. } = claim.message.payload {
        return refused(
            Reason::TooLarge,
            format!("the payload has {bytes} bytes, more than payload_max"),
        );
    }
    if claim.message.payload == Payload::HEADERS_TOO_LARGE {
        let mib = HEADERS_BYTES_MAX >> 20;
        return refused(
            Reason::TooLarge,
            format!("the headers have more than {mib} MiB, and more than payload_max"),
        );
    }
    if claim.attempt.0 > policy.max_attempts {
        return refused(
            Reason::Exhausted,
            format!("all {} attempts have been used", policy.max_attempts),
        );
    }
    Ok(())
}

/// Decides a message's next state after an attempt. This is the only place that decides it.
///
/// `retry_after` is the longest delay that a target asked for during the call. It can only lengthen
/// the backoff. Otherwise a target that keeps asking for one second would use up all attempts while
/// it restarts.
///
/// A message that fails its last attempt keeps that attempt's reason, such as `trap`. `exhausted`
/// is only for a message that had no attempts left when it was claimed.
pub fn decide(
    outcome: Outcome,
    retry_after: Option<Duration>,
    attempt: Attempt,
    policy: &RetryPolicy,
    jitter: Jitter,
) -> Transition {
    let (reason, error, plugin_delay) = match outcome {
        Outcome::Success => return Transition::Delivered,
        Outcome::Cancel { error } => return Transition::Dead { reason: Reason::Cancelled, error },
        Outcome::Refused { reason, error } => return Transition::Dead { reason, error },
        // At shutdown the message is due immediately, so that another relay can take it.
        Outcome::Fault { reason: Reason::Interrupted, error, blame: Blame::Host } => {
            return Transition::Released {
                after: Duration::ZERO,
                reason: Reason::Interrupted,
                error,
            };
        }
        // The message is not to blame, so it keeps its attempt.
        Outcome::Fault { reason, error, blame: Blame::Plugin | Blame::Host } => {
            return Transition::Released { after: policy.pause, reason, error };
        }
        Outcome::Fault { reason, error, blame: Blame::Message } => (reason, error, None),
        Outcome::Retry { error, after } => (Reason::Retry, error, after),
    };
    if attempt.0 >= policy.max_attempts {
        return Transition::Dead { reason, error };
    }
    let backoff = policy.backoff.delay(attempt, jitter);
    // Ignore a requested delay of zero, which would use up all attempts within a second.
    let plugin_delay = plugin_delay.filter(|plugin_delay| !plugin_delay.is_zero());
    // The plugin's delay replaces the backoff, and may be shorter. But if the target has asked for
    // a delay too, the longest of the three applies.
    let after = match retry_after {
        Some(target_delay) => backoff.max(target_delay).max(plugin_delay.unwrap_or_default()),
        None => plugin_delay.unwrap_or(backoff),
    };
    let after = after.min(policy.backoff.max);
    Transition::Pending { after, reason, error }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;
    use crate::{LeaseId, Message, MessageId};

    fn claim(attempt: u32, lapses: u32) -> Claim {
        let message = Message {
            id: MessageId(Uuid::nil()),
            topic: "orders".into(),
            key: None,
            payload: Payload::Bytes(b"{}".to_vec()),
            headers: vec![],
            created_at_ms: 0,
        };
        Claim {
            message,
            lease_id: LeaseId(Uuid::nil()),
            attempt: Attempt(attempt),
            lapses,
            lapsed: false,
            expired: false,
            order: crate::Order::None,
            key_failures: 0,
            replay: None,
        }
    }

    fn refusal(claim: &Claim) -> Option<Reason> {
        match admit(claim, &RetryPolicy::default(), 3) {
            Err(Outcome::Refused { reason, .. }) => Some(reason),
            Err(other) => panic!("admit may only refuse, not {other:?}"),
            Ok(()) => None,
        }
    }

    #[test]
    fn the_last_attempt_is_admitted_and_the_one_after_is_exhausted() {
        assert_eq!(refusal(&claim(25, 0)), None);
        assert_eq!(refusal(&claim(26, 0)), Some(Reason::Exhausted));
    }

    #[test]
    fn a_message_that_lost_three_leases_is_crashed() {
        assert_eq!(refusal(&claim(3, 2)), None);
        assert_eq!(refusal(&claim(4, 3)), Some(Reason::Crashed));
    }

    #[test]
    fn an_expired_message_and_an_oversize_payload_never_reach_a_plugin() {
        let expired = Claim { expired: true, ..claim(1, 0) };
        let mut large = claim(1, 0);
        large.message.payload = Payload::TooLarge { bytes: 2 << 20 };

        assert_eq!(refusal(&expired), Some(Reason::Expired));
        assert_eq!(refusal(&large), Some(Reason::TooLarge));
    }

    #[test]
    fn a_fault_of_the_plugin_or_the_host_releases_the_message_even_in_its_last_attempt() {
        for blame in [Blame::Plugin, Blame::Host] {
            let outcome = Outcome::Fault { reason: Reason::Trap, error: "boom".into(), blame };

            let transition =
                decide(outcome, None, Attempt(25), &RetryPolicy::default(), Jitter::new(0.5));

            assert!(
                matches!(transition, Transition::Released { reason: Reason::Trap, .. }),
                "{transition:?}"
            );
        }
    }

    #[test]
    fn an_interrupted_call_is_due_again_at_once() {
        let outcome = Outcome::Fault {
            reason: Reason::Interrupted,
            error: "stop".into(),
            blame: Blame::Host,
        };

        let transition =
            decide(outcome, None, Attempt(1), &RetryPolicy::default(), Jitter::new(0.5));

        assert!(matches!(transition, Transition::Released { after: Duration::ZERO, .. }));
    }

    #[test]
    fn a_plugins_own_delay_is_clamped_to_the_policy() {
        let outcome = Outcome::Retry { error: "busy".into(), after: Some(Duration::MAX) };

        let transition =
            decide(outcome, None, Attempt(1), &RetryPolicy::default(), Jitter::new(0.5));

        assert!(
            matches!(transition, Transition::Pending { after, .. } if after == Duration::from_secs(3600))
        );
    }

    /// Returns the delay of a retry, given the seconds that the plugin and the target asked for.
    /// The backoff delay of this attempt is 64 s.
    fn delay_seconds(plugin_delay: Option<u64>, retry_after: Option<u64>) -> u64 {
        let outcome =
            Outcome::Retry { error: "busy".into(), after: plugin_delay.map(Duration::from_secs) };
        let retry_after = retry_after.map(Duration::from_secs);
        match decide(outcome, retry_after, Attempt(7), &RetryPolicy::default(), Jitter::new(1.0)) {
            Transition::Pending { after, .. } => after.as_secs(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn retry_after_can_only_lengthen_the_backoff() {
        assert_eq!(delay_seconds(Some(1), Some(1)), 64);
        assert_eq!(delay_seconds(None, Some(1)), 64);
        assert_eq!(delay_seconds(None, Some(300)), 300);
        assert_eq!(delay_seconds(Some(600), Some(300)), 600);
        assert_eq!(delay_seconds(None, Some(u64::MAX)), 3600);
    }

    #[test]
    fn the_plugins_delay_replaces_the_backoff_unless_it_is_zero() {
        assert_eq!(delay_seconds(Some(1), None), 1);
        assert_eq!(delay_seconds(Some(0), None), 64);
        assert_eq!(delay_seconds(None, None), 64);
    }

    fn any_failure() -> impl Strategy<Value = Outcome> {
        prop_oneof![
            any::<Option<u64>>().prop_map(|after| Outcome::Retry {
                error: "e".into(),
                after: after.map(Duration::from_millis)
            }),
            Just(Outcome::Fault { reason: Reason::Trap, error: "e".into(), blame: Blame::Message }),
            Just(Outcome::Fault {
                reason: Reason::Deadline,
                error: "e".into(),
                blame: Blame::Message
            }),
        ]
    }

    proptest! {
        #[test]
        fn the_last_attempt_is_final_and_no_earlier_one_is(
            outcome in any_failure(), retry_after: Option<u64>, attempt: u32, max_attempts: u32, random in 0.0..=1.0f64
        ) {
            let policy = RetryPolicy { max_attempts, ..RetryPolicy::default() };

            let retry_after = retry_after.map(Duration::from_millis);
            let transition = decide(outcome, retry_after, Attempt(attempt), &policy, Jitter::new(random));

            match transition {
                Transition::Dead { .. } => prop_assert!(attempt >= max_attempts),
                Transition::Pending { after, .. } => {
                    prop_assert!(attempt < max_attempts);
                    prop_assert!(after <= policy.backoff.max);
                }
                other => prop_assert!(false, "a failure became {:?}", other),
            }
        }

        #[test]
        fn cancel_never_retries_and_success_never_fails(attempt: u32, random in 0.0..=1.0f64) {
            let policy = RetryPolicy::default();

            let cancelled = decide(Outcome::Cancel { error: "no".into() }, None, Attempt(attempt), &policy, Jitter::new(random));
            let delivered = decide(Outcome::Success, None, Attempt(attempt), &policy, Jitter::new(random));

            prop_assert_eq!(cancelled, Transition::Dead { reason: Reason::Cancelled, error: "no".into() });
            prop_assert_eq!(delivered, Transition::Delivered);
        }
    }
}
