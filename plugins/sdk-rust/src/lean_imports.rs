//! Replaces the C library's `write`, so that a plugin imports less.
//!
//! Rust's panics use it, and the library's version brings 17 imports for streams and terminals. The
//! relay links each import again for each fresh instance, even one that is never called.

use std::ffi::{c_int, c_void};

use wasip2::cli::{stderr::get_stderr, stdout::get_stdout};

/// WASI's limit for one blocking write. Callers of `write` repeat it for the rest.
const WRITE_BYTES_MAX: usize = 4096;

/// Writes to stdout or stderr. A plugin has no files, and Rust's sockets use `send`.
#[unsafe(no_mangle)]
unsafe extern "C" fn write(file: c_int, bytes: *const c_void, length: usize) -> isize {
    let stream = match file {
        1 => get_stdout(),
        2 => get_stderr(),
        _ => panic!(
            "write() was called on a socket: remove the feature \"lean-imports\" from Cargo.toml"
        ),
    };
    if length == 0 {
        return 0;
    }
    // SAFETY: the caller lends `length` bytes.
    let bytes = unsafe { std::slice::from_raw_parts(bytes.cast(), length.min(WRITE_BYTES_MAX)) };
    // The relay drops output above its limits, and reports no error.
    stream.blocking_write_and_flush(bytes).ok();
    bytes.len().cast_signed()
}
