//! A relay with several outboxes (`[outboxes]`), which the code calls a fleet. `supervisor.rs`
//! tracks which outboxes exist, `runner.rs` runs each from its opening to its removal, and
//! `once.rs` implements `run --once` for all of them.
//!
//! The outboxes are independent: none waits for another, and an error in one never ends the
//! process.

mod discovery_gauge;
mod once;
mod runner;
mod shared;
mod supervisor;

pub use once::deliver_all_once;
pub use supervisor::Supervisor;
