//! Wakes the relay when another process commits to the SQLite database.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use notify::{EventKind, RecommendedWatcher, RecursiveMode, Watcher};
use parking_lot::Mutex;
use tracing::{info, warn};

use super::file::wal_path;
use crate::wake::Signal;

/// When to poll again after a write. The kernel reports the write immediately, but the commit is
/// only visible after the sync and the index update, which produce no event. A busy disk can take
/// seconds to sync. Milliseconds.
const RECHECKS_MS: [u64; 5] = [5, 35, 185, 1200, 6000];

/// Raises the signal when any process writes to the WAL file, using file system events instead of
/// polling.
///
/// The relay's own writes raise it too, and each costs one query that finds nothing.
pub(crate) struct WalWatch {
    folder: PathBuf,
    wal: OsString,
    signal: Arc<Signal>,
    state: Mutex<State>,
}

enum State {
    NotStarted,
    Failed,
    Watching(
        #[allow(dead_code, reason = "it watches for as long as it is held")] RecommendedWatcher,
    ),
}

impl WalWatch {
    pub(crate) fn new(file: &Path, signal: Arc<Signal>) -> Self {
        let wal_path = wal_path(file);
        let folder = match wal_path.parent() {
            Some(folder) if !folder.as_os_str().is_empty() => folder.to_path_buf(),
            _ => PathBuf::from("."),
        };
        let wal = wal_path.file_name().unwrap_or_default().to_os_string();
        let watch = WalWatch { folder, wal, signal, state: Mutex::new(State::NotStarted) };
        watch.ensure_started();
        watch
    }

    /// Starts the watch unless it is running. A failed start is tried again, since the folder may
    /// have been created in the meantime.
    pub(crate) fn ensure_started(&self) {
        let mut state = self.state.lock();
        if matches!(*state, State::Watching(_)) {
            return;
        }
        match self.start() {
            Ok(watcher) => {
                if matches!(*state, State::Failed) {
                    info!("watching {:?} again", self.folder);
                }
                *state = State::Watching(watcher);
                self.signal.recheck_after(&RECHECKS_MS);
                self.signal.raise();
            }
            Err(error) => {
                if matches!(*state, State::NotStarted) {
                    warn!("cannot watch {:?}: {error}; falling back to polling", self.folder);
                }
                *state = State::Failed;
            }
        }
    }

    /// Watches the folder, since the WAL file is created and deleted as connections open and close.
    fn start(&self) -> notify::Result<RecommendedWatcher> {
        let wal = self.wal.clone();
        let signal = self.signal.clone();
        let mut watcher =
            notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
                let Ok(event) = event else { return };
                if is_write(&event.kind)
                    && event.paths.iter().any(|path| path.file_name() == Some(&wal))
                {
                    signal.recheck_after(&RECHECKS_MS);
                    signal.raise();
                }
            })?;
        watcher.watch(&self.folder, RecursiveMode::NonRecursive)?;
        Ok(watcher)
    }
}

fn is_write(kind: &EventKind) -> bool {
    matches!(kind, EventKind::Modify(_) | EventKind::Create(_) | EventKind::Any)
}
