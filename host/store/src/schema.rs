//! Schema versions and the migrations between them.
//!
//! Each row of the versions table has a `version` and a `works_with`. A binary whose own
//! [`VERSION`] is below `works_with` refuses the outbox. So `works_with` also enables features:
//! once it is high enough, no relay that would mishandle them can start.

use std::ops::RangeInclusive;
use std::sync::Arc;

use outboxd_core::TableName;

use crate::OutboxError;
use crate::row::VersionRow;
use crate::statement::{Names, Statement};

/// One migration.
pub(crate) struct Migration<'a> {
    pub(crate) version: i64,
    /// The oldest schema version whose binaries can work with this one.
    pub(crate) works_with: i64,
    pub(crate) text: &'a str,
}

/// The schema version that this binary migrates to.
pub(crate) const VERSION: i64 = 8;

/// The first schema version that has all objects of the `repeatable*.sql` migrations.
pub(crate) const REPEATABLE_VERSION: i64 = 7;

/// The revision of the routines and triggers of PostgreSQL and SQLite, which change without a new
/// schema version.
pub(crate) const REVISION: u32 = 6;

/// The oldest schema version that this binary works on. Checkpoints, the audit log and rollups need
/// a later one.
pub(crate) const VERSION_MIN: i64 = 4;

/// The value of `works_with` that enables the features which older relays would mishandle.
pub(crate) const FEATURES_VERSION: i64 = 6;

/// The value of `works_with` that also enables endpoints.
const ENDPOINTS_VERSION: i64 = 7;

/// The state of an outbox's schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schema {
    pub version: i64,
    /// Whether producers may cancel, replace and publish binary payloads. See
    /// [`crate::enable_features`].
    pub has_features: bool,
    /// Whether applications may add endpoints. The same command enables them.
    pub has_endpoints: bool,
}

impl Schema {
    /// The schema of a new outbox.
    pub const NEW: Schema = Schema { version: VERSION, has_features: true, has_endpoints: true };

    /// Reads the last row of the versions table. If there is none, the tables were emptied, as test
    /// suites do. Such an outbox has no older relays, so every feature is enabled.
    pub(crate) fn of(applied: Option<VersionRow>) -> Schema {
        let Some(VersionRow { version, works_with }) = applied else { return Schema::NEW };
        Schema {
            version,
            has_features: works_with >= FEATURES_VERSION,
            has_endpoints: works_with >= ENDPOINTS_VERSION,
        }
    }
}

impl Migration<'_> {
    /// The `works_with` to record. A new outbox has no older relays, so it starts with every
    /// feature enabled. For that it records its own version, up to the last one that enables a
    /// feature.
    pub(crate) fn works_with_after(&self, is_new: bool) -> i64 {
        if is_new && self.version >= FEATURES_VERSION {
            self.version.min(ENDPOINTS_VERSION)
        } else {
            self.works_with
        }
    }
}

/// The schema versions before and after a migration. They are equal if nothing changed, and 0 means
/// an empty database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migrated {
    pub from: i64,
    pub to: i64,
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
    table: &TableName,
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

/// Printed migrations also run on existing outboxes, so they have to find out whether the outbox is
/// new. The 7 is [`ENDPOINTS_VERSION`].
const ENABLE_IF_NEW: &str = "
-- A new outbox has no older relays, so it starts with every feature enabled.
insert into {versions} (version, works_with)
select 7, 7 where not exists (select 1 from {versions});
";

/// Fills the slots of `record_migration.sql`.
fn record_migration(record: &Statement, version: i64, works_with: i64) -> Arc<str> {
    record.with([("version", version.to_string()), ("works_with", works_with.to_string())])
}

/// Returns the statements that insert these versions into the versions table.
pub(crate) fn version_inserts(
    sql: &Statement,
    migrations: &[Migration],
    versions: RangeInclusive<i64>,
    is_new: bool,
) -> String {
    let applied = migrations.iter().filter(|migration| versions.contains(&migration.version));
    applied
        .map(|migration| {
            format!(
                "{};\n",
                record_migration(sql, migration.version, migration.works_with_after(is_new))
                    .trim_end()
            )
        })
        .collect()
}

/// Returns all migrations as one script, for a database that runs them in one transaction.
/// `create_versions` is the statement that creates the versions table.
pub(crate) fn print(
    names: &Names,
    create_versions: &str,
    record_sql: &Statement,
    migrations: &[Migration],
) -> String {
    let mut text = format!("{};\n{}", create_versions.trim_end(), names.render(ENABLE_IF_NEW));
    for migration in migrations {
        text += &format!("\n{}", names.render(migration.text));
    }
    // `ENABLE_IF_NEW` has dealt with a new outbox already.
    let is_new = false;
    format!("{text}\n{}", version_inserts(record_sql, migrations, 1..=VERSION, is_new))
}
