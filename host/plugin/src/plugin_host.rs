//! The entry point that a relay uses: it loads a folder of plugins and hot-reloads them.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use outboxd_base::outage::Outage;
use outboxd_base::plugins::Plugins;
use outboxd_core::RetryPolicy;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::cache::Cache;
use super::manifest::Ceiling;
use super::outboxes::{AttachedOutbox, READ_INTERVAL_MIN};
use super::plugin_info::PluginInfo;
use super::reload::{
    CheckPrivileges, Loader, ManifestRules, Problem, ScanScope, Trust, Validator, Watch,
};
use super::runtime::{Sandbox, SandboxOptions};
use super::serving::{OverrideGuard, Registry};
use super::store::PluginStore;

/// The settings of a [`PluginHost`].
#[derive(Clone)]
pub struct PluginOptions {
    /// The plugin folder. It is created if it is missing.
    pub dir: PathBuf,
    /// The cache folder, which must not be inside `dir`. Without one, plugins are compiled at every
    /// start.
    pub cache_dir: Option<PathBuf>,
    pub watch: Watch,
    /// By default, any file in the folder may be loaded.
    pub trust: Trust,
    /// The global allowlist and limits of `[sandbox]`, which no manifest can exceed.
    pub ceiling: Ceiling,
    /// The policy of plugins whose manifest has no `[retry]`.
    pub default_policy: RetryPolicy,
    /// The concurrency of plugins whose manifest has none.
    pub default_concurrency: usize,
    /// Default: no check.
    pub privileges: Option<Arc<dyn CheckPrivileges>>,
    /// An error refuses every plugin that delivers to customer endpoints.
    pub allows_endpoints: Result<(), String>,
    pub sandbox: SandboxOptions,
}

impl Default for PluginOptions {
    fn default() -> Self {
        PluginOptions {
            dir: "plugins".into(),
            cache_dir: None,
            watch: Watch::Auto,
            trust: Trust::default(),
            ceiling: Ceiling::default(),
            default_policy: RetryPolicy::default(),
            default_concurrency: 16,
            privileges: None,
            allows_endpoints: Ok(()),
            sandbox: SandboxOptions::default(),
        }
    }
}

/// The result of [`PluginHost::check`].
#[non_exhaustive]
pub struct FolderCheck {
    pub plugins: Vec<PluginInfo>,
    /// What is missing, such as the component of a manifest.
    pub errors: Vec<String>,
    pub warnings: Vec<String>,
    /// The plugins that a relay refuses only if they have never delivered.
    pub twins: BTreeSet<String>,
}

/// The plugins of one folder.
pub struct PluginHost {
    /// Scans the folder, and loads and validates its files.
    loader: Arc<Loader>,
    /// Has the live versions, and routes messages to them.
    registry: Arc<Registry>,
    watch: Watch,
}

impl PluginHost {
    /// Sets up the sandbox. Call [`PluginHost::scan_once`] to load the plugins.
    pub fn start(options: PluginOptions) -> Result<Arc<PluginHost>, String> {
        let cache = Cache::open(options.cache_dir.as_deref(), &options.sandbox);
        PluginHost::with_cache(options, cache)
    }

    /// Loads a folder as a new relay would, and reports on it.
    pub async fn check(options: PluginOptions) -> Result<FolderCheck, String> {
        let cache = Cache::open(options.cache_dir.as_deref(), &options.sandbox);
        // A rejected file must not fall back to the last version that worked on a relay.
        let host = PluginHost::with_cache(options, cache.without_last_good())?;
        host.scan_once().await;
        let (errors, warnings) = host.loader.errors_and_warnings().await;
        let twins = host.registry.outboxes.declared.current().refused.keys().cloned().collect();
        Ok(FolderCheck { plugins: host.list(), errors, warnings, twins })
    }

    fn with_cache(options: PluginOptions, cache: Cache) -> Result<Arc<PluginHost>, String> {
        let cache = Arc::new(cache);
        let sandbox = Arc::new(Sandbox::new(options.sandbox)?);
        if let Err(error) = std::fs::create_dir_all(&options.dir) {
            warn!("the plugin folder {:?} is missing and cannot be created: {error}", options.dir);
        }
        let registry = Registry::new(
            options.dir.clone(),
            sandbox.clone(),
            cache.clone(),
            options.default_concurrency,
            options.default_policy.clone(),
        );
        let registry = Arc::new(registry);
        let rules = ManifestRules {
            ceiling: options.ceiling,
            default_retry: options.default_policy,
            settings: sandbox.plugin_settings.clone(),
        };
        let validator = Validator::new(
            sandbox,
            cache,
            options.trust,
            rules,
            options.privileges,
            options.allows_endpoints,
        );
        let loader = Loader::new(options.dir, registry.clone(), validator);
        Ok(Arc::new(PluginHost { loader, registry, watch: options.watch }))
    }

    /// Scans the folder and loads new plugins. Each is activated as soon as it has loaded, and all
    /// are live or rejected when this returns.
    pub async fn scan_once(&self) {
        self.registry.is_loading.store(true, Relaxed);
        self.loader.scan_and_wait(ScanScope::Changed, self.watch).await;
        self.registry.is_loading.store(false, Relaxed);
    }

    /// Scans the folder and also retries rejected files, whose errors may have had an external
    /// cause.
    pub async fn scan_anew(&self) {
        self.loader.scan_and_wait(ScanScope::All, self.watch).await;
    }

    /// Waits until more than `count` plugins are live while other plugins are still loading.
    /// Returns how many are live.
    pub async fn more_live_than(&self, count: usize) -> usize {
        let live = || self.registry.set.load().plugins.len();
        self.loader
            .progress
            .subscribe()
            .wait_for(|progress| progress.is_busy && live() > count)
            .await
            .ok();
        live()
    }

    /// Returns the plugins in the folder that have no live version, because they are loading, were
    /// rejected, or have a manifest but no code.
    pub fn not_live(&self) -> Vec<String> {
        let list = self.list();
        let mut names = BTreeSet::from_iter(list.iter().map(|info| info.name.clone()));
        let progress = self.loader.progress.borrow();
        for manifest in &progress.manifests_without_code {
            if let Some(name) = manifest.file_stem() {
                names.insert(name.to_string_lossy().into_owned());
            }
        }
        let is_live = |name: &str| list.iter().any(|info| info.name == name && info.is_live());
        names.into_iter().filter(|name| !is_live(name)).collect()
    }

    /// Lets the plugin host use an outbox's database until the result is dropped. `name` is the
    /// outbox's name in `CallControl::outbox`.
    pub fn attach(
        &self,
        name: Option<Arc<str>>,
        store: Arc<dyn PluginStore>,
    ) -> Arc<AttachedOutbox> {
        self.registry.outboxes.attach(name, store)
    }

    /// Records the folder's subscribers in the outbox, and reads those of other relays.
    pub async fn sync_subscribers(&self, outbox: &AttachedOutbox) -> Result<(), String> {
        let synced = self.registry.outboxes.sync_sightings(outbox, READ_INTERVAL_MIN).await?;
        match &synced.error {
            Some(write_error) => Err(write_error.clone()),
            None => Ok(()),
        }
    }

    /// Calls [`Self::sync_subscribers`] whenever the folder's subscribers change, and at the
    /// interval `every` while the outbox has any. Failures are reported through `outage`, and
    /// retried. Returns when `end` is cancelled.
    pub async fn sync_subscribers_until(
        &self,
        outbox: &AttachedOutbox,
        every: Duration,
        mut outage: Outage,
        end: CancellationToken,
    ) {
        // The roster lists the folder's subscribers.
        let mut roster = self.registry.outboxes.declared.roster.subscribe();
        loop {
            roster.mark_unchanged();
            let synced = self.sync_subscribers(outbox).await;
            let has_subscribers = !self.registry.outboxes.remembered.load().is_empty();
            outage.track(&synced);
            let wait = match synced {
                Ok(()) if has_subscribers => every,
                // Wait only for a change of the roster.
                Ok(()) => Duration::MAX,
                Err(_) => READ_INTERVAL_MIN,
            };
            let has_ended =
                end.run_until_cancelled(timeout(wait, roster.changed())).await.is_none();
            if has_ended {
                return;
            }
        }
    }

    pub fn has_overrides(&self) -> bool {
        !self.registry.sandbox.plugin_settings.overrides.is_empty()
    }

    /// Returns the guard that blocks a plugin which seems to have been renamed. It would have lost
    /// its overrides in `[plugin.NAME]` of outboxd.toml, and might send to another environment.
    pub fn override_guard(&self) -> &watch::Sender<OverrideGuard> {
        &self.registry.override_guard
    }

    /// Forgets the last error of each plugin and broker, which may quote an erased message.
    pub fn forget_last_errors(&self) {
        for plugin in &self.registry.set.load().plugins {
            plugin.version.stats.forget_last_error();
            plugin.newest().stats.forget_last_error();
        }
        self.registry.sandbox.brokers.forget_last_errors();
    }

    /// Reloads plugins as the folder changes, until `shutdown` is cancelled.
    pub async fn watch(&self, shutdown: CancellationToken) {
        self.loader.watch(self.watch, shutdown).await;
    }

    /// Returns the interface through which the relay calls plugins.
    pub fn handlers(&self) -> Arc<dyn Plugins> {
        self.registry.clone()
    }

    /// Returns a signal that is notified when a version is activated, so that its waiting messages
    /// can be delivered. It wakes only one listener.
    pub fn activations(&self) -> Arc<Notify> {
        self.loader.activated.clone()
    }

    /// Returns the name and the manifest of each running plugin that delivers to endpoints.
    pub fn endpoint_manifests(&self) -> Vec<(String, crate::Manifest)> {
        let set = self.registry.set.load();
        let versions = self.registry.serving(&set).map(|plugin| &plugin.version);
        let versions = versions.filter(|version| version.manifest.endpoints.is_some());
        versions.map(|it| (it.name.to_string(), crate::Manifest::clone(&it.manifest))).collect()
    }

    /// Lists every plugin that is running, loading or rejected, sorted by name.
    pub fn list(&self) -> Vec<PluginInfo> {
        // Read the loading plugins first. A plugin leaves that list only after it was activated or
        // rejected, so none is missed below.
        let mut loading = self.loader.progress.borrow().upcoming.clone();
        let set = self.registry.set.load_full();
        let mut problems = self.loader.problems.all();
        // A version that was rolled back is a problem too. Problems are listed by file name, so it
        // is added as `NAME.wasm`.
        for (name, (digest, why)) in self.registry.rolled_back.lock().iter() {
            let file = format!("{name}.wasm");
            let problem =
                Problem { file: file.clone(), digest: Some(digest.clone()), error: why.clone() };
            problems.entry(file).or_insert(problem);
        }

        let mut list: Vec<PluginInfo> =
            set.plugins.iter().map(|plugin| PluginInfo::running(plugin)).collect();
        // A plugin that the guard blocks gets no messages, so it is shown as rejected.
        for (name, error) in self.override_guard().borrow().errors() {
            if let Some(info) = list.iter_mut().find(|info| info.name == name) {
                *info = PluginInfo::rejected(
                    name,
                    Problem { file: info.file.clone(), digest: info.digest.clone(), error },
                );
            }
        }
        // If an earlier version still runs, the plugin stays live and only gets the error.
        for (file, problem) in problems {
            let name = outboxd_files::plugin_name(&file).unwrap_or(&file).to_string();
            match list.iter_mut().find(|info| info.name == name) {
                Some(info) => info.error = Some(problem.error),
                None => list.push(PluginInfo::rejected(name, problem)),
            }
        }
        // The reason for refusing a twin explains its other errors, such as a conflict of topics.
        for (name, refusal) in &self.registry.outboxes.declared.current().refused {
            let Some(error) = refusal.error(name) else { continue };
            let earlier = list.extract_if(.., |info| info.name == *name).next();
            let problem = Problem {
                file: format!("{name}.toml"),
                digest: earlier.and_then(|it| it.digest),
                error,
            };
            list.push(PluginInfo::rejected(name.clone(), problem));
        }
        // A plugin is shown as loading only if it is neither running nor rejected.
        for info in &list {
            loading.remove(&info.name);
        }
        for (name, (path, digest)) in loading {
            list.push(PluginInfo::loading(name, path.display().to_string(), Some(digest)));
        }
        list.sort_by(|a, b| a.name.cmp(&b.name));
        list
    }
}
