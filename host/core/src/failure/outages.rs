//! Tracks which of each plugin's dependencies are down, and when they recovered.
//!
//! A *dependency* is something that many messages need, such as an HTTP origin or a credential. The
//! one that a failure is attributed to is its *cause*. A *streak* is a dependency's failures in a
//! row. Once it has lasted five seconds, two thresholds apply:
//!
//! - After five failures, a dependency is *down*. Its next success is a recovery, which wakes the
//!   messages that wait for it. If no call tries it for a while, one of them is woken as a *probe*.
//! - After the first attempts of twenty messages have failed, it has an *outage*. Retries are then
//!   *slowed*: they get longer delays than their backoff would give them.
//!
//! To *wake* a message is to make its retry due early. A *scan* reads the waiting retries from the
//! outbox, and asks [`Outages::wake_decision`] which of them to wake.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Contacts, Dependency, LastAttempt, Streak};

/// Failures in a row are ignored until they have lasted this long.
const STREAK_DURATION_MIN: Duration = Duration::from_secs(5);
/// A dependency is down after this many failures in a row. Its next success then wakes the messages
/// that wait for it.
pub(super) const DOWN_AFTER_FAILURES: u32 = 5;
/// Retries are slowed after the first attempts of this many messages in a row have failed.
const SLOWED_AFTER_MESSAGES: u32 = 20;
/// The interval between probes is a sixtieth of the outage so far, within these bounds.
const PROBE_INTERVAL_MIN: Duration = Duration::from_secs(3);
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(15);
/// A dependency is forgotten if it hasn't failed, and nobody has asked whether to wake its
/// messages, for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);
/// The most dependencies of one plugin that are tracked. Messages may name any number of origins.
const DEPENDENCIES_MAX: usize = 100_000;

/// What one relay knows about the dependencies that have failed recently, by plugin. All of the
/// relay's outboxes share it.
#[derive(Debug, Default)]
pub struct Outages {
    plugins: BTreeMap<Arc<str>, BTreeMap<Dependency, DependencyState>>,
    next_cleanup: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct DependencyState {
    streak: Option<Streak>,
    /// The rows of waiting messages show that it was down, and this relay has seen no success
    /// since.
    was_down: bool,
    has_outage: bool,
    /// When a call last failed, or a probe was last woken.
    last_call: Instant,
    /// When a call last failed, or a scan last asked whether to wake its messages.
    last_checked: Instant,
    succeeded_at: Option<Instant>,
    recovered_at: Option<Instant>,
}

/// The state of a dependency after a failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outage {
    /// How long the dependency has been failing for all messages, or `None` if it has no outage.
    pub lasted: Option<Duration>,
    /// Whether this failure starts the outage, and so is the first whose retry is slowed.
    pub is_new: bool,
    /// Whether the dependency has failed so often that logging each failure would flood the log.
    pub is_noisy: bool,
}

/// What to do with the messages that wait for a dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WakeDecision {
    KeepWaiting,
    /// The dependency is down, and no call has tried it recently. Wake one message to try it.
    Probe,
    /// The dependency recovered at this time. Wake its messages.
    Recovered(Instant),
}

impl Outages {
    /// Records a failed attempt.
    pub fn failed(
        &mut self,
        plugin: &Arc<str>,
        cause: Dependency,
        is_first_attempt: bool,
        now: Instant,
    ) -> Outage {
        let Some(state) = self.state_mut(plugin, cause, now) else { return Outage::default() };
        let streak = Streak::after(state.streak, is_first_attempt, now);
        let has_outage =
            streak.messages >= SLOWED_AFTER_MESSAGES && streak.lasted(now) >= STREAK_DURATION_MIN;
        let is_new = has_outage && !state.has_outage;
        *state = DependencyState {
            streak: Some(streak),
            has_outage,
            last_call: now,
            last_checked: now,
            ..*state
        };
        Outage {
            lasted: has_outage.then_some(streak.lasted(now)),
            is_new,
            is_noisy: streak.is_long(),
        }
    }

    /// Records a success of every dependency that a call has used (`contacts`). If that ends an
    /// outage, returns how long the outage lasted.
    pub fn succeeded(
        &mut self,
        plugin: &str,
        contacts: &Contacts,
        now: Instant,
    ) -> Option<Duration> {
        self.clean_up(now);
        let states = self.plugins.get_mut(plugin)?;
        let mut longest_outage = None;
        for dependency in contacts.all() {
            let Some(state) = states.get_mut(&dependency) else { continue };
            if state.is_down(now) {
                state.recovered_at = Some(now);
            }
            if state.has_outage
                && let Some(streak) = state.streak
            {
                longest_outage = longest_outage.max(Some(streak.lasted(now)));
            }
            *state = DependencyState {
                streak: None,
                was_down: false,
                has_outage: false,
                succeeded_at: Some(now),
                ..*state
            };
        }
        longest_outage
    }

    /// Returns whether every call that used the dependency has failed for a while.
    pub fn is_down(&self, plugin: &str, cause: Dependency, now: Instant) -> bool {
        self.plugins
            .get(plugin)
            .and_then(|states| states.get(&cause))
            .is_some_and(|state| state.is_down(now))
    }

    /// Returns whether a message keeps failing although the dependency works for other messages.
    /// `last` is the message's attempt before the one that has just failed.
    pub fn fails_alone(
        &self,
        plugin: &str,
        cause: Dependency,
        last: &LastAttempt,
        now: Instant,
    ) -> bool {
        let Some(state) = self.plugins.get(plugin).and_then(|states| states.get(&cause)) else {
            return false;
        };
        let is_after_last_attempt =
            |at: Option<Instant>| at.is_some_and(|at| now.saturating_duration_since(at) < last.age);
        let keeps_failing = last.attempt >= DOWN_AFTER_FAILURES;
        let works_for_others = is_after_last_attempt(state.succeeded_at) && !state.is_down(now);
        // After a recovery, the woken backlog may overload the target again, which takes a while to
        // notice. So a message of that backlog is not blamed. It belongs to the backlog if it was
        // waiting for a recovery, or if one came during its wait and it wasn't already blamed.
        // A message that was blamed has `Dependency::MESSAGE`, its own content, as its cause.
        let was_in_outage = last.wait.is_some_and(|wait| {
            let was_blamed = wait.cause == Dependency::MESSAGE;
            wait.awaits_recovery() || (!was_blamed && is_after_last_attempt(state.recovered_at))
        });
        keeps_failing && works_for_others && !was_in_outage
    }

    /// Notes a stored message which shows that the dependency was down `age` ago. Another relay may
    /// have written it. It is ignored if this relay has seen a recovery since then.
    pub(super) fn note_stored_outage(
        &mut self,
        plugin: &Arc<str>,
        cause: Dependency,
        age: Duration,
        now: Instant,
    ) {
        let Some(state) = self.state_mut(plugin, cause, now) else { return };
        let has_recovered_since =
            state.recovered_at.is_some_and(|at| now.saturating_duration_since(at) <= age);
        if !has_recovered_since {
            state.was_down = true;
        }
    }

    /// Notes that a message was woken as a probe, so that other topics and outboxes don't probe
    /// too.
    pub(super) fn note_probe(&mut self, plugin: &Arc<str>, cause: Dependency, now: Instant) {
        if let Some(state) = self.state_mut(plugin, cause, now) {
            state.last_call = now;
        }
    }

    pub(super) fn wake_decision(
        &mut self,
        plugin: &str,
        cause: Dependency,
        now: Instant,
    ) -> WakeDecision {
        let Some(state) = self.plugins.get_mut(plugin).and_then(|states| states.get_mut(&cause))
        else {
            return WakeDecision::KeepWaiting;
        };
        state.last_checked = now;
        let lasted = state.streak.map_or(Duration::ZERO, |streak| streak.lasted(now));
        let probe_interval = (lasted / 60).clamp(PROBE_INTERVAL_MIN, PROBE_INTERVAL_MAX);
        // Only a long streak ends a recovery. A few failures may come from bad messages among those
        // that were woken.
        let is_failing_again = state.was_down || state.streak.is_some_and(Streak::is_long);
        match state.recovered_at {
            Some(at) if !is_failing_again => WakeDecision::Recovered(at),
            _ if state.is_down(now) && now >= state.last_call + probe_interval => {
                WakeDecision::Probe
            }
            _ => WakeDecision::KeepWaiting,
        }
    }

    /// Returns the state of a dependency, and starts to track it if it is new. Returns `None` if
    /// the plugin has too many dependencies for that.
    fn state_mut(
        &mut self,
        plugin: &Arc<str>,
        cause: Dependency,
        now: Instant,
    ) -> Option<&mut DependencyState> {
        self.clean_up(now);
        let states = self.plugins.entry(plugin.clone()).or_default();
        if states.len() >= DEPENDENCIES_MAX {
            return states.get_mut(&cause);
        }
        let new = DependencyState {
            streak: None,
            was_down: false,
            has_outage: false,
            last_call: now,
            last_checked: now,
            succeeded_at: None,
            recovered_at: None,
        };
        Some(states.entry(cause).or_insert(new))
    }

    /// Forgets the dependencies that are no longer of interest. It runs at most once a minute.
    fn clean_up(&mut self, now: Instant) {
        if self.next_cleanup.is_some_and(|next| now < next) {
            return;
        }
        self.next_cleanup = Some(now + FORGOTTEN_AFTER / 60);
        self.plugins.retain(|_, states| {
            states.retain(|_, state| now < state.last_checked + FORGOTTEN_AFTER);
            !states.is_empty()
        });
    }
}

impl DependencyState {
    fn is_down(&self, now: Instant) -> bool {
        self.was_down
            || self.streak.is_some_and(|streak| {
                streak.failures >= DOWN_AFTER_FAILURES && streak.lasted(now) >= STREAK_DURATION_MIN
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::{Wait, test_start};

    fn using(dependency: Dependency) -> Contacts {
        let mut contacts = Contacts::default();
        contacts.add(dependency);
        contacts
    }

    #[test]
    fn an_outage_needs_many_failed_first_attempts_over_several_seconds() {
        let plugin = "shop".into();
        let cause = Dependency::PLUGIN;
        let now = test_start();
        let after = |is_first, lasted| {
            let mut outages = Outages::default();
            (0..SLOWED_AFTER_MESSAGES)
                .for_each(|_| _ = outages.failed(&plugin, cause, is_first, now));
            outages.failed(&plugin, cause, is_first, now + lasted).lasted
        };

        assert_eq!(
            [
                after(true, STREAK_DURATION_MIN),
                after(true, STREAK_DURATION_MIN / 2),
                after(false, STREAK_DURATION_MIN)
            ],
            [Some(STREAK_DURATION_MIN), None, None]
        );
    }

    #[test]
    fn an_outage_ends_only_with_a_success_that_used_its_dependency() {
        let plugin = "shop".into();
        let now = test_start();
        let mut outages = Outages::default();
        let down = Dependency::origin(&"a");
        let other = Dependency::origin(&"b");
        let later = now + STREAK_DURATION_MIN;
        (0..DOWN_AFTER_FAILURES).for_each(|_| _ = outages.failed(&plugin, down, true, now));

        outages.succeeded(&plugin, &using(other), later);
        outages.succeeded("mail", &using(down), later);
        assert_eq!(outages.wake_decision(&plugin, down, later), WakeDecision::Probe);

        outages.succeeded(&plugin, &using(down), later);
        assert_eq!(outages.wake_decision(&plugin, down, later), WakeDecision::Recovered(later));
    }

    #[test]
    fn a_message_fails_alone_only_if_it_has_failed_often_and_others_have_succeeded_meanwhile() {
        let plugin = "shop".into();
        let cause = Dependency::PLUGIN;
        let now = test_start();
        let fails_alone = |outages: &Outages, attempt, age| {
            outages.fails_alone(
                "shop",
                cause,
                &LastAttempt { attempt, age, ..LastAttempt::default() },
                now + STREAK_DURATION_MIN,
            )
        };
        let mut outages = Outages::default();

        outages.failed(&plugin, cause, false, now);
        assert!(
            !fails_alone(&outages, DOWN_AFTER_FAILURES, 2 * STREAK_DURATION_MIN),
            "nothing has succeeded"
        );

        outages.succeeded(&plugin, &Contacts::default(), now);
        assert!(fails_alone(&outages, DOWN_AFTER_FAILURES, 2 * STREAK_DURATION_MIN));
        assert!(
            !fails_alone(&outages, DOWN_AFTER_FAILURES - 1, 2 * STREAK_DURATION_MIN),
            "it may just be unlucky"
        );
        assert!(
            !fails_alone(&outages, DOWN_AFTER_FAILURES, STREAK_DURATION_MIN / 2),
            "the success came before its last attempt"
        );

        (0..DOWN_AFTER_FAILURES).for_each(|_| _ = outages.failed(&plugin, cause, true, now));
        assert!(
            !fails_alone(&outages, DOWN_AFTER_FAILURES, 2 * STREAK_DURATION_MIN),
            "an outage has begun"
        );
    }

    #[test]
    fn a_backlog_that_takes_its_target_down_again_is_not_blamed_on_its_messages() {
        let plugin = "shop".into();
        let cause = Dependency::PLUGIN;
        let now = test_start();
        let fails_alone = |failures_seen, wait| {
            let mut outages = Outages::default();
            (0..failures_seen).for_each(|_| _ = outages.failed(&plugin, cause, true, now));
            outages.succeeded(&plugin, &Contacts::default(), now + STREAK_DURATION_MIN);
            let last = LastAttempt {
                attempt: DOWN_AFTER_FAILURES,
                age: STREAK_DURATION_MIN,
                wait: Some(wait),
                ..LastAttempt::default()
            };
            outages.fails_alone(&plugin, cause, &last, now + STREAK_DURATION_MIN)
        };

        assert!(!fails_alone(DOWN_AFTER_FAILURES, Wait::default()));
        assert!(
            !fails_alone(1, Wait { is_slowed: true, ..Wait::default() }),
            "another relay saw the outage"
        );
        assert!(
            fails_alone(
                DOWN_AFTER_FAILURES,
                Wait { cause: Dependency::MESSAGE, ..Wait::default() }
            ),
            "it was bad before"
        );
    }

    #[test]
    fn isolated_failures_are_forgotten() {
        let plugin = "shop".into();
        let now = test_start();
        let mut outages = Outages::default();

        outages.failed(&plugin, Dependency::PLUGIN, true, now);
        outages.failed(&plugin, Dependency::origin(&"never used again"), true, now);
        outages.succeeded(&plugin, &Contacts::default(), now);
        assert_eq!(
            outages.wake_decision(&plugin, Dependency::PLUGIN, now),
            WakeDecision::KeepWaiting
        );

        outages.succeeded(&plugin, &Contacts::default(), now + FORGOTTEN_AFTER);
        assert!(outages.plugins.is_empty());
    }
}
