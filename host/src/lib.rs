//! outboxd: a transactional-outbox relay whose delivery logic is a sandboxed WebAssembly component.
//!
//! This crate contains the commands, in [`cli`], and re-exports the other crates. `ARCHITECTURE.md`
//! describes them.

pub mod cli;

pub use outboxd_admin as admin;
pub use outboxd_admin::operations::bulk;
pub use outboxd_base::{exact_json, handler, times, toml_reader};
pub use outboxd_brokers as brokers;
pub use outboxd_config as config;
use outboxd_daemon as daemon;
pub use outboxd_daemon::process;
pub use outboxd_plugin as plugin;
#[cfg(feature = "otel")]
pub use outboxd_relay::traces;
pub use outboxd_relay::{delivery as relay, metrics};

/// [`outboxd_relay::maintenance`] under its released names.
pub mod chores {
    pub use outboxd_relay::maintenance::{purge, release_held as unorder};
}

/// [`outboxd_admin::operations`] under its released names.
pub mod operator {
    pub use outboxd_admin::operations::{
        actor as person, dry_run as trial, filter as terms, format as words, *,
    };
}
