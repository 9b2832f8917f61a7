//! The fallbacks for other Unix systems. `linux.rs` describes each function.

use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use outboxd_core::machine::Machine;
use rustix::process::{Resource, Rlimit, geteuid, getrlimit, setrlimit};

pub const WATCH_ADVICE: &str = "check that this user may read the folder";

/// macOS reports no maximum of open files, but may reject a limit above its `OPEN_MAX`.
const OPEN_MAX: u64 = 10_240;

/// Sets no limit. A process on macOS starts with hundreds of gigabytes reserved, and a lower limit
/// is rejected.
pub fn limit_address_space(_bytes: u64) -> io::Result<()> {
    Ok(())
}

/// Does nothing, because there is no equivalent. An orphaned compiler process still exits when it
/// writes its result, or at its CPU limit.
pub fn die_with_parent() -> io::Result<()> {
    Ok(())
}

/// Does nothing, because `nice` would lower the priority of the whole relay.
pub fn lower_thread_priority(_steps: i32) -> io::Result<()> {
    Ok(())
}

/// Does nothing, because macOS has no transparent huge pages.
pub fn use_small_pages() -> io::Result<()> {
    Ok(())
}

pub fn allow_many_files() -> io::Result<()> {
    Ok(setrlimit(Resource::Nofile, raised_file_limit(getrlimit(Resource::Nofile)))?)
}

fn raised_file_limit(limit: Rlimit) -> Rlimit {
    let highest = limit.maximum.unwrap_or(OPEN_MAX).min(OPEN_MAX);
    Rlimit { current: limit.current.map(|current| current.max(highest)), ..limit }
}

/// Does nothing, so a request on a dead connection waits until the request itself times out.
pub fn set_ack_timeout(_socket: BorrowedFd<'_>, _timeout: Option<Duration>) -> io::Result<()> {
    Ok(())
}

pub fn abstract_socket(_name: &str) -> io::Result<SocketAddr> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has abstract sockets"))
}

pub fn assume_memory_limit(_bytes: u64) {}

pub fn with_child<T>(_pid: u32, watch: impl FnOnce() -> T) -> T {
    watch()
}

pub fn memory_bytes() -> Option<u64> {
    None
}

pub fn memory_left() -> Option<u64> {
    None
}

pub fn machine() -> Machine {
    let open_files = getrlimit(Resource::Nofile).current;
    Machine {
        cores: super::cores(),
        memory: None,
        processes: None,
        open_files,
        address_space: None,
    }
}

/// Returns an empty table, so every folder counts as local.
pub fn mounts() -> String {
    String::new()
}

pub fn user_id() -> Option<u32> {
    Some(geteuid().as_raw())
}

pub fn host_name() -> Option<String> {
    let output =
        Command::new("uname").arg("-n").output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_open_files_rises_to_what_macos_accepts_and_never_falls() {
        let after = |current, maximum| raised_file_limit(Rlimit { current, maximum }).current;

        assert_eq!(after(Some(256), None), Some(OPEN_MAX));
        assert_eq!(after(Some(256), Some(1000)), Some(1000));
        assert_eq!(after(Some(1 << 20), None), Some(1 << 20));
        assert_eq!(after(None, None), None);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_fallbacks_name_the_same_user_and_host_as_linux() {
        use crate::platform::linux;

        assert_eq!((user_id(), host_name()), (linux::user_id(), linux::host_name()));
    }
}
