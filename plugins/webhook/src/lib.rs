//! POSTs each message's payload to a URL, signed as [Standard Webhooks](https://www.standardwebhooks.com) asks.
//!
//! Answers, signatures and settings are read by plain Rust, which `cargo test` tries on any machine. Only [`plugin`] and `libc` touch
//! the host, and are compiled for WebAssembly alone.

pub mod answer;
pub mod arena;
#[cfg(target_family = "wasm")]
mod libc;
#[cfg(target_family = "wasm")]
pub mod plugin;
pub mod settings;
pub mod signature;
