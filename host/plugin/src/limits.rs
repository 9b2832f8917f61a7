//! The limits of a call, and the engine's hard limits that no manifest can raise.

pub use outboxd_files::{Limits, MEMORY_BYTES_MAX};

/// The most elements that a plugin may have in one WebAssembly table.
pub(crate) const TABLE_ELEMENTS_MAX: usize = 100_000;

/// The most tables and memories in one component. Each pool slot reserves this many, so that one
/// guest cannot use up another's.
pub(crate) const TABLES_MAX: u32 = 64;
pub(crate) const MEMORIES_MAX: u32 = 8;
