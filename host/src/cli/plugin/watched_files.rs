//! Finds the files that `outboxd plugin dev` watches, and detects when their content changes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hasher as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use outboxd_base::input;
use outboxd_plugin::COMPONENT_BYTES_MAX;
use wildmatch::WildMatch;

/// The names that are never watched: dependencies, caches, and editors' temporary files.
const IGNORED: [&str; 8] =
    [".*", "node_modules", "target", "venv", "__pycache__", "*~", "#*", "*___jb_*"];
/// The most files and folders that are watched, since each poll lists all of them.
const ENTRIES_MAX: usize = 10_000;

/// The files of a project or of a plugin, as they were last seen.
pub struct WatchedFiles {
    folder: PathBuf,
    /// If only one plugin in the folder is watched, the start of the names of its files.
    prefix: String,
    /// Whether the folder is a project with a build script. Its `.wasm` files and those in
    /// `.gitignore` are then not watched, because the build writes them.
    has_build_script: bool,
    seen: BTreeMap<PathBuf, FileState>,
}

#[derive(Clone, Copy)]
struct FileState {
    /// The inode, the size, and the change time in seconds and nanoseconds. The file is read again
    /// only if they differ.
    metadata: (u64, u64, i64, i64),
    /// A hash of the content, so that a build that rewrites a file unchanged doesn't start another
    /// build.
    hash: u64,
}

impl WatchedFiles {
    /// Watches the folder at `path`, or the files of the plugin at `path`.
    pub fn new(path: &Path, has_build_script: bool) -> WatchedFiles {
        let (folder, prefix) = match path.parent() {
            Some(folder) if !path.is_dir() => {
                (folder, format!("{}.", path.file_stem().unwrap_or_default().to_string_lossy()))
            }
            _ => (path, String::new()),
        };
        let folder = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
        let mut watched =
            WatchedFiles { folder: folder.into(), prefix, has_build_script, seen: BTreeMap::new() };
        // Record the current state, for the next call to compare with.
        watched.changed();
        watched
    }

    /// Returns a file that was added, changed or removed since the last call.
    pub fn changed(&mut self) -> Option<PathBuf> {
        let current: BTreeMap<PathBuf, FileState> = self
            .files()
            .into_iter()
            .filter_map(|file| Some((file.clone(), self.read_state(&file)?)))
            .collect();
        let hash = |files: &BTreeMap<PathBuf, FileState>, file: &PathBuf| {
            files.get(file).map(|seen| seen.hash)
        };
        let changed = current
            .keys()
            .chain(self.seen.keys())
            .find(|file| hash(&current, file) != hash(&self.seen, file))
            .cloned();
        self.seen = current;
        changed
    }

    fn read_state(&self, file: &Path) -> Option<FileState> {
        let meta = fs::metadata(file).ok().filter(|meta| meta.is_file())?;
        let metadata = (meta.ino(), meta.size(), meta.ctime(), meta.ctime_nsec());
        if let Some(seen) = self.seen.get(file).filter(|seen| seen.metadata == metadata) {
            return Some(*seen);
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(
            &File::open(file)
                .and_then(|file| input::file(file, COMPONENT_BYTES_MAX))
                .unwrap_or_default(),
        );
        Some(FileState { metadata, hash: hasher.finish() })
    }

    /// Lists the files breadth first, so that the limit drops the deepest ones.
    fn files(&self) -> Vec<PathBuf> {
        let patterns = self.ignored_patterns();
        let is_watched = |path: &Path| {
            let relative = path.strip_prefix(&self.folder).unwrap_or(path).to_string_lossy();
            // By convention, the files that plugins share start with an underscore.
            let belongs_to_plugin = relative.starts_with(&self.prefix) || relative.starts_with('_');
            belongs_to_plugin && !patterns.iter().any(|pattern| ignores(pattern, &relative))
        };
        let mut files = vec![];
        let mut folders = vec![self.folder.clone()];
        let mut next = 0_usize;
        while next < folders.len() && files.len() + folders.len() < ENTRIES_MAX {
            let readable_entries = fs::read_dir(&folders[next]).into_iter().flatten().flatten();
            for entry in readable_entries.filter(|entry| is_watched(&entry.path())) {
                let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
                if is_folder { folders.push(entry.path()) } else { files.push(entry.path()) }
            }
            next += 1;
        }
        files
    }

    fn ignored_patterns(&self) -> Vec<String> {
        let mut patterns = Vec::from(IGNORED.map(String::from));
        if self.has_build_script {
            patterns.push("*.wasm".into());
            let gitignore = fs::read_to_string(self.folder.join(".gitignore")).unwrap_or_default();
            // Skip comments, and exceptions, which are not supported.
            let lines =
                gitignore.lines().map(str::trim).filter(|line| !line.starts_with(['#', '!']));
            patterns.extend(lines.map(String::from));
        }
        patterns
    }
}

/// Applies a line of `.gitignore` to a path within the folder. Only `*` and `?` are special. A
/// pattern without a slash matches the name of a file or folder at any depth.
fn ignores(pattern: &str, path: &str) -> bool {
    let pattern = pattern.trim_start_matches("**/").trim_end_matches('/');
    if pattern.contains('/') {
        WildMatch::new(pattern.trim_start_matches('/')).matches(path)
    } else {
        WildMatch::new(pattern).matches(path.rsplit('/').next().unwrap_or(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path, file: &str, text: &str) {
        let path = dir.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        // Write and rename, as an editor does. The new inode shows the change even within one tick
        // of the clock.
        fs::write(dir.join(".new"), text).unwrap();
        fs::rename(dir.join(".new"), path).unwrap();
    }

    #[test]
    fn a_project_changes_with_its_sources_but_not_with_its_output() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        write(dir, ".gitignore", "# output\n/dist/\n*.log\n\n!keep.log\n");
        write(dir, "src/app.py", "one");
        let mut watched = WatchedFiles::new(dir, true);

        for file in [
            "orders.wasm",
            "dist/a.js",
            "src/a.log",
            "node_modules/a/b.js",
            "src/.#app.py",
            "a.ts___jb_tmp___",
        ] {
            write(dir, file, "new");
        }
        write(dir, "src/app.py", "one");
        assert_eq!(watched.changed(), None);

        write(dir, "src/app.py", "two");
        assert_eq!(watched.changed(), Some(dir.join("src/app.py")));
        write(dir, "src/dist/b.py", "new");
        assert_eq!(watched.changed(), Some(dir.join("src/dist/b.py")));
        fs::remove_file(dir.join("src/app.py")).unwrap();
        assert_eq!(watched.changed(), Some(dir.join("src/app.py")));
    }

    #[test]
    fn a_source_file_changes_with_its_manifest_and_test_cases_but_not_with_other_plugins() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        write(dir, "orders.ts", "one");
        let mut watched = WatchedFiles::new(&dir.join("orders.ts"), false);

        write(dir, "mail.ts", "new");
        assert_eq!(watched.changed(), None);

        for file in ["orders.ts", "orders.toml", "orders.tests/a.json"] {
            write(dir, file, "new");
            assert_eq!(watched.changed(), Some(dir.join(file)));
        }
    }
}
