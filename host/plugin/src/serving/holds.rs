//! Holds back a plugin that may have lost its overrides by a rename, and would send to another environment's targets. Pure.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Holds {
    /// Nothing is held unless the relay has an environment.
    pub is_enabled: bool,
    /// The plugins that have run in this environment. A leftover override never holds them.
    pub known: BTreeSet<String>,
    /// The plugins without an override that define the settings of one that matches no plugin, each with that override's name.
    suspects: BTreeMap<String, String>,
    /// The suspects of the first scan.
    first_suspects: Option<Vec<String>>,
    trusts_first_scan: bool,
}

impl Holds {
    /// Takes the plugins of the first scan as known, since an older version of outboxd kept no record of them.
    pub fn trust_first_scan(&mut self) {
        self.trusts_first_scan = true;
        self.known.extend(self.first_suspects.iter().flatten().cloned());
    }

    /// Returns the plugins that are held, each with an error for the operator.
    pub fn errors(&self) -> BTreeMap<String, String> {
        let held = self.suspects.iter().filter(|(plugin, _)| self.holds(plugin));
        let error = |plugin, unused| {
            format!(
                "it may be the renamed owner of [plugin.{unused}] in outboxd.toml, which matches no plugin; rename that to [plugin.{plugin}] or remove it, and restart the relay"
            )
        };
        held.map(|(plugin, unused)| (plugin.clone(), error(plugin, unused))).collect()
    }

    pub(crate) fn holds(&self, plugin: &str) -> bool {
        self.is_enabled && self.suspects.contains_key(plugin) && !self.known.contains(plugin)
    }

    /// Applies a scan. A suspect whose manifest it could not read stays one, since its version keeps running.
    pub(crate) fn suspect(&mut self, verdicts: BTreeMap<String, Option<String>>) {
        self.suspects.retain(|plugin, _| !verdicts.contains_key(plugin));
        self.suspects.extend(verdicts.into_iter().filter_map(|(plugin, unused)| Some((plugin, unused?))));
        self.first_suspects.get_or_insert_with(|| self.suspects.keys().cloned().collect());
        if self.trusts_first_scan {
            self.trust_first_scan();
        }
    }

    /// Notes a plugin that is running, and returns whether it is newly known.
    pub(crate) fn note_running(&mut self, plugin: &str) -> bool {
        self.is_enabled && !self.holds(plugin) && self.known.insert(plugin.into())
    }
}
