//! The relay: the delivery loop, the scheduler, table maintenance, metrics and traces.
//!
//! It calls plugins only through `outboxd_base::handler`, so it builds and is simulated without wasmtime and without
//! broker clients.

pub mod concurrency;
pub mod delivery;
pub mod maintenance;
pub mod metrics;
pub mod scheduler;
#[cfg(feature = "otel")]
pub mod traces;
