//! Runs an outbox on Citus.
//!
//! Citus can't plan a claim through the coordinator, so each shard is treated as a separate outbox,
//! and relays connect to its worker. `discovery.rs` finds the shards, and `statements.rs` adapts
//! PostgreSQL's statements to one shard. When a shard moves to another worker, `guard.rs` keeps the
//! statements away from the stale copy that is left behind.
//!
//! Two things differ from plain PostgreSQL:
//!
//! - `seq` doesn't come from a sequence, since each node would have its own range of values. It is
//!   the current time, raised if necessary above the `seq` of the key's unfinished messages.
//! - Claims commit synchronously, because a shard move by logical replication waits only for WAL
//!   that has been written.

mod discovery;
pub(super) mod doctor;
pub(super) mod guard;
mod migrate;
pub(crate) mod statements;

pub use discovery::{Node, Placement, Shard, Shards, shards};
pub use doctor::examine_cluster;
pub use migrate::{migrate, print_migration};

/// The longest name of the outbox table, in bytes. Citus appends a shard's ID to the names of its
/// tables and indexes, and would hash those that get too long.
pub const TABLE_BYTES_MAX: usize = 30;
