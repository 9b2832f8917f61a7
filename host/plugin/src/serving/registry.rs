//! Holds the set of running plugins, and routes topics to them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use outboxd_base::plugins::{Handler, PluginLimits, PluginStatus, Plugins, Route, Scaling};
use outboxd_base::schedule::Schedule;
use outboxd_core::endpoint_rules::TEST_TOPIC;
use outboxd_core::{Admission, BatchLimits, CopyTopic, Order, RetryPolicy, Subscription, TopicPattern};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::canary::{Canary, CanaryHandler};
use super::canary_progress::Decision;
use super::endpoints::{EndpointDelivery, EndpointFanOut};
use super::event_types::TypeCheck;
use super::version_handler::VersionHandler;
use super::override_guard::OverrideGuard;
use super::renamed::AfterFormerNames;
use super::subscribers::{Declaration, FAN_OUT_PLUGIN, FanOut, is_giving_up_topic, names_before, renamed_topic};
use super::usage::count_reload;
use super::version::Version;
use crate::cache::Cache;
use crate::compile::Content;
use crate::outboxes::Outboxes;
use crate::runtime::Sandbox;

/// A running plugin, with the settings that the relay needs.
pub(crate) struct Plugin {
    pub(crate) version: Arc<Version>,
    /// A newer version that is running as a canary.
    pub(crate) canary: Option<Arc<Canary>>,
    pub(crate) file: PathBuf,
    pub(crate) loaded_at: SystemTime,
    /// The maximum number of concurrent calls.
    pub(crate) concurrency: usize,
    policy: Arc<RetryPolicy>,
    handler: Arc<dyn Handler>,
}

impl Plugin {
    /// Returns the canary's version if there is one, or else the running version.
    pub(crate) fn newest(&self) -> &Arc<Version> {
        self.canary.as_ref().map_or(&self.version, |canary| &canary.version)
    }

    /// Returns the limits of the plugin's batches. Returns `None` while it has a canary without
    /// batches, which could not take a whole batch's attempts at once.
    fn batch(&self) -> Option<BatchLimits> {
        let canary = self.canary.as_ref();
        self.version.manifest.batch.filter(|_| canary.is_none_or(|canary| canary.version.manifest.batch.is_some()))
    }

    /// Returns the topics of the running version and of its canary.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &TopicPattern> {
        let candidate = self.canary.iter().flat_map(|canary| &canary.version.manifest.topics);
        self.version.manifest.topics.iter().chain(candidate)
    }

    /// Returns the subscriptions of the running version and of its canary.
    pub(crate) fn subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        let candidate = self.canary.iter().flat_map(|canary| &canary.version.manifest.subscriptions);
        self.version.manifest.subscriptions.iter().chain(candidate)
    }
}

/// All running plugins. A reload swaps in a new set, and calls in flight keep the version that they started with.
#[derive(Default)]
pub(crate) struct PluginSet {
    /// Sorted by name.
    pub(crate) plugins: Vec<Arc<Plugin>>,
}

impl PluginSet {
    fn owner(&self, topic: &str) -> Option<&Arc<Plugin>> {
        self.plugins.iter().find(|plugin| plugin.version.manifest.topics.iter().any(|pattern| pattern.matches(topic)))
    }

    fn versions(&self) -> impl Iterator<Item = &Arc<Version>> {
        self.plugins.iter().flat_map(|plugin| [&plugin.version, plugin.newest()])
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Arc<Plugin>> {
        self.plugins.iter().find(|plugin| &*plugin.version.name == name)
    }
}

/// The running plugins, and the versions that were rolled back.
pub(crate) struct Registry {
    pub(crate) set: ArcSwap<PluginSet>,
    /// What each manifest in the folder declares, whether or not its plugin has loaded.
    pub(crate) declarations: ArcSwap<Vec<Declaration>>,
    /// Set during the first scan.
    pub(crate) is_loading: AtomicBool,
    /// Held while the set is being replaced.
    pub(crate) changing: Mutex<()>,
    /// The digest of the rolled-back version and the reason, by plugin name.
    pub(crate) rolled_back: Mutex<BTreeMap<String, (String, String)>>,
    pub(crate) override_guard: watch::Sender<OverrideGuard>,
    pub(crate) outboxes: Arc<Outboxes>,
    cache: Arc<Cache>,
    dir: PathBuf,
    pub(crate) sandbox: Arc<Sandbox>,
    default_concurrency: usize,
    /// The retry policy for making copies. It has no attempt limit: a message may have used many
    /// attempts under a former owner, and copying fails only while the database rejects the copies.
    fan_out_policy: Arc<RetryPolicy>,
}

impl Registry {
    /// An empty registry for the plugins in `dir`.
    pub(crate) fn new(
        dir: PathBuf,
        sandbox: Arc<Sandbox>,
        cache: Arc<Cache>,
        default_concurrency: usize,
        default_policy: RetryPolicy,
    ) -> Self {
        Registry {
            set: ArcSwap::default(),
            declarations: ArcSwap::default(),
            is_loading: AtomicBool::new(false),
            changing: Mutex::default(),
            rolled_back: Mutex::default(),
            override_guard: watch::Sender::default(),
            outboxes: Arc::default(),
            cache,
            dir,
            sandbox,
            default_concurrency,
            fan_out_policy: Arc::new(RetryPolicy { max_attempts: u32::MAX, ..default_policy }),
        }
    }

    /// Creates a plugin without a canary. It gets messages once it is in the set.
    pub(crate) fn plugin(&self, version: Arc<Version>, file: PathBuf) -> Arc<Plugin> {
        let handler = Arc::new(VersionHandler::new(self.sandbox.clone(), self.outboxes.clone(), version.clone()));
        let concurrency = version.manifest.concurrency.unwrap_or(self.default_concurrency).max(1);
        Arc::new(Plugin {
            canary: None,
            policy: Arc::new(version.manifest.retry.clone()),
            concurrency,
            handler: EndpointDelivery::around(TypeCheck::around(handler, &version), &version),
            loaded_at: SystemTime::now(),
            version,
            file,
        })
    }

    /// Returns a copy of `old` with a canary.
    pub(crate) fn with_canary(self: &Arc<Self>, old: &Plugin, canary: Canary) -> Arc<Plugin> {
        let canary = Arc::new(canary);
        // Use a weak reference, since the registry owns the handler.
        let (registry, this_canary) = (Arc::downgrade(self), canary.clone());
        let end = move |decision| {
            if let Some(registry) = registry.upgrade() {
                registry.end_canary(&this_canary, decision);
            }
        };
        let handler = CanaryHandler {
            stable: VersionHandler::new(self.sandbox.clone(), self.outboxes.clone(), old.version.clone()),
            candidate: VersionHandler::new(self.sandbox.clone(), self.outboxes.clone(), canary.version.clone()),
            canary: canary.clone(),
            end: Arc::new(end),
        };
        Arc::new(Plugin {
            version: old.version.clone(),
            canary: Some(canary),
            file: old.file.clone(),
            loaded_at: old.loaded_at,
            policy: old.policy.clone(),
            concurrency: old.concurrency,
            handler: EndpointDelivery::around(TypeCheck::around(Arc::new(handler), &old.version), &old.version),
        })
    }

    pub(crate) fn save_last_good(&self, name: &str, content: &Content) {
        if let Err(error) = self.cache.save_last_good(&self.dir, name, content) {
            tracing::warn!(plugin = %name, "cannot cache plugin {name} for the next start: {error}");
        }
    }

    /// Returns the plugin that owns the topic, or that has taken over its copies by a rename.
    fn owner<'a>(&self, topic: &str, set: &'a PluginSet) -> Option<&'a Arc<Plugin>> {
        set.owner(topic).or_else(|| set.owner(&renamed_topic(topic, &self.declarations.load())?))
    }

    /// Makes an ordered route wait for the copies under its plugin's former names.
    fn keep_order(&self, topic: &str, route: Route) -> Route {
        let is_ordered = matches!(route.order, Order::ByKey { .. });
        match is_ordered.then(|| names_before(topic, &self.declarations.load())).flatten() {
            Some(names) => {
                let handler =
                    Arc::new(AfterFormerNames { inner: route.handler, names, outboxes: self.outboxes.clone() });
                Route { handler, ..route }
            }
            None => route,
        }
    }

    /// Returns the route of a topic that has subscribers.
    fn fan_out_route(&self, topic: &str, set: &PluginSet) -> Option<Route> {
        let serving = set.plugins.iter().map(|plugin| plugin.version.clone()).collect();
        let fan_out = FanOut {
            topic: topic.into(),
            serving,
            declarations: self.declarations.load_full(),
            outboxes: self.outboxes.clone(),
        };
        let order = fan_out.order()?;
        Some(self.copying_route(Arc::new(fan_out), order))
    }

    /// Returns the route of a plugin's own topics, if it delivers to endpoints.
    fn endpoint_fan_out_route(&self, plugin: &Plugin) -> Option<Route> {
        let manifest = &plugin.version.manifest;
        let tenant = manifest.endpoints.as_ref()?.tenant.clone();
        // A per-key concurrency limit applies only to the copies. A strict order must also hold
        // while copying, since the copies cannot restore it.
        let order = if matches!(manifest.order, Order::ByKey { .. }) { manifest.order } else { Order::None };
        let handler = Arc::new(EndpointFanOut { version: plugin.version.clone(), tenant });
        Some(self.copying_route(TypeCheck::around(handler, &plugin.version), order))
    }

    /// Returns a route for a handler in the host that makes copies.
    fn copying_route(&self, handler: Arc<dyn Handler>, order: Order) -> Route {
        Route {
            plugin: FAN_OUT_PLUGIN.into(),
            handler,
            policy: self.fan_out_policy.clone(),
            limits: PluginLimits {
                concurrency: self.default_concurrency.max(1),
                // Concurrent lookups of endpoints share one statement, so a higher concurrency gets
                // more done in each round trip.
                scaling: Some(Scaling { deadline: Duration::MAX, instance_bytes: 0 }),
                pacing: Some(false),
                ..PluginLimits::default()
            },
            order,
            spacing: Duration::ZERO,
            admission: Admission::Open,
        }
    }

    /// Returns what limits the plugin's automatic concurrency, or `None` if its concurrency is
    /// fixed. That includes plugins that send email: an SMTP server has a fixed number of
    /// connections, for which further calls would only wait.
    fn scaling_of(&self, version: &Version) -> Option<Scaling> {
        let manifest = &version.manifest;
        let sends_email = manifest
            .grants
            .brokers
            .keys()
            .any(|broker| self.sandbox.protocol_of(broker) == Some(outboxd_brokers::Protocol::Smtp));
        let is_fixed = manifest.concurrency.is_some() || manifest.batch.is_some() || sends_email;
        (!is_fixed)
            .then(|| Scaling { deadline: manifest.limits.deadline, instance_bytes: version.usage.recent_memory() })
    }

    /// Promotes the canary, or rolls it back until its file changes.
    fn end_canary(&self, canary: &Arc<Canary>, decision: Decision) {
        let _one_at_a_time = self.changing.lock();
        let set = self.set.load_full();
        let name = &canary.version.name;
        let has_this_canary =
            |plugin: &&Arc<Plugin>| plugin.canary.as_ref().is_some_and(|other| Arc::ptr_eq(other, canary));
        // A reload may have replaced the canary meanwhile.
        let Some(old) = set.plugins.iter().find(has_this_canary) else { return };
        let (calls, faults) = canary.progress.calls_and_faults();
        let digest = canary.version.digest();
        let winner = if decision == Decision::Promote {
            tracing::info!(plugin = %name, %digest, "plugin {name} {} was promoted after {calls} calls", &digest[..12]);
            self.save_last_good(name, &canary.content);
            canary.version.clone()
        } else {
            let last = canary.version.stats.last_error().unwrap_or_default();
            let why =
                format!("it was rolled back: it failed on {faults} messages in {calls} calls; last error: {last}");
            tracing::warn!(plugin = %name, %digest, "plugin {name} {}: {why}; the previous version keeps running", &digest[..12]);
            count_reload(name, "rolled-back");
            self.cache.mark_rolled_back(&self.dir, name, digest).ok();
            self.rolled_back.lock().insert(name.to_string(), (digest.to_string(), why));
            old.version.clone()
        };
        let plugin = self.plugin(winner, old.file.clone());
        let swap = |other: &Arc<Plugin>| if Arc::ptr_eq(other, old) { plugin.clone() } else { other.clone() };
        self.replace_set(set.plugins.iter().map(swap).collect());
    }

    /// Makes these the running plugins. The caller holds `changing`.
    pub(crate) fn replace_set(&self, plugins: Vec<Arc<Plugin>>) {
        let new = Arc::new(PluginSet { plugins });
        let running = BTreeSet::from_iter(new.versions().map(Arc::as_ptr));
        let old = self.set.swap(new.clone());
        for version in old.versions().chain(new.versions()) {
            version.code.setup.is_replaced.store(!running.contains(&Arc::as_ptr(version)), Relaxed);
        }
    }
}

impl Plugins for Registry {
    fn route(&self, topic: &str) -> Option<Route> {
        let set = self.set.load();
        // A test event for an endpoint goes to the first plugin that delivers to endpoints.
        if topic == TEST_TOPIC
            && let Some(route) = set.plugins.iter().find_map(|plugin| self.endpoint_fan_out_route(plugin))
        {
            return Some(route);
        }
        let Some(plugin) = self.owner(topic, &set) else { return self.fan_out_route(topic, &set) };
        if is_giving_up_topic(&plugin.version.name, topic, &self.declarations.load())
            || self.override_guard.borrow().blocks(&plugin.version.name)
        {
            return None;
        }
        match (plugin.version.manifest.endpoints.is_some(), CopyTopic::is_for_endpoints(topic)) {
            // The plugin delivers to endpoints, so the host first makes a copy for each.
            (true, false) => return Some(self.keep_order(topic, self.endpoint_fan_out_route(plugin)?)),
            // The manifest has lost its `endpoints`. The copies wait, rather than go to the plugin's own URL.
            (false, true) => return None,
            _ => {}
        }
        let is_throttled = plugin.version.is_throttled();
        let route = Route {
            plugin: plugin.version.name.clone(),
            handler: plugin.handler.clone(),
            policy: plugin.policy.clone(),
            limits: PluginLimits {
                concurrency: if is_throttled { 1 } else { plugin.concurrency },
                scaling: self.scaling_of(&plugin.version).filter(|_| !is_throttled),
                batch: plugin.batch().filter(|_| !is_throttled),
                rate: plugin.version.manifest.rate,
                // If only the canary's manifest names a shared limit, that limit already applies.
                shared: plugin
                    .version
                    .extras
                    .shared_limit
                    .clone()
                    .or_else(|| plugin.newest().extras.shared_limit.clone()),
                pacing: plugin.version.extras.pacing,
                has_several_servers: plugin.version.manifest.grants.has_several_servers(),
                deadline: Some(plugin.version.manifest.limits.deadline),
                at_most_once: plugin.version.extras.at_most_once,
            },
            order: plugin.version.manifest.order,
            spacing: plugin.version.manifest.spacing,
            admission: plugin.version.admission(),
        };
        Some(self.keep_order(topic, route))
    }

    fn count(&self) -> usize {
        let plugins = &self.set.load().plugins;
        let has_fan_out = plugins
            .iter()
            .any(|plugin| plugin.subscriptions().next().is_some() || plugin.version.manifest.endpoints.is_some());
        plugins.len() + usize::from(has_fan_out)
    }

    fn digest(&self, topic: &str) -> Option<Arc<str>> {
        Some(self.owner(topic, &self.set.load())?.version.digest().clone())
    }

    /// For a topic with subscribers, returns the dead-letter topics of all of them. A message that
    /// is dead-lettered before its fan-out is lost to every subscriber.
    fn dead_letter_topics(&self, topic: &str) -> Vec<String> {
        let set = self.set.load();
        if let Some(owner) = self.owner(topic, &set) {
            return Vec::from_iter(owner.version.extras.dead_letter_topic.clone());
        }
        let live = set.plugins.iter().filter(|plugin| plugin.subscriptions().any(|wanted| wanted.matches(topic)));
        let declarations = self.declarations.load();
        let others = declarations.iter().filter(|other| other.subscribes_to(topic) && set.find(&other.name).is_none());
        let topics = live
            .filter_map(|plugin| plugin.version.extras.dead_letter_topic.clone())
            .chain(others.filter_map(|other| other.dead_letter_topic.clone()));
        Vec::from_iter(BTreeSet::from_iter(topics))
    }

    fn routing(&self) -> Vec<outboxd_core::Routing> {
        self.set.load().plugins.iter().map(|plugin| plugin.version.manifest.routing(&plugin.version.name)).collect()
    }

    fn event_types(&self, plugin: &str) -> Option<outboxd_core::EventTypes> {
        self.set.load().find(plugin)?.version.extras.event_types.clone()
    }

    fn is_loading(&self) -> bool {
        self.is_loading.load(Relaxed)
    }

    fn scaling(&self, name: &str) -> Option<Scaling> {
        self.scaling_of(&self.set.load().find(name)?.version)
    }

    fn statuses(&self) -> Vec<PluginStatus> {
        Vec::new()
    }

    /// A canary's schedules apply at once. Ticks may be its only messages, and too few to promote it in years.
    fn schedules(&self) -> Vec<Schedule> {
        self.set.load().plugins.iter().flat_map(|plugin| plugin.newest().manifest.schedules.clone()).collect()
    }
}
