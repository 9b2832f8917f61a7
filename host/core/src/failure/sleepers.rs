//! Decides which of a topic's failed messages are retried before their delay has passed.
//!
//! A *sweep* reads them page by page. It wakes those whose cause has recovered, those that failed on another version of
//! the plugin, and one probe for each cause that is down and that no new message has tried.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::outages::{DOWN_AFTER, Status};
use super::{Dependency, LastAttempt, Outages, Wait};
use crate::MessageId;

/// A result is expected in the table this soon after it was decided.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);

/// The shortest interval between two sweeps that look for the same thing.
const SWEEP_EVERY: Duration = Duration::from_secs(3);

/// The shortest interval between sweeps that look for other relays' messages. It grows with their number.
const SURVEY_EVERY: Duration = Duration::from_secs(30);
const SURVEY_DELAY_PER_MESSAGE: Duration = Duration::from_millis(2);

/// A waiting message's place in its topic. Waking it is fenced by this, so two relays cannot wake it twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// When it is due. Microseconds since the epoch.
    pub due_us: i64,
    pub id: MessageId,
}

/// A message that has failed, and is not due yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sleeper {
    pub position: Position,
    /// `None` if its delay is not the one that a relay gave it, as after a redrive.
    pub last: Option<LastAttempt>,
}

/// What one relay knows of a topic's waiting messages.
#[derive(Debug)]
pub struct Sleepers {
    plugin: Arc<str>,
    digest: Option<Arc<str>>,
    causes: BTreeMap<Dependency, Awaited>,
    /// When to read all of the messages again. Another relay may have left some, and may be gone.
    next_survey: Instant,
    /// How many messages the last survey read.
    surveyed: Option<u32>,
    sweep: Option<Sweep>,
}

/// A cause that messages of the topic wait for.
#[derive(Debug)]
struct Awaited {
    /// When the last of them is due anyway.
    until: Instant,
    /// When one of them was last seen, or should have been written.
    seen_at: Instant,
    /// Whether any of them could be a probe.
    has_probe: bool,
    next_probe: Instant,
    /// The recovery whose messages were woken.
    recovered_at: Option<Instant>,
    /// When a sweep can wake more of that recovery's messages.
    again_at: Option<Instant>,
}

#[derive(Debug)]
struct Sweep {
    started: Instant,
    is_survey: bool,
    after: Option<Position>,
    read: u32,
}

impl Sleepers {
    pub fn new(now: Instant) -> Sleepers {
        Sleepers {
            plugin: Arc::default(),
            digest: None,
            causes: BTreeMap::new(),
            next_survey: now,
            surveyed: None,
            sweep: None,
        }
    }

    /// Notes that a message was given this wait.
    pub fn add(&mut self, wait: &Wait, now: Instant) {
        if wait.earliest_ms < wait.delay_ms {
            self.note(wait, now + WRITTEN_WITHIN, now);
        }
    }

    /// Notes the topic's current plugin. A new version starts a survey.
    pub fn serve(&mut self, plugin: &Arc<str>, digest: Option<&Arc<str>>, now: Instant) {
        if self.digest.as_ref() != digest {
            (self.digest, self.next_survey, self.sweep) = (digest.cloned(), now, None);
        }
        self.plugin.clone_from(plugin);
    }

    /// Returns whether the last survey found no message, and none has failed since.
    pub fn is_empty(&self) -> bool {
        self.surveyed == Some(0) && self.causes.is_empty()
    }

    /// Returns whether a page should be read now, after [`Sleepers::position`].
    pub fn wants_page(&mut self, outages: &mut Outages, now: Instant) -> bool {
        self.causes.retain(|_, awaited| now < awaited.until);
        let is_survey = self.sweep.as_ref().map_or(now >= self.next_survey, |sweep| sweep.is_survey);
        let mut wanted = is_survey;
        for (cause, awaited) in &self.causes {
            wanted |= match outages.status(&self.plugin, *cause, now) {
                Status::Wait => false,
                Status::Probe => awaited.has_probe && now >= awaited.next_probe,
                Status::Recovered(at) => {
                    awaited.recovered_at != Some(at) || awaited.again_at.is_some_and(|at| now >= at)
                }
            };
        }
        self.sweep = wanted.then(|| self.sweep.take().unwrap_or_else(|| self.begin(is_survey, now)));
        wanted
    }

    pub fn position(&self) -> Option<Position> {
        self.sweep.as_ref()?.after
    }

    /// Returns the messages of the next page that are to be woken.
    pub fn choose(&mut self, page: &[Sleeper], is_last: bool, outages: &mut Outages, now: Instant) -> Vec<Position> {
        let Some(mut sweep) = self.sweep.take() else { return Vec::new() };
        let mut wakes =
            |last: &LastAttempt| last.wait.is_some_and(|wait| self.wakes(last, &wait, &sweep, outages, now));
        let woken = page.iter().filter(|sleeper| sleeper.last.as_ref().is_some_and(&mut wakes));
        let woken = woken.map(|sleeper| sleeper.position).collect();
        sweep.after = page.last().map(|sleeper| sleeper.position);
        sweep.read = sweep.read.saturating_add(u32::try_from(page.len()).unwrap_or(u32::MAX));
        match is_last {
            true => self.end(&sweep, outages, now),
            false => self.sweep = Some(sweep),
        }
        woken
    }

    fn begin(&mut self, is_survey: bool, now: Instant) -> Sweep {
        for awaited in self.causes.values_mut() {
            // The sweep sets both anew, unless it ends early.
            if awaited.again_at.take().is_some() {
                awaited.recovered_at = None;
            }
        }
        Sweep { started: now, is_survey, after: None, read: 0 }
    }

    fn wakes(&mut self, last: &LastAttempt, wait: &Wait, sweep: &Sweep, outages: &mut Outages, now: Instant) -> bool {
        if wait.earliest_ms >= wait.delay_ms {
            return false;
        }
        // A message that has failed often shows an outage only after a restart. Later, this relay knows better.
        if sweep.is_survey && (wait.awaits_recovery() || (last.attempt >= DOWN_AFTER && self.surveyed.is_none())) {
            outages.adopt(&self.plugin, wait.cause, last.age, now);
        }
        let is_outdated = self.digest.as_ref().zip(last.digest.as_ref()).is_some_and(|(now, then)| now != then);
        let (status, plugin) = (outages.status(&self.plugin, wait.cause, now), self.plugin.clone());
        let left = Wait { delay_ms: wait.delay_ms.saturating_sub(last.age.as_millis() as u64), ..*wait };
        let awaited = self.note(&left, now, now);
        let too_early = Duration::from_millis(wait.earliest_ms).checked_sub(last.age).filter(|by| !by.is_zero());
        match (status, too_early) {
            (Status::Recovered(at), _) if wait.is_slowed || last.age >= now.saturating_duration_since(at) => {
                let again_at = too_early.map(|by| now + by.max(SWEEP_EVERY));
                awaited.again_at = awaited.again_at.into_iter().chain(again_at).min();
                too_early.is_none()
            }
            // A probe is never ahead of its plain schedule, or the recovery could not wake it.
            (Status::Probe, None) if wait.awaits_recovery() && last.age >= Duration::from_millis(wait.plain_ms) => {
                outages.probed(&plugin, wait.cause, now);
                true
            }
            _ => is_outdated && too_early.is_none(),
        }
    }

    fn end(&mut self, sweep: &Sweep, outages: &mut Outages, now: Instant) {
        if sweep.is_survey {
            self.surveyed = Some(sweep.read);
            self.next_survey = now + SURVEY_EVERY.max(SURVEY_DELAY_PER_MESSAGE.saturating_mul(sweep.read));
        }
        self.causes.retain(|_, awaited| awaited.seen_at >= sweep.started);
        for (cause, awaited) in &mut self.causes {
            match outages.status(&self.plugin, *cause, now) {
                Status::Probe => awaited.next_probe = now + SWEEP_EVERY.max(10 * (now - sweep.started)),
                Status::Recovered(at) if at <= sweep.started => {
                    // The last failures before the recovery may not have been written yet.
                    let written_at = Some(at + WRITTEN_WITHIN).filter(|written_at| *written_at > sweep.started);
                    awaited.again_at = awaited.again_at.into_iter().chain(written_at).min();
                    awaited.recovered_at = Some(at);
                }
                Status::Recovered(_) | Status::Wait => {}
            }
        }
    }

    fn note(&mut self, wait: &Wait, seen_at: Instant, now: Instant) -> &mut Awaited {
        let until = now.checked_add(Duration::from_millis(wait.delay_ms)).unwrap_or(now);
        let new = Awaited { until, seen_at, has_probe: false, next_probe: now, recovered_at: None, again_at: None };
        let awaited = self.causes.entry(wait.cause).or_insert(new);
        (awaited.until, awaited.seen_at) = (awaited.until.max(until), awaited.seen_at.max(seen_at));
        awaited.has_probe |= wait.awaits_recovery();
        awaited
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::failure::{Contacts, moment};

    const SECOND: Duration = Duration::from_secs(1);
    const SLOWED: Wait = Wait {
        cause: Dependency::PLUGIN,
        delay_ms: 600_000,
        earliest_ms: 0,
        plain_ms: 0,
        failing_ms: 0,
        releases: 0,
        is_slowed: true,
    };

    struct Relay {
        sleepers: Sleepers,
        outages: Outages,
        started: Instant,
    }

    impl Relay {
        fn start(digest: &str) -> Relay {
            let (plugin, started) = ("shop".into(), moment());
            let mut sleepers = Sleepers::new(started);
            sleepers.serve(&plugin, Some(&digest.into()), started);
            Relay { sleepers, outages: Outages::default(), started }
        }

        /// Returns which of these messages it wakes at a second. They failed on version "v1", before its start.
        fn woken(&mut self, second: u32, waits: &[Wait]) -> Vec<u128> {
            let (age, now) = (SECOND * (second + 1), self.started + SECOND * second);
            let sleeper = |(number, wait): (u128, &Wait)| Sleeper {
                position: Position { due_us: 0, id: MessageId(Uuid::from_u128(number)) },
                last: Some(LastAttempt { age, digest: Some("v1".into()), wait: Some(*wait), ..LastAttempt::default() }),
            };
            let page: Vec<Sleeper> = (0..).zip(waits).map(sleeper).collect();
            self.sleepers.wants_page(&mut self.outages, now);
            let woken = self.sleepers.choose(&page, true, &mut self.outages, now);
            woken.iter().map(|position| position.id.0.as_u128()).collect()
        }

        fn succeed(&mut self, second: u32) {
            self.outages.succeeded("shop", &Contacts::default(), self.started + SECOND * second);
        }
    }

    #[test]
    fn a_restarted_relay_probes_with_one_message_and_wakes_the_others_after_a_success() {
        let mut relay = Relay::start("v1");
        let waits = [SLOWED, SLOWED, Wait { cause: Dependency::broker("mail"), ..SLOWED }];

        assert_eq!([0, 3, 4].map(|second| relay.woken(second, &waits)), [vec![], vec![0, 2], vec![]]);
        relay.succeed(5);
        assert_eq!(relay.woken(5, &waits), [0, 1]);
    }

    #[test]
    fn a_message_that_is_ahead_of_its_schedule_is_woken_only_once_it_is_not() {
        let mut relay = Relay::start("v1");
        let waits = [Wait { earliest_ms: 20_000, ..SLOWED }];
        relay.woken(0, &waits);
        relay.succeed(1);

        assert_eq!([1, 3, 18, 19].map(|second| relay.woken(second, &waits).len()), [0, 0, 0, 1]);
    }

    #[test]
    fn a_new_version_wakes_what_failed_on_the_old_one_but_shortens_no_requested_delay() {
        let plain = Wait { is_slowed: false, ..SLOWED };

        assert_eq!(Relay::start("v2").woken(0, &[SLOWED, plain, Wait { earliest_ms: 600_000, ..plain }]), [0, 1]);
    }

    #[test]
    fn a_new_version_wakes_a_message_that_failed_alone() {
        let waits = [Wait { cause: Dependency::MESSAGE, is_slowed: false, ..SLOWED }];

        assert_eq!(["v1", "v2"].map(|digest| Relay::start(digest).woken(0, &waits).len()), [0, 1]);
    }

    #[test]
    fn an_ordinary_backoff_delay_is_left_alone() {
        let mut relay = Relay::start("v1");
        let waits = [Wait { is_slowed: false, ..SLOWED }];
        relay.woken(0, &waits);
        relay.succeed(10);

        assert!((10..100).all(|second| relay.woken(second, &waits).is_empty()));
    }
}
