//! Takes claimed messages to their plugins' workers, and releases those that can't start.
//!
//! The workers serve all outboxes of a relay, so one never waits for a database on behalf of just one of them.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::handler::Route;
use outboxd_core::failure::Past;
use outboxd_core::{Admission, Claim, Outcome, Reason, RetryPolicy, Settlement, Transition};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};
use tracing::Instrument as _;

use super::attempt::{Attempts, Leased, STOPPED, host_fault};
use super::batch::{Holds, PendingResult, Slot};
use super::plugins::{Added, Reservation, Worker};
use super::results::FLUSH_AT;

/// A prefetched message is released if its call has not started within this time.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(1);

impl Attempts {
    /// Starts an attempt for each claim. At most one crash suspect starts, and only after the other suspects have been
    /// released.
    pub async fn start(
        self: &Arc<Self>,
        claims: impl Iterator<Item = (Claim, Past)>,
        requested_at: Instant,
        mut slots: Reservation<'_, Leased>,
    ) {
        let claims = claims.filter(|(claim, _)| !self.leases.adopt(claim, requested_at));
        let (mut suspects, others): (Vec<_>, Vec<_>) =
            claims.partition(|(claim, _)| claim.lapses.saturating_add(1) == self.max_lapses);
        let mut routes = HashMap::new();
        for claim in others {
            self.start_one(claim, &mut routes, requested_at, None);
        }
        if suspects.is_empty() {
            return;
        }
        // Another outbox may have taken the permit during the claim.
        let suspect_permit = self.suspect_gate.clone().try_acquire_owned().ok();
        let first = suspect_permit.is_some().then(|| suspects.remove(0));
        if !suspects.is_empty() {
            slots.end();
            let waiting: Vec<Settlement> = suspects.iter().map(released).collect();
            if self.store.release(&waiting).await.is_err() {
                // This relay may still hold the other suspects, so the first must not start either.
                return self
                    .release_later(waiting.into_iter().chain(first.iter().map(released)).collect(), requested_at)
                    .await;
            }
        }
        if let Some(claim) = first {
            self.start_one(claim, &mut routes, requested_at, suspect_permit);
        }
    }

    async fn release_later(&self, settlements: Vec<Settlement>, requested_at: Instant) {
        for settlement in settlements {
            let (give_up_at, slot) =
                (requested_at + self.settle_grace, Slot::Buffer { _permit: self.results.buffer_slot().await });
            let holds = Holds { give_up_at, slot, _suspect_permit: None, publishing: None };
            self.results.submit(PendingResult { settlement, note: None, holds, flush_at: FLUSH_AT });
        }
    }

    /// Starts the attempt of one claim. `routes` caches the route of each topic.
    fn start_one(
        self: &Arc<Self>,
        (claim, past): (Claim, Past),
        routes: &mut HashMap<Arc<str>, Option<Route>>,
        requested_at: Instant,
        suspect_permit: Option<OwnedSemaphorePermit>,
    ) {
        let route = routes.entry(claim.message.topic.clone()).or_insert_with_key(|topic| self.handlers.route(topic));
        let leased = Leased {
            attempts: self.clone(),
            lease: self.leases.hold(&claim, requested_at),
            claim: Arc::new(claim),
            _retry: route.as_ref().filter(|_| past.is_retry).map(|route| self.retries.hold(&route.plugin)),
            past,
            requested_at,
            suspect_permit,
            buffer_slot: None,
            _running: self.running.token(),
        };
        match route {
            Some(route) => self.enqueue(leased, route),
            None => {
                let error = format!("topic {:?} has no plugin any more", leased.claim.message.topic);
                self.skip(leased, host_fault(Reason::Unrouted, error));
            }
        }
    }

    /// Starts a worker for the message, or queues it if all of its plugin's workers are busy.
    fn enqueue(self: &Arc<Self>, leased: Leased, route: &Route) {
        let message = &leased.claim.message;
        let headers = message.headers.iter().map(|(name, value)| name.len() + value.len());
        let message_bytes = message.payload.as_bytes().len() + headers.sum::<usize>();
        let is_retry = leased.past.is_retry;
        match self.plugins.add(leased, message_bytes, is_retry, route) {
            Added::StartWorker(leased, worker) => {
                let threads = route.handler.threads();
                threads.as_ref().unwrap_or(&self.threads).spawn(run_worker(leased, route.clone(), worker));
            }
            Added::QueuedUnwatched => self.spawn(self.clone().release_stale(route.plugin.clone())),
            Added::Queued => {}
            Added::TooLate(leased) => {
                let error = "its claim was slow, and other outboxes used its plugin's capacity meanwhile";
                self.skip(leased, host_fault(Reason::Interrupted, error.into()));
            }
        }
    }

    /// Makes the message's attempt once the result buffer has a slot, and returns whether the plugin was called. That
    /// applies backpressure: no call starts while too many results are unwritten.
    async fn attempt_when_buffered(
        self: &Arc<Self>,
        mut leased: Leased,
        route: Result<Route, Outcome>,
        worker: &Worker<Leased>,
    ) -> bool {
        if let Some(route) = route.as_ref().ok().filter(|route| route.batch.is_some()) {
            return self.attempt_in_batch(leased, route.clone(), worker).await;
        }
        let buffer_slot = match leased.buffer_slot.take() {
            Some(buffer_slot) => Some(buffer_slot),
            None if !self.plugins.is_shared() => Some(self.results.buffer_slot().await),
            None if self.follow_ups.is_full() => None,
            None => self.results.try_buffer_slot(),
        };
        match (buffer_slot, route) {
            (Some(buffer_slot), route) => return self.attempt(leased, route, buffer_slot, worker).await,
            (None, Ok(_)) => self.enqueue_when_buffered(leased, worker.plugin().clone()),
            (None, Err(outcome)) => self.skip(leased, outcome),
        }
        false
    }

    /// Waits for the outbox's buffers without occupying a worker, and then queues the message again.
    fn enqueue_when_buffered(self: &Arc<Self>, mut leased: Leased, plugin: Arc<str>) {
        let attempts = self.clone();
        self.spawn(async move {
            drop(attempts.follow_ups.take(1).await);
            leased.buffer_slot = Some(attempts.results.buffer_slot().await);
            match attempts.current_route(&leased, &plugin) {
                Ok(route) => attempts.enqueue(leased, &route),
                Err(outcome) => attempts.skip(leased, outcome),
            }
        });
    }

    /// Looks up the route again, since much may have changed while the message was queued.
    fn current_route(&self, leased: &Leased, plugin: &str) -> Result<Route, Outcome> {
        let topic = &leased.claim.message.topic;
        let (reason, error) = match self.handlers.route(topic) {
            _ if self.results.locked.stops(topic) => {
                (Reason::Interrupted, "too many results of its topic wait for a row lock")
            }
            Some(route) if *route.plugin == *plugin && !matches!(route.admission, Admission::Parked { .. }) => {
                return Ok(route);
            }
            _ => (Reason::Overload, "its plugin was parked or replaced before the attempt started"),
        };
        Err(host_fault(reason, error.into()))
    }

    /// Releases messages that are queued behind slow calls, so that another relay can take them. At shutdown it
    /// releases all of them. Returns when the queue is empty.
    async fn release_stale(self: Arc<Self>, plugin: Arc<str>) {
        while let Some(since) = self.plugins.oldest_queued_at(&plugin) {
            // This only waits, so it is safe to cancel.
            let _ = self.stopping.run_until_cancelled(sleep_until(since + QUEUE_WAIT_MAX)).await;
            let (wait_max, error) = match self.stopping.is_cancelled() {
                true => (Duration::ZERO, STOPPED),
                false => (QUEUE_WAIT_MAX, "released because it waited too long for a free slot"),
            };
            if let Some(leased) = self.plugins.take_stale(&plugin, wait_max) {
                // The message is due again immediately: another relay may have capacity, and this one will when a call
                // ends.
                self.skip(leased, host_fault(Reason::Interrupted, error.into()));
            }
        }
    }
}

/// Runs a worker: it delivers `first`, then the plugin's queued messages until none is left.
async fn run_worker(first: Leased, route: Route, mut worker: Worker<Leased>) {
    let mut was_called = deliver(first, Ok(route), &worker).await;
    while let Some(next) = worker.next(was_called) {
        // Yield, because other plugins share these threads.
        tokio::task::yield_now().await;
        let route = next.attempts.current_route(&next, worker.plugin());
        route.iter().for_each(|route| worker.follow(route.concurrency));
        was_called = deliver(next, route, &worker).await;
    }
}

async fn deliver(leased: Leased, route: Result<Route, Outcome>, worker: &Worker<Leased>) -> bool {
    let attempts = leased.attempts.clone();
    // Pinned first, or `instrument` would copy the large future.
    pin!(attempts.attempt_when_buffered(leased, route, worker)).instrument(attempts.span.clone()).await
}

/// Builds the release of a crash suspect that has to wait for another suspect.
fn released((claim, _): &(Claim, Past)) -> Settlement {
    let error = "on its last life, it waits until another such message has ended".into();
    let pause = RetryPolicy::default().pause;
    let transition = Transition::Released { after: pause, reason: Reason::Overload, error };
    Settlement::of(claim, transition)
}
