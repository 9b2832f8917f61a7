//! Lists the plugin folder and reads the plugins whose files have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use outboxd_core::one_line;
use outboxd_egress::secrets::Secrets;
use outboxd_files::{
    Found, Stamps, check_name, has_code, is_ignored_source, is_plugin, is_source, plugin_name, read_plugin,
};

use super::manifests::{Flaw, FileIdentity, ManifestFile, ManifestRules, identity_of};
use crate::test_cases::test_case_paths;

/// The most plugins that are loaded.
const PLUGINS_MAX: usize = 1000;

/// The most warnings about unused handlers. It also limits how many files of a subfolder are
/// checked.
const UNUSED_MAX: usize = 20;

/// The metadata of a plugin's files and test cases in an earlier scan. The plugin is read again if
/// either has changed.
pub(crate) struct KnownFiles {
    pub(super) stamps: Stamps,
    pub(super) test_cases: u64,
}

/// The result of one scan.
#[derive(Default)]
pub(crate) struct Scan {
    /// The plugins, by name.
    pub(crate) found: BTreeMap<String, Found>,
    /// A hash of the metadata of each found plugin's test cases.
    pub(super) test_cases: BTreeMap<String, u64>,
    /// The disabled manifests, which are named `_NAME.toml`, by `NAME`.
    pub(super) disabled: BTreeMap<String, FileIdentity>,
    /// The files that cannot be plugins, each with the reason.
    pub(crate) skipped: BTreeMap<String, String>,
    /// The source files that are not plugins, because they export no handler.
    pub(crate) ignored: BTreeSet<String>,
    /// Warnings about handlers that are never loaded.
    pub(crate) unused: BTreeSet<String>,
    /// Manifests whose component is missing.
    pub(crate) manifests_without_code: Vec<PathBuf>,
    /// All manifests, whether their plugins load or not.
    pub(crate) manifests: Vec<ManifestFile>,
    /// A file changed while it was read, so the scan must be repeated soon.
    pub(crate) unstable: bool,
}

impl Scan {
    /// Returns the names of the plugins that have a file, even if it cannot be read.
    pub(super) fn names(&self) -> BTreeSet<&str> {
        let skipped = self.skipped.keys().filter_map(|file| plugin_name(file));
        self.found.keys().map(String::as_str).chain(skipped).collect()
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
    (rules, secrets): (&ManifestRules, &Secrets),
    ran_from_source: impl Fn(&str) -> bool,
) -> io::Result<Scan> {
    let mut scan = Scan::default();
    // A partial listing is an error, since the rest would seem removed. Listing before reading keeps a file that is
    // renamed meanwhile from being read under both names.
    let paths = fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<PathBuf>>>()?;
    scan.unused = paths.iter().filter_map(|path| why_unused(path)).take(UNUSED_MAX).collect();
    for path in paths {
        let file_name = one_line(&path.file_name().unwrap_or_default().to_string_lossy(), 300);
        if let Some(name) = file_name.strip_prefix('_').and_then(|rest| rest.strip_suffix(".toml")) {
            scan.disabled.extend(identity_of(&path).map(|identity| (name.into(), identity)));
        }
        let manifest = rules.read_for(&path, secrets);
        // `None` if the file is not a manifest, and `Some(None)` if it is a valid one.
        let flaw = manifest.as_ref().map(|manifest| manifest.flaw.clone());
        scan.manifests.extend(manifest);
        if is_ignored_source(&path) {
            if !plugin_name(&file_name).is_some_and(&ran_from_source) {
                scan.ignored.insert(file_name);
                continue;
            }
        } else if !is_plugin(&path) {
            // This may be a manifest without code. For a built-in component, the manifest is the
            // plugin's only file. A broken one therefore counts as skipped rather than removed,
            // which leaves the last good version running.
            match flaw.filter(|_| !has_code(&path)) {
                Some(Some(Flaw::Invalid(error))) => drop(scan.skipped.insert(file_name, error)),
                Some(Some(Flaw::Empty)) => drop(scan.skipped.insert(file_name, "the file is empty".into())),
                Some(Some(Flaw::OnlyComments) | None) => scan.manifests_without_code.push(path),
                Some(Some(Flaw::Foreign)) | None => {}
            }
            continue;
        }
        let Some(stem) = path.file_stem().and_then(|stem| stem.to_str()) else {
            scan.skipped.insert(file_name, "its name is not UTF-8".into());
            continue;
        };
        if stem.starts_with(['.', '_']) {
            continue;
        }
        if let Err(why) = check_name(stem) {
            scan.skipped.insert(file_name, why);
            continue;
        }
        if scan.found.len() >= PLUGINS_MAX {
            scan.skipped.insert(file_name, format!("the limit of {PLUGINS_MAX} plugins is reached"));
            continue;
        }
        let test_cases = hash_test_case_metadata(&path);
        let known = known.get(stem).filter(|known| known.test_cases == test_cases);
        match read_plugin(&path, known.map(|known| &known.stamps)) {
            Ok(Some(found)) => {
                scan.test_cases.insert(stem.to_string(), test_cases);
                scan.found.insert(stem.to_string(), found);
            }
            Ok(None) => scan.unstable = true,
            // The file was removed after the listing.
            Err(error) if error.kind() == io::ErrorKind::NotFound && path.symlink_metadata().is_err() => {
                scan.unstable = true
            }
            Err(error) if path.is_symlink() && path.metadata().is_err() => {
                scan.skipped.insert(file_name, format!("broken symbolic link: {error}"));
            }
            Err(error) => {
                scan.skipped.insert(file_name, error.to_string());
            }
        }
    }
    Ok(scan)
}

/// Hashes the metadata of a plugin's test cases, so that a later scan can detect a change.
fn hash_test_case_metadata(plugin: &Path) -> u64 {
    let metadata_of = |path: PathBuf| {
        (fs::metadata(&path).ok().map(|meta| (meta.ino(), meta.size(), meta.ctime(), meta.ctime_nsec())), path)
    };
    let stamps = test_case_paths(plugin).map(|paths| Vec::from_iter(paths.into_iter().map(metadata_of)));
    BuildHasherDefault::<DefaultHasher>::default().hash_one(stamps)
}

/// Says why a handler at or directly below `path` is not loaded, although its author probably expects that.
fn why_unused(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_str().filter(|name| !name.starts_with(['.', '_']))?;
    if !path.is_dir() {
        let component = path.with_extension("wasm");
        let is_hidden = is_source(path) && component.exists() && outboxd_files::has_handler(path);
        return is_hidden
            .then(|| format!("{name:?} is not loaded, because {component:?} takes precedence; remove one of them"));
    }
    let is_built = |folder: &Path| is_plugin(&folder.with_extension("wasm")) && folder.with_extension("wasm").exists();
    if name == crate::candidates::FOLDER || name.ends_with(".tests") || is_built(path) {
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
