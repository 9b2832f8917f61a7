//! Automatic concurrency for programs that embed a relay through its released API. The binary uses
//! `capacity/automatic.rs` instead.
//!
//! [`ObservedHandlers`] wraps [`Handlers`]. It watches how each call ends, adapts the plugin's
//! limit, and returns that limit as the concurrency of the plugin's routes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use outboxd_base::handler::{CallControl, Handled, Handler, Handlers, PluginConcurrency, Route};
use outboxd_base::schedule::Schedule;
use outboxd_core::concurrency::{
    CONCURRENCY_START, CallEnd, Concurrency, Headroom, Restraint, Started,
};
use outboxd_core::failure::{CallDetails, Past};
use outboxd_core::{Claim, CopyTopic, Outcome, Reason, Routing, Target};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::options::RelayOptions;

/// Automatic concurrency leaves this many of the relay's slots unused, for plugins that become busy
/// later.
const SLOTS_KEPT_FREE: usize = 4 * CONCURRENCY_START;
/// A call that takes this long is assumed to wait for I/O. Shorter calls are limited by the CPU, so
/// more slots would not help them.
const IO_BOUND_CALL_MIN: Duration = Duration::from_millis(20);
/// A fixed limit is still shown as the bottleneck for this long after it was last reached.
const BOTTLENECK_SHOWN_FOR: Duration = Duration::from_secs(5);
/// A reload may give a plugin a concurrency of its own, which is noticed within this time.
const RECHECK_EVERY: Duration = Duration::from_secs(1);

/// Handlers whose concurrency adapts to their targets, if [`RelayOptions::is_automatic`].
pub struct ObservedHandlers(Arc<Shared>);

struct Shared {
    inner: Arc<dyn Handlers>,
    is_automatic: bool,
    calls_max: usize,
    memory_budget: u64,
    /// The calls in flight of all plugins.
    running: AtomicUsize,
    /// To avoid deadlocks, lock this map before any plugin's state.
    plugins: Mutex<BTreeMap<Arc<str>, Arc<Mutex<Plugin>>>>,
}

struct Plugin {
    /// Counts its calls, and computes its automatic limit from them.
    concurrency: Concurrency,
    /// The concurrency of its route, unless that is automatic.
    fixed: Option<usize>,
    /// Whether its concurrency may be automatic, as of `checked_at`.
    may_scale: bool,
    checked_at: Option<Instant>,
    /// The memory that one of its calls takes.
    instance_bytes: u64,
    /// When a call last ended while a fixed limit was reached, and which limit that was.
    limit_reached: Option<(Instant, Restraint)>,
}

impl ObservedHandlers {
    /// No plugin's concurrency grows beyond what fits into `memory_budget` bytes together with the
    /// others.
    pub fn new(inner: Arc<dyn Handlers>, options: &RelayOptions, memory_budget: u64) -> Self {
        ObservedHandlers(Arc::new(Shared {
            inner,
            is_automatic: options.is_automatic(),
            calls_max: options.calls_max(),
            memory_budget,
            running: AtomicUsize::new(0),
            plugins: Mutex::default(),
        }))
    }
}

impl Handlers for ObservedHandlers {
    fn route(&self, topic: &str) -> Option<Route> {
        let shared = &self.0;
        let now = now();
        let route = shared.inner.route(topic)?;
        // The concurrency of a plugin that takes batches is never automatic.
        if route.batch.is_some() {
            return Some(route);
        }
        let state = shared
            .plugins
            .lock()
            .entry(route.plugin.clone())
            .or_insert_with(|| Plugin::new(now))
            .clone();
        let mut plugin = state.lock();
        if shared.is_automatic && plugin.checked_at.is_none_or(|at| now >= at + RECHECK_EVERY) {
            plugin.may_scale = shared.inner.scaling(&route.plugin).is_some();
            plugin.checked_at = Some(now);
        }
        // A plugin that may scale is automatic only while its route has the initial concurrency.
        // One that exhausts its CPU or memory gets a lower concurrency, which must stay in force.
        let is_automatic = plugin.may_scale && route.concurrency == CONCURRENCY_START;
        plugin.fixed = if is_automatic { None } else { Some(route.concurrency) };
        let concurrency = plugin.limit(now);
        drop(plugin);
        let handler = ObservedHandler {
            inner: route.handler,
            name: route.plugin.clone(),
            state,
            shared: shared.clone(),
        };
        Some(Route { handler: Arc::new(handler), concurrency, ..route })
    }

    fn plugins(&self) -> usize {
        self.0.inner.plugins()
    }

    fn digest(&self, topic: &str) -> Option<Arc<str>> {
        self.0.inner.digest(topic)
    }

    fn dead_letter_topics(&self, topic: &str) -> Vec<String> {
        self.0.inner.dead_letter_topics(topic)
    }

    fn schedules(&self) -> Vec<Schedule> {
        self.0.inner.schedules()
    }

    fn routing(&self) -> Vec<Routing> {
        self.0.inner.routing()
    }

    fn is_loading(&self) -> bool {
        self.0.inner.is_loading()
    }

    fn concurrency(&self) -> Vec<PluginConcurrency> {
        let now = now();
        let status = |(name, state): (&Arc<str>, &Arc<Mutex<Plugin>>)| {
            let mut plugin = state.lock();
            let limit = plugin.limit(now);
            let is_automatic = plugin.fixed.is_none();
            // The restraint is what keeps the plugin from running more calls.
            let restraint = if is_automatic {
                plugin.concurrency.restraint()
            } else {
                match plugin.limit_reached {
                    Some((at, restraint)) if now < at + BOTTLENECK_SHOWN_FOR => restraint,
                    _ => Restraint::Demand,
                }
            };
            PluginConcurrency { plugin: name.clone(), limit, is_automatic, restraint }
        };
        self.0.plugins.lock().iter().map(status).collect()
    }
}

impl Plugin {
    fn new(now: Instant) -> Arc<Mutex<Plugin>> {
        let concurrency = Concurrency::new(now);
        Arc::new(Mutex::new(Plugin {
            concurrency,
            fixed: None,
            may_scale: false,
            checked_at: None,
            instance_bytes: 0,
            limit_reached: None,
        }))
    }

    fn limit(&mut self, now: Instant) -> usize {
        self.fixed.unwrap_or_else(|| self.concurrency.limit(now))
    }
}

struct ObservedHandler {
    inner: Arc<dyn Handler>,
    name: Arc<str>,
    state: Arc<Mutex<Plugin>>,
    shared: Arc<Shared>,
}

/// A call in flight, until it is dropped.
struct Call<'a> {
    handler: &'a ObservedHandler,
    started: Started,
    end: CallEnd,
}

#[async_trait]
impl Handler for ObservedHandler {
    async fn handle(&self, claim: &Arc<Claim>, call: CallControl) -> Handled {
        self.attempt(claim, &Past::default(), call).await.0
    }

    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        past: &Past,
        control: CallControl,
    ) -> (Handled, CallDetails) {
        self.shared.running.fetch_add(1, Relaxed);
        let has_lost_lease = claim.lapses > 0;
        let started = self.state.lock().concurrency.start(now(), past.is_retry, has_lost_lease);
        // Dropping `call` records how it ended, also if this future is dropped midway.
        let mut call = Call { handler: self, started, end: CallEnd::Other };
        let (handled, details) = self.inner.attempt(claim, past, control).await;
        call.end = call_end(&handled, &claim.message.topic, started);
        (handled, details)
    }

    fn threads(&self) -> Option<Handle> {
        self.inner.threads()
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let ObservedHandler { name, state, shared, .. } = self.handler;
        let now = now();
        let all_running = shared.running.fetch_sub(1, Relaxed);
        let mut plugin = state.lock();
        let running = plugin.concurrency.running();
        let should_adjust = plugin.concurrency.end(now, self.started, self.end);
        let Some(fixed) = plugin.fixed else {
            if should_adjust {
                drop(plugin);
                shared.adjust(name, state, now);
            }
            return;
        };
        // A fixed limit isn't adjusted, but operators are shown whether more slots would help.
        let is_io_bound = now >= self.started.at + IO_BOUND_CALL_MIN;
        if is_io_bound && running >= fixed {
            plugin.limit_reached = Some((now, Restraint::PluginSetting));
        } else if is_io_bound && all_running + shared.inner.plugins() > shared.calls_max {
            // Each idle plugin keeps one of the relay's slots, so those count as used.
            plugin.limit_reached = Some((now, Restraint::RelaySetting));
        }
    }
}

impl Shared {
    /// Reconsiders a plugin's limit, within the slots and memory that the other plugins leave.
    fn adjust(&self, name: &str, state: &Mutex<Plugin>, now: Instant) {
        let Some(scaling) = self.inner.scaling(name) else { return };
        let plugins = self.plugins.lock();
        let mut slots = self.calls_max - SLOTS_KEPT_FREE;
        let mut memory = self.memory_budget;
        for (_, other) in plugins.iter().filter(|(other_name, _)| ***other_name != *name) {
            let mut other = other.lock();
            // For an idle plugin, only the slots that it has gained beyond its initial ones count.
            let used = if other.concurrency.running() > 0 {
                other.limit(now)
            } else {
                other.limit(now).saturating_sub(CONCURRENCY_START)
            };
            slots = slots.saturating_sub(used);
            memory = memory.saturating_sub(used as u64 * other.instance_bytes);
        }
        let instances =
            usize::try_from(memory / scaling.instance_bytes.max(1)).unwrap_or(usize::MAX);
        let mut plugin = state.lock();
        plugin.instance_bytes = scaling.instance_bytes;
        plugin.concurrency.adjust(now, Headroom { slots, instances, deadline: scaling.deadline });
    }
}

/// Returns what a call says about the load on its target.
fn call_end(handled: &Handled, topic: &str, started: Started) -> CallEnd {
    /// A request that got no response after this long has timed out, or was about to.
    const TIMEOUT_MIN: Duration = Duration::from_secs(2);
    match (&handled.outcome, handled.http_status) {
        (Outcome::Success, _) => CallEnd::Success,
        // One customer's server says nothing about the others, and has a limit of its own.
        (_, Some(429 | 503)) if !CopyTopic::is_for_endpoints(topic) => CallEnd::Refused,
        (Outcome::Fault { reason: Reason::Deadline, .. }, _) => CallEnd::TimedOut,
        (_, None) if handled.target == Target::Failed && now() >= started.at + TIMEOUT_MIN => {
            CallEnd::TimedOut
        }
        _ => CallEnd::Other,
    }
}

/// Returns the current time, which is virtual in a simulation.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Exports each plugin's concurrency, and what keeps it from growing, until `end` is cancelled.
pub async fn export_until(handlers: Arc<dyn Handlers>, end: CancellationToken) {
    crate::metrics::export_limits_until(outboxd_base::handler::adapt(handlers), end).await;
}
