//! Keeps the sequence that orders a key's messages ahead of the table. Logical replication copies rows but no sequences, so
//! new messages would overtake the older ones after a major upgrade.

use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _};
use tracing::warn;

use super::Statements;
use crate::doctor::Finding;
use crate::statement::Names;
use crate::{StoreError, StoreOptions};

/// Covers the positions that `sequence_position.sql` misses, since no index has them.
const MARGIN: i64 = 1_000_000;

pub(super) fn judge(given: i64, highest: i64, sequence: &str) -> Finding {
    const CHECK: &str = "sequence";
    if given >= highest {
        return Finding::ok(CHECK, "ahead of the table");
    }
    Finding::fail(
        CHECK,
        format!("{sequence} is at {given} and the table at {highest}: new messages overtake older ones of their key"),
        format!("run: select setval('{}', {})", sequence.replace('\'', "''"), highest + MARGIN),
    )
}

/// Logs the statement instead if this role may not run it.
pub(super) async fn advance_if_behind(connection: &mut PgConnection, options: &StoreOptions) {
    // Citus has no such sequence.
    if options.shard.is_some() {
        return;
    }
    let Ok(mut transaction) = connection.begin().await else { return };
    let names = Names::postgres(&options.table);
    // The relay's own statements report a table that is locked or unreadable.
    if let Ok((given, highest)) = read_positions(&mut transaction, &names).await
        && given < highest
    {
        let sequence = names.write_into("{seq}");
        let advance = sqlx::query(AssertSqlSafe(Statements::new(&names).advance_sequence.clone()));
        match advance.bind(highest + MARGIN).persistent(false).execute(&mut *transaction).await {
            Ok(_) => warn!("{sequence} was behind its table, as after logical replication, and has been advanced"),
            Err(_) => warn!("{}", judge(given, highest, &sequence).describe()),
        }
    }
    transaction.commit().await.ok();
}

/// Returns the sequence's position and the table's. Other relays wait until the transaction ends.
async fn read_positions(transaction: &mut PgConnection, names: &Names) -> Result<(i64, i64), StoreError> {
    let lock = names.write_into("set local lock_timeout = '200ms'; set local statement_timeout = '5s'; select pg_advisory_xact_lock(hashtextextended({seq_literal}, 0))");
    sqlx::raw_sql(AssertSqlSafe(lock)).execute(&mut *transaction).await?;
    Ok(sqlx::query_as(AssertSqlSafe(Statements::new(names).sequence_position.clone()))
        .persistent(false)
        .fetch_one(transaction)
        .await?)
}
