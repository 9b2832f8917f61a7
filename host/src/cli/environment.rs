//! `outboxd environment`: keeps a copy of a database from delivering the original's messages.
//!
//! `stamp` records the name of the configured environment in the outbox, so a dump contains it too.
//! Relays of other environments then refuse the outbox. `adopt` takes over a restored copy by
//! replacing its stamp.

use std::collections::BTreeSet;

use anyhow::bail;
use clap::{Args, Subcommand};
use outboxd_admin::operations::bulk::{ChangeError, Done};
use outboxd_admin::operations::environment::{self, NAME_CHARS_MAX, allows_capture};
use outboxd_admin::operations::format::counted;
use outboxd_store::OutboxAdmin;

use super::change::{self, ChangeGuard, Effect};
use super::options::Global;
use super::progress::Progress;
use super::{outbox, output, settings, user};
use outboxd_config::database_name::canonical_name;
use outboxd_config::{Config, OutboxConfig, WrongSettings};

#[derive(Debug, Subcommand)]
pub enum EnvironmentCommand {
    /// Show the environment that the outbox is stamped with
    Show,
    /// Stamp the outbox with the configured environment. Relays with another one, or none, then
    /// refuse it and its copies
    Stamp {
        /// Don't ask before stamping an outbox that has delivered messages as development or test
        #[arg(long, short)]
        yes: bool,
    },
    /// Take over a copy of another environment's outbox. Without a configured environment, this
    /// removes the stamp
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
    /// Keep the waiting messages or the endpoints that no other option covers. Relays then send to
    /// the original's targets and customers
    #[arg(long)]
    keep_sending: bool,
    /// Skip the confirmation. Scripts need this
    #[arg(long, short)]
    yes: bool,
}

pub async fn environment(global: &Global, command: EnvironmentCommand) -> anyhow::Result<()> {
    let configured = settings::load_for_command(global)?.environment;
    if configured.as_ref().is_some_and(|name| name.chars().count() > NAME_CHARS_MAX) {
        return Err(WrongSettings::one(format!(
            "environment is too long; use at most {NAME_CHARS_MAX} characters"
        )));
    }
    match command {
        EnvironmentCommand::Show => {
            change::for_each_outbox_of_any_version(
                global,
                Effect::None,
                async |store: &dyn OutboxAdmin| show(store).await,
            )
            .await
        }
        EnvironmentCommand::Stamp { yes } => {
            let Some(name) = configured else {
                return Err(WrongSettings::one(
                    "no environment is configured; set environment in outboxd.toml, or OUTBOXD_ENVIRONMENT",
                ));
            };
            change::for_each_outbox_of_any_version(
                global,
                Effect::Destructive,
                async |store: &dyn OutboxAdmin| {
                    if !yes {
                        confirm_if_in_use(store, &name).await?;
                    }
                    stamp(store, &name).await
                },
            )
            .await
        }
        EnvironmentCommand::Adopt(args) => adopt_all(global, &args).await,
    }
}

async fn show(store: &dyn OutboxAdmin) -> anyhow::Result<()> {
    output::line(match store.environments().await?.first() {
        Some(stamp) => format!("the outbox belongs to the environment {stamp:?}"),
        None => "the outbox has no stamp".into(),
    });
    Ok(())
}

/// Asks before an outbox that may be production's gets a stamp that allows `run --capture`.
async fn confirm_if_in_use(store: &dyn OutboxAdmin, name: &str) -> anyhow::Result<()> {
    if !allows_capture(name)
        || !store.environments().await?.is_empty()
        || !environment::has_delivered(store).await?
    {
        return Ok(());
    }
    let risk = format!(
        "This outbox has delivered messages, so it may be production's. The stamp {name:?} stops every relay of another environment, or of none."
    );
    let has_yes = false;
    user::confirm(&format!("{risk} Stamp it?"), has_yes)
}

async fn stamp(store: &dyn OutboxAdmin, name: &str) -> anyhow::Result<()> {
    let change =
        async { Ok(store.stamp(Some(name)).await.map(|()| Done { changed: 1, more: false })?) };
    // `changes` runs the change, and records it in the audit log.
    user::operator().changes(store, "stamp", &format!("environment {name:?}"), change).await?;
    show(store).await
}

async fn adopt_all(global: &Global, args: &AdoptArgs) -> anyhow::Result<()> {
    let guard = ChangeGuard::new(global)?;
    check_database_matches_file(global, &guard.config)?;
    // `adopt` looks for other environments' relays by their connections' names, so name ours.
    if let Some(configured) = &guard.config.environment {
        outboxd_store::name_connections(configured);
    }
    let mut outboxes = guard.open_explicitly_selected().await?;
    // A discovery query can find many outboxes, and one without a stamp inherits the stamp of the
    // others. Once those are adopted, it would no longer be recognized as a copy. So adopt the
    // outboxes without a stamp first.
    let mut stamped = BTreeSet::new();
    for target in &outboxes.targets {
        let (_, store) = &target.handle;
        if store.admin.environments().await.is_ok_and(|stamps| !stamps.is_empty()) {
            stamped.insert(target.name.clone());
        }
    }
    outboxes.targets.sort_by_key(|target| stamped.contains(&target.name));
    change::run_sequentially(outboxes, async |outbox: &OutboxConfig, store: &dyn OutboxAdmin| {
        adopt(&guard, outbox, store, args).await
    })
    .await
}

/// Fails if a flag or a variable overrides the database in the configuration file. A script that
/// has just dumped `DATABASE_URL` may still have it set, and would adopt the original.
fn check_database_matches_file(global: &Global, config: &Config) -> anyhow::Result<()> {
    // The comparison includes the user name, because a pooler may choose the database by it.
    let used = canonical_name(&config.database);
    // The file's URL may have got its password from `DATABASE_URL`.
    let without_passwords =
        |url: &str| canonical_name(url).replace(":…@", "@").replace("&password=…", "");
    let in_file = match settings::database_in_file(global) {
        // The file has `[outboxes]`, which the override replaces.
        _ if config.ignores_outboxes => "its own [outboxes]".into(),
        Some(url) if without_passwords(url.trim()) != without_passwords(&config.database) => {
            canonical_name(url.trim())
        }
        _ => return Ok(()),
    };
    let from = &config.database_from;
    bail!(
        "the configuration file names {in_file}, but {from} names {used}; nothing was changed, so run this again without {from}"
    )
}

/// Fails if waiting messages or enabled endpoints would remain.
async fn check_nothing_is_sent(store: &dyn OutboxAdmin, args: &AdoptArgs) -> anyhow::Result<()> {
    let (what, option) =
        if !args.discard_waiting && store.stats().await?.iter().any(|topic| topic.live() > 0) {
            ("its waiting messages", "--discard-waiting")
        } else if !args.disable_endpoints && environment::has_enabled_endpoints(store).await? {
            ("to its customers' endpoints", "--disable-endpoints")
        } else {
            return Ok(());
        };
    bail!(
        "this environment's relays would send {what}; add {option}, or --keep-sending if you mean that; nothing was changed"
    )
}

/// Checks that the outbox is a copy, asks for confirmation, and replaces its stamp.
async fn adopt(
    guard: &ChangeGuard<'_>,
    outbox: &OutboxConfig,
    store: &dyn OutboxAdmin,
    args: &AdoptArgs,
) -> anyhow::Result<()> {
    let configured = guard.config.environment.as_deref();
    // The outbox's stamp, if it names another environment than the configured one.
    let other_stamp = guard.owner(outbox, store).await?.other();
    // Messages are discarded only if the outbox is clearly a copy. Otherwise, running this with
    // production's own configuration, or without its environment variable, would discard
    // production's messages.
    let is_destructive = args.discard_waiting || args.disable_endpoints;
    let is_clearly_copy = configured.is_some() && other_stamp.is_some();
    if is_destructive && !is_clearly_copy {
        bail!(
            "this outbox may not be a copy: these options require a configured environment, and a different one in the stamp; nothing was changed. A copy without a stamp first needs \"OUTBOXD_ENVIRONMENT=original outboxd environment stamp\""
        );
    }
    let options = outbox::command_options(&guard.config, outbox)?;
    // An outbox that another environment's relay is connected to may be the original. With
    // `[outboxes]`, one connection can serve many, so it counts whichever outbox it used last.
    let may_share_connections = !guard.config.outboxes.is_empty();
    if configured.is_some()
        && let Some(address) = outboxd_store::foreign_relay(&options, may_share_connections).await?
    {
        bail!(
            "a relay at {address} uses {}, so it may be the original; nothing was changed. If it is a copy, stop that relay first",
            outbox.described()
        );
    }
    // A stamp for capturing is that of a laptop, whose messages have no real customers.
    let may_send_for_others = match &other_stamp {
        Some(stamp) => !allows_capture(stamp),
        None => configured.is_some() && store.environments().await?.is_empty(),
    };
    if may_send_for_others && !args.keep_sending {
        check_nothing_is_sent(store, args).await?;
    }
    change::note_database(outbox);
    let question = match &other_stamp {
        Some(stamp) if allows_capture(stamp) && !is_destructive => "Take it over?",
        _ => "Is it a copy, and not the original?",
    };
    let old_stamp = other_stamp
        .map_or("no other environment's stamp".into(), |stamp| format!("the stamp {stamp:?}"));
    user::confirm(&format!("This outbox has {old_stamp}. {question}"), args.yes)?;
    // The stamp changes last, so that no relay delivers before the messages are discarded and the
    // endpoints are disabled.
    let change = async {
        if args.discard_waiting {
            let progress = Progress::new("discarding");
            let discarded =
                environment::discard_waiting(store, &|count| progress.set_count(count)).await?;
            drop(progress);
            output::line(format!("discarded {}", counted(discarded, "waiting message")));
        }
        if args.disable_endpoints {
            output::line(format!(
                "disabled {}",
                counted(environment::disable_endpoints(store).await?, "endpoint")
            ));
        }
        store.stamp(configured).await?;
        Ok::<_, ChangeError>(Done { changed: 1, more: false })
    };
    user::operator()
        .changes(store, "adopt", &format!("an outbox with {old_stamp}"), change)
        .await?;
    show(store).await
}
