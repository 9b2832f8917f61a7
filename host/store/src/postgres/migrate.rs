use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_core::TableName;
use sqlx::postgres::{PgConnection, PgTransaction};
use sqlx::{AssertSqlSafe, Connection};
use tokio::time::sleep;

use super::adopt::{By, Odd};
use super::driver::connector;
use super::objects::{MIGRATIONS, REPEATABLE};
use super::repair::{compare, install_routines};
use super::{Statements, adopt, exposure, notices};
use crate::objects::Comparison;
use crate::row::VersionRow;
use crate::schema::{Migrated, REVISION, records};
use crate::statement::Names;
use crate::{StoreError, StoreOptions};

/// The longest wait for a lock in one try. A migration that alters a table waits until all others have ended their
/// transactions, and everybody else waits behind it: a forgotten transaction of a reader would stop the producers.
/// Between two tries the waiting ones can pass.
pub(crate) const LOCK_TIMEOUT: &str = "2s";
const PAUSE: Duration = Duration::from_secs(1);
const TRY_FOR: Duration = Duration::from_secs(50);

pub(crate) async fn migrate(options: &StoreOptions) -> Result<Migrated, StoreError> {
    let begun = Instant::now();
    loop {
        let mut connection = open(options).await?;
        let migrated = apply(&mut connection, options).await;
        if migrated.is_ok() {
            notices::tell(&mut connection, options).await;
        }
        // An error while closing changes nothing: the answer is known.
        let _ = connection.close().await;
        if !tries_again(&migrated, begun).await {
            return migrated;
        }
    }
}

pub(super) async fn open(options: &StoreOptions) -> Result<PgConnection, StoreError> {
    let connection = connector(options)?.open().await?.connection;
    refuse_old(connection.server_version_num()).map(|()| connection)
}

/// Pauses and returns true if a try has met a lock, and there is time for another.
pub(super) async fn tries_again<T>(result: &Result<T, StoreError>, begun: Instant) -> bool {
    let tries_again = matches!(result, Err(StoreError::Locked(_))) && begun.elapsed() < TRY_FOR;
    if tries_again {
        sleep(PAUSE).await;
    }
    tries_again
}

async fn apply(connection: &mut PgConnection, options: &StoreOptions) -> Result<Migrated, StoreError> {
    let table = &options.table;
    let names = Names::postgres_schema(table);
    let sql = Statements::new(&names);
    let mut transaction = begin_migration(connection, table).await?;
    let comparison = compare(&mut transaction, table).await?;
    let plan = comparison.plan()?;
    // A schema that is up to date needs no privilege: the relay's role may not be allowed to create.
    if plan.from == plan.to {
        if !is_outdated(&mut transaction, &names).await? {
            comparison.log();
            return Ok(plan);
        }
        install_routines(&mut transaction, table).await?;
        compare(&mut transaction, table).await?.log();
        transaction.commit().await?;
        return Ok(plan);
    }
    let is_new = !exists(&mut transaction, &names, "{table}").await?;
    if plan.from == 0 && !options.adopts && !is_new {
        return Err(crate::schema::not_adopted(table));
    }
    let is_adopted = plan.from == 0 && !is_new;
    if is_adopted {
        adopt::refuse_unsuitable(&mut transaction, &names, table).await?;
    }
    let odd = match plan.from {
        0 => adopt::examine(&mut transaction, &names).await?,
        _ => Vec::new(),
    };
    refuse_by_hand(&odd, &names, table)?;
    execute(&mut transaction, sql.create_versions_table.clone()).await?;
    for migration in MIGRATIONS.iter().filter(|migration| migration.version > plan.from) {
        execute(&mut transaction, names.write_into(migration.text)).await?;
    }
    record_versions(&mut transaction, &names, plan.from + 1..=plan.to, !comparison.is_recorded).await?;
    install_routines(&mut transaction, table).await?;
    for odd in odd {
        execute(&mut transaction, names.write_into(&odd.fix)).await?;
    }
    if plan.from == 0 {
        execute(&mut transaction, sql.repair_rows.clone()).await?;
        comparison.log_creation();
        let new = if is_new { exposure::Objects::All } else { exposure::Objects::BesideAdoptedTable };
        exposure::revoke_default_privileges(&mut transaction, table, new).await?;
    }
    transaction.commit().await?;
    if is_adopted {
        tracing::warn!(
            "adopted the table {table}; its producers must not delete their rows, or those are never delivered"
        );
    }
    Ok(plan)
}

/// Waits for other migrations of the table.
pub(super) async fn begin_migration<'a>(
    connection: &'a mut PgConnection,
    table: &TableName,
) -> Result<PgTransaction<'a>, StoreError> {
    let mut transaction = connection.begin().await?;
    let settings = format!("set local client_min_messages = warning; set local lock_timeout = '{LOCK_TIMEOUT}'");
    execute(&mut transaction, settings).await?;
    // The lock belongs to the transaction, so it works behind a pooler, and a killed migration releases it.
    sqlx::query("select pg_advisory_xact_lock(hashtextextended($1, 0))")
        .bind(format!("outboxd migrate {table}"))
        .persistent(false)
        .execute(&mut *transaction)
        .await?;
    Ok(transaction)
}

pub(super) async fn execute(connection: &mut PgConnection, statements: impl Into<Arc<str>>) -> Result<(), StoreError> {
    Ok(sqlx::raw_sql(AssertSqlSafe(statements.into())).execute(connection).await.map(drop)?)
}

pub(super) async fn record_versions(
    connection: &mut PgConnection,
    names: &Names,
    versions: RangeInclusive<i64>,
    is_new: bool,
) -> Result<(), StoreError> {
    execute(connection, records(&Statements::new(names).record_migration, MIGRATIONS, versions, is_new)).await
}

/// Whether this role can and should replace the routines.
pub(super) async fn is_outdated(connection: &mut PgConnection, names: &Names) -> Result<bool, StoreError> {
    let outdated = sqlx::query_scalar(AssertSqlSafe(Statements::new(names).routines_outdated.clone()));
    Ok(outdated.bind(i64::from(REVISION)).persistent(false).fetch_one(connection).await?)
}

/// Fails if a column of an adopted table has a meaning that only an operator can change, and names each statement that
/// fixes it.
fn refuse_by_hand(odd: &[Odd], names: &Names, table: &TableName) -> Result<(), StoreError> {
    let by_hand = odd.iter().filter(|odd| odd.by == By::Hand);
    let problems: Vec<String> =
        by_hand.map(|odd| format!("{}; run: {}", odd.found, names.write_into(&odd.fix))).collect();
    match problems.is_empty() {
        true => Ok(()),
        false => Err(StoreError::Broken(format!("table {table} cannot be adopted: {}", problems.join("; ")))),
    }
}

/// The oldest server that the statements work on.
pub(super) const SERVER_MIN: u32 = 15;

/// Refuses a server that is too old: another try will not help.
pub(super) fn refuse_old(version: Option<u32>) -> Result<(), StoreError> {
    match version {
        Some(version) if version < SERVER_MIN * 10_000 => Err(StoreError::Broken(format!(
            "the server says that it is PostgreSQL {}.{}; outboxd needs PostgreSQL {SERVER_MIN} or later",
            version / 10_000,
            version % 10_000
        ))),
        _ => Ok(()),
    }
}

pub(crate) async fn enable_features(options: &StoreOptions, is_enabled: bool) -> Result<(), StoreError> {
    let names = Names::postgres(&options.table);
    let (sql, _lock) = (Statements::new(&names), lock_index_builds(options).await?);
    let mut connection = connector(options)?.open().await?.connection;
    let index: Option<(bool,)> = super::session::ask(&mut connection, sql.endpoint_index_invalid.clone()).await?;
    // A concurrent build that was interrupted leaves an invalid index behind.
    if index == Some((true,)) {
        let drop = names.write_into("drop index concurrently if exists {schema}.{endpoint_index}");
        sqlx::raw_sql(AssertSqlSafe(drop)).execute(&mut connection).await?;
    }
    if index != Some((false,)) {
        sqlx::raw_sql(AssertSqlSafe(sql.create_endpoint_index.clone())).execute(&mut connection).await?;
    }
    if !is_enabled {
        sqlx::raw_sql(AssertSqlSafe(sql.enable_features.clone())).execute(&mut connection).await?;
    }
    let _ = connection.close().await;
    Ok(())
}

/// Waits for other concurrent builds on the table, and returns a connection that holds the lock. It polls, because a build
/// waits for every running statement, so one that waited for the lock would deadlock with it.
async fn lock_index_builds(options: &StoreOptions) -> Result<PgConnection, StoreError> {
    let mut connection = connector(options)?.open().await?.connection;
    let lock = format!(
        "select pg_try_advisory_xact_lock(hashtextextended({}, 0))",
        crate::table::literal(&format!("outboxd index {}", options.table))
    );
    execute(&mut connection, "begin isolation level read committed").await?;
    while !sqlx::Row::get::<bool, _>(&sqlx::raw_sql(AssertSqlSafe(lock.clone())).fetch_one(&mut connection).await?, 0) {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
    Ok(connection)
}

pub(crate) async fn index_keys(options: &StoreOptions) -> Result<(), StoreError> {
    let (names, _lock) = (Names::postgres(&options.table), lock_index_builds(options).await?);
    let (sql, mut connection) = (Statements::new(&names), connector(options)?.open().await?.connection);
    if super::session::ask(&mut connection, sql.has_key_index.clone()).await? == Some((0_i64,)) {
        // A concurrent build that was interrupted leaves an invalid index behind.
        execute(&mut connection, names.write_into("drop index concurrently if exists {schema}.{key_index}")).await?;
        execute(&mut connection, sql.create_key_index.clone()).await?;
    }
    let _ = connection.close().await;
    Ok(())
}

pub(crate) async fn check_version(options: &StoreOptions) -> Result<Migrated, StoreError> {
    let mut connection = connector(options)?.open().await?.connection;
    let version =
        inspect(&mut connection, &options.table).await.and_then(|found| found.plan().inspect(|_| found.log()));
    if version.is_ok() {
        notices::tell(&mut connection, options).await;
    }
    let _ = connection.close().await;
    version
}

/// Compares the schema on an open connection, and logs nothing.
pub(super) async fn inspect(connection: &mut PgConnection, table: &TableName) -> Result<Comparison, StoreError> {
    refuse_old(connection.server_version_num())?;
    // Behind a pooler only a transaction is served by one backend.
    let mut asked = connection.begin().await?;
    let comparison = compare(&mut asked, table).await?;
    asked.rollback().await?;
    Ok(comparison)
}

pub(super) async fn exists(connection: &mut PgConnection, names: &Names, table: &str) -> Result<bool, StoreError> {
    let query = sqlx::query_scalar("select to_regclass($1) is not null").bind(names.write_into(table).to_string());
    Ok(query.persistent(false).fetch_one(connection).await?)
}

/// Reads the bookkeeping table if it exists: a query on a missing table would end the transaction.
pub(super) async fn read_schema_version(
    connection: &mut PgConnection,
    names: &Names,
) -> Result<Option<VersionRow>, StoreError> {
    let sql = Statements::new(names);
    if !exists(connection, names, "{versions}").await? {
        return Ok(None);
    }
    let applied = sqlx::query_as(AssertSqlSafe(sql.schema_version.clone()))
        .persistent(false)
        .fetch_optional(&mut *connection)
        .await?;
    if applied.is_none()
        && let Some(hidden) = notices::row_security(connection, names).await?
    {
        return Err(StoreError::Broken(hidden.describe()));
    }
    Ok(applied)
}

pub(crate) fn print(table: &TableName) -> String {
    let names = Names::postgres_schema(table);
    let sql = Statements::new(&names);
    let migrations = crate::schema::print(&names, &sql.create_versions_table, &sql.record_migration, MIGRATIONS);
    exposure::around(&format!("{migrations}\n{}", names.write_into(REPEATABLE)), table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_is_too_old_is_told_which_one_is_needed() {
        let Err(StoreError::Broken(error)) = refuse_old(Some(140_023)) else { panic!("it is taken") };

        assert_eq!(error, "the server says that it is PostgreSQL 14.23; outboxd needs PostgreSQL 15 or later");
        assert!(refuse_old(Some(150_000)).is_ok() && refuse_old(None).is_ok());
    }
}
