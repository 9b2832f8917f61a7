//! The delivery loop: it claims due messages, calls their plugins, and writes the results.
//!
//! `next.rs` decides what to claim, `dispatch.rs` takes a message to a worker, `attempt.rs` delivers it, `results.rs`
//! batches the results, and `writer.rs` writes them. `recovery.rs` retries failed messages early. Each outbox has its own loop, and the loops share [`Slots`].
//!
//! Waits are cancellable and work is not. A claim that is dropped midway leaves rows leased to nobody, and three such
//! lease expiries dead-letter a healthy message as `crashed`. So `select!` and timeouts only ever surround waits.

mod attempt;
mod backlog;
mod batch;
mod batches;
mod checkpoints;
mod dispatch;
mod endpoints;
#[cfg(test)]
mod fakes;
mod isolator;
mod lanes;
mod leases;
mod next;
mod pace;
mod plugins;
mod publishing;
mod recovery;
mod results;
mod retries;
mod shares;
mod usage;
mod writer;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::handler::Handlers;
use outboxd_base::outage::Outage;
use outboxd_core::MAX_LAPSES_DEFAULT;
use outboxd_core::failure::{Outages, Pick};
use outboxd_store::{ClaimTerms, OutboxStore, StoreError};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{Instrument as _, Span, info, warn};

use self::attempt::{Attempts, DrawJitter, Leased};
use self::leases::Leases;
use self::next::{ClaimRequest, RelayState, Scheduler, Step, Until, Wait, Woken};
use self::plugins::{Plugins, Reservation};
use self::recovery::Recovery;
use self::results::Results;
use self::retries::{Claimer, RetryCounts};

/// The time between two checks of an outbox that has lost a table. A restore drops all tables before it creates any, and a relay
/// should not create them in between.
const RECHECK_EVERY: Duration = Duration::from_secs(5);

/// Extra time after the grace period for interrupted calls to end and for their results to be written.
const AFTER_GRACE: Duration = Duration::from_secs(2);

/// A claim's slots stay reserved for three times as long as the previous claim took, within these bounds. Then other
/// outboxes may use them, since the database may be frozen.
const RESERVED_FOR: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

const CONCURRENCY_DEFAULT: usize = 64;

/// The most calls of all plugins together with automatic concurrency.
const AUTOMATIC_CALLS_MAX: usize = 1000;

/// The settings of a [`Relay`].
#[derive(Clone, Debug)]
pub struct RelayOptions {
    /// The maximum number of concurrent calls, or [`RelayOptions::AUTOMATIC`]. Default 64.
    pub concurrency: usize,
    /// How often to poll, which bounds the delay after a missed notification. Default 1 s.
    pub poll_interval: Duration,
    /// How long a message stays claimed if its relay dies. It is renewed every third of this time. Default 30 s.
    pub lease: Duration,
    /// How long shutdown waits for calls in flight. Default 25 s.
    pub grace: Duration,
    /// A message is dead-lettered as `crashed` after this many lease expiries, since it probably kills its relay. At
    /// least 2. Default 3.
    pub max_lapses: u32,
    /// The size of the result buffer, per unit of `concurrency`. The buffer holds calls in flight and unwritten
    /// results. A larger one tolerates slower writes, but a crash can redeliver as many messages as it holds. Default
    /// 16.
    pub places_per_call: usize,
}

impl RelayOptions {
    /// The `concurrency` with which [`crate::concurrency::ObservedHandlers`] chooses each plugin's limit. It is a number, because
    /// this struct is released and cannot change.
    pub const AUTOMATIC: usize = 0;

    pub fn is_automatic(&self) -> bool {
        self.concurrency == Self::AUTOMATIC
    }

    /// Returns the maximum number of concurrent calls.
    pub fn calls_max(&self) -> usize {
        if self.is_automatic() { AUTOMATIC_CALLS_MAX } else { self.concurrency }
    }

    /// Returns the concurrency of a plugin that has none of its own, or the one that it starts with.
    pub fn plugin_concurrency(&self) -> usize {
        (self.fixed_calls() / 4).max(1)
    }

    /// The buffer bounds the duplicates after a crash, so an automatic slot adds only its own place.
    fn buffer(&self) -> usize {
        self.places_per_call * self.fixed_calls() + self.calls_max() - self.fixed_calls()
    }

    fn fixed_calls(&self) -> usize {
        if self.is_automatic() { CONCURRENCY_DEFAULT } else { self.concurrency }
    }
}

impl Default for RelayOptions {
    fn default() -> Self {
        RelayOptions {
            concurrency: CONCURRENCY_DEFAULT,
            poll_interval: Duration::from_secs(1),
            lease: Duration::from_secs(30),
            grace: Duration::from_secs(25),
            max_lapses: MAX_LAPSES_DEFAULT,
            places_per_call: 16,
        }
    }
}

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

/// What the outboxes of one process share: the plugins' workers, rate limits and failures, and the permit for a crash
/// suspect.
pub struct Slots {
    plugins: Arc<Plugins<Leased>>,
    suspect_gate: Arc<Semaphore>,
    outages: Arc<Mutex<Outages>>,
    retries: Arc<RetryCounts>,
}

impl Slots {
    /// `concurrency` is the maximum number of concurrent calls across all outboxes.
    pub fn new(concurrency: usize) -> Self {
        let (suspect_gate, (outages, retries)) = (Arc::new(Semaphore::new(1)), Default::default());
        Slots { plugins: Plugins::new(concurrency), suspect_gate, outages, retries }
    }

    fn share(&self) -> Slots {
        let Slots { plugins, suspect_gate, outages, retries } = self;
        Slots {
            plugins: plugins.share(),
            suspect_gate: suspect_gate.clone(),
            outages: outages.clone(),
            retries: retries.clone(),
        }
    }
}

/// Checks the schema, and creates the outbox if that is allowed.
type Recheck = Box<dyn Fn() -> Pin<Box<dyn Future<Output = Result<(), StoreError>> + Send>> + Send + Sync>;

/// Delivers the messages of one outbox. Any number of relays may share a database.
pub struct Relay {
    outbox: Option<Arc<str>>,
    slots: Slots,
    store: Arc<dyn OutboxStore>,
    handlers: Arc<dyn Handlers>,
    leases: Arc<Leases>,
    draw_jitter: DrawJitter,
    options: RelayOptions,
    new_routes: Arc<Notify>,
    recheck: Option<Recheck>,
    guard: Option<Recheck>,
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

impl Relay {
    pub fn new(
        store: Arc<dyn OutboxStore>,
        handlers: Arc<dyn Handlers>,
        draw_jitter: DrawJitter,
        options: RelayOptions,
    ) -> Self {
        let slots = Slots::new(options.calls_max());
        let leases = Leases::new(store.clone(), options.lease);
        let new_routes = Arc::default();
        Relay {
            outbox: None,
            slots,
            store,
            handlers,
            leases,
            draw_jitter,
            options,
            new_routes,
            recheck: None,
            guard: None,
        }
    }

    /// Makes this the loop of one of several outboxes, which get fair shares of `slots`.
    pub fn sharing(self, slots: &Slots, outbox: Arc<str>) -> Self {
        Relay { outbox: Some(outbox), slots: slots.share(), ..self }
    }

    /// Makes an idle relay look for due messages when `new_routes` is notified, instead of at its next poll.
    pub fn woken_by(self, new_routes: Arc<Notify>) -> Self {
        Relay { new_routes, ..self }
    }

    /// After the database has reported a missing table or column, the relay claims nothing until `recheck` succeeds. A restore
    /// may be in progress, or the outbox may have to be created again.
    pub fn rechecking<F>(self, recheck: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), StoreError>> + Send + 'static,
    {
        Relay { recheck: Some(Box::new(move || Box::pin(recheck()))), ..self }
    }

    /// The relay claims nothing unless `guard` has succeeded within a second and since the last error. Another database may have
    /// been restored in this one's place.
    pub fn guarded_by<F>(self, guard: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), StoreError>> + Send + 'static,
    {
        Relay { guard: Some(Box::new(move || Box::pin(guard()))), ..self }
    }

    async fn pass_guard(&self, passed_at: &mut Option<Instant>) -> Result<(), StoreError> {
        if let Some(guard) =
            self.guard.as_ref().filter(|_| passed_at.is_none_or(|at| at.elapsed() >= Duration::from_secs(1)))
        {
            guard().await?;
            *passed_at = Some(Instant::now());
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
        let work = self.start(Until::Stopped);
        // With `Until::Stopped`, this never returns an error.
        let _ = self.deliver(Until::Stopped, &work.attempts, &stop).await;
        self.stop(work, Some(shutdown)).await
    }

    /// Delivers all due messages and returns. It waits for rate limits, but not for retries or paused keys. It returns
    /// on the first database error.
    pub async fn run_once(&self, shutdown: CancellationToken) -> Result<Once, StoreError> {
        let work = self.start(Until::NothingIsDue);
        let delivered = self.deliver(Until::NothingIsDue, &work.attempts, &shutdown).await;
        let stopped = self.stop(work, None).await;
        Ok(Once { stopped, has_claimed: delivered? })
    }

    /// Runs the scheduler's steps, and returns whether any message was claimed.
    async fn deliver(
        &self,
        until: Until,
        attempts: &Arc<Attempts>,
        shutdown: &CancellationToken,
    ) -> Result<bool, StoreError> {
        let mut scheduler = Scheduler::new(until, self.options.poll_interval);
        scheduler.is_watched = until == Until::Stopped && self.store.watches();
        let mut outage = Outage::new("claiming");
        let (mut claims, mut guard_passed_at) = (Claims::default(), None);
        while !shutdown.is_cancelled() {
            let step;
            let slots = {
                let _planning = self.slots.plugins.planning();
                step = scheduler.step(&*self.handlers, &self.relay_state(attempts));
                self.reserve(&step, &scheduler.wanted)
            };
            let done = match &step {
                Step::ReadDue => self.read_due(&mut scheduler, attempts).await,
                Step::Claim(claim_request) => {
                    let claimed = async {
                        self.pass_guard(&mut guard_passed_at).await?;
                        self.claim(claim_request, slots, &mut claims, &mut scheduler, attempts).await
                    };
                    claimed.await.map(|()| outage.over())
                }
                Step::Wait(wait) => {
                    // Only this kind of wait implies that the last statement succeeded.
                    if let Wait::Work(_) = wait {
                        outage.over();
                    }
                    if let Some(by) = shutdown.run_until_cancelled(self.wait(wait, attempts)).await {
                        scheduler.woken(by);
                    }
                    Ok(())
                }
                Step::End => break,
            };
            match done {
                Err(error) if until == Until::NothingIsDue => return Err(error),
                Err(error) => {
                    scheduler.failed();
                    guard_passed_at = None;
                    shutdown.run_until_cancelled(sleep(outage.note(&error))).await;
                    if let Some(recheck) = self.recheck.as_ref().filter(|_| error.is_missing_object()) {
                        self.slots.plugins.line_up(&[], false);
                        shutdown.run_until_cancelled(wait_until_complete(recheck)).await;
                    }
                }
                Ok(()) => {}
            }
        }
        Ok(scheduler.has_claimed)
    }

    /// Reserves the slots of a claim, and takes this outbox's places in line.
    fn reserve<'a>(&'a self, step: &'a Step, wanted: &[Arc<str>]) -> Reservation<'a, Leased> {
        let slots = self.slots.plugins.reserve(match step {
            Step::Claim(claim_request) => claim_request.reserves.as_slice(),
            _ => &[],
        });
        self.slots.plugins.line_up(wanted, matches!(step, Step::Wait(Wait::Work(_))));
        slots
    }

    fn relay_state(&self, attempts: &Attempts) -> RelayState {
        // Read in this order: a message takes its buffer slot before it stops running, so one of the two counts it.
        let usage = self.slots.plugins.usage();
        let all_is_written = attempts.running.is_empty() && attempts.results.all_is_written();
        RelayState {
            now: Instant::now(),
            usage,
            buffer_free: attempts.results.buffer_free(),
            all_is_written,
            lapses_max: attempts.lapses_max(),
            jitter: (self.draw_jitter)(),
        }
    }

    async fn read_due(&self, scheduler: &mut Scheduler, attempts: &Attempts) -> Result<(), StoreError> {
        let requested_at = Instant::now();
        let mut due = match self.store.retries().filter(|_| scheduler.may_end()) {
            Some(store) => store.live_topics().await?.into_iter().collect(),
            None => self.store.due_topics().await?,
        };
        if due != Default::default() {
            attempts.recovery.iter().for_each(|recovery| recovery.saw_messages());
        }
        let topics = due.topics.len();
        due.topics.retain(|due| !attempts.results.locked.stops(&due.topic));
        if due.topics.len() < topics {
            // Nothing announces the end of a lock.
            due.next = due.next.into_iter().chain([self.options.poll_interval]).min();
        }
        scheduler.read_due(due, requested_at, Instant::now());
        Ok(())
    }

    async fn claim(
        &self,
        claim_request: &ClaimRequest,
        mut slots: Reservation<'_, Leased>,
        Claims { claimer, took }: &mut Claims,
        scheduler: &mut Scheduler,
        attempts: &Arc<Attempts>,
    ) -> Result<(), StoreError> {
        let requested_at = Instant::now();
        // By chance, because keys are arranged at intervals that taking turns could fall in step with.
        let pick = Pick::Any { favors_retries: (self.draw_jitter)().share() >= 0.5 };
        let terms = ClaimTerms { lease: self.options.lease, lapses_max: claim_request.lapses_max, pick };
        let mut claim = pin!(claimer.claim(&*self.store, claim_request, &self.slots.retries, terms));
        let (claimed, pasts) = match slots.is_empty() {
            true => claim.await?,
            // Only the reservation times out. The claim runs to its end.
            false => match timeout((*took * 3).clamp(RESERVED_FOR.0, RESERVED_FOR.1), &mut claim).await {
                Ok(claimed) => claimed?,
                Err(_elapsed) => {
                    slots.end();
                    claim.await?
                }
            },
        };
        *took = requested_at.elapsed();
        scheduler.claimed(claim_request, &claimed, Instant::now());
        attempts.start(claimed.claims.into_iter().zip(pasts), requested_at, slots).await;
        Ok(())
    }

    async fn wait(&self, wait: &Wait, attempts: &Attempts) -> Woken {
        match *wait {
            Wait::Buffer => drop(attempts.results.buffer_slot().await),
            Wait::Room => self.slots.plugins.room().await,
            Wait::Results => {
                attempts.results.wait_until_written().await;
                return Woken::Work;
            }
            Wait::Work(at_most) => tokio::select! {
                biased;
                _ = self.store.wait_for_work(at_most) => return Woken::Work,
                () = self.new_routes.notified() => return Woken::Work,
                () = attempts.results.retry.notified() => return Woken::Retry,
                () = self.slots.plugins.room() => {}
            },
        }
        Woken::Room
    }

    fn start(&self, until: Until) -> Work {
        let (results, batcher) = Results::new(self.store.clone(), self.options.buffer());
        let (end, background) = (CancellationToken::new(), TaskTracker::new());
        background.spawn(batcher.run(self.options.lease, end.clone()).in_current_span());
        let stopping = CancellationToken::new();
        let recovers = until == Until::Stopped && self.store.retries().is_some();
        let recovery = recovers.then(|| Arc::new(Recovery::new(self.slots.outages.clone(), self.handlers.clone())));
        if let Some(recovery) = recovery.clone() {
            let (store, woken, stopping) = (self.store.clone(), results.retry.clone(), stopping.clone());
            // Shutdown does not wait for it, since it holds no lease.
            tokio::spawn(async move { recovery.run(&*store, &woken, stopping).await }.in_current_span());
        }
        let (leases, until) = (self.leases.clone(), end.clone());
        background.spawn(async move { leases.renew_until(until).await }.in_current_span());
        let (leases, until) = (self.leases.clone(), end.clone());
        background.spawn(async move { leases.expire_until(until).await }.in_current_span());
        let attempts = Attempts {
            outbox: self.outbox.clone(),
            span: Span::current(),
            store: self.store.clone(),
            endpoints: Arc::new(endpoints::StoredEndpoints::new(self.store.clone(), tokio::runtime::Handle::current())),
            handlers: self.handlers.clone(),
            plugins: self.slots.plugins.clone(),
            leases: self.leases.clone(),
            results,
            draw_jitter: self.draw_jitter.clone(),
            settle_grace: self.options.lease,
            running: TaskTracker::new(),
            stopping,
            outages: self.slots.outages.clone(),
            retries: self.slots.retries.clone(),
            recovery,
            max_lapses: self.options.max_lapses,
            follow_ups: publishing::FollowUpBuffer::default(),
            threads: tokio::runtime::Handle::current(),
            suspect_gate: self.slots.suspect_gate.clone(),
        };
        Work { attempts: Arc::new(attempts), end, background }
    }

    /// Waits for calls during the grace period, interrupts the rest, and writes all results. The period starts at
    /// `grace_starts`, or now.
    async fn stop(&self, work: Work, grace_starts: Option<CancellationToken>) -> Stopped {
        let Work { attempts, end, background } = work;
        // The process may outlive this outbox, so lease renewal must also end if the wait below times out.
        let _end = end.clone().drop_guard();
        self.slots.plugins.line_up(&[], false);
        let in_flight = attempts.running.len().saturating_sub(self.slots.plugins.queued());
        attempts.stopping.cancel();
        let calls = attempts.running.clone();
        calls.close();
        if let Some(grace_starts) = grace_starts {
            grace_starts.run_until_cancelled(calls.wait()).await;
        }
        let begun = Instant::now();
        if in_flight > 0 && !calls.is_empty() {
            info!("stopping: {in_flight} calls are in flight and have {:.0?} to finish", self.options.grace);
        }
        let mut interrupted = 0;
        if timeout(self.options.grace, calls.wait()).await.is_err() {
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
        match (timeout_at(begun + self.options.grace + AFTER_GRACE, written).await, interrupted) {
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
