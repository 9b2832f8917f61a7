//! Checks that an outbox accepts binary payloads, which older relays cannot decode.
//!
//! After an upgrade, an operator stops the older relays and runs `outboxd migrate
//! --enable-features`. That raises `works_with` in the versions table, which is the oldest schema
//! version whose relays may still use the outbox. Binary payloads need at least 6.
//!
//! If the versions table is empty, a test suite has emptied it, and there are no older relays.

use std::future::Future;

use outboxd_core::binary::NOT_ENABLED;
use sqlx::{AssertSqlSafe, Database, MySql, Postgres, Sqlite, Transaction};

use crate::missing_table::is_missing_table;
use crate::{Outbox, PublishError};

/// PostgreSQL's error codes if the check function is missing, as before schema 6, and if it finds
/// that the features are not enabled.
const NOT_ENABLED_CODES: [&str; 2] = ["42883", "55000"];

pub(crate) async fn require_features<DB: ChecksFeatures>(
    transaction: &mut Transaction<'_, DB>,
    outbox: &Outbox,
) -> Result<(), PublishError> {
    match DB::has_features(transaction, outbox).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(PublishError::Invalid(NOT_ENABLED.into())),
        Err(sqlx::Error::Database(error))
            if is_missing_table(&*error, &outbox.table.derived("versions")) =>
        {
            Err(PublishError::Invalid(format!(
                "table {} does not exist; run \"outboxd migrate\"",
                outbox.table
            )))
        }
        Err(error) => Err(error.into()),
    }
}

/// The part of [`OutboxDatabase`](crate::OutboxDatabase) that reads whether the features are
/// enabled.
pub trait ChecksFeatures: Database {
    #[doc(hidden)]
    fn has_features(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
    ) -> impl Future<Output = sqlx::Result<bool>> + Send;
}

impl ChecksFeatures for Postgres {
    async fn has_features(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
    ) -> sqlx::Result<bool> {
        let select = format!(
            "select {}('publishing binary payloads')",
            outbox.postgres_name("require_features")
        );
        match sqlx::raw_sql(AssertSqlSafe(select)).execute(&mut **transaction).await {
            Err(sqlx::Error::Database(error))
                if error.code().is_some_and(|code| NOT_ENABLED_CODES.contains(&&*code)) =>
            {
                Ok(false)
            }
            result => result.map(|_| true),
        }
    }
}

impl ChecksFeatures for MySql {
    async fn has_features(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
    ) -> sqlx::Result<bool> {
        let select = format!(
            "select 1 from {} where version > 0 having coalesce(max(works_with), 6) >= 6",
            outbox.mysql_name("versions")
        );
        Ok(!sqlx::query(AssertSqlSafe(select)).fetch_all(&mut **transaction).await?.is_empty())
    }
}

impl ChecksFeatures for Sqlite {
    /// Reads through an update that changes nothing. If a deferred transaction started with a read,
    /// its insert would fail at once instead of waiting for another writer.
    async fn has_features(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
    ) -> sqlx::Result<bool> {
        let update = format!(
            "update {} set works_with = works_with returning works_with",
            outbox.sqlite_name("versions")
        );
        let rows: Vec<i64> =
            sqlx::query_scalar(AssertSqlSafe(update)).fetch_all(&mut **transaction).await?;
        Ok(rows.into_iter().max().is_none_or(|works_with| works_with >= 6))
    }
}
