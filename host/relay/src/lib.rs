//! The relay: the delivery loop, scheduled messages, table maintenance, metrics and traces.
//!
//! It calls plugins only through `outboxd_base::plugins`, so it can be built and simulated without
//! wasmtime and without broker clients.

mod capacity;
pub mod delivery;
pub mod maintenance;
pub mod metrics;
pub mod scheduler;
#[cfg(feature = "otel")]
pub mod traces;
