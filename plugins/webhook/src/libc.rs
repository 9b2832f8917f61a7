//! Replaces two functions of the C library that Rust's panics use.
//!
//! The library's own would bring 19 imports of WASI for streams, terminals and variables. The host links each import anew for
//! each fresh instance, also one that is never called.

use std::ffi::{c_char, c_int};

use crate::plugin::wasi::logging::logging::{Level, log};

/// Logs the text of a panic. This plugin writes nothing else.
#[unsafe(no_mangle)]
unsafe extern "C" fn write(_file: c_int, bytes: *const u8, length: usize) -> isize {
    // SAFETY: the caller lends `length` bytes.
    let text = String::from_utf8_lossy(unsafe { std::slice::from_raw_parts(bytes, length) });
    log(Level::Error, "", text.trim());
    length.cast_signed()
}

/// Finds nothing: the host gives a plugin no variables.
#[unsafe(no_mangle)]
extern "C" fn getenv(_name: *const c_char) -> *const c_char {
    std::ptr::null()
}
