//! Opens the outbox that the settings name.

use std::path::Path;

use outboxd_store::{Migrated, Notify, Store, StoreError, StoreOptions};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::database_name::whole_name;
use super::options::Global;
use super::settings::{WrongSettings, load_plain, store_options};
use crate::config::{Config, DATABASE_DEFAULT, MigrateMode};
use crate::outage::Outage;

/// Opens the outbox for a single command, which gets an error at once if the database is away.
pub async fn connect(global: &Global) -> anyhow::Result<Store> {
    let config = load_plain(global)?;
    let is_here = |file: &str| Path::new(file).exists();
    // A new, empty outbox would be a misleading answer to somebody who stands in the wrong folder.
    if global.config.is_none()
        && config.database == DATABASE_DEFAULT
        && !is_here("outboxd.toml")
        && !is_here("outbox.db")
    {
        return Err(WrongSettings::one(
            "this folder holds neither outboxd.toml nor outbox.db; name the relay's configuration with --config or \
             OUTBOXD_CONFIG, or create an outbox here with \"outboxd migrate\"",
        ));
    }
    let options = StoreOptions { notify: Notify::PollOnly, ..store_options(&config)? };
    Ok(Store::connect(&options).await?)
}

/// Opens the outbox for a relay. The table is created or updated first, unless `migrate` is "off".
pub async fn open(config: &Config, options: &StoreOptions) -> Result<Store, StoreError> {
    let migrated = match config.migrate {
        MigrateMode::Auto => migrate_if_possible(options).await?,
        MigrateMode::Off => outboxd_store::check_version(options).await?,
    };
    if migrated.from == 0 {
        let (table, database) = (&config.table, described(config));
        warn!(
            "table {table} did not exist and was created in {database}; if your application publishes to another database, name that one with --database"
        );
    }
    Store::connect(options).await
}

/// Migrates. A role that may not, or a table that stays locked, stops no relay whose schema is new enough to deliver.
async fn migrate_if_possible(options: &StoreOptions) -> Result<Migrated, StoreError> {
    match outboxd_store::migrate(options).await {
        Err(error @ (StoreError::Broken(_) | StoreError::Locked(_))) => {
            match outboxd_store::check_version(options).await {
                Ok(found) if found.from < found.to => {
                    let (table, version) = (&options.table, found.from);
                    warn!(
                        "table {table} stays at version {version}, without checkpoints: {error}; let its owner run \"outboxd migrate\""
                    );
                    Ok(found)
                }
                _ => Err(error),
            }
        }
        migrated => migrated,
    }
}

/// Opens the outbox for a relay, and waits as long as the database is away. Answers nothing if `shutdown` comes first.
pub async fn open_when_reachable(
    config: &Config,
    options: &StoreOptions,
    shutdown: &CancellationToken,
) -> Result<Option<Store>, StoreError> {
    let mut outage = Outage::new("reaching the database");
    loop {
        match open(config, options).await {
            Ok(store) => {
                outage.over();
                return Ok(Some(store));
            }
            Err(error @ (StoreError::Unavailable(_) | StoreError::Locked(_))) => {
                let pause = outage.note(&format!("{error} ({})", described(config)));
                if shutdown.run_until_cancelled(sleep(pause)).await.is_none() {
                    return Ok(None);
                }
            }
            Err(error) => return Err(error),
        }
    }
}

/// Adds the name of the database to an error that came from the outbox.
pub fn with_database(global: &Global, error: anyhow::Error) -> anyhow::Error {
    let is_of_the_outbox = error.chain().any(|cause| cause.is::<StoreError>() || cause.is::<crate::bulk::Broken>());
    match load_plain(global) {
        Ok(config) if is_of_the_outbox => error.context(described(&config)),
        _ => error,
    }
}

/// Names the database and the setting that it comes from.
pub fn described(config: &Config) -> String {
    format!("database {}, from {}", whole_name(&config.database), config.database_from)
}
