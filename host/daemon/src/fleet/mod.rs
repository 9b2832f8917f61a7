//! A relay with `[outboxes]`. `supervisor.rs` follows the list of outboxes, `member.rs` runs one of them from its
//! opening to its removal, and `once.rs` is `run --once` for all.
//!
//! Nothing here waits for one outbox on behalf of another, and no outbox's error ends the process.

mod discovery_gauge;
mod member;
mod once;
mod shared;
mod supervisor;

pub use once::deliver_all_once;
pub use supervisor::Supervisor;
