//! Concludes the attempts that don't follow the plain schedule: those that were held back or throttled, and the head of an
//! ordered key whose target is down.

use std::time::Duration;

use super::conclude::{Conclusion, Ended, milliseconds};
use super::{Dependency, Wait};
use crate::{Attempt, Blame, Jitter, Order, Outcome, Reason, Rest, RetryPolicy, Target, Transition};

/// The most throttled calls of a message that use no attempt.
const THROTTLED_REPEATS_MAX: u8 = 10;

/// The longest that a message is held back at once.
pub const HOLD_MAX: Duration = Duration::from_secs(24 * 3600);

/// How the error in the history of a held-back message starts.
pub const HELD_BACK: &str = "held back until its turn";

/// The shortest interval between the probes of an ordered key.
const PROBE_EVERY: Duration = Duration::from_secs(15);

#[doc(hidden)]
impl Ended<'_> {
    /// Releases a message until its turn in the line `cause`, which is expected `within` this time.
    pub fn conclude_held_back(&self, cause: Dependency, within: Duration) -> Conclusion {
        let after = self.before_expiry(within.min(HOLD_MAX)).max(Duration::from_secs(1));
        let wait = Wait {
            cause,
            delay_ms: milliseconds(after),
            // Only its turn wakes it, not a recovery.
            earliest_ms: milliseconds(after),
            plain_ms: milliseconds(self.past.lead()),
            failing_ms: milliseconds(self.past.failing_for()),
            releases: self.past.releases(),
            is_slowed: false,
        };
        let transition = Transition::Released { after, reason: Reason::Overload, error: HELD_BACK.into() };
        Conclusion { transition, rest: Rest::default(), wait: Some(wait) }
    }

    /// Repeats a throttled call like a retry, but without using an attempt. Returns `None` if the message has had too many
    /// `repeats`, or the plugin has finished it.
    pub fn conclude_throttled(&self, repeats: u8, draw: impl FnMut() -> Jitter) -> Option<Conclusion> {
        let is_retry = matches!(self.outcome, Outcome::Retry { .. } | Outcome::Fault { blame: Blame::Message, .. });
        if !is_retry || repeats >= THROTTLED_REPEATS_MAX {
            return None;
        }
        let policy = RetryPolicy { max_attempts: u32::MAX, ..self.policy.clone() };
        let attempt = Attempt(self.attempt.0.saturating_add(repeats.into()));
        let repeat = Ended { policy: &policy, attempt, ..*self };
        let mut conclusion = repeat.limit_backoff_after_probes(repeat.conclude(None, draw));
        if let Transition::Pending { after, reason, error } = conclusion.transition {
            conclusion.transition = Transition::Released { after, reason, error };
        }
        Some(conclusion)
    }

    /// Brings the retry of an ordered key's head forward while its target is down. The key's other messages are held, so
    /// nothing else would notice that the target is back.
    ///
    /// A probe that sent nothing uses no attempt. One that did borrows its attempt, so those come more rarely, and the last
    /// attempts make up for the time.
    pub fn probe_sooner(&self, mut conclusion: Conclusion, had_effects: bool) -> Conclusion {
        let (Transition::Pending { after, reason, error }, Some(wait)) =
            (&mut conclusion.transition, &mut conclusion.wait)
        else {
            return conclusion;
        };
        if !self.is_head() || self.target != Target::Failed || self.past.expires_in.is_some_and(|left| left < *after) {
            return conclusion;
        }
        let requested = self.requested(&conclusion.rest);
        let shortest = self.shortest_probe_delay(&conclusion.rest);
        let interval = shortest.max(self.past.failing_for() / if had_effects { 2 } else { 60 });
        let lead = self.lead();
        let attempts_left = self.policy.max_attempts.saturating_sub(self.attempt.0);
        let is_free = !had_effects && !lead.is_zero();
        let probe_after = if is_free {
            wait.plain_ms = milliseconds(lead.saturating_sub(self.took));
            interval.min(lead).max(requested)
        } else if attempts_left > 1 {
            interval.min(*after + self.before_expiry(lead / attempts_left))
        } else {
            return conclusion;
        };
        if wait.is_slowed {
            // Other messages probe now. The time that this one has borrowed must not keep a recovery from waking it.
            wait.earliest_ms = wait.earliest_ms.min(milliseconds(probe_after));
        } else {
            *after = probe_after;
            wait.delay_ms = milliseconds(probe_after);
            wait.earliest_ms = milliseconds(requested.min(probe_after));
        }
        if is_free {
            conclusion.transition =
                Transition::Released { after: *after, reason: *reason, error: std::mem::take(error) };
        }
        conclusion
    }

    /// Limits the delay of an ordered key's head to the time that it has been failing, if its probes have borrowed more than
    /// that. They raised its attempt's number, so one more failure after an outage would block the key for the longest delay.
    pub fn limit_backoff_after_probes(&self, mut conclusion: Conclusion) -> Conclusion {
        let longest = self.shortest_probe_delay(&conclusion.rest).max(self.past.failing_for());
        if let (Transition::Pending { after, .. }, Some(wait)) = (&mut conclusion.transition, &mut conclusion.wait)
            && self.is_head()
            && !wait.is_slowed
            && self.lead() > longest
            && !self.policy.is_final(Attempt(self.attempt.0.saturating_add(1)))
        {
            *after = longest.min(*after);
            wait.delay_ms = milliseconds(*after);
            wait.earliest_ms = wait.earliest_ms.min(wait.delay_ms);
        }
        conclusion
    }

    fn is_head(&self) -> bool {
        matches!(self.claim.order, Order::ByKey { .. }) && self.claim.message.key.is_some()
    }

    fn shortest_probe_delay(&self, rest: &Rest) -> Duration {
        PROBE_EVERY.max(self.policy.backoff.base).max(self.requested(rest)).max(rest.time)
    }
}
