//! Blocks a plugin that may have lost its overrides by being renamed. This module does no I/O.
//!
//! Overrides are set by name, in `[plugin.NAME]` of outboxd.toml. A plugin whose files are renamed
//! no longer gets them, and would send to the targets in its manifest, which may be those of
//! another environment. A plugin is a *suspect* if it has no overrides, but defines all the
//! settings of an override that matches no plugin. A suspect gets no messages, unless it has run in
//! this environment before.

use std::collections::{BTreeMap, BTreeSet};

/// Decides which plugins are blocked.
#[derive(Default)]
pub struct OverrideGuard {
    /// The plugins that have run in this environment. A leftover override never blocks them.
    pub known: BTreeSet<String>,
    /// Maps each suspect to the name of the override that it may have lost.
    suspects: BTreeMap<String, String>,
}

impl OverrideGuard {
    /// Returns the plugins that are blocked, each with an error for the operator.
    pub fn errors(&self) -> BTreeMap<String, String> {
        let blocked = self.suspects.iter().filter(|(plugin, _)| self.blocks(plugin));
        let error = |plugin, lost_override| {
            format!(
                "it may be the renamed owner of [plugin.{lost_override}] in outboxd.toml, which matches no plugin; rename that to [plugin.{plugin}] or remove it, and restart the relay"
            )
        };
        blocked
            .map(|(plugin, lost_override)| (plugin.clone(), error(plugin, lost_override)))
            .collect()
    }

    pub(crate) fn blocks(&self, plugin: &str) -> bool {
        self.suspects.contains_key(plugin) && !self.known.contains(plugin)
    }

    /// Applies a scan, which maps each plugin to the override that it may have lost. A suspect
    /// whose manifest the scan could not read remains a suspect, since its version keeps running.
    pub(crate) fn update_suspects(&mut self, scanned: BTreeMap<String, Option<String>>) {
        for (plugin, lost_override) in scanned {
            match lost_override {
                Some(name) => self.suspects.insert(plugin, name),
                None => self.suspects.remove(&plugin),
            };
        }
    }

    /// Notes a plugin that is running, and returns whether it is newly known.
    pub(crate) fn note_running(&mut self, plugin: &str) -> bool {
        !self.blocks(plugin) && self.known.insert(plugin.into())
    }
}
