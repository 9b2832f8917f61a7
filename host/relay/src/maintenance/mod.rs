//! Table maintenance, which runs periodically in the background.

mod cadence;
pub mod cancellations;
pub mod purge;
pub mod purge_topics;
pub mod release_held;
pub mod repaired_endpoints;
pub mod sealing;

pub use cadence::{Activity, Cadence};
