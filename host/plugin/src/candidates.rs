//! The plugins that the admin UI can dry-run on dead letters. They must be in the plugin folder and
//! pass its trust policy, so that access to the admin UI does not let anyone run their own code
//! with the relay's secrets.

use std::path::Path;

use tokio::sync::{Mutex, MutexGuard};

use super::one_plugin::OnePlugin;
use super::plugin_host::PluginOptions;
use super::reload::{ManifestRules, is_plugin, read_one};
use super::runtime::{Pooling, SandboxOptions};

/// The plugins in `candidates/` and in the plugin folder itself. The default has none.
#[derive(Default)]
pub struct Candidates {
    options: Option<PluginOptions>,
    /// Locked during a dry run, so that only one runs at a time.
    running: Mutex<()>,
}

impl Candidates {
    pub fn new(options: PluginOptions) -> Self {
        Candidates { options: Some(options), running: Mutex::default() }
    }

    /// Lists the files by their paths within the plugins folder, candidates first.
    pub async fn files(&self) -> Vec<String> {
        let Some(dir) = self.options.as_ref().map(|options| options.dir.clone()) else {
            return vec![];
        };
        let list = move || {
            [plugins_in(&dir, crate::reload::CANDIDATES_FOLDER), plugins_in(&dir, "")].concat()
        };
        tokio::task::spawn_blocking(list).await.unwrap_or_default()
    }

    /// Loads a file into a separate sandbox, so that it takes no capacity from deliveries. No other
    /// file can be loaded until the returned guard is dropped.
    pub async fn load(&self, file: &str) -> Result<(MutexGuard<'_, ()>, OnePlugin), String> {
        let is_listed = self.files().await.iter().any(|listed| listed == file);
        let options = match &self.options {
            Some(options) if is_listed => options,
            _ => return Err("it is not in the plugins folder".into()),
        };
        let running = self
            .running
            .try_lock()
            .map_err(|_| "another dry run is in progress on this relay; try again in a moment")?;
        let path = options.dir.join(file);
        let trust = options.trust.clone();
        let read = tokio::task::spawn_blocking(move || {
            let (name, content) = read_one(&path)?;
            trust.admit(&name, &content).map(|()| (name, content))
        });
        let (name, content) = read.await.map_err(|error| error.to_string())??;
        let text = content.manifest.as_deref().unwrap_or_default();
        let rules = ManifestRules {
            settings: options.sandbox.plugin_settings.clone(),
            ceiling: options.ceiling.clone(),
            default_retry: options.default_policy.clone(),
        };
        let manifest = rules.parse(&name, text)?.with_catalog(content.catalog.as_deref())?;
        let sandbox = SandboxOptions { slots: 1, pooling: Pooling::Off, ..options.sandbox.clone() };
        Ok((
            running,
            OnePlugin::load(sandbox, options.cache_dir.as_deref(), &name, content, manifest)
                .await?,
        ))
    }
}

/// Lists the plugin files in the subfolder `folder` of `dir`, as sorted paths relative to `dir`.
fn plugins_in(dir: &Path, folder: &str) -> Vec<String> {
    let entries = std::fs::read_dir(dir.join(folder)).into_iter().flatten().flatten();
    let plugins = entries
        .filter(|entry| is_plugin(&entry.path()))
        .map(|entry| Path::new(folder).join(entry.file_name()));
    let mut files: Vec<String> =
        plugins.filter_map(|path| path.to_str().map(str::to_owned)).collect();
    files.sort();
    files
}
