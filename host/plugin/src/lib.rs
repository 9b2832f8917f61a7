//! Plugins: from a file in a folder to a sandboxed call. This is the only crate that uses wasmtime.
//!
//! ```text
//! reload/      watches the folder, validates changed files, and swaps them in
//! compile/     turns a component into machine code
//! cache/       keeps that code, and the last good version, for the next start
//! test_cases/  runs a plugin's test cases before it is deployed
//! serving/     routes a topic to a version, and tracks that version's health
//! runtime/     runs one call within its limits, and decides its outcome
//! imports/     the host functions that a guest can call, one file per WIT interface
//! ```
//!
//! Other crates use [`PluginHost`] for a folder of plugins, or [`OnePlugin`] for a single
//! component. `outboxd-files` reads their files and manifests. This crate runs no SQL, and does not
//! decide a message's next state.
//!
//! As in WebAssembly generally, the *guest* is a plugin's code, and the *host* is outboxd. A
//! *version* is one combination of a plugin's code and manifest, identified by its digest.

mod bundle;
mod cache;
mod candidates;
mod compile;
mod declaration;
mod declared;
pub mod fuzzing;
#[cfg(test)]
#[path = "../../../tests/sandbox/guest.rs"]
#[allow(dead_code, reason = "the black-box tests use more of it")]
mod guest;
mod imports;
mod limits;
mod one_plugin;
mod order_check;
mod outboxes;
mod plugin_host;
mod plugin_info;
mod rejection;
mod reload;
mod runtime;
mod serving;
mod sightings;
mod store;
mod test_cases;
mod twins;

use outboxd_files::manifest;

pub use bundle::Bundle;
pub use candidates::Candidates;
pub use compile::{ChildCompiler, Compiler, Content, child_main};
pub use compile::{Kind, error_chain, kind};
pub use limits::{Limits, MEMORY_BYTES_MAX};
pub use manifest::{
    Ceiling, Grants, Manifest, Profile, Rollout, credential_allowlist, destinations, networks,
    peers,
};
pub use one_plugin::{Invoked, Measured, OnePlugin};
pub use one_plugin::{Responses, Run};
pub use outboxd_egress as egress;
pub use outboxd_egress::secrets::{Secrets, webhook_signatures};
pub use outboxd_egress::{BrokerSend, Exchange};
pub use outboxd_files::COMPONENT_BYTES_MAX;
pub use outboxes::AttachedOutbox;
pub use plugin_host::{FolderCheck, PluginHost, PluginOptions};
pub use plugin_info::{CanaryInfo, LimitsInfo, PluginInfo};
pub use reload::read_one;
pub use reload::{
    CheckPrivileges, Flaw, ManifestFile, ManifestRules, MinisignKey, Trust, Watch, is_plugin,
    try_watching,
};
pub use runtime::script::EngineState;
pub use runtime::{POOLED_CALLS_MAX, Pooling, SandboxOptions};
pub use serving::OverrideGuard;
pub use store::PluginStore;
pub use test_cases::{TestCase, read_test_cases};

/// The engine that runs the guests.
pub const ENGINE_NAME: &str = "wasmtime";

/// The version of the engine in this program.
pub const ENGINE_VERSION: &str = env!("OUTBOXD_WASMTIME");

/// The oldest version of the engine that has no known vulnerability that a plugin could exploit.
pub const ENGINE_VERSION_MIN: &str = "48.0.11";
