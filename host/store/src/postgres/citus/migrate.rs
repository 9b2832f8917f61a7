//! Creates the distributed outbox, through the coordinator.

use outboxd_core::TableName;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _};

use super::discovery::require_citus;
use super::statements::names_with_colocation;
use crate::migrate::within_a_minute;
use crate::postgres::migrate::{read_schema_version, require_supported_server, table_exists};
use crate::postgres::{LOCK_TIMEOUT, Statements, connector, with_lock_timeout};
use crate::schema::{VERSION, plan, record_version};
use crate::statement::Names;
use crate::{Migrated, OutboxError, Printed, StoreOptions};

/// Relays reach the shared limits through the coordinator, so migration 8 is PostgreSQL's own.
const MIGRATIONS: [(i64, &str); 4] = [
    (7, include_str!("../../../../../migrations/citus/0007_outbox.sql")),
    (8, include_str!("../../../../../migrations/postgres/0008_limits.sql")),
    (9, include_str!("../../../../../migrations/citus/0009_one_schema.sql")),
    (10, include_str!("../../../../../migrations/citus/0010_older_secrets.sql")),
];

const _: () = assert!(VERSION == 10, "a new schema version needs a migration for Citus too");

/// Creates the outbox, co-located with the distributed table `colocate_with`, or upgrades it.
pub async fn migrate(
    options: &StoreOptions,
    colocate_with: &TableName,
) -> Result<Migrated, OutboxError> {
    within_a_minute(async {
        let mut connection = connector(options)?.open().await?.connection;
        require_supported_server(connection.server_version_num())?;
        let migrated = apply(&mut connection, &options.table, colocate_with).await;
        // The result is already known, so an error while closing is ignored.
        let _ = connection.close().await;
        migrated
    })
    .await
}

async fn apply(
    connection: &mut PgConnection,
    table: &TableName,
    colocate_with: &TableName,
) -> Result<Migrated, OutboxError> {
    let names = names_with_colocation(table, colocate_with);
    let mut transaction = connection.begin().await?;
    require_citus(&mut transaction).await?;
    // Wait for other migrations of the table.
    sqlx::query("select pg_advisory_xact_lock(hashtextextended($1, 0))")
        .bind(format!("outboxd migrate {table}"))
        .persistent(false)
        .execute(&mut *transaction)
        .await?;
    // Only the migration for Citus creates the function `lock_shard`.
    let find_lock_shard = names.render("select to_regproc({lock_shard_literal}) is not null");
    let is_ours: bool = sqlx::query_scalar(AssertSqlSafe(find_lock_shard))
        .persistent(false)
        .fetch_one(&mut *transaction)
        .await?;
    if !is_ours && table_exists(&mut transaction, &names, "{table}").await? {
        return Err(OutboxError::broken(format!(
            "table {table} already exists, and outboxd did not create it for Citus; choose another name with the table key"
        )));
    }
    let plan = plan(read_schema_version(&mut transaction, &names).await?, table)?;
    if plan.from < plan.to {
        let statements =
            format!("{}{}", transaction_settings(), migrations_after(plan.from, names));
        sqlx::raw_sql(AssertSqlSafe(statements)).execute(&mut *transaction).await?;
    }
    transaction.commit().await?;
    Ok(plan)
}

/// Returns the SQL that creates the outbox. It needs no database connection.
pub fn print_migration(table: &TableName, colocate_with: &TableName, printed: Printed) -> String {
    let statements = migrations_after(0, names_with_colocation(table, colocate_with));
    match printed {
        Printed::Transaction => {
            format!("begin;\n\n{}{statements}\ncommit;\n", transaction_settings())
        }
        Printed::Statements => with_lock_timeout(&statements),
    }
}

/// Returns the SQL of the migrations after `version`, which is 0 if there is no outbox yet.
fn migrations_after(version: i64, names: Names) -> String {
    let missing = MIGRATIONS.into_iter().filter(|(number, _)| *number > version);
    let migrations = Vec::from_iter(missing.map(|(_, text)| names.render(text))).join("\n");
    let record = record_version(&Statements::new(&names).record_version, VERSION);
    format!("{migrations}\n{};\n", record.trim_end())
}

fn transaction_settings() -> String {
    format!(
        "set local client_min_messages = warning;\nset local lock_timeout = '{LOCK_TIMEOUT}';\n\n"
    )
}
