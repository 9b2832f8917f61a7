//! A small disk that a test can fill.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const PREFIX: &str = "obxdisk-";
const FILLER: &str = "ballast";

/// An in-memory file system of a fixed size. It is unmounted when dropped.
pub struct SmallDisk {
    folder: PathBuf,
}

impl SmallDisk {
    /// Mounts the disk, or skips the test if this user may not.
    pub fn mount(megabytes: u32) -> SmallDisk {
        unmount_stale_disks();
        let folder = std::env::temp_dir().join(format!("{PREFIX}{}", std::process::id()));
        fs::create_dir_all(&folder).expect("a folder to mount on");
        let options = format!("size={megabytes}m,mode=0777");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "tmpfs"])
            .arg(&folder)
            .output();
        if mounted.as_ref().is_ok_and(|output| output.status.success()) {
            return SmallDisk { folder };
        }
        let _ = fs::remove_dir(&folder);
        crate::skip(
            "the privilege to mount a tmpfs: run the tests as root, outside an unprivileged container",
        )
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Writes until no further byte fits.
    pub fn fill(&self) {
        let path = self.folder.join(FILLER);
        let mut filler = File::options().create(true).append(true).open(&path).expect("ballast");
        let _ = fs::set_permissions(&path, fs::Permissions::from_mode(0o600));
        // Large pieces come first; writing the last bytes one by one would take long and change
        // nothing.
        for size in [1 << 20, 1 << 12, 1 << 9] {
            let piece = vec![0; size];
            while filler.write_all(&piece).is_ok() {}
        }
    }

    /// Frees the space again.
    pub fn clear(&self) {
        let _ = fs::remove_file(self.folder.join(FILLER));
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        unmount(&self.folder);
    }
}

/// Unmounts the disks of earlier processes that were killed.
fn unmount_stale_disks() {
    for entry in fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let pid = name
            .to_str()
            .and_then(|name| name.strip_prefix(PREFIX))
            .and_then(|pid| pid.parse::<u32>().ok());
        if pid.is_some_and(crate::process::has_exited) {
            unmount(&entry.path());
        }
    }
}

fn unmount(folder: &Path) {
    // The lazy unmount lets a process that still has a file open keep it.
    let _ = Command::new("umount").arg("-l").arg(folder).output();
    let _ = fs::remove_dir(folder);
}
