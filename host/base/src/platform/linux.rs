//! The implementation for Linux.

use std::os::fd::BorrowedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::SocketAddr;
use std::time::Duration;
use std::{fs, io};

use rustix::process::{
    Resource, Rlimit, Signal, getrlimit, nice, set_parent_process_death_signal, setrlimit,
};
use socket2::SockRef;

/// What to do if a folder cannot be watched.
pub const WATCH_ADVICE: &str = "raise fs.inotify.max_user_instances and max_user_watches (sysctl)";

/// Limits this process's address space. The limit can't be raised again.
pub fn limit_address_space(bytes: u64) -> io::Result<()> {
    Ok(setrlimit(Resource::As, Rlimit { current: Some(bytes), maximum: Some(bytes) })?)
}

/// Asks the kernel to kill this process when its parent exits.
pub fn die_with_parent() -> io::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Adds `steps` to the `nice` value of the current thread. Other threads keep their priority.
pub fn lower_thread_priority(steps: i32) -> io::Result<()> {
    nice(steps)?;
    Ok(())
}

/// Raises the limit of open files as far as the system allows.
pub fn allow_many_files() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    Ok(setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?)
}

/// Makes a TCP connection fail if sent data stays unacknowledged for this long. `None` restores the
/// default.
pub fn set_ack_timeout(socket: BorrowedFd<'_>, timeout: Option<Duration>) -> io::Result<()> {
    SockRef::from(&socket).set_tcp_user_timeout(timeout)
}

/// The address of a Unix socket that has no file.
pub fn abstract_socket(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// The mount table in the format of [`outboxd_core::network_share`]. Empty if it is unknown.
pub fn mounts() -> String {
    fs::read_to_string("/proc/self/mountinfo").unwrap_or_default()
}

/// The user that this process runs as.
pub fn user_id() -> Option<u32> {
    fs::metadata("/proc/self").ok().map(|metadata| metadata.uid())
}

pub fn host_name() -> Option<String> {
    fs::read_to_string("/proc/sys/kernel/hostname").ok().map(|name| name.trim().into())
}

/// The memory that this process may use: the machine's, or its container's if that is less. Bytes.
pub fn memory_bytes() -> Option<u64> {
    let read_number = |file: String| fs::read_to_string(file).ok()?.trim().parse::<u64>().ok();
    // With cgroups v2, the limits of this process's group and of all its ancestors apply.
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let own_group = groups.lines().find_map(|line| line.strip_prefix("0::")).unwrap_or("/");
    let v2_files = std::path::Path::new(own_group)
        .ancestors()
        .map(|group| format!("/sys/fs/cgroup{}/memory.max", group.display()));
    let v1_file = String::from("/sys/fs/cgroup/memory/memory.limit_in_bytes");
    let container_limits = v2_files.chain([v1_file]).filter_map(read_number);
    let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let machine_kib = meminfo
        .strip_prefix("MemTotal:")
        .and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    container_limits.chain(machine_kib.map(|kib| kib << 10)).min()
}
