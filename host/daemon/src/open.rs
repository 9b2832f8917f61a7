//! Opens the outbox for a relay, and creates it first if the configuration allows that.

use outboxd_base::outage::Outage;
use outboxd_base::problems::Reports;
use outboxd_store::{Notify, OutboxError, Store, StoreOptions};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::environment::EnvironmentGuard;
use outboxd_config::database_name::canonical_name;
use outboxd_config::{Config, MigrateMode};

/// Opens the outbox for a relay. A missing one is created first, unless `migrate` is "off".
pub async fn open(config: &Config, options: &StoreOptions) -> Result<Store, OutboxError> {
    if config.environment.is_some() {
        // An outbox can be stamped with its environment, such as `production`. Check that first, so
        // that another environment's outbox is not migrated.
        let unmigrated_store =
            Store::connect(&StoreOptions { notify: Notify::PollOnly, ..options.clone() }).await?;
        EnvironmentGuard::new(unmigrated_store.admin, config).check_before_migrating().await?;
    }
    prepare_schema(config, options).await?;
    let store = Store::connect(options).await?;
    EnvironmentGuard::new(store.admin.clone(), config).check_at_start().await?;
    Ok(store)
}

/// Checks the outbox's version, and creates a missing outbox unless `migrate` is "off".
pub async fn prepare_schema(config: &Config, options: &StoreOptions) -> Result<(), OutboxError> {
    let migrated = match config.migrate {
        MigrateMode::Auto => outboxd_store::migrate(options).await?,
        MigrateMode::Off => outboxd_store::check_version(options).await?,
    };
    let was_created = migrated.from == 0;
    if was_created {
        let table = &config.table;
        let database = described(config);
        warn!(
            "table {table} did not exist and was created in {database}; if your application publishes to another database, name that one with --database"
        );
    }
    Ok(())
}

/// Opens the outbox for a relay, and waits as long as the database is unavailable or someone else
/// has yet to migrate it. Returns `None` if `shutdown` comes first.
pub async fn open_when_reachable(
    config: &Config,
    options: &StoreOptions,
    shutdown: &CancellationToken,
) -> Result<Option<Store>, OutboxError> {
    let outage = |activity| Outage::reported(Reports::of_process().add("database"), activity);
    let mut database_outage = outage("reaching the database");
    let mut schema_outage = outage("opening the outbox");
    loop {
        // An unresponsive server can block this for up to a minute, so shutdown interrupts it. An
        // interrupted migration runs again at the next start.
        let Some(opened) = shutdown.run_until_cancelled(open(config, options)).await else {
            return Ok(None);
        };
        let (current_outage, error) = match opened {
            Ok(store) => {
                database_outage.over();
                schema_outage.over();
                return Ok(Some(store));
            }
            Err(error) if error.is_temporary() => (&mut database_outage, error),
            Err(error) if error.needs_upgrade() => (&mut schema_outage, error),
            Err(error) if config.migrate == MigrateMode::Off && error.needs_migration() => {
                (&mut schema_outage, error)
            }
            Err(error) => return Err(error),
        };
        outboxd_relay::metrics::export_database_up(false);
        crate::process::systemd::waiting();
        // This logs the outage, and returns the backoff delay.
        let delay = current_outage.note(&format!("{error} ({})", described(config)));
        if shutdown.run_until_cancelled(sleep(delay)).await.is_none() {
            return Ok(None);
        }
    }
}

/// Names the database and the setting that it comes from.
pub fn described(config: &Config) -> String {
    format!("database {}, from {}", canonical_name(&config.database), config.database_from)
}
