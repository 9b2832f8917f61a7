//! `outboxd environment`: shows an outbox's stamp, stamps it, or adopts a copy.

use std::collections::BTreeSet;

use anyhow::bail;
use clap::{Args, Subcommand};
use outboxd_admin::operations::bulk::{Broken, Done};
use outboxd_admin::operations::environment::{self, NAME_CHARS_MAX};
use outboxd_admin::operations::format::counted;
use outboxd_store::OutboxAdmin;

use super::change::{self, ChangeGuard, Effect};
use super::options::Global;
use super::progress::Progress;
use super::{outbox, output, settings, user};
use crate::config::database_name::whole_name;
use crate::config::{Config, OutboxConfig, WrongSettings};

#[derive(Debug, Subcommand)]
pub enum EnvironmentCommand {
    /// Show the environment that the outbox is stamped with
    Show,
    /// Stamp the outbox with the configured environment. Relays with another one, or none, then refuse it and its copies
    Stamp,
    /// Take over a copy of another environment's outbox. Without a configured environment, this removes the stamp
    Adopt(AdoptArgs),
}

#[derive(Debug, Args)]
pub struct AdoptArgs {
    /// Discard the messages that were waiting when the copy was made
    #[arg(long)]
    discard_waiting: bool,
    /// Disable all customer endpoints
    #[arg(long)]
    disable_endpoints: bool,
    /// Skip the confirmation. Scripts need this
    #[arg(long, short)]
    yes: bool,
}

pub async fn environment(global: &Global, command: EnvironmentCommand) -> anyhow::Result<()> {
    let own = settings::load_plain(global)?.environment;
    if own.as_ref().is_some_and(|name| name.chars().count() > NAME_CHARS_MAX) {
        return Err(WrongSettings::one(format!("environment is too long; use at most {NAME_CHARS_MAX} characters")));
    }
    match command {
        EnvironmentCommand::Show => {
            change::each(global, Effect::None, async |store: &dyn OutboxAdmin| show(store).await).await
        }
        EnvironmentCommand::Stamp => {
            change::each(global, Effect::Reversible, async |store: &dyn OutboxAdmin| stamp(store, own.as_deref()).await)
                .await
        }
        EnvironmentCommand::Adopt(args) => adopt_all(global, &args).await,
    }
}

async fn show(store: &dyn OutboxAdmin) -> anyhow::Result<()> {
    output::line(match store.environments().await?.first() {
        Some(stamp) => format!("the outbox belongs to the environment {stamp:?}"),
        None => "the outbox has no stamp, so any relay delivers from it".into(),
    });
    Ok(())
}

async fn stamp(store: &dyn OutboxAdmin, own: Option<&str>) -> anyhow::Result<()> {
    let Some(name) = own else {
        return Err(WrongSettings::one(
            "no environment is configured; set environment in outboxd.toml, or OUTBOXD_ENVIRONMENT",
        ));
    };
    let change = async { Ok(store.stamp(own).await.map(|()| Done { changed: 1, more: false })?) };
    user::person().changes(store, "stamp", &format!("environment {name:?}"), change).await?;
    show(store).await
}

async fn adopt_all(global: &Global, args: &AdoptArgs) -> anyhow::Result<()> {
    let guard = ChangeGuard::new(global)?;
    check_database_is_the_files(global, &guard.config)?;
    guard.config.environment.as_deref().into_iter().for_each(outboxd_store::name_connections);
    let mut outboxes = guard.select().await?;
    // A tenant without a stamp counts as a copy only until a sibling is adopted, so those come first.
    let mut stamped = BTreeSet::new();
    for target in &outboxes.targets {
        if target.handle.1.admin.environments().await.is_ok_and(|stamps| !stamps.is_empty()) {
            stamped.insert(target.name.clone());
        }
    }
    outboxes.targets.sort_by_key(|target| stamped.contains(&target.name));
    change::one_after_another(outboxes, async |outbox: &OutboxConfig, store: &dyn OutboxAdmin| {
        adopt(&guard, outbox, store, args).await
    })
    .await
}

/// A script that has just dumped `DATABASE_URL` may still have it set, and that variable wins over the file.
fn check_database_is_the_files(global: &Global, config: &Config) -> anyhow::Result<()> {
    // The user counts, since a pooler may choose the database by it.
    let used = whole_name(&config.database);
    let named = match settings::database_in_file(global) {
        _ if config.ignores_outboxes => "its own [outboxes]".into(),
        Some(url) if whole_name(url.trim()) != used => whole_name(url.trim()),
        _ => return Ok(()),
    };
    let from = &config.database_from;
    bail!(
        "the configuration file names {named}, but {from} names {used}; nothing was changed, so run this again without {from}"
    )
}

async fn adopt(
    guard: &ChangeGuard<'_>,
    outbox: &OutboxConfig,
    store: &dyn OutboxAdmin,
    args: &AdoptArgs,
) -> anyhow::Result<()> {
    let own = guard.config.environment.as_deref();
    let stamp = guard.owner(outbox, store).await?.other();
    // With production's own configuration, or in a shell that lacks its variable, the command must not discard its messages.
    if (args.discard_waiting || args.disable_endpoints) && (own.is_none() || stamp.is_none()) {
        bail!(
            "this outbox may be no copy: that needs a configured environment, and another one in the stamp; nothing was changed"
        );
    }
    let options = outbox::options(&guard.config, outbox)?;
    if own.is_some()
        && let Some(address) = outboxd_store::foreign_relay(&options, !guard.config.outboxes.is_empty()).await?
    {
        bail!(
            "a relay at {address} uses {}, so it may be the original; nothing was changed. If it is a copy, stop that relay first",
            outbox.described()
        );
    }
    change::announce(outbox);
    let from = stamp.map_or("no other environment's stamp".into(), |stamp| format!("the stamp {stamp:?}"));
    user::confirm(&format!("This outbox has {from}. Is it a copy, and not the original?"), args.yes)?;
    // The stamp changes last, so that no relay delivers before the copy is harmless.
    let change = async {
        if args.discard_waiting {
            let progress = Progress::new("discarding");
            let discarded = environment::discard_waiting(store, &|count| progress.at(count)).await?;
            drop(progress);
            output::line(format!("discarded {}", counted(discarded, "waiting message")));
        }
        if args.disable_endpoints {
            output::line(format!("disabled {}", counted(environment::disable_endpoints(store).await?, "endpoint")));
        }
        if let Some(own) = own {
            // What the original has delivered says nothing about this environment's plugins.
            store.deploys()?.add_loaded_plugin(own, None).await?;
        }
        store.stamp(own).await?;
        Ok::<_, Broken>(Done { changed: 1, more: false })
    };
    user::person().changes(store, "adopt", &format!("an outbox with {from}"), change).await?;
    show(store).await
}
