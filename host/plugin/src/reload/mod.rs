//! Hot reload: turns the files in the plugin folder into running plugins.
//!
//! [`watch`] decides when the [`loader`] runs, [`scan`] reads the files, and [`changes`] waits
//! until they are complete. Each changed plugin has a [`state`], and loads in its own task: the
//! [`validator`] checks it against the [`Trust`] policy and runs its test cases. [`activation`]
//! waits for [`related`] plugins, and [`swap`] resolves conflicts. Rejected files are listed in
//! [`problems`].
//!
//! Fan-out follows the [`manifests`], not the plugins that have loaded. [`subscriptions`] decides
//! when a subscription ends.

mod activation;
mod built_in;
mod changes;
mod loader;
mod manifests;
mod overrides;
mod problems;
mod related;
mod scan;
mod state;
mod subscriptions;
mod swap;
mod validator;
mod warnings;
mod watch;

pub(crate) use loader::{Loader, ScanScope};
pub use manifests::{Flaw, ManifestFile, ManifestRules};
pub use outboxd_files::{MinisignKey, Trust, is_plugin, read_one};
pub(crate) use problems::Problem;
pub(crate) use scan::CANDIDATES_FOLDER;
pub use validator::CheckPrivileges;
pub(crate) use validator::{Validator, prepare};
pub use watch::{Watch, try_watching};
