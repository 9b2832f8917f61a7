//! Finds the programs that tests run, and skips the test if one is missing.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::skip;

/// Returns the folder of the pinned tool `name`. `tests/scripts/install-tools` installs it if it is
/// missing.
pub fn tool(name: &str) -> PathBuf {
    let mut install = Command::new(crate::repository().join("tests/scripts/install-tools"));
    if !install.arg(name).output().is_ok_and(|output| output.status.success()) {
        skip(&format!(
            "{name}: run `tests/scripts/install-tools {name}` to see why it can't be installed"
        ));
    }
    let tools = std::env::var_os("OUTBOXD_TOOLS").map(PathBuf::from);
    let folder = tools
        .unwrap_or_else(|| std::env::home_dir().unwrap_or_default().join(".cache/outboxd/tools"));
    // A server runs as another user, who can't follow a link in root's home.
    folder.join(name).canonicalize().unwrap_or_else(|_| folder.join(name))
}

/// Returns the path of a program of the system, which Debian has in `package`.
pub fn program(name: &str, package: &str) -> PathBuf {
    find(name)
        .unwrap_or_else(|| skip(&format!("{name}: install it (Debian: apt install {package})")))
}

/// Searches `PATH`, and also `/usr/sbin`, which is only on root's `PATH`.
pub fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain([Path::new("/usr/sbin").into()]);
    folders.map(|folder| folder.join(name)).find(|file| file.is_file())
}

/// Returns an `unshare` command with `options`. Skips the test if this user may not create those
/// namespaces.
pub fn unshare(options: &[&str]) -> Command {
    let command = || {
        let mut command = Command::new("unshare");
        command.args(options);
        command
    };
    if !command().arg("true").output().is_ok_and(|output| output.status.success()) {
        skip("Linux namespaces: run the tests as root, outside an unprivileged container");
    }
    command()
}

/// Skips a test that needs `/proc`, or the options of Linux's programs.
pub fn linux_only() {
    if !cfg!(target_os = "linux") {
        skip("Linux: run the tests in a container or a virtual machine");
    }
}
