//! A wall clock that tests can change while a process uses it. It is based on libfaketime.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::postgres::new_folder;

pub struct FakeClock {
    library: PathBuf,
    folder: PathBuf,
}

impl FakeClock {
    /// Returns a clock with the correct time.
    pub fn start() -> FakeClock {
        let library = library().unwrap_or_else(|| {
            crate::skip("libfaketime: install it (Debian: apt install libfaketime)")
        });
        let clock = FakeClock { library, folder: new_folder(&std::env::temp_dir()) };
        clock.set(0);
        clock
    }

    /// Sets the clock ahead of the machine's by this many seconds; a negative number sets it
    /// behind.
    pub fn set(&self, ahead_s: i64) {
        let offset = self.offset();
        let aside = self.folder.join("new");
        // The file is replaced atomically, since processes read it whenever they read the clock.
        // The server's user must be able to read it.
        fs::write(&aside, format!("{ahead_s:+}s"))
            .and_then(|()| fs::set_permissions(&aside, Permissions::from_mode(0o644)))
            .and_then(|()| fs::rename(&aside, offset))
            .expect("the offset of a clock");
    }

    /// The variables that make a process use this clock. Its monotonic clock stays correct, as on a
    /// real machine.
    pub fn environment(&self) -> [(&'static str, String); 5] {
        let text = |path: &Path| path.to_str().expect("a plain path").to_owned();
        [
            ("LD_PRELOAD", text(&self.library)),
            ("FAKETIME_TIMESTAMP_FILE", text(&self.offset())),
            ("FAKETIME_NO_CACHE", "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
            ("NO_FAKE_STAT", "1".into()),
        ]
    }

    fn offset(&self) -> PathBuf {
        self.folder.join("offset")
    }
}

impl Drop for FakeClock {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.folder);
    }
}

fn library() -> Option<PathBuf> {
    let folders = fs::read_dir("/usr/lib").ok()?;
    let library = |folder: PathBuf| folder.join("faketime/libfaketimeMT.so.1");
    folders.filter_map(|folder| Some(library(folder.ok()?.path()))).find(|library| library.exists())
}
