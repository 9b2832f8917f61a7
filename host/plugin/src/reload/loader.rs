//! Applies each scan of the plugin folder: it starts loading the plugins that have changed, and
//! finds those that were removed. `activation.rs` continues when a load has finished.
//!
//! Editors and deploys delete files and recreate them. So a file that disappears counts as removed
//! only after a short *grace period*.
//!
//! Each plugin's *last good version* is saved in the cache. It runs instead if the plugin's files
//! are rejected when the relay starts. An *override* is a table `[plugin.NAME]` in outboxd.toml,
//! which changes that plugin's manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::problems::{Report, Reports};
use outboxd_files::{Found, Stamps, is_source};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::instrument::WithSubscriber as _;
use tracing::{info, warn};

use super::changes::{Change, Changes, STILL_FOR};
use super::problems::{Problems, SKIPPED_LINES_MAX};
use super::scan::{KnownFiles, Scan, scan_folder};
use super::state::{Load, Retry, State, VersionFiles};
use super::subscriptions::{GRACE_PERIOD, Listing, Subscriptions};
use super::swap::RunHistory;
use super::validator::{Validator, VersionOrigin};
use super::warnings::{
    EXPORT_ADVICE, UnusedOverrides, absolute, invalid_manifest_warnings, missing_file_warnings,
    unknown_override_warnings, unloaded_code_warnings,
};
use crate::compile::Content;
use crate::serving::{Registry, count_reload};
use crate::twins;

/// Keeps the set of running plugins in sync with the folder.
///
/// Each plugin loads in its own task, so no scan waits for one. A broken file never replaces a
/// working version: the last good version keeps running, and the error is logged once.
pub(crate) struct Loader {
    pub(super) dir: PathBuf,
    pub(super) registry: Arc<Registry>,
    pub(super) validator: Arc<Validator>,
    /// Held for a whole scan or activation.
    pub(super) folder: tokio::sync::Mutex<Folder>,
    /// The current errors, for operators.
    pub(crate) problems: Problems,
    /// Reports a problem with the folder as a whole, such as that it can't be read.
    folder_problem: Report,
    pub(crate) progress: watch::Sender<Progress>,
    /// Notified when a version has been activated.
    pub(crate) activated: Arc<Notify>,
}

/// The plugins in the folder that are neither running nor rejected.
#[derive(Default)]
pub(crate) struct Progress {
    /// Whether any load is in progress.
    pub(crate) is_busy: bool,
    /// The path and the digest of each version that is on its way to being activated, by plugin
    /// name.
    pub(crate) upcoming: BTreeMap<String, (PathBuf, String)>,
    /// The manifests whose code is missing.
    pub(crate) manifests_without_code: Vec<PathBuf>,
}

/// What the loader knows about the folder.
#[derive(Default)]
pub(super) struct Folder {
    pub(super) plugins: BTreeMap<String, Entry>,
    /// The last good versions of the plugins that are rejected and have no running version.
    pub(super) fallbacks: BTreeMap<String, State>,
    pub(super) subscriptions: Subscriptions,
    /// When the code of each running plugin was first seen missing.
    code_missing_since: BTreeMap<String, Instant>,
    changes: Changes,
    /// Whether the last scan saw a change that doesn't count yet.
    has_pending_changes: bool,
    /// The fingerprint of each subscriber's files, by which its twins are recognized.
    fingerprints: BTreeMap<String, String>,
    /// The overrides in outboxd.toml that match no plugin.
    unused_overrides: UnusedOverrides,
    /// Why the last scan couldn't read the folder.
    read_error: Option<String>,
    /// What the last scan found, so that the next one logs only what is new. The mistakes are
    /// missing files, invalid manifests, and overrides that match no plugin.
    logged_mistakes: BTreeSet<String>,
    /// Handlers that are never loaded, such as a source file beside a component of the same name.
    logged_unused_handlers: BTreeSet<String>,
    /// Source files that export no handler.
    logged_ignored_sources: BTreeSet<String>,
    /// Whether the cache was cleared of plugins that were removed while the relay was down.
    has_pruned_cache: bool,
}

/// The state of one plugin, and the metadata of its files when they were last read.
pub(super) struct Entry {
    /// The metadata of its code, manifest and signature.
    stamps: Stamps,
    /// A hash of the metadata of its test cases.
    test_cases_hash: u64,
    pub(super) state: State,
}

/// Which files a scan reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanScope {
    /// The changed files, which may still be being written.
    Watched,
    /// The changed files, which the operator has finished.
    Changed,
    /// The configuration may have changed, so every rejection is reconsidered.
    All,
}

/// When to scan again if no file event arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextScan {
    /// A file changed while it was read, so this scan has missed a plugin.
    Repeat,
    /// A file has just changed or disappeared.
    Soon,
    /// A change that causes no file event may matter: to an import in a subfolder, or to the cause
    /// of a rejection.
    Poll,
    Regular,
}

impl Loader {
    pub(crate) fn new(dir: PathBuf, registry: Arc<Registry>, validator: Validator) -> Arc<Loader> {
        Arc::new(Loader {
            dir,
            registry,
            validator: Arc::new(validator),
            folder: Default::default(),
            problems: Problems::default(),
            folder_problem: Reports::of_process().add("plugin-folder"),
            progress: watch::Sender::default(),
            activated: Arc::default(),
        })
    }

    /// Scans the folder once. The plugins that have changed are activated when they have loaded.
    pub(super) async fn scan(self: &Arc<Self>, scope: ScanScope) -> NextScan {
        let mut folder = self.folder.lock().await;
        match self.read_folder(&folder, scope).await {
            Ok(scan) => {
                folder.read_error = None;
                self.apply(&mut folder, scan, scope).await
            }
            Err(error) => {
                // Keep the running plugins, since the folder may only be unmounted briefly.
                let error =
                    format!("the plugin folder {:?} cannot be read: {error}", absolute(&self.dir));
                self.folder_problem.set(Some(error.clone()));
                if folder.read_error.as_ref() != Some(&error) {
                    warn!("{error}; the loaded plugins keep running");
                    folder.read_error = Some(error);
                }
                NextScan::Regular
            }
        }
    }

    /// Returns the folder's errors and warnings. An error keeps some topics from being served.
    /// Rejected files are not included, since `problems` has them.
    pub(crate) async fn errors_and_warnings(&self) -> (Vec<String>, Vec<String>) {
        let folder = self.folder.lock().await;
        let set = self.registry.set.load_full();
        let plugin_warnings =
            set.plugins.iter().flat_map(|plugin| self.validator.warnings(&plugin.version));
        let mut errors: Vec<String> =
            folder.read_error.iter().chain(&folder.logged_mistakes).cloned().collect();
        let mut warnings: Vec<String> =
            folder.logged_unused_handlers.iter().cloned().chain(plugin_warnings).collect();
        warnings.extend(twins::warnings(&self.registry.outboxes.declared.current().declarations));
        let rejected = self.problems.files_by_plugin();
        let unloaded_code = unloaded_code_warnings(&self.dir, |name| {
            set.find(name).is_some() || rejected.contains_key(name)
        });
        // These are files of code that no plugin uses. If nothing runs at all, they were probably
        // meant to be plugins.
        if set.plugins.is_empty() {
            errors.extend(unloaded_code);
        } else {
            warnings.extend(unloaded_code);
        }
        (errors, warnings)
    }

    /// Scans the folder on a blocking thread. It doesn't read unchanged files again, unless the
    /// scope is `All` or a retry of their load is due.
    async fn read_folder(
        self: &Arc<Self>,
        folder: &Folder,
        scope: ScanScope,
    ) -> std::io::Result<Scan> {
        let mut known = BTreeMap::new();
        for (name, entry) in &folder.plugins {
            let must_read_again = scope == ScanScope::All || entry.state.due_retry().is_some();
            if !must_read_again {
                known.insert(
                    name.clone(),
                    KnownFiles { stamps: entry.stamps, test_cases_hash: entry.test_cases_hash },
                );
            }
        }
        let loader = self.clone();
        let scan = tokio::task::spawn_blocking(move || {
            let Loader { dir, registry, validator, .. } = &*loader;
            // A source file that has run and now exports no handler is broken, not removed.
            let ran_from_source = |name: &str| match registry.set.load().find(name) {
                Some(plugin) if is_source(&plugin.file) => true,
                _ => validator
                    .cache
                    .last_good(dir, name)
                    .is_some_and(|content| content.source_file.is_some()),
            };
            scan_folder(dir, &known, &validator.rules, ran_from_source)
        });
        scan.await?
    }

    /// Acts on a scan: it updates the subscribers, starts loads, and unloads the removed plugins.
    async fn apply(
        self: &Arc<Self>,
        folder: &mut Folder,
        mut scan: Scan,
        scope: ScanScope,
    ) -> NextScan {
        folder.unused_overrides =
            UnusedOverrides::of(&scan, &self.validator.sandbox.plugin_settings);
        self.hold_back_changes(folder, &mut scan, scope);
        // Update the subscribers before any plugin is activated. Otherwise a subscriber that loads
        // more slowly than the others would miss copies.
        self.update_subscriptions(folder, &scan);
        self.log_findings(folder, &scan);
        let settings_of_valid_manifests = scan
            .manifests
            .iter()
            .filter_map(|manifest| Some((manifest.name(), manifest.settings.as_ref()?)));
        self.update_override_guard(folder, settings_of_valid_manifests);

        // While a subscriber's manifest is missing, `orders.js` would own the topic `orders`. Treat
        // its code as missing too if that would take the topic's messages from subscribers.
        scan.found.retain(|name, _| !folder.subscriptions.would_take_topic_from_subscribers(name));
        let removed = self.process_removals(folder, &scan);
        self.forget_deleted_files(folder, &scan);
        self.progress
            .send_modify(|progress| progress.manifests_without_code = scan.manifests_without_code);

        let mut found = Vec::from_iter(scan.found);
        // Start with the smallest, so that it doesn't wait for the compilation of a large one.
        found.sort_by_key(|(_, found)| {
            found.content.as_ref().map(|content| content.executable.bytes.len())
        });
        for (name, found) in found {
            let test_cases_hash = scan.test_case_hashes[&name];
            self.update_plugin(folder, name, found, test_cases_hash, scope);
        }
        if scope == ScanScope::All {
            // Forget the last good versions that were rejected, so that they are tried again too.
            folder.fallbacks.retain(|_, state| state.upcoming().is_some());
        }
        self.apply_finished_loads(folder, &removed).await;
        if scan.may_be_incomplete { NextScan::Repeat } else { folder.next_scan() }
    }

    /// Removes the content of the changes that don't count, as if those files were unchanged. The
    /// next scan reads them again.
    fn hold_back_changes(&self, folder: &mut Folder, scan: &mut Scan, scope: ScanScope) {
        let still_for = if scope == ScanScope::Watched { STILL_FOR } else { Duration::ZERO };
        let rules = &self.validator.rules;
        folder.has_pending_changes = false;
        for (name, found) in &mut scan.found {
            let Some(content) = found.content.take() else { continue };
            let change =
                folder.changes.judge(name, found.stamps, &content, still_for, Instant::now());
            // A half-written file must not make a twin look different. But a new one has to be
            // recognized before it gets a copy.
            if matches!(change, Change::Complete) || !folder.fingerprints.contains_key(name) {
                // A renamed subscriber is a twin even before its overrides have followed it.
                let manifest = scan.manifests.iter().find(|it| it.name() == name);
                let former = manifest.and_then(|it| it.settings.as_ref()).and_then(|settings| {
                    folder.unused_overrides.lost_by(name, settings, &rules.settings)
                });
                match rules.fingerprint(former.as_ref().unwrap_or(name), &content) {
                    Some(fingerprint) => folder.fingerprints.insert(name.clone(), fingerprint),
                    None => folder.fingerprints.remove(name),
                };
            }
            match change {
                Change::Pending => folder.has_pending_changes = true,
                Change::Emptied(file) => {
                    let error = format!(
                        "{file} had content and is now empty; if you mean that, restart the relay"
                    );
                    let fallback = self.fallback(name);
                    self.problems.reject(name, &found.file, &content.digest, error, fallback);
                }
                Change::Complete => found.content = Some(content),
            }
        }
    }

    /// Gives the registry, which routes messages, the current subscribers.
    fn update_subscriptions(&self, folder: &mut Folder, scan: &Scan) {
        let declared = &self.registry.outboxes.declared;
        let listing = Listing {
            manifests: &scan.manifests,
            disabled: &scan.disabled,
            fingerprints: &folder.fingerprints,
            left_out: &declared.current().left_out,
        };
        for name in folder.subscriptions.update(&listing, Instant::now()) {
            info!(plugin = %name, "the manifest of subscriber {name} is missing, so its copies wait for it; to unsubscribe it, create _{name}.toml");
        }
        let manifests = folder.subscriptions.manifests();
        folder
            .fingerprints
            .retain(|name, _| manifests.declarations.iter().any(|it| it.name == *name));
        declared.update(|folder, _| *folder = manifests);
    }

    /// A renamed plugin loses its overrides, and might then send to another environment's targets.
    /// This tells the override guard which of these plugins look renamed, so that it can block
    /// them. `plugins` has the name and the settings of each. Call it before they are activated.
    pub(super) fn update_override_guard<'a>(
        &self,
        folder: &Folder,
        plugins: impl IntoIterator<Item = (&'a str, &'a BTreeMap<String, String>)>,
    ) {
        let plugin_settings = &self.validator.sandbox.plugin_settings;
        let suspects = plugins.into_iter().map(|(name, settings)| {
            (name.into(), folder.unused_overrides.lost_by(name, settings, plugin_settings))
        });
        self.registry.override_guard.send_modify(|guard| guard.update_suspects(suspects.collect()));
    }

    /// Logs the warnings of a scan that the previous scan didn't have.
    fn log_findings(&self, folder: &mut Folder, scan: &Scan) {
        self.problems.skip(&scan.skipped);

        let mut mistakes = missing_file_warnings(&self.dir, scan);
        let declared = self.registry.outboxes.declared.current();
        mistakes.extend(invalid_manifest_warnings(scan, &declared.declarations));
        // The first mistake is also the folder's problem. An empty folder is reported elsewhere.
        let has_files = !scan.found.is_empty() || !scan.manifests_without_code.is_empty();
        self.folder_problem.set(if has_files { mistakes.first().cloned() } else { None });
        // An unknown override is only logged, since it may be for another relay.
        mistakes.extend(unknown_override_warnings(scan, &self.validator.sandbox.plugin_settings));
        mistakes.difference(&folder.logged_mistakes).for_each(|mistake| warn!("{mistake}"));
        folder.logged_mistakes = mistakes;

        scan.unused_handlers
            .difference(&folder.logged_unused_handlers)
            .for_each(|note| info!("{note}"));
        folder.logged_unused_handlers.clone_from(&scan.unused_handlers);
        scan.ignored_sources
            .difference(&folder.logged_ignored_sources)
            .take(SKIPPED_LINES_MAX)
            .for_each(|file| log_ignored(file));
        folder.logged_ignored_sources.clone_from(&scan.ignored_sources);
    }

    /// Updates a plugin's state from its files, if the scan has read them again.
    fn update_plugin(
        self: &Arc<Self>,
        folder: &mut Folder,
        name: String,
        found: Found,
        test_cases_hash: u64,
        scope: ScanScope,
    ) {
        let Found { file, stamps, content } = found;
        // A scan returns no content for files that are unchanged.
        let Some(content) = content else { return };
        let before = folder.plugins.remove(&name);
        if folder.subscriptions.deferred.contains(&name) {
            // A change of its subscriptions is still in its grace period, so it must not load yet.
            // Its entry is gone now, which makes the next scan read its files again.
            return;
        }
        // The earlier state means nothing if the configuration or the test cases may have changed.
        let has_same_checks =
            |before: &Entry| scope != ScanScope::All && before.test_cases_hash == test_cases_hash;
        let state = match before.filter(has_same_checks).map(|before| before.state) {
            // The files were only touched, or copied again, so their load continues.
            Some(State::Loading(load)) if load.files.content == content => State::Loading(load),
            earlier_state => {
                let retry = earlier_state.and_then(|state| state.due_retry());
                self.next_state(&name, &file, content, retry)
            }
        };
        folder.plugins.insert(name, Entry { stamps, test_cases_hash, state });
    }

    /// Returns the state for files that were just read, and starts loading them if necessary.
    fn next_state(
        self: &Arc<Self>,
        name: &str,
        path: &Path,
        content: Content,
        retry: Option<Retry>,
    ) -> State {
        let digest = content.digest.clone();
        // If this very version was rejected, its error stays listed until a load succeeds.
        let was_rejected = self.problems.is_rejected(name, &digest);
        if !was_rejected {
            self.problems.clear(name);
        }
        let files = match self
            .check_not_rolled_back(name, &digest)
            .and_then(|()| self.parse_files(name, path, content))
        {
            Ok(files) => files,
            Err(error) => {
                self.problems.reject(name, path, &digest, error, self.fallback(name));
                let no_retry = None;
                return State::Rejected(no_retry);
            }
        };
        if was_rejected {
            // It has to pass the checks, even if it already runs as the last good version.
            return self.start_load(files, VersionOrigin::Folder, retry);
        }
        let set = self.registry.set.load();
        match set.find(name) {
            Some(plugin) if **plugin.newest().digest() == *digest => State::Live,
            // The newest version is a canary, and the files were reverted to the version before it.
            // Activating that one again ends the canary.
            Some(plugin) if **plugin.version.digest() == *digest => {
                State::Valid(Arc::new(files), plugin.version.clone())
            }
            _ => self.start_load(files, VersionOrigin::Folder, retry),
        }
    }

    /// Parses the manifest of a version that was just read.
    pub(super) fn parse_files(
        &self,
        name: &str,
        path: &Path,
        content: Content,
    ) -> Result<VersionFiles, String> {
        let manifest = self.validator.manifest(name, &content)?;
        let history = if self.validator.cache.is_last_good(&self.dir, name, &content) {
            RunHistory::HasServed
        } else {
            RunHistory::IsNew
        };
        let replaces =
            self.registry.set.load().find(name).map(|plugin| plugin.version.manifest.clone());
        let name = name.into();
        Ok(VersionFiles { name, path: path.into(), content, manifest, replaces, history })
    }

    /// Starts validating a version in the background. Its result is applied as soon as it finishes.
    pub(super) fn start_load(
        self: &Arc<Self>,
        files: VersionFiles,
        origin: VersionOrigin,
        retry: Option<Retry>,
    ) -> State {
        let loader = Arc::downgrade(self);
        State::Loading(Load::start(self.validator.clone(), files, origin, retry, move || {
            if let Some(loader) = loader.upgrade() {
                let finish = async move {
                    loader.apply_finished_loads(&mut *loader.folder.lock().await, &[]).await
                };
                tokio::spawn(finish.with_current_subscriber());
            }
        }))
    }

    /// Fails if this exact version was rolled back, so that it is not tried again. A rollback of
    /// another version is forgotten.
    fn check_not_rolled_back(&self, name: &str, digest: &str) -> Result<(), String> {
        let mut rolled_back = self.registry.rolled_back.lock();
        if let Some((_, why)) =
            rolled_back.get(name).filter(|(rolled_back_digest, _)| rolled_back_digest == digest)
        {
            return Err(why.clone());
        }
        rolled_back.remove(name);
        // The cache also knows of a rollback before the relay was restarted.
        if self.validator.cache.was_rolled_back(&self.dir, name, digest) {
            return Err("it was rolled back before; change the file to try again".into());
        }
        Ok(())
    }

    /// Returns the running plugins whose files have been missing for longer than the grace period,
    /// and deletes their last good versions.
    fn process_removals(&self, folder: &mut Folder, scan: &Scan) -> Vec<String> {
        let set = self.registry.set.load();
        // A plugin exists if it has a file, even an unreadable one. A subscriber also exists while
        // the end of its subscriptions is deferred, so that it can deliver its last copies
        // afterwards.
        let names = scan.names();
        let deferred = &folder.subscriptions.deferred;
        let exists = |name: &str| names.contains(name) || deferred.contains(name);
        let mut removed = vec![];
        for name in
            set.plugins.iter().map(|plugin| &*plugin.version.name).filter(|name| !exists(name))
        {
            let missing_since =
                folder.code_missing_since.entry(name.into()).or_insert_with(Instant::now);
            if missing_since.elapsed() < GRACE_PERIOD {
                continue;
            }
            info!(plugin = %name, "plugin {name} was removed; its topics are no longer served");
            count_reload(name, "removed");
            self.validator.cache.remove_last_good(&self.dir, name);
            self.registry.rolled_back.lock().remove(name);
            removed.push(name.to_string());
        }
        if !folder.has_pruned_cache && !scan.may_be_incomplete {
            // Once, also delete the last good versions of the plugins that were removed while the
            // relay was down. That needs a scan which has missed no file.
            self.validator.cache.retain_last_good(&self.dir, exists);
            folder.has_pruned_cache = true;
        }
        // Keep only the grace periods that are still running.
        folder
            .code_missing_since
            .retain(|name, _| set.find(name).is_some() && !exists(name) && !removed.contains(name));
        removed
    }

    /// Drops the state of files that no longer exist.
    fn forget_deleted_files(&self, folder: &mut Folder, scan: &Scan) {
        folder.plugins.retain(|name, _| scan.found.contains_key(name));
        // A plugin that still runs may get its files back.
        let names = scan.names();
        let set = self.registry.set.load();
        folder.changes.retain(|name| names.contains(name) || set.find(name).is_some());
        // A rejected plugin's problem is listed under `NAME.wasm`, whatever its file is.
        self.problems.retain(|file| {
            scan.skipped.contains_key(file)
                || file.strip_suffix(".wasm").is_some_and(|name| scan.found.contains_key(name))
        });
    }
}

impl Folder {
    fn next_scan(&self) -> NextScan {
        let needs_polling = |entry: &Entry| {
            entry.stamps.has_imports_in_subfolders() || !matches!(entry.state, State::Live)
        };
        let has_grace_period = !self.code_missing_since.is_empty()
            || self.has_pending_changes
            || !self.subscriptions.deferred.is_empty();
        if has_grace_period {
            NextScan::Soon
        } else if self.plugins.values().any(needs_polling) {
            NextScan::Poll
        } else {
            NextScan::Regular
        }
    }
}

pub(super) fn log_ignored(file: &str) {
    info!(
        "{file:?} in the plugin folder is ignored: it is unreadable or does not export \"handle\"; if it is a handler, {EXPORT_ADVICE}"
    );
}
