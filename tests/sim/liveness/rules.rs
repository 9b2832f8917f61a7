//! Records every message and call of a run, and checks the rules of the failure policy on them. The
//! numbers of the rules are those in `host/core/src/failure/mod.rs`.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use outboxd_core::{Attempt, Jitter, MessageId, Order};
use tokio::time::Instant;

use super::MINUTE;
use super::plan::{INCIDENT_START, Incident, Kind, Plan};

const FIRST_ATTEMPT_WITHIN: Duration = Duration::from_secs(5);
const PROBE_EVERY: Duration = Duration::from_secs(15);
/// The table stores whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(50);

pub struct Journal {
    pub plan: Plan,
    started: Instant,
    messages: Mutex<BTreeMap<MessageId, Published>>,
}

#[derive(Debug)]
struct Published {
    at: Duration,
    kind: Kind,
    partner: u8,
    key: String,
    calls: Vec<Call>,
}

#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub at: Duration,
    pub attempt: u32,
    pub had_effects: bool,
    pub succeeded: bool,
    pub retry_after: Option<Duration>,
}

/// The totals of a run that kept the rules.
#[derive(Debug, Default)]
pub struct Totals {
    /// The valid messages that failed at least once, and their failed calls.
    pub delayed: usize,
    pub failed_calls: usize,
    /// The longest that a valid message waited after the incident had ended.
    pub longest_recovery: Duration,
    /// The calls that came sooner than the backoff delays alone would have allowed.
    pub early_calls: usize,
    pub dead: usize,
    pub waiting: usize,
    /// The waiting messages that have had a call.
    pub retrying: usize,
}

impl Journal {
    pub fn new(plan: Plan) -> Journal {
        Journal { plan, started: Instant::now(), messages: Mutex::default() }
    }

    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub fn published(&self, id: MessageId, kind: Kind, partner: u8, key: String) {
        let published = Published { at: self.now(), kind, partner, key, calls: Vec::new() };
        self.messages.lock().expect("not poisoned").insert(id, published);
    }

    pub fn message(&self, id: MessageId) -> (Kind, u8) {
        let message = &self.messages.lock().expect("not poisoned")[&id];
        (message.kind, message.partner)
    }

    pub fn called(&self, id: MessageId, call: Call) {
        self.messages
            .lock()
            .expect("not poisoned")
            .get_mut(&id)
            .expect("it was published")
            .calls
            .push(call);
    }

    /// Checks the rules at the end of a run. `dead` lists its dead letters.
    pub fn check(&self, dead: &[MessageId]) -> Totals {
        let plan = &self.plan;
        let messages = self.messages.lock().expect("not poisoned");
        let mut totals = Totals { dead: dead.len(), ..Totals::default() };
        // In an ordered topic, a message may start once the one before it was delivered.
        let mut key_free_at: BTreeMap<&str, Option<Duration>> = BTreeMap::new();
        for (id, message) in messages.iter() {
            let delivered_at = message.calls.iter().find(|call| call.succeeded).map(|call| call.at);
            let free_at =
                key_free_at.insert(&message.key, delivered_at).unwrap_or(Some(Duration::ZERO));
            let ready_at = if let Order::ByKey { .. } = plan.order {
                free_at.map(|at| at.max(message.at))
            } else {
                Some(message.at)
            };
            if delivered_at.is_none() && !dead.contains(id) {
                totals.waiting += 1;
                totals.retrying += usize::from(!message.calls.is_empty());
            }
            totals.early_calls += self.check_schedule(message);
            let sent = message.calls.iter().filter(|call| call.had_effects).count();
            assert!(
                sent <= plan.max_attempts as usize,
                "a message was sent {sent} times: {message:?}"
            );
            let Some(ready_at) = ready_at.filter(|_| message.kind == Kind::Valid) else { continue };
            self.check_first_attempt(message, ready_at);
            if dead.contains(id) {
                assert!(
                    sent == plan.max_attempts as usize,
                    "a valid message was dead-lettered: {message:?}"
                );
                continue;
            }
            let delivered_at = delivered_at
                .unwrap_or_else(|| panic!("a valid message never arrived: {message:?}"));
            let waited =
                delivered_at.saturating_sub(ready_at.max(INCIDENT_START + plan.incident.lasts()));
            assert!(
                waited <= self.recovery_max(message),
                "a valid message waited {waited:?} after the recovery: {message:?}"
            );
            totals.longest_recovery = totals.longest_recovery.max(waited);
            totals.delayed += usize::from(message.calls.len() > 1);
            totals.failed_calls += message.calls.len() - 1;
        }
        totals
    }

    /// Checks that failures of other messages didn't delay a first attempt (rules 1 and 3).
    fn check_first_attempt(&self, message: &Published, ready_at: Duration) {
        let plan = &self.plan;
        let pauses_keys =
            matches!(plan.incident, Incident::Unreachable(_) | Incident::Maintenance(_))
                && plan.order != Order::None;
        if pauses_keys
            && message.partner == 0
            && ready_at < INCIDENT_START + plan.incident.lasts() + MINUTE
        {
            return;
        }
        let first =
            message.calls.first().filter(|first| first.at <= ready_at + FIRST_ATTEMPT_WITHIN);
        assert!(first.is_some(), "the first attempt of a valid message was held back: {message:?}");
    }

    /// Returns how long a message may still wait after its cause has recovered (rule 5).
    ///
    /// A message that has failed more than five times may wait for one more backoff delay. It may
    /// be ahead of its schedule already, or too few messages may have failed to show an outage.
    fn recovery_max(&self, message: &Published) -> Duration {
        let failed = message.calls.iter().rev().nth(1).filter(|call| call.attempt > 5);
        MINUTE
            + failed.map_or(Duration::ZERO, |call| {
                self.plan.policy().backoff.delay(Attempt(call.attempt), Jitter::new(1.0))
            })
    }

    /// Checks that no attempt came sooner than the retry policy allows (rule 6). Returns how many
    /// calls were retried early.
    fn check_schedule(&self, message: &Published) -> usize {
        for pair in message.calls.windows(2) {
            let requested = pair[0].retry_after.unwrap_or_default();
            assert!(
                pair[1].at + ROUNDING >= pair[0].at + requested,
                "a requested delay was shortened: {message:?}"
            );
        }
        let (Some(jitter), Some(first)) = (self.plan.jitter, message.calls.first()) else {
            return 0;
        };
        let policy = self.plan.policy();
        let delays = |attempt| {
            (1..attempt).map(|before| policy.backoff.delay(Attempt(before), Jitter::new(jitter)))
        };
        let plain = |attempt: u32| first.at + delays(attempt).sum::<Duration>();
        // The head of an ordered key is its only probe, so it waits at most for half of the outage
        // so far.
        let next_probe =
            |outage: Duration, delay: Duration| outage + delay.min(PROBE_EVERY.max(outage / 2));
        for call in &message.calls {
            let earliest = match self.plan.order {
                _ if call.attempt == policy.max_attempts => plain(call.attempt),
                Order::ByKey { .. } => {
                    first.at + delays(call.attempt - 1).fold(Duration::ZERO, next_probe)
                }
                _ => plain(call.attempt - 1),
            };
            assert!(
                call.at + ROUNDING >= earliest,
                "attempt {} came sooner than its policy implies: {message:?}",
                call.attempt
            );
        }
        message.calls.iter().filter(|call| call.at + ROUNDING < plain(call.attempt)).count()
    }
}
