//! Detects Citus set-ups that can lose messages or stop their delivery, for `outboxd doctor`.
//!
//! Citus splits a *distributed* table into shards on its workers. If two tables are *co-located*, a
//! tenant's rows of both are on the same worker, so a business row and its message commit together.

use outboxd_core::TableName;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _};

use super::statements::{names, names_with_colocation};
use crate::doctor::Finding;
use crate::error::with_timeout;
use crate::postgres::{connector, session};
use crate::{OutboxError, StoreOptions};

const CHECK: &str = "citus";

/// Checks on the coordinator that the outbox is co-located with the application's table.
pub async fn examine_cluster(
    options: &StoreOptions,
    colocate_with: &TableName,
) -> Result<Finding, OutboxError> {
    const CHECK: &str = "co-location";
    let table = &options.table;
    let names = names_with_colocation(&options.table, colocate_with);
    let row: Option<(Option<bool>,)> = with_timeout(options.client_timeout(), async {
        let mut connection = connector(options)?.open().await?.connection;
        let row = session::fetch_in_transaction(
            &mut connection,
            names.render(include_str!("sql/is_colocated.sql")),
        )
        .await;
        let _ = connection.close().await;
        row
    })
    .await?;
    // There is no row if the outbox is missing, and a null if `colocate_with` is not distributed.
    let (is_colocated,) =
        row.ok_or_else(|| OutboxError::broken(format!("there is no distributed table {table}")))?;
    Ok(match is_colocated {
        Some(true) => Finding::ok(CHECK, format!("{table} is co-located with {colocate_with}")),
        Some(false) => Finding::warn(
            CHECK,
            format!(
                "{table} is not co-located with {colocate_with}, so transactions may need a two-phase commit"
            ),
            "co-locate the outbox's four distributed tables with it again, or correct citus.colocate_with",
        ),
        None => Finding::fail(
            CHECK,
            format!(
                "{colocate_with} is not a distributed table, so a crash can keep a message and lose its row"
            ),
            "distribute it, or correct citus.colocate_with",
        ),
    })
}

/// Checks an outbox that isn't configured for Citus, in a database that has Citus. Returns `None`
/// for a shard, and for a database without Citus.
pub(crate) async fn examine(
    connection: &mut PgConnection,
    options: &StoreOptions,
) -> Result<Option<Finding>, OutboxError> {
    if options.shard.is_some() {
        return Ok(None);
    }
    let names = names(&options.table);
    // `pg_dist_partition` is the catalog in which Citus lists its tables.
    let has_citus = sqlx::query_scalar(
        "select has_table_privilege(to_regclass('pg_dist_partition'), 'select') is true",
    );
    if !has_citus.persistent(false).fetch_one(&mut *connection).await? {
        return Ok(None);
    }
    let tables =
        sqlx::query_as(AssertSqlSafe(names.render(include_str!("sql/distributed_tables.sql"))));
    let (distributed_tables, manages_outbox) =
        tables.persistent(false).fetch_one(connection).await?;
    Ok(Some(plain_outbox_finding(distributed_tables, manages_outbox)))
}

/// Reports an outbox that isn't configured for Citus. `manages_outbox` says that Citus lists the
/// outbox table as one of its own all the same.
///
/// A transaction that writes to one worker and to a local table gets no two-phase commit. The
/// worker commits first, so if the coordinator crashes in between, the business row is kept and its
/// message is lost.
fn plain_outbox_finding(distributed_tables: i64, manages_outbox: bool) -> Finding {
    if manages_outbox {
        let found = "Citus manages the outbox table, and relays cannot claim from it through the coordinator";
        return Finding::fail(
            CHECK,
            found,
            "configure it with the citus key; see docs/guides/citus.md",
        );
    }
    if distributed_tables == 0 {
        return Finding::ok(CHECK, "no table is distributed");
    }
    let tables = if distributed_tables == 1 { "table" } else { "tables" };
    Finding::warn(
        CHECK,
        format!(
            "Citus has {distributed_tables} distributed {tables} and the outbox is local: they commit separately, so a crash of the \
             coordinator can keep a row and lose its message"
        ),
        "distribute the outbox too; see docs/guides/citus.md",
    )
}
