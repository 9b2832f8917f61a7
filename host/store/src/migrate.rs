//! Applies, checks and prints schema migrations for any supported database.

use outboxd_core::DatabaseKind;
use tokio::time::timeout;

use crate::schema::{Caller, Migrated};
use crate::{ErrorCause, OutboxError, StoreOptions, connect, mysql, postgres, sqlite};

/// Migrates for a starting relay: creates the outbox, or replaces its outdated routines. It fails
/// if the outbox has an older schema, or is incomplete.
///
/// An interrupted migration can be run again, and concurrent ones wait for each other. It gives up
/// after a minute if another session holds a lock.
pub async fn migrate(options: &StoreOptions) -> Result<Migrated, OutboxError> {
    let (migrated, _procedures) = migrate_as(Caller::StartingRelay, options).await?;
    Ok(migrated)
}

/// Migrates for the command `outboxd migrate`. Unlike [`migrate`], it upgrades an older schema. It
/// also replaces outdated procedures on MySQL, where replacing one requires dropping it first.
pub async fn migrate_explicitly(
    options: &StoreOptions,
) -> Result<(Migrated, Procedures), OutboxError> {
    migrate_as(Caller::MigrateCommand, options).await
}

async fn migrate_as(
    caller: Caller,
    options: &StoreOptions,
) -> Result<(Migrated, Procedures), OutboxError> {
    let migrated = match connect::kind(&options.url)? {
        DatabaseKind::Postgres => within_a_minute(postgres::migrate(options, caller)).await,
        DatabaseKind::MySql => within_a_minute(mysql::migrate(options, caller)).await,
        // Building an index may take longer, and SQLite itself limits the wait for its lock.
        DatabaseKind::Sqlite => sqlite::migrate(options, caller).await.map_err(as_permanent),
    };
    migrated.map_err(with_advice)
}

/// Adds advice to a missing privilege, since a relay's usual privileges don't allow a migration.
fn with_advice(error: OutboxError) -> OutboxError {
    if !error.is_missing_privilege() {
        return error;
    }
    let advice = "migrate as a role that may create and alter the outbox's tables, or give one the output of \"outboxd migrate --print\"";
    error.with_advice(advice)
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

/// What a migration did about the routines, apart from those of a new schema version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Procedures {
    /// Whether it replaced a routine, a trigger or a view.
    pub were_replaced: bool,
    /// The names of the procedures that it created or replaced on MySQL and MariaDB.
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
    let migrated = timeout(TIMEOUT, migration).await;
    migrated.unwrap_or_else(|_| Err(OutboxError::timed_out(TIMEOUT))).map_err(as_permanent)
}

/// A table that cannot be adopted is a permanent error, so it must not be retried.
fn as_permanent(error: OutboxError) -> OutboxError {
    if error.is_refused() { OutboxError::broken(error.reason()) } else { error }
}

/// Returns the schema's version without changing it. Fails if it is too old or too new for this
/// binary.
pub async fn check_version(options: &StoreOptions) -> Result<Migrated, OutboxError> {
    within_a_minute(async {
        match connect::kind(&options.url)? {
            DatabaseKind::Postgres => postgres::check_version(options).await,
            DatabaseKind::MySql => Ok(mysql::migrate(options, Caller::VersionCheck).await?.0),
            DatabaseKind::Sqlite => sqlite::check_version(options).await,
        }
    })
    .await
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
