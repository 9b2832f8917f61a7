//! Reads the manifests in the plugin folder without loading any component.
//!
//! `doctor` uses them to report invalid manifests and messages that no plugin handles. Other
//! commands use them to find out which plugin gets which topics.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use outboxd_admin::operations::copies;
use outboxd_admin::operations::orphans::{self, Orphans};
use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::schedule::Schedule;
use outboxd_core::endpoint_rules::TEST_TOPIC;
use outboxd_plugin::{Flaw, Manifest, ManifestFile};
use outboxd_store::{Feature, Finding, OutboxAdmin, OutboxError, TopicStats, Verdict};

use outboxd_config::{Config, LimitConfig, OutboxConfig};

/// The most findings about orphaned copies, with one for each topic.
const ORPHANS_MAX: usize = 20;

/// The plugins that a relay would find in the folder, if it had no earlier versions in its cache.
pub struct PluginFolder {
    /// The valid manifests that have a component.
    pub plugins: Vec<Manifest>,
    /// Which messages each plugin gets, in the same order as `plugins`.
    pub routing: Vec<outboxd_core::Routing>,
    /// Why some of those plugins lack their catalog.
    pub catalog_errors: Vec<String>,
    /// The first manifest key that requires the privilege to insert messages, if there is one.
    pub inserting_key: Option<&'static str>,
    /// The names of the shared limits that the plugins use.
    shared_limits: Vec<Arc<str>>,
    /// All manifest files, including invalid ones.
    files: Vec<ManifestFile>,
    /// Whether the folder exists. If it doesn't, the relay probably runs on another machine.
    exists: bool,
}

impl PluginFolder {
    pub fn read(config: &Config) -> PluginFolder {
        let rules = config.manifest_rules();
        let entries = fs::read_dir(&config.plugins).into_iter().flatten();
        let mut paths: Vec<PathBuf> =
            entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        paths.sort();
        let mut plugins = Vec::new();
        let mut catalog_errors = Vec::new();
        let mut routing = Vec::new();
        let mut first_inserting_key: Option<&'static str> = None;
        for component in paths.iter().filter(|path| outboxd_plugin::is_plugin(path)) {
            let Some(name) = component.file_stem().and_then(|stem| stem.to_str()) else { continue };
            let is_ignored_by_relays = name.starts_with(['.', '_']);
            if is_ignored_by_relays {
                continue;
            }
            // A manifest is optional. One that is invalid is skipped here, and appears in `files`.
            let file = component.with_extension("toml");
            let text = if file.is_file() {
                input::text_file(&file, SETTINGS_BYTES_MAX)
            } else {
                Ok(String::new())
            };
            let Ok(text) = text else { continue };
            let Ok(manifest) = rules.parse(name, &text) else { continue };
            let catalog = outboxd_files::read_catalog(&file, &text).map_err(|it| it.to_string());
            let manifest = catalog
                .and_then(|text| manifest.clone().with_catalog(text.as_deref()))
                .unwrap_or_else(|error| {
                    catalog_errors.push(format!("{name}.toml: {error}"));
                    manifest
                });

            routing.push(manifest.routing(name));
            first_inserting_key = first_inserting_key.or(manifest.inserts_by());
            plugins.push(manifest);
        }
        let shared_limits =
            plugins.iter().filter_map(|plugin| plugin.shared_limit.clone()).collect();
        // A foreign file is a TOML file of some other program.
        let files = paths
            .iter()
            .filter_map(|path| rules.read(path))
            .filter(|file| file.flaw != Some(Flaw::Foreign));
        PluginFolder {
            plugins,
            routing,
            catalog_errors,
            inserting_key: first_inserting_key,
            shared_limits,
            files: files.collect(),
            exists: config.plugins.is_dir(),
        }
    }

    pub fn has_manifest(&self, plugin: &str) -> bool {
        self.files.iter().any(|file| file.path.file_stem().is_some_and(|stem| stem == plugin))
    }

    /// Returns the features that the plugins use in this outbox besides delivery. Each needs its
    /// own database privileges.
    pub fn features(
        &self,
        outbox: &OutboxConfig,
        limits: &BTreeMap<String, LimitConfig>,
    ) -> Vec<Feature> {
        let is_scheduled_here =
            |schedule: &Schedule| schedule.outbox.is_none() || schedule.names(&outbox.name);
        // A shared limit has a row in the outbox that it names, or else in the relay's only outbox.
        let is_stored_here = |limit: &LimitConfig| {
            limit.outbox.as_ref().is_none_or(|other| other.name == outbox.name)
        };
        let uses = [
            (Feature::FollowUps, self.inserting_key.is_some()),
            (
                Feature::Schedules,
                self.plugins.iter().flat_map(|manifest| &manifest.schedules).any(is_scheduled_here),
            ),
            (Feature::Endpoints, self.plugins.iter().any(|manifest| manifest.endpoints.is_some())),
            (
                Feature::SharedLimits,
                self.shared_limits
                    .iter()
                    .any(|name| limits.get(&**name).is_none_or(is_stored_here)),
            ),
        ];
        uses.into_iter().filter_map(|(feature, is_used)| is_used.then_some(feature)).collect()
    }

    /// Returns why [`PluginFolder::features`] may be incomplete: the folder is missing, or a
    /// manifest is invalid.
    pub fn why_incomplete(&self, config: &Config) -> Option<String> {
        if !self.exists {
            return Some(format!(
                "the plugin directory {:?} does not exist; name it with --plugins",
                config.plugins
            ));
        }
        let validity = self.check_manifests();
        (validity.verdict == Verdict::Fail).then_some(validity.found)
    }

    /// Returns whether a plugin owns the topic or subscribes to it. Without a folder that is
    /// unknown, and every topic counts as handled.
    pub fn handles_topic(&self, topic: &str) -> bool {
        let handles = |plugin: &outboxd_core::Routing| {
            plugin.owns(topic)
                || plugin.subscribes_to(topic)
                || (plugin.tenant.is_some() && topic == TEST_TOPIC)
        };
        !self.exists || self.routing.iter().any(handles)
    }

    /// Reports invalid and empty manifests. A manifest is invalid if it has an error or asks for
    /// more than `[sandbox]` allows.
    pub fn check_manifests(&self) -> Finding {
        const CHECK: &str = "manifests";
        // A relay can't tell what such a plugin subscribes to, so it keeps a copy of everything for
        // it.
        const GETS_ALL_COPIES: &str = "gets a copy of every event that has subscribers";
        let has_fan_out = self.plugins.iter().any(|manifest| !manifest.subscriptions.is_empty());
        let mut invalid = self.catalog_errors.clone();
        let mut empty = vec![];
        for file in &self.files {
            match &file.flaw {
                Some(Flaw::Invalid(error)) => invalid.push(error.clone()),
                // The other flaws mean that the file has no keys, which matters only with fan-out.
                Some(_) if has_fan_out => empty.push(format!("{:?} has no keys", file.path)),
                _ => {}
            }
        }
        if !invalid.is_empty() {
            let consequence = if has_fan_out {
                format!(", and until then it {GETS_ALL_COPIES}")
            } else {
                String::new()
            };
            let advice = format!("fix it: a relay does not load that plugin{consequence}");
            return Finding::fail(CHECK, [invalid, empty].concat().join("; "), advice);
        }
        if empty.is_empty() {
            Finding::ok(CHECK, "all are valid")
        } else {
            Finding::warn(
                CHECK,
                empty.join("; "),
                format!("complete or remove it: until then it {GETS_ALL_COPIES}"),
            )
        }
    }

    /// Reports orphaned copies: those that were made for a subscriber which no longer handles them.
    pub async fn check_orphaned_copies(
        &self,
        store: &dyn OutboxAdmin,
        topics: &[TopicStats],
    ) -> Result<Vec<Finding>, OutboxError> {
        let lacks_component = |file: &ManifestFile| {
            !outboxd_plugin::is_plugin(&file.path) && !outboxd_files::has_code(&file.path)
        };
        let broken = self.files.iter().filter(|file| file.flaw.is_some() || lacks_component(file));
        let broken: Vec<String> = broken.map(|file| file.name().to_owned()).collect();
        // This guesses from the topics' names, so the store then confirms that they hold copies.
        let suspected = orphans::find(topics, |topic| self.handles_topic(topic), &broken);
        let confirmed = copies::confirmed(store, suspected, Orphans::topic).await?;
        let findings = confirmed.iter().take(ORPHANS_MAX).map(|orphans| {
            let advice = format!(
                "to deliver them, {}; to drop them, run: {}",
                orphans.to_deliver(),
                orphans.to_discard()
            );
            Finding::warn("copies", orphans.problem(), advice)
        });
        Ok(findings.collect())
    }
}
