//! An outbox on Citus.
//!
//! Citus cannot plan a claim through the coordinator, so each shard is an outbox of its own, on its worker. `discovery.rs`
//! finds the shards, `statements.rs` points PostgreSQL's statements at one, and `guard.rs` keeps them off the stale copy
//! that a move leaves behind.
//!
//! `seq` is not a sequence here, since each node has its own range. It is the time, raised above the key's unfinished
//! messages. Claims commit synchronously, because a move by logical replication waits only for the WAL that is written.

mod discovery;
pub(super) mod doctor;
pub(super) mod guard;
mod migrate;
pub(crate) mod statements;

pub use discovery::{Node, Placement, Shard, Shards, shards};
pub use doctor::examine_cluster;
pub use migrate::{migrate, print_migration};

/// The longest name of the outbox table. Citus appends a shard's ID to the names of its tables and indexes, and would hash
/// those that get too long. Bytes.
pub const TABLE_BYTES_MAX: usize = 30;
