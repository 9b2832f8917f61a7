//! `outboxd purge` with a filter: erases a topic's, a key's or a tenant's messages.

use anyhow::bail;
use clap::Args;
use outboxd_admin::operations::erase::Erasure;
use outboxd_admin::operations::erase_plan::ErasePlan;
use outboxd_admin::operations::format::counted;
use outboxd_store::{OutboxAdmin, Search, Verdict};

use super::args::PurgeArgs;
use super::change::{self, Effect};
use super::doctor::manifests::PluginFolder;
use super::options::{Global, name_and_value};
use super::progress::Progress;
use super::{filters, output, settings, user};
use crate::config::WrongSettings;

const HEADING: &str = "Filters (a message must match all; its copies match too)";

#[derive(Debug, Args)]
#[group(id = "erase")]
pub struct EraseFilters {
    /// Only messages of this topic. Repeat to match any of several
    #[arg(long, help_heading = HEADING)]
    topic: Vec<String>,
    /// Only messages with this key. Repeat to match any of several
    #[arg(long, help_heading = HEADING)]
    key: Vec<String>,
    /// Only messages with this header. Repeat to require several
    #[arg(long, value_name = "NAME=VALUE", value_parser = name_and_value, help_heading = HEADING)]
    header: Vec<(String, String)>,
    /// Only messages of this tenant, as the plugins with customer endpoints read it
    #[arg(long, help_heading = HEADING)]
    tenant: Option<String>,
    /// Only the messages and copies that this plugin gets. Repeat to match any of several
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    plugin: Vec<String>,
    /// Only the copies for the endpoint with this ID. Repeat to match any of several
    #[arg(long, value_name = "ID", help_heading = HEADING)]
    endpoint: Vec<String>,
}

impl EraseFilters {
    pub fn is_empty(&self) -> bool {
        [&self.topic, &self.key, &self.plugin, &self.endpoint]
            .iter()
            .all(|values| values.is_empty())
            && self.header.is_empty()
            && self.tenant.is_none()
    }
}

/// Erases the messages that match the filters in `args`. `search` contains only the conditions from
/// `--state` and `--older-than`.
pub async fn run(global: &Global, args: &PurgeArgs, search: Search) -> anyhow::Result<()> {
    let EraseFilters { topic, key, header, tenant, plugin, endpoint } = &args.filters;
    let search = Search {
        topics: topic.clone(),
        keys: key.clone(),
        headers: header.iter().cloned().collect(),
        ..search
    };
    // The search keeps one value for each header's name.
    if search.headers.len() < header.len() {
        return Err(WrongSettings::one(
            "a header is named twice; run the command once for each value",
        ));
    }
    let mut erasure = Erasure { search, tenant: None };
    if let Some(tenant) = tenant {
        // Only the manifests say where a message names its tenant, so none of them may be missing.
        let config = settings::load_for_command(global)?;
        let folder = PluginFolder::read(&config);
        let validity = folder.check_manifests();
        let plugins = folder.routing;
        if validity.verdict == Verdict::Fail {
            return Err(WrongSettings::one(format!(
                "--tenant needs every manifest to be valid: {}",
                validity.found
            )));
        }
        if plugins.iter().all(|plugin| plugin.tenant.is_none()) {
            return Err(WrongSettings::one(format!(
                "no manifest in {:?} has `endpoints`, which says where a message names its tenant; use --header or --key",
                config.plugins
            )));
        }
        erasure.tenant = Some((tenant.clone(), plugins));
    }
    let routing = if plugin.is_empty() { Vec::new() } else { filters::routing(global)? };
    let recipients =
        ErasePlan::recipients(plugin, endpoint, &routing).map_err(WrongSettings::one)?;
    let plan = ErasePlan { filter: erasure, recipients, includes_waiting: args.include_waiting };
    change::for_each_outbox(
        global,
        Effect::destructive_unless(args.dry_run),
        async |store: &dyn OutboxAdmin| erase_in(store, &plan, args).await,
    )
    .await
}

/// Finds the matching messages in one outbox, asks for confirmation, and deletes them.
async fn erase_in(
    store: &dyn OutboxAdmin,
    plan: &ErasePlan,
    args: &PurgeArgs,
) -> anyhow::Result<()> {
    let progress = Progress::new("searching");
    let found = plan
        .select(store, &|count| progress.set_count(count))
        .await
        .map_err(change::command_error)?;
    drop(progress);
    if found.waiting > 0 && !args.include_waiting {
        output::note(&format!(
            "keeping {}; add --include-waiting to delete those too",
            counted(found.waiting, "waiting message")
        ));
    }
    let count = counted(found.count(), "message");
    if args.dry_run {
        output::line(format!("would delete {count}; nothing was changed"));
        return Ok(());
    }
    if found.count() > 0 {
        user::confirm(&format!("Delete {count} permanently?"), args.yes)?;
    }
    let progress = Progress::new("deleting");
    let (done, warnings) =
        plan.carry_out(store, &user::operator(), found, &|count| progress.set_count(count)).await?;
    drop(progress);
    warnings.iter().for_each(|warning| output::note(warning));
    output::line(format!("{} deleted", counted(done.changed, "message")));
    if done.more {
        bail!("matching messages are still being published; stop that, and run the command again");
    }
    Ok(())
}
