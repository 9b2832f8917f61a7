//! One outbox's delivery loop, from its start to its shutdown.

use std::collections::HashSet;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::outage::Outage;
use outboxd_base::plugins::Plugins;
use outboxd_base::problems::Reports;
use outboxd_core::failure::{Outages, Pick};
use outboxd_core::{Admission, Order};
use outboxd_store::delivery::{DeliveryStore, Scan};
use outboxd_store::{ClaimTerms, DueTopic, StoreError};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{Instrument as _, Span, info, warn};

use super::attempt::{Attempts, DrawJitter, Leased};
use super::batch::Batch;
use super::claimer::Claimer;
use super::leases::Leases;
use super::next::{ClaimRequest, Planner, RelayState, Step, Until, Wait, Woken};
use super::results::Results;
use super::settings::{Concurrency, Settings};
use super::slots::Slots;
use super::waker::Waker;
use super::{endpoints, publishing};
use crate::capacity::{Capacity, Demand, Plan, Reach};

/// The time between two checks of an outbox that has lost a table. A restore drops all tables before it creates any, and a relay
/// should not create them in between.
const RECHECK_EVERY: Duration = Duration::from_secs(5);

/// Extra time after the grace period for interrupted calls to end and for their results to be written.
const AFTER_GRACE: Duration = Duration::from_secs(2);

/// A claim's slots stay reserved for three times as long as the previous claim took, within these bounds. Then other
/// outboxes may use them, since the database may be frozen.
const RESERVED_FOR: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

/// How a relay shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stopped {
    /// Every call finished and was settled.
    Drained,
    /// The grace period ended, so calls were interrupted and their messages released.
    Interrupted { calls: usize },
    /// Some results were not written in time, usually because the database was unavailable. Their messages are
    /// redelivered when their leases expire.
    Unsettled,
}

/// The result of [`Relay::run_once`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Once {
    pub stopped: Stopped,
    /// Whether any message was claimed, or held for its key.
    pub has_claimed: bool,
}

/// What the outboxes of one process share.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(super) slots: Arc<Slots<Leased>>,
    suspect_gate: Arc<Semaphore>,
    outages: Arc<Mutex<Outages>>,
}

impl Shared {
    pub(crate) fn new(concurrency: Concurrency) -> Shared {
        let capacity = match concurrency {
            Concurrency::Fixed(calls_max) => Capacity::new(calls_max, None),
            Concurrency::Automatic { memory_budget } => {
                Capacity::new(Concurrency::AUTOMATIC_CALLS_MAX, Some(memory_budget))
            }
        };
        Shared { slots: Slots::new(capacity), suspect_gate: Arc::new(Semaphore::new(1)), outages: Arc::default() }
    }
}

/// Checks the schema, and creates the outbox if that is allowed.
type Recheck = Box<dyn Fn() -> Pin<Box<dyn Future<Output = Result<(), StoreError>> + Send>> + Send + Sync>;

/// Returns how the relay stopped, and whether it claimed any message.
type Running<'a> = Pin<Box<dyn Future<Output = (Stopped, Result<bool, StoreError>)> + Send + 'a>>;

/// Delivers the messages of one outbox. Any number of relays may share a database.
pub struct Relay {
    pub(crate) outbox: Option<Arc<str>>,
    pub(crate) shared: Shared,
    store: Arc<dyn DeliveryStore>,
    plugins: Arc<dyn Plugins>,
    leases: Arc<Leases>,
    draw_jitter: DrawJitter,
    settings: Settings,
    new_routes: Arc<Notify>,
    recheck: Option<Recheck>,
    guard: Option<Recheck>,
    reports: Reports,
}

/// The tasks that run from startup until shutdown.
struct Work {
    attempts: Arc<Attempts>,
    /// Stops lease renewal.
    end: CancellationToken,
    background: TaskTracker,
}

/// What the loop keeps from one claim to the next.
#[derive(Default)]
struct Claims {
    claimer: Claimer,
    /// How long the last claim took.
    took: Duration,
}

/// When the guard last succeeded, and for which topics.
#[derive(Default)]
struct Passed {
    at: Option<Instant>,
    topics: HashSet<Arc<str>>,
}

impl Relay {
    pub(crate) fn assemble(
        store: Arc<dyn DeliveryStore>,
        plugins: Arc<dyn Plugins>,
        shared: Shared,
        outbox: Option<Arc<str>>,
        draw_jitter: DrawJitter,
        settings: Settings,
    ) -> Self {
        let leases = Leases::new(store.clone(), settings.lease);
        Relay {
            outbox,
            shared,
            store,
            plugins,
            leases,
            draw_jitter,
            settings,
            new_routes: Arc::default(),
            recheck: None,
            guard: None,
            reports: Reports::default(),
        }
    }

    /// Makes an idle relay look for due messages when `new_routes` is notified, instead of at its next poll.
    pub fn woken_by(self, new_routes: Arc<Notify>) -> Self {
        Relay { new_routes, ..self }
    }

    /// Makes the relay's parts report their failures there.
    #[doc(hidden)]
    pub fn reporting_to(self, reports: Reports) -> Self {
        Relay { reports, ..self }
    }

    /// After the database has reported a missing table or column, the relay claims nothing until `recheck` succeeds. A restore
    /// may be in progress, or the outbox may have to be created again.
    pub fn rechecking<F>(self, recheck: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), StoreError>> + Send + 'static,
    {
        Relay { recheck: Some(Box::new(move || Box::pin(recheck()))), ..self }
    }

    /// The relay claims nothing unless `guard` has succeeded within a second, since the last error, and since the claim's topics
    /// first appeared. Another database may have been restored in this one's place, or a paused plugin have gained a topic.
    pub fn guarded_by<F>(self, guard: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), StoreError>> + Send + 'static,
    {
        Relay { guard: Some(Box::new(move || Box::pin(guard()))), ..self }
    }

    async fn pass_guard(&self, passed: &mut Passed, request: &ClaimRequest) -> Result<(), StoreError> {
        const TOPICS_MAX: usize = 100_000;
        let Some(guard) = &self.guard else { return Ok(()) };
        let is_recent = passed.at.is_some_and(|at| at.elapsed() < Duration::from_secs(1));
        if !is_recent || !request.topics().all(|topic| passed.topics.contains(topic)) {
            guard().await?;
            passed.at = Some(Instant::now());
            if passed.topics.len() > TOPICS_MAX {
                passed.topics.clear();
            }
            passed.topics.extend(request.topics().cloned());
        }
        Ok(())
    }

    /// Delivers until `shutdown` is cancelled, then drains the calls in flight. Database errors are retried.
    pub async fn run(&self, shutdown: CancellationToken) -> Stopped {
        self.run_and_drain(shutdown.clone(), shutdown).await
    }

    /// Like [`Relay::run`], but after `stop` the calls in flight have until their deadline. The grace period starts only at
    /// `shutdown`.
    pub async fn run_and_drain(&self, stop: CancellationToken, shutdown: CancellationToken) -> Stopped {
        // With `Until::Stopped`, delivery never returns an error.
        let (stopped, _) = self.run_until(Until::Stopped, stop, Some(shutdown)).await;
        stopped
    }

    /// Delivers all due messages and returns. It waits for rate limits and pacing, but not for retries or paused keys. It returns
    /// on the first database error.
    pub async fn run_once(&self, shutdown: CancellationToken) -> Result<Once, StoreError> {
        let (stopped, delivered) = self.run_until(Until::NothingIsDue, shutdown, None).await;
        Ok(Once { stopped, has_claimed: delivered? })
    }

    /// Not an `async fn`, which would be compiled in each crate that awaits it, and optimized only as much as that crate.
    fn run_until(&self, until: Until, stop: CancellationToken, shutdown: Option<CancellationToken>) -> Running<'_> {
        Box::pin(async move {
            let work = self.start(until);
            let delivered = self.deliver(until, &work.attempts, &stop).await;
            (self.stop(work, shutdown).await, delivered)
        })
    }

    /// Runs the planner's steps, and returns whether any message was claimed.
    async fn deliver(
        &self,
        until: Until,
        attempts: &Arc<Attempts>,
        shutdown: &CancellationToken,
    ) -> Result<bool, StoreError> {
        let mut planner = Planner::new(until, self.settings.poll_interval);
        planner.is_watched = until == Until::Stopped && self.store.watches();
        let mut outage = Outage::reported(self.reports.add("claims"), "claiming");
        let mut claims = Claims::default();
        let mut passed = Passed::default();
        if until == Until::NothingIsDue {
            attempts.waker.look_once().await?;
        }
        while !shutdown.is_cancelled() {
            let state = self.relay_state(attempts);
            let step = planner.step(&state, |due, reach| self.reserve(attempts, due, state.buffer_free, reach));
            line_up(attempts, &planner.wanted, matches!(step, Step::Wait(Wait::Work(_))));
            let done = match &step {
                Step::ReadDue => self.read_due(&mut planner, attempts).await,
                Step::Claim(claim_request) => {
                    let claimed = async {
                        self.pass_guard(&mut passed, claim_request).await?;
                        self.claim(claim_request, &mut claims, &mut planner, attempts).await
                    };
                    claimed.await.map(|()| outage.over())
                }
                Step::Wait(wait) => {
                    // Only this kind of wait implies that the last statement succeeded.
                    if let Wait::Work(_) = wait {
                        outage.over();
                    }
                    if let Some(by) = shutdown.run_until_cancelled(self.wait(wait, attempts)).await {
                        planner.woken(by);
                    }
                    Ok(())
                }
                Step::End => {
                    match self.shared.slots.with(|capacity, _| capacity.unavailable_limit(attempts.slots.id)) {
                        Some(problem) => Err(StoreError::Broken(format!("a shared limit is unavailable: {problem}"))),
                        None => break,
                    }
                }
            };
            match done {
                Err(error) if until == Until::NothingIsDue => return Err(error),
                Err(error) => {
                    planner.failed();
                    attempts.end_reservation();
                    passed.at = None;
                    shutdown.run_until_cancelled(sleep(outage.note(&error))).await;
                    if let Some(recheck) = self.recheck.as_ref().filter(|_| error.is_missing_object()) {
                        line_up(attempts, &[], false);
                        shutdown.run_until_cancelled(wait_until_complete(recheck)).await;
                    }
                }
                Ok(()) => {}
            }
        }
        Ok(planner.has_claimed)
    }

    /// Sets slots aside for the due topics. A plugin that keeps exhausting its CPU gets none while it pauses.
    fn reserve(&self, attempts: &Attempts, due: &[DueTopic], calls_max: usize, reach: Reach) -> Plan {
        let mut demands: Vec<Demand> = Vec::new();
        for DueTopic { topic, .. } in due {
            let route = self.plugins.route(topic).filter(|route| !matches!(route.admission, Admission::Parked { .. }));
            let Some(route) = route.filter(|route| !attempts.follow_ups.is_full_for(&route.plugin)) else { continue };
            let topic = (topic.as_str().into(), route.order);
            match demands.iter_mut().find(|demand| demand.plugin == route.plugin) {
                Some(demand) => demand.topics.push(topic),
                None => demands.push(Demand { plugin: route.plugin, limits: route.limits, topics: vec![topic] }),
            }
        }
        let has_shared_limit = demands.iter().any(|demand| demand.limits.shared.is_some());
        let plugin_count = self.plugins.count();
        let plan = self.shared.slots.with(|capacity, now| {
            capacity.set_plugin_count(plugin_count);
            capacity.reserve(attempts.slots.id, self.outbox.as_ref(), demands, calls_max, reach, now)
        });
        if has_shared_limit {
            self.shared.slots.shared_demand.notify_waiters();
        }
        for (plugin, problem) in &plan.new_problems {
            warn!(%plugin, "plugin {plugin} starts nothing, because its shared limit is unavailable: {problem}");
        }
        plan
    }

    fn relay_state(&self, attempts: &Attempts) -> RelayState {
        // Read in this order: a message takes its buffer slot before it stops running, so one of the two counts it.
        let has_messages = !attempts.running.is_empty() || attempts.waker.has_held_back();
        let all_is_written = attempts.results.all_is_written();
        let has_queued = self
            .shared
            .slots
            .with(|capacity, _| capacity.accounts(attempts.slots.id).any(|account| account.queued > 0));
        RelayState {
            now: Instant::now(),
            has_messages,
            has_queued,
            buffer_free: attempts.results.buffer_free(),
            all_is_written,
            lapses_max: attempts.lapses_max(),
            jitter: (self.draw_jitter)(),
        }
    }

    async fn read_due(&self, planner: &mut Planner, attempts: &Attempts) -> Result<(), StoreError> {
        let requested_at = Instant::now();
        let mut due = match planner.may_end() {
            true => self.store.live_topics(Scan::Full).await?.into_iter().collect(),
            false => self.store.due_topics().await?,
        };
        if due != Default::default() {
            attempts.waker.saw_messages();
        }
        let topics = due.topics.len();
        due.topics.retain(|due| !attempts.results.locked.stops(&due.topic));
        if due.topics.len() < topics {
            // Nothing announces the end of a lock.
            due.next = due.next.into_iter().chain([self.settings.poll_interval]).min();
        }
        planner.read_due(due, requested_at, Instant::now());
        Ok(())
    }

    async fn claim(
        &self,
        claim_request: &ClaimRequest,
        Claims { claimer, took }: &mut Claims,
        planner: &mut Planner,
        attempts: &Arc<Attempts>,
    ) -> Result<(), StoreError> {
        let requested_at = Instant::now();
        // By chance, because keys are arranged at intervals that taking turns could fall in step with.
        let is_retries_turn = (self.draw_jitter)().share() >= 0.5;
        let mut with_keys = claim_request
            .grants
            .iter()
            .filter(|grant| grant.topics.iter().any(|(_, order)| matches!(order, Order::Limited { .. })));
        let pick = Pick::Any { favors_retries: is_retries_turn && with_keys.all(|grant| grant.retries.gets_odd_slot) };
        let terms = ClaimTerms { lease: self.settings.lease, lapses_max: claim_request.lapses_max, pick };
        let mut claim = pin!(claimer.claim(&*self.store, &claim_request.grants, terms));
        // Only the reservation times out. The claim runs to its end.
        let (claimed, drained) = match timeout((*took * 3).clamp(RESERVED_FOR.0, RESERVED_FOR.1), &mut claim).await {
            Ok(claimed) => claimed?,
            Err(_elapsed) => {
                attempts.end_reservation();
                claim.await?
            }
        };
        *took = requested_at.elapsed();
        planner.claimed(claim_request, &claimed, Instant::now());
        attempts.start(claimed.claims, &drained, requested_at).await;
        Ok(())
    }

    async fn wait(&self, wait: &Wait, attempts: &Attempts) -> Woken {
        match *wait {
            Wait::Buffer => drop(attempts.results.buffer_slot().await),
            Wait::Results => {
                attempts.results.wait_until_written().await;
                return Woken::Work;
            }
            Wait::Work(at_most) => tokio::select! {
                biased;
                _ = self.store.wait_for_work(at_most) => return Woken::Work,
                () = self.new_routes.notified() => return Woken::Work,
                () = attempts.results.retry.notified() => return Woken::Retry,
                () = attempts.slots.room.notified() => {}
            },
        }
        Woken::Room
    }

    fn start(&self, until: Until) -> Work {
        let (results, batcher) = Results::new(self.store.clone(), self.settings.result_buffer);
        let (end, background) = (CancellationToken::new(), TaskTracker::new());
        let stopping = CancellationToken::new();
        let slots = self.shared.slots.clone();
        let room = move |plugin: &str, cause| slots.with(|capacity, now| capacity.line_room(plugin, cause, now));
        let outages = self.shared.outages.clone();
        let waker = Arc::new(Waker::new(self.store.clone(), self.plugins.clone(), outages, Box::new(room), until));
        let outage = |kind, doing: &str| Outage::reported(self.reports.add_on_demand(kind), doing);
        // Shutdown does not wait for it, since it holds no lease.
        let waking = waker.clone().run(results.retry.clone(), outage("retries", "waking messages"), stopping.clone());
        tokio::spawn(waking.in_current_span());
        let (leases, until) = (self.leases.clone(), end.clone());
        let renewing = outage("leases", "renewing leases");
        background.spawn(async move { leases.renew_until(renewing, until).await }.in_current_span());
        let (leases, until) = (self.leases.clone(), end.clone());
        background.spawn(async move { leases.expire_until(until).await }.in_current_span());
        let attempts = Arc::new(Attempts {
            outbox: self.outbox.clone(),
            span: Span::current(),
            store: self.store.clone(),
            endpoints: Arc::new(endpoints::StoredEndpoints::new(self.store.clone(), tokio::runtime::Handle::current())),
            plugins: self.plugins.clone(),
            slots: self.shared.slots.join(),
            paces_by_default: matches!(self.settings.concurrency, Concurrency::Automatic { .. }),
            leases: self.leases.clone(),
            results,
            draw_jitter: self.draw_jitter.clone(),
            settle_grace: self.settings.lease,
            running: TaskTracker::new(),
            stopping,
            outages: self.shared.outages.clone(),
            waker,
            max_lapses: self.settings.max_lapses,
            follow_ups: publishing::FollowUpBuffer::new(self.settings.result_buffer),
            threads: tokio::runtime::Handle::current(),
            suspect_gate: self.shared.suspect_gate.clone(),
        });
        // The batcher runs until the attempts are dropped, so it must not keep them.
        let of_outbox = Arc::downgrade(&attempts);
        let lease = self.settings.lease;
        let claim_for = move |batch: &Batch| of_outbox.upgrade()?.successor_claim(&batch.settlements, lease);
        background.spawn(batcher.run(lease, self.reports.clone(), end.clone(), claim_for).in_current_span());
        Work { attempts, end, background }
    }

    /// Waits for calls during the grace period, interrupts the rest, and writes all results. The period starts at
    /// `grace_starts`, or now.
    async fn stop(&self, work: Work, grace_starts: Option<CancellationToken>) -> Stopped {
        let Work { attempts, end, background } = work;
        // The process may outlive this outbox, so lease renewal must also end if the wait below times out.
        let _end = end.clone().drop_guard();
        attempts.stopping.cancel();
        attempts.release_waiting();
        let in_flight: usize = self
            .shared
            .slots
            .with(|capacity, _| capacity.accounts(attempts.slots.id).map(|account| account.running).sum());
        let calls = attempts.running.clone();
        calls.close();
        if let Some(grace_starts) = grace_starts {
            grace_starts.run_until_cancelled(calls.wait()).await;
        }
        let begun = Instant::now();
        if in_flight > 0 && !calls.is_empty() {
            info!("stopping: {in_flight} calls are in flight and have {:.0?} to finish", self.settings.grace);
        }
        let mut interrupted = 0;
        if timeout(self.settings.grace, calls.wait()).await.is_err() {
            interrupted = calls.len();
            warn!("the grace period is over: interrupting {interrupted} calls and releasing their messages");
            self.leases.interrupt();
        }
        let written = async {
            calls.wait().await;
            end.cancel();
            // This drops the last sender, so the batcher exits once it has written everything.
            drop(attempts);
            background.close();
            background.wait().await;
        };
        // Only the wait times out. A statement in flight is not dropped midway, and ends with the process.
        match (timeout_at(begun + self.settings.grace + AFTER_GRACE, written).await, interrupted) {
            (Err(_), _) => {
                warn!(
                    "some results could not be written in time; their messages will be redelivered when their leases expire"
                );
                Stopped::Unsettled
            }
            (Ok(()), 0) => Stopped::Drained,
            (Ok(()), calls) => Stopped::Interrupted { calls },
        }
    }
}

fn line_up(attempts: &Attempts, wanted: &[Arc<str>], is_ready: bool) {
    attempts.slots.all.with(|capacity, now| capacity.line_up(attempts.slots.id, wanted, is_ready, now));
}

/// It may be dropped, since a migration holds no lease and can run again.
async fn wait_until_complete(recheck: &Recheck) {
    let mut logged = None;
    loop {
        sleep(RECHECK_EVERY).await;
        let Err(error) = recheck().await else { return };
        if logged.replace(error.to_string()) != logged {
            warn!("delivery waits: {error}");
        }
    }
}
