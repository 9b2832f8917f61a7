//! The released function `resolve`. It returns only [`Config`], without the newer settings that
//! `resolve_settings` adds.

use std::path::Path;

use outboxd_base::toml_reader::ConfigError;

use super::{Config, Environment, Overrides, Purpose, resolve_settings};

/// Resolves the configuration. `file` is the text of `outboxd.toml`, with the name that errors
/// show.
pub fn resolve(
    file: Option<(&Path, &str)>,
    overrides: Overrides,
    environment: &Environment,
    purpose: Purpose,
) -> Result<Config, Vec<ConfigError>> {
    resolve_settings(file, overrides, environment, purpose).map(|settings| settings.config)
}
