//! POSTs each message's payload to a URL, signed as [Standard
//! Webhooks](https://www.standardwebhooks.com) specifies.
//!
//! Only [`plugin`] calls the host, and it is compiled only for WebAssembly. `cargo test` runs the
//! other modules on any machine.

pub mod envelope;
#[cfg(target_family = "wasm")]
pub mod plugin;
pub mod response;
pub mod settings;
pub mod signature;
pub mod slack;
