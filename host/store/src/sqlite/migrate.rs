//! Schema migrations for SQLite.

use std::ops::RangeInclusive;
use std::sync::Arc;

use outboxd_core::TableName;
use sqlx::sqlite::SqliteConnection;
use sqlx::{AssertSqlSafe, ConnectOptions, Connection};

use super::Statements;
use super::connect::parse;
use super::repair::compare;
use crate::row::VersionRow;
use crate::schema::{Migrated, Migration, REVISION, records};
use crate::statement::Names;
use crate::{StoreError, StoreOptions};

pub(super) const MIGRATIONS: &[Migration] = &[
    Migration { version: 1, works_with: 1, text: include_str!("../../../../migrations/sqlite/0001_outbox.sql") },
    Migration { version: 2, works_with: 1, text: include_str!("../../../../migrations/sqlite/0002_keys.sql") },
    Migration { version: 3, works_with: 1, text: include_str!("../../../../migrations/sqlite/0003_key_limits.sql") },
    Migration { version: 4, works_with: 1, text: include_str!("../../../../migrations/sqlite/0004_producers.sql") },
    Migration {
        version: 5,
        works_with: 1,
        text: include_str!("../../../../migrations/sqlite/0005_checkpoints_and_records.sql"),
    },
    Migration {
        version: 6,
        works_with: 1,
        text: include_str!("../../../../migrations/sqlite/0006_producers_and_schedules.sql"),
    },
    Migration { version: 7, works_with: 1, text: include_str!("../../../../migrations/sqlite/0007_endpoints.sql") },
    Migration { version: 8, works_with: 1, text: include_str!("../../../../migrations/sqlite/0008_limits.sql") },
];

/// The objects that hold no data. Older ones are replaced without a new schema version.
pub(super) const REPEATABLE: &str = concat!(
    include_str!("../../../../migrations/sqlite/repeatable_publish.sql"),
    "\n",
    include_str!("../../../../migrations/sqlite/repeatable_cancel.sql"),
    "\n",
    include_str!("../../../../migrations/sqlite/repeatable_endpoints.sql")
);

/// The oldest safe library: in earlier versions two connections that reset the WAL at once could lose a commit.
const LIBRARY_MIN: (u32, u32, u32) = (3, 51, 3);

pub(crate) async fn migrate(options: &StoreOptions) -> Result<Migrated, StoreError> {
    let mut connection = parse(options)?.create_if_missing(true).connect().await?;
    let migrated = apply(&mut connection, options).await;
    // The result is already known, so an error while closing is ignored.
    let _ = connection.close().await;
    migrated
}

async fn apply(connection: &mut SqliteConnection, options: &StoreOptions) -> Result<Migrated, StoreError> {
    let table = &options.table;
    let names = Names::sqlite(table).map_err(StoreError::Broken)?;
    let sql = Statements::new(&names);
    // The lock lets one migration at a time work; the others wait.
    let mut transaction = connection.begin_with("begin immediate").await?;
    let comparison = compare(&mut transaction, table).await?;
    let plan = comparison.plan()?;
    if plan.from == plan.to {
        let outdated =
            sqlx::query_scalar(AssertSqlSafe(sql.routines_outdated.clone())).bind(table.derived("on_endpoint_call"));
        if !outdated.bind(REVISION).fetch_one(&mut *transaction).await? {
            comparison.log();
            return Ok(plan);
        }
        execute(&mut transaction, names.write_into(REPEATABLE)).await?;
        compare(&mut transaction, table).await?.log();
        transaction.commit().await?;
        return Ok(plan);
    }
    refuse_foreign(
        &mut transaction,
        table,
        &[("endpoints", &["previous_secret_expires_at"]), ("limits", &["relay_shares"])],
    )
    .await?;
    if plan.from == 0 {
        let columns = sqlx::query(AssertSqlSafe(sql.table_columns.clone())).bind(table.table());
        if !options.adopts && columns.fetch_optional(&mut *transaction).await?.is_some() {
            return Err(crate::schema::not_adopted(table));
        }
        refuse_foreign(&mut transaction, table, MESSAGES).await?;
    }
    execute(&mut transaction, sql.create_versions_table.clone()).await?;
    for migration in MIGRATIONS.iter().filter(|migration| migration.version > plan.from) {
        execute(&mut transaction, names.write_into(migration.text)).await?;
    }
    record_versions(&mut transaction, &names, plan.from + 1..=plan.to, !comparison.is_recorded).await?;
    execute(&mut transaction, names.write_into(REPEATABLE)).await?;
    if !comparison.is_recorded {
        execute(&mut transaction, sql.create_endpoint_index.clone()).await?;
        execute(&mut transaction, sql.create_key_index.clone()).await?;
        comparison.log_creation();
    }
    transaction.commit().await?;
    Ok(plan)
}

pub(super) async fn execute(
    connection: &mut SqliteConnection,
    statements: impl Into<Arc<str>>,
) -> Result<(), StoreError> {
    Ok(sqlx::raw_sql(AssertSqlSafe(statements.into())).execute(connection).await.map(drop)?)
}

pub(super) async fn record_versions(
    connection: &mut SqliteConnection,
    names: &Names,
    versions: RangeInclusive<i64>,
    is_new: bool,
) -> Result<(), StoreError> {
    execute(connection, records(&Statements::new(names).record_migration, MIGRATIONS, versions, is_new)).await
}

pub(crate) async fn enable_features(options: &StoreOptions) -> Result<(), StoreError> {
    let sql = Statements::new(&Names::sqlite(&options.table).map_err(StoreError::Broken)?);
    let mut connection = parse(options)?.connect().await?;
    sqlx::raw_sql(AssertSqlSafe(sql.create_endpoint_index.clone())).execute(&mut connection).await?;
    sqlx::raw_sql(AssertSqlSafe(sql.enable_features.clone())).execute(&mut connection).await?;
    let _ = connection.close().await;
    Ok(())
}

pub(crate) async fn index_keys(options: &StoreOptions) -> Result<(), StoreError> {
    let sql = Statements::new(&Names::sqlite(&options.table).map_err(StoreError::Broken)?);
    let mut connection = parse(options)?.connect().await?;
    execute(&mut connection, sql.create_key_index.clone()).await?;
    let _ = connection.close().await;
    Ok(())
}

pub(crate) async fn check_version(options: &StoreOptions) -> Result<Migrated, StoreError> {
    let mut connection = parse(options)?.connect().await?;
    let comparison = compare(&mut connection, &options.table).await;
    let _ = connection.close().await;
    comparison.and_then(|found| found.plan().inspect(|_| found.log()))
}

/// The columns that identify outboxd's tables, by the suffix of the table's name.
type Needed = &'static [(&'static str, &'static [&'static str])];

const OWN: Needed = &[
    ("versions", &["version", "works_with"]),
    ("control", &["topic", "key", "paused_at"]),
    ("keys", &["topic", "key", "head", "free_at"]),
];

/// The columns of the outbox table. Existing SQLite tables are never adopted, since constraints cannot be added later.
const MESSAGES: Needed =
    &[("", &["id", "topic", "payload", "key", "headers", "dedup_key", "state", "attempts", "available_at"])];

async fn refuse_foreign(
    connection: &mut SqliteConnection,
    table: &TableName,
    tables: Needed,
) -> Result<(), StoreError> {
    let columns = Statements::new(&Names::sqlite(table).map_err(StoreError::Broken)?).table_columns.clone();
    for (part, needed) in tables {
        let name = if part.is_empty() { table.table().to_owned() } else { table.derived(part) };
        let there: Vec<String> =
            sqlx::query_scalar(AssertSqlSafe(columns.clone())).bind(&name).fetch_all(&mut *connection).await?;
        let has = |needed: &str| there.iter().any(|there| there.eq_ignore_ascii_case(needed));
        let lacking = needed.iter().find(|needed| !there.is_empty() && !has(needed));
        if let Some(lacking) = lacking {
            return Err(StoreError::Broken(crate::schema::foreign(&name, lacking)));
        }
    }
    Ok(())
}

/// Refuses an SQLite that can lose data: a build may link the system's library.
async fn check_library(connection: &mut SqliteConnection) -> Result<(), StoreError> {
    let (version,): (String,) = sqlx::query_as("select sqlite_version()").fetch_one(connection).await?;
    let mut parts = version.split('.').map(|part| part.parse().unwrap_or(0));
    let mut next = || parts.next().unwrap_or(0);
    if (next(), next(), next()) < LIBRARY_MIN {
        let (major, minor, patch) = LIBRARY_MIN;
        return Err(StoreError::Broken(format!(
            "this is SQLite {version}; {major}.{minor}.{patch} or newer is needed"
        )));
    }
    Ok(())
}

/// Reads the bookkeeping table, if it exists.
pub(super) async fn read_schema_version(
    connection: &mut SqliteConnection,
    table: &TableName,
    names: &Names,
) -> Result<Option<VersionRow>, StoreError> {
    check_library(connection).await?;
    refuse_foreign(connection, table, OWN).await?;
    let sql = Statements::new(names).schema_version.clone();
    let found: (bool,) = sqlx::query_as(
        "select exists (select 1 from main.sqlite_schema where type = 'table' and name = ?1 collate nocase)",
    )
    .bind(table.derived("versions"))
    .fetch_one(&mut *connection)
    .await?;
    match found {
        (true,) => Ok(sqlx::query_as(AssertSqlSafe(sql)).fetch_optional(connection).await?),
        (false,) => Ok(None),
    }
}

pub(crate) fn print(table: &TableName) -> Result<String, StoreError> {
    let names = Names::sqlite(table).map_err(StoreError::Broken)?;
    let sql = Statements::new(&names);
    let migrations = crate::schema::print(&names, &sql.create_versions_table, &sql.record_migration, MIGRATIONS);
    let indexes =
        [include_str!("sql/schema/create_endpoint_index.sql"), include_str!("sql/schema/create_key_index.sql")];
    let index = indexes.map(|index| names.write_into(index.trim_end())).join(";\n\n");
    Ok(format!("{migrations}\n{}\n{index};\n", names.write_into(REPEATABLE)))
}
