//! Hot reload: turns the files in the plugin folder into running plugins.
//!
//! [`watch`] decides when the [`loader`] runs, and [`scan`] reads the files. The [`validator`] checks changed plugins
//! against the [`Trust`] policy and runs their test cases. [`swap`] then activates them atomically. Rejected files are
//! listed in [`problems`].
//!
//! Fan-out follows the [`manifests`], not the plugins that have loaded. [`subscriptions`] decides when a subscription
//! ends.

mod built_in;
mod loader;
mod manifests;
mod missing;
mod overrides;
mod pending;
mod problems;
mod scan;
mod subscriptions;
mod swap;
mod validator;
mod watch;

pub(crate) use loader::Loader;
pub use manifests::{Flaw, ManifestFile, ManifestRules};
pub use outboxd_files::{MinisignKey, Trust, is_plugin, read_one};
pub(crate) use problems::Problem;
pub use validator::MissingInsert;
pub(crate) use validator::{Validator, prepare};
pub use watch::{Watch, try_watching};
