//! Creates and upgrades the schema on PostgreSQL, and builds the optional index.
//!
//! All pending migrations run in one transaction, under an advisory lock. If the transaction times
//! out waiting for a lock, it is retried.
//!
//! The *routines* are the outbox's SQL functions and triggers. They have their own [`REVISION`],
//! and are replaced without a new schema version.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_core::TableName;
use sqlx::postgres::{PgConnection, PgTransaction};
use sqlx::{AssertSqlSafe, Connection, Row as _};
use tokio::time::sleep;

use super::adopt::{ColumnProblem, FixedBy};
use super::driver::connector;
use super::objects::{MIGRATIONS, REPEATABLE};
use super::repair::{compare, install_routines};
use super::{Statements, adopt, exposure, startup_checks};
use crate::objects::Comparison;
use crate::row::VersionRow;
use crate::schema::{self, Caller, Migrated, OTHER_TABLE_ADVICE, REVISION};
use crate::statement::Names;
use crate::{OutboxError, Procedures, StoreOptions};

/// How long one try of a migration waits for a lock. A migration that alters a table waits for all
/// open transactions on it, and new statements queue behind the migration. Without this timeout,
/// one forgotten transaction would stop all producers. The queued statements run between two tries.
pub(crate) const LOCK_TIMEOUT: &str = "2s";
const RETRY_DELAY: Duration = Duration::from_secs(1);
const RETRY_FOR: Duration = Duration::from_secs(50);

const ORDER_ADOPTED_ROWS: &str = include_str!("sql/schema/order_adopted_rows.sql");

pub(crate) async fn migrate(
    options: &StoreOptions,
    caller: Caller,
) -> Result<(Migrated, Procedures), OutboxError> {
    let started = Instant::now();
    loop {
        let mut connection = open(options).await?;
        let migrated = apply(&mut connection, options, caller).await;
        if migrated.is_ok() {
            startup_checks::run_and_log(&mut connection, options).await?;
        }
        // The result is already known, so an error while closing is ignored.
        let _ = connection.close().await;
        if !wait_to_retry(&migrated, started).await {
            return migrated;
        }
    }
}

pub(super) async fn open(options: &StoreOptions) -> Result<PgConnection, OutboxError> {
    let connection = connector(options)?.open().await?.connection;
    require_supported_server(connection.server_version_num())?;
    Ok(connection)
}

/// Sleeps and returns true if a try timed out on a lock, and there is time for another try.
pub(super) async fn wait_to_retry<T>(result: &Result<T, OutboxError>, started: Instant) -> bool {
    let should_retry =
        result.as_ref().is_err_and(OutboxError::is_locked) && started.elapsed() < RETRY_FOR;
    if should_retry {
        sleep(RETRY_DELAY).await;
    }
    should_retry
}

/// Tries the migration once. In the returned plan, `from` is 0 if there was no outbox yet.
async fn apply(
    connection: &mut PgConnection,
    options: &StoreOptions,
    caller: Caller,
) -> Result<(Migrated, Procedures), OutboxError> {
    let table = &options.table;
    let names = Names::postgres_schema(table);
    let sql = Statements::new(&names);
    let mut transaction = begin_migration(connection, table).await?;
    // The comparison with the expected schema finds the current version and any damaged objects.
    // Its `log` warns about that damage.
    let comparison = compare(&mut transaction, table).await?;
    let plan = comparison.plan(caller)?;
    // If the schema is up to date, nothing here may need a privilege, since the relay's role may
    // not be allowed to create objects.
    if plan.from == plan.to {
        if !are_routines_outdated(&mut transaction, &names).await? {
            comparison.log();
            return Ok((plan, Procedures::default()));
        }
        install_routines(&mut transaction, table).await?;
        compare(&mut transaction, table).await?.log();
        transaction.commit().await?;
        return Ok((plan, Procedures { were_replaced: true, ..Procedures::default() }));
    }

    // If there is no outbox yet but a table with its name, the migration *adopts* that table of the
    // application, provided that it is suitable.
    let has_table = table_exists(&mut transaction, &names, "{table}").await?;
    let creates_outbox = plan.from == 0;
    let is_adopted = creates_outbox && has_table;
    if is_adopted {
        if !options.adopts {
            return Err(schema::not_adopted(table));
        }
        adopt::reject_unsuitable_table(&mut transaction, &names, table).await?;
    }
    let problems = if creates_outbox {
        adopt::column_problems(&mut transaction, &names).await?
    } else {
        Vec::new()
    };
    reject_if_operator_must_fix(&problems, &names, table)?;
    if is_adopted {
        execute(&mut transaction, adopt::check_sql(&names, options.adopts)).await?;
    }

    let was_exposed =
        !creates_outbox && exposure::examine(&mut transaction, table).await?.is_some();
    execute(&mut transaction, sql.create_versions_table.clone()).await?;
    for migration in MIGRATIONS.iter().filter(|migration| migration.version > plan.from) {
        execute(&mut transaction, names.render(migration.text)).await?;
    }
    record_version(&mut transaction, &names, plan.to).await?;
    install_routines(&mut transaction, table).await?;
    for problem in problems.iter().filter(|problem| problem.fixed_by == FixedBy::Migration) {
        execute(&mut transaction, names.render(&problem.fix)).await?;
    }
    if is_adopted {
        execute(&mut transaction, names.render(ORDER_ADOPTED_ROWS)).await?;
    }
    if creates_outbox {
        // An adopted table may have rows that violate the new check constraint.
        execute(&mut transaction, sql.repair_rows.clone()).await?;
        comparison.log_creation();
    }
    if !was_exposed {
        // Supabase grants every new object to the roles that serve browsers, so revoke that.
        let scope =
            if is_adopted { exposure::Scope::ExceptAdoptedTable } else { exposure::Scope::All };
        exposure::revoke_default_privileges(&mut transaction, table, scope).await?;
    }
    transaction.commit().await?;
    if is_adopted {
        tracing::warn!(
            "adopted the table {table}; its producers must not delete their rows, or those are never delivered"
        );
    }
    Ok((plan, Procedures::default()))
}

/// Begins a migration's transaction, and waits for other migrations of the table.
pub(super) async fn begin_migration<'a>(
    connection: &'a mut PgConnection,
    table: &TableName,
) -> Result<PgTransaction<'a>, OutboxError> {
    let mut transaction = connection.begin().await?;
    let settings = format!(
        "set local client_min_messages = warning; set local lock_timeout = '{LOCK_TIMEOUT}'"
    );
    execute(&mut transaction, settings).await?;
    // The lock belongs to the transaction, so it works behind a pooler, and a killed migration
    // releases it.
    sqlx::query("select pg_advisory_xact_lock(hashtextextended($1, 0))")
        .bind(format!("outboxd migrate {table}"))
        .persistent(false)
        .execute(&mut *transaction)
        .await?;
    Ok(transaction)
}

pub(super) async fn execute(
    connection: &mut PgConnection,
    statements: impl Into<Arc<str>>,
) -> Result<(), OutboxError> {
    Ok(sqlx::raw_sql(AssertSqlSafe(statements.into())).execute(connection).await.map(drop)?)
}

pub(super) async fn record_version(
    connection: &mut PgConnection,
    names: &Names,
    version: i64,
) -> Result<(), OutboxError> {
    execute(connection, schema::record_version(&Statements::new(names).record_version, version))
        .await
}

/// Whether this role can and should replace the routines.
pub(super) async fn are_routines_outdated(
    connection: &mut PgConnection,
    names: &Names,
) -> Result<bool, OutboxError> {
    let outdated =
        sqlx::query_scalar(AssertSqlSafe(Statements::new(names).routines_outdated.clone()));
    Ok(outdated.bind(i64::from(REVISION)).persistent(false).fetch_one(connection).await?)
}

/// Fails if an adopted table has problems that only an operator may fix. The error lists the
/// statement for each.
fn reject_if_operator_must_fix(
    problems: &[ColumnProblem],
    names: &Names,
    table: &TableName,
) -> Result<(), OutboxError> {
    let manual = problems.iter().filter(|problem| problem.fixed_by == FixedBy::Operator);
    let reasons: Vec<String> = manual
        .map(|problem| format!("{}; run: {}", problem.found, names.render(&problem.fix)))
        .collect();
    if reasons.is_empty() {
        return Ok(());
    }
    Err(OutboxError::broken(format!(
        "table {table} cannot be adopted; {OTHER_TABLE_ADVICE}, or fix it: {}",
        reasons.join("; ")
    )))
}

/// The oldest major version of PostgreSQL that the statements work on.
pub(super) const SERVER_MIN: u32 = 15;

/// Fails if the server is too old. The error is `Broken`, because retrying won't help.
/// `version` is a number such as 150004 for 15.4.
pub(super) fn require_supported_server(version: Option<u32>) -> Result<(), OutboxError> {
    match version {
        Some(version) if version < SERVER_MIN * 10_000 => Err(OutboxError::broken(format!(
            "the server says that it is PostgreSQL {}.{}; outboxd needs PostgreSQL {SERVER_MIN} or later",
            version / 10_000,
            version % 10_000
        ))),
        _ => Ok(()),
    }
}

/// Waits for other concurrent index builds on the table, and returns a connection that holds the
/// lock.
///
/// It polls for the lock instead of blocking. A concurrent build waits for every running statement,
/// so a statement that blocked on the lock would deadlock with that build.
pub(super) async fn lock_index_builds(options: &StoreOptions) -> Result<PgConnection, OutboxError> {
    let mut connection = connector(options)?.open().await?.connection;
    let lock = format!(
        "select pg_try_advisory_xact_lock(hashtextextended({}, 0))",
        crate::table::literal(&format!("outboxd index {}", options.table))
    );
    execute(&mut connection, "begin isolation level read committed").await?;
    loop {
        let row = sqlx::raw_sql(AssertSqlSafe(lock.clone())).fetch_one(&mut connection).await?;
        let has_lock: bool = row.get(0);
        if has_lock {
            return Ok(connection);
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Builds the optional index by key, if it is missing or invalid.
pub(crate) async fn index_keys(options: &StoreOptions) -> Result<(), OutboxError> {
    let names = Names::postgres(&options.table);
    let _lock = lock_index_builds(options).await?;
    let sql = Statements::new(&names);
    let mut connection = connector(options)?.open().await?.connection;
    let valid_indexes: Option<(i64,)> =
        super::session::fetch_in_transaction(&mut connection, sql.has_key_index.clone()).await?;
    if valid_indexes == Some((0,)) {
        // A concurrent build that was interrupted leaves an invalid index behind.
        execute(
            &mut connection,
            names.render("drop index concurrently if exists {schema}.{key_index}"),
        )
        .await?;
        execute(&mut connection, sql.create_key_index.clone()).await?;
    }
    let _ = connection.close().await;
    Ok(())
}

/// Reads the schema version and runs the startup checks, without migrating.
pub(crate) async fn check_version(options: &StoreOptions) -> Result<Migrated, OutboxError> {
    let mut connection = connector(options)?.open().await?.connection;
    let version = inspect_schema(&mut connection, &options.table).await.and_then(|comparison| {
        let plan = comparison.plan(Caller::VersionCheck)?;
        comparison.log();
        Ok(plan)
    });
    if version.is_ok() {
        startup_checks::run_and_log(&mut connection, options).await?;
    }
    let _ = connection.close().await;
    version
}

/// Compares the schema with the expected one on an open connection, and logs nothing.
pub(super) async fn inspect_schema(
    connection: &mut PgConnection,
    table: &TableName,
) -> Result<Comparison, OutboxError> {
    require_supported_server(connection.server_version_num())?;
    // Behind a pooler, only a transaction stays on one server connection.
    let mut transaction = connection.begin().await?;
    let comparison = compare(&mut transaction, table).await?;
    transaction.rollback().await?;
    Ok(comparison)
}

pub(super) async fn table_exists(
    connection: &mut PgConnection,
    names: &Names,
    table: &str,
) -> Result<bool, OutboxError> {
    let query = sqlx::query_scalar("select to_regclass($1) is not null")
        .bind(names.render(table).to_string());
    Ok(query.persistent(false).fetch_one(connection).await?)
}

/// Reads the schema version, or returns `None` if none is recorded. It first checks that the
/// versions table exists, since a query on a missing table would abort the transaction.
pub(super) async fn read_schema_version(
    connection: &mut PgConnection,
    names: &Names,
) -> Result<Option<VersionRow>, OutboxError> {
    let sql = Statements::new(names);
    if !table_exists(connection, names, "{versions}").await? {
        return Ok(None);
    }
    let applied = sqlx::query_as(AssertSqlSafe(sql.schema_version.clone()))
        .persistent(false)
        .fetch_optional(&mut *connection)
        .await?;
    if applied.is_none()
        && let Some(hidden) = startup_checks::row_security(connection, names).await?
    {
        return Err(OutboxError::broken(hidden.describe()));
    }
    Ok(applied)
}

/// Returns the SQL of all migrations.
pub(crate) fn print(table: &TableName, adopts: bool) -> String {
    let names = Names::postgres_schema(table);
    let sql = Statements::new(&names);
    let migrations =
        schema::print(&names, &sql.create_versions_table, &sql.record_version, MIGRATIONS);
    let check = adopt::check_sql(&names, adopts);
    let mut statements = format!("{check}\n{migrations}\n{}", names.render(REPEATABLE));
    if adopts {
        statements += &format!("\n{};\n", names.render(ORDER_ADOPTED_ROWS).trim_end());
    }
    exposure::wrap_printed(&statements, table)
}

/// Makes printed statements use [`LOCK_TIMEOUT`] in a transaction that is not ours.
pub(crate) fn with_lock_timeout(statements: &str) -> String {
    let set =
        include_str!("sql/schema/set_lock_timeout.sql").replace("{lock_timeout}", LOCK_TIMEOUT);
    let restore = include_str!("sql/schema/restore_lock_timeout.sql");
    format!("{set}\n{statements}\n{restore}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_server_is_rejected_with_the_required_version() {
        let error = require_supported_server(Some(140_023)).unwrap_err();

        assert!(error.is_broken());
        assert_eq!(
            error.to_string(),
            "the server says that it is PostgreSQL 14.23; outboxd needs PostgreSQL 15 or later"
        );
        assert!(
            require_supported_server(Some(150_000)).is_ok()
                && require_supported_server(None).is_ok()
        );
    }
}
