//! Applies, checks and prints schema migrations for any supported database.

use outboxd_core::DatabaseKind;
use tokio::time::timeout;

use crate::schema::{Migrated, VERSION_MIN};
use crate::{ErrorCause, OutboxError, StoreOptions, connect, mysql, postgres, sqlite};

/// Migrates the schema to this binary's version. An interrupted migration can be run again, and
/// concurrent ones wait for each other. It gives up after a minute if another session holds a lock.
/// An incomplete outbox needs [`repair`] first.
pub async fn migrate(options: &StoreOptions) -> Result<Migrated, OutboxError> {
    within_a_minute(async {
        match connect::kind(&options.url)? {
            DatabaseKind::Postgres => postgres::migrate(options).await,
            DatabaseKind::MySql => mysql::migrate(options).await,
            DatabaseKind::Sqlite => sqlite::migrate(options).await,
        }
    })
    .await
    .map_err(with_advice)
}

/// Adds advice to a missing privilege, since a relay's usual privileges don't allow a migration.
fn with_advice(error: OutboxError) -> OutboxError {
    if !error.is_missing_privilege() {
        return error;
    }
    let advice = "migrate as a role that may create and alter the outbox's tables, or give one the output of \"outboxd migrate --print\"";
    error.with_advice(advice)
}

/// Migrates for the command `outboxd migrate`. Unlike [`migrate`], it also replaces outdated
/// procedures on MySQL, where replacing one requires dropping it first.
pub async fn migrate_explicitly(
    options: &StoreOptions,
) -> Result<(Migrated, Procedures), OutboxError> {
    match connect::kind(&options.url)? {
        DatabaseKind::MySql => {
            Ok(within_a_minute(mysql::migrate_explicitly(options)).await.map_err(with_advice)?)
        }
        DatabaseKind::Postgres | DatabaseKind::Sqlite => {
            Ok((migrate(options).await?, Procedures::default()))
        }
    }
}

/// Recreates what is missing from an outbox or was changed in it, and returns a description of
/// that. It keeps rows and grants, and leaves other objects alone. Relays never do this, since a
/// restore may be in progress.
///
/// Building an index reads the whole table, and has no time limit. After an upgrade, there may be
/// more to repair.
pub async fn repair(options: &StoreOptions) -> Result<Option<String>, OutboxError> {
    let repaired = match connect::kind(&options.url)? {
        DatabaseKind::Postgres => postgres::repair(options).await,
        DatabaseKind::MySql => mysql::repair(options).await,
        DatabaseKind::Sqlite => sqlite::repair(options).await,
    };
    repaired.map_err(with_repair_advice)
}

/// Adds advice to an error about rows that violate a recreated index or constraint.
fn with_repair_advice(error: OutboxError) -> OutboxError {
    let advice = match error.cause() {
        ErrorCause::DuplicateDedupKey => {
            "messages with the same topic and dedup_key were published while the index was missing, so delete the duplicates or set their dedup_key to null"
        }
        ErrorCause::Refused => "fix or delete the rows that violate this, then migrate again",
        _ => return error,
    };
    error.with_advice(advice)
}

/// Enables cancel, replace, binary payloads, endpoints and stable IDs on a migrated outbox. Older
/// relays would mishandle them and cannot be detected, so the operator stops them first. Those
/// before schema 7 refuse to start afterwards.
///
/// It first builds the index of endpoint copies if that is missing, which reads the whole table and
/// has no time limit.
pub async fn enable_features(options: &StoreOptions) -> Result<(), OutboxError> {
    // Endpoints were added last, so an outbox that has them has the earlier features too.
    let is_enabled = within_a_minute(connect::schema(options)).await?.has_endpoints;
    match connect::kind(&options.url)? {
        DatabaseKind::Postgres => postgres::enable_features(options, is_enabled).await,
        DatabaseKind::MySql if is_enabled => Ok(()),
        DatabaseKind::MySql => within_a_minute(mysql::enable_features(options)).await,
        DatabaseKind::Sqlite => sqlite::enable_features(options).await,
    }?;
    enable_stable_ids(options).await
}

/// The part of [`enable_features`] that also applies to Citus, through its coordinator.
pub async fn enable_stable_ids(options: &StoreOptions) -> Result<(), OutboxError> {
    match connect::admin(options).await?.stable_ids() {
        Some(outbox) if !outbox.copies_have_stable_ids().await? => {
            outbox.give_copies_stable_ids().await
        }
        _ => Ok(()),
    }
}

/// Connects once to read whether new copies get stable IDs.
pub async fn has_stable_ids(options: &StoreOptions) -> Result<bool, OutboxError> {
    match connect::admin(options).await?.stable_ids() {
        Some(outbox) => outbox.copies_have_stable_ids().await,
        None => Ok(false),
    }
}

/// Builds the optional index that finds delivered messages by key. That reads the whole table and
/// has no time limit. Only on SQLite do producers wait meanwhile.
pub async fn index_keys(options: &StoreOptions) -> Result<(), OutboxError> {
    match connect::kind(&options.url)? {
        DatabaseKind::Postgres => Ok(postgres::index_keys(options).await?),
        // MySQL's index of keys already covers every message.
        DatabaseKind::MySql => Ok(()),
        DatabaseKind::Sqlite => Ok(sqlite::index_keys(options).await?),
    }
}

/// What a migration did about the stored procedures of MySQL and MariaDB.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Procedures {
    /// The names of the procedures that it created or replaced.
    pub installed: Vec<String>,
    pub pending: Option<PendingProcedures>,
}

/// Procedures that an administrator has to install.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingProcedures {
    /// Why the migration could not install them.
    pub reason: String,
    /// The statements, for the `mysql` or `mariadb` program. They keep all grants.
    pub statements: String,
}

/// Runs a migration with a timeout of one minute.
pub(crate) async fn within_a_minute<T>(
    migration: impl Future<Output = Result<T, OutboxError>>,
) -> Result<T, OutboxError> {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);
    match timeout(TIMEOUT, migration).await.unwrap_or_else(|_| Err(OutboxError::timed_out(TIMEOUT)))
    {
        // A table that cannot be adopted is a permanent error, so it must not be retried.
        Err(error) if error.is_refused() => Err(OutboxError::broken(error.reason())),
        migrated => migrated,
    }
}

/// Returns the schema's version without changing it. Fails if it is too old or too new for this
/// binary.
pub async fn check_version(options: &StoreOptions) -> Result<Migrated, OutboxError> {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);
    let work = async {
        match connect::kind(&options.url)? {
            DatabaseKind::Postgres => postgres::check_version(options).await,
            DatabaseKind::MySql => mysql::check_version(options).await,
            DatabaseKind::Sqlite => sqlite::check_version(options).await,
        }
    };
    let versions =
        timeout(TIMEOUT, work).await.unwrap_or_else(|_| Err(OutboxError::timed_out(TIMEOUT)))?;
    require_version_min(versions, options)
}

/// Fails if the database's version, `versions.from`, is too old for this binary.
pub(crate) fn require_version_min(
    versions: Migrated,
    options: &StoreOptions,
) -> Result<Migrated, OutboxError> {
    if versions.from < VERSION_MIN {
        return Err(OutboxError::new(
            ErrorCause::NeedsMigration,
            format!(
                "table {} has schema version {}, this binary needs {}",
                options.table, versions.from, versions.to
            ),
        ));
    }
    Ok(versions)
}

/// Whether printed migrations include their own transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Printed {
    /// They start with `begin` and end with `commit`. MySQL has no transactional DDL, and gets a
    /// script for its command-line client.
    Transaction,
    /// Whoever runs them provides the transaction.
    Statements,
}

/// Returns the SQL of all migrations, for running them by other means. It needs no database
/// connection.
pub fn print_migrations(options: &StoreOptions, printed: Printed) -> Result<String, OutboxError> {
    let statements = match connect::kind(&options.url)? {
        DatabaseKind::Postgres => {
            postgres::with_lock_timeout(&postgres::print(&options.table, options.adopts))
        }
        DatabaseKind::MySql => return Ok(mysql::print(&options.table, printed)),
        DatabaseKind::Sqlite => {
            sqlite::print(&options.table)? + &sqlite::print_final_check(&options.table, printed)?
        }
    };
    Ok(match printed {
        Printed::Transaction => format!("begin;\n\n{statements}\ncommit;\n"),
        Printed::Statements => statements,
    })
}
