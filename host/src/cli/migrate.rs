//! `outboxd migrate`: creates or updates the outbox table, or prints the SQL for that.
//!
//! An entry of `[outboxes]` is one fixed outbox, a Citus cluster, or a query that *discovers*
//! outboxes. An outbox's *stamp* is the name of the environment that it belongs to, such as
//! production. `ChangeGuard` keeps a command from changing an outbox of another environment.

use anyhow::Context as _;
use clap::Args;
use outboxd_admin::operations::across::Unavailable;
use outboxd_admin::operations::environment::Owner;
use outboxd_store::{MessagesTable, Migrated, OutboxError, Printed, Store, StoreOptions, citus};

use super::change::ChangeGuard;
use super::options::Global;
use super::upgrade::Upgrades;
use super::{outbox, output, settings};
use outboxd_config::database_name::without_password;
use outboxd_config::{
    Cluster, Config, MigrateMode, OutboxConfig, OutboxSource, Overrides, Purpose, WrongSettings,
};
use outboxd_daemon::outbox_options;

#[derive(Debug, Default, Args)]
pub struct MigrateArgs {
    /// Print the SQL statements instead of running them
    #[arg(long)]
    pub print: bool,
    /// Leave out begin and commit, for a migration tool that adds its own
    #[arg(long, requires = "print")]
    pub no_transaction: bool,
    /// Print the SQL that removes outboxd's objects instead. The table of messages stays
    #[arg(long, requires = "print")]
    pub down: bool,
    /// With --down, also drop the table of messages
    #[arg(long, requires = "down")]
    pub drop_table: bool,
    /// Take over an existing table that outboxd didn't create
    #[arg(long, conflicts_with = "down")]
    pub adopt: bool,
    /// Does nothing, since every feature is always enabled
    #[arg(long, conflicts_with = "print")]
    pub enable_features: bool,
    /// Add the index that finds delivered messages by key to an upgraded outbox
    #[arg(long, conflicts_with = "print")]
    pub index_keys: bool,
}

pub async fn migrate(global: &Global, args: MigrateArgs) -> anyhow::Result<()> {
    let settings = settings::load(global, Overrides::default(), Purpose::Outbox)?;
    if args.print {
        return print_sql(global, &settings, &args).await;
    }
    let guard = &ChangeGuard::with_config(global, settings);
    let upgrades = Upgrades::new(global, &guard.config);
    let migrated = migrate_all(global, guard, &upgrades, &args).await;
    upgrades.finish().await;
    migrated
}

async fn migrate_all(
    global: &Global,
    guard: &ChangeGuard<'_>,
    upgrades: &Upgrades<'_>,
    args: &MigrateArgs,
) -> anyhow::Result<()> {
    let mut config = guard.config.clone();
    if config.outboxes.is_empty() {
        return migrate_one(guard, upgrades, &config.single_outbox(), args).await;
    }
    // A Citus cluster is migrated through its coordinator, not shard by shard.
    let mut failed = Vec::new();
    for source in &config.outboxes {
        if let OutboxSource::Citus(cluster) = source
            && let Err(error) = migrate_cluster(&config, upgrades, cluster).await
        {
            failed.push(Unavailable { outbox: source.name().into(), error: format!("{error:#}") });
        }
    }
    config.outboxes.retain(|source| !matches!(source, OutboxSource::Citus(_)));

    // Discovered outboxes are migrated only if their settings or `--outbox` ask for that.
    config.outboxes.retain(|source| {
        let is_allowed = matches!(source, OutboxSource::Fixed(_))
            || source.settings().migrate == MigrateMode::Auto
            || global.outbox.is_some();
        if !is_allowed {
            let name = source.name();
            output::note(&format!(
                "{name} is skipped, because its outboxes are discovered; migrate them with --outbox {name}"
            ));
        }
        is_allowed
    });
    let config = &config;
    let mut outboxes = outbox::keep_writable(config, outbox::list(config).await?).await;
    let work = |outbox: OutboxConfig| async move {
        migrate_one(guard, upgrades, &outbox, args)
            .await
            .map_err(|error| OutboxError::broken(format!("{error:#}")))
    };
    // `each` migrates the outboxes. Its result can be ignored, because it moves every outbox that
    // fails to `unavailable`.
    let _ = outboxes.each(work, |_, ()| {}).await;
    failed.append(&mut outboxes.unavailable);
    outbox::fail_if_any(&failed)
}

async fn print_sql(global: &Global, config: &Config, args: &MigrateArgs) -> anyhow::Result<()> {
    let printed = if args.no_transaction { Printed::Statements } else { Printed::Transaction };
    if let Some(cluster) = outbox::citus_cluster(config) {
        if args.down {
            return Err(WrongSettings::one(
                "--down is not supported on Citus; drop the objects that --print lists",
            ));
        }
        let table = outbox_options(config, &cluster.coordinator)?.table;
        output::line(citus::print_migration(&table, &cluster.colocate_with, printed));
        return Ok(());
    }
    let (config, outbox) = outbox::require_single(global).await?;
    if outbox.database_from.is_default() {
        output::note(
            "no database is configured, so this SQL is for SQLite; for another, pass --database postgres:// or mysql://",
        );
    }
    let options = migration_options(&config, &outbox, args)?;
    let messages = if args.drop_table { MessagesTable::Drop } else { MessagesTable::Keep };
    output::line(match args.down {
        true => outboxd_store::print_removal(&options, printed, messages)?,
        false => outboxd_store::print_migrations(&options, printed)?,
    });
    Ok(())
}

fn migration_options(
    config: &Config,
    outbox: &OutboxConfig,
    args: &MigrateArgs,
) -> anyhow::Result<StoreOptions> {
    if args.adopt && !config.has_chosen_retention {
        return Err(WrongSettings::one(
            "retention would also delete the adopted table's own sent rows; choose it in outboxd.toml first, as in \
             retention.delivered = \"never\" or \"7d\"",
        ));
    }
    let options = outbox_options(config, outbox)?;
    // A discovery query may find any table of that name, so its outboxes are never adopted.
    Ok(StoreOptions { adopts: args.adopt && outbox.discovered_as.is_none(), ..options })
}

async fn migrate_cluster(
    config: &Config,
    upgrades: &Upgrades<'_>,
    cluster: &Cluster,
) -> anyhow::Result<()> {
    let Cluster { coordinator, colocate_with, .. } = cluster;
    let options = outbox_options(config, coordinator)?;
    upgrades.check(coordinator).await?;
    let migrated = citus::migrate(&options, colocate_with).await.context("cannot migrate")?;
    upgrades.note(migrated);
    // Version 0 means that there was no outbox yet.
    let done = match migrated.from {
        0 => format!("was created, co-located with {colocate_with}"),
        from if from < migrated.to => format!("was updated from version {from}"),
        _ => "is up to date".into(),
    };
    let name = &coordinator.name;
    let table = &coordinator.table;
    let database = without_password(&coordinator.database);
    output::line(format!("{name}: table {table} in {database} {done}: version {}", migrated.to));
    Ok(())
}

/// Repairs and migrates one outbox, and prints what was done.
async fn migrate_one(
    guard: &ChangeGuard<'_>,
    upgrades: &Upgrades<'_>,
    outbox: &OutboxConfig,
    args: &MigrateArgs,
) -> anyhow::Result<()> {
    guard.check_owner_if_readable(outbox).await?;
    let config = &guard.config;
    let options = migration_options(config, outbox, args)?;
    let prefix =
        if config.outboxes.is_empty() { String::new() } else { format!("{}: ", outbox.name) };
    let report = |text: &str| output::line(format!("{prefix}{text}"));
    let table = &outbox.table;
    let database = without_password(&outbox.database);
    upgrades.check(outbox).await?;
    if let Some(damage) = outboxd_store::repair(&options).await.context("cannot migrate")? {
        report(&format!("repaired outbox {table}, where {damage}"));
    }
    let (migrated, procedures) =
        outboxd_store::migrate_explicitly(&options).await.context("cannot migrate")?;
    let Migrated { from, to } = migrated;
    let was_created = from == 0;
    let done = if was_created {
        format!("was created: version {to}")
    } else if migrated.is_upgrade() {
        format!("was updated from version {from} to version {to}")
    } else if procedures.were_replaced {
        format!("stays at version {to}, and its routines were replaced")
    } else {
        format!("is up to date: version {to}")
    };
    report(&format!("table {table} in {database} {done}"));
    upgrades.note(migrated);
    if migrated.is_upgrade() {
        // A repair builds the indexes for which the migration would have blocked producers.
        let repaired = outboxd_store::repair(&options).await;
        if let Some(damage) =
            repaired.context("cannot finish the upgrade; run the command again")?
        {
            report(&format!("repaired outbox {table}, where {damage}"));
        }
    }
    if !was_created {
        procedures
            .installed
            .iter()
            .for_each(|name| report(&format!("procedure {name} was installed")));
    }
    if was_created && let Some(stamp) = inherit_stamp(guard, outbox).await? {
        report(&format!("it belongs to the environment {stamp:?}, like its siblings"));
    }
    if args.index_keys {
        outboxd_store::index_keys(&options).await.context("cannot build the index")?;
        report("delivered messages are indexed by key");
    }
    // MySQL procedures that could not be replaced get only a note. Relays don't use them, so they
    // must not fail a deployment.
    if let Some(pending) = procedures.pending {
        output::note(&format!(
            "{prefix}{}; have an administrator run the statements below",
            pending.reason
        ));
        output::line(pending.statements.trim_end());
    }
    Ok(())
}

/// Gives a new discovered outbox the environment stamp of the other outboxes from the same query,
/// and returns that stamp. `Owner::Us` means that they have the configured environment's stamp.
async fn inherit_stamp(
    guard: &ChangeGuard<'_>,
    outbox: &OutboxConfig,
) -> anyhow::Result<Option<String>> {
    let stamp = match guard.inherited_owner(outbox).await? {
        Owner::Nobody => return Ok(None),
        Owner::Us => guard.config.environment.clone(),
        Owner::Other(stamp) => Some(stamp),
    };
    Store::connect(&outbox::command_options(&guard.config, outbox)?)
        .await?
        .admin
        .stamp(stamp.as_deref())
        .await?;
    Ok(stamp)
}
