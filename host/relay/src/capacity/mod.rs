//! Decides how many messages a relay claims, and when each of them starts.
//!
//! [`Capacity`] counts every call of the process. It is pure: it does no I/O, and takes the time as
//! an argument. `delivery/slots.rs` keeps it behind a lock and carries out its decisions. A message
//! passes through three steps:
//!
//! ```text
//! reserve   sets slots aside before a claim (reserve.rs)
//! start     takes a claimed message from its in-memory queue (calls.rs)
//! finish    frees the message's slot (calls.rs)
//! ```
//!
//! Each step goes through all [`accounts`]. An account is one limit together with its current use.
//! A plugin's health and [`automatic`] concurrency only change the limits of these accounts.
//!
//! Two decisions are made outside these steps. [`runs`] decides how many more messages of an
//! ordered key a claim may lease. [`destinations`] admits the requests of a running call, because
//! only then is it known where they go.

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
mod runs;
mod shared;
mod status;
#[cfg(test)]
mod tests;

pub use accounts::ClaimMode;
pub use calls::{Capacity, Released, Start};
pub use destinations::LineRoom;
pub use held_back::HELD_BACK_FOR;
pub use message::{Finished, MessageInfo, OutboxId, Slot};
pub use reserve::{ClaimPlan, Demand, Reservation};
