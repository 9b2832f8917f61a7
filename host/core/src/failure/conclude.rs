//! Decides everything that follows from one attempt: the message's next state, its wait, and its key's pause.

use std::time::Duration;

use super::{Dependency, Past, Wait};
use crate::{
    Attempt, Backoff, Blame, Called, Claim, Jitter, KEY_FAILURES_MAX, Order, Outcome, Reason, Rest, RestCause,
    RetryPolicy, Target, Transition, decide, rest,
};

/// A retry that would come too late is due this long after its expiry, so that rounding cannot give it another attempt.
const EXPIRY_MARGIN: Duration = Duration::from_millis(10);

/// In an outage, a retry waits up to this multiple of the outage so far.
const OUTAGE_FACTOR: u32 = 10;

/// The longest delay of a message that the relay itself keeps releasing. No recovery would wake it.
const OVERLOAD_DELAY_MAX: Duration = Duration::from_secs(30);

/// An error response counts for a key's circuit breaker if it takes this long. A prompt one costs other keys nothing.
const SLOW_RESPONSE: Duration = Duration::from_secs(2);

/// A circuit breaker may always pause its key for this long. If the target doesn't respond, it may also pause it for
/// [`OUTAGE_FACTOR`] times as long as the call took, or for the first backoff delay.
const BREAKER_PAUSE: Duration = Duration::from_secs(3);

/// The facts about an attempt that has ended.
#[derive(Clone, Copy, Debug)]
pub struct Ended<'a> {
    pub claim: &'a Claim,
    pub past: &'a Past,
    /// The attempt's number, which a new lease may have raised since the claim.
    pub attempt: Attempt,
    pub policy: &'a RetryPolicy,
    /// The minimum interval between the starts of a key's calls.
    pub spacing: Duration,
    pub outcome: &'a Outcome,
    pub cause: Dependency,
    pub target: Target,
    /// Whether the last request got a 5xx, as opposed to no response or half of one.
    pub has_error_response: bool,
    /// The longest delay that a target asked for.
    pub retry_after: Option<Duration>,
    /// The pause that the plugin asked for.
    pub pause_key: Option<Duration>,
    pub took: Duration,
}

/// What follows from an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conclusion {
    pub transition: Transition,
    pub rest: Rest,
    /// Set if the message will be tried again.
    pub wait: Option<Wait>,
}

impl Ended<'_> {
    /// Returns whether the attempt suggests that its cause is down.
    pub fn is_failure(&self) -> bool {
        match self.outcome {
            Outcome::Retry { .. } => !self.is_scheduled_by_plugin(),
            // The relay lacked a token, or its proxy failed.
            Outcome::Fault { blame: Blame::Host, reason, .. } => *reason == Reason::Denied,
            Outcome::Fault { .. } => true,
            Outcome::Success | Outcome::Cancel { .. } | Outcome::Refused { .. } => false,
        }
    }

    /// `outage` is how long the cause has been failing for all messages, if it has.
    pub fn conclude(&self, outage: Option<Duration>, mut draw: impl FnMut() -> Jitter) -> Conclusion {
        let rest = if self.claim.message.key.is_some() { self.pause(draw()) } else { Rest::default() };
        // If `Retry-After` paused the key, the message needs no delay of its own. That lets an operator resume it early.
        let pauses = rest.cause == Some(RestCause::RetryAfter);
        let retry_after = self.retry_after.map(|time| if pauses { Duration::ZERO } else { time });
        let jitter = draw();
        let transition = decide(self.outcome.clone(), retry_after, self.attempt, self.policy, jitter);
        let mut transition = self.claim.order.after_rest(transition, rest.time);
        let (lead, requested) = (self.lead(), self.requested(&rest));
        let (after, plain, earliest, releases) = match &mut transition {
            Transition::Delivered | Transition::Dead { .. } => return Conclusion { transition, rest, wait: None },
            // Nothing advances a final attempt, and it makes up for the earlier ones that were.
            Transition::Pending { after, .. } if self.policy.is_final(Attempt(self.attempt.0.saturating_add(1))) => {
                *after += lead;
                let plain = *after;
                (after, plain, plain, 0)
            }
            Transition::Pending { after, .. } => {
                let plain = lead + *after;
                (after, plain, requested.max(lead), 0)
            }
            Transition::Released { after, reason: Reason::Interrupted, .. } => {
                let earliest = *after;
                (after, lead, earliest, self.past.releases())
            }
            Transition::Released { after, .. } => {
                *after = self.release_delay(jitter).max(*after);
                let earliest = if self.is_failure() { requested } else { *after };
                // No probe comes before the plain schedule, so a parked version's repeats back off like any retry.
                let plain = if self.is_plugins_fault() { lead.max(*after) } else { lead };
                (after, plain, earliest, self.past.releases().saturating_add(1))
            }
        };
        let slowed = outage.filter(|_| self.is_failure()).map_or(Duration::ZERO, |outage| self.slowed(outage, jitter));
        let is_slowed = slowed > *after;
        // It could only be dead-lettered then, and would keep an ordered key waiting for nothing.
        let until_expired = self.past.expires_in.map(|left| left.saturating_sub(self.took) + EXPIRY_MARGIN);
        *after = slowed.max(*after).min(until_expired.unwrap_or(Duration::MAX));
        let earliest = earliest.min(*after);
        let (delay_ms, earliest_ms, plain_ms) = (milliseconds(*after), milliseconds(earliest), milliseconds(plain));
        let failing_ms = milliseconds(self.past.failing_for());
        let wait = Wait { cause: self.cause, delay_ms, earliest_ms, plain_ms, failing_ms, releases, is_slowed };
        Conclusion { transition, rest, wait: Some(wait) }
    }

    /// Returns the pause of the message's key. Its circuit breaker holds back first attempts, so it only counts the
    /// failures that would otherwise tie up slots.
    fn pause(&self, jitter: Jitter) -> Rest {
        let is_prompt_error = self.target == Target::Failed && self.has_error_response && self.took < SLOW_RESPONSE;
        // The retries' share of a key's slots already limits those that hang.
        let is_slow_retry = self.past.is_retry && self.took > BREAKER_PAUSE / OUTAGE_FACTOR;
        let is_limited = matches!(self.claim.order, Order::Limited { .. });
        let is_exempt = is_limited && is_slow_retry && self.claim.key_failures < KEY_FAILURES_MAX;
        let called = Called {
            outcome: self.outcome,
            target: if is_prompt_error { Target::Answered } else { self.target },
            asked: self.pause_key,
            failures: self.claim.key_failures.saturating_sub(u32::from(is_exempt)),
            took: self.took,
        };
        let longest = if self.has_error_response {
            Duration::ZERO
        } else {
            self.took.saturating_mul(OUTAGE_FACTOR).max(self.policy.backoff.base)
        };
        let mut rest = rest(self.claim.order, &called, self.policy, self.spacing, jitter);
        if rest.cause == Some(RestCause::Failures) {
            rest.time = rest.time.min(longest.max(BREAKER_PAUSE).max(self.spacing));
        }
        rest
    }

    /// Returns how far the message is ahead of its plain schedule, within what the current policy could have caused.
    pub(super) fn lead(&self) -> Duration {
        let attempts = if matches!(self.claim.order, Order::ByKey { .. }) { self.policy.max_attempts } else { 1 };
        self.past.lead().min(self.policy.backoff.max.saturating_mul(attempts))
    }

    fn is_plugins_fault(&self) -> bool {
        matches!(self.outcome, Outcome::Fault { blame: Blame::Plugin, .. })
    }

    /// Whether the plugin named the time of its retry by itself, as one that polls does.
    fn is_scheduled_by_plugin(&self) -> bool {
        self.asked().is_some() && self.retry_after.is_none()
    }

    fn asked(&self) -> Option<Duration> {
        match self.outcome {
            Outcome::Retry { after, .. } => after.filter(|after| !after.is_zero()),
            _ => None,
        }
    }

    /// Returns the delay that the plugin, the target or a rate limit requires.
    pub(super) fn requested(&self, rest: &Rest) -> Duration {
        let paused = if rest.cause == Some(RestCause::Failures) { self.spacing } else { rest.time };
        self.asked().max(self.retry_after).unwrap_or_default().min(self.policy.backoff.max).max(paused)
    }

    fn release_delay(&self, jitter: Jitter) -> Duration {
        let max = if self.is_failure() { self.policy.backoff.max } else { OVERLOAD_DELAY_MAX };
        let base =
            if self.is_plugins_fault() { self.policy.pause.max(self.policy.backoff.base) } else { self.policy.pause };
        let backoff = Backoff { base, max: max.min(self.policy.backoff.max), jitter: 0.5 };
        self.before_expiry(backoff.delay(Attempt(self.past.releases().saturating_add(1)), jitter))
    }

    /// Returns the delay in an outage, up to the longest that the message's own policy would reach.
    fn slowed(&self, outage: Duration, jitter: Jitter) -> Duration {
        let longest = self.policy.backoff.delay(Attempt(self.policy.max_attempts.saturating_sub(1)), Jitter::new(1.0));
        self.before_expiry(outage.saturating_mul(OUTAGE_FACTOR).min(longest).mul_f64(0.5 + jitter.share() / 2.0))
    }

    pub(super) fn before_expiry(&self, delay: Duration) -> Duration {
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
    use crate::failure::LastAttempt;
    use crate::{LeaseId, Message, MessageId, Payload};

    const SECOND: Duration = Duration::from_secs(1);
    const MINUTE: Option<Duration> = Some(Duration::from_secs(60));

    fn retry(after: Option<Duration>) -> Outcome {
        Outcome::Retry { error: "503".into(), after }
    }

    fn fault(reason: Reason, blame: Blame) -> Outcome {
        Outcome::Fault { reason, error: "failed".into(), blame }
    }

    fn after(wait: Wait, age: Duration) -> Past {
        let last = LastAttempt { age, wait: Some(wait), ..LastAttempt::default() };
        Past { is_retry: true, last: Some(last.into()), expires_in: None }
    }

    /// The fourth attempt of a limited key that has failed ten times. Its backoff is 8 s.
    fn claim() -> Claim {
        let (id, payload) = (MessageId(Uuid::nil()), Payload::Bytes(vec![]));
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
        }
    }

    fn ended<'a>(claim: &'a Claim, past: &'a Past, outcome: &'a Outcome) -> Ended<'a> {
        static POLICY: LazyLock<RetryPolicy> = LazyLock::new(RetryPolicy::default);
        Ended {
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

    fn concluded(outcome: &Outcome, past: &Past, outage: Option<Duration>, change: fn(&mut Ended)) -> Conclusion {
        let claim = claim();
        let mut ended = ended(&claim, past, outcome);
        change(&mut ended);
        ended.conclude(outage, || Jitter::new(1.0))
    }

    /// Returns the delay and the earliest wake-up, in seconds.
    fn waits(outcome: &Outcome, past: &Past, outage: Option<Duration>, change: fn(&mut Ended)) -> (u64, u64) {
        let wait = concluded(outcome, past, outage, change).wait.unwrap();
        (wait.delay_ms / 1000, wait.earliest_ms / 1000)
    }

    #[test]
    fn an_outage_lengthens_the_delay_up_to_the_policys_longest_and_half_the_time_to_expiry() {
        let (new, expiring) = (Past::default(), Past { expires_in: Some(100 * SECOND), ..Past::default() });

        assert_eq!(waits(&retry(None), &new, None, |_| {}), (8, 0));
        assert_eq!(waits(&retry(None), &new, MINUTE, |_| {}), (600, 0));
        assert_eq!(waits(&retry(None), &new, Some(Duration::MAX), |_| {}), (3600, 0));
        assert_eq!(waits(&retry(None), &expiring, MINUTE, |_| {}), (50, 0));
    }

    #[test]
    fn a_requested_delay_is_never_shortened_and_a_plugins_own_is_kept() {
        let new = Past::default();

        assert_eq!(waits(&retry(Some(2 * SECOND)), &new, MINUTE, |_| {}), (2, 2));
        assert_eq!(waits(&retry(None), &new, MINUTE, |ended| ended.retry_after = Some(30 * SECOND)), (600, 30));
    }

    #[test]
    fn a_woken_message_stays_one_attempt_ahead_at_most_and_makes_up_for_it_before_its_final_one() {
        let woken = after(Wait { plain_ms: 4000, ..Wait::default() }, SECOND);

        assert_eq!(waits(&retry(None), &woken, None, |_| {}), (8, 3));
        assert_eq!(concluded(&retry(None), &woken, None, |_| {}).wait.unwrap().plain_ms, 11_000);
        assert_eq!(waits(&retry(None), &woken, None, |ended| ended.attempt = Attempt(24)), (3603, 3603));
    }

    #[test]
    fn a_recovery_can_wake_a_slowed_head_whose_probes_were_far_ahead_of_its_schedule() {
        let head = Claim { order: Order::ByKey { on_dead: crate::OnDead::Block }, ..claim() };
        let past = after(Wait { plain_ms: 1_800_000, ..Wait::default() }, SECOND);
        let outcome = retry(None);
        let ended = Ended { target: Target::Failed, ..ended(&head, &past, &outcome) };

        for had_effects in [false, true] {
            let wait = ended.probe_sooner(ended.conclude(MINUTE, || Jitter::new(1.0)), had_effects).wait.unwrap();

            assert_eq!((wait.delay_ms, wait.earliest_ms), (600_000, 15_000));
        }
    }

    #[test]
    fn a_head_that_has_probed_waits_no_longer_than_it_has_been_failing_unless_its_next_attempt_is_the_last() {
        let head = Claim { order: Order::ByKey { on_dead: crate::OnDead::Block }, ..claim() };
        let outcome = retry(None);
        let delay = |claim: &Claim, plain_ms, attempt| {
            let past = after(Wait { plain_ms, failing_ms: 299_000, ..Wait::default() }, SECOND);
            let ended = Ended { attempt: Attempt(attempt), ..ended(claim, &past, &outcome) };
            ended.limit_backoff_after_probes(ended.conclude(None, || Jitter::new(1.0))).wait.unwrap().delay_ms / 1000
        };

        assert_eq!(delay(&head, 1_801_000, 14), 300);
        assert_eq!(delay(&head, 1_801_000, 24), 5400);
        assert_eq!([delay(&head, 0, 14), delay(&claim(), 1_801_000, 14)], [3600, 3600]);
        let past = after(Wait { plain_ms: 1_801_000, failing_ms: 299_000, ..Wait::default() }, SECOND);
        let throttled = ended(&head, &past, &outcome).conclude_throttled(9, || Jitter::new(1.0));
        assert_eq!(throttled.unwrap().wait.unwrap().delay_ms, 300_000);
    }

    #[test]
    fn the_time_since_the_first_failure_is_carried_on() {
        let past = after(Wait { failing_ms: 60_000, ..Wait::default() }, SECOND);

        assert_eq!(concluded(&retry(None), &past, None, |_| {}).wait.unwrap().failing_ms, 61_000);
    }

    #[test]
    fn a_parked_versions_repeat_is_no_probe_before_its_backoff_but_a_missing_tokens_is() {
        let past = after(Wait { releases: 5, ..Wait::default() }, SECOND);
        let plain_ms = |outcome| concluded(&outcome, &past, None, |_| {}).wait.unwrap().plain_ms;

        assert_eq!(plain_ms(fault(Reason::Trap, Blame::Plugin)), 32_000);
        assert_eq!(plain_ms(fault(Reason::Denied, Blame::Host)), 0);
    }

    #[test]
    fn repeated_releases_back_off_but_a_shutdown_does_not() {
        let released = |releases| after(Wait { releases, ..Wait::default() }, SECOND);
        let delay = |outcome, releases| waits(&outcome, &released(releases), None, |_| {}).0;

        assert_eq!([0, 3, 99].map(|releases| delay(fault(Reason::Trap, Blame::Plugin), releases)), [1, 8, 3600]);
        assert_eq!(delay(fault(Reason::Overload, Blame::Host), 99), 30);
        assert_eq!(delay(fault(Reason::Interrupted, Blame::Host), 99), 0);
    }

    #[test]
    fn a_keys_circuit_breaker_ignores_prompt_errors_and_pauses_long_only_for_a_hanging_target() {
        let pause = |change| {
            let rest = concluded(&retry(None), &Past::default(), None, change).rest;
            (rest.time.as_secs(), rest.failures.unwrap())
        };

        assert_eq!(pause(|ended| (ended.target, ended.has_error_response) = (Target::Failed, true)), (0, 0));
        assert_eq!(pause(|ended| ended.target = Target::Failed), (3, 11));
        assert_eq!(pause(|ended| (ended.target, ended.took) = (Target::Failed, 5 * SECOND)), (50, 11));
        let slow_error =
            pause(|ended| (ended.target, ended.has_error_response, ended.took) = (Target::Failed, true, 9 * SECOND));
        assert_eq!(slow_error, (3, 11));
    }

    #[test]
    fn a_hanging_retry_opens_the_circuit_breaker_of_no_limited_key() {
        let failures = |is_retry| {
            let closed = Claim { key_failures: KEY_FAILURES_MAX - 1, ..claim() };
            let past = Past { is_retry, ..Past::default() };
            let outcome = retry(None);
            let ended = Ended { target: Target::Failed, took: 5 * SECOND, ..ended(&closed, &past, &outcome) };
            ended.conclude(None, || Jitter::new(1.0)).rest.failures.unwrap()
        };

        assert_eq!([failures(false), failures(true)], [KEY_FAILURES_MAX, KEY_FAILURES_MAX - 1]);
    }
}
