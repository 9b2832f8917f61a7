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
use crate::config::WrongSettings;

pub async fn check(global: &Global, dir: &Path, json: bool) -> anyhow::Result<()> {
    let config = settings::load_for_checks(global)?;
    let mut options =
        PluginOptions { dir: dir.into(), ..crate::daemon::plugin_options(&config, vec![]) };
    options.sandbox.pooling = Pooling::Off;
    // Logging is turned off, because it would repeat each finding that is printed below.
    let checked = PluginHost::check(options).with_subscriber(NoSubscriber::default()).await;
    let FolderCheck { plugins, errors, warnings, .. } = checked.map_err(WrongSettings::one)?;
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

fn describe(PluginInfo { name, file, topics, hosts, error, .. }: &PluginInfo) -> String {
    match error {
        Some(error) => format!("FAILED  {file}: {error}"),
        None if hosts.is_empty() => format!("ok      {name} handles {}", topics.join(" ")),
        None => {
            format!("ok      {name} handles {} and reaches {}", topics.join(" "), hosts.join(" "))
        }
    }
}
