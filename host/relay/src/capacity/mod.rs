//! The one owner of a relay's capacity. It counts every call, and decides which message starts. Pure.
//!
//! ```text
//! reserve   sets slots aside for a claim (reserve.rs)
//! start     takes a claimed message from its queue (calls.rs)
//! finish    returns its slot (calls.rs)
//! ```
//!
//! Each step goes through all [`accounts`]. A plugin's health and [`automatic`] concurrency only set their limits. A settle
//! can claim too, if [`successors`] admits that. A call's [`destinations`] are known only once it runs.

mod accounts;
mod automatic;
mod batches;
mod calls;
mod destinations;
mod held_back;
mod message;
mod outboxes;
mod plugin;
mod prefetch;
mod reserve;
mod retries;
mod shared;
mod status;
mod successors;
#[cfg(test)]
mod tests;

pub use accounts::Reach;
pub use calls::{Capacity, Released, Start};
pub use destinations::LineRoom;
pub use message::{Facts, Finished, OutboxId, Slot};
pub use reserve::{Demand, Grant, Plan};
