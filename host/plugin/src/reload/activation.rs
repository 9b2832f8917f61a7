//! Activates the versions that have loaded, which means that they start to get messages.
//!
//! A plugin's files go from the [`State`] `Loading` to `Valid` and then `Live`, or are `Rejected`.
//! If a plugin's files are rejected and no version of it is running, its last good version is
//! loaded from the cache as a *fallback*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::loader::{Folder, Loader, log_ignored};
use super::problems::Fallback;
use super::related::{self, Change};
use super::state::{LoadResult, State, VersionFiles};
use super::swap::{Candidate, RunHistory, Swap, log_changes};
use super::validator::VersionOrigin;
use crate::compile::Content;
use crate::manifest::Manifest;
use crate::rejection::Rejection;
use crate::serving::{Canary, CanaryProgress, Plugin, PluginSet};

impl Loader {
    /// Applies the results of the loads that have finished, and unloads the `removed` plugins. It
    /// runs after each scan and after each load.
    pub(super) async fn apply_finished_loads(
        self: &Arc<Self>,
        folder: &mut Folder,
        removed: &[String],
    ) {
        for entry in folder.plugins.values_mut() {
            self.report_load_result(&mut entry.state);
        }
        for (name, state) in &mut folder.fallbacks {
            // `finish` makes the state `Valid` or `Rejected`. Only the first failure is logged.
            if let Some(LoadResult { result: Err(error), is_retry: false, .. }) = state.finish() {
                log_unusable_fallback(name, &String::from(error));
            }
        }
        self.update_fallbacks(folder).await;
        let activated = self.activate(folder, removed);
        // The activation may have rejected more plugins, because of conflicting topics.
        self.update_fallbacks(folder).await;
        self.note_running_plugins();
        for (name, content) in activated {
            let loader = self.clone();
            spawn_blocking(move || loader.registry.save_last_good(&name, &content)).await.ok();
        }
        self.publish_progress(folder, folder.is_loading());
    }

    /// Tells the override guard which plugins have run here, so that it never blocks them. The
    /// guard blocks a plugin that seems to have been renamed, since the overrides in
    /// `[plugin.NAME]` of outboxd.toml no longer apply to it.
    fn note_running_plugins(&self) {
        for Plugin { version, .. } in self.registry.set.load_full().plugins.iter().map(Arc::as_ref)
        {
            // The guard recognizes a renamed plugin by its settings. One that has none can't be
            // judged yet, since its code may have arrived before its manifest.
            if !version.manifest.settings.is_empty() {
                self.registry
                    .override_guard
                    .send_if_modified(|guard| guard.note_running(&version.name));
            }
        }
    }

    /// Returns what runs if the plugin's files are rejected.
    pub(super) fn fallback(&self, name: &str) -> Fallback {
        let has_version = self.registry.set.load().find(name).is_some()
            || self.validator.cache.has_last_good(&self.dir, name);
        if has_version { Fallback::EarlierVersion } else { Fallback::None }
    }

    /// If a plugin's load has finished, logs the result and updates the list of problems.
    fn report_load_result(&self, state: &mut State) {
        let Some(LoadResult { files, result, .. }) = state.finish() else { return };
        let VersionFiles { name, path, content, .. } = &*files;
        match (result, self.fallback(name)) {
            (Ok(version), _) => {
                self.validator
                    .warnings(&version)
                    .iter()
                    .for_each(|warning| warn!(plugin = %name, "{warning}"));
                self.problems.clear(name);
                // The same files may already run as the last good version.
                let is_running = self
                    .registry
                    .set
                    .load()
                    .find(name)
                    .is_some_and(|plugin| plugin.newest().digest() == version.digest());
                if is_running {
                    *state = State::Live;
                }
            }
            // This source file is not a plugin after all. What looked like the export of a handler
            // is part of a comment or a string.
            (Err(Rejection::NoHandler), Fallback::None) if content.manifest.is_none() => {
                log_ignored(&path.file_name().unwrap_or_default().to_string_lossy());
                self.problems.clear(name);
            }
            (Err(error), fallback) => {
                self.problems.reject(name, path, &content.digest, error.into(), fallback)
            }
        }
    }

    /// Loads the last good version of exactly those plugins that are rejected and not running.
    async fn update_fallbacks(self: &Arc<Self>, folder: &mut Folder) {
        let mut rejected = self.problems.files_by_plugin();
        rejected.retain(|name, _| self.registry.set.load().find(name).is_none());
        folder.fallbacks.retain(|name, _| rejected.contains_key(name));
        for (name, file) in rejected {
            let retry = folder.fallbacks.get(&name).and_then(State::due_retry);
            let was_tried = folder.fallbacks.contains_key(&name);
            if was_tried && retry.is_none() {
                continue;
            }
            let last_good = self.read_last_good(name.clone()).await;
            // `Rejected(None)` means that no retry is scheduled.
            let state = match last_good
                .map(|content| self.parse_files(&name, &self.dir.join(file), content))
            {
                Some(Ok(files)) => {
                    self.update_override_guard(folder, [(&*name, &files.manifest.settings)]);
                    self.start_load(files, VersionOrigin::LastGood, retry)
                }
                Some(Err(error)) => {
                    log_unusable_fallback(&name, &error);
                    State::Rejected(None)
                }
                None => State::Rejected(None),
            };
            folder.fallbacks.insert(name, state);
        }
    }

    async fn read_last_good(self: &Arc<Self>, name: String) -> Option<Content> {
        let loader = self.clone();
        spawn_blocking(move || loader.validator.cache.last_good(&loader.dir, &name)).await.ok()?
    }

    /// Activates all versions that are ready in one step, and returns those to save as last good
    /// versions. A version whose topics conflict with another plugin stays `Valid`, and is
    /// activated as soon as the topics are free.
    fn activate(&self, folder: &mut Folder, removed: &[String]) -> Vec<(String, Content)> {
        // Publish the plugins that are still loading, and that the loader is busy, before any
        // becomes live. Otherwise a readiness check could see the first live plugin and miss the
        // others.
        let is_busy = true;
        self.publish_progress(folder, is_busy);
        let _one_at_a_time = self.registry.changing.lock();
        let current = self.registry.set.load_full();
        let ready_names = folder.ready(&current);
        let ready = folder.plugins.iter().filter(|(name, _)| ready_names.contains(*name));
        let new_versions = BTreeMap::from_iter(
            ready.filter_map(|(_, entry)| self.candidate(&entry.state, &current)),
        );
        let fallbacks = BTreeMap::from_iter(
            folder.fallbacks.values().filter_map(|state| self.candidate(state, &current)),
        );
        if new_versions.is_empty() && fallbacks.is_empty() && removed.is_empty() {
            return vec![];
        }

        // A `Swap` computes the next set of plugins from a set, the names to remove and the
        // versions to add. The fallbacks go first, so that they win a conflict with a new version.
        let declared = self.registry.outboxes.declared.current();
        let refused = |name: &str| declared.refused.contains_key(name);
        let Swap { plugins, accepted: accepted_fallbacks, .. } =
            Swap::new(&current, removed, refused, fallbacks);
        let Swap { plugins, accepted, conflicts } =
            Swap::new(&PluginSet { plugins }, &[], refused, new_versions);
        log_changes(&current.plugins, &plugins);
        self.registry.replace_set(plugins);
        if !accepted.is_empty() || !accepted_fallbacks.is_empty() {
            self.activated.notify_one();
        }

        // Record the result for each new version.
        for (name, entry) in &mut folder.plugins {
            if let (Some(error), Some(files)) = (conflicts.get(name), entry.state.upcoming()) {
                self.problems.reject(
                    name,
                    &files.path,
                    &files.content.digest,
                    error.clone(),
                    self.fallback(name),
                );
            }
            let Some(Candidate { plugin, .. }) = accepted.get(name) else { continue };
            entry.state = State::Live;
            self.problems.clear(name);
            let manifest = &plugin.newest().manifest;
            let wants_canary = manifest.rollout.canary > 0.0;
            if wants_canary
                && current
                    .find(name)
                    .is_some_and(|old| !has_same_routes(manifest, &old.version.manifest))
            {
                info!(plugin = %name, "plugin {name} skips its canary, because it gets other messages than before");
            }
        }
        accepted
            .into_iter()
            .filter_map(|(name, candidate)| Some((name, candidate.content?)))
            .collect()
    }

    /// Turns a validated version into a plugin that can be activated, as a canary if its manifest
    /// asks for one, and returns it with its name. Returns `None` unless the state is `Valid`.
    fn candidate(&self, state: &State, current: &PluginSet) -> Option<(String, Candidate)> {
        let State::Valid(files, version) = state else { return None };
        let name = files.name.clone();
        let content = files.content.clone();
        if let Some(old) =
            current.find(&name).filter(|old| old.version.digest() != version.digest())
        {
            version.previous.set(old.version.digest().clone()).ok();
            let wants_canary = version.manifest.rollout.canary > 0.0;
            if wants_canary && has_same_routes(&version.manifest, &old.version.manifest) {
                let progress = CanaryProgress::new(version.manifest.rollout);
                let plugin = self
                    .registry
                    .with_canary(old, Canary { version: version.clone(), progress, content });
                // `content` would be saved as the last good version. A canary is saved only when it
                // is promoted.
                return Some((
                    name,
                    Candidate { plugin, content: None, history: RunHistory::IsNew },
                ));
            }
        }
        let plugin = self.registry.plugin(version.clone(), files.path.clone());
        Some((name, Candidate { plugin, content: Some(content), history: files.history }))
    }

    /// Announces the versions that are not live yet, for readiness checks.
    fn publish_progress(&self, folder: &Folder, is_busy: bool) {
        let upcoming = folder.plugins.values().filter_map(|entry| entry.state.upcoming());
        let upcoming = upcoming
            .map(|files| (files.name.clone(), (files.path.clone(), files.content.digest.clone())));
        self.progress.send_modify(|progress| {
            progress.upcoming = upcoming.collect();
            progress.is_busy = is_busy;
        });
    }
}

impl Folder {
    /// Returns the plugins whose files are valid and wait for no other load.
    fn ready(&self, current: &PluginSet) -> BTreeSet<String> {
        // `related` decides which versions must be activated together. A fallback never waits, but
        // while it loads, others may have to wait for it.
        let fallbacks = self.fallbacks.values().filter(|state| state.is_loading());
        let changes =
            self.plugins.values().map(|entry| &entry.state).chain(fallbacks).filter_map(|state| {
                let VersionFiles { name, manifest, history, .. } = state.upcoming()?;
                let running = current.find(name).map(|plugin| &plugin.version.manifest);
                Some(Change {
                    name,
                    new: manifest,
                    running,
                    history: *history,
                    is_loading: state.is_loading(),
                })
            });
        related::ready(changes.collect())
    }

    fn is_loading(&self) -> bool {
        self.plugins
            .values()
            .map(|entry| &entry.state)
            .chain(self.fallbacks.values())
            .any(State::is_loading)
    }
}

/// Returns whether a new version has the same subscriptions and endpoints as the running one, and
/// no new topics. Only then can it be a canary: the running version decides what is routed to the
/// plugin, so a new topic would wait until the canary is promoted.
fn has_same_routes(new: &Manifest, running: &Manifest) -> bool {
    new.subscriptions == running.subscriptions
        && new.endpoints == running.endpoints
        && new.topics.iter().all(|topic| running.topics.contains(topic))
}

fn log_unusable_fallback(name: &str, error: &str) {
    warn!(plugin = %name, "the last good version of plugin {name} does not load either: {error}");
}
