//! Decides which of a topic's failed messages are *woken*, that is, retried before their delay has
//! passed.
//!
//! The relay *scans* the delayed messages page by page. A scan wakes:
//!
//! - the messages whose cause of failure has recovered,
//! - the messages that failed on another version of the plugin,
//! - one message or batch as a *probe* for each cause that is down and that no other call has tried
//!   recently.
//!
//! A scan runs when a known cause has recovered or needs a probe. A *discovery scan* also runs at
//! the start, for a new plugin version, and periodically. It finds the messages that other relays
//! have delayed, since those relays may have stopped.
//!
//! Each delayed message stores a [`Wait`]. Its *plain schedule* is when its attempts would happen
//! with backoff alone. It is *slowed* if its delay is longer than that because its cause is down.
//! It *awaits recovery* if it is slowed, or was released without using an attempt.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::outages::{DOWN_AFTER_FAILURES, WakeDecision};
use super::{Dependency, LastAttempt, Outages, Wait};
use crate::MessageId;

/// An attempt's result is expected to be written to the table within this time.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);

/// The shortest interval between two scans for the same purpose.
const SCAN_INTERVAL_MIN: Duration = Duration::from_secs(3);

/// The interval between discovery scans is at least this long, and grows with the number of
/// messages that the last one read.
const DISCOVERY_INTERVAL_MIN: Duration = Duration::from_secs(30);
const DISCOVERY_INTERVAL_PER_MESSAGE: Duration = Duration::from_millis(2);

/// A message's place in its topic, in the order of due times. Waking a message only succeeds if it
/// is still at this position, so two relays cannot both wake it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// When the message is due, in microseconds since the epoch.
    pub due_us: i64,
    pub id: MessageId,
}

/// A message that has failed, and is not due yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayedMessage {
    pub position: Position,
    /// The attempt that caused the delay. `None` if the due time was changed since, as by a
    /// redrive.
    pub last: Option<LastAttempt>,
}

/// Plans one relay's scans of one topic. It remembers the causes that messages wait for, but not
/// the messages themselves.
///
/// The caller asks [`EarlyRetries::wants_page`], reads a page after [`EarlyRetries::position`], and
/// wakes the messages that [`EarlyRetries::choose`] returns.
#[derive(Debug)]
pub struct EarlyRetries {
    plugin: Arc<str>,
    /// The plugin's current version.
    digest: Option<Arc<str>>,
    /// How many messages a probe may have.
    messages_per_call: usize,
    causes: BTreeMap<Dependency, AwaitedCause>,
    /// When the next discovery scan is due.
    next_discovery: Instant,
    /// How many messages the last discovery scan read. `None` until the first has ended.
    last_discovery_count: Option<u32>,
    /// The scan in progress.
    scan: Option<Scan>,
}

/// A cause that messages of the topic wait for.
#[derive(Debug)]
struct AwaitedCause {
    /// When the last of these messages is due without being woken.
    last_due_at: Instant,
    /// When a scan last saw one of these messages, or by when the newest should be in the table.
    seen_at: Instant,
    /// Whether any of these messages could be woken as a probe.
    has_probe_candidate: bool,
    next_probe: Instant,
    /// How many more messages fit into the probe that the current scan has woken.
    probe_room: usize,
    /// The time of the last recovery for which a scan was completed.
    handled_recovery: Option<Instant>,
    /// When to scan again for that recovery, because some messages could not be woken yet.
    rescan_at: Option<Instant>,
}

#[derive(Debug)]
struct Scan {
    started: Instant,
    is_discovery: bool,
    /// The last message of the previous page.
    after: Option<Position>,
    messages_read: u32,
}

impl AwaitedCause {
    /// Schedules another scan for the recovery, unless an earlier one is scheduled.
    fn schedule_rescan(&mut self, at: Instant) {
        self.rescan_at = Some(self.rescan_at.map_or(at, |scheduled| scheduled.min(at)));
    }
}

impl EarlyRetries {
    pub fn new(now: Instant) -> EarlyRetries {
        EarlyRetries {
            plugin: Arc::default(),
            digest: None,
            messages_per_call: 1,
            causes: BTreeMap::new(),
            next_discovery: now,
            last_discovery_count: None,
            scan: None,
        }
    }

    /// Notes that this relay has delayed a message. It is ignored if it may not be woken early.
    pub fn add(&mut self, wait: &Wait, now: Instant) {
        if may_be_woken(wait) {
            self.track_cause(wait, now + WRITTEN_WITHIN, now);
        }
    }

    /// Sets the topic's current plugin and version. A new version starts a discovery scan.
    pub fn serve(&mut self, plugin: &Arc<str>, digest: Option<&Arc<str>>, now: Instant) {
        if self.digest.as_ref() != digest {
            self.digest = digest.cloned();
            self.next_discovery = now;
            self.scan = None;
        }
        self.plugin.clone_from(plugin);
    }

    /// Lets each probe be a batch. Probes of one message would split the failed batches, whose
    /// parts would then each need a call.
    pub fn set_messages_per_call(&mut self, count: usize) {
        self.messages_per_call = count;
    }

    /// Returns whether the last discovery scan found no message, and none has failed since.
    pub fn is_empty(&self) -> bool {
        self.last_discovery_count == Some(0) && self.causes.is_empty()
    }

    /// Returns whether the caller should read a page now. It starts a scan if one is needed, and
    /// abandons one that is no longer needed.
    pub fn wants_page(&mut self, outages: &mut Outages, now: Instant) -> bool {
        self.causes.retain(|_, awaited| now < awaited.last_due_at);
        let is_discovery = match &self.scan {
            Some(scan) => scan.is_discovery,
            None => now >= self.next_discovery,
        };
        let mut needs_scan = is_discovery;
        for (cause, awaited) in &self.causes {
            needs_scan |= match outages.wake_decision(&self.plugin, *cause, now) {
                WakeDecision::KeepWaiting => false,
                WakeDecision::Probe => awaited.has_probe_candidate && now >= awaited.next_probe,
                WakeDecision::Recovered(at) => {
                    awaited.handled_recovery != Some(at)
                        || awaited.rescan_at.is_some_and(|at| now >= at)
                }
            };
        }
        if !needs_scan {
            self.scan = None;
        } else if self.scan.is_none() {
            self.scan = Some(self.begin_scan(is_discovery, now));
        }
        needs_scan
    }

    /// Returns the position after which the next page starts, or `None` for the first page.
    pub fn position(&self) -> Option<Position> {
        self.scan.as_ref()?.after
    }

    /// Returns which messages of `page` to wake. `is_last` says that it is the last page, which
    /// ends the scan.
    pub fn choose(
        &mut self,
        page: &[DelayedMessage],
        is_last: bool,
        outages: &mut Outages,
        now: Instant,
    ) -> Vec<Position> {
        let Some(mut scan) = self.scan.take() else { return Vec::new() };
        let mut woken = Vec::new();
        for message in page {
            if let Some(last) = &message.last
                && let Some(wait) = &last.wait
                && self.should_wake(last, wait, &scan, outages, now)
            {
                woken.push(message.position);
            }
        }
        scan.after = page.last().map(|message| message.position);
        scan.messages_read =
            scan.messages_read.saturating_add(u32::try_from(page.len()).unwrap_or(u32::MAX));
        if is_last {
            self.end_scan(&scan, outages, now);
        } else {
            self.scan = Some(scan);
        }
        woken
    }

    fn begin_scan(&mut self, is_discovery: bool, now: Instant) -> Scan {
        for awaited in self.causes.values_mut() {
            awaited.probe_room = 0;
            // This scan takes the place of any scheduled rescan. Mark the recovery as not handled
            // until the scan has ended, so that the rescan isn't lost if this scan is abandoned.
            if awaited.rescan_at.take().is_some() {
                awaited.handled_recovery = None;
            }
        }
        Scan { started: now, is_discovery, after: None, messages_read: 0 }
    }

    /// Returns whether to wake a message, and records the cause that it waits for.
    fn should_wake(
        &mut self,
        last: &LastAttempt,
        wait: &Wait,
        scan: &Scan,
        outages: &mut Outages,
        now: Instant,
    ) -> bool {
        if !may_be_woken(wait) {
            return false;
        }

        // Learn about outages from the stored messages. A high attempt number only counts as
        // evidence in the first scan after a start. Later, this relay's own calls are better
        // evidence.
        let is_first_discovery = self.last_discovery_count.is_none();
        let suggests_outage =
            wait.awaits_recovery() || (is_first_discovery && last.attempt >= DOWN_AFTER_FAILURES);
        if scan.is_discovery && suggests_outage {
            outages.note_stored_outage(&self.plugin, wait.cause, last.age, now);
        }

        let failed_on_other_version = self
            .digest
            .as_ref()
            .zip(last.digest.as_ref())
            .is_some_and(|(current, called)| current != called);
        let decision = outages.wake_decision(&self.plugin, wait.cause, now);
        let plugin = self.plugin.clone();
        // The times in `wait` count from the last attempt, so subtract its age.
        let remaining =
            Wait { delay_ms: wait.delay_ms.saturating_sub(last.age.as_millis() as u64), ..*wait };
        let too_early_by = Duration::from_millis(wait.earliest_ms).saturating_sub(last.age);
        let may_wake_now = too_early_by.is_zero();
        let is_due_on_plain_schedule = last.age >= Duration::from_millis(wait.plain_ms);
        // A message may be at most one attempt ahead of its plain schedule. If a probe used that
        // early attempt and failed, the recovery could not wake the message. So a probe must
        // already be due on its plain schedule.
        let can_probe = may_wake_now && wait.awaits_recovery() && is_due_on_plain_schedule;
        let messages_per_call = self.messages_per_call;
        let failed_before = |at: Instant| last.age >= now.saturating_duration_since(at);
        let awaited = self.track_cause(&remaining, now, now);
        match decision {
            // A message that failed after the recovery keeps its delay, unless it was slowed.
            WakeDecision::Recovered(at) if wait.is_slowed || failed_before(at) => {
                if !may_wake_now {
                    awaited.schedule_rescan(now + too_early_by.max(SCAN_INTERVAL_MIN));
                }
                may_wake_now
            }
            WakeDecision::Probe if can_probe => {
                outages.note_probe(&plugin, wait.cause, now);
                awaited.probe_room = messages_per_call.saturating_sub(1);
                true
            }
            WakeDecision::KeepWaiting if can_probe && awaited.probe_room > 0 => {
                awaited.probe_room -= 1;
                true
            }
            _ => failed_on_other_version && may_wake_now,
        }
    }

    fn end_scan(&mut self, scan: &Scan, outages: &mut Outages, now: Instant) {
        if scan.is_discovery {
            self.last_discovery_count = Some(scan.messages_read);
            self.next_discovery = now
                + DISCOVERY_INTERVAL_MIN
                    .max(DISCOVERY_INTERVAL_PER_MESSAGE.saturating_mul(scan.messages_read));
        }
        // Forget the causes for which the scan found no message.
        self.causes.retain(|_, awaited| awaited.seen_at >= scan.started);
        for (cause, awaited) in &mut self.causes {
            match outages.wake_decision(&self.plugin, *cause, now) {
                // A probe is still needed. Scanning for one may use about a tenth of the time.
                WakeDecision::Probe => {
                    let scan_duration = now - scan.started;
                    awaited.next_probe = now + SCAN_INTERVAL_MIN.max(10 * scan_duration);
                }
                WakeDecision::Recovered(at) if at <= scan.started => {
                    // If the scan started soon after the recovery, the last failures before it may
                    // not have been in the table yet. Scan again once they are.
                    let written_at = at + WRITTEN_WITHIN;
                    if written_at > scan.started {
                        awaited.schedule_rescan(written_at);
                    }
                    awaited.handled_recovery = Some(at);
                }
                WakeDecision::Recovered(_) | WakeDecision::KeepWaiting => {}
            }
        }
    }

    /// Records that a message waits for `wait.cause`, and returns the entry of that cause.
    fn track_cause(&mut self, wait: &Wait, seen_at: Instant, now: Instant) -> &mut AwaitedCause {
        let last_due_at = now.checked_add(Duration::from_millis(wait.delay_ms)).unwrap_or(now);
        let new = AwaitedCause {
            last_due_at,
            seen_at,
            has_probe_candidate: false,
            next_probe: now,
            probe_room: 0,
            handled_recovery: None,
            rescan_at: None,
        };
        let awaited = self.causes.entry(wait.cause).or_insert(new);
        awaited.last_due_at = awaited.last_due_at.max(last_due_at);
        awaited.seen_at = awaited.seen_at.max(seen_at);
        awaited.has_probe_candidate |= wait.awaits_recovery();
        awaited
    }
}

/// Returns whether a message may be woken at any time before it is due.
fn may_be_woken(wait: &Wait) -> bool {
    wait.earliest_ms < wait.delay_ms
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::failure::{Contacts, test_start};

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
        early_retries: EarlyRetries,
        outages: Outages,
        started: Instant,
    }

    impl Relay {
        fn start(digest: &str) -> Relay {
            let plugin = "shop".into();
            let started = test_start();
            let mut early_retries = EarlyRetries::new(started);
            early_retries.serve(&plugin, Some(&digest.into()), started);
            Relay { early_retries, outages: Outages::default(), started }
        }

        /// Returns the indexes of the messages that the relay wakes `second` seconds after its
        /// start. They all failed on version "v1", one second before the start.
        fn woken(&mut self, second: u32, waits: &[Wait]) -> Vec<u128> {
            let age = SECOND * (second + 1);
            let now = self.started + SECOND * second;
            let message = |(number, wait): (u128, &Wait)| DelayedMessage {
                position: Position { due_us: 0, id: MessageId(Uuid::from_u128(number)) },
                last: Some(LastAttempt {
                    age,
                    digest: Some("v1".into()),
                    wait: Some(*wait),
                    ..LastAttempt::default()
                }),
            };
            let page: Vec<DelayedMessage> = (0..).zip(waits).map(message).collect();
            self.early_retries.wants_page(&mut self.outages, now);
            let woken = self.early_retries.choose(&page, true, &mut self.outages, now);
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

        assert_eq!(
            [0, 3, 4].map(|second| relay.woken(second, &waits)),
            [vec![], vec![0, 2], vec![]]
        );
        relay.succeed(5);
        assert_eq!(relay.woken(5, &waits), [0, 1]);
    }

    #[test]
    fn a_plugin_with_batches_probes_with_one_batch_of_messages_that_backoff_would_retry() {
        let mut relay = Relay::start("v1");
        relay.early_retries.set_messages_per_call(3);
        let backing_off = Wait { plain_ms: 60_000, ..SLOWED };
        let waits = [SLOWED, backing_off, SLOWED, SLOWED, SLOWED];

        assert_eq!(
            [0, 3, 4].map(|second| relay.woken(second, &waits)),
            [vec![], vec![0, 2, 3], vec![]]
        );
    }

    #[test]
    fn a_recovery_wakes_a_message_only_after_its_earliest_time() {
        let mut relay = Relay::start("v1");
        let waits = [Wait { earliest_ms: 20_000, ..SLOWED }];
        relay.woken(0, &waits);
        relay.succeed(1);

        assert_eq!([1, 3, 18, 19].map(|second| relay.woken(second, &waits).len()), [0, 0, 0, 1]);
    }

    #[test]
    fn a_new_version_wakes_the_old_versions_failures_but_shortens_no_requested_delay() {
        let plain = Wait { is_slowed: false, ..SLOWED };

        assert_eq!(
            Relay::start("v2").woken(0, &[SLOWED, plain, Wait { earliest_ms: 600_000, ..plain }]),
            [0, 1]
        );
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
