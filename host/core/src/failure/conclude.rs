//! Decides everything that follows from one attempt: the message's next state, its delay, and the
//! pause of its key.
//!
//! [`decide()`] returns the next state with an ordinary backoff delay. This module adjusts that
//! delay in two ways:
//!
//! - If the cause of the failure has an outage, the delay gets longer. The message is *woken* (made
//!   due early) when the cause recovers.
//! - Waking puts a message ahead of its *plain schedule*, the times at which backoff alone would
//!   have run its attempts. The message makes up for that before its final attempt, so it is never
//!   dead-lettered sooner than its retry policy implies.
//!
//! For example, a message with a backoff delay of 60 s that is woken after 10 s is 50 s *ahead*. If
//! it fails again with only its final attempt left, that attempt waits 50 s longer than usual.

use std::time::Duration;

use super::{Dependency, Previous, Wait};
use crate::{
    Attempt, Backoff, Blame, Called, Claim, Jitter, KEY_FAILURES_MAX, KeyPause, KeyPauseCause,
    Order, Outcome, Reason, RetryPolicy, Target, Transition, decide, decide_key_pause,
};

/// If a message expires before its retry, it becomes due this long after the expiry. The margin
/// keeps rounding from giving it another attempt.
const EXPIRY_MARGIN: Duration = Duration::from_millis(10);

/// A retry in an outage waits for up to this multiple of the outage so far.
const OUTAGE_DELAY_FACTOR: u32 = 10;

/// The longest delay of a message that the relay keeps releasing for its own reasons, such as
/// overload. It is short because no recovery would wake the message.
const OVERLOAD_DELAY_MAX: Duration = Duration::from_secs(30);

/// An error response only counts for a key's circuit breaker if it takes this long. A fast one
/// doesn't tie up slots that other keys need.
const SLOW_RESPONSE: Duration = Duration::from_secs(2);

/// A circuit breaker's pause is capped at this, unless the target doesn't respond at all.
const BREAKER_PAUSE_CAP_MIN: Duration = Duration::from_secs(3);
/// After a call that got no response, the cap is at least this multiple of the call's duration.
const BREAKER_PAUSE_FACTOR: u32 = 10;

/// The facts about an attempt that has ended.
#[derive(Clone, Copy, Debug)]
pub struct EndedAttempt<'a> {
    pub claim: &'a Claim,
    /// What is known from the message's earlier attempts, and when it expires.
    pub past: &'a Previous,
    /// The attempt's number, which a new lease may have raised since the claim.
    pub attempt: Attempt,
    pub policy: &'a RetryPolicy,
    /// The key's rate limit, as the minimum interval between the starts of its calls.
    pub spacing: Duration,
    pub outcome: &'a Outcome,
    /// The dependency that a failure is attributed to.
    pub cause: Dependency,
    pub target: Target,
    /// Whether the last request got a 5xx, as opposed to no response or half of one.
    pub has_error_response: bool,
    /// The longest delay that a target asked for.
    pub retry_after: Option<Duration>,
    /// The pause of the key that the plugin asked for.
    pub pause_key: Option<Duration>,
    pub took: Duration,
}

/// What follows from an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conclusion {
    pub transition: Transition,
    /// The pause of the message's key.
    pub rest: KeyPause,
    /// Set if the message will be tried again.
    pub wait: Option<Wait>,
}

impl EndedAttempt<'_> {
    /// Returns whether the attempt suggests that its cause is down.
    pub fn is_failure(&self) -> bool {
        match self.outcome {
            Outcome::Retry { .. } => !self.is_scheduled_by_plugin(),
            // Of the host's own faults, only a denial points to a dependency: the relay lacked a
            // token, or its proxy failed.
            Outcome::Fault { blame: Blame::Host, reason, .. } => *reason == Reason::Denied,
            Outcome::Fault { .. } => true,
            Outcome::Success | Outcome::Cancel { .. } | Outcome::Refused { .. } => false,
        }
    }

    /// Decides what follows from the attempt. If its cause has an outage, `outage` is how long the
    /// cause has been failing for all messages.
    pub fn conclude(
        &self,
        outage: Option<Duration>,
        mut draw_jitter: impl FnMut() -> Jitter,
    ) -> Conclusion {
        // Decide the key's pause, and the next state with its ordinary delay.
        let pause = if self.claim.message.key.is_some() {
            self.key_pause(draw_jitter())
        } else {
            KeyPause::default()
        };
        // If `Retry-After` paused the key, the message needs no delay of its own. An operator can
        // then end the wait early by resuming the key.
        let is_paused_by_target = pause.cause == Some(KeyPauseCause::RetryAfter);
        let retry_after =
            self.retry_after.map(|time| if is_paused_by_target { Duration::ZERO } else { time });
        let jitter = draw_jitter();
        let transition =
            decide(self.outcome.clone(), retry_after, self.attempt, self.policy, jitter);
        // A message that keeps its key's slot also waits until the key's pause has ended.
        let mut transition = self.claim.order.after_rest(transition, pause.time);

        // Work out when the message would be due on its plain schedule, and how early it may be
        // woken. `delay` points into the transition.
        let ahead = self.ahead_of_schedule();
        let required = self.required_delay(&pause);
        let plain_delay;
        let earliest_wake;
        let mut releases_in_a_row = 0;
        let delay = match &mut transition {
            Transition::Delivered | Transition::Dead { .. } => {
                return Conclusion { transition, rest: pause, wait: None };
            }
            // A final attempt is never woken early. It also waits for as long as the earlier
            // attempts were ahead of the plain schedule.
            Transition::Pending { after, .. } if self.is_next_attempt_final() => {
                *after += ahead;
                plain_delay = *after;
                earliest_wake = *after;
                after
            }
            // An ordinary retry may be woken once the current attempt would have been due on the
            // plain schedule. So it is at most one attempt ahead.
            Transition::Pending { after, .. } => {
                plain_delay = ahead + *after;
                earliest_wake = required.max(ahead);
                after
            }
            // The relay is shutting down, which is no reason to back off.
            Transition::Released { after, reason: Reason::Interrupted, .. } => {
                plain_delay = ahead;
                earliest_wake = *after;
                releases_in_a_row = self.past.releases();
                after
            }
            Transition::Released { after, .. } => {
                *after = self.release_delay(jitter).max(*after);
                // A release uses no attempt, so it normally doesn't move the plain schedule. But
                // once a message is due on that schedule, it may be woken to test whether its cause
                // has recovered. If the plugin is to blame (its version is parked), the message
                // must back off like any retry, so its schedule does move.
                plain_delay = if self.is_plugins_fault() { ahead.max(*after) } else { ahead };
                earliest_wake = if self.is_failure() { required } else { *after };
                releases_in_a_row = self.past.releases().saturating_add(1);
                after
            }
        };

        // Lengthen the delay during an outage.
        let outage_delay = match outage {
            Some(outage) if self.is_failure() => self.outage_delay(outage, jitter),
            _ => Duration::ZERO,
        };
        let is_slowed = outage_delay > *delay;
        if is_slowed {
            *delay = outage_delay;
        }
        // End the delay when the message expires. It can only be dead-lettered then, so a longer
        // delay would block an ordered key for nothing.
        if let Some(expires_in) = self.past.expires_in {
            let until_expired = expires_in.saturating_sub(self.took) + EXPIRY_MARGIN;
            *delay = until_expired.min(*delay);
        }

        let wait = Wait {
            cause: self.cause,
            delay_ms: milliseconds(*delay),
            earliest_ms: milliseconds(earliest_wake.min(*delay)),
            plain_ms: milliseconds(plain_delay),
            failing_ms: milliseconds(self.past.failing_for()),
            releases: releases_in_a_row,
            is_slowed,
        };
        Conclusion { transition, rest: pause, wait: Some(wait) }
    }

    /// Returns the pause of the message's key. An open circuit breaker also delays first attempts,
    /// so only failures that would otherwise tie up slots count for it.
    fn key_pause(&self, jitter: Jitter) -> KeyPause {
        let is_fast_error =
            self.target == Target::Failed && self.has_error_response && self.took < SLOW_RESPONSE;
        // A slow retry doesn't help to open a limited key's circuit breaker, because retries can
        // only tie up their own share of the key's slots. Slow means more than 300 ms here, which
        // is where a call's duration starts to raise `breaker_pause_cap`.
        let is_slow_retry =
            self.past.is_retry && self.took > BREAKER_PAUSE_CAP_MIN / BREAKER_PAUSE_FACTOR;
        let is_limited = matches!(self.claim.order, Order::Limited { .. });
        let is_breaker_closed = self.claim.key_failures < KEY_FAILURES_MAX;
        let mut earlier_failures = self.claim.key_failures;
        if is_slow_retry && is_limited && is_breaker_closed {
            // Cancel out the failure that `decide_key_pause` adds.
            earlier_failures = earlier_failures.saturating_sub(1);
        }
        let called = Called {
            outcome: self.outcome,
            target: if is_fast_error { Target::Answered } else { self.target },
            asked: self.pause_key,
            failures: earlier_failures,
            took: self.took,
        };
        let mut pause =
            decide_key_pause(self.claim.order, &called, self.policy, self.spacing, jitter);
        if pause.cause == Some(KeyPauseCause::Failures) {
            pause.time = pause.time.min(self.breaker_pause_cap());
        }
        pause
    }

    /// Returns the longest pause that the key's circuit breaker may impose. It is never shorter
    /// than the key's rate limit requires.
    fn breaker_pause_cap(&self) -> Duration {
        let cap = BREAKER_PAUSE_CAP_MIN.max(self.spacing);
        if self.has_error_response {
            return cap;
        }
        cap.max(self.took.saturating_mul(BREAKER_PAUSE_FACTOR)).max(self.policy.backoff.base)
    }

    pub(super) fn is_next_attempt_final(&self) -> bool {
        self.policy.is_final(Attempt(self.attempt.0.saturating_add(1)))
    }

    /// Returns how far the message is ahead of its plain schedule. The stored value is capped at
    /// what the current policy could have caused: one backoff delay, or one for each attempt in an
    /// ordered topic, whose messages also spend attempts on probes.
    pub(super) fn ahead_of_schedule(&self) -> Duration {
        let attempts = if matches!(self.claim.order, Order::ByKey { .. }) {
            self.policy.max_attempts
        } else {
            1
        };
        self.past.ahead_of_schedule().min(self.policy.backoff.max.saturating_mul(attempts))
    }

    fn is_plugins_fault(&self) -> bool {
        matches!(self.outcome, Outcome::Fault { blame: Blame::Plugin, .. })
    }

    /// Returns whether the plugin chose the retry's delay without the target asking for one, as a
    /// plugin does that polls for a result.
    fn is_scheduled_by_plugin(&self) -> bool {
        self.plugin_delay().is_some() && self.retry_after.is_none()
    }

    /// Returns the retry delay that the plugin asked for. Zero counts as none.
    fn plugin_delay(&self) -> Option<Duration> {
        match self.outcome {
            Outcome::Retry { after, .. } => after.filter(|after| !after.is_zero()),
            _ => None,
        }
    }

    /// Returns the delay that the plugin, the target or a rate limit requires. The message is not
    /// woken before it has passed.
    pub(super) fn required_delay(&self, pause: &KeyPause) -> Duration {
        // The circuit breaker's pause is our own guess, so only the rate limit is required then.
        let required_pause =
            if pause.cause == Some(KeyPauseCause::Failures) { self.spacing } else { pause.time };
        let requested = self.plugin_delay().max(self.retry_after).unwrap_or_default();
        requested.min(self.policy.backoff.max).max(required_pause)
    }

    /// Returns the delay of a message that is released without using an attempt. It doubles with
    /// each release in a row.
    fn release_delay(&self, jitter: Jitter) -> Duration {
        // `policy.pause` is the delay after the first release. It is unrelated to a key's pause.
        let max = if self.is_failure() { self.policy.backoff.max } else { OVERLOAD_DELAY_MAX };
        let base = if self.is_plugins_fault() {
            self.policy.pause.max(self.policy.backoff.base)
        } else {
            self.policy.pause
        };
        let backoff = Backoff { base, max: max.min(self.policy.backoff.max), jitter: 0.5 };
        self.cap_before_expiry(
            backoff.delay(Attempt(self.past.releases().saturating_add(1)), jitter),
        )
    }

    /// Returns the delay of a retry during an outage. It grows with the outage, up to the longest
    /// backoff delay that the message's policy would reach. Jitter takes off up to half.
    fn outage_delay(&self, outage: Duration, jitter: Jitter) -> Duration {
        // This is the delay before the final attempt, with the largest possible jitter value.
        let longest = self
            .policy
            .backoff
            .delay(Attempt(self.policy.max_attempts.saturating_sub(1)), Jitter::new(1.0));
        let delay = outage.saturating_mul(OUTAGE_DELAY_FACTOR).min(longest);
        self.cap_before_expiry(delay.mul_f64(0.5 + jitter.share() / 2.0))
    }

    /// Caps a delay at half of the time until the message expires, so that it gets another attempt.
    pub(super) fn cap_before_expiry(&self, delay: Duration) -> Duration {
        self.past.expires_in.map_or(delay, |left| delay.min(left.saturating_sub(self.took) / 2))
    }
}

pub(super) fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use uuid::Uuid;

    use super::*;
    use crate::failure::{Carryover, LastAttempt};
    use crate::{LeaseId, Message, MessageId, Payload};

    const SECOND: Duration = Duration::from_secs(1);
    const MINUTE: Option<Duration> = Some(Duration::from_secs(60));

    fn retry(after: Option<Duration>) -> Outcome {
        Outcome::Retry { error: "503".into(), after }
    }

    fn fault(reason: Reason, blame: Blame) -> Outcome {
        Outcome::Fault { reason, error: "failed".into(), blame }
    }

    fn past_after(wait: Wait, age: Duration) -> Previous {
        let last = LastAttempt { age, wait: Some(wait), ..LastAttempt::default() };
        Previous { is_retry: true, last: Some(last.into()), ..Previous::default() }
    }

    /// The fourth attempt of a limited key that has failed ten times. Its backoff is 8 s.
    fn claim() -> Claim {
        let id = MessageId(Uuid::nil());
        let payload = Payload::Bytes(vec![]);
        Claim {
            message: Message {
                id,
                topic: "t".into(),
                key: Some("k".into()),
                payload,
                headers: vec![],
                created_at_ms: 0,
            },
            lease_id: LeaseId(Uuid::nil()),
            attempt: Attempt(4),
            lapses: 0,
            lapsed: false,
            expired: false,
            order: Order::Limited { per_key: 4 },
            key_failures: 10,
            replay: None,
        }
    }

    fn ended<'a>(claim: &'a Claim, past: &'a Previous, outcome: &'a Outcome) -> EndedAttempt<'a> {
        static POLICY: LazyLock<RetryPolicy> = LazyLock::new(RetryPolicy::default);
        EndedAttempt {
            claim,
            past,
            attempt: claim.attempt,
            policy: &POLICY,
            spacing: Duration::ZERO,
            outcome,
            cause: Dependency::PLUGIN,
            target: Target::Unseen,
            has_error_response: false,
            retry_after: None,
            pause_key: None,
            took: Duration::ZERO,
        }
    }

    fn conclude_with(
        outcome: &Outcome,
        past: &Previous,
        outage: Option<Duration>,
        change: fn(&mut EndedAttempt),
    ) -> Conclusion {
        let claim = claim();
        let mut ended = ended(&claim, past, outcome);
        change(&mut ended);
        ended.conclude(outage, || Jitter::new(1.0))
    }

    /// Returns the delay and the earliest time to wake the message, in seconds.
    fn delay_and_earliest(
        outcome: &Outcome,
        past: &Previous,
        outage: Option<Duration>,
        change: fn(&mut EndedAttempt),
    ) -> (u64, u64) {
        let wait = conclude_with(outcome, past, outage, change).wait.unwrap();
        (wait.delay_ms / 1000, wait.earliest_ms / 1000)
    }

    #[test]
    fn an_outage_lengthens_the_delay_up_to_the_policys_longest_and_half_the_time_to_expiry() {
        let new = Previous::default();
        let expiring = Previous { expires_in: Some(100 * SECOND), ..Previous::default() };

        assert_eq!(delay_and_earliest(&retry(None), &new, None, |_| {}), (8, 0));
        assert_eq!(delay_and_earliest(&retry(None), &new, MINUTE, |_| {}), (600, 0));
        assert_eq!(delay_and_earliest(&retry(None), &new, Some(Duration::MAX), |_| {}), (3600, 0));
        assert_eq!(delay_and_earliest(&retry(None), &expiring, MINUTE, |_| {}), (50, 0));
    }

    #[test]
    fn a_delay_that_the_plugin_chose_is_kept_and_retry_after_is_never_shortened() {
        let new = Previous::default();

        assert_eq!(delay_and_earliest(&retry(Some(2 * SECOND)), &new, MINUTE, |_| {}), (2, 2));
        assert_eq!(
            delay_and_earliest(&retry(None), &new, MINUTE, |ended| ended.retry_after =
                Some(30 * SECOND)),
            (600, 30)
        );
    }

    #[test]
    fn a_woken_message_stays_one_attempt_ahead_at_most_and_makes_up_for_it_before_its_final_one() {
        let woken = past_after(Wait { plain_ms: 4000, ..Wait::default() }, SECOND);

        assert_eq!(delay_and_earliest(&retry(None), &woken, None, |_| {}), (8, 3));
        assert_eq!(
            conclude_with(&retry(None), &woken, None, |_| {}).wait.unwrap().plain_ms,
            11_000
        );
        assert_eq!(
            delay_and_earliest(&retry(None), &woken, None, |ended| ended.attempt = Attempt(24)),
            (3603, 3603)
        );
    }

    #[test]
    fn a_recovery_can_wake_a_keys_head_even_if_its_probes_were_far_ahead_of_schedule() {
        let head = Claim { order: Order::ByKey { on_dead: crate::OnDead::Block }, ..claim() };
        let past = past_after(Wait { plain_ms: 1_800_000, ..Wait::default() }, SECOND);
        let outcome = retry(None);
        let ended = EndedAttempt { target: Target::Failed, ..ended(&head, &past, &outcome) };

        for had_effects in [false, true] {
            let wait = ended
                .probe_sooner(ended.conclude(MINUTE, || Jitter::new(1.0)), had_effects)
                .wait
                .unwrap();

            assert_eq!((wait.delay_ms, wait.earliest_ms), (600_000, 0));
        }
    }

    #[test]
    fn a_head_that_has_probed_waits_no_longer_than_it_has_been_failing_unless_its_next_attempt_is_the_last()
     {
        let head = Claim { order: Order::ByKey { on_dead: crate::OnDead::Block }, ..claim() };
        let outcome = retry(None);
        let delay = |claim: &Claim, plain_ms, attempt| {
            let past =
                past_after(Wait { plain_ms, failing_ms: 299_000, ..Wait::default() }, SECOND);
            let ended = EndedAttempt { attempt: Attempt(attempt), ..ended(claim, &past, &outcome) };
            ended
                .limit_backoff_after_probes(ended.conclude(None, || Jitter::new(1.0)))
                .wait
                .unwrap()
                .delay_ms
                / 1000
        };

        assert_eq!(delay(&head, 1_801_000, 14), 300);
        assert_eq!(delay(&head, 1_801_000, 24), 5400);
        assert_eq!([delay(&head, 0, 14), delay(&claim(), 1_801_000, 14)], [3600, 3600]);
        let past = past_after(
            Wait { plain_ms: 1_801_000, failing_ms: 299_000, ..Wait::default() },
            SECOND,
        );
        let throttled = ended(&head, &past, &outcome).repeat_throttled(9, 9, || Jitter::new(1.0));
        assert_eq!(throttled.unwrap().wait.unwrap().delay_ms, 300_000);
    }

    #[test]
    fn a_head_that_was_woken_in_vain_is_not_woken_again_until_that_attempt_was_due() {
        let head = Claim { order: Order::ByKey { on_dead: crate::OnDead::Block }, ..claim() };
        let outcome = retry(None);
        let after_failing_for = |seconds: u64| {
            let wait = Wait { plain_ms: 1_800_000, failing_ms: seconds * 1000, ..Wait::default() };
            let past = past_after(wait, Duration::ZERO);
            let ended = ended(&head, &past, &outcome);
            let ended = EndedAttempt { attempt: Attempt(14), target: Target::Failed, ..ended };
            let mut carryover = Carryover { probe_due_ms: 300_000, ..Carryover::default() };
            let conclusion = ended.conclude(None, || Jitter::new(1.0));
            let mut conclusion = ended.probe_sooner(conclusion, true);
            ended.keep_probe_schedule(&mut conclusion, &mut carryover);
            let wait = conclusion.wait.unwrap();
            [wait.earliest_ms, wait.delay_ms, carryover.probe_due_ms].map(|ms| ms / 1000)
        };

        assert_eq!(after_failing_for(300), [0, 150, 450]);
        assert_eq!(after_failing_for(210), [90, 240, 450]);
    }

    #[test]
    fn the_time_since_the_first_failure_accumulates() {
        let past = past_after(Wait { failing_ms: 60_000, ..Wait::default() }, SECOND);

        assert_eq!(
            conclude_with(&retry(None), &past, None, |_| {}).wait.unwrap().failing_ms,
            61_000
        );
    }

    #[test]
    fn a_message_can_be_a_probe_at_once_after_a_missing_token_but_not_after_a_parked_versions_fault()
     {
        let past = past_after(Wait { releases: 5, ..Wait::default() }, SECOND);
        let plain_ms =
            |outcome| conclude_with(&outcome, &past, None, |_| {}).wait.unwrap().plain_ms;

        assert_eq!(plain_ms(fault(Reason::Trap, Blame::Plugin)), 32_000);
        assert_eq!(plain_ms(fault(Reason::Denied, Blame::Host)), 0);
    }

    #[test]
    fn repeated_releases_back_off_but_a_shutdown_does_not() {
        let released = |releases| past_after(Wait { releases, ..Wait::default() }, SECOND);
        let delay =
            |outcome, releases| delay_and_earliest(&outcome, &released(releases), None, |_| {}).0;

        assert_eq!(
            [0, 3, 99].map(|releases| delay(fault(Reason::Trap, Blame::Plugin), releases)),
            [1, 8, 3600]
        );
        assert_eq!(delay(fault(Reason::Overload, Blame::Host), 99), 30);
        assert_eq!(delay(fault(Reason::Interrupted, Blame::Host), 99), 0);
    }

    #[test]
    fn a_keys_circuit_breaker_ignores_fast_errors_and_pauses_long_only_for_a_hanging_target() {
        let pause = |change| {
            let rest = conclude_with(&retry(None), &Previous::default(), None, change).rest;
            (rest.time.as_secs(), rest.failures.unwrap())
        };

        assert_eq!(
            pause(|ended| {
                ended.target = Target::Failed;
                ended.has_error_response = true;
            }),
            (0, 0)
        );
        assert_eq!(pause(|ended| ended.target = Target::Failed), (3, 11));
        assert_eq!(
            pause(|ended| {
                ended.target = Target::Failed;
                ended.took = 5 * SECOND;
            }),
            (50, 11)
        );
        let slow_error = pause(|ended| {
            ended.target = Target::Failed;
            ended.has_error_response = true;
            ended.took = 9 * SECOND;
        });
        assert_eq!(slow_error, (3, 11));
    }

    #[test]
    fn a_hanging_retry_does_not_open_a_limited_keys_circuit_breaker() {
        let failures = |is_retry| {
            let closed = Claim { key_failures: KEY_FAILURES_MAX - 1, ..claim() };
            let past = Previous { is_retry, ..Previous::default() };
            let outcome = retry(None);
            let ended = EndedAttempt {
                target: Target::Failed,
                took: 5 * SECOND,
                ..ended(&closed, &past, &outcome)
            };
            ended.conclude(None, || Jitter::new(1.0)).rest.failures.unwrap()
        };

        assert_eq!([failures(false), failures(true)], [KEY_FAILURES_MAX, KEY_FAILURES_MAX - 1]);
    }
}
