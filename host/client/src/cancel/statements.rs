//! Calls each database's routine that cancels messages.

use std::future::Future;

use sqlx::{AssertSqlSafe, Database, MySql, Postgres, Sqlite, Transaction};
use uuid::Uuid;

use crate::routines::{IN_TRANSACTION, mark_transaction};
use crate::{Outbox, PublishError, mysql, sqlite};

/// The messages to cancel. The type is public only because [`Cancels`] needs it.
#[derive(Clone, Copy)]
pub enum Target<'a> {
    Key { topic: &'a str, key: &'a str },
    Id(Uuid),
}

/// The fields of [`crate::Cancelled`], in their order.
type Counts = (i64, i64, i64);

/// The part of [`crate::OutboxDatabase`] that cancels.
pub trait Cancels: Database {
    #[doc(hidden)]
    fn cancel(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        target: Target<'_>,
    ) -> impl Future<Output = Result<Counts, PublishError>> + Send;
}

impl Cancels for Postgres {
    async fn cancel(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        target: Target<'_>,
    ) -> Result<Counts, PublishError> {
        mark_transaction(transaction).await?;
        let select = |routine: &str, arguments: &str| {
            let function = outbox.postgres_name(routine);
            AssertSqlSafe(format!(
                "select cancelled::bigint, attempted::bigint, in_flight::bigint from {function}({arguments}) {IN_TRANSACTION}"
            ))
        };
        let query = match target {
            Target::Key { topic, key } => {
                sqlx::query_as(select("cancel", "$1, $2")).bind(topic).bind(key)
            }
            Target::Id(id) => sqlx::query_as(select("cancel_id", "$1")).bind(id),
        };
        let counts = query.persistent(outbox.prepared).fetch_optional(&mut **transaction).await?;
        // `IN_TRANSACTION` leaves no row if the transaction has ended.
        counts.ok_or_else(PublishError::outside_transaction)
    }
}

impl Cancels for MySql {
    async fn cancel(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        target: Target<'_>,
    ) -> Result<Counts, PublishError> {
        mysql::require_transaction(transaction).await?;
        let call = |routine: &str, arguments: &str| {
            AssertSqlSafe(format!("call {}({arguments})", outbox.mysql_name(routine)))
        };
        let query = match target {
            Target::Key { topic, key } => sqlx::query(call("cancel", "?, ?")).bind(topic).bind(key),
            Target::Id(id) => sqlx::query(call("cancel_id", "?")).bind(id.to_string()),
        };
        query.execute(&mut **transaction).await?;
        // The procedure leaves its counts in session variables.
        let counts = "select cast(@outbox_cancelled as signed), cast(@outbox_attempted as signed), cast(@outbox_in_flight as signed)";
        Ok(sqlx::query_as(counts).fetch_one(&mut **transaction).await?)
    }
}

impl Cancels for Sqlite {
    async fn cancel(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        target: Target<'_>,
    ) -> Result<Counts, PublishError> {
        sqlite::require_transaction(transaction).await?;
        let (topic, key, id) = match target {
            Target::Key { topic, key } => (Some(topic.to_owned()), Some(key.to_owned()), None),
            Target::Id(id) => (None, None, Some(id.to_string())),
        };
        // The insert fires a trigger, which cancels the messages and lists them in `cancelled`.
        let insert = format!(
            "insert into {} (topic, key, id) values (?, ?, ?)",
            outbox.sqlite_name("cancel")
        );
        sqlx::query(AssertSqlSafe(insert))
            .bind(topic)
            .bind(key)
            .bind(id)
            .execute(&mut **transaction)
            .await?;
        let counts = ["cancelled", "attempted", "in_flight"]
            .map(|name| format!("count(*) filter (where outcome = '{name}')"));
        let select =
            format!("select {} from {}", counts.join(", "), outbox.sqlite_name("cancelled"));
        Ok(sqlx::query_as(AssertSqlSafe(select)).fetch_one(&mut **transaction).await?)
    }
}
