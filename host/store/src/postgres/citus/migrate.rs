//! Creates the distributed outbox, through the coordinator.

use outboxd_core::TableName;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _};

use super::discovery::require_citus;
use super::statements::names_with_colocation;
use crate::migrate::within_a_minute;
use crate::postgres::migrate::{read_schema_version, require_supported_server, table_exists};
use crate::postgres::{LOCK_TIMEOUT, connector, with_lock_timeout};
use crate::schema::{VERSION, plan};
use crate::statement::Names;
use crate::{Migrated, OutboxError, Printed, StoreOptions};

const MIGRATION: &str = include_str!("../../../../../migrations/citus/0007_outbox.sql");

/// The migration for shared limits. Relays reach them through the coordinator, so their table isn't
/// distributed. `works_with` records that binaries for schema 7 can still use schema 8.
const LIMITS: &str = concat!(
    include_str!("../../../../../migrations/postgres/0008_limits.sql"),
    "\ninsert into {versions} (version, works_with) values (8, 7);\n"
);

const _: () = assert!(VERSION == 8, "a new schema version needs a migration for Citus too");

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
fn migrations_after(version: i64, mut names: Names) -> String {
    // A migration's `{is_new}` marks steps that are only safe if no older relay uses the outbox.
    names.set("is_new", (version == 0).to_string());
    let missing = [(7, MIGRATION), (8, LIMITS)]
        .into_iter()
        .filter(|(migration_version, _)| *migration_version > version);
    Vec::from_iter(missing.map(|(_, text)| names.render(text))).join("\n")
}

fn transaction_settings() -> String {
    format!(
        "set local client_min_messages = warning;\nset local lock_timeout = '{LOCK_TIMEOUT}';\n\n"
    )
}
