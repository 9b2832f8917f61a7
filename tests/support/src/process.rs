//! Starts, signals and measures child processes, and makes sure that they end with the tests.

use std::process::{Child, Command};
use std::sync::mpsc::{Sender, channel};
use std::{io, thread};

pub use libc::{SIGCONT, SIGHUP, SIGINT, SIGKILL, SIGQUIT, SIGSTOP, SIGTERM};

/// Sends a signal to a child of the tests that was not waited for yet.
#[allow(unsafe_code, reason = "kill takes no pointers")]
pub fn send_signal(pid: u32, signal: i32) {
    if pid > 1 {
        unsafe { libc::kill(pid as libc::pid_t, signal) };
    }
}

#[allow(unsafe_code, reason = "kill takes no pointers, and signal 0 is not sent")]
pub(crate) fn has_exited(pid: u32) -> bool {
    let failed = unsafe { libc::kill(pid as libc::pid_t, 0) } != 0;
    failed && io::Error::last_os_error().raw_os_error() == Some(libc::ESRCH)
}

#[allow(unsafe_code, reason = "geteuid can't fail")]
pub(crate) fn user_id() -> u32 {
    unsafe { libc::geteuid() }
}

/// Starts child processes that live exactly as long as this value. Linux signals a child when the
/// thread that started it exits, so the children are started from a dedicated thread.
pub struct Starter {
    requests: Sender<(Command, Sender<io::Result<Child>>)>,
}

impl Starter {
    /// Starts the thread. Its children are killed when the value is dropped, or when the tests are
    /// killed.
    pub fn new() -> Self {
        Self::ending_with(SIGKILL)
    }

    /// Like [`Starter::new`], with another signal, for a server that cleans up after itself.
    pub fn ending_with(signal: i32) -> Self {
        let (requests, received) = channel::<(Command, Sender<_>)>();
        let serve = move || {
            for (command, result) in received {
                let _ = result.send(spawn(command, signal));
            }
        };
        thread::Builder::new().name("start children".into()).spawn(serve).expect("a thread");
        Starter { requests }
    }

    pub fn start(&self, command: Command) -> io::Result<Child> {
        let (sender, result) = channel();
        self.requests.send((command, sender)).expect("the starter's thread lives");
        result.recv().expect("the starter's thread responds")
    }
}

impl Default for Starter {
    fn default() -> Self {
        Starter::new()
    }
}

/// Starts a child that gets `signal` when this thread ends. A change of uid would clear the
/// setting, but `pre_exec` runs after `uid`.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "pre_exec is unsafe; prctl is async-signal-safe")]
fn spawn(mut command: Command, signal: i32) -> io::Result<Child> {
    use std::os::unix::process::CommandExt as _;
    let request = move || match unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, signal) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    };
    unsafe { command.pre_exec(request) }.spawn()
}

/// Other systems have no signal for a parent's death, so the child gets `signal` only when the
/// tests exit normally.
#[cfg(not(target_os = "linux"))]
#[allow(unsafe_code, reason = "waitpid accepts a null pointer, and the handler does not unwind")]
fn spawn(mut command: Command, signal: i32) -> io::Result<Child> {
    static CHILDREN: std::sync::Mutex<Vec<(u32, i32)>> = std::sync::Mutex::new(Vec::new());
    extern "C" fn end_children() {
        for &(pid, signal) in CHILDREN.lock().iter().flat_map(|children| children.iter()) {
            // Zero means that the ID still belongs to a running child.
            if unsafe { libc::waitpid(pid as libc::pid_t, std::ptr::null_mut(), libc::WNOHANG) }
                == 0
            {
                send_signal(pid, signal);
            }
        }
    }
    let child = command.spawn()?;
    let mut children = CHILDREN.lock().expect("no holder panics");
    if children.is_empty() {
        unsafe { libc::atexit(end_children) };
    }
    children.push((child.id(), signal));
    Ok(child)
}

/// Returns a process's proportional set size (PSS) in MiB. The resident size counts a plugin's
/// image once for each slot that maps it. PSS counts it once, as a container's limit does.
pub fn proportional_mib(process: u32) -> f64 {
    let sums =
        std::fs::read_to_string(format!("/proc/{process}/smaps_rollup")).expect("the relay runs");
    let kib = sums
        .lines()
        .find_map(|line| line.strip_prefix("Pss:")?.split_whitespace().next()?.parse::<f64>().ok());
    kib.expect("a proportional size") / 1024.0
}

/// Counts the addresses of this process whose page is in memory or in swap.
pub fn resident_pages(addresses: &[usize]) -> usize {
    use std::os::unix::fs::FileExt;
    let page_size = Command::new("getconf").arg("PAGESIZE").output().expect("getconf runs").stdout;
    let page_size: usize = String::from_utf8_lossy(&page_size).trim().parse().expect("a number");
    let pagemap = std::fs::File::open("/proc/self/pagemap").expect("Linux");
    let is_resident = |address: &&usize| {
        let mut entry = [0; 8];
        pagemap.read_exact_at(&mut entry, (*address / page_size * 8) as u64).expect("an entry");
        u64::from_ne_bytes(entry) >> 62 != 0
    };
    addresses.iter().filter(is_resident).count()
}
