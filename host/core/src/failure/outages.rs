//! Tracks which of each plugin's dependencies are down, and when they recovered.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Contacts, Dependency, LastAttempt, Streak};

/// Failures in a row mean nothing until they have lasted this long.
const LASTING: Duration = Duration::from_secs(5);
/// A dependency is down after this many failures in a row. Its next success then wakes the messages that wait for it.
pub(super) const DOWN_AFTER: u32 = 5;
/// Retries are slowed after the first attempts of this many messages in a row have failed.
const SLOWED_AFTER: u32 = 20;
/// The shortest and the longest interval between probes. It is a sixtieth of the outage so far.
const PROBE_EVERY: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(15));
/// A dependency is forgotten after this long without a call or a look at it.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);
/// The most dependencies of one plugin that are tracked. Messages may name any number of origins.
const DEPENDENCIES_MAX: usize = 100_000;

/// What one relay has seen of the dependencies that failed lately. Its outboxes share it.
#[derive(Debug, Default)]
pub struct Outages {
    plugins: BTreeMap<Arc<str>, BTreeMap<Dependency, Record>>,
    next_cleanup: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Record {
    streak: Option<Streak>,
    /// The rows of waiting messages show that it was down, and this relay has seen no success since.
    was_down: bool,
    is_slowed: bool,
    last_call: Instant,
    last_look: Instant,
    succeeded_at: Option<Instant>,
    recovered_at: Option<Instant>,
}

/// The state of a dependency after a failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outage {
    /// How long it has been failing for all messages, if it has.
    pub lasted: Option<Duration>,
    /// Whether this failure is the first that is slowed.
    pub is_new: bool,
    /// Whether it has failed so often that logging each failure would flood the log.
    pub is_noisy: bool,
}

/// What to do with the messages that wait for a dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Wait,
    /// It is down, and no call has tried it lately.
    Probe,
    Recovered(Instant),
}

impl Outages {
    /// Records a failed attempt.
    pub fn failed(&mut self, plugin: &Arc<str>, cause: Dependency, is_first_attempt: bool, now: Instant) -> Outage {
        let Some(record) = self.record(plugin, cause, now) else { return Outage::default() };
        let streak = Streak::after(record.streak, is_first_attempt, now);
        let lasted = Some(streak.lasted(now)).filter(|lasted| streak.messages >= SLOWED_AFTER && *lasted >= LASTING);
        let is_new = lasted.is_some() && !record.is_slowed;
        *record =
            Record { streak: Some(streak), is_slowed: lasted.is_some(), last_call: now, last_look: now, ..*record };
        Outage { lasted, is_new, is_noisy: streak.is_long() }
    }

    /// Records a success, and returns how long the outage that it ends had lasted, if retries were slowed.
    pub fn succeeded(&mut self, plugin: &str, contacts: &Contacts, now: Instant) -> Option<Duration> {
        self.clean_up(now);
        let (records, mut ended) = (self.plugins.get_mut(plugin)?, None);
        for dependency in contacts.all() {
            let Some(record) = records.get_mut(&dependency) else { continue };
            if record.is_down(now) {
                record.recovered_at = Some(now);
            }
            ended = ended.max(record.streak.filter(|_| record.is_slowed).map(|streak| streak.lasted(now)));
            *record = Record { streak: None, was_down: false, is_slowed: false, succeeded_at: Some(now), ..*record };
        }
        ended
    }

    /// Returns whether every call that used the dependency has failed for a while.
    #[doc(hidden)]
    pub fn is_down(&self, plugin: &str, cause: Dependency, now: Instant) -> bool {
        self.plugins.get(plugin).and_then(|records| records.get(&cause)).is_some_and(|record| record.is_down(now))
    }

    /// Returns whether a message keeps failing although the dependency works for others. `last` is its attempt before the one
    /// that has just failed.
    #[doc(hidden)]
    pub fn fails_alone(&self, plugin: &str, cause: Dependency, last: &LastAttempt, now: Instant) -> bool {
        let Some(record) = self.plugins.get(plugin).and_then(|records| records.get(&cause)) else { return false };
        let is_since_last = |at: Option<Instant>| at.is_some_and(|at| now.saturating_duration_since(at) < last.age);
        // The backlog of an outage may take its target down again, which takes a while to notice.
        let was_in_outage = last.wait.is_some_and(|wait| {
            wait.awaits_recovery() || (wait.cause != Dependency::MESSAGE && is_since_last(record.recovered_at))
        });
        last.attempt >= DOWN_AFTER && is_since_last(record.succeeded_at) && !was_in_outage && !record.is_down(now)
    }

    /// Notes that a message has been waiting for `age` for a dependency that was down, perhaps for another relay.
    pub(super) fn adopt(&mut self, plugin: &Arc<str>, cause: Dependency, age: Duration, now: Instant) {
        let Some(record) = self.record(plugin, cause, now) else { return };
        record.was_down |= record.recovered_at.is_none_or(|at| now.saturating_duration_since(at) > age);
    }

    /// Notes that a message was woken as a probe, so that other topics and outboxes send none.
    pub(super) fn probed(&mut self, plugin: &Arc<str>, cause: Dependency, now: Instant) {
        if let Some(record) = self.record(plugin, cause, now) {
            record.last_call = now;
        }
    }

    pub(super) fn status(&mut self, plugin: &str, cause: Dependency, now: Instant) -> Status {
        let Some(record) = self.plugins.get_mut(plugin).and_then(|records| records.get_mut(&cause)) else {
            return Status::Wait;
        };
        record.last_look = now;
        let lasted = record.streak.map_or(Duration::ZERO, |streak| streak.lasted(now));
        match record.recovered_at {
            // A few failures don't end a recovery, since some of the woken messages may be bad.
            Some(at) if !record.was_down && !record.streak.is_some_and(Streak::is_long) => Status::Recovered(at),
            _ if record.is_down(now) && now >= record.last_call + (lasted / 60).clamp(PROBE_EVERY.0, PROBE_EVERY.1) => {
                Status::Probe
            }
            _ => Status::Wait,
        }
    }

    fn record(&mut self, plugin: &Arc<str>, cause: Dependency, now: Instant) -> Option<&mut Record> {
        self.clean_up(now);
        let records = self.plugins.entry(plugin.clone()).or_default();
        if records.len() >= DEPENDENCIES_MAX {
            return records.get_mut(&cause);
        }
        let new = Record {
            streak: None,
            was_down: false,
            is_slowed: false,
            last_call: now,
            last_look: now,
            succeeded_at: None,
            recovered_at: None,
        };
        Some(records.entry(cause).or_insert(new))
    }

    fn clean_up(&mut self, now: Instant) {
        if self.next_cleanup.is_some_and(|next| now < next) {
            return;
        }
        self.next_cleanup = Some(now + FORGOTTEN_AFTER / 60);
        self.plugins.retain(|_, records| {
            records.retain(|_, record| now < record.last_look + FORGOTTEN_AFTER);
            !records.is_empty()
        });
    }
}

impl Record {
    fn is_down(&self, now: Instant) -> bool {
        self.was_down
            || self.streak.is_some_and(|streak| streak.failures >= DOWN_AFTER && streak.lasted(now) >= LASTING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::{Wait, moment};

    fn using(dependency: Dependency) -> Contacts {
        let mut contacts = Contacts::default();
        contacts.add(dependency);
        contacts
    }

    #[test]
    fn only_lasting_failures_of_many_first_attempts_are_an_outage() {
        let (plugin, cause, now) = ("shop".into(), Dependency::PLUGIN, moment());
        let after = |is_first, lasted| {
            let mut outages = Outages::default();
            (0..SLOWED_AFTER).for_each(|_| _ = outages.failed(&plugin, cause, is_first, now));
            outages.failed(&plugin, cause, is_first, now + lasted).lasted
        };

        assert_eq!(
            [after(true, LASTING), after(true, LASTING / 2), after(false, LASTING)],
            [Some(LASTING), None, None]
        );
    }

    #[test]
    fn an_outage_ends_only_with_a_success_that_used_its_dependency() {
        let (plugin, now, mut outages) = ("shop".into(), moment(), Outages::default());
        let (down, other, later) = (Dependency::origin(&"a"), Dependency::origin(&"b"), now + LASTING);
        (0..DOWN_AFTER).for_each(|_| _ = outages.failed(&plugin, down, true, now));

        outages.succeeded(&plugin, &using(other), later);
        outages.succeeded("mail", &using(down), later);
        assert_eq!(outages.status(&plugin, down, later), Status::Probe);

        outages.succeeded(&plugin, &using(down), later);
        assert_eq!(outages.status(&plugin, down, later), Status::Recovered(later));
    }

    #[test]
    fn a_message_fails_alone_only_if_it_has_failed_often_and_others_have_succeeded_meanwhile() {
        let plugin = "shop".into();
        let cause = Dependency::PLUGIN;
        let now = moment();
        let fails_alone = |outages: &Outages, attempt, age| {
            outages.fails_alone("shop", cause, &LastAttempt { attempt, age, ..LastAttempt::default() }, now + LASTING)
        };
        let mut outages = Outages::default();

        outages.failed(&plugin, cause, false, now);
        assert!(!fails_alone(&outages, DOWN_AFTER, 2 * LASTING), "nothing has succeeded");

        outages.succeeded(&plugin, &Contacts::default(), now);
        assert!(fails_alone(&outages, DOWN_AFTER, 2 * LASTING));
        assert!(!fails_alone(&outages, DOWN_AFTER - 1, 2 * LASTING), "it may just be unlucky");
        assert!(!fails_alone(&outages, DOWN_AFTER, LASTING / 2), "the success came before its last attempt");

        (0..DOWN_AFTER).for_each(|_| _ = outages.failed(&plugin, cause, true, now));
        assert!(!fails_alone(&outages, DOWN_AFTER, 2 * LASTING), "an outage has begun");
    }

    #[test]
    fn a_target_that_goes_down_again_makes_no_message_of_its_backlog_fail_alone() {
        let plugin = "shop".into();
        let cause = Dependency::PLUGIN;
        let now = moment();
        let fails_alone = |failures_seen, wait| {
            let mut outages = Outages::default();
            (0..failures_seen).for_each(|_| _ = outages.failed(&plugin, cause, true, now));
            outages.succeeded(&plugin, &Contacts::default(), now + LASTING);
            let last = LastAttempt { attempt: DOWN_AFTER, age: LASTING, wait: Some(wait), ..LastAttempt::default() };
            outages.fails_alone(&plugin, cause, &last, now + LASTING)
        };

        assert!(!fails_alone(DOWN_AFTER, Wait::default()));
        assert!(!fails_alone(1, Wait { is_slowed: true, ..Wait::default() }), "another relay saw the outage");
        assert!(fails_alone(DOWN_AFTER, Wait { cause: Dependency::MESSAGE, ..Wait::default() }), "it was bad before");
    }

    #[test]
    fn scattered_failures_leave_nothing_behind() {
        let (plugin, now, mut outages) = ("shop".into(), moment(), Outages::default());

        outages.failed(&plugin, Dependency::PLUGIN, true, now);
        outages.failed(&plugin, Dependency::origin(&"never used again"), true, now);
        outages.succeeded(&plugin, &Contacts::default(), now);
        assert_eq!(outages.status(&plugin, Dependency::PLUGIN, now), Status::Wait);

        outages.succeeded(&plugin, &Contacts::default(), now + FORGOTTEN_AFTER);
        assert!(outages.plugins.is_empty());
    }
}
