//! `outboxd environment`: shows an outbox's stamp, stamps it, or adopts a copy.

use anyhow::bail;
use clap::{Args, Subcommand};
use outboxd_admin::operations::bulk::{Broken, Done};
use outboxd_admin::operations::environment::{self, NAME_CHARS_MAX};
use outboxd_admin::operations::format::counted;
use outboxd_store::OutboxAdmin;

use super::options::Global;
use super::progress::Progress;
use super::{outbox, output, settings, user};
use crate::config::WrongSettings;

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
    let run = async |store: &dyn OutboxAdmin| match &command {
        EnvironmentCommand::Show => show(store).await,
        EnvironmentCommand::Stamp => stamp(store, own.as_deref()).await,
        EnvironmentCommand::Adopt(args) => adopt(store, own.as_deref(), args).await,
    };
    outbox::change(global, run).await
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
    environment::check(store, own).await?;
    let change = async { Ok(store.stamp(own).await.map(|()| Done { changed: 1, more: false })?) };
    user::person().changes(store, "stamp", &format!("environment {name:?}"), change).await?;
    show(store).await
}

async fn adopt(store: &dyn OutboxAdmin, own: Option<&str>, args: &AdoptArgs) -> anyhow::Result<()> {
    let stamp = environment::foreign_stamp(store, own).await?;
    // With production's own configuration, or in a shell that lacks its variable, the command must not discard its messages.
    if (args.discard_waiting || args.disable_endpoints) && (own.is_none() || stamp.is_none()) {
        bail!(
            "this outbox may be no copy: that needs a configured environment, and another one in the stamp; nothing was changed"
        );
    }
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
        store.stamp(own).await?;
        Ok::<_, Broken>(Done { changed: 1, more: false })
    };
    user::person().changes(store, "adopt", &format!("an outbox with {from}"), change).await?;
    show(store).await
}
