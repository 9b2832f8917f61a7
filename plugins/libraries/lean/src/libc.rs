//! Replaces two functions of the C library that Rust's panics use.
//!
//! The library's versions would add 19 WASI imports for streams, terminals and environment
//! variables. The host links every import again for each fresh instance, even one that is never
//! called.

use std::ffi::{c_char, c_int, c_void};

/// The position of `error` among the levels of `wasi:logging`.
const ERROR: u32 = 4;

// The plugin's own bindings declare this import's type.
#[link(wasm_import_module = "wasi:logging/logging@0.1.0-draft")]
unsafe extern "C" {
    #[link_name = "log"]
    fn log_line(
        level: u32,
        context: *const u8,
        context_length: usize,
        text: *const u8,
        text_length: usize,
    );
}

/// Logs the text of a panic. These plugins write nothing else.
#[unsafe(no_mangle)]
unsafe extern "C" fn write(_file: c_int, bytes: *const c_void, length: usize) -> isize {
    // SAFETY: the caller lends `length` bytes.
    let text = String::from_utf8_lossy(unsafe { std::slice::from_raw_parts(bytes.cast(), length) });
    let text = text.trim();
    // SAFETY: both strings are UTF-8, and the host only reads them.
    unsafe { log_line(ERROR, "".as_ptr(), 0, text.as_ptr(), text.len()) };
    length.cast_signed()
}

/// Always returns null, since the host gives a plugin no environment variables.
#[unsafe(no_mangle)]
extern "C" fn getenv(_name: *const c_char) -> *const c_char {
    std::ptr::null()
}
