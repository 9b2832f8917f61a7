//! Decides when a customer endpoint is disabled, and how many of a plugin's slots failing endpoints may hold.
//!
//! That share is enforced after the claim, so claims stay as they are. A copy beyond it is released with a delay and
//! keeps its key's slot, which bounds the wasted claims.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::{Blame, Claim, Draft, KEY_FAILURES_MAX, Outcome, TenantSource};

/// The topic of the message that tells the application about an endpoint that was disabled automatically.
pub const ENDPOINT_DISABLED_TOPIC: &str = "outboxd.endpoint.disabled";

/// The fewest and the most attempts of one message that show a lasting failure. Twelve span minutes with the default
/// backoff.
const LASTING_FAILURES: (u32, u32) = (3, 12);

/// So do failures of any messages for this long.
const LASTING: Duration = Duration::from_secs(600);

/// A plugin counts as busy for this long after half of its slots were in use.
const BUSY_FOR: Duration = Duration::from_secs(10);

/// What came of a call's last request to its endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Contact {
    /// The plugin sent nothing to it.
    #[default]
    None,
    /// The request was refused by the host, failed or timed out.
    Unanswered,
    Status(u16),
}

/// A change of an endpoint's row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthChange {
    StartsFailing,
    Recovers,
    Disable(DisableCause),
}

/// Why the relay disables an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DisableCause {
    /// It responded 410.
    Gone,
    /// It has failed for `disable_after`.
    Failing,
}

impl DisableCause {
    /// Returns the name that is used in the table, in the notification and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            DisableCause::Gone => "gone",
            DisableCause::Failing => "failing",
        }
    }

    /// Builds the message for the application. It names its tenant like any other, so that it can be delivered to the
    /// tenant's remaining endpoints. It omits the URL, which may contain a token.
    pub fn notification(self, endpoint: &str, tenant: &str, source: &TenantSource) -> Draft {
        let headers = match source {
            TenantSource::Header(name) => BTreeMap::from([(name.clone(), tenant.to_owned())]),
            TenantSource::Key => BTreeMap::new(),
        };
        let data = json!({ "endpoint_id": endpoint, "tenant": tenant, "reason": self.as_str() });
        Draft {
            topic: ENDPOINT_DISABLED_TOPIC.into(),
            key: Some(tenant.into()),
            payload: json!({ "type": ENDPOINT_DISABLED_TOPIC, "data": data }).to_string(),
            headers,
            delay: Duration::ZERO,
        }
    }
}

/// The facts about an attempt that decide its endpoint's health.
#[derive(Clone, Copy, Debug)]
pub struct EndpointAttempt<'a> {
    pub claim: &'a Claim,
    pub outcome: &'a Outcome,
    pub contact: Contact,
    /// The time since the endpoint's first failure after its last success, when the attempt began.
    pub failing_for: Option<Duration>,
}

impl EndpointAttempt<'_> {
    /// Like [`EndpointAttempt::health_change_after`], for the first failure that this relay sees.
    pub fn health_change(&self, disable_after: Option<Duration>, max_attempts: u32) -> Option<HealthChange> {
        self.health_change_after(Duration::ZERO, disable_after, max_attempts)
    }

    /// Decides how the attempt changes its endpoint. Most attempts change nothing, and so write nothing. `seen_failing`
    /// is how long this relay has seen nothing but failures of the endpoint.
    pub fn health_change_after(
        &self,
        seen_failing: Duration,
        disable_after: Option<Duration>,
        max_attempts: u32,
    ) -> Option<HealthChange> {
        match (self.outcome, self.contact) {
            (_, Contact::None) | (Outcome::Success, Contact::Unanswered) => return None,
            (Outcome::Success, _) | (_, Contact::Status(200..=299)) => {
                return self.failing_for.map(|_| HealthChange::Recovers);
            }
            (Outcome::Fault { blame: Blame::Host | Blame::Plugin, .. }, _) => return None,
            (_, Contact::Status(410)) => return Some(HealthChange::Disable(DisableCause::Gone)),
            _ => {}
        }
        let Some(failing_for) = self.failing_for else { return Some(HealthChange::StartsFailing) };
        // An endpoint that last failed weeks ago, and has had no message since, must survive a short outage.
        // Delays double, so a short period needs fewer failures.
        let disable_after = disable_after?;
        let lasting = disable_after.as_secs().max(1).ilog2().clamp(LASTING_FAILURES.0, LASTING_FAILURES.1);
        let is_lasting =
            seen_failing >= disable_after.min(LASTING) || self.claim.attempt.0 >= lasting.min(max_attempts);
        (is_lasting && failing_for >= disable_after).then_some(HealthChange::Disable(DisableCause::Failing))
    }
}

/// Since when one relay has kept calling each failing endpoint. The row alone can't tell an endpoint that has failed for
/// weeks from one that failed once, weeks ago.
#[derive(Debug, Default)]
pub struct FailingEndpoints {
    /// The first and the last call, and a hash of the last error.
    calls: BTreeMap<String, (Instant, Instant, u64)>,
    next_cleanup: Option<Instant>,
}

impl FailingEndpoints {
    /// Notes a call, and returns for how long the endpoint has been called since its last success, without a long gap.
    pub fn called(&mut self, id: &str, failing_for: Option<Duration>, now: Instant) -> Duration {
        const GAP_MAX: Duration = Duration::from_secs(2 * 3600);
        if self.next_cleanup.is_none_or(|next| now >= next) {
            self.calls.retain(|_, (_, last, _)| now < *last + GAP_MAX);
            self.next_cleanup = Some(now + LASTING);
        }
        let Some(failing_for) = failing_for else {
            self.calls.remove(id);
            return Duration::ZERO;
        };
        let (first, last, _) = self.calls.entry(id.to_owned()).or_insert((now, now, 0));
        *last = now;
        now.saturating_duration_since(*first).min(failing_for)
    }

    /// Notes the error of a failing endpoint that was just called, and returns whether it differs from its last one.
    pub fn has_new_error(&mut self, id: &str, error: &str) -> bool {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(error);
        self.calls.get_mut(id).is_some_and(|(.., last)| std::mem::replace(last, hash) != hash)
    }
}

/// How likely a call is to waste its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndpointStanding {
    Healthy,
    /// The endpoint's last attempt got no response, or a slow error.
    Failing,
    /// Its circuit breaker is open, so the call is a probe.
    Probing,
}

impl EndpointStanding {
    /// Like [`EndpointStanding::after`], but an endpoint that is failing in any way is not healthy.
    pub fn of(key_failures: u32, failing_for: Option<Duration>) -> EndpointStanding {
        EndpointStanding::after(key_failures.max(u32::from(failing_for.is_some())))
    }

    /// A prompt error wastes no slot, and is not among a key's failures.
    pub fn after(key_failures: u32) -> EndpointStanding {
        match key_failures {
            KEY_FAILURES_MAX.. => EndpointStanding::Probing,
            0 => EndpointStanding::Healthy,
            _ => EndpointStanding::Failing,
        }
    }
}

/// A plugin's calls in flight, by the standing of their endpoints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EndpointCalls {
    healthy: usize,
    failing: usize,
    probing: usize,
    busy_until: Option<Instant>,
}

impl EndpointCalls {
    /// Counts a call if it may start. Endpoints that are not healthy share half of the plugin's slots, and at least one.
    /// Probes get only an eighth while the plugin is busy, since a hundred of them would fill that half for good.
    pub fn start(&mut self, standing: EndpointStanding, slots: usize, now: Instant) -> bool {
        let (half, eighth) = ((slots / 2).max(1), (slots / 8).max(1));
        let unhealthy = self.failing + self.probing;
        if standing == EndpointStanding::Healthy && self.healthy + unhealthy >= half {
            self.busy_until = Some(now + BUSY_FOR);
        }
        let is_busy = self.busy_until.is_some_and(|until| now < until);
        let may_start = match standing {
            EndpointStanding::Healthy => true,
            EndpointStanding::Failing => unhealthy < half,
            EndpointStanding::Probing => unhealthy < half && (self.probing < eighth || !is_busy),
        };
        *self.count(standing) += usize::from(may_start);
        may_start
    }

    pub fn end(&mut self, standing: EndpointStanding) {
        *self.count(standing) -= 1;
    }

    fn count(&mut self, standing: EndpointStanding) -> &mut usize {
        match standing {
            EndpointStanding::Healthy => &mut self.healthy,
            EndpointStanding::Failing => &mut self.failing,
            EndpointStanding::Probing => &mut self.probing,
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::{Attempt, LeaseId, Message, MessageId, Order, Payload, Reason};

    const DAY: Duration = Duration::from_secs(86_400);

    fn change(outcome: &Outcome, contact: Contact, attempt: u32, days: Option<u32>) -> Option<HealthChange> {
        let message = Message {
            id: MessageId(Uuid::nil()),
            topic: "t".into(),
            key: None,
            payload: Payload::Bytes(vec![]),
            headers: vec![],
            created_at_ms: 0,
        };
        let claim = &Claim {
            message,
            lease_id: LeaseId(Uuid::nil()),
            attempt: Attempt(attempt),
            lapses: 0,
            lapsed: false,
            expired: false,
            order: Order::None,
            key_failures: 0,
        };
        let failing_for = days.map(|days| DAY * days);
        EndpointAttempt { claim, outcome, contact, failing_for }.health_change(Some(DAY * 5), 25)
    }

    #[test]
    fn an_endpoint_is_disabled_by_a_410_or_by_failures_that_last() {
        let retry = &Outcome::Retry { error: "failed".into(), after: None };
        let disable = |cause| Some(HealthChange::Disable(cause));

        assert_eq!(change(retry, Contact::Status(410), 1, None), disable(DisableCause::Gone));
        assert_eq!(change(retry, Contact::Status(404), 1, None), Some(HealthChange::StartsFailing));
        assert_eq!(change(retry, Contact::Unanswered, 20, Some(4)), None);
        assert_eq!(change(retry, Contact::Unanswered, 12, Some(5)), disable(DisableCause::Failing));
        assert_eq!(change(retry, Contact::Unanswered, 5, Some(50)), None);
    }

    #[test]
    fn an_endpoint_counts_as_seen_failing_only_while_it_is_called_without_a_long_gap() {
        let (mut failing, now) = (FailingEndpoints::default(), crate::failure::moment());
        let mut called = |after, failing_for| failing.called("ep_1", failing_for, now + after);

        assert_eq!([called(Duration::ZERO, Some(DAY)), called(LASTING, Some(DAY))], [Duration::ZERO, LASTING]);
        assert_eq!(called(DAY, Some(DAY * 2)), Duration::ZERO);
        assert_eq!([called(DAY + LASTING, None), called(DAY + LASTING * 2, Some(DAY))], [Duration::ZERO; 2]);
    }

    #[test]
    fn a_success_ends_the_period_and_our_own_failures_do_not_count() {
        let fault = |blame| Outcome::Fault { reason: Reason::Trap, error: "trap".into(), blame };

        assert_eq!(change(&Outcome::Success, Contact::Status(204), 1, Some(9)), Some(HealthChange::Recovers));
        assert_eq!(change(&Outcome::Success, Contact::Status(410), 1, None), None);
        assert_eq!(change(&Outcome::Success, Contact::None, 1, Some(9)), None);
        assert_eq!(change(&fault(Blame::Host), Contact::Unanswered, 9, Some(9)), None);
        assert_eq!(change(&fault(Blame::Message), Contact::None, 9, Some(9)), None);
    }

    #[test]
    fn failing_endpoints_get_half_of_the_slots_and_probes_an_eighth_of_a_busy_plugin() {
        let now = crate::failure::moment();
        let started = |calls: &mut EndpointCalls, standing| (0..64).filter(|_| calls.start(standing, 64, now)).count();
        let mut busy = EndpointCalls::default();

        assert_eq!(started(&mut busy, EndpointStanding::Healthy), 64);
        (0..64).for_each(|_| busy.end(EndpointStanding::Healthy));

        assert_eq!(started(&mut busy, EndpointStanding::Probing), 8);
        assert_eq!(started(&mut busy, EndpointStanding::Failing), 24);
        busy.end(EndpointStanding::Probing);
        assert_eq!(started(&mut busy, EndpointStanding::Failing), 1);
        (0..25).for_each(|_| busy.end(EndpointStanding::Failing));
        assert_eq!(started(&mut busy, EndpointStanding::Probing), 1);
        assert!(busy.start(EndpointStanding::Probing, 64, now + BUSY_FOR));
        assert_eq!(started(&mut EndpointCalls::default(), EndpointStanding::Probing), 32);
        assert!(EndpointCalls::default().start(EndpointStanding::Probing, 1, now));
    }

    #[test]
    fn a_standing_can_count_failures_that_the_key_does_not() {
        let standings = [None, Some(Duration::ZERO)].map(|failing_for| EndpointStanding::of(0, failing_for));

        assert_eq!(standings, [EndpointStanding::Healthy, EndpointStanding::Failing]);
    }
}
