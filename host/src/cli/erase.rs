//! `outboxd purge` with a filter: erases the messages that match, and their copies.

use std::ops::Range;

use anyhow::bail;
use outboxd_admin::operations::erase_plan::ErasePlan;
use outboxd_admin::operations::format::counted;
use outboxd_store::{OutboxAdmin, Verdict};

use super::args::PurgeArgs;
use super::change::{self, Effect};
use super::doctor::manifests::PluginFolder;
use super::options::Global;
use super::progress::Progress;
use super::{filters, output, settings, user};
use outboxd_config::WrongSettings;

/// Erases the messages that match the filters in `args`. `old_enough` comes from `--older-than`.
pub async fn run(global: &Global, args: &PurgeArgs, old_enough: Range<i64>) -> anyhow::Result<()> {
    let terms = args.filters.terms();
    let mut routing = filters::routing(global)?;
    if !terms.values("tenant").is_empty() {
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
        routing = plugins;
    }
    let mut plan =
        ErasePlan::new(&terms, routing, args.include_waiting).map_err(WrongSettings::one)?;
    let time_ms = &mut plan.filter.search.time_ms;
    time_ms.end = time_ms.end.min(old_enough.end);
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
    if found.spared > 0 {
        output::note(&format!(
            "keeping {} with that text only inside a longer word or number; list those with \"outboxd ls --text\", and purge them by --id",
            counted(found.spared, "message")
        ));
    }
    let mut count = counted(found.count(), "message");
    if found.follow_ups > 0 {
        count += &format!(" ({})", counted(found.follow_ups, "follow-up"));
    }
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
