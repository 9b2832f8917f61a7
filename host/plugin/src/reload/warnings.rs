//! Warnings about mistakes in the plugin folder that would otherwise go unnoticed: missing code,
//! code that isn't loaded, invalid manifests, and overrides that match no plugin.
//!
//! An *override* is a table `[plugin.NAME]` in outboxd.toml, which replaces values of that plugin's
//! manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use outboxd_base::toml_reader::{nearest, plain_table};
use outboxd_egress::PluginSettings;
use outboxd_files::{imported_by, is_source, sources_beside};

use super::scan::Scan;
use crate::declaration::Declaration;

/// The fix for a source file without a handler.
pub(super) const EXPORT_ADVICE: &str = "write \"export function handle(message) { … }\"";

/// Returns warnings about files that are probably missing by mistake. Without them, a relay with no
/// plugins would look just like an idle one.
pub(super) fn missing_file_warnings(dir: &Path, scan: &Scan) -> BTreeSet<String> {
    let names = scan.names();
    let mut warnings = BTreeSet::new();
    for manifest in &scan.manifests_without_code {
        // The plugin may have a file that isn't usable code, such as a source file that has lost
        // its handler. That is reported as a broken plugin instead.
        let has_plugin_file =
            names.contains(&*manifest.file_stem().unwrap_or_default().to_string_lossy());
        if has_plugin_file {
            continue;
        }
        let component = absolute(&manifest.with_extension("wasm"));
        let manifest = absolute(manifest);
        let why = match sources_beside(&manifest).next() {
            Some(source) => {
                format!("{source:?} is unreadable or does not export \"handle\"; {EXPORT_ADVICE}")
            }
            None => format!(
                "{component:?} is missing, and so is a .ts or .js file of that name; name the manifest after {}",
                likely_code(&manifest, scan)
                    .map_or_else(|| "its handler".to_owned(), |file| format!("{file:?}"))
            ),
        };
        warnings.insert(format!(
            "the manifest {manifest:?} has no component, so its topics wait: {why}"
        ));
    }
    // `found` has the plugins, and `skipped` has the files that were rejected with a reason.
    if scan.found.is_empty() && scan.skipped.is_empty() && !scan.may_be_incomplete {
        warnings.insert(format!(
            "the plugin folder {:?} contains no NAME.wasm, NAME.ts or NAME.js, so no message is delivered",
            absolute(dir)
        ));
    }
    warnings
}

/// Suggests the code that a manifest was meant for: a plugin that has a similar name and no
/// manifest of its own.
fn likely_code<'a>(manifest: &Path, scan: &'a Scan) -> Option<&'a OsStr> {
    let has_manifest = |name: &str| scan.manifests.iter().any(|manifest| manifest.name() == name);
    let names = scan.found.keys().map(String::as_str).filter(|name| !has_manifest(name));
    let similar_name = nearest(manifest.file_stem()?.to_str()?, names)?;
    scan.found.get(similar_name)?.file.file_name()
}

/// Returns warnings about files of code that no plugin uses. `is_plugin` says whether a name
/// belongs to a plugin, running or rejected.
pub(super) fn unloaded_code_warnings(dir: &Path, is_plugin: impl Fn(&str) -> bool) -> Vec<String> {
    // A plugin project, which has a `build` script, can serve as the plugin folder. Its source
    // files are not meant to be loaded.
    if dir.join("build").is_file() {
        return vec![];
    }
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let files: BTreeSet<PathBuf> = paths.filter(|path| path.is_file()).collect();
    let sources = files.iter().filter(|path| is_source(path));
    let imported: BTreeSet<String> = sources.flat_map(|path| imported_by(path)).collect();
    let describe = |path: &PathBuf| {
        let file = path.file_name()?.to_str()?;
        let (name, extension) = file.rsplit_once('.')?;
        let is_for_tools = [".config", ".spec", ".test"].into_iter().any(|end| name.ends_with(end));
        if is_for_tools
            || name.starts_with(['.', '_'])
            || imported.contains(file)
            || is_plugin(name)
        {
            return None;
        }
        let why = match extension {
            "c" | "go" | "py" | "rs" => {
                "it needs a build; create a project with \"outboxd plugin new\"".to_owned()
            }
            "cjs" | "cts" | "jsx" | "tsx" => {
                "a source file must end with .ts or .js; rename it".to_owned()
            }
            _ if is_source(path) => format!("it does not export \"handle\"; {EXPORT_ADVICE}"),
            _ => return None,
        };
        Some(format!("{file:?} is not loaded, because {why}, or start its name with \"_\""))
    };
    files.iter().filter_map(describe).collect()
}

/// Returns a warning for each override that matches no plugin. If its name is misspelled, the
/// intended plugin runs with another environment's settings.
pub(super) fn unknown_override_warnings<'a>(
    scan: &'a Scan,
    plugin_settings: &'a PluginSettings,
) -> impl Iterator<Item = String> {
    let names = scan.names();
    // An incomplete scan may have missed the plugin.
    let unused = plugin_settings
        .overrides
        .keys()
        .filter(move |name| !scan.may_be_incomplete && !names.contains(name.as_str()));
    unused.map(|name| {
        format!("[plugin.{name}] of outboxd.toml names no plugin in the folder; correct its name, or remove it")
    })
}

/// The same overrides that [`unknown_override_warnings`] warns about, kept to recognize a renamed
/// plugin. Each is its `NAME`, with the keys of its `settings`.
#[derive(Default)]
pub(super) struct UnusedOverrides(Vec<(String, Vec<String>)>);

impl UnusedOverrides {
    pub(super) fn of(scan: &Scan, plugin_settings: &PluginSettings) -> UnusedOverrides {
        let names = scan.names();
        let unused =
            plugin_settings.overrides.iter().filter(|(name, _)| !names.contains(name.as_str()));
        let setting_names = |text: &str| {
            Some(plain_table(text)?.get("settings")?.as_table()?.keys().cloned().collect())
        };
        UnusedOverrides(
            unused.filter_map(|(name, text)| Some((name.clone(), setting_names(text)?))).collect(),
        )
    }

    /// Returns the name of the override that `plugin` may have lost by being renamed.
    ///
    /// For example, `[plugin.crm]` sets `url`, but there is no plugin `crm`. If `sales` has no
    /// override, and its `settings` have a `url` too, it may be the former `crm`. A plugin must
    /// have every setting that the override sets.
    pub(super) fn lost_by(
        &self,
        plugin: &str,
        settings: &BTreeMap<String, String>,
        plugin_settings: &PluginSettings,
    ) -> Option<String> {
        if plugin_settings.overrides.contains_key(plugin) {
            return None;
        }
        let (name, _) = self.0.iter().find(|(_, keys)| {
            !keys.is_empty() && keys.iter().all(|key| settings.contains_key(key))
        })?;
        Some(name.clone())
    }
}

/// Warns that invalid manifests collect copies. The relay can't tell what such a manifest is meant
/// to subscribe to. So that it misses nothing, it gets a copy of every event that is copied for any
/// other plugin. If no plugin subscribes to anything, there are no copies, and no warnings.
pub(super) fn invalid_manifest_warnings(
    scan: &Scan,
    declarations: &[Declaration],
) -> impl Iterator<Item = String> {
    let has_fan_out = declarations.iter().any(|it| !it.subscriptions.is_empty());
    let gets_copies = scan.manifests.iter().filter(move |manifest| {
        has_fan_out && declarations.iter().any(|it| it.name == manifest.name() && !it.is_valid)
    });
    gets_copies.map(|manifest| {
        let path = absolute(&manifest.path);
        let name = &manifest.declaration.name;
        format!(
            "the manifest {path:?} is empty or invalid, so it gets a copy of every event that has subscribers, \
             as \"{name}/TOPIC\"; fix it, or rename it to _{name}.toml"
        )
    })
}

/// Makes a path absolute for a log line, since the working directory may not be what the operator
/// expects.
pub(super) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reload::scan::scan_folder;

    #[test]
    fn warnings_about_an_empty_folder_and_a_missing_component_have_absolute_paths() {
        let dir = tempfile::tempdir().expect("a folder");
        let found = || {
            let known_files = Default::default();
            let rules = Default::default();
            let ran_from_source = |_: &str| false;
            let scan = scan_folder(dir.path(), &known_files, &rules, ran_from_source);
            missing_file_warnings(dir.path(), &scan.expect("readable"))
        };
        let path = |name: &str| format!("{:?}", dir.path().join(name));

        assert!(
            found().iter().any(|line| line.contains(&format!("{:?}", dir.path()))),
            "{:?}",
            found()
        );

        std::fs::write(dir.path().join("orders.toml"), "topics = [\"orders\"]\n").expect("written");
        std::fs::write(dir.path().join("Cargo.toml"), "[package]\nname = \"x\"\n")
            .expect("written");
        let lines: Vec<String> =
            found().into_iter().filter(|line| line.contains("manifest")).collect();
        assert!(lines.len() == 1 && lines[0].contains(&path("orders.toml")), "{lines:?}");
        assert!(lines[0].contains(&path("orders.wasm")), "{lines:?}");

        std::fs::write(dir.path().join("order.js"), "export function handle() {}")
            .expect("written");
        assert!(found().iter().any(|line| line.ends_with("after \"order.js\"")), "{:?}", found());

        std::fs::write(dir.path().join("orders.wasm"), "no component").expect("written");
        assert_eq!(found(), BTreeSet::new());
    }
}
