//! The implementation for Linux.

use std::os::fd::BorrowedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::SocketAddr;
use std::path::Path;
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;
use std::{fs, io};

use outboxd_core::machine::Machine;
use parking_lot::Mutex;
use rustix::process::{
    Resource, Rlimit, Signal, getrlimit, nice, set_parent_process_death_signal, setrlimit,
};
use socket2::SockRef;

use super::cgroups::{Limits, kibibytes, read};

static LIMITS: LazyLock<Limits> = LazyLock::new(|| Limits::find(Path::new("/")));

/// The value of `relay.memory`. Bytes.
static CONFIGURED_MEMORY: OnceLock<u64> = OnceLock::new();
/// The child processes whose memory counts toward it.
static CHILDREN: Mutex<Vec<u32>> = Mutex::new(Vec::new());

/// What to do if a folder cannot be watched.
pub const WATCH_ADVICE: &str = "raise fs.inotify.max_user_instances and max_user_watches (sysctl)";

/// Limits this process's address space, unless its limit is lower already. The limit can't be
/// raised again.
pub fn limit_address_space(bytes: u64) -> io::Result<()> {
    let bytes = bytes.min(getrlimit(Resource::As).maximum.unwrap_or(u64::MAX));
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

/// Turns transparent huge pages off for this process.
pub fn use_small_pages() -> io::Result<()> {
    Ok(rustix::thread::disable_transparent_huge_pages(true)?)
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

/// Names a limit of memory that the system doesn't show. Only the first call counts.
pub fn assume_memory_limit(bytes: u64) {
    CONFIGURED_MEMORY.get_or_init(|| bytes);
}

/// Runs `watch`, while a child process's memory counts as this one's.
pub fn with_child<T>(pid: u32, watch: impl FnOnce() -> T) -> T {
    CHILDREN.lock().push(pid);
    let result = watch();
    CHILDREN.lock().retain(|child| *child != pid);
    result
}

/// The memory that this process may use: the lowest limit that applies to it. Bytes.
pub fn memory_bytes() -> Option<u64> {
    lowest([LIMITS.memory(), CONFIGURED_MEMORY.get().copied(), getrlimit(Resource::Data).current])
}

/// Measures how many more bytes this process can use before the kernel kills something.
pub fn memory_left() -> Option<u64> {
    let status = |process: &str| read(&Path::new("/proc").join(process).join("status"));
    let resident = |process: &str| {
        let status = status(process);
        let bytes = |name| kibibytes(&status, name).unwrap_or(0);
        bytes("VmRSS:").saturating_sub(bytes("RssFile:"))
    };

    let of_setting = CONFIGURED_MEMORY.get().map(|limit| {
        let children: u64 = CHILDREN.lock().iter().map(|pid| resident(&pid.to_string())).sum();
        limit.saturating_sub(resident("self") + children)
    });
    // `ulimit -d` counts every private, writable mapping, whether it is used or not.
    let of_mappings = getrlimit(Resource::Data)
        .current
        .and_then(|limit| Some(limit.saturating_sub(kibibytes(&status("self"), "VmData:")?)));
    lowest([LIMITS.memory_left(), of_setting, of_mappings])
}

fn lowest<const N: usize>(limits: [Option<u64>; N]) -> Option<u64> {
    limits.into_iter().flatten().min()
}

/// Reads the limits of this process.
pub fn machine() -> Machine {
    // The main stack and new mappings are near the top of the address space. That shows the limit
    // of the kernel, which is only 512 GiB on some ARM boards.
    let on_stack = 0u8;
    let of_kernel = ((&raw const on_stack).addr() as u64).checked_next_power_of_two();

    Machine {
        cores: super::cores(),
        memory: memory_bytes(),
        processes: lowest([LIMITS.processes(), getrlimit(Resource::Nproc).current]),
        open_files: getrlimit(Resource::Nofile).current,
        address_space: lowest([of_kernel, getrlimit(Resource::As).current]),
    }
}
