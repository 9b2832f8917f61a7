//! Decides when a key is paused: for its rate limit, because the plugin or the target asks for it,
//! or because its circuit breaker opens.
//!
//! Some names, such as [`Target::AsksForRest`], call a pause a "rest".

use std::time::Duration;

use crate::{Attempt, Backoff, Jitter, Order, Outcome, RetryPolicy};

/// A key's circuit breaker opens after this many consecutive target failures.
pub const KEY_FAILURES_MAX: u32 = 5;

/// The longest pause that the circuit breaker imposes before it sends a probe.
const BREAKER_PAUSE_MAX: Duration = Duration::from_secs(300);

/// How the target behaved during a call, as observed by the host and regardless of the plugin's
/// outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Target {
    /// No request was sent.
    #[default]
    Unseen,
    /// The target responded, so it is healthy even if it rejected the request.
    Answered,
    /// The connection or TLS handshake failed, the request timed out, or the target returned 5xx.
    Failed,
    /// The target throttled the request, and asked for this delay.
    AsksForRest(Duration),
}

/// The pause and the failure count that a call applies to its key. The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyPause {
    /// The length of the pause, from when it is written. No message of the key is claimed until it
    /// ends, including this one.
    pub time: Duration,
    /// Why the key is paused, if it is.
    pub cause: Option<KeyPauseCause>,
    /// The key's consecutive target failures including this call, or `None` to leave the count
    /// unchanged.
    pub failures: Option<u32>,
}

/// Why a key is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyPauseCause {
    /// The plugin asked for it.
    Plugin,
    /// The target asked for it with `Retry-After`.
    RetryAfter,
    /// The circuit breaker is open.
    Failures,
    /// The per-key rate limit.
    Rate,
}

impl KeyPauseCause {
    /// Returns the name that is used in the table, in metrics and in output.
    pub fn as_str(self) -> &'static str {
        match self {
            KeyPauseCause::Plugin => "plugin",
            KeyPauseCause::RetryAfter => "retry-after",
            KeyPauseCause::Failures => "failures",
            KeyPauseCause::Rate => "rate",
        }
    }
}

/// The facts about a call that decide whether its key is paused.
#[derive(Clone, Copy, Debug)]
pub struct Called<'a> {
    pub outcome: &'a Outcome,
    pub target: Target,
    /// The pause that the plugin asked for.
    pub asked: Option<Duration>,
    /// The key's consecutive target failures when this message was claimed.
    pub failures: u32,
    /// The duration of the call.
    pub took: Duration,
}

impl Called<'_> {
    /// Returns the pause that the plugin asked for. Zero counts as none.
    fn plugin_pause(&self) -> Option<Duration> {
        self.asked.filter(|asked| !asked.is_zero())
    }
}

/// Decides whether and how long a key is paused after a call. This is the only place that decides
/// it.
///
/// A pause that the plugin or the target asks for is capped at the maximum backoff delay. The
/// circuit breaker's pause starts at [`KEY_FAILURES_MAX`] failures and doubles with each further
/// one, with 50% jitter. `spacing` is the minimum interval between the starts of a key's calls, or
/// zero for no rate limit. Keys are only paused in topics that are ordered or limited by key.
pub fn decide_key_pause(
    order: Order,
    called: &Called,
    policy: &RetryPolicy,
    spacing: Duration,
    jitter: Jitter,
) -> KeyPause {
    if order == Order::None {
        return KeyPause::default();
    }
    let target_pause = match called.target {
        Target::AsksForRest(time) => Some(time.min(policy.backoff.max)),
        _ => None,
    };
    let plugin_pause = called.plugin_pause().map(|asked| asked.min(policy.backoff.max));
    let failures = new_failure_count(called);
    // If the target or the plugin asks for a specific pause, it replaces the circuit breaker's.
    let has_explicit_delay = target_pause.is_some() || plugin_pause.is_some();
    let breaker_pause = match failures {
        Some(failures) if failures >= KEY_FAILURES_MAX && !has_explicit_delay => {
            // It backs off like a retry, with the failure that opened the breaker as attempt 1.
            let backoff = Backoff {
                jitter: 0.5,
                max: policy.backoff.max.min(BREAKER_PAUSE_MAX),
                ..policy.backoff
            };
            backoff.delay(Attempt(failures - KEY_FAILURES_MAX + 1), jitter)
        }
        _ => Duration::ZERO,
    };
    let rate_pause = spacing.saturating_sub(called.took);
    // The longest pause wins. Of two equally long ones, the later in this list does, since it is
    // more informative.
    let candidates = [
        (rate_pause, KeyPauseCause::Rate),
        (breaker_pause, KeyPauseCause::Failures),
        (plugin_pause.unwrap_or_default(), KeyPauseCause::Plugin),
        (target_pause.unwrap_or_default(), KeyPauseCause::RetryAfter),
    ];
    match candidates.into_iter().max_by_key(|(time, _)| *time) {
        Some((time, cause)) if !time.is_zero() => {
            KeyPause { time: ceil_to_milliseconds(time), cause: Some(cause), failures }
        }
        _ => KeyPause { time: Duration::ZERO, cause: None, failures },
    }
}

/// Rounds up, because the table stores milliseconds and would otherwise shorten the pause.
fn ceil_to_milliseconds(time: Duration) -> Duration {
    Duration::from_millis(u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX))
}

/// Returns the key's new failure count. A requested pause opens the circuit breaker, so that a
/// single probe follows it.
fn new_failure_count(called: &Called) -> Option<u32> {
    let one_more = called.failures.saturating_add(1);
    match (called.outcome, called.target) {
        // No call completed, so nothing is known about the target.
        (Outcome::Refused { .. } | Outcome::Fault { blame: crate::Blame::Host, .. }, _) => None,
        (Outcome::Success, _) => Some(0),
        (_, Target::AsksForRest(_)) => Some(one_more.max(KEY_FAILURES_MAX)),
        (_, _) if called.plugin_pause().is_some() => Some(one_more.max(KEY_FAILURES_MAX)),
        (_, Target::Failed) => Some(one_more),
        (_, Target::Answered) => Some(0),
        (_, Target::Unseen) => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Blame, OnDead, Reason};

    const ORDERED: Order = Order::ByKey { on_dead: OnDead::Block };
    const LIMITED: Order = Order::Limited { per_key: 2 };
    const SECOND: Duration = Duration::from_secs(1);

    fn retry() -> Outcome {
        Outcome::Retry { error: "later".into(), after: None }
    }

    fn called(outcome: &Outcome, target: Target, failures: u32) -> Called<'_> {
        Called { outcome, target, asked: None, failures, took: Duration::ZERO }
    }

    fn pause_after(order: Order, called: &Called) -> KeyPause {
        decide_key_pause(order, called, &RetryPolicy::default(), Duration::ZERO, Jitter::new(1.0))
    }

    #[test]
    fn a_pause_is_as_long_as_the_plugin_asks_and_the_policy_allows() {
        let max = RetryPolicy::default().backoff.max;
        let asks = |order, asked| {
            let outcome = Outcome::Success;
            pause_after(order, &Called { asked, ..called(&outcome, Target::Answered, 0) }).time
        };

        assert_eq!(asks(ORDERED, Some(30 * SECOND)), 30 * SECOND);
        assert_eq!(asks(LIMITED, Some(Duration::MAX)), max);
        assert_eq!(asks(LIMITED, None), Duration::ZERO);
        assert_eq!(asks(Order::None, Some(Duration::MAX)), Duration::ZERO);
    }

    #[test]
    fn retry_after_pauses_the_key_and_opens_its_circuit_breaker() {
        let outcome = retry();

        let pause = pause_after(LIMITED, &called(&outcome, Target::AsksForRest(7 * SECOND), 0));

        let cause = Some(KeyPauseCause::RetryAfter);
        let failures = Some(KEY_FAILURES_MAX);
        assert_eq!(pause, KeyPause { time: 7 * SECOND, cause, failures });
    }

    #[test]
    fn a_requested_pause_replaces_the_circuit_breakers() {
        let backoff = Backoff { base: 60 * SECOND, ..Backoff::default() };
        let policy = RetryPolicy { backoff, ..RetryPolicy::default() };
        let outcome = retry();
        let after = |called: Called| {
            let pause =
                decide_key_pause(LIMITED, &called, &policy, Duration::ZERO, Jitter::new(1.0));
            (pause.time, pause.cause)
        };

        for failures in [0, 9] {
            let target_asks = called(&outcome, Target::AsksForRest(SECOND), failures);
            assert_eq!(
                after(target_asks),
                (SECOND, Some(KeyPauseCause::RetryAfter)),
                "{failures} failures before"
            );
            let plugin_asks =
                Called { asked: Some(SECOND / 10), ..called(&outcome, Target::Failed, failures) };
            assert_eq!(
                after(plugin_asks),
                (SECOND / 10, Some(KeyPauseCause::Plugin)),
                "{failures} failures before"
            );
        }
    }

    #[test]
    fn a_requested_pause_of_zero_is_ignored() {
        let outcome = retry();
        let asks_for_none =
            Called { asked: Some(Duration::ZERO), ..called(&outcome, Target::Failed, 0) };

        assert_eq!(
            pause_after(LIMITED, &asks_for_none),
            KeyPause { failures: Some(1), ..KeyPause::default() }
        );
    }

    #[test]
    fn retry_after_is_capped_at_the_longest_backoff_delay() {
        let outcome = retry();

        let pause = pause_after(LIMITED, &called(&outcome, Target::AsksForRest(Duration::MAX), 0));

        assert_eq!(pause.time, RetryPolicy::default().backoff.max);
    }

    #[test]
    fn the_fifth_failure_in_a_row_pauses_the_key_and_each_further_one_doubles_the_pause() {
        let outcome = retry();
        let after = |failures| pause_after(LIMITED, &called(&outcome, Target::Failed, failures));

        assert_eq!(after(3), KeyPause { failures: Some(4), ..KeyPause::default() });
        assert_eq!(
            [4, 5, 6].map(|failures| after(failures).time),
            [SECOND, 2 * SECOND, 4 * SECOND]
        );
        assert_eq!(after(u32::MAX - 1).time, BREAKER_PAUSE_MAX);
        assert_eq!(after(4).cause, Some(KeyPauseCause::Failures));
    }

    #[test]
    fn half_of_the_circuit_breakers_pause_is_jitter() {
        let outcome = retry();
        let called = called(&outcome, Target::Failed, 5);
        let with_jitter = |share| {
            decide_key_pause(
                LIMITED,
                &called,
                &RetryPolicy::default(),
                Duration::ZERO,
                Jitter::new(share),
            )
            .time
        };

        assert_eq!([0.0, 0.5, 1.0].map(with_jitter), [SECOND, SECOND * 3 / 2, 2 * SECOND]);
    }

    #[test]
    fn a_success_or_a_response_resets_the_failures_and_calls_without_a_request_do_not_count() {
        let success = Outcome::Success;
        let retry = retry();
        let stopped = Outcome::Fault {
            reason: Reason::Interrupted,
            error: "stop".into(),
            blame: Blame::Host,
        };

        assert_eq!(pause_after(LIMITED, &called(&success, Target::Unseen, 4)).failures, Some(0));
        assert_eq!(pause_after(LIMITED, &called(&retry, Target::Answered, 4)).failures, Some(0));
        assert_eq!(pause_after(LIMITED, &called(&retry, Target::Unseen, 4)).failures, None);
        assert_eq!(pause_after(LIMITED, &called(&stopped, Target::Failed, 4)), KeyPause::default());
    }

    #[test]
    fn the_rate_limit_pauses_a_key_for_the_remainder_of_its_interval() {
        let outcome = Outcome::Success;
        let after = |took| {
            let called = Called { took, ..called(&outcome, Target::Answered, 0) };
            decide_key_pause(LIMITED, &called, &RetryPolicy::default(), SECOND, Jitter::new(0.0))
        };

        assert_eq!(
            (after(SECOND / 4).time, after(SECOND / 4).cause),
            (SECOND * 3 / 4, Some(KeyPauseCause::Rate))
        );
        assert_eq!((after(3 * SECOND).time, after(3 * SECOND).cause), (Duration::ZERO, None));
    }

    fn any_target() -> impl Strategy<Value = Target> {
        prop_oneof![
            Just(Target::Unseen),
            Just(Target::Answered),
            Just(Target::Failed),
            any::<u64>().prop_map(|ms| Target::AsksForRest(Duration::from_millis(ms))),
        ]
    }

    proptest! {
        #[test]
        fn no_pause_exceeds_the_longest_backoff_delay(
            target in any_target(), failures: u32, asked: Option<u64>, random in 0.0..=1.0f64, max_ms in 1000u64..1 << 40,
        ) {
            let backoff = Backoff { max: Duration::from_millis(max_ms), ..Backoff::default() };
            let policy = RetryPolicy { backoff, ..RetryPolicy::default() };
            let outcome = retry();
            let called = Called { asked: asked.map(Duration::from_millis), ..called(&outcome, target, failures) };

            let pause = decide_key_pause(LIMITED, &called, &policy, Duration::ZERO, Jitter::new(random));

            prop_assert!(pause.time <= backoff.max && pause.time.subsec_nanos().is_multiple_of(1_000_000));
            prop_assert_eq!(pause.cause.is_some(), !pause.time.is_zero());
        }
    }
}
