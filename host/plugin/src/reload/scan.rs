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

use super::manifests::{Flaw, Identity, ManifestFile, ManifestRules, identity_of};
use crate::test_cases::test_case_paths;

/// The most plugins that are loaded.
const PLUGINS_MAX: usize = 1000;

/// The most warnings about unused handlers, and the most files of a subfolder that are looked at for one.
const UNUSED_MAX: usize = 20;

/// What an earlier scan saw of a plugin. It is read again if either has changed.
pub(crate) struct Known {
    pub(super) stamps: Stamps,
    pub(super) test_cases: u64,
}

/// The result of one scan.
#[derive(Default)]
pub(crate) struct Scan {
    pub(crate) found: BTreeMap<String, Found>,
    /// A hash of the metadata of each found plugin's test cases.
    pub(super) test_cases: BTreeMap<String, u64>,
    /// Each `_NAME.toml`, by `NAME`.
    pub(super) disabled: BTreeMap<String, Identity>,
    /// The files that cannot be plugins, each with the reason.
    pub(crate) skipped: BTreeMap<String, String>,
    /// The source files that are not plugins, because they export no handler.
    pub(crate) ignored: BTreeSet<String>,
    /// Warnings about handlers that are never loaded.
    pub(crate) unused: BTreeSet<String>,
    /// Manifests whose component is missing.
    pub(crate) lone_manifests: Vec<PathBuf>,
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

/// Lists the folder's plugins and reads those whose stamps changed. It never blocks on a pipe or a device.
///
/// `ran_from_source` tells whether a plugin's last good version is a source file. If that file no longer exports a
/// handler, it is a broken plugin, not a removed one.
pub(crate) fn scan_folder(
    dir: &Path,
    known: &BTreeMap<String, Known>,
    (rules, secrets): (&ManifestRules, &Secrets),
    ran_from_source: impl Fn(&str) -> bool,
) -> io::Result<Scan> {
    let mut scan = Scan::default();
    // A partial listing is an error, since the rest would seem removed. Listing before reading keeps a file that is
    // renamed meanwhile from being read under both names.
    let paths = fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<PathBuf>>>()?;
    scan.unused = paths.iter().filter_map(|path| why_unused(path)).take(UNUSED_MAX).collect();
    for path in paths {
        let shown = one_line(&path.file_name().unwrap_or_default().to_string_lossy(), 300);
        if let Some(name) = shown.strip_prefix('_').and_then(|rest| rest.strip_suffix(".toml")) {
            scan.disabled.extend(identity_of(&path).map(|identity| (name.into(), identity)));
        }
        let manifest = rules.read_for(&path, secrets);
        let flaw = manifest.as_ref().map(|manifest| manifest.flaw.clone());
        scan.manifests.extend(manifest);
        if is_ignored_source(&path) {
            if !plugin_name(&shown).is_some_and(&ran_from_source) {
                scan.ignored.insert(shown);
                continue;
            }
        } else if !is_plugin(&path) {
            // The manifest of a built-in component is its plugin's only file. As a skipped file, a broken one leaves the
            // last good version running.
            match flaw.filter(|_| !has_code(&path)) {
                Some(Some(Flaw::Invalid(error))) => drop(scan.skipped.insert(shown, error)),
                Some(Some(Flaw::Empty)) => drop(scan.skipped.insert(shown, "the file is empty".into())),
                Some(Some(Flaw::OnlyComments) | None) => scan.lone_manifests.push(path),
                Some(Some(Flaw::Foreign)) | None => {}
            }
            continue;
        }
        let Some(stem) = path.file_stem().and_then(|stem| stem.to_str()) else {
            scan.skipped.insert(shown, "its name is not UTF-8".into());
            continue;
        };
        if stem.starts_with(['.', '_']) {
            continue;
        }
        if let Err(why) = check_name(stem) {
            scan.skipped.insert(shown, why);
            continue;
        }
        if scan.found.len() >= PLUGINS_MAX {
            scan.skipped.insert(shown, format!("the limit of {PLUGINS_MAX} plugins is reached"));
            continue;
        }
        let test_cases = stamp_test_cases(&path);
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
                scan.skipped.insert(shown, format!("broken symbolic link: {error}"));
            }
            Err(error) => {
                scan.skipped.insert(shown, error.to_string());
            }
        }
    }
    Ok(scan)
}

fn stamp_test_cases(plugin: &Path) -> u64 {
    let stamp = |path: PathBuf| {
        (fs::metadata(&path).ok().map(|meta| (meta.ino(), meta.size(), meta.ctime(), meta.ctime_nsec())), path)
    };
    let stamps = test_case_paths(plugin).map(|paths| Vec::from_iter(paths.into_iter().map(stamp)));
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
