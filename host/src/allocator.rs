//! The global allocator of the binary and of the benchmarks. The library leaves that choice to its
//! user.
//!
//! Each new plugin instance allocates and frees many small blocks. jemalloc makes a webhook about
//! 15% faster, and mimalloc gains nothing.
//!
//! Allocators keep freed memory for later. After large payloads or bodies, that would fill a small
//! container while calls wait for memory. Returning it sooner slows a backlog by a few percent, so
//! only small machines do that.

#![allow(unsafe_code, reason = "the allocators have only C interfaces")]

#[cfg(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[cfg(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
unsafe extern "C" {
    #[link_name = "_rjem_mallctl"]
    fn mallctl(
        name: *const std::ffi::c_char,
        old: *mut std::ffi::c_void,
        old_size: *mut usize,
        new: *const std::ffi::c_void,
        new_size: usize,
    ) -> std::ffi::c_int;
}

const SMALL_MACHINE_BYTES: u64 = 2 << 30;

/// Fits the allocators to the machine's memory. Call this before any thread starts.
pub fn configure() {
    outboxd_base::allocator::set_purge(purge);
    if outboxd_base::platform::memory_bytes().is_some_and(|bytes| bytes < SMALL_MACHINE_BYTES) {
        return_free_pages_sooner();
        return_large_blocks();
    }
}

/// Makes jemalloc keep free pages for half a second, instead of ten.
fn return_free_pages_sooner() {
    #[cfg(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
    {
        use std::ptr::null_mut;
        // The compiler's process has its own setting.
        if std::env::var_os("_RJEM_MALLOC_CONF").is_some() {
            return;
        }
        let milliseconds: isize = 500;
        // The first arena exists already, and the others are made as threads start.
        for name in [c"arena.0.dirty_decay_ms", c"arenas.dirty_decay_ms"] {
            let new = (&raw const milliseconds).cast();
            // SAFETY: this is jemalloc's signature, and both settings are an `ssize_t`.
            unsafe { mallctl(name.as_ptr(), null_mut(), null_mut(), new, size_of::<isize>()) };
        }
    }
}

/// Makes glibc return large blocks to the system. By default it stops doing so once it has freed
/// one. SQLite uses that allocator even beside jemalloc.
fn return_large_blocks() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        use std::ffi::c_int;
        const M_MMAP_THRESHOLD: c_int = -3;
        // SAFETY: this is glibc's signature, and the function takes no pointer.
        unsafe extern "C" {
            safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
        }
        mallopt(M_MMAP_THRESHOLD, 256 << 10);
    }
}

/// Returns all free pages to the system.
fn purge() {
    #[cfg(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
    {
        use std::ptr::{null, null_mut};
        // SAFETY: this is jemalloc's signature, and the command has no value. 4096 is every arena.
        unsafe { mallctl(c"arena.4096.purge".as_ptr(), null_mut(), null_mut(), null(), 0) };
    }
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        // SAFETY: this is glibc's signature, and the function takes no pointer.
        unsafe extern "C" {
            safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
        }
        malloc_trim(0);
    }
}
