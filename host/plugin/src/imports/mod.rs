//! The host functions that a guest can call: one file per WIT interface, with the state that it
//! needs during a call.
//!
//! That state is a field of [`crate::runtime::call_state::Call`], which is built anew for every
//! message.

mod batch;
mod brokers;
pub(crate) mod checkpoint;
pub(crate) mod clocks;
pub(crate) mod context;
pub(crate) mod current_call;
pub(crate) mod diagnostics;
pub(crate) mod halt;
mod http;
pub(crate) mod linker;
mod logging;
mod ordered_targets;
pub(crate) mod outbox;
pub(crate) mod requests;
pub(crate) mod secrets;
pub(crate) mod settings;
pub(crate) mod sockets;
pub(crate) mod wasi_http;

/// An SDK sends this as `idempotency-key`, and the host replaces it.
const DEFAULT_KEY: &str = "outboxd:default-key";
