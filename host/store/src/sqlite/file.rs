//! Detects a database file that was removed, replaced, or put on a network share.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use outboxd_core::network_share;
use parking_lot::Mutex;

use crate::StoreError;

/// The database's file, with the identity that it had when it was opened.
pub(crate) struct DatabaseFile {
    path: PathBuf,
    seen: Mutex<Option<Identity>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Identity {
    device: u64,
    inode: u64,
}

impl DatabaseFile {
    pub(crate) fn new(path: &Path) -> Self {
        DatabaseFile { path: path.to_path_buf(), seen: Mutex::new(None) }
    }

    /// Fails if the file was removed or replaced since the last check. Otherwise producers would
    /// write to the new file while the relay reads the old one.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        // A file that never existed is not an error here, since SQLite reports that when it opens
        // it.
        let found = fs::metadata(&self.path).ok().map(|file| Identity { device: file.dev(), inode: file.ino() });
        let mut seen = self.seen.lock();
        let before = std::mem::replace(&mut *seen, found);
        match (before, found) {
            (Some(_), None) => Err(StoreError::Unavailable(format!("the database file {:?} was removed", self.path))),
            (Some(before), Some(now)) if before != now => {
                Err(StoreError::Unavailable(format!("the database file {:?} was replaced by another", self.path)))
            }
            _ => Ok(()),
        }
    }
}

/// Rejects a file on a network file system, where SQLite's locks and shared memory don't work.
pub(crate) fn refuse_network_share(path: &Path) -> Result<(), StoreError> {
    // Only Linux has this file. On other systems, every folder counts as local.
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let folder = fs::canonicalize(folder).unwrap_or_else(|_| folder.to_path_buf());
    match network_share(&mounts, &folder) {
        Some(kind) => Err(StoreError::Broken(format!(
            "the database file {path:?} is on a network share ({kind}), where SQLite loses data; use a local disk, or PostgreSQL"
        ))),
        None => Ok(()),
    }
}
