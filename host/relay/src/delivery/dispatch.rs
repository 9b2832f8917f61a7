//! Takes claimed messages to their plugins' workers, and releases those that can't start.
//!
//! The workers serve all outboxes of a relay, so one never waits for a database on behalf of just one of them.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;

use outboxd_base::plugins::Route;
use outboxd_core::failure::Previous;
use outboxd_core::{
    Admission, Claim, CopyTopic, EndpointStanding, Outcome, Reason, RetryPolicy, Settlement, Transition,
};
use outboxd_store::delivery::Notes;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;

use super::attempt::{Attempts, Leased, STOPPED, host_fault};
use super::batch::{Holds, PendingResult, Slot};
use super::results::FLUSH_AT;
use super::slots::{Work, Worker};
use crate::capacity::{Facts, Finished, Released};

impl Attempts {
    /// Starts an attempt for each claim. At most one crash suspect starts, and only after the other suspects have been
    /// released.
    pub async fn start(self: &Arc<Self>, claims: Vec<(Claim, Previous)>, drained: &[Arc<str>], requested_at: Instant) {
        let claims = claims.into_iter().filter(|(claim, _)| !self.leases.adopt(claim, requested_at));
        let (mut suspects, others): (Vec<_>, Vec<_>) =
            claims.partition(|(claim, _)| claim.lapses.saturating_add(1) == self.max_lapses);
        self.enqueue_claims(others, requested_at);
        self.slots.all.with(|capacity, now| capacity.end_claim(self.slots.id, drained, now));
        if suspects.is_empty() {
            return;
        }
        // Another outbox may have taken the permit during the claim.
        let suspect_permit = self.suspect_gate.clone().try_acquire_owned().ok();
        let first = suspect_permit.is_some().then(|| suspects.remove(0));
        if !suspects.is_empty() {
            let waiting: Vec<Settlement> = suspects.iter().map(released).collect();
            if self.store.release(&waiting, &Notes::new()).await.is_err() {
                // This relay may still hold the other suspects, so the first must not start either.
                return self
                    .release_later(waiting.into_iter().chain(first.iter().map(released)).collect(), requested_at)
                    .await;
            }
        }
        if let Some(claim) = first {
            self.enqueue(vec![self.lease(claim, &mut HashMap::new(), requested_at, suspect_permit)]);
        }
    }

    /// Queues claimed messages that are no crash suspects.
    pub fn enqueue_claims(self: &Arc<Self>, claims: Vec<(Claim, Previous)>, requested_at: Instant) {
        let mut routes = HashMap::new();
        self.enqueue(claims.into_iter().map(|claim| self.lease(claim, &mut routes, requested_at, None)).collect());
    }

    async fn release_later(&self, settlements: Vec<Settlement>, requested_at: Instant) {
        for settlement in settlements {
            let (give_up_at, slot) =
                (requested_at + self.settle_grace, Slot::Buffer { _permit: self.results.buffer_slot().await });
            let holds = Holds { give_up_at, slot, _suspect_permit: None, publishing: None };
            self.results.submit(PendingResult { settlement, note: None, holds, flush_at: FLUSH_AT, siblings: None });
        }
    }

    /// Starts renewing a claim's lease. `routes` caches the route of each topic.
    fn lease(
        self: &Arc<Self>,
        (claim, previous): (Claim, Previous),
        routes: &mut HashMap<Arc<str>, Option<Arc<Route>>>,
        requested_at: Instant,
        suspect_permit: Option<OwnedSemaphorePermit>,
    ) -> Leased {
        let route = routes
            .entry(claim.message.topic.clone())
            .or_insert_with_key(|topic| self.plugins.route(topic).map(Arc::new));
        Leased {
            attempts: self.clone(),
            lease: self.leases.hold(&claim, requested_at),
            claim: Arc::new(claim),
            previous,
            route: route.clone(),
            requested_at,
            suspect_permit,
            buffer_slot: None,
            joining: None,
            _running: self.running.token(),
        }
    }

    /// Queues messages for their plugins, and starts those that can start.
    fn enqueue(self: &Arc<Self>, mut messages: Vec<Leased>) {
        let claimed = TaskTracker::new();
        claimed.close();
        for message in &mut messages {
            message.joining = message.route.as_ref().and_then(|route| route.limits.batch).map(|_| claimed.token());
        }
        let mut unrouted = Vec::new();
        self.slots.all.update(|capacity, now| {
            for message in messages {
                let facts = Facts {
                    outbox: self.slots.id,
                    bytes: message.claim.message.bytes(),
                    is_retry: message.previous.past.is_retry,
                    has_lost_lease: message.claim.lapses > 0,
                    may_have_successor: self.may_have_successor(&message.claim),
                    endpoint: CopyTopic::is_for_endpoints(&message.claim.message.topic)
                        .then(|| EndpointStanding::after(message.claim.key_failures)),
                };
                match message.route.clone() {
                    Some(route) => capacity.push(&route.plugin, &route.limits, message, facts, now),
                    None => unrouted.push(message),
                }
            }
        });
        for leased in unrouted {
            let error = format!("topic {:?} has no plugin any more", leased.claim.message.topic);
            self.skip(leased, host_fault(Reason::Unrouted, error));
        }
    }

    pub fn end_reservation(&self) {
        self.slots.all.with(|capacity, now| capacity.end_reservation(self.slots.id, now));
    }

    /// Releases the messages that are queued, at shutdown.
    pub fn release_waiting(&self) {
        self.slots.all.update(|capacity, now| capacity.stop(self.slots.id, now));
    }

    /// Makes the message's attempt once the result buffer has a slot. That applies backpressure: no call starts while too
    /// many results are unwritten.
    async fn attempt_when_buffered(self: &Arc<Self>, mut leased: Leased, worker: &Worker<Leased>) -> Finished {
        let route = match leased.route.clone().filter(|_| !worker.has_waited) {
            Some(route) => Ok(route),
            None => self.current_route(&leased, &worker.slot.plugin),
        };
        let route = match route {
            Ok(route) => route,
            Err(outcome) => {
                self.skip(leased, outcome);
                return Finished::NotCalled;
            }
        };
        if leased.route.as_ref().is_some_and(|claimed| claimed.limits.concurrency != route.limits.concurrency) {
            self.slots.all.with(|capacity, now| capacity.set_limits(&route.plugin, &route.limits, now));
        }
        if leased.buffer_slot.is_none() && route.limits.batch.is_none() {
            leased.buffer_slot = self.results.try_buffer_slot().filter(|_| !self.follow_ups.is_full_for(&route.plugin));
            if leased.buffer_slot.is_none() {
                self.enqueue_when_buffered(leased, route.plugin.clone());
                return Finished::NotCalled;
            }
        }
        self.attempt(leased, &route, worker).await
    }

    /// Waits for the outbox's buffers without occupying a worker, and then queues the message again.
    fn enqueue_when_buffered(self: &Arc<Self>, mut leased: Leased, plugin: Arc<str>) {
        let attempts = self.clone();
        self.spawn(async move {
            if attempts.follow_ups.is_full_for(&plugin) {
                drop(attempts.follow_ups.take(1).await);
            }
            leased.buffer_slot = Some(attempts.results.buffer_slot().await);
            match attempts.current_route(&leased, &plugin) {
                Ok(route) => attempts.enqueue(vec![Leased { route: Some(route), ..leased }]),
                Err(outcome) => attempts.skip(leased, outcome),
            }
        });
    }

    /// Looks up the route again, since much may have changed while the message was queued.
    fn current_route(&self, leased: &Leased, plugin: &str) -> Result<Arc<Route>, Outcome> {
        let topic = &leased.claim.message.topic;
        let (reason, error) = match self.plugins.route(topic) {
            _ if self.stopping.is_cancelled() => (Reason::Interrupted, STOPPED),
            _ if self.results.locked.stops(topic) => {
                (Reason::Interrupted, "too many results of its topic wait for a row lock")
            }
            Some(route) if *route.plugin == *plugin && !matches!(route.admission, Admission::Parked { .. }) => {
                return Ok(Arc::new(route));
            }
            _ => (Reason::Overload, "its plugin was parked or replaced before the attempt started"),
        };
        Err(host_fault(reason, error.into()))
    }
}

impl Work for Leased {
    fn spawn_worker(self, worker: Worker<Leased>) {
        let threads = self.route.as_ref().and_then(|route| route.handler.threads());
        threads.unwrap_or_else(|| self.attempts.threads.clone()).spawn(run_worker(self, worker));
    }

    fn release(released: Released<Leased>) {
        // These are due again immediately: another relay may have capacity, and this one will when a call ends.
        let (leased, error) = match released {
            Released::Stale(leased) => (leased, "released because it waited too long for a free slot"),
            Released::Stopped(leased) => (leased, STOPPED),
        };
        let attempts = leased.attempts.clone();
        attempts.span.in_scope(|| attempts.skip(leased, host_fault(Reason::Interrupted, error.into())));
    }
}

/// Delivers a message, and then its plugin's waiting ones for as long as one can start.
async fn run_worker(mut leased: Leased, mut worker: Worker<Leased>) {
    loop {
        let attempts = leased.attempts.clone();
        // Pinned first, or `instrument` would copy the large future.
        let finished = pin!(attempts.attempt_when_buffered(leased, &worker)).instrument(attempts.span.clone()).await;
        let Some(next) = worker.next(finished) else { return };
        leased = next;
        // Yield, because other plugins share these threads.
        tokio::task::yield_now().await;
    }
}

/// Builds the release of a crash suspect that has to wait for another suspect.
fn released((claim, _): &(Claim, Previous)) -> Settlement {
    let error = "this message may have crashed a relay, so it waits until it can run alone".into();
    let pause = RetryPolicy::default().pause;
    let transition = Transition::Released { after: pause, reason: Reason::Overload, error };
    Settlement::of(claim, transition)
}
