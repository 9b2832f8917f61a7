//! Concludes the attempts that ordinary backoff doesn't suit. There are three cases:
//!
//! - The message was *held back*: it sent nothing, because its destination had no room.
//! - The call was *throttled* by its target, and is repeated without using an attempt.
//! - The message is the *head* (the first unfinished message) of an ordered key, and its target is
//!   down. It is retried more often than backoff would, to *probe* whether the target is back.
//!
//! A message's *plain schedule* is the times at which backoff alone would run its attempts. An
//! attempt that runs earlier puts the message *ahead* of it, and later delays make up for that. To
//! *wake* a waiting message is to make it due early, at the earliest after [`Wait::earliest_ms`].

use std::time::Duration;

use super::conclude::{Conclusion, EndedAttempt, milliseconds};
use super::{Carryover, Dependency, Wait};
use crate::{
    Attempt, Blame, Jitter, KeyPause, Order, Outcome, Reason, RetryPolicy, Target, Transition,
};

/// How many times a message's throttled call is repeated without using an attempt.
const THROTTLED_REPEATS_MAX: u8 = 10;

/// The longest delay that a held-back message is given.
pub const HOLD_MAX: Duration = Duration::from_secs(24 * 3600);

/// The error that is stored with a held-back message. Statements and other relays recognize it.
pub const HELD_BACK: &str = "held back until its turn";

/// The shortest interval between the probes of an ordered key.
const PROBE_INTERVAL_MIN: Duration = Duration::from_secs(15);

impl EndedAttempt<'_> {
    /// Releases a held-back message without using an attempt. `cause` identifies the
    /// [`crate::pacing::Line`] that it waits in. It is due after `within` unless it is woken, and
    /// had been due for `due_for` when it was claimed.
    pub fn release_held_back(
        &self,
        cause: Dependency,
        within: Duration,
        due_for: Duration,
    ) -> Conclusion {
        let after = self.cap_before_expiry(within.min(HOLD_MAX)).max(Duration::from_secs(1));
        let wait = Wait {
            cause,
            delay_ms: milliseconds(after),
            // A recovery must not wake the message. It is only woken when its destination has room.
            earliest_ms: milliseconds(after),
            plain_ms: milliseconds(self.past.ahead_of_schedule()),
            failing_ms: milliseconds(self.past.failing_for().max(due_for)),
            releases: self.past.releases(),
            is_slowed: false,
        };
        let transition =
            Transition::Released { after, reason: Reason::Overload, error: HELD_BACK.into() };
        Conclusion { transition, rest: KeyPause::default(), wait: Some(wait) }
    }

    /// Schedules a throttled call like a retry, but without using an attempt. `repeats` is how
    /// often that was done for the message before. The delay grows with `batch_repeats`, which is
    /// the same for all messages of a batch.
    ///
    /// Returns `None` if the message has had too many repeats, or if the outcome is not one that is
    /// retried with backoff.
    pub fn repeat_throttled(
        &self,
        repeats: u8,
        batch_repeats: u8,
        draw_jitter: impl FnMut() -> Jitter,
    ) -> Option<Conclusion> {
        let will_be_retried = matches!(
            self.outcome,
            Outcome::Retry { .. } | Outcome::Fault { blame: Blame::Message, .. }
        );
        if !will_be_retried || repeats >= THROTTLED_REPEATS_MAX {
            return None;
        }
        // Treat each repeat as a further attempt of an endless policy, so that the delay grows and
        // the message is never dead-lettered.
        let policy = RetryPolicy { max_attempts: u32::MAX, ..self.policy.clone() };
        let attempt = Attempt(self.attempt.0.saturating_add(batch_repeats.into()));
        let repeat = EndedAttempt { policy: &policy, attempt, ..*self };
        let no_outage = None;
        let mut conclusion =
            repeat.limit_backoff_after_probes(repeat.conclude(no_outage, draw_jitter));
        // Keep the delay, but release the message, so that it uses no attempt.
        if let Transition::Pending { after, reason, error } = conclusion.transition {
            conclusion.transition = Transition::Released { after, reason, error };
        }
        Some(conclusion)
    }

    /// Retries the head of an ordered key sooner while its target is down. The key's other messages
    /// are held, so nothing else would notice that the target is back.
    ///
    /// `had_effects` says whether the call may have changed something outside the relay.
    ///
    /// A probe that had no effects uses no attempt, as long as the message is ahead of its plain
    /// schedule. Any other probe uses a later attempt early. Probes with effects are therefore
    /// rarer, and the last attempts wait longer to make up for the time.
    pub fn probe_sooner(&self, mut conclusion: Conclusion, had_effects: bool) -> Conclusion {
        let (Transition::Pending { after, reason, error }, Some(wait)) =
            (&mut conclusion.transition, &mut conclusion.wait)
        else {
            return conclusion;
        };
        let expires_before_retry = self.past.expires_in.is_some_and(|left| left < *after);
        if !self.is_head_of_ordered_key() || self.target != Target::Failed || expires_before_retry {
            return conclusion;
        }

        // Choose the probe's delay. The longer the message has been failing, the rarer its probes
        // get.
        let key_pause = &conclusion.rest;
        let required = self.required_delay(key_pause);
        let failing_for = self.past.failing_for();
        let grown_interval = if had_effects { failing_for / 2 } else { failing_for / 60 };
        let interval = grown_interval.max(self.shortest_probe_delay(key_pause));
        let ahead = self.ahead_of_schedule();
        let attempts_left = self.policy.max_attempts.saturating_sub(self.attempt.0);
        let uses_no_attempt = !had_effects && !ahead.is_zero();
        let probe_after = if uses_no_attempt {
            // The same attempt runs again, so its time on the plain schedule stays the same. Probe
            // by then at the latest, unless a longer delay is required.
            wait.plain_ms = milliseconds(ahead.saturating_sub(self.took));
            let until_probe = interval.min(ahead);
            until_probe.max(required)
        } else if attempts_left > 1 {
            // Spread the time that has to be made up over the remaining attempts.
            let time_to_make_up = self.cap_before_expiry(ahead / attempts_left);
            interval.min(*after + time_to_make_up)
        } else {
            // The final attempt is never used for a probe.
            return conclusion;
        };

        // Apply that delay, unless the delay was lengthened for an outage. Many messages are
        // failing then, so others serve as probes.
        if !wait.is_slowed {
            *after = probe_after;
            wait.delay_ms = milliseconds(probe_after);
        }
        // A recovery wakes the message at once, however far ahead of its plain schedule it is. If
        // it had to wait, bad messages could make the target look down again in the meantime.
        // Only `keep_probe_schedule` delays that, after an attempt that was itself woken early.
        wait.earliest_ms = milliseconds(required.min(probe_after)).min(wait.delay_ms);
        if uses_no_attempt {
            conclusion.transition = Transition::Released {
                after: *after,
                reason: *reason,
                error: std::mem::take(error),
            };
        }
        conclusion
    }

    /// Caps the delay of an ordered key's head at the time for which it has been failing, if probes
    /// have put it further ahead of its plain schedule than that.
    ///
    /// The probes have raised its attempt number. Without the cap, one more failure after an outage
    /// would block the key for the longest backoff delay.
    pub fn limit_backoff_after_probes(&self, mut conclusion: Conclusion) -> Conclusion {
        let delay_max = self.shortest_probe_delay(&conclusion.rest).max(self.past.failing_for());
        if let (Transition::Pending { after, .. }, Some(wait)) =
            (&mut conclusion.transition, &mut conclusion.wait)
            && self.is_head_of_ordered_key()
            && !wait.is_slowed
            && self.ahead_of_schedule() > delay_max
            && !self.is_next_attempt_final()
        {
            *after = delay_max.min(*after);
            wait.delay_ms = milliseconds(*after);
            wait.earliest_ms = wait.earliest_ms.min(wait.delay_ms);
        }
        conclusion
    }

    /// Keeps the head of an ordered key at most one attempt ahead of its *probe schedule*: the
    /// times at which its attempts would run if it probed all along and was never woken.
    ///
    /// Otherwise, a target that keeps recovering and failing again would use up the head's attempts
    /// in minutes. The key would then be blocked until the final attempt, which is never early.
    pub fn keep_probe_schedule(&self, conclusion: &mut Conclusion, carryover: &mut Carryover) {
        let (Transition::Pending { after, .. }, Some(wait)) =
            (&mut conclusion.transition, &mut conclusion.wait)
        else {
            return;
        };
        if !self.is_head_of_ordered_key() {
            return;
        }
        let ahead = self.ahead_of_schedule();
        let due = Duration::from_millis(carryover.probe_due_ms);
        let backoff = Duration::from_millis(wait.plain_ms).saturating_sub(ahead);
        let interval = backoff.min(PROBE_INTERVAL_MIN.max(due / 2));
        carryover.probe_due_ms = milliseconds(due + interval);

        // If this attempt was early, the next one can't be woken until this one would have been
        // due. If nothing wakes it, it runs on schedule.
        let early_by = due.saturating_sub(self.past.failing_for()).min(ahead);
        if !early_by.is_zero() {
            let until_probe = (early_by + interval).min(self.policy.backoff.max);
            *after = self.cap_before_expiry(until_probe).max(*after);
            wait.delay_ms = milliseconds(*after);
            wait.earliest_ms = milliseconds(early_by).max(wait.earliest_ms).min(wait.delay_ms);
        }
    }

    /// In an ordered topic, only heads are claimed, so any message with a key is one.
    fn is_head_of_ordered_key(&self) -> bool {
        matches!(self.claim.order, Order::ByKey { .. }) && self.claim.message.key.is_some()
    }

    fn shortest_probe_delay(&self, pause: &KeyPause) -> Duration {
        PROBE_INTERVAL_MIN
            .max(self.policy.backoff.base)
            .max(self.required_delay(pause))
            .max(pause.time)
    }
}
