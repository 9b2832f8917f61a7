//! Tracks why files in the plugin folder were rejected or skipped.

use std::collections::BTreeMap;
use std::path::Path;

use outboxd_files::plugin_name;
use parking_lot::Mutex;
use tracing::warn;

use crate::serving::count_reload;

/// The current errors. Each is logged once, and listed until it is fixed. A skipped file is listed
/// under its name, and a rejected plugin under `NAME.wasm`, whatever its file is.
#[derive(Default)]
pub(crate) struct Problems(Mutex<BTreeMap<String, Problem>>);

/// Why a file was not loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    /// The file to show: the component, the source file, or the manifest if the component is built
    /// in.
    pub(crate) file: String,
    /// `None` if the file was skipped before it could be hashed.
    pub(crate) digest: Option<String>,
    pub(crate) error: String,
}

/// What runs instead of a rejected file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fallback {
    EarlierVersion,
    None,
}

/// The most skipped files that one scan logs.
pub(super) const SKIPPED_LINES_MAX: usize = 20;

impl Problems {
    /// Records a rejected file. The same content is logged only once.
    pub(super) fn reject(
        &self,
        name: &str,
        file: &Path,
        digest: &str,
        error: String,
        fallback: Fallback,
    ) {
        let key = format!("{name}.wasm");
        let file = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut problems = self.0.lock();
        let was_logged =
            problems.get(&key).is_some_and(|known| known.digest.as_deref() == Some(digest));
        if !was_logged {
            let fallback = match fallback {
                Fallback::EarlierVersion => "; the previous version keeps running",
                Fallback::None => "",
            };
            warn!(plugin = %name, "plugin {file} is not loaded: {error}{fallback}");
            count_reload(name, "rejected");
        }
        problems.insert(key, Problem { file, digest: Some(digest.into()), error });
    }

    /// Records the skipped files with their reasons.
    pub(super) fn skip(&self, skipped: &BTreeMap<String, String>) {
        let mut problems = self.0.lock();
        let mut new = 0;
        for (file, why) in skipped {
            let problem = Problem { file: file.clone(), digest: None, error: why.clone() };
            if problems.get(file) == Some(&problem) {
                continue;
            }
            if new < SKIPPED_LINES_MAX {
                warn!("{file:?} in the plugin folder is skipped: {why}");
            }
            problems.insert(file.clone(), problem);
            new += 1;
        }
        if new > SKIPPED_LINES_MAX {
            warn!("{} more files in the plugin folder are skipped", new - SKIPPED_LINES_MAX);
        }
    }

    /// Returns whether exactly this version of the plugin was rejected.
    pub(super) fn is_rejected(&self, name: &str, digest: &str) -> bool {
        self.0
            .lock()
            .get(&format!("{name}.wasm"))
            .is_some_and(|known| known.digest.as_deref() == Some(digest))
    }

    /// Returns the rejected or skipped file of each plugin that has one.
    pub(super) fn files_by_plugin(&self) -> BTreeMap<String, String> {
        self.0
            .lock()
            .values()
            .filter_map(|Problem { file, .. }| Some((plugin_name(file)?.into(), file.clone())))
            .collect()
    }

    pub(super) fn clear(&self, name: &str) {
        self.0.lock().remove(&format!("{name}.wasm"));
    }

    /// Drops the errors of the files that no longer exist.
    pub(super) fn retain(&self, exists: impl Fn(&str) -> bool) {
        self.0.lock().retain(|file, _| exists(file));
    }

    pub(crate) fn all(&self) -> BTreeMap<String, Problem> {
        self.0.lock().clone()
    }
}
