//! Plugins: from a file in a folder to a sandboxed call.
//!
//! ```text
//! folder/     notices a new file, checks it, and lets it serve
//! compile/      turns its component into machine code
//! cache/        keeps the code, and the last good version, for the next start
//! manifest/     reads its topics, grants and limits
//! serving/    routes a topic's messages to the version that serves, and judges that version's health
//! sandbox/    hands one message to the guest, bounds the call, and judges its end
//! egress/       guards everything that the guest sends
//! secrets/      holds the secrets and signs for the guest
//! ```
//!
//! The rest of the program uses [`PluginHost`], the plugins of a folder, or [`OnePlugin`], a single component.
//!
//! Absent on purpose: the database, and the decision what becomes of a message.

mod cache;
mod candidates;
mod compile;
pub mod egress;
mod folder;
#[doc(hidden)]
pub mod fuzzing;
#[cfg(test)]
#[path = "../../../tests/sandbox/guest.rs"]
#[allow(dead_code, reason = "the black-box tests use more of it")]
mod guest;
mod limits;
mod manifest;
mod one_plugin;
mod plugin_host;
mod plugin_info;
mod sandbox;
mod secrets;
mod serving;

pub use candidates::Candidates;
pub use compile::{COMPONENT_BYTES_MAX, ChildCompiler, Compiler, Content, child_main};
pub(crate) use compile::{Kind, kind, one_line};
pub use egress::{BrokerSend, Exchange};
pub(crate) use folder::read_one;
pub use folder::{
    Flaw, Golden, ManifestFile, ManifestRules, MinisignKey, MissingInsert, Trust, Watch, is_plugin, read_goldens,
    try_watching,
};
pub use limits::{Limits, MEMORY_BYTES_MAX};
pub use manifest::{Ceiling, Grants, Manifest, Profile, Rollout, destinations, networks, peers};
pub use one_plugin::{Invoked, Measured, OnePlugin};
pub use plugin_host::{PluginHost, PluginOptions};
pub use plugin_info::{CanaryInfo, LimitsInfo, PluginInfo};
pub use sandbox::{Pooling, SandboxOptions};
pub use secrets::{Secrets, webhook_signatures};

/// The engine that runs the guests.
pub const ENGINE_NAME: &str = "wasmtime";

/// The version of the engine in this program.
pub const ENGINE_VERSION: &str = env!("OUTBOXD_WASMTIME");

/// The oldest engine without a known hole that a plugin could reach.
pub const ENGINE_VERSION_MIN: &str = "48.0.11";
