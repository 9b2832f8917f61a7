//! Makes SQLite's system calls fail on demand, through the hook that SQLite has for its own tests.

#![allow(unsafe_code, reason = "SQLite is C")]

use std::ffi::{CStr, OsStr, c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, Once};

use libsqlite3_sys::{sqlite3_syscall_ptr, sqlite3_vfs_find};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    Open,
    Read,
    Write,
}

pub const CALLS: [Call; 3] = [Call::Open, Call::Read, Call::Write];

/// The system call that is to fail, once.
struct Fault {
    call: Call,
    database: PathBuf,
    calls_before: u64,
}

static FAULT: Mutex<Option<Fault>> = Mutex::new(None);
/// Whether a fault is set. Other tests of this process run meanwhile, and must pay no more than
/// this check.
static IS_ARMED: AtomicBool = AtomicBool::new(false);

/// The system calls on the files of one database. A process can watch only one database at a time.
pub struct SqliteCalls {
    database: PathBuf,
}

impl SqliteCalls {
    /// Replaces SQLite's system calls by ours, for the rest of the process.
    pub fn replace(database: &str) -> SqliteCalls {
        static ONCE: Once = Once::new();
        ONCE.call_once(replace_all);
        SqliteCalls { database: database.into() }
    }

    /// Makes one call of this kind fail with an I/O error, after `calls_before` successful ones.
    /// With `None`, it clears the fault and returns whether the fault has happened.
    pub fn fail(&self, call: Call, calls_before: Option<u64>) -> bool {
        let fault = calls_before.map(|calls_before| Fault {
            call,
            database: self.database.clone(),
            calls_before,
        });
        IS_ARMED.store(fault.is_some(), Ordering::SeqCst);
        let is_disarmed = fault.is_none();
        let left = std::mem::replace(&mut *FAULT.lock().expect("no test panics with it"), fault);
        is_disarmed && left.is_none()
    }
}

/// Whether this call has to fail. The database's log and index have the same name with a suffix.
fn fails(call: Call, path: impl FnOnce() -> PathBuf) -> bool {
    if !IS_ARMED.load(Ordering::SeqCst) {
        return false;
    }
    let mut armed = FAULT.lock().expect("no test panics with it");
    let Some(fault) = armed.as_mut().filter(|fault| fault.call == call) else { return false };
    if !path().as_os_str().as_bytes().starts_with(fault.database.as_os_str().as_bytes()) {
        return false;
    }
    if fault.calls_before > 0 {
        fault.calls_before -= 1;
        return false;
    }
    *armed = None;
    // SAFETY: errno belongs to this thread.
    unsafe { *libc::__errno_location() = libc::EIO };
    true
}

fn path_of(file: c_int) -> PathBuf {
    std::fs::read_link(Path::new("/proc/self/fd").join(file.to_string())).unwrap_or_default()
}

unsafe extern "C" fn open(path: *const c_char, flags: c_int, mode: c_int) -> c_int {
    // SAFETY: SQLite passes what it would pass to open().
    unsafe {
        let name = || PathBuf::from(OsStr::from_bytes(CStr::from_ptr(path).to_bytes()));
        if fails(Call::Open, name) { -1 } else { libc::open(path, flags, mode) }
    }
}

unsafe extern "C" fn pread(file: c_int, into: *mut c_void, bytes: usize, at: i64) -> isize {
    // SAFETY: SQLite passes what it would pass to pread().
    if fails(Call::Read, || path_of(file)) {
        -1
    } else {
        unsafe { libc::pread64(file, into, bytes, at) }
    }
}

unsafe extern "C" fn pwrite(file: c_int, from: *const c_void, bytes: usize, at: i64) -> isize {
    // SAFETY: SQLite passes what it would pass to pwrite().
    if fails(Call::Write, || path_of(file)) {
        -1
    } else {
        unsafe { libc::pwrite64(file, from, bytes, at) }
    }
}

fn replace_all() {
    // SQLite uses one of the two forms, depending on how it was compiled; on 64 bits they are the
    // same.
    let calls: [(&CStr, *const ()); 5] = [
        (c"open", open as *const ()),
        (c"pread", pread as *const ()),
        (c"pread64", pread as *const ()),
        (c"pwrite", pwrite as *const ()),
        (c"pwrite64", pwrite as *const ()),
    ];
    // SAFETY: each function takes the arguments of the call that it replaces; SQLite stores them as
    // pointers to functions without arguments.
    unsafe {
        let vfs = sqlite3_vfs_find(std::ptr::null());
        let set = (*vfs).xSetSystemCall.expect("SQLite's own way to the system has the hook");
        for (name, call) in calls {
            let call = std::mem::transmute::<*const (), sqlite3_syscall_ptr>(call);
            assert_eq!(set(vfs, name.as_ptr(), call), 0, "{name:?}");
        }
    }
}
