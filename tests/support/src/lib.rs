//! What the test suites share: the binary, components, receivers, databases and other servers.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub mod browser;
pub mod chaos_run;
pub mod clock;
pub mod daemon;
pub mod disk;
pub mod docs;
pub mod generated;
pub mod guests;
pub mod http;
pub mod incidents;
pub mod isolation;
pub mod mysql;
pub mod nginx;
pub mod pgbouncer;
pub mod port;
pub mod portal;
pub mod postgres;
pub mod process;
pub mod proxy;
pub mod receiver;
pub mod redis;
pub mod sql;
pub mod stage;
pub mod template;
pub mod tools;

/// The repository's root. It is looked up at run time, so clones that share a target folder can
/// also share compiled tests.
pub fn repository() -> PathBuf {
    let package =
        std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    let root = Path::new(&package).ancestors().find(|folder| folder.join("wit/v1").is_dir());
    root.expect("a package of the repository").to_path_buf()
}

/// The `outboxd` binary at the absolute path in `OUTBOXD_TEST_BINARY`, or the one that Cargo has
/// built with the running test.
pub fn binary() -> PathBuf {
    std::env::var_os("OUTBOXD_TEST_BINARY").map(PathBuf::from).unwrap_or_else(|| {
        let test = std::env::current_exe().expect("the path of this test");
        let mut candidates = test.ancestors().map(|folder| folder.join("outboxd"));
        candidates.find(|file| file.is_file()).expect("the binary is in a folder above the test")
    })
}

/// Polls `condition` until it holds, and returns whether it did within `at_most`.
pub fn wait_for(at_most: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + at_most;
    loop {
        let started = Instant::now();
        if condition() {
            return true;
        }
        if Instant::now() >= deadline {
            return false;
        }
        // A condition that starts a process would otherwise take the CPU from the work that it
        // waits for.
        std::thread::sleep(
            started.elapsed().clamp(Duration::from_millis(20), Duration::from_millis(250)),
        );
    }
}

/// Ends a test that can't run on this machine. `needs` says what is missing and how to get it.
///
/// The test fails, since it has checked nothing, and the scripts list what it needs. A test that
/// can get here must be marked `#[ignore = "needs …"]`, or be in a suite that a plain `cargo test`
/// leaves out.
pub fn skip(needs: &str) -> ! {
    panic!("SKIPPED, needs {needs}")
}

/// Reads a number from the environment, such as a seed or the size of a long run.
pub fn setting<T: std::str::FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok()?;
    Some(
        text.trim()
            .parse()
            .unwrap_or_else(|_| panic!("{name} is {text:?}: expected a whole number")),
    )
}
