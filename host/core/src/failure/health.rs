//! Decides whether a plugin version fails in general, and whether its faults use attempts.

use std::time::{Duration, Instant};

use super::Streak;
use crate::{Blame, MessageId};

/// A version that has worked is parked after it faults on this many new messages in a row.
const MESSAGES_MAX: u32 = 3;

/// The interval between final attempts on a parked version whose faults have effects.
const FINAL_ATTEMPT_EVERY: Duration = Duration::from_secs(1);

/// A throttled version pauses after a call that took at least this long. A shorter pause is not worth a poll.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// Whether a plugin version may get messages now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Open,
    /// It is parked. It still gets messages, and each is a probe.
    Trial,
    /// It is parked and keeps exhausting its CPU or memory, so it gets no message until this time.
    Parked {
        until: Instant,
    },
}

/// A call in which the plugin itself failed.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub message: MessageId,
    /// Its history shows no fault on this version.
    pub is_new_message: bool,
    /// The call may have changed something outside the relay.
    pub had_effects: bool,
    /// Its last request failed or was rejected, which the plugin may simply have thrown.
    pub target_failed: bool,
    /// The CPU time of the call, if it exhausted its CPU or memory.
    pub exhausted: Option<Duration>,
}

impl Fault {
    /// A crash on a new message, before any request.
    pub const fn on(message: MessageId) -> Fault {
        Fault { message, is_new_message: true, had_effects: false, target_failed: false, exhausted: None }
    }
}

/// Distinguishes a broken plugin version from a poison message.
///
/// A version is *parked* if it faults before it has ever succeeded, or on three new messages in a row. One success
/// ends that. Its faults then use no attempt unless they had effects, so a bad deploy dead-letters nothing.
#[derive(Debug, Default)]
pub struct Health {
    succeeded: bool,
    /// It has succeeded here, on another relay, or before a restart.
    is_proven: bool,
    /// It was denied a host or a secret before its first success in this process.
    was_denied: bool,
    faults: Option<Streak>,
    /// The first new messages of the streak.
    messages: Vec<MessageId>,
    /// The first attempts that asked for a retry before any request.
    unaided_retries: u32,
    /// The earliest time of the next final attempt, if a fault of the streak had effects.
    next_final_attempt: Option<Instant>,
    /// The earliest time of the next call, if the last fault exhausted the CPU or memory.
    next_call: Option<Instant>,
}

impl Health {
    /// Records a success, which clears all earlier faults.
    pub fn succeeded(&mut self) {
        *self = Health { succeeded: true, is_proven: true, ..Health::default() };
    }

    /// Notes that the version has delivered a message in another process. Unlike a success, that clears no faults.
    #[doc(hidden)]
    pub fn prove(&mut self) {
        self.is_proven = !self.was_denied;
    }

    /// Notes that it was denied a host or a secret. This process may lack a secret that the others had, so their
    /// successes no longer count.
    #[doc(hidden)]
    pub fn note_denial(&mut self) {
        self.was_denied = !self.succeeded;
        self.is_proven = self.succeeded;
    }

    /// Whether this version has delivered a message in this process.
    pub fn has_succeeded(&self) -> bool {
        self.succeeded
    }

    /// Records a fault and returns who is to blame. Don't call it for deadlines, which the target may have caused.
    pub fn record(&mut self, fault: Fault, now: Instant) -> Blame {
        if fault.had_effects && fault.target_failed {
            return Blame::Message;
        }
        let is_new_message = fault.is_new_message && !self.messages.contains(&fault.message);
        if is_new_message && self.messages.len() < MESSAGES_MAX as usize {
            self.messages.push(fault.message);
        }
        self.faults = Some(Streak::after(self.faults, is_new_message, now));
        // A pause as long as the call leaves at least half of a core to other plugins.
        self.next_call = fault.exhausted.map(|cpu| if cpu < PAUSE_MIN { now } else { now + cpu });
        if fault.had_effects {
            self.next_final_attempt.get_or_insert(now + FINAL_ATTEMPT_EVERY);
            return Blame::Message;
        }
        if self.is_parked() { Blame::Plugin } else { Blame::Message }
    }

    /// Records a crash before any request.
    pub fn faulted(&mut self, message: MessageId, now: Instant) -> Blame {
        self.record(Fault::on(message), now)
    }

    /// Records a retry that the plugin asked for before any request, and returns whether it counts as a fault. On a
    /// version that has never succeeded it suggests a wrong setting, but only once it repeats or would be fatal.
    pub fn suspects_retry(&mut self, is_first_attempt: bool, is_final_attempt: bool) -> bool {
        self.unaided_retries = self.unaided_retries.saturating_add(is_first_attempt.into());
        !self.is_proven && (is_final_attempt || self.unaided_retries >= MESSAGES_MAX)
    }

    /// Returns whether a message may make its final attempt now, and counts it. A parked version whose faults have
    /// effects would otherwise dead-letter a backlog at full speed.
    pub fn admits_final_attempt(&mut self, now: Instant) -> bool {
        match self.next_final_attempt.filter(|_| self.is_parked()) {
            Some(next) if now < next => return false,
            Some(_) => self.next_final_attempt = Some(now + FINAL_ATTEMPT_EVERY),
            None => {}
        }
        true
    }

    pub fn admission(&self, now: Instant) -> Admission {
        match self.next_call {
            _ if !self.is_parked() => Admission::Open,
            Some(until) if now < until => Admission::Parked { until },
            _ => Admission::Trial,
        }
    }

    pub fn is_parked(&self) -> bool {
        self.faults.is_some_and(|faults| !self.is_proven || faults.messages >= MESSAGES_MAX)
    }

    /// Returns whether it keeps exhausting its CPU or memory, and so gets one call at a time.
    pub fn is_throttled(&self) -> bool {
        self.is_parked() && self.next_call.is_some()
    }

    /// Returns whether it has failed so often that logging each call would flood the log.
    pub fn is_noisy(&self) -> bool {
        self.faults.is_some_and(Streak::is_long)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::moment;

    const SECOND: Duration = Duration::from_secs(1);

    fn new(message: u128) -> Fault {
        Fault::on(MessageId(uuid::Uuid::from_u128(message)))
    }

    fn again(message: u128) -> Fault {
        Fault { is_new_message: false, ..new(message) }
    }

    fn after_a_send(message: u128) -> Fault {
        Fault { had_effects: true, ..new(message) }
    }

    fn proven() -> Health {
        let mut health = Health::default();
        health.succeeded();
        health
    }

    #[test]
    fn a_version_that_never_succeeded_is_parked_at_its_first_fault_and_still_gets_messages() {
        let (mut health, now) = (Health::default(), moment());

        assert_eq!(health.record(new(1), now), Blame::Plugin);
        assert_eq!(health.admission(now), Admission::Trial);
    }

    #[test]
    fn a_proof_from_another_process_blames_a_lone_message_but_not_many() {
        let mut health = Health::default();
        health.record(new(1), moment());

        health.prove();

        let blamed = [again(1), new(2), new(3)].map(|fault| health.record(fault, moment()));
        assert_eq!(blamed, [Blame::Message, Blame::Message, Blame::Plugin]);
    }

    #[test]
    fn retries_of_bad_messages_never_park_a_version_that_has_worked() {
        let mut health = proven();

        assert!((0..100).all(|n| health.record(new(0), moment()) == Blame::Message
            && health.record(again(n), moment()) == Blame::Message));
        assert_eq!(health.admission(moment()), Admission::Open);
    }

    #[test]
    fn three_new_messages_in_a_row_park_a_version_until_a_success() {
        let mut health = proven();

        let blamed = [new(1), new(2), new(3), again(1)].map(|fault| health.record(fault, moment()));
        health.succeeded();

        assert_eq!(blamed, [Blame::Message, Blame::Message, Blame::Plugin, Blame::Plugin]);
        assert_eq!(health.record(new(1), moment()), Blame::Message);
    }

    #[test]
    fn a_fault_with_effects_always_uses_an_attempt_and_final_attempts_are_then_paced() {
        let (mut health, now) = (Health::default(), moment());

        assert_eq!(health.record(after_a_send(1), now), Blame::Message);

        let admitted = [now, now + SECOND, now + SECOND, now + 2 * SECOND].map(|at| health.admits_final_attempt(at));
        assert_eq!(admitted, [false, true, false, true]);
        health.succeeded();
        assert!(health.admits_final_attempt(now) && health.admits_final_attempt(now));
    }

    #[test]
    fn throwing_a_targets_rejection_says_nothing_about_the_version() {
        let mut health = Health::default();

        (0..30).for_each(|n| _ = health.record(Fault { target_failed: true, ..after_a_send(n) }, moment()));

        assert!(!health.is_parked() && health.admits_final_attempt(moment()));
    }

    #[test]
    fn a_version_that_keeps_exhausting_its_cpu_pauses_as_long_as_it_ran() {
        let (mut health, now) = (Health::default(), moment());

        health.record(Fault { exhausted: Some(SECOND), ..new(1) }, now);

        assert!(health.is_throttled());
        assert_eq!(health.admission(now), Admission::Parked { until: now + SECOND });
        assert_eq!(health.admission(now + SECOND), Admission::Trial);
    }

    #[test]
    fn a_retry_before_any_request_is_suspect_only_if_it_repeats_or_is_fatal() {
        let mut health = Health::default();

        let suspected = [true, false, false, true, true].map(|is_first| health.suspects_retry(is_first, false));

        assert_eq!(suspected, [false, false, false, false, true]);
        assert!(Health::default().suspects_retry(true, true));
        assert!(!proven().suspects_retry(true, true));
    }
}
