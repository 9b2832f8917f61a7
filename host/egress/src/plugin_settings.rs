//! What outboxd.toml and the command line decide for all plugins, apart from secrets and grants.

use std::collections::BTreeMap;

use crate::mock::capture_settings::Capture;

#[derive(Clone, Default)]
pub struct PluginSettings {
    /// The `[plugin.NAME]` tables by name, each as TOML in the form of a manifest.
    pub overrides: BTreeMap<String, String>,
    /// The plugins with an override that has no value on this machine.
    pub incomplete: Vec<String>,
    /// Set for a command that only checks plugins.
    pub only_checks: bool,
    /// Makes every plugin capture what it sends.
    pub capture: Option<Capture>,
}

/// Overrides may contain the values of secrets, so it shows only the plugins' names.
impl std::fmt::Debug for PluginSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.overrides.keys()).finish()
    }
}

impl PluginSettings {
    /// Returns whether a command that sends nothing must use the plugin's manifest without its
    /// overrides, because one of them has no value on this machine.
    pub fn skips_overrides(&self, plugin: &str) -> bool {
        let sends_nothing = self.only_checks || self.capture.is_some();
        sends_nothing && self.incomplete.iter().any(|name| name == plugin)
    }
}
