//! The released settings structs have no field for [`PluginSettings`], and programs pass those on
//! with their [`Secrets`]. So `Secrets` carries them, and keeps its released methods for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::PluginSettings;
use crate::secrets::Secrets;

impl Secrets {
    pub fn with_plugin_settings(mut self, settings: PluginSettings) -> Secrets {
        self.plugin_settings = Arc::new(settings);
        self
    }

    pub fn plugin_settings(&self) -> &Arc<PluginSettings> {
        &self.plugin_settings
    }

    /// Returns whether a command that sends nothing must use the plugin's manifest without its
    /// overrides, because one of them has no value on this machine.
    pub fn skips_overrides(&self, plugin: &str) -> bool {
        self.plugin_settings.skips_overrides(plugin)
    }

    /// Sets the `[plugin.NAME]` tables. `incomplete` lists the plugins with an override that has no
    /// value on this machine.
    pub fn with_overrides(
        mut self,
        overrides: BTreeMap<String, String>,
        incomplete: Vec<String>,
    ) -> Secrets {
        let settings = Arc::make_mut(&mut self.plugin_settings);
        settings.overrides = overrides;
        settings.incomplete = incomplete;
        self
    }

    /// Returns `[plugin.NAME]` by plugin name, each as TOML in the form of a manifest.
    pub fn overrides(&self) -> &BTreeMap<String, String> {
        &self.plugin_settings.overrides
    }
}
