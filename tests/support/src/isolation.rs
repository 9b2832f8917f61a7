//! Keeps the developer's shell out of the tests. An inherited `DATABASE_URL` overrides a test's
//! configuration, so the test would migrate and purge a real database.

use std::process::Command;

/// The prefixes of the variables that configure outboxd or a database driver.
const SETTINGS: [&str; 10] = [
    "DATABASE_URL",
    "OUTBOXD_ADMIN",
    "OUTBOXD_CONFIG",
    "OUTBOXD_DATABASE",
    "OUTBOXD_ENVIRONMENT",
    "OUTBOXD_LOG",
    "OUTBOXD_PLUGINS",
    "OUTBOXD_TABLE",
    "OTEL_",
    "PG",
];

/// Runs before `main` in every suite that uses this crate, so no test can forget it.
#[allow(unsafe_code, reason = "the loader expects function pointers in these sections")]
#[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func"))]
#[cfg_attr(not(target_os = "macos"), unsafe(link_section = ".init_array"))]
#[used]
static ISOLATE: extern "C" fn() = isolate;

#[allow(
    unsafe_code,
    reason = "no other thread reads the environment before `main`, and umask can't fail"
)]
extern "C" fn isolate() {
    for (name, _) in std::env::vars_os() {
        if SETTINGS.iter().any(|start| name.to_string_lossy().starts_with(start)) {
            unsafe { std::env::remove_var(name) };
        }
    }
    // `doctor` warns about plugins that the group may write.
    unsafe { libc::umask(0o022) };
}

/// Hides proxy variables from a command that only uses loopback. Installers of tools may need them.
pub fn without_proxy(command: &mut Command) -> &mut Command {
    for name in ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"] {
        command.env_remove(name).env_remove(name.to_lowercase());
    }
    command
}
