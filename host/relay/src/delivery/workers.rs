//! Queues claimed messages, runs them on workers, and releases those that can't start.
//!
//! A *worker* is a task that delivers one plugin's messages, one after another. The workers serve
//! all outboxes of a relay, so a worker never waits for a database on behalf of just one of them.
//!
//! A *crash suspect* is a message that will be dead-lettered if its lease expires once more. It may
//! be what crashes relays, so a relay runs only one suspect at a time.

use std::collections::{BTreeMap, HashMap};
use std::pin::pin;
use std::sync::Arc;

use outboxd_base::plugins::Route;
use outboxd_core::failure::Previous;
use outboxd_core::{
    Admission, Claim, CopyTopic, EndpointStanding, InRun, MessageId, Outcome, Reason, RetryPolicy,
    Settlement, Transition,
};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;

use super::attempt::{Attempts, LeasedMessage, STOPPED_ERROR, host_fault};
use super::batched_runs;
use super::result_batch::{CountedIn, PendingResult, Resources, Urgency};
use super::slots::{Runnable, Worker};
use crate::capacity::{Finished, MessageInfo, Released};

impl Attempts {
    /// Queues the messages of a claim, and starts those that have a slot. `requested_at` is when
    /// the claim was sent to the database, from which its leases are timed.
    ///
    /// At most one crash suspect starts, and only after the other suspects have been released.
    pub async fn start(
        self: &Arc<Self>,
        claims: Vec<(Claim, Previous)>,
        followers: BTreeMap<MessageId, Vec<(Claim, Previous)>>,
        requested_at: Instant,
    ) {
        // A message whose call is still running here continues that call under its new lease.
        let claims =
            claims.into_iter().filter(|(claim, _)| !self.leases.adopt(claim, requested_at));
        let (mut suspects, others): (Vec<_>, Vec<_>) =
            claims.partition(|(claim, _)| claim.lapses.saturating_add(1) == self.max_lapses);
        self.enqueue_claims(others, followers, requested_at);
        self.end_reservation();
        if suspects.is_empty() {
            return;
        }

        // The first suspect gets the permit to run, unless another outbox has taken it during the
        // claim. All other suspects are released.
        let suspect_permit = self.suspect_gate.clone().try_acquire_owned().ok();
        let first = if suspect_permit.is_some() { Some(suspects.remove(0)) } else { None };
        if !suspects.is_empty() {
            let releases: Vec<Settlement> = suspects.iter().map(suspect_release).collect();
            if self.store.release(&releases).await.is_err() {
                // This relay may still hold the other suspects, so the first must not start either.
                let all_suspects =
                    releases.into_iter().chain(first.iter().map(suspect_release)).collect();
                return self.submit_releases(all_suspects, requested_at).await;
            }
        }
        if let Some(claim) = first {
            self.enqueue(vec![self.track_lease(
                claim,
                &mut HashMap::new(),
                requested_at,
                suspect_permit,
            )]);
        }
    }

    /// Queues claimed messages, none of which may be a crash suspect. Their followers wait,
    /// unless the plugin has `batch.runs`.
    fn enqueue_claims(
        self: &Arc<Self>,
        claims: Vec<(Claim, Previous)>,
        mut followers: BTreeMap<MessageId, Vec<(Claim, Previous)>>,
        requested_at: Instant,
    ) {
        let mut routes = HashMap::new();
        let mut track = |claim| self.track_lease(claim, &mut routes, requested_at, None);
        let mut messages = Vec::with_capacity(claims.len());
        for claim in claims {
            let first = track(claim);
            let batch = first.route.as_ref().and_then(|route| route.limits.batch);
            let id = first.claim.message.id;
            let start = messages.len();
            messages.push(first);
            if batch.is_some_and(|batch| batch.runs)
                && let Some(rest) = followers.remove(&id)
            {
                messages.extend(rest.into_iter().map(&mut track));
                batched_runs::link(&mut messages[start..]);
            }
        }
        if !followers.is_empty() {
            let behind = |first: &LeasedMessage| followers.remove(&first.claim.message.id);
            let lists = Vec::from_iter(messages.iter().map(behind));
            // A list without its first message gets no owner, and so is released.
            let lists =
                lists.into_iter().map(Option::unwrap_or_default).chain(followers.into_values());
            let runs = self
                .begin_runs(lists.map(|list| list.into_iter().map(&mut track).collect()).collect());
            messages.iter_mut().zip(runs).for_each(|(first, run)| first.run = run);
        }
        self.enqueue(messages);
    }

    /// Passes releases to the result writer, which retries them if the database fails.
    async fn submit_releases(&self, settlements: Vec<Settlement>, requested_at: Instant) {
        for settlement in settlements {
            let give_up_at = requested_at + self.settle_grace;
            let counted_in =
                CountedIn::ResultBuffer { _permit: self.results.buffer_permit().await };
            let resources = Resources {
                give_up_at,
                counted_in,
                blocks_key: false,
                run: None,
                _suspect_permit: None,
                publishing: None,
            };
            self.results.submit(PendingResult {
                settlement,

                resources,
                urgency: Urgency::IMMEDIATE,
                siblings: None,
            });
        }
    }

    /// Starts renewing a claim's lease, and looks up its route. `routes` caches the route of each
    /// topic.
    fn track_lease(
        self: &Arc<Self>,
        (claim, previous): (Claim, Previous),
        routes: &mut HashMap<Arc<str>, Option<Arc<Route>>>,
        requested_at: Instant,
        suspect_permit: Option<OwnedSemaphorePermit>,
    ) -> LeasedMessage {
        let route = routes
            .entry(claim.message.topic.clone())
            .or_insert_with_key(|topic| self.plugins.route(topic).map(Arc::new));
        LeasedMessage {
            attempts: self.clone(),
            lease: self.leases.hold(&claim, requested_at),
            claim: Arc::new(claim),
            previous,
            route: route.clone(),
            requested_at,
            suspect_permit,
            buffer_permit: None,
            joining: None,
            claimed_together: None,
            run: None,
            batched_run: None,
            in_run: InRun::Last,
            _running: self.running.token(),
        }
    }

    /// Queues messages for their plugins, and starts those that can start.
    pub fn enqueue(self: &Arc<Self>, mut messages: Vec<LeasedMessage>) {
        // If a plugin takes several messages per call, a batch should wait for the others that were
        // claimed together. So each holds a token of this tracker until it has joined a batch.
        let same_claim = TaskTracker::new();
        same_claim.close();
        let mut by_plugin: HashMap<Arc<str>, TaskTracker> = HashMap::new();
        for message in &mut messages {
            if let Some(route) = &message.route {
                let tracker = by_plugin.entry(route.plugin.clone()).or_default();
                message.claimed_together = Some(tracker.token());
            }
            let takes_batches =
                message.route.as_ref().is_some_and(|route| route.limits.batch.is_some());
            message.joining = takes_batches.then(|| same_claim.token());
        }
        for tracker in by_plugin.values() {
            tracker.close();
        }
        let mut unrouted = Vec::new();
        self.slots.pool.update(|capacity, now| {
            for message in messages {
                let info = MessageInfo {
                    outbox: self.slots.outbox_id,
                    bytes: message.claim.message.bytes(),
                    is_retry: message.previous.is_retry,
                    has_lost_lease: message.claim.lapses > 0,
                    has_follower: message
                        .run
                        .as_ref()
                        .is_some_and(|run| run.next_follower().is_some()),
                    // An endpoint is its copies' key, so the key's failures show its health.
                    endpoint: CopyTopic::is_for_endpoints(&message.claim.message.topic)
                        .then(|| EndpointStanding::after(message.claim.key_failures)),
                };
                match message.route.clone() {
                    Some(route) => capacity.push(&route.plugin, &route.limits, message, info, now),
                    None => unrouted.push(message),
                }
            }
        });
        for leased in unrouted {
            let error = format!("topic {:?} has no plugin any more", leased.claim.message.topic);
            self.skip(leased, host_fault(Reason::Unrouted, error));
        }
    }

    /// Frees the slots that were reserved for this outbox's claim.
    pub fn end_reservation(&self) {
        self.slots.pool.with(|capacity, now| capacity.end_reservation(self.slots.outbox_id, now));
    }

    /// Releases this outbox's queued messages, at shutdown.
    pub fn release_queued(&self) {
        self.slots.pool.update(|capacity, now| capacity.stop_outbox(self.slots.outbox_id, now));
    }

    /// Makes the message's attempt if the buffers have space for its result, and otherwise queues
    /// it again once they do. That applies backpressure: no call starts while too many results are
    /// unwritten. There are two buffers: `results` has a permit for each result, and `follow_ups`
    /// limits the memory of the messages that they publish.
    async fn attempt_or_requeue(
        self: &Arc<Self>,
        mut leased: LeasedMessage,
        worker: &Worker<LeasedMessage>,
    ) -> Finished {
        // The route may be outdated if the message has waited in the queue.
        let route = match &leased.route {
            Some(route) if !worker.has_waited => Ok(route.clone()),
            _ => self.current_route(&leased, &worker.slot.plugin),
        };
        let route = match route {
            Ok(route) => route,
            Err(outcome) => {
                // `skip` submits the outcome without calling the plugin.
                self.skip(leased, outcome);
                return Finished::NotCalled;
            }
        };
        if leased
            .route
            .as_ref()
            .is_some_and(|old_route| old_route.limits.concurrency != route.limits.concurrency)
        {
            self.slots
                .pool
                .with(|capacity, now| capacity.set_limits(&route.plugin, &route.limits, now));
        }
        // A message of a batch takes its permit only after the call. See `Attempts::attempt`.
        if leased.buffer_permit.is_none() && route.limits.batch.is_none() {
            leased.buffer_permit = self.results.try_buffer_permit();
            if leased.buffer_permit.is_none() || self.follow_ups.is_full_for(&route.plugin) {
                leased.buffer_permit = None;
                self.requeue_when_buffers_have_space(leased, route.plugin.clone());
                return Finished::NotCalled;
            }
        }
        self.attempt(leased, &route, worker).await
    }

    /// Waits for the outbox's buffers without occupying a worker, and then queues the message
    /// again.
    fn requeue_when_buffers_have_space(
        self: &Arc<Self>,
        mut leased: LeasedMessage,
        plugin: Arc<str>,
    ) {
        let attempts = self.clone();
        self.spawn(async move {
            if attempts.follow_ups.is_full_for(&plugin) {
                // This only waits until some space is free.
                drop(attempts.follow_ups.take(1).await);
            }
            leased.buffer_permit = Some(attempts.results.buffer_permit().await);
            match attempts.current_route(&leased, &plugin) {
                Ok(route) => attempts.enqueue(vec![LeasedMessage { route: Some(route), ..leased }]),
                Err(outcome) => attempts.skip(leased, outcome),
            }
        });
    }

    /// Looks up the route again, since much may have changed while the message was queued. The
    /// error is the outcome with which to release the message instead.
    pub fn current_route(
        &self,
        leased: &LeasedMessage,
        plugin: &str,
    ) -> Result<Arc<Route>, Outcome> {
        let topic = &leased.claim.message.topic;
        let route = self.plugins.route(topic);
        if self.stopping.is_cancelled() {
            return Err(host_fault(Reason::Interrupted, STOPPED_ERROR.into()));
        }
        if self.results.locked.blocks_topic(topic) {
            return Err(host_fault(
                Reason::Interrupted,
                "too many results of its topic wait for a row lock".into(),
            ));
        }
        match route {
            Some(route)
                if *route.plugin == *plugin
                    && !matches!(route.admission, Admission::Parked { .. }) =>
            {
                Ok(Arc::new(route))
            }
            _ => Err(host_fault(
                Reason::Overload,
                "its plugin was parked or replaced before the attempt started".into(),
            )),
        }
    }
}

impl Runnable for LeasedMessage {
    fn spawn_worker(self, worker: Worker<LeasedMessage>) {
        let plugin_runtime = self.route.as_ref().and_then(|route| route.handler.threads());
        let runtime = plugin_runtime.unwrap_or_else(|| self.attempts.runtime.clone());
        runtime.spawn(run_worker(self, worker));
    }

    fn release(released: Released<LeasedMessage>) {
        // These are due again immediately: another relay may have capacity, and this one will when
        // a call ends.
        let (leased, error) = match released {
            Released::Stale(leased) => {
                (leased, "released because it waited too long for a free slot")
            }
            Released::Stopped(leased) => (leased, STOPPED_ERROR),
        };
        let attempts = leased.attempts.clone();
        attempts
            .span
            .in_scope(|| attempts.skip(leased, host_fault(Reason::Interrupted, error.into())));
    }
}

/// Delivers a message, and then its plugin's queued messages for as long as one can start.
async fn run_worker(mut leased: LeasedMessage, mut worker: Worker<LeasedMessage>) {
    loop {
        let attempts = leased.attempts.clone();
        // Pinned first, or `instrument` would copy the large future.
        let finished = pin!(attempts.attempt_or_requeue(leased, &worker))
            .instrument(attempts.span.clone())
            .await;
        let Some(next) = worker.next(finished) else { return };
        leased = next;
        // Yield, because other plugins share these threads.
        tokio::task::yield_now().await;
    }
}

/// Builds the release of a crash suspect that has to wait for another suspect.
fn suspect_release((claim, _): &(Claim, Previous)) -> Settlement {
    let error = "this message may have crashed a relay, so it waits until it can run alone".into();
    let pause = RetryPolicy::default().pause;
    let transition = Transition::Released { after: pause, reason: Reason::Overload, error };
    Settlement::of(claim, transition)
}
