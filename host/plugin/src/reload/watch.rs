//! Decides when to scan the plugin folder, from file system events and a fallback poll.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use notify::{RecommendedWatcher, RecursiveMode, Watcher};
use outboxd_base::platform;
use outboxd_core::network_share;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::loader::{Loader, NextScan, Read};

/// A scan starts once there has been no event for this long.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// The longest that a burst of events can delay a scan.
const DEBOUNCE_MAX: Duration = Duration::from_secs(2);
/// The delay before the next scan if a file was changing.
const SOON: Duration = Duration::from_millis(500);
/// The polling interval. Events can be lost, so regular scans are what guarantees that a change is found.
const PERIOD: Duration = Duration::from_secs(30);
/// The polling interval if events are unavailable, incomplete or disabled.
const PERIOD_WITHOUT_EVENTS: Duration = Duration::from_secs(2);

/// A requested scan is repeated for at most this long.
const REQUEST_MAX: Duration = Duration::from_secs(10);

/// How changes in the folder are detected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Watch {
    /// By events, plus a scan every 30 s. If events are unavailable or incomplete, as on a network share, a scan every
    /// 2 s.
    #[default]
    Auto,
    /// By a scan every 2 s.
    Poll,
    /// Only on SIGHUP.
    Off,
}

impl Loader {
    /// Scans now, and waits until every plugin is live or rejected. If no other scan follows, it also waits for the grace
    /// period of a removed file.
    pub(crate) async fn scan_and_wait(self: &Arc<Self>, read: Read, mode: Watch) {
        let end = Instant::now() + REQUEST_MAX;
        let mut next = self.scan(read).await;
        while (next == NextScan::Repeat || (next == NextScan::Soon && mode == Watch::Off)) && Instant::now() < end {
            sleep_until(Instant::now() + SOON).await;
            next = self.scan(Read::Changed).await;
        }
        self.progress.subscribe().wait_for(|progress| !progress.is_busy).await.ok();
        let cache = self.validator.cache.clone();
        tokio::task::spawn_blocking(move || cache.evict()).await.ok();
    }

    /// Scans whenever the folder may have changed, until `shutdown`.
    pub(crate) async fn watch(self: &Arc<Self>, mode: Watch, shutdown: CancellationToken) {
        if mode == Watch::Off {
            return;
        }
        let (hint, mut hints) = mpsc::channel(1);
        let mut watched = Watched::default();
        let mut next = NextScan::Soon;
        loop {
            // Start watching before the scan, so that no later change is missed.
            if mode == Watch::Auto && watched.renew(&self.dir, &hint) {
                next = self.scan(Read::Changed).await;
            }
            let wait = match next {
                NextScan::Repeat | NextScan::Soon => SOON,
                NextScan::Regular if watched.sees_all_changes() => PERIOD,
                NextScan::Regular | NextScan::Poll => PERIOD_WITHOUT_EVENTS,
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = sleep_until(Instant::now() + wait) => {}
                _ = hints.recv() => debounce(&mut hints).await,
            }
            next = self.scan(Read::Changed).await;
        }
    }
}

/// The watch on the folder. It follows the inode, so it must be renewed if the path leads to another folder.
#[derive(Default)]
struct Watched {
    watcher: Option<RecommendedWatcher>,
    /// Device, inode and creation time. A folder that is deleted and created again often gets the same inode.
    folder: Option<(u64, u64, Option<SystemTime>)>,
    /// On a network share, changes made by other machines produce no events.
    is_shared: bool,
    has_warned: bool,
}

impl Watched {
    fn sees_all_changes(&self) -> bool {
        self.watcher.is_some() && !self.is_shared
    }

    /// Watches the folder that is at `dir` now. Returns true if the watch is new or the folder was replaced, since
    /// changes may have been missed.
    fn renew(&mut self, dir: &Path, hint: &mpsc::Sender<()>) -> bool {
        let folder = std::fs::metadata(dir).ok().map(|meta| (meta.dev(), meta.ino(), meta.created().ok()));
        let is_other = folder != self.folder;
        if !is_other && self.watcher.is_some() {
            return false;
        }
        self.folder = folder;
        self.watcher = None;
        if folder.is_none() {
            return false;
        }
        let period = PERIOD_WITHOUT_EVENTS.as_secs();
        if is_other {
            self.is_shared = is_shared(dir);
            if self.is_shared {
                info!("the plugin folder {dir:?} is on a network share; polling it every {period} s");
            }
        }
        // Retry on each scan, since the cause may be temporary, such as the inotify limit.
        match watcher(dir, hint.clone()) {
            Ok(watcher) => {
                self.watcher = Some(watcher);
                self.has_warned = false;
                true
            }
            Err(error) => {
                if !self.has_warned {
                    warn!("the plugin folder {dir:?} cannot be watched: {error}; polling it every {period} s");
                    self.has_warned = true;
                }
                is_other
            }
        }
    }
}

fn is_shared(dir: &Path) -> bool {
    dir.canonicalize().is_ok_and(|dir| network_share(&platform::mounts(), &dir).is_some())
}

/// Checks that the folder can be watched for events.
pub fn try_watching(dir: &Path) -> Result<(), String> {
    watcher(dir, mpsc::channel(1).0).map(drop).map_err(|error| error.to_string())
}

/// Waits until the events stop, or for at most [`DEBOUNCE_MAX`].
async fn debounce(hints: &mut mpsc::Receiver<()>) {
    let end = Instant::now() + DEBOUNCE_MAX;
    loop {
        let pause = sleep_until(end.min(Instant::now() + DEBOUNCE));
        tokio::select! {
            () = pause => return,
            _ = hints.recv() => if Instant::now() >= end { return },
        }
    }
}

/// Returns whether the folder may have changed. Lost events count as changes.
fn may_have_changed(event: notify::Result<notify::Event>) -> bool {
    match event {
        Ok(event) if event.need_rescan() => warn!("events about the plugin folder were lost; rescanning it"),
        Ok(event) => return !event.kind.is_access(),
        Err(error) => warn!("the plugin folder cannot be watched: {error}; rescanning it"),
    }
    true
}

/// Watches the folder rather than its files, because a rename replaces a file's inode. If the folder is a symbolic
/// link, its parent is watched too, to notice when the link is repointed.
fn watcher(dir: &Path, hint: mpsc::Sender<()>) -> notify::Result<RecommendedWatcher> {
    let on_event = move |event| {
        if may_have_changed(event) {
            // A full channel means that a scan is already pending.
            hint.try_send(()).ok();
        }
    };
    let mut watcher = notify::recommended_watcher(on_event)?;
    watcher.watch(dir, RecursiveMode::NonRecursive)?;
    if dir.symlink_metadata().is_ok_and(|meta| meta.is_symlink())
        && let Some(parent) = dir.parent()
    {
        let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        watcher.watch(parent, RecursiveMode::NonRecursive)?;
    }
    Ok(watcher)
}

#[cfg(test)]
mod tests {
    use notify::event::{AccessKind, CreateKind, EventKind, Flag};
    use notify::{Error, Event};

    use super::*;

    #[test]
    fn a_folder_that_is_created_again_is_watched_again() {
        // Unlike one in memory, a file system on disk reuses inodes.
        let parent = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        let dir = parent.path().join("plugins");
        let (hint, _hints) = mpsc::channel(1);
        let mut watched = Watched::default();

        for _ in 0..2 {
            std::fs::create_dir(&dir).unwrap();
            assert!(watched.renew(&dir, &hint) && !watched.renew(&dir, &hint));
            // File times are as coarse as the kernel's tick.
            std::thread::sleep(Duration::from_millis(20));
            std::fs::remove_dir(&dir).unwrap();
        }
    }

    #[test]
    fn every_event_that_may_be_a_change_causes_a_scan_and_so_do_lost_events() {
        let event = |kind| Event::new(kind);

        assert!(may_have_changed(Ok(event(EventKind::Create(CreateKind::File)))));
        assert!(may_have_changed(Ok(event(EventKind::Any))));
        assert!(may_have_changed(Ok(event(EventKind::Other).set_flag(Flag::Rescan))));
        assert!(may_have_changed(Err(Error::generic("the queue overflowed"))));
        assert!(!may_have_changed(Ok(event(EventKind::Access(AccessKind::Read)))));
    }
}
