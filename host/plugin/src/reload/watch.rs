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

use super::loader::{Loader, NextScan, ScanScope};

/// A scan starts once there has been no event for this long.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// The longest that a burst of events can delay a scan.
const DEBOUNCE_MAX: Duration = Duration::from_secs(2);
/// The delay before the next scan if a file was changing.
const RESCAN_DELAY: Duration = Duration::from_millis(500);
/// The polling interval. Events can be lost, so regular scans are what guarantees that a change is
/// found.
const PERIOD: Duration = Duration::from_secs(30);
/// The polling interval if events are unavailable, incomplete or disabled.
const PERIOD_WITHOUT_EVENTS: Duration = Duration::from_secs(2);

/// [`Loader::scan_and_wait`] repeats its scan for at most this long while files keep changing.
const REPEAT_MAX: Duration = Duration::from_secs(10);

/// How changes in the folder are detected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Watch {
    /// By events, plus a scan every 30 s. If events are unavailable or incomplete, as on a network
    /// share, a scan every 2 s.
    #[default]
    Auto,
    /// By a scan every 2 s.
    Poll,
    /// Only on SIGHUP.
    Off,
}

impl Loader {
    /// Scans now, and waits until every plugin is live or rejected. If watching is off, no other
    /// scan follows, so it also waits for the grace period after which a missing file counts as
    /// removed.
    pub(crate) async fn scan_and_wait(self: &Arc<Self>, scope: ScanScope, mode: Watch) {
        let end = Instant::now() + REPEAT_MAX;
        let mut next = self.scan(scope).await;
        let must_scan_again = |next: NextScan| match next {
            // A file changed while it was read.
            NextScan::Repeat => true,
            // A grace period is running.
            NextScan::Soon => mode == Watch::Off,
            NextScan::Poll | NextScan::Regular => false,
        };
        while must_scan_again(next) && Instant::now() < end {
            sleep_until(Instant::now() + RESCAN_DELAY).await;
            next = self.scan(ScanScope::Changed).await;
        }
        self.progress.subscribe().wait_for(|progress| !progress.is_busy).await.ok();
        // The loads may have added compiled code, so trim the cache.
        let cache = self.validator.cache.clone();
        tokio::task::spawn_blocking(move || cache.evict()).await.ok();
    }

    /// Scans whenever the folder may have changed, until `shutdown`.
    pub(crate) async fn watch(self: &Arc<Self>, mode: Watch, shutdown: CancellationToken) {
        if mode == Watch::Off {
            return;
        }
        let (event_sender, mut events) = mpsc::channel(1);
        let mut folder_watch = FolderWatch::default();
        let mut next = NextScan::Soon;
        loop {
            // Start watching before the scan, so that no later change is missed.
            let may_have_missed_changes =
                mode == Watch::Auto && folder_watch.renew(&self.dir, &event_sender);
            if may_have_missed_changes {
                next = self.scan(ScanScope::Watched).await;
            }
            let wait = match next {
                NextScan::Repeat | NextScan::Soon => RESCAN_DELAY,
                NextScan::Regular if folder_watch.sees_all_changes() => PERIOD,
                // `Poll` means that a change without an event may matter, such as in a subfolder.
                NextScan::Regular | NextScan::Poll => PERIOD_WITHOUT_EVENTS,
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = sleep_until(Instant::now() + wait) => {}
                _ = events.recv() => debounce(&mut events).await,
            }
            next = self.scan(ScanScope::Watched).await;
        }
    }
}

/// The watch on the folder. It follows the inode, so it must be renewed if the path leads to
/// another folder.
#[derive(Default)]
struct FolderWatch {
    watcher: Option<RecommendedWatcher>,
    /// The folder's device, inode and creation time. The time is needed because a folder that is
    /// deleted and created again often gets the same inode.
    folder_id: Option<(u64, u64, Option<SystemTime>)>,
    /// On a network share, changes made by other machines produce no events.
    is_on_network_share: bool,
    has_warned: bool,
}

impl FolderWatch {
    fn sees_all_changes(&self) -> bool {
        self.watcher.is_some() && !self.is_on_network_share
    }

    /// Watches the folder that is at `dir` now. Returns true if the watch is new or the folder was
    /// replaced, since changes may have been missed.
    fn renew(&mut self, dir: &Path, event_sender: &mpsc::Sender<()>) -> bool {
        let folder_id =
            std::fs::metadata(dir).ok().map(|meta| (meta.dev(), meta.ino(), meta.created().ok()));
        let is_other_folder = folder_id != self.folder_id;
        if !is_other_folder && self.watcher.is_some() {
            return false;
        }
        self.folder_id = folder_id;
        self.watcher = None;
        let is_missing = folder_id.is_none();
        if is_missing {
            return false;
        }
        let period = PERIOD_WITHOUT_EVENTS.as_secs();
        if is_other_folder {
            self.is_on_network_share = is_on_network_share(dir);
            if self.is_on_network_share {
                info!(
                    "the plugin folder {dir:?} is on a network share; polling it every {period} s"
                );
            }
        }
        // Retry on each scan, since the cause may be temporary, such as the inotify limit.
        match watcher(dir, event_sender.clone()) {
            Ok(watcher) => {
                self.watcher = Some(watcher);
                self.has_warned = false;
                true
            }
            Err(error) => {
                if !self.has_warned {
                    warn!(
                        "the plugin folder {dir:?} cannot be watched: {error}; polling it every {period} s"
                    );
                    self.has_warned = true;
                }
                // Nothing is watched now, so only a replaced folder calls for an extra scan.
                is_other_folder
            }
        }
    }
}

fn is_on_network_share(dir: &Path) -> bool {
    dir.canonicalize().is_ok_and(|dir| network_share(&platform::mounts(), &dir).is_some())
}

/// Checks that the folder can be watched for events.
pub fn try_watching(dir: &Path) -> Result<(), String> {
    watcher(dir, mpsc::channel(1).0).map(drop).map_err(|error| error.to_string())
}

/// Waits until the events stop, or for at most [`DEBOUNCE_MAX`].
async fn debounce(events: &mut mpsc::Receiver<()>) {
    let end = Instant::now() + DEBOUNCE_MAX;
    loop {
        let pause = sleep_until(end.min(Instant::now() + DEBOUNCE));
        tokio::select! {
            () = pause => return,
            _ = events.recv() => if Instant::now() >= end { return },
        }
    }
}

/// Returns whether the folder may have changed. Lost events count as changes.
fn may_have_changed(event: notify::Result<notify::Event>) -> bool {
    match event {
        Ok(event) if event.need_rescan() => {
            warn!("events about the plugin folder were lost; rescanning it");
            true
        }
        Ok(event) => !event.kind.is_access(),
        Err(error) => {
            warn!("the plugin folder cannot be watched: {error}; rescanning it");
            true
        }
    }
}

/// Watches the folder rather than its files, because a rename replaces a file's inode. If the
/// folder is a symbolic link, its parent is watched too, to notice when the link is repointed.
fn watcher(dir: &Path, event_sender: mpsc::Sender<()>) -> notify::Result<RecommendedWatcher> {
    let on_event = move |event| {
        if may_have_changed(event) {
            // A full channel means that a scan is already pending.
            event_sender.try_send(()).ok();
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
        let parent =
            tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        let dir = parent.path().join("plugins");
        let (event_sender, _events) = mpsc::channel(1);
        let mut folder_watch = FolderWatch::default();

        for _ in 0..2 {
            std::fs::create_dir(&dir).unwrap();
            assert!(
                folder_watch.renew(&dir, &event_sender) && !folder_watch.renew(&dir, &event_sender)
            );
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
