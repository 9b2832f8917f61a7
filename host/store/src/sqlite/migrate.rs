//! Creates and upgrades the schema on SQLite, and builds the optional index. All pending
//! migrations run in one transaction.

use std::sync::Arc;

use outboxd_core::TableName;
use sqlx::sqlite::SqliteConnection;
use sqlx::{AssertSqlSafe, Connection};

use super::Statements;
use super::connect::connect_options;
use super::open::{create, open};
use super::repair::compare;
use crate::row::VersionRow;
use crate::schema::{self, AddedColumns, Caller, Migrated, Migration, REVISION};
use crate::statement::Names;
use crate::{OutboxError, Printed, Procedures, StoreOptions};

pub(super) const MIGRATIONS: &[Migration] = &[
    Migration { version: 1, text: include_str!("../../../../migrations/sqlite/0001_outbox.sql") },
    Migration { version: 2, text: include_str!("../../../../migrations/sqlite/0002_keys.sql") },
    Migration {
        version: 3,
        text: include_str!("../../../../migrations/sqlite/0003_key_limits.sql"),
    },
    Migration {
        version: 4,
        text: include_str!("../../../../migrations/sqlite/0004_producers.sql"),
    },
    Migration {
        version: 5,
        text: include_str!("../../../../migrations/sqlite/0005_checkpoints_and_records.sql"),
    },
    Migration {
        version: 6,
        text: include_str!("../../../../migrations/sqlite/0006_producers_and_schedules.sql"),
    },
    Migration {
        version: 7,
        text: include_str!("../../../../migrations/sqlite/0007_endpoints.sql"),
    },
    Migration { version: 8, text: include_str!("../../../../migrations/sqlite/0008_limits.sql") },
    Migration {
        version: 9,
        text: include_str!("../../../../migrations/sqlite/0009_one_schema.sql"),
    },
    Migration {
        version: 10,
        text: include_str!("../../../../migrations/sqlite/0010_older_secrets.sql"),
    },
];

pub(super) const ADDED_COLUMNS: [AddedColumns; 2] = [
    AddedColumns {
        version: 9,
        slot: "add_endpoint_columns",
        column: "sealed_key",
        text: include_str!("../../../../migrations/sqlite/0009_endpoint_columns.sql"),
    },
    AddedColumns {
        version: 10,
        slot: "add_older_secrets",
        column: "older_secrets",
        text: include_str!("../../../../migrations/sqlite/0010_columns.sql"),
    },
];

/// The objects that hold no data, such as triggers. They are replaced without a new schema
/// version whenever the installed ones are older than this binary's `REVISION`.
pub(super) const REPEATABLE: &str = concat!(
    include_str!("../../../../migrations/sqlite/repeatable_publish.sql"),
    "\n",
    include_str!("../../../../migrations/sqlite/repeatable_cancel.sql"),
    "\n",
    include_str!("../../../../migrations/sqlite/repeatable_endpoints.sql")
);

/// The oldest safe version of SQLite. In earlier ones, two connections that reset the WAL at the
/// same time could lose a commit.
const LIBRARY_MIN: (u32, u32, u32) = (3, 51, 3);

pub(crate) async fn migrate(
    options: &StoreOptions,
    caller: Caller,
) -> Result<(Migrated, Procedures), OutboxError> {
    let mut connection = create(connect_options(options)?).await?;
    let migrated = apply(&mut connection, options, caller).await;
    // The result is already known, so an error while closing is ignored.
    let _ = connection.close().await;
    migrated
}

/// Runs the migrations that are missing. In the returned plan, `from` is 0 if there was no outbox
/// yet.
async fn apply(
    connection: &mut SqliteConnection,
    options: &StoreOptions,
    caller: Caller,
) -> Result<(Migrated, Procedures), OutboxError> {
    let table = &options.table;
    let mut names = Names::sqlite(table).map_err(OutboxError::broken)?;
    let sql = Statements::new(&names);
    // This takes the write lock, so other migrations wait.
    let mut transaction = connection.begin_with("begin immediate").await?;
    // The comparison has the installed version and any *damage*: objects that are missing or differ
    // from what the migrations create. Its `log` method warns about the damage.
    let comparison = compare(&mut transaction, table).await?;
    let plan = comparison.plan(caller)?;
    if plan.from == plan.to {
        // The version is current, but the triggers may be of an older revision. The
        // trigger `on_endpoint_call` states the installed revision in a comment.
        let query = sqlx::query_scalar(AssertSqlSafe(sql.routines_outdated.clone()))
            .bind(table.derived("on_endpoint_call"));
        let is_outdated: bool = query.bind(REVISION).fetch_one(&mut *transaction).await?;
        if !is_outdated {
            comparison.log();
            return Ok((plan, Procedures::default()));
        }
        execute(&mut transaction, names.render(REPEATABLE)).await?;
        // Warn about any damage that remains.
        compare(&mut transaction, table).await?.log();
        transaction.commit().await?;
        return Ok((plan, Procedures { were_replaced: true, ..Procedures::default() }));
    }
    // The migrations must not take over an application's tables by accident.
    reject_foreign_tables(&mut transaction, table, LATER_TABLES).await?;
    if plan.from == 0 {
        // A table exists if it has any column.
        let columns = sqlx::query(AssertSqlSafe(sql.table_columns.clone())).bind(table.table());
        if !options.adopts && columns.fetch_optional(&mut *transaction).await?.is_some() {
            return Err(schema::not_adopted(table));
        }
        reject_foreign_tables(&mut transaction, table, OUTBOX_TABLE).await?;
    }
    execute(&mut transaction, sql.create_versions_table.clone()).await?;
    comparison.fill_slots(&mut names, &ADDED_COLUMNS);
    for migration in MIGRATIONS.iter().filter(|migration| migration.version > plan.from) {
        execute(&mut transaction, names.render(migration.text)).await?;
    }
    record_version(&mut transaction, &names, plan.to).await?;
    execute(&mut transaction, names.render(REPEATABLE)).await?;
    if plan.from == 0 {
        execute(&mut transaction, sql.create_key_index.clone()).await?;
        comparison.log_creation();
    }
    transaction.commit().await?;
    Ok((plan, Procedures::default()))
}

/// Returns what the printed migrations end with, if they are for the sqlite3 program.
pub(crate) fn print_final_check(
    table: &TableName,
    printed: Printed,
) -> Result<String, OutboxError> {
    let names = Names::sqlite(table).map_err(OutboxError::broken)?;
    Ok(match printed {
        Printed::Transaction => {
            schema::check_sql(&names, table, include_str!("sql/schema/roll_back_if_foreign.sql"))
                .to_string()
        }
        Printed::Statements => String::new(),
    })
}

pub(super) async fn execute(
    connection: &mut SqliteConnection,
    statements: impl Into<Arc<str>>,
) -> Result<(), OutboxError> {
    Ok(sqlx::raw_sql(AssertSqlSafe(statements.into())).execute(connection).await.map(drop)?)
}

pub(super) async fn record_version(
    connection: &mut SqliteConnection,
    names: &Names,
    version: i64,
) -> Result<(), OutboxError> {
    execute(connection, schema::record_version(&Statements::new(names).record_version, version))
        .await
}

/// Builds the optional index that finds delivered messages by key.
pub(crate) async fn index_keys(options: &StoreOptions) -> Result<(), OutboxError> {
    let sql = Statements::new(&Names::sqlite(&options.table).map_err(OutboxError::broken)?);
    let mut connection = open(&connect_options(options)?).await?;
    execute(&mut connection, sql.create_key_index.clone()).await?;
    let _ = connection.close().await;
    Ok(())
}

/// Returns the versions that a migration would go from and to, and warns about any damage.
pub(crate) async fn check_version(options: &StoreOptions) -> Result<Migrated, OutboxError> {
    let mut connection = open(&connect_options(options)?).await?;
    let comparison = compare(&mut connection, &options.table).await;
    let _ = connection.close().await;
    let comparison = comparison?;
    let plan = comparison.plan(Caller::VersionCheck)?;
    comparison.log();
    Ok(plan)
}

/// The columns that identify outboxd's tables, by the suffix of the table's name. The empty suffix
/// stands for the outbox table itself.
type RequiredColumns = &'static [(&'static str, &'static [&'static str])];

/// The tables that every supported version has. They are checked whenever the version is read.
const OWN_TABLES: RequiredColumns = &[
    ("versions", &["version", "works_with"]),
    ("control", &["topic", "key", "paused_at"]),
    ("keys", &["topic", "key", "head", "free_at"]),
];

/// Tables that later versions add. They are checked only before a migration.
const LATER_TABLES: RequiredColumns =
    &[("endpoints", &["previous_secret_expires_at"]), ("limits", &["relay_shares"])];

/// The columns that an existing outbox table must already have. SQLite can't add constraints later,
/// so an application's table without them is never adopted.
const OUTBOX_TABLE: RequiredColumns = &[(
    "",
    &[
        "id",
        "topic",
        "payload",
        "key",
        "headers",
        "dedup_key",
        "state",
        "attempts",
        "available_at",
        "lease_id",
        "lapses",
        "history",
    ],
)];

/// Fails if one of `tables` exists but lacks a required column, and is therefore an application's
/// table.
async fn reject_foreign_tables(
    connection: &mut SqliteConnection,
    table: &TableName,
    tables: RequiredColumns,
) -> Result<(), OutboxError> {
    let columns =
        Statements::new(&Names::sqlite(table).map_err(OutboxError::broken)?).table_columns.clone();
    for (suffix, needed) in tables {
        let name = if suffix.is_empty() { table.table().to_owned() } else { table.derived(suffix) };
        let existing: Vec<String> = sqlx::query_scalar(AssertSqlSafe(columns.clone()))
            .bind(&name)
            .fetch_all(&mut *connection)
            .await?;
        let table_exists = !existing.is_empty();
        let has = |needed: &str| existing.iter().any(|column| column.eq_ignore_ascii_case(needed));
        if table_exists && let Some(missing) = needed.iter().find(|needed| !has(needed)) {
            return Err(OutboxError::broken(schema::foreign_table_error(&name, missing)));
        }
    }
    Ok(())
}

/// Fails if this version of SQLite can lose data. It may be old, since a build can link the
/// system's library.
async fn check_library(connection: &mut SqliteConnection) -> Result<(), OutboxError> {
    let (version,): (String,) =
        sqlx::query_as("select sqlite_version()").fetch_one(connection).await?;
    let mut parts = version.split('.').map(|part| part.parse().unwrap_or(0));
    let mut next_part = || parts.next().unwrap_or(0);
    let major_minor_patch = (next_part(), next_part(), next_part());
    if major_minor_patch < LIBRARY_MIN {
        let (major, minor, patch) = LIBRARY_MIN;
        return Err(OutboxError::broken(format!(
            "this is SQLite {version}; {major}.{minor}.{patch} or newer is needed"
        )));
    }
    Ok(())
}

/// Reads the schema version, or returns `None` if none is recorded.
pub(super) async fn read_schema_version(
    connection: &mut SqliteConnection,
    table: &TableName,
    names: &Names,
) -> Result<Option<VersionRow>, OutboxError> {
    check_library(connection).await?;
    reject_foreign_tables(connection, table, OWN_TABLES).await?;
    let sql = Statements::new(names).schema_version.clone();
    let (has_versions_table,): (bool,) = sqlx::query_as(
        "select exists (select 1 from main.sqlite_schema where type = 'table' and name = ?1 collate nocase)",
    )
    .bind(table.derived("versions"))
    .fetch_one(&mut *connection)
    .await?;
    if !has_versions_table {
        return Ok(None);
    }
    Ok(sqlx::query_as(AssertSqlSafe(sql)).fetch_optional(connection).await?)
}

/// Returns the whole schema as one script.
pub(crate) fn print(table: &TableName) -> Result<String, OutboxError> {
    let mut names = Names::sqlite(table).map_err(OutboxError::broken)?;
    for added in ADDED_COLUMNS {
        names.set_fragment(added.slot, added.text);
    }
    let sql = Statements::new(&names);
    let check =
        schema::check_sql(&names, table, include_str!("sql/schema/check_existing_table.sql"));
    let start = format!(
        "{};\n\n{}",
        sql.create_versions_table.trim_end(),
        check.trim_end().trim_end_matches(';')
    );
    let migrations = schema::print(&names, &start, &sql.record_version, MIGRATIONS);
    let key_index = names.render(include_str!("sql/schema/create_key_index.sql").trim_end());
    Ok(format!("{migrations}\n{}\n{key_index};\n", names.render(REPEATABLE)))
}
