//! The call of a guest, within its bounds.
//!
//! [`guest_code`] links a compiled component. [`call`] takes an [`instance`] of it, hands the message over and waits,
//! on [`threads`] that the relay does not use. [`call_state`] is the host's side of the call: [`imports`] and
//! [`sockets`] answer the guest from it, [`limiter`], [`cpu`] and a deadline bound it, and [`output`] logs what the
//! guest prints. [`sequels`] keeps its follow-ups and its checkpoint. A request is an [`errand`] of the
//! call. [`verdict`] judges the end. The host names the reason of a fault: the guest cannot.

mod bindings;
mod brokers;
mod call;
mod call_state;
mod clock;
mod cpu;
mod current_call;
mod engine;
mod errand;
mod exception;
mod guest_code;
mod hoard;
mod idle;
mod imports;
mod instance;
mod limiter;
mod output;
mod sequels;
mod shared;
mod sockets;
mod threads;
mod ticker;
mod verdict;

pub(crate) use bindings::outboxd::plugin::messages;
pub use engine::Pooling;
pub(crate) use guest_code::GuestCode;
pub(crate) use shared::Sandbox;
pub use shared::SandboxOptions;
pub(crate) use verdict::{Ended, Evidence, Observations, Verdict, judge};
