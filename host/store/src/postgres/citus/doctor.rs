//! Detects Citus set-ups that can lose messages or stop their delivery.

use outboxd_core::TableName;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _};

use super::statements::{names, names_beside};
use crate::doctor::Finding;
use crate::error::within;
use crate::postgres::{connector, session};
use crate::{StoreError, StoreOptions};

const CHECK: &str = "citus";

/// Checks on the coordinator that the outbox is co-located with the application's table.
pub async fn examine_cluster(options: &StoreOptions, colocate_with: &TableName) -> Result<Finding, StoreError> {
    const CHECK: &str = "co-location";
    let (table, sql) = (&options.table, names_beside(&options.table, colocate_with));
    let answer: Option<(Option<bool>,)> = within(options.give_up_after(), async {
        let mut connection = connector(options)?.open().await?.connection;
        let answer = session::ask(&mut connection, sql.write_into(include_str!("sql/is_colocated.sql"))).await;
        let _ = connection.close().await;
        answer
    })
    .await?;
    let (is_colocated,) = answer.ok_or_else(|| StoreError::Broken(format!("there is no distributed table {table}")))?;
    Ok(match is_colocated {
        Some(true) => Finding::ok(CHECK, format!("{table} is co-located with {colocate_with}")),
        Some(false) => Finding::warn(
            CHECK,
            format!("{table} is not co-located with {colocate_with}, so transactions may need a two-phase commit"),
            "co-locate the outbox's four distributed tables with it again, or correct citus.colocate_with",
        ),
        None => Finding::fail(
            CHECK,
            format!("{colocate_with} is not a distributed table, so a crash can keep a message and lose its row"),
            "distribute it, or correct citus.colocate_with",
        ),
    })
}

/// Examines a plain outbox beside Citus. Returns nothing for a shard, and on a database without Citus.
pub(crate) async fn examine(
    connection: &mut PgConnection,
    options: &StoreOptions,
) -> Result<Option<Finding>, StoreError> {
    if options.shard.is_some() {
        return Ok(None);
    }
    let names = names(&options.table);
    let has_citus =
        sqlx::query_scalar("select has_table_privilege(to_regclass('pg_dist_partition'), 'select') is true");
    if !has_citus.persistent(false).fetch_one(&mut *connection).await? {
        return Ok(None);
    }
    let tables = sqlx::query_as(AssertSqlSafe(names.write_into(include_str!("sql/distributed_tables.sql"))));
    let (distributed, manages_outbox) = tables.persistent(false).fetch_one(connection).await?;
    Ok(Some(judge_plain(distributed, manages_outbox)))
}

/// A transaction that writes to one worker and to a local table gets no two-phase commit. The worker commits first, so a
/// crash of the coordinator in between keeps the business row and loses its message.
fn judge_plain(distributed: i64, manages_outbox: bool) -> Finding {
    if manages_outbox {
        let found = "Citus manages the outbox table, and relays cannot claim from it through the coordinator";
        return Finding::fail(CHECK, found, "configure it with the citus key; see docs/guides/citus.md");
    }
    if distributed == 0 {
        return Finding::ok(CHECK, "no table is distributed");
    }
    let tables = if distributed == 1 { "table" } else { "tables" };
    Finding::warn(
        CHECK,
        format!(
            "Citus has {distributed} distributed {tables} and the outbox is local: they commit separately, so a crash of the \
             coordinator can keep a row and lose its message"
        ),
        "distribute the outbox too; see docs/guides/citus.md",
    )
}
