//! `outboxd plugin check DIR`: loads a plugin folder as a relay does, and fails if a relay would
//! reject anything in it.

use std::path::Path;

use anyhow::bail;
use outboxd_plugin::{FolderCheck, PluginHost, PluginInfo, PluginOptions, Pooling};
use serde_json::json;
use tracing::instrument::WithSubscriber as _;
use tracing::subscriber::NoSubscriber;

use crate::cli::options::Global;
use crate::cli::{output, settings};
use outboxd_config::WrongSettings;

pub async fn check(global: &Global, dir: &Path, json: bool) -> anyhow::Result<()> {
    let FolderCheck { plugins, errors, warnings, .. } = load(global, dir).await?;
    if json {
        output::json(&json!({ "plugins": plugins, "errors": errors, "warnings": warnings }))?;
    } else {
        plugins.iter().for_each(|plugin| output::line(describe(plugin)));
        errors.iter().for_each(|error| output::line(format!("FAILED  {error}")));
        warnings.iter().for_each(|warning| output::line(format!("WARNING {warning}")));
    }
    if !errors.is_empty() || plugins.iter().any(|plugin| plugin.error.is_some()) {
        bail!("a relay would not load everything in {dir:?}");
    }
    Ok(())
}

/// Returns the errors for which a relay would stop a plugin in `dir` that has delivered.
pub async fn errors(global: &Global, dir: &Path) -> anyhow::Result<Vec<String>> {
    let FolderCheck { plugins, mut errors, twins, .. } = load(global, dir).await?;
    for PluginInfo { name, file, error, .. } in plugins {
        errors.extend(
            error.filter(|_| !twins.contains(&name)).map(|error| format!("{file}: {error}")),
        );
    }
    Ok(errors)
}

async fn load(global: &Global, dir: &Path) -> anyhow::Result<FolderCheck> {
    let config = settings::load_for_checks(global)?;
    let mut options =
        PluginOptions { dir: dir.into(), ..outboxd_daemon::plugin_options(&config, vec![]) };
    options.sandbox.pooling = Pooling::Off;
    if !settings::path(global).exists() {
        // The relay's configuration is not known here.
        options.allows_endpoints = Ok(());
    }
    // Logging is turned off, because it would repeat each finding that is returned.
    let checked = PluginHost::check(options).with_subscriber(NoSubscriber::default()).await;
    checked.map_err(WrongSettings::one)
}

fn describe(PluginInfo { name, file, topics, hosts, error, .. }: &PluginInfo) -> String {
    match error {
        Some(error) => format!("FAILED  {file}: {error}"),
        None if hosts.is_empty() => format!("ok      {name} handles {}", topics.join(" ")),
        None => {
            format!("ok      {name} handles {} and reaches {}", topics.join(" "), hosts.join(" "))
        }
    }
}
