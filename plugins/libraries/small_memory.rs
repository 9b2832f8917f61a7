//! The build script of plugins that do not recurse: a stack of 64 KiB instead of Rust's 1 MiB.
//!
//! The host resets an instance's memory after each message. Linux before 6.7 cannot tell which
//! pages were written, so the cost grows with the size. The memory still has room for a usual
//! message, since growing costs two system calls.

fn main() {
    if std::env::var("CARGO_CFG_TARGET_FAMILY").is_ok_and(|family| family == "wasm") {
        println!("cargo::rustc-link-arg-cdylib=-zstack-size={}", 64 << 10);
        println!("cargo::rustc-link-arg-cdylib=--initial-memory={}", 192 << 10);
    }
}
