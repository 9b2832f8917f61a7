//! `outboxd privileges`: prints the `grant` statements that this configuration and these manifests
//! need.

use std::path::PathBuf;

use clap::Args;
use outboxd_store::{Feature, Privileges};

use super::doctor::manifests::PluginFolder;
use super::options::Global;
use super::{outbox, output, settings};
use outboxd_config::{Overrides, Purpose, WrongSettings};
use outboxd_daemon::outbox_options;

#[derive(Debug, Args)]
pub struct PrivilegesArgs {
    /// Role of the relays. On MySQL, write USER or USER@HOST
    #[arg(long, value_name = "ROLE")]
    relay: Option<String>,
    /// Role of the application that publishes
    #[arg(long, value_name = "ROLE")]
    producer: Option<String>,
    /// Role of the application that manages customer endpoints, and can read their secrets
    #[arg(long, value_name = "ROLE")]
    manager: Option<String>,
    /// Plugin directory [default: plugins]
    #[arg(long, value_name = "DIR", env = "OUTBOXD_PLUGINS", hide_env_values = true)]
    plugins: Option<PathBuf>,
}

pub async fn privileges(global: &Global, mut args: PrivilegesArgs) -> anyhow::Result<()> {
    // If no role is named, print the grants for two example roles.
    if [&args.relay, &args.producer, &args.manager].iter().all(|role| role.is_none()) {
        args.relay = Some("relay".into());
        args.producer = Some("producer".into());
    }
    let overrides = Overrides { plugins: args.plugins, ..Overrides::default() };
    let config = &settings::load(global, overrides, Purpose::Outbox)?;
    let cluster = outbox::citus_cluster(config);
    let outbox = match cluster {
        Some(cluster) => cluster.coordinator.clone(),
        None => {
            let (_, outbox) = outbox::require_single(global).await?;
            outbox
        }
    };
    let Some(privileges) = Privileges::of(&outbox_options(config, &outbox)?, cluster.is_some())?
    else {
        return Err(WrongSettings::one(
            "SQLite has no roles; pass --database postgres:// or mysql://".to_owned(),
        ));
    };
    let folder = PluginFolder::read(config);
    if let Some(why) = folder.why_incomplete(config) {
        output::note(&format!("the relay may need more: {why}"));
    }
    let relay_features =
        [&Feature::OF_EVERY_RELAY[..], &folder.features(&outbox, &config.limits)].concat();
    for (role, features) in [
        (args.relay, &relay_features[..]),
        (args.producer, &[Feature::Publishing, Feature::Cancelling]),
        (args.manager, &[Feature::Publishing, Feature::ManagingEndpoints]),
    ] {
        let Some(role) = &role else { continue };
        for feature in features {
            let grants = privileges.grants(*feature, role);
            if !grants.is_empty() {
                output::line(format!("-- For {}\n{};", feature.purpose(), grants.join(";\n")));
            }
        }
    }
    Ok(())
}
