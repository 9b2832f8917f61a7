//! Examines the manifests in the plugins folder, and the topics that they leave without a plugin.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use outboxd_admin::operations::copies;
use outboxd_admin::operations::event_types::PluginTypes;
use outboxd_admin::operations::orphans::{self, Orphans};
use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::schedule::Schedule;
use outboxd_core::endpoint_rules::TEST_TOPIC;
use outboxd_files::manifest::{ManifestExtras, inserting_key};
use outboxd_plugin::{Flaw, Manifest, ManifestFile, ManifestRules};
use outboxd_store::{Feature, Finding, OutboxAdmin, StoreError, TopicStats, Verdict};

use crate::config::{Config, LimitConfig, OutboxConfig};

/// At most this many topics of copies get a finding of their own.
const ORPHANS_MAX: usize = 20;

/// The plugins folder as a relay without a cache would load it.
pub struct Folder {
    /// The valid manifests that have a component.
    pub plugins: Vec<Manifest>,
    /// Which messages each of those gets.
    pub routing: Vec<outboxd_core::Routing>,
    pub types: PluginTypes,
    /// A key of one of those that requires the insert privilege.
    pub inserting_key: Option<&'static str>,
    /// The names of the shared limits that those join.
    shared_limits: Vec<Arc<str>>,
    files: Vec<ManifestFile>,
    /// Without a folder, the relay runs elsewhere.
    exists: bool,
}

impl Folder {
    pub fn read(config: &Config) -> Folder {
        let rules = ManifestRules { ceiling: config.ceiling.clone(), default_retry: config.retry.clone() };
        let entries = fs::read_dir(&config.plugins).into_iter().flatten();
        let mut paths: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        paths.sort();
        let plugins = paths.iter().filter(|path| outboxd_plugin::is_plugin(path)).filter_map(|component| {
            let name = component.file_stem()?.to_str().filter(|name| !name.starts_with(['.', '_']))?;
            let file = component.with_extension("toml");
            let text = if file.is_file() { input::text_file(file, SETTINGS_BYTES_MAX).ok()? } else { String::new() };
            let manifest = rules.parse_for(name, &text, &config.secrets).ok()?;
            Some((manifest.routing(name), inserting_key(&manifest, &text), (name, ManifestExtras::of(&text)), manifest))
        });
        let (routing, keys, extras, plugins): (Vec<_>, Vec<_>, BTreeMap<_, _>, _) = plugins.collect();
        let types = PluginTypes::new(routing.clone(), |name| extras.get(name)?.event_types.clone());
        let shared_limits = extras.into_values().filter_map(|extras| extras.shared_limit).collect();
        let inserting_key = keys.into_iter().flatten().next();
        let files = paths
            .iter()
            .filter_map(|path| rules.read_for(path, &config.secrets))
            .filter(|file| file.flaw != Some(Flaw::Foreign));
        Folder {
            plugins,
            routing,
            types,
            inserting_key,
            shared_limits,
            files: files.collect(),
            exists: config.plugins.is_dir(),
        }
    }

    pub fn has_manifest(&self, plugin: &str) -> bool {
        self.files.iter().any(|file| file.path.file_stem().is_some_and(|stem| stem == plugin))
    }

    /// Returns what the plugins use in this outbox, beyond delivery.
    pub fn features(&self, outbox: &OutboxConfig, limits: &BTreeMap<String, LimitConfig>) -> Vec<Feature> {
        let is_scheduled_here = |schedule: &Schedule| schedule.outbox.is_none() || schedule.names(&outbox.name);
        let is_stored_here = |limit: &LimitConfig| limit.outbox.as_ref().is_none_or(|other| other.name == outbox.name);
        let uses = [
            (Feature::FollowUps, self.inserting_key.is_some()),
            (Feature::Schedules, self.plugins.iter().flat_map(|manifest| &manifest.schedules).any(is_scheduled_here)),
            (Feature::Endpoints, self.plugins.iter().any(|manifest| manifest.endpoints.is_some())),
            (
                Feature::SharedLimits,
                self.shared_limits.iter().any(|name| limits.get(&**name).is_none_or(is_stored_here)),
            ),
        ];
        uses.into_iter().filter_map(|(feature, is_used)| is_used.then_some(feature)).collect()
    }

    /// Returns why [`Folder::features`] may miss some.
    pub fn why_incomplete(&self, config: &Config) -> Option<String> {
        let validity = self.validity();
        match self.exists {
            true => (validity.verdict == Verdict::Fail).then_some(validity.found),
            false => Some(format!("the plugin directory {:?} does not exist; name it with --plugins", config.plugins)),
        }
    }

    /// Returns whether a plugin owns the topic or subscribes to it.
    pub fn routes(&self, topic: &str) -> bool {
        let handles = |manifest: &Manifest| {
            manifest.topics.iter().any(|pattern| pattern.matches(topic))
                || manifest.subscriptions.iter().any(|subscription| subscription.matches(topic))
                || (manifest.endpoints.is_some() && topic == TEST_TOPIC)
        };
        !self.exists || self.plugins.iter().any(handles)
    }

    /// A manifest is rejected if it has a mistake or asks for more than `[sandbox]` allows.
    pub fn validity(&self) -> Finding {
        const CHECK: &str = "manifests";
        const SURPLUS: &str = "gets a copy of every event that has subscribers";
        let has_fan_out = self.plugins.iter().any(|manifest| !manifest.subscriptions.is_empty());
        let (mut invalid, mut empty) = (vec![], vec![]);
        for file in &self.files {
            match &file.flaw {
                Some(Flaw::Invalid(error)) => invalid.push(error.clone()),
                Some(_) if has_fan_out => empty.push(format!("{:?} has no keys", file.path)),
                _ => {}
            }
        }
        if !invalid.is_empty() {
            let surplus = if has_fan_out { format!(", and until then it {SURPLUS}") } else { String::new() };
            let advice = format!("fix it: a relay does not load that plugin{surplus}");
            return Finding::fail(CHECK, [invalid, empty].concat().join("; "), advice);
        }
        match empty.is_empty() {
            true => Finding::ok(CHECK, "all are valid"),
            false => Finding::warn(CHECK, empty.join("; "), format!("complete or remove it: until then it {SURPLUS}")),
        }
    }

    /// Reports the subscribers' copies that no plugin handles.
    pub async fn orphans(&self, store: &dyn OutboxAdmin, topics: &[TopicStats]) -> Result<Vec<Finding>, StoreError> {
        let lacks_component =
            |file: &ManifestFile| !outboxd_plugin::is_plugin(&file.path) && !outboxd_files::has_code(&file.path);
        let broken = self.files.iter().filter(|file| file.flaw.is_some() || lacks_component(file));
        let broken: Vec<String> = broken.map(|file| file.name().to_owned()).collect();
        let found = orphans::find(topics, |topic| self.routes(topic), &broken);
        let found = copies::confirmed(store, found, Orphans::topic).await?;
        let findings = found.iter().take(ORPHANS_MAX).map(|orphans| {
            let advice =
                format!("to deliver them, {}; to drop them, run: {}", orphans.to_deliver(), orphans.to_discard());
            Finding::warn("copies", orphans.problem(), advice)
        });
        Ok(findings.collect())
    }
}
