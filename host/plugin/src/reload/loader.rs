//! Applies each scan of the plugin folder: it validates changed plugins, activates them, and unloads removed ones.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use outboxd_files::{Found, Stamps, is_source, plugin_name, read_one};
use tokio::sync::Notify;
use tracing::{info, warn};

use super::missing::{absolute, missing, possible_subscribers, unknown_overrides};
use super::pending::{Pending, Validated};
use super::problems::{Fallback, Problems, SKIPPED_LINES_MAX};
use super::scan::{Scan, scan_folder};
use super::subscriptions::{GRACE, Subscriptions};
use super::swap::{Candidate, Collision, Past, Swap, log_changes};
use super::validator::Validator;
use crate::cache::Cache;
use crate::compile::Content;
use crate::runtime::script::NO_HANDLER;
use crate::serving::{Canary, CanaryProgress, Plugin, PluginSet, Registry, Version, count_reload};

/// Keeps the set of running plugins in sync with the folder.
///
/// A broken file never replaces a working version. The last good version keeps running, and the error is logged once.
pub(crate) struct Loader {
    pub(super) dir: PathBuf,
    registry: Arc<Registry>,
    cache: Arc<Cache>,
    validator: Validator,
    /// Held for a whole scan, because concurrent scans would load everything twice.
    history: tokio::sync::Mutex<History>,
    /// The current errors, for operators.
    pub(crate) problems: Problems,
    pub(crate) activated: Arc<Notify>,
}

/// The state that is kept between scans.
#[derive(Default)]
struct History {
    stamps: BTreeMap<String, Stamps>,
    /// When each plugin's component was first seen missing.
    missing: BTreeMap<String, Instant>,
    /// When each plugin's manifest was first seen missing, or the file that takes precedence over its source file.
    incomplete: BTreeMap<String, Instant>,
    subscriptions: Subscriptions,
    /// Valid plugins whose topics belong to another plugin. They are activated as soon as the topics are free.
    colliding: BTreeMap<String, Candidate>,
    /// Source files whose top level or test cases are still running. A later scan activates them.
    pending: BTreeMap<String, Pending>,
    folder_problem: Option<String>,
    /// The warnings about missing files that have been logged.
    missing_files: BTreeSet<String>,
    /// The same for unused handlers.
    unused: BTreeSet<String>,
    /// The source files that have been logged as ignored.
    ignored: BTreeSet<String>,
    has_scanned: bool,
}

/// When to scan again if no file event arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextScan {
    /// A file was changing, has just disappeared, or is still being validated.
    Soon,
    /// A plugin imports a file in a subfolder, which has no events.
    Poll,
    Regular,
}

impl Loader {
    pub(crate) fn new(dir: PathBuf, registry: Arc<Registry>, cache: Arc<Cache>, validator: Validator) -> Loader {
        let (history, problems) = (tokio::sync::Mutex::default(), Problems::default());
        Loader { dir, registry, cache, validator, history, problems, activated: Arc::default() }
    }

    /// Scans the folder once and updates the running plugins.
    pub(crate) async fn scan(&self) -> NextScan {
        let mut history = self.history.lock().await;
        let (dir, known, rules) = (self.dir.clone(), history.stamps.clone(), self.validator.rules.clone());
        let (running, cache) = (self.registry.set.load_full(), self.cache.clone());
        let secrets = self.validator.sandbox.secrets.clone();
        let scan = tokio::task::spawn_blocking(move || {
            let ran_from_source = |name: &str| match running.find(name) {
                Some(plugin) if is_source(&plugin.file) => true,
                _ => cache.last_good(&dir, name).is_some_and(|content| content.source_file.is_some()),
            };
            scan_folder(&dir, &known, (&rules, &secrets), ran_from_source)
        });
        let scan = scan.await;
        let scan = scan.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        let scan = match scan {
            Ok(scan) => scan,
            Err(error) => {
                // Keep the running plugins, since the folder may only be unmounted briefly.
                let problem = format!("the plugin folder {:?} cannot be read: {error}", absolute(&self.dir));
                if history.folder_problem.as_ref() != Some(&problem) {
                    warn!("{problem}; the loaded plugins keep running");
                    history.folder_problem = Some(problem);
                }
                return NextScan::Regular;
            }
        };
        history.folder_problem = None;
        self.apply(&mut history, scan).await
    }

    /// Returns whether a later scan has a validation to finish.
    pub(super) async fn is_validating(&self) -> bool {
        let history = self.history.lock().await;
        history.folder_problem.is_none() && !history.pending.is_empty()
    }

    /// Returns what keeps topics from being served, apart from rejected files, and what is only suspicious.
    pub(crate) async fn errors_and_warnings(&self) -> (Vec<String>, Vec<String>) {
        let (history, set) = (self.history.lock().await, self.registry.set.load_full());
        let of_plugins = set.plugins.iter().flat_map(|plugin| self.validator.warnings(&plugin.version));
        let errors = history.folder_problem.iter().chain(&history.missing_files).cloned().collect();
        (errors, history.unused.iter().cloned().chain(of_plugins).collect())
    }

    /// Makes the next scan read every file again.
    pub(crate) async fn forget_stamps(&self) {
        self.history.lock().await.stamps.clear();
    }

    async fn apply(&self, history: &mut History, scan: Scan) -> NextScan {
        let before = self.registry.set.load_full();
        let newly_skipped = self.problems.skip(&scan.skipped);
        let mut missing = missing(&self.dir, &scan);
        missing.extend(possible_subscribers(&scan));
        missing.extend(unknown_overrides(&scan, &self.validator.sandbox.secrets));
        missing.difference(&history.missing_files).for_each(|warning| warn!("{warning}"));
        scan.unused.difference(&history.unused).for_each(|note| info!("{note}"));
        (history.missing_files, history.unused) = (missing, scan.unused.clone());
        scan.ignored.difference(&history.ignored).take(SKIPPED_LINES_MAX).for_each(|file| log_ignored(file));
        history.ignored.clone_from(&scan.ignored);
        let mut next = match scan.found.values().any(|found| found.stamps.has_imports_in_subfolders()) {
            _ if scan.unstable => NextScan::Soon,
            true => NextScan::Poll,
            false => NextScan::Regular,
        };
        self.publish_subscriptions(history, &scan, &mut next);
        let gone = self.gone(history, &before, &scan, &mut next);
        self.forget(history, &scan);

        // At startup, activate known good versions first, even if their files have changed. Validating a new version
        // can hang.
        let has_served = |name: &str, found: &Found| {
            found.content.as_ref().is_some_and(|content| self.cache.is_good(&self.dir, name, content))
        };
        let starts = before.plugins.is_empty();
        let (first, rest): (BTreeMap<_, _>, BTreeMap<_, _>) =
            scan.found.into_iter().partition(|(name, found)| starts && has_served(name, found));
        let mut candidates = self.candidates_for(history, first, &before, &mut next).await;
        for (name, found) in rest.iter().filter(|_| starts) {
            let earlier = self.last_good(name, &found.file).await;
            candidates.extend(earlier.map(|earlier| (name.clone(), earlier)));
        }
        if !candidates.is_empty() {
            self.activate(history, &[], candidates).await;
        }
        let before = self.registry.set.load_full();
        let mut candidates = self.candidates_for(history, rest, &before, &mut next).await;
        for file in newly_skipped {
            let Some(name) = plugin_name(&file).filter(|name| before.find(name).is_none()) else { continue };
            let candidate = self.last_good(name, &self.dir.join(&file)).await;
            candidates.extend(candidate.map(|candidate| (name.to_string(), candidate)));
        }
        self.activate(history, &gone, candidates).await;
        next
    }

    /// Publishes all subscriptions before any subscriber is activated. Otherwise the slower ones would miss copies.
    fn publish_subscriptions(&self, history: &mut History, scan: &Scan, next: &mut NextScan) {
        history.subscriptions.update(&scan.manifests, Instant::now());
        if !history.subscriptions.deferred.is_empty() {
            *next = NextScan::Soon;
        }
        self.registry.declared.store(Arc::new(history.subscriptions.declared()));
    }

    /// Validates the plugins in `found`, and returns those that can be activated.
    async fn candidates_for(
        &self,
        history: &mut History,
        found: BTreeMap<String, Found>,
        before: &PluginSet,
        next: &mut NextScan,
    ) -> BTreeMap<String, Candidate> {
        let mut candidates = BTreeMap::new();
        let mut awaited = vec![];
        for (name, found) in found {
            if history.subscriptions.deferred.contains(&name) {
                continue;
            }
            if history.stamps.get(&name).is_some_and(|before| found.stamps.lost_a_file(before)) {
                // Wait for the file to reappear. Without its manifest, the plugin would handle a different topic and
                // have no grants.
                if history.incomplete.entry(name.clone()).or_insert_with(Instant::now).elapsed() < GRACE {
                    *next = NextScan::Soon;
                    continue;
                }
            }
            history.incomplete.remove(&name);
            history.stamps.insert(name.clone(), found.stamps);
            let candidate = match found.content {
                None => history.colliding.get(&name).cloned(),
                Some(content) => {
                    history.colliding.remove(&name);
                    history.pending.remove(&name);
                    self.candidate_for(history, &name, &found.file, content, before.find(&name)).await
                }
            };
            candidates.extend(candidate.map(|candidate| (name.clone(), candidate)));
            awaited.extend(history.pending.remove_entry(&name));
        }
        for (name, mut pending) in awaited {
            let Some(validated) = pending.result().await else {
                history.pending.insert(name, pending);
                *next = NextScan::Soon;
                continue;
            };
            let serving = before.find(&name);
            // The same content may have been activated as the last good version in the meantime.
            if validated.is_ok() && serving.is_some_and(|plugin| **plugin.version.digest() == *pending.content.digest) {
                continue;
            }
            let candidate = self.conclude(&name, &pending.file, pending.content, validated, serving).await;
            candidates.extend(candidate.map(|candidate| (name, candidate)));
        }
        candidates
    }

    /// Validates new content, and returns what to activate, if anything. `serving` is the running plugin of that name.
    /// A source file is left in `history.pending` instead.
    async fn candidate_for(
        &self,
        history: &mut History,
        name: &str,
        file: &Path,
        content: Content,
        serving: Option<&Arc<Plugin>>,
    ) -> Option<Candidate> {
        let digest = &content.digest;
        if let Some(plugin) = serving.filter(|plugin| **plugin.version.digest() == **digest) {
            // The file was reverted to the running version, which clears its error and ends any canary.
            self.problems.clear(name);
            return plugin.canary.is_some().then(|| self.served_before(plugin.version.clone(), file));
        }
        if serving.and_then(|plugin| plugin.canary.as_ref()).is_some_and(|canary| **canary.version.digest() == **digest)
        {
            return None;
        }
        let validation = match self.refused_before(name, digest) {
            Some(why) => Err(why),
            None => self.validator.validate(name, file, &content).await,
        };
        let validated = match validation {
            Ok(rest) if content.source_file.is_some() => {
                history.pending.insert(name.into(), Pending::start(file.into(), content, rest));
                return None;
            }
            Ok(rest) => rest.await,
            Err(error) => Err(error),
        };
        self.conclude(name, file, content, validated, serving).await
    }

    /// Records the result of a validation, and returns what to activate, if anything.
    async fn conclude(
        &self,
        name: &str,
        file: &Path,
        content: Content,
        validated: Validated,
        serving: Option<&Arc<Plugin>>,
    ) -> Option<Candidate> {
        let digest = &content.digest;
        let version = match validated {
            Ok(version) => version,
            Err(error) => {
                let earlier = if serving.is_none() { self.last_good(name, file).await } else { None };
                let fallback = Fallback::of(serving.is_some() || earlier.is_some());
                if error == NO_HANDLER && fallback == Fallback::None && content.manifest.is_none() {
                    // What looked like an export is part of a comment or a string.
                    log_ignored(&file.file_name().unwrap_or_default().to_string_lossy());
                    self.problems.clear(name);
                    return None;
                }
                self.problems.refuse(name, file, digest, error, fallback);
                return earlier;
            }
        };
        self.validator.warnings(&version).iter().for_each(|warning| warn!(plugin = %name, "{warning}"));
        self.problems.clear(name);
        if let Some(old) = serving {
            version.previous.set(old.version.digest().clone()).ok();
            // The running version decides what is routed to the plugin, so a new topic would wait for the promotion.
            let (new, running) = (&version.manifest, &old.version.manifest);
            let has_same_routes = new.subscriptions == running.subscriptions
                && new.endpoints == running.endpoints
                && new.topics.iter().all(|topic| running.topics.contains(topic));
            if new.rollout.canary > 0.0 && !has_same_routes {
                tracing::info!(plugin = %name, "plugin {name} skips its canary, because it gets other messages than before");
            } else if new.rollout.canary > 0.0 {
                let trial = CanaryProgress::new(version.manifest.rollout);
                let plugin = self.registry.with_canary(old, Canary { version, trial, content });
                return Some(Candidate { plugin, content: None, past: Past::IsNew });
            }
        }
        let past = if self.cache.is_good(&self.dir, name, &content) { Past::HasServed } else { Past::IsNew };
        Some(Candidate { plugin: self.registry.plugin(version, file.into()), content: Some(content), past })
    }

    /// Loads the version that ran before the restart, as a fallback for a broken file.
    async fn last_good(&self, name: &str, file: &Path) -> Option<Candidate> {
        let version = self.validator.last_good(&self.dir, name).await?;
        Some(self.served_before(version, file))
    }

    fn served_before(&self, version: Arc<Version>, file: &Path) -> Candidate {
        Candidate { plugin: self.registry.plugin(version, file.into()), content: None, past: Past::HasServed }
    }

    /// Returns an error if this exact version was rolled back, so that it is not tried again.
    fn refused_before(&self, name: &str, digest: &str) -> Option<String> {
        let mut rolled_back = self.registry.rolled_back.lock();
        match rolled_back.get(name) {
            Some((bad, why)) if bad == digest => Some(why.clone()),
            Some(_) => {
                rolled_back.remove(name);
                None
            }
            None if self.cache.is_bad(&self.dir, name, digest) => {
                Some("it was rolled back before the relay was started; change the file to try again".into())
            }
            None => None,
        }
    }

    /// Activates the candidates and saves them as last good versions. Those with conflicting topics wait.
    async fn activate(&self, history: &mut History, gone: &[String], candidates: BTreeMap<String, Candidate>) {
        let waited: Vec<String> = history.colliding.keys().cloned().collect();
        let accepted = {
            let _one_at_a_time = self.registry.changing.lock();
            // Reload the set, because a canary may have been promoted or rolled back while files were read.
            let now = self.registry.set.load_full();
            let Swap { plugins, accepted, colliding } = Swap::new(&now, gone, candidates);
            colliding.into_iter().for_each(|collision| self.wait_for_topics(history, collision));
            log_changes(&now.plugins, &plugins);
            self.registry.set.store(Arc::new(PluginSet { plugins }));
            accepted
        };
        if !accepted.is_empty() {
            self.activated.notify_one();
        }
        for (name, candidate) in accepted {
            if history.colliding.remove(&name).is_some() {
                self.problems.clear(&name);
            }
            match candidate.content {
                Some(content) => self.save_last_good(&name, content).await,
                None if waited.contains(&name) => self.reread_and_save_last_good(&name, &candidate.plugin).await,
                None => {}
            }
        }
    }

    fn wait_for_topics(&self, history: &mut History, collision: Collision) {
        let Collision { candidate, error, fallback } = collision;
        let Plugin { version, canary, .. } = &*candidate.plugin;
        let name = version.name.to_string();
        let digest = canary.as_ref().map_or(version, |canary| &canary.version).digest();
        self.problems.refuse(&name, &candidate.plugin.file, digest, error, fallback);
        history.colliding.insert(name, Candidate { content: None, ..candidate });
    }

    async fn save_last_good(&self, name: &str, content: Content) {
        let (cache, dir, owned) = (self.cache.clone(), self.dir.clone(), name.to_string());
        let kept = tokio::task::spawn_blocking(move || cache.save_last_good(&dir, &owned, &content)).await;
        if let Ok(Err(error)) = kept {
            warn!(plugin = %name, "cannot cache plugin {name} for the next start: {error}");
        }
    }

    /// Saves a plugin that waited for its topics. Its component was not kept in memory, so it is read again.
    async fn reread_and_save_last_good(&self, name: &str, plugin: &Plugin) {
        let file = plugin.file.clone();
        let read = tokio::task::spawn_blocking(move || read_one(&file)).await;
        // If the file has changed since, the next scan handles it.
        if let Ok(Ok((_, content))) = read
            && *content.digest == **plugin.version.digest()
        {
            self.save_last_good(name, content).await;
        }
    }

    /// Returns the running plugins whose files have been missing for longer than the grace period.
    fn gone(&self, history: &mut History, before: &PluginSet, scan: &Scan, next: &mut NextScan) -> Vec<String> {
        // An unreadable file does not count as removed.
        let names = scan.names();
        // A removed subscriber's grace period starts when it stops getting copies, so that it can deliver the last
        // ones.
        let deferred = &history.subscriptions.deferred;
        let is_there = |name: &str| names.contains(name) || deferred.contains(name);
        let mut gone = vec![];
        for name in before.plugins.iter().map(|plugin| &*plugin.version.name).filter(|name| !is_there(name)) {
            if history.missing.entry(name.into()).or_insert_with(Instant::now).elapsed() < GRACE {
                *next = NextScan::Soon;
                continue;
            }
            info!(plugin = %name, "plugin {name} was removed; its topics are no longer served");
            count_reload(name, "removed");
            self.cache.remove_last_good(&self.dir, name);
            gone.push(name.to_string());
        }
        if !history.has_scanned && !scan.unstable {
            // Also forget plugins that were removed while the relay was down. After an unstable scan, a file may only
            // seem to be missing.
            self.cache.retain_last_good(&self.dir, is_there);
            history.has_scanned = true;
        }
        history.missing.retain(|name, _| before.find(name).is_some() && !is_there(name) && !gone.contains(name));
        gone
    }

    /// Drops the state of files that no longer exist.
    fn forget(&self, history: &mut History, scan: &Scan) {
        history.stamps.retain(|name, _| scan.found.contains_key(name));
        history.colliding.retain(|name, _| scan.found.contains_key(name));
        history.pending.retain(|name, _| scan.found.contains_key(name));
        history.incomplete.retain(|name, _| scan.found.contains_key(name));
        self.problems.retain(|file| {
            scan.skipped.contains_key(file)
                || file.strip_suffix(".wasm").is_some_and(|name| scan.found.contains_key(name))
        });
    }
}

fn log_ignored(file: &str) {
    info!("{file:?} in the plugin folder is ignored: it is unreadable or does not export \"handle\"");
}
