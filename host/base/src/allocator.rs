//! Lets the other crates reach the global allocator, which only the binary knows.

use std::sync::OnceLock;

static PURGE: OnceLock<fn()> = OnceLock::new();

pub fn set_purge(purge: fn()) {
    PURGE.get_or_init(|| purge);
}

/// Makes the allocator return its free pages to the system.
pub fn purge() {
    PURGE.get().into_iter().for_each(|purge| purge());
}
