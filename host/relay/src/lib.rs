//! The relay: the delivery loop, the scheduler, table maintenance, metrics and traces.
//!
//! It calls plugins only through `outboxd_base::plugins`, so it builds and is simulated without wasmtime and without
//! broker clients.

mod capacity;
mod compat;
pub mod delivery;
pub mod maintenance;
pub mod metrics;
pub mod scheduler;
#[cfg(feature = "otel")]
pub mod traces;

pub use compat::concurrency;
