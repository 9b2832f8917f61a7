//! Schema versions and the migrations between them.
//!
//! The last row of the versions table has a `version` and a `works_with`. A binary uses the outbox
//! only if its own [`VERSION`] is between the two.

use std::fmt::Display;
use std::sync::Arc;

use outboxd_core::TableName;

use crate::row::VersionRow;
use crate::statement::{Names, Statement};
use crate::{ErrorCause, OutboxError};

/// One migration.
pub(crate) struct Migration<'a> {
    pub(crate) version: i64,
    pub(crate) text: &'a str,
}

/// Columns that a migration adds to the endpoints. MySQL and SQLite can't add a column only if it
/// is missing, so the migration has a slot for them.
pub(crate) struct AddedColumns {
    pub(crate) version: i64,
    pub(crate) slot: &'static str,
    /// One of the columns.
    pub(crate) column: &'static str,
    pub(crate) text: &'static str,
}

/// The schema version that this binary migrates to, and delivers on.
pub(crate) const VERSION: i64 = 10;

/// The oldest schema version whose binaries can work with [`VERSION`].
const WORKS_WITH: i64 = 9;

/// The first schema version that has all objects of the `repeatable*.sql` migrations.
pub(crate) const REPEATABLE_VERSION: i64 = 7;

/// The revision of the routines and triggers of PostgreSQL and SQLite, which change without a new
/// schema version.
pub(crate) const REVISION: u32 = 7;

/// The outbox's environment is stored as a *marker*: a row of the control table without a topic.
/// Its key is this prefix, the name and a closing quote. Cancellations are in the same table, and
/// the key's length and that quote keep relays from mistaking the marker for one.
pub(crate) const ENVIRONMENT_MARKER: &str = "this outbox belongs to the environment \"";

/// Migration 9 adds a stamp with this name, which stops the relays that were left running. It is
/// not a real environment.
pub const UPGRADE_ENVIRONMENT: &str = "upgraded to schema 9: stop this relay";

/// Who has started a migration, which decides what it may change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    /// A relay with `migrate = "off"` changes nothing.
    VersionCheck,
    /// A starting relay creates an outbox, but never upgrades one. Other relays may be using it,
    /// and nothing undoes an upgrade.
    StartingRelay,
    /// `outboxd migrate`.
    MigrateCommand,
}

impl Caller {
    /// Returns `plan`, or fails if this caller has to wait for `outboxd migrate`.
    pub(crate) fn admit(
        self,
        plan: Migrated,
        table: &impl Display,
    ) -> Result<Migrated, OutboxError> {
        let Migrated { from, to } = plan;
        let cause = match self {
            Caller::VersionCheck | Caller::StartingRelay if plan.is_upgrade() => {
                ErrorCause::NeedsUpgrade
            }
            Caller::VersionCheck if from == 0 => ErrorCause::NeedsMigration,
            _ => return Ok(plan),
        };
        let message = format!("table {table} has schema version {from}, this binary needs {to}");
        Err(OutboxError::new(cause, message))
    }
}

/// The schema versions before and after a migration. They are equal if nothing changed, and 0 means
/// an empty database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migrated {
    pub from: i64,
    pub to: i64,
}

impl Migrated {
    /// Whether an existing outbox gets a new version.
    pub fn is_upgrade(self) -> bool {
        (1..self.to).contains(&self.from)
    }

    /// Whether the relays of the earlier version can no longer use the outbox.
    pub fn stops_older_relays(self) -> bool {
        self.is_upgrade() && self.from < WORKS_WITH
    }
}

/// What to do about an application's table that is in the way. It is also raised by SQL, where
/// MySQL allows no comma.
pub(crate) const OTHER_TABLE_ADVICE: &str =
    "choose another name with --table or the setting table (docs/guides/own-outbox.md)";

/// The error for a table that has the name of one of outboxd's tables, but lacks one of its
/// columns.
pub(crate) fn foreign_table_error(table: &str, missing_column: &str) -> String {
    format!(
        "table {table} already exists, and outboxd did not create it: it has no column {missing_column:?}; rename it, or {OTHER_TABLE_ADVICE}"
    )
}

/// The error for an application's existing table that a migration must not *adopt*, which means
/// taking it over as the outbox.
pub(crate) fn not_adopted(table: &TableName) -> OutboxError {
    OutboxError::broken(format!(
        "table {table} already exists, and outboxd did not create it; {OTHER_TABLE_ADVICE}, or take it over with \"outboxd migrate --adopt\", for a discovered outbox with its --database and --table"
    ))
}

/// Fills in a printed check of SQLite or MySQL, which finds the table in the catalog by its name.
/// The names are in hexadecimal, since the quoting of MySQL's strings depends on the SQL mode.
pub(crate) fn check_sql(names: &Names, table: &TableName, template: &str) -> Arc<str> {
    let hex = |name: &str| name.bytes().map(|byte| format!("{byte:02x}")).collect::<String>();
    let mut names = names.clone();
    names.set("table_hex", hex(table.table()));
    names.set("schema_hex", hex(table.schema().unwrap_or_default()));
    names.set("advice", OTHER_TABLE_ADVICE);
    names.render(template)
}

/// Compares the schema's version with this binary's, and fails if the binary is too old.
pub(crate) fn plan(
    applied: Option<VersionRow>,
    table: &impl Display,
) -> Result<Migrated, OutboxError> {
    let Some(applied) = applied else { return Ok(Migrated { from: 0, to: VERSION }) };
    if applied.works_with > VERSION {
        return Err(OutboxError::broken(format!(
            "table {table} has schema version {}, which needs a binary that supports schema {} or later; this one supports schema {VERSION}: use a newer outboxd",
            applied.version, applied.works_with
        )));
    }
    Ok(Migrated { from: applied.version, to: applied.version.max(VERSION) })
}

/// Returns the statement that records `version`, from `record_version.sql`.
pub(crate) fn record_version(sql: &Statement, version: i64) -> Arc<str> {
    let works_with = version.min(WORKS_WITH);
    sql.with([("version", version.to_string()), ("works_with", works_with.to_string())])
}

/// Returns all migrations as one script, for a database that runs them in one transaction.
/// `create_versions` is the statement that creates the versions table.
pub(crate) fn print(
    names: &Names,
    create_versions: &str,
    record_sql: &Statement,
    migrations: &[Migration],
) -> String {
    let mut text = format!("{};\n", create_versions.trim_end());
    for migration in migrations {
        text += &format!("\n{}", names.render(migration.text));
    }
    format!("{text}\n{};\n", record_version(record_sql, VERSION).trim_end())
}
