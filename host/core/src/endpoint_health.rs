//! Decides when a customer endpoint is disabled, and how many of a plugin's slots failing endpoints
//! may use.
//!
//! - [`EndpointAttempt`] decides whether an attempt marks its endpoint as failing, as recovered or
//!   as disabled. [`FailingEndpoints`] tells it how long this relay has seen the endpoint fail.
//! - [`EndpointCalls`] limits the calls to failing endpoints, so that they leave slots for healthy
//!   ones.
//!
//! That limit is enforced after the claim, so the claim's SQL doesn't need to know about it. A copy
//! over the limit is released with a delay. It keeps its key's slot, which bounds the wasted
//! claims.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::{Blame, Claim, Draft, KEY_FAILURES_MAX, Outcome, TenantSource};

const DISABLED_TOPIC: &str = "outboxd.endpoint.disabled";
const FAILING_TOPIC: &str = "outboxd.endpoint.failing";

/// The topics of the messages that tell the application about an endpoint.
pub const ENDPOINT_NOTICE_TOPICS: [&str; 2] = [DISABLED_TOPIC, FAILING_TOPIC];

/// An endpoint's failure is *persistent* if one message has had enough attempts. The number depends
/// on `disable_after`, within these bounds. Twelve attempts span minutes with the default backoff.
const PERSISTENT_ATTEMPTS_MIN: u32 = 3;
const PERSISTENT_ATTEMPTS_MAX: u32 = 12;

/// An endpoint's failure is also persistent if its calls have kept failing for this long.
const PERSISTENT_AFTER: Duration = Duration::from_secs(600);

/// A plugin counts as busy for this long after a call to a healthy endpoint found half of its slots
/// in use.
const BUSY_FOR: Duration = Duration::from_secs(10);

/// The result of a call's last request to its endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Contact {
    /// The plugin sent nothing to the endpoint.
    #[default]
    None,
    /// The request was refused by the host, failed or timed out.
    Unanswered,
    Status(u16),
}

/// A change of an endpoint's row in the database.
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
}

/// What the application is told about an endpoint that fails or was disabled.
pub struct EndpointNotice<'a> {
    pub endpoint: &'a str,
    pub tenant: &'a str,
    /// Where the manifest expects the tenant. The notice names it as any other message does, so
    /// that an erasure finds it, and it can be delivered to the tenant's endpoints.
    pub source: &'a TenantSource,
    pub masked_url: &'a str,
    /// The result of the last request.
    pub contact: Contact,
}

impl EndpointNotice<'_> {
    pub fn disabled(&self, cause: DisableCause) -> Draft {
        self.draft(DISABLED_TOPIC, json!({ "reason": cause.as_str() }))
    }

    pub fn failing(&self) -> Draft {
        self.draft(FAILING_TOPIC, json!({}))
    }

    fn draft(&self, topic: &str, mut data: Value) -> Draft {
        let headers = match self.source {
            TenantSource::Header(name) => BTreeMap::from([(name.clone(), self.tenant.to_owned())]),
            TenantSource::Key => BTreeMap::new(),
        };
        data["endpoint_id"] = self.endpoint.into();
        data["tenant"] = self.tenant.into();
        data["url"] = self.masked_url.into();
        data["http_status"] = match self.contact {
            Contact::Status(status) => status.into(),
            Contact::None | Contact::Unanswered => Value::Null,
        };
        Draft {
            topic: topic.into(),
            key: Some(self.tenant.into()),
            payload: json!({ "type": topic, "data": data }).to_string(),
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
    /// How long the endpoint had been failing when the attempt began, according to its row. `None`
    /// if it was healthy.
    pub failing_for: Option<Duration>,
}

impl EndpointAttempt<'_> {
    /// Like [`EndpointAttempt::health_change_after`], if this relay has observed no failure yet.
    pub fn health_change(
        &self,
        disable_after: Option<Duration>,
        max_attempts: u32,
    ) -> Option<HealthChange> {
        self.health_change_after(Duration::ZERO, disable_after, max_attempts)
    }

    /// Decides how the attempt changes its endpoint. Most attempts change nothing, and so write
    /// nothing.
    ///
    /// `observed_by_this_relay` is the part of `failing_for` in which this relay has kept calling
    /// the endpoint. `disable_after` is from the manifest, and `None` means that only a 410
    /// disables the endpoint.
    pub fn health_change_after(
        &self,
        observed_by_this_relay: Duration,
        disable_after: Option<Duration>,
        max_attempts: u32,
    ) -> Option<HealthChange> {
        match (self.outcome, self.contact) {
            // Neither case says anything about the endpoint.
            (_, Contact::None) | (Outcome::Success, Contact::Unanswered) => return None,
            (Outcome::Success, _) | (_, Contact::Status(200..=299)) => {
                let was_failing = self.failing_for.is_some();
                return was_failing.then_some(HealthChange::Recovers);
            }
            // The relay or the plugin is at fault, so this doesn't count against the endpoint.
            (Outcome::Fault { blame: Blame::Host | Blame::Plugin, .. }, _) => return None,
            (_, Contact::Status(410)) => return Some(HealthChange::Disable(DisableCause::Gone)),
            _ => {}
        }
        let Some(failing_for) = self.failing_for else { return Some(HealthChange::StartsFailing) };
        let disable_after = disable_after?;
        // `failing_for` alone is not enough. An endpoint that failed once weeks ago, and has had no
        // message since, must survive a short outage now. So the failure must also be persistent.
        let has_kept_failing = observed_by_this_relay >= disable_after.min(PERSISTENT_AFTER);
        // Backoff delays double, so the attempts that span `disable_after` grow with its logarithm.
        let attempts_in_span = disable_after.as_secs().max(1).ilog2();
        let attempts_needed = attempts_in_span
            .clamp(PERSISTENT_ATTEMPTS_MIN, PERSISTENT_ATTEMPTS_MAX)
            .min(max_attempts);
        let is_persistent = has_kept_failing || self.claim.attempt.0 >= attempts_needed;
        (is_persistent && failing_for >= disable_after)
            .then_some(HealthChange::Disable(DisableCause::Failing))
    }

    /// Returns whether the endpoint has failed for long enough to get a notice. That is decided
    /// like disabling, with a shorter time.
    pub fn needs_notice(
        &self,
        observed_by_this_relay: Duration,
        warn_after: Option<Duration>,
        max_attempts: u32,
    ) -> bool {
        self.health_change_after(observed_by_this_relay, warn_after, max_attempts)
            == Some(HealthChange::Disable(DisableCause::Failing))
    }
}

/// Tracks how long this relay has been calling each failing endpoint. The endpoint's row only says
/// when it started to fail. That doesn't distinguish an endpoint that has failed for weeks from one
/// that failed once, weeks ago.
#[derive(Debug, Default)]
pub struct FailingEndpoints {
    /// By endpoint ID.
    calls: BTreeMap<String, FailingCalls>,
    next_cleanup: Option<Instant>,
}

#[derive(Debug)]
struct FailingCalls {
    first_at: Instant,
    last_at: Instant,
    last_error_hash: u64,
}

impl FailingEndpoints {
    /// Notes a call, and returns how long the endpoint has been called without a success and
    /// without a long gap between calls. `failing_for` is from the endpoint's row, and is `None` if
    /// it is healthy.
    pub fn called(&mut self, id: &str, failing_for: Option<Duration>, now: Instant) -> Duration {
        const GAP_MAX: Duration = Duration::from_secs(2 * 3600);
        if self.next_cleanup.is_none_or(|next| now >= next) {
            self.calls.retain(|_, calls| now < calls.last_at + GAP_MAX);
            self.next_cleanup = Some(now + PERSISTENT_AFTER);
        }
        let Some(failing_for) = failing_for else {
            self.calls.remove(id);
            return Duration::ZERO;
        };
        let new = FailingCalls { first_at: now, last_at: now, last_error_hash: 0 };
        let calls = self.calls.entry(id.to_owned()).or_insert(new);
        calls.last_at = now;
        // If the row shows a shorter time, the endpoint has recovered and failed again since
        // `first_at`.
        now.saturating_duration_since(calls.first_at).min(failing_for)
    }

    /// Notes the error of a failing endpoint that was just called, and returns whether it differs
    /// from its last one.
    pub fn has_new_error(&mut self, id: &str, error: &str) -> bool {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(error);
        let Some(calls) = self.calls.get_mut(id) else { return false };
        let previous_hash = std::mem::replace(&mut calls.last_error_hash, hash);
        previous_hash != hash
    }
}

/// The health of an endpoint, which says how likely a call to it is to waste its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndpointStanding {
    Healthy,
    /// The endpoint's last attempt got no response, or a slow error.
    Failing,
    /// The endpoint's circuit breaker is open, so the call is a probe.
    Probing,
}

impl EndpointStanding {
    /// Like [`EndpointStanding::after`], but an endpoint whose row says that it is failing
    /// (`failing_for`) is never `Healthy`, even if all its errors were fast.
    pub fn of(key_failures: u32, failing_for: Option<Duration>) -> EndpointStanding {
        let is_failing = failing_for.is_some();
        EndpointStanding::after(if is_failing { key_failures.max(1) } else { key_failures })
    }

    /// Derives the standing from the consecutive failures of the endpoint's key, which is its ID.
    /// Those don't include fast error responses, which waste no slot.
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
    /// Returns whether a call may start, and counts it if so.
    ///
    /// Endpoints that are not healthy share half of the plugin's slots, and at least one. While the
    /// plugin is busy, probes get only an eighth, since the probes of a hundred dead endpoints
    /// would otherwise fill that half permanently.
    pub fn start(&mut self, standing: EndpointStanding, slots: usize, now: Instant) -> bool {
        let half = (slots / 2).max(1);
        let eighth = (slots / 8).max(1);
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
        if may_start {
            *self.counter_mut(standing) += 1;
        }
        may_start
    }

    pub fn end(&mut self, standing: EndpointStanding) {
        *self.counter_mut(standing) -= 1;
    }

    fn counter_mut(&mut self, standing: EndpointStanding) -> &mut usize {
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

    fn change(
        outcome: &Outcome,
        contact: Contact,
        attempt: u32,
        days: Option<u32>,
    ) -> Option<HealthChange> {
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
            replay: None,
            key_failures: 0,
        };
        let failing_for = days.map(|days| DAY * days);
        EndpointAttempt { claim, outcome, contact, failing_for }.health_change(Some(DAY * 5), 25)
    }

    #[test]
    fn an_endpoint_is_disabled_by_a_410_or_by_persistent_failures() {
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
        let mut failing = FailingEndpoints::default();
        let now = crate::failure::test_start();
        let mut called = |after, failing_for| failing.called("ep_1", failing_for, now + after);

        assert_eq!(
            [called(Duration::ZERO, Some(DAY)), called(PERSISTENT_AFTER, Some(DAY))],
            [Duration::ZERO, PERSISTENT_AFTER]
        );
        assert_eq!(called(DAY, Some(DAY * 2)), Duration::ZERO);
        assert_eq!(
            [called(DAY + PERSISTENT_AFTER, None), called(DAY + PERSISTENT_AFTER * 2, Some(DAY))],
            [Duration::ZERO; 2]
        );
    }

    #[test]
    fn a_success_recovers_an_endpoint_and_our_own_failures_do_not_count() {
        let fault = |blame| Outcome::Fault { reason: Reason::Trap, error: "trap".into(), blame };

        assert_eq!(
            change(&Outcome::Success, Contact::Status(204), 1, Some(9)),
            Some(HealthChange::Recovers)
        );
        assert_eq!(change(&Outcome::Success, Contact::Status(410), 1, None), None);
        assert_eq!(change(&Outcome::Success, Contact::None, 1, Some(9)), None);
        assert_eq!(change(&fault(Blame::Host), Contact::Unanswered, 9, Some(9)), None);
        assert_eq!(change(&fault(Blame::Message), Contact::None, 9, Some(9)), None);
    }

    #[test]
    fn failing_endpoints_get_half_of_the_slots_and_probes_an_eighth_of_a_busy_plugin() {
        let now = crate::failure::test_start();
        let started = |calls: &mut EndpointCalls, standing| {
            (0..64).filter(|_| calls.start(standing, 64, now)).count()
        };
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
    fn an_endpoint_whose_row_says_failing_is_not_healthy_even_without_key_failures() {
        let standings =
            [None, Some(Duration::ZERO)].map(|failing_for| EndpointStanding::of(0, failing_for));

        assert_eq!(standings, [EndpointStanding::Healthy, EndpointStanding::Failing]);
    }
}
