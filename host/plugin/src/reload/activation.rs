//! Activates the versions that have loaded, and falls back to the last good version after a rejection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::loader::{Folder, Loader, log_ignored};
use super::problems::Fallback;
use super::related::{self, Change};
use super::state::{Files, Loaded, State};
use super::swap::{Candidate, Past, Swap, log_changes};
use super::validator::Origin;
use crate::compile::Content;
use crate::manifest::Manifest;
use crate::runtime::script::NO_HANDLER;
use crate::serving::{Canary, CanaryProgress, Plugin, PluginSet};

impl Loader {
    /// Applies the results of the loads that have ended, and unloads the plugins that are `gone`.
    pub(super) async fn advance(self: &Arc<Self>, folder: &mut Folder, gone: &[String]) {
        for entry in folder.plugins.values_mut() {
            self.conclude(&mut entry.state);
        }
        for (name, state) in &mut folder.fallbacks {
            if let Some(Loaded { result: Err(error), is_retry: false, .. }) = state.finish() {
                log_unusable_fallback(name, &error);
            }
        }
        self.update_fallbacks(folder).await;
        let activated = self.activate(folder, gone);
        // A conflict is a rejection too.
        self.update_fallbacks(folder).await;
        // Code that has arrived before its manifest has no settings yet, and must not count as known.
        for Plugin { version, .. } in self.registry.set.load_full().plugins.iter().map(Arc::as_ref) {
            self.registry
                .holds
                .send_if_modified(|holds| !version.manifest.settings.is_empty() && holds.note_running(&version.name));
        }
        for (name, content) in activated {
            let loader = self.clone();
            spawn_blocking(move || loader.registry.save_last_good(&name, &content)).await.ok();
        }
        self.publish_progress(folder, folder.is_loading());
    }

    /// Returns what runs if the plugin's files are rejected.
    pub(super) fn fallback(&self, name: &str) -> Fallback {
        let has_version =
            self.registry.set.load().find(name).is_some() || self.validator.cache.has_last_good(&self.dir, name);
        if has_version { Fallback::EarlierVersion } else { Fallback::None }
    }

    /// Reports the result of a load, if it has ended.
    fn conclude(&self, state: &mut State) {
        let Some(Loaded { files, result, .. }) = state.finish() else { return };
        let Files { name, path, content, .. } = &*files;
        match (result, self.fallback(name)) {
            (Ok(version), _) => {
                self.validator.warnings(&version).iter().for_each(|warning| warn!(plugin = %name, "{warning}"));
                self.problems.clear(name);
                // The same files may already run as the last good version.
                if self
                    .registry
                    .set
                    .load()
                    .find(name)
                    .is_some_and(|plugin| plugin.newest().digest() == version.digest())
                {
                    *state = State::Live;
                }
            }
            // What looked like an export is part of a comment or a string.
            (Err(error), Fallback::None) if error == NO_HANDLER && content.manifest.is_none() => {
                log_ignored(&path.file_name().unwrap_or_default().to_string_lossy());
                self.problems.clear(name);
            }
            (Err(error), fallback) => self.problems.reject(name, path, &content.digest, error, fallback),
        }
    }

    /// Loads the last good version of exactly those plugins that are rejected and not running.
    async fn update_fallbacks(self: &Arc<Self>, folder: &mut Folder) {
        let mut rejected = self.problems.files_by_plugin();
        rejected.retain(|name, _| self.registry.set.load().find(name).is_none());
        folder.fallbacks.retain(|name, _| rejected.contains_key(name));
        for (name, file) in rejected {
            let retry = folder.fallbacks.get(&name).and_then(State::due_retry);
            if retry.is_none() && folder.fallbacks.contains_key(&name) {
                continue;
            }
            let log = |error: String| log_unusable_fallback(&name, &error);
            let content = self.read_last_good(name.clone()).await;
            let files = content.and_then(|content| self.files(&name, &self.dir.join(file), content).map_err(log).ok());
            files.iter().for_each(|files| self.update_holds(folder, [(&*name, &files.manifest.settings)]));
            let state = files.map_or(State::Rejected(None), |files| self.load(files, Origin::LastGood, retry));
            folder.fallbacks.insert(name, state);
        }
    }

    async fn read_last_good(self: &Arc<Self>, name: String) -> Option<Content> {
        let loader = self.clone();
        spawn_blocking(move || loader.validator.cache.last_good(&loader.dir, &name)).await.ok()?
    }

    /// Switches all versions that are ready in one step, and returns the new last good versions. Those with conflicting
    /// topics stay valid, and are activated as soon as the topics are free.
    fn activate(&self, folder: &mut Folder, gone: &[String]) -> Vec<(String, Content)> {
        // Readiness must not miss a plugin that is still loading when the first one is live.
        self.publish_progress(folder, true);
        let _one_at_a_time = self.registry.changing.lock();
        let now = self.registry.set.load_full();
        let ready = folder.ready(&now);
        let new = folder.plugins.iter().filter(|(name, _)| ready.contains(*name));
        let new = BTreeMap::from_iter(new.filter_map(|(_, entry)| self.candidate(&entry.state, &now)));
        let fallbacks = BTreeMap::from_iter(folder.fallbacks.values().filter_map(|state| self.candidate(state, &now)));
        if new.is_empty() && fallbacks.is_empty() && gone.is_empty() {
            return vec![];
        }
        let restored = Swap::new(&now, gone, fallbacks);
        let Swap { plugins, accepted, conflicts } = Swap::new(&PluginSet { plugins: restored.plugins }, &[], new);
        log_changes(&now.plugins, &plugins);
        self.registry.replace_set(plugins);
        if !accepted.is_empty() || !restored.accepted.is_empty() {
            self.activated.notify_one();
        }
        for (name, entry) in &mut folder.plugins {
            if let (Some(error), Some(files)) = (conflicts.get(name), entry.state.upcoming()) {
                self.problems.reject(name, &files.path, &files.content.digest, error.clone(), self.fallback(name));
            }
            let Some(Candidate { plugin, .. }) = accepted.get(name) else { continue };
            entry.state = State::Live;
            self.problems.clear(name);
            let manifest = &plugin.newest().manifest;
            if manifest.rollout.canary > 0.0
                && now.find(name).is_some_and(|old| !has_same_routes(manifest, &old.version.manifest))
            {
                info!(plugin = %name, "plugin {name} skips its canary, because it gets other messages than before");
            }
        }
        accepted.into_iter().filter_map(|(name, candidate)| Some((name, candidate.content?))).collect()
    }

    fn candidate(&self, state: &State, now: &PluginSet) -> Option<(String, Candidate)> {
        let State::Valid(files, version) = state else { return None };
        let name = files.name.clone();
        let content = files.content.clone();
        if let Some(old) = now.find(&name).filter(|old| old.version.digest() != version.digest()) {
            version.previous.set(old.version.digest().clone()).ok();
            if version.manifest.rollout.canary > 0.0 && has_same_routes(&version.manifest, &old.version.manifest) {
                let trial = CanaryProgress::new(version.manifest.rollout);
                let plugin = self.registry.with_canary(old, Canary { version: version.clone(), trial, content });
                return Some((name, Candidate { plugin, content: None, past: Past::IsNew }));
            }
        }
        let plugin = self.registry.plugin(version.clone(), files.path.clone());
        Some((name, Candidate { plugin, content: Some(content), past: files.past }))
    }

    fn publish_progress(&self, folder: &Folder, is_busy: bool) {
        let upcoming = folder.plugins.values().filter_map(|entry| entry.state.upcoming());
        let upcoming = upcoming.map(|files| (files.name.clone(), (files.path.clone(), files.content.digest.clone())));
        self.progress.send_modify(|progress| {
            progress.upcoming = upcoming.collect();
            progress.is_busy = is_busy;
        });
    }
}

impl Folder {
    /// Returns the plugins whose files are valid and wait for no other load.
    fn ready(&self, now: &PluginSet) -> BTreeSet<String> {
        let fallbacks = self.fallbacks.values().filter(|state| state.is_loading());
        let changes = self.plugins.values().map(|entry| &entry.state).chain(fallbacks).filter_map(|state| {
            let Files { name, manifest, past, .. } = state.upcoming()?;
            let running = now.find(name).map(|plugin| &plugin.version.manifest);
            Some(Change { name, new: manifest, running, past: *past, is_loading: state.is_loading() })
        });
        related::ready(changes.collect())
    }

    fn is_loading(&self) -> bool {
        self.plugins.values().map(|entry| &entry.state).chain(self.fallbacks.values()).any(State::is_loading)
    }
}

/// The running version decides what is routed to a plugin, so a canary's new topic would wait for its promotion.
fn has_same_routes(new: &Manifest, running: &Manifest) -> bool {
    new.subscriptions == running.subscriptions
        && new.endpoints == running.endpoints
        && new.topics.iter().all(|topic| running.topics.contains(topic))
}

fn log_unusable_fallback(name: &str, error: &str) {
    warn!(plugin = %name, "the last good version of plugin {name} does not load either: {error}");
}
