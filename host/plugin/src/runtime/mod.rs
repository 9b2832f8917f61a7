//! Runs one call of a guest within its limits.
//!
//! [`guest_code`] links a compiled component. [`call`] takes an [`instance`] of it and passes it
//! the message, on [`threads`] that the relay does not use. [`call_state`] is the host's side of
//! the call. [`limiter`], [`cpu`] and a deadline bound it, [`output`] logs what the guest prints,
//! and [`host_call`] runs its requests. [`verdict`] turns the way the call ended into an outcome;
//! only the host can name the reason for a fault. [`batch`] is a call with many messages.

mod all_idle;
pub(crate) mod batch;
pub(crate) mod batch_handler;
pub(crate) mod bindings;
pub(crate) mod buffers;
pub(crate) mod call;
pub(crate) mod call_state;
pub(crate) mod cpu;
pub(crate) mod engine;
pub(crate) mod exception;
mod guest_code;
pub(crate) mod host_call;
pub(crate) mod idle;
pub(crate) mod instance;
pub(crate) mod limiter;
pub(crate) mod output;
mod pool_trim;
pub(crate) mod reuse;
pub(crate) mod sandbox;
pub(crate) mod script;
mod success;
pub(crate) mod threads;
pub(crate) mod ticker;
pub(crate) mod verdict;
mod warnings;

pub(crate) use bindings::outboxd::plugin::messages;
pub use engine::{POOLED_CALLS_MAX, Pooling};
pub(crate) use guest_code::GuestCode;
pub(crate) use reuse::Reuse;
pub(crate) use sandbox::Sandbox;
pub use sandbox::SandboxOptions;
pub(crate) use verdict::{CallEnd, Observations, Verdict, judge};
