//! Lists the plugin folder and reads the plugins whose files have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use outboxd_core::one_line;
use outboxd_files::{
    Found, Stamps, check_name, has_code, is_ignored_source, is_plugin, is_source, plugin_name,
    read_plugin,
};

use super::manifests::{FileIdentity, Flaw, ManifestFile, ManifestRules, identity_of};
use crate::test_cases::test_case_paths;

/// The subfolder for plugins that are only used in dry runs.
pub(crate) const CANDIDATES_FOLDER: &str = "candidates";

/// The most plugins that are loaded.
const PLUGINS_MAX: usize = 1000;

/// The most warnings about unused handlers. It also limits how many files of a subfolder are
/// checked.
const UNUSED_MAX: usize = 20;

/// The metadata of a plugin's files and test cases in an earlier scan. The plugin is read again if
/// either has changed.
pub(crate) struct KnownFiles {
    /// The file metadata of the component or source file, the manifest and the signature.
    pub(super) stamps: Stamps,
    pub(super) test_cases_hash: u64,
}

/// The result of one scan.
#[derive(Default)]
pub(crate) struct Scan {
    /// The plugins, by name.
    pub(crate) found: BTreeMap<String, Found>,
    /// A hash of the metadata of each found plugin's test cases.
    pub(super) test_case_hashes: BTreeMap<String, u64>,
    /// The disabled manifests, which are named `_NAME.toml`, by `NAME`. A file's identity survives
    /// a rename, so it shows whether this is the plugin's former manifest.
    pub(super) disabled: BTreeMap<String, FileIdentity>,
    /// The files that cannot be plugins, each with the reason.
    pub(crate) skipped: BTreeMap<String, String>,
    /// The source files that are not plugins, because they export no handler.
    pub(crate) ignored_sources: BTreeSet<String>,
    /// Warnings about handlers that are never loaded.
    pub(crate) unused_handlers: BTreeSet<String>,
    /// Manifests whose component is missing.
    pub(crate) manifests_without_code: Vec<PathBuf>,
    /// All manifests, whether their plugins load or not.
    pub(crate) manifests: Vec<ManifestFile>,
    /// A file changed while it was read, so `found` may lack a plugin. The scan must be repeated
    /// soon.
    pub(crate) may_be_incomplete: bool,
}

impl Scan {
    /// Returns the names of the plugins that have a file, even if it cannot be read.
    pub(super) fn names(&self) -> BTreeSet<&str> {
        let skipped = self.skipped.keys().filter_map(|file| plugin_name(file));
        self.found.keys().map(String::as_str).chain(skipped).collect()
    }

    /// Adds the plugin whose file is `path` to `found`, or records why it is skipped.
    fn add_plugin(&mut self, path: &Path, file_name: String, known: &BTreeMap<String, KnownFiles>) {
        let Some(name) = path.file_stem().and_then(|stem| stem.to_str()) else {
            self.skipped.insert(file_name, "its name is not UTF-8".into());
            return;
        };
        if name.starts_with(['.', '_']) {
            return;
        }
        if let Err(why) = check_name(name) {
            self.skipped.insert(file_name, why);
            return;
        }
        if self.found.len() >= PLUGINS_MAX {
            self.skipped
                .insert(file_name, format!("the limit of {PLUGINS_MAX} plugins is reached"));
            return;
        }
        let test_cases_hash = hash_test_case_metadata(path);
        let known = known.get(name).filter(|known| known.test_cases_hash == test_cases_hash);
        match read_plugin(path, known.map(|known| &known.stamps)) {
            Ok(Some(found)) => {
                self.test_case_hashes.insert(name.to_string(), test_cases_hash);
                self.found.insert(name.to_string(), found);
            }
            // A file changed during the read.
            Ok(None) => self.may_be_incomplete = true,
            // The file was removed after the listing.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && path.symlink_metadata().is_err() =>
            {
                self.may_be_incomplete = true
            }
            Err(error) if path.is_symlink() && path.metadata().is_err() => {
                self.skipped.insert(file_name, format!("broken symbolic link: {error}"));
            }
            Err(error) => {
                self.skipped.insert(file_name, error.to_string());
            }
        }
    }

    /// Records a manifest that has no code beside it. A broken one may be the only file of a
    /// built-in plugin. It therefore counts as skipped rather than removed, which leaves the last
    /// good version running.
    fn add_manifest_without_code(&mut self, manifest: &ManifestFile, file_name: String) {
        match &manifest.flaw {
            Some(Flaw::Invalid(error)) => drop(self.skipped.insert(file_name, error.clone())),
            Some(Flaw::Empty) => drop(self.skipped.insert(file_name, "the file is empty".into())),
            None | Some(Flaw::OnlyComments) => {
                self.manifests_without_code.push(manifest.path.clone())
            }
            // The TOML file seems to belong to another program.
            Some(Flaw::Foreign) => {}
        }
    }
}

/// Lists the folder's plugins, and reads those whose metadata differs from `known`. It never blocks
/// on a pipe or a device.
///
/// `ran_from_source` says whether a plugin's last good version is a source file. If that file no
/// longer exports a handler, it is a broken plugin, not a removed one.
pub(crate) fn scan_folder(
    dir: &Path,
    known: &BTreeMap<String, KnownFiles>,
    rules: &ManifestRules,
    ran_from_source: impl Fn(&str) -> bool,
) -> io::Result<Scan> {
    let mut scan = Scan::default();
    // A partial listing is an error, since the rest would seem removed. Listing before reading
    // keeps a file that is renamed meanwhile from being read under both names.
    let paths =
        fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<PathBuf>>>()?;
    scan.unused_handlers =
        paths.iter().filter_map(|path| why_unused(path)).take(UNUSED_MAX).collect();
    for path in paths {
        let file_name = one_line(&path.file_name().unwrap_or_default().to_string_lossy(), 300);
        if let Some(name) = file_name.strip_prefix('_').and_then(|rest| rest.strip_suffix(".toml"))
            && let Some(identity) = identity_of(&path)
        {
            scan.disabled.insert(name.into(), identity);
        }
        // This is `None` unless the file is a manifest. `secrets` holds the plugin's overrides.
        let manifest = rules.read(&path);
        let is_source_without_handler = is_ignored_source(&path);
        if is_source_without_handler && !plugin_name(&file_name).is_some_and(&ran_from_source) {
            scan.ignored_sources.insert(file_name);
        } else if is_source_without_handler || is_plugin(&path) {
            scan.add_plugin(&path, file_name, known);
        } else if let Some(manifest) = &manifest
            && !has_code(&path)
        {
            scan.add_manifest_without_code(manifest, file_name);
        }
        scan.manifests.extend(manifest);
    }
    Ok(scan)
}

/// Hashes the metadata of a plugin's test cases, so that a later scan can detect a change.
fn hash_test_case_metadata(plugin: &Path) -> u64 {
    let metadata_of = |path: PathBuf| {
        (
            fs::metadata(&path)
                .ok()
                .map(|meta| (meta.ino(), meta.size(), meta.ctime(), meta.ctime_nsec())),
            path,
        )
    };
    let stamps =
        test_case_paths(plugin).map(|paths| Vec::from_iter(paths.into_iter().map(metadata_of)));
    BuildHasherDefault::<DefaultHasher>::default().hash_one(stamps)
}

/// Says why a handler at or directly below `path` is not loaded, although its author probably
/// expects that.
fn why_unused(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_str().filter(|name| !name.starts_with(['.', '_']))?;
    if !path.is_dir() {
        let component = path.with_extension("wasm");
        let is_shadowed = is_source(path) && component.exists() && outboxd_files::has_handler(path);
        return is_shadowed.then(|| {
            format!(
                "{name:?} is not loaded, because {component:?} takes precedence; remove one of them"
            )
        });
    }
    // These subfolders are not meant to be loaded: plugins for dry runs, test cases, and a project
    // whose built component is beside it.
    let is_built = |folder: &Path| {
        is_plugin(&folder.with_extension("wasm")) && folder.with_extension("wasm").exists()
    };
    if name == CANDIDATES_FOLDER || name.ends_with(".tests") || is_built(path) {
        return None;
    }
    let plugin = fs::read_dir(path)
        .ok()?
        .flatten()
        .take(UNUSED_MAX)
        .map(|entry| entry.path())
        .filter(|file| is_plugin(file))
        .min()?;
    Some(format!(
        "{plugin:?} is not loaded, because subfolders are not searched; move it up, or start the folder's name with \"_\""
    ))
}
