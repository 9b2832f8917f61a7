//! Calls each database's routine `replace`, which publishes a message that supersedes the earlier
//! ones with the same topic and replace key.

use std::future::Future;
use std::time::Duration;

use outboxd_core::PAYLOAD_BYTES_MAX_DEFAULT;
use sqlx::{AssertSqlSafe, Database, MySql, Postgres, Sqlite, Transaction};

use crate::new_message::milliseconds;
use crate::routines::{IN_TRANSACTION, mark_transaction};
use crate::{NewMessage, Outbox, PublishError, mysql, sqlite};

/// Returns the payload's size in bytes if it is above the routines' default limit. This client has
/// already allowed it, so the limit must be raised for the call.
fn needed_payload_max(message: &NewMessage) -> Option<u64> {
    Some(message.payload.len() as u64).filter(|bytes| *bytes > PAYLOAD_BYTES_MAX_DEFAULT)
}

/// The part of [`crate::OutboxDatabase`] that replaces.
pub trait Replaces: Database {
    /// Returns the new message's ID.
    #[doc(hidden)]
    fn replace(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        replace_key: &str,
        max_wait: Option<Duration>,
        message: &NewMessage,
    ) -> impl Future<Output = Result<String, PublishError>> + Send;
}

/// Binds the arguments that the routine takes on every database.
macro_rules! bind_arguments {
    ($query:expr, $replace_key:expr, $max_wait:expr, $message:expr) => {
        $query
            .bind($message.topic.clone())
            .bind($replace_key.to_owned())
            .bind($message.payload.clone())
            .bind($message.key.clone())
            .bind($message.headers_json())
            .bind($message.delay_ms())
            .bind($max_wait.map(milliseconds))
            .bind($message.expires_ms())
    };
}

impl Replaces for Postgres {
    async fn replace(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        replace_key: &str,
        max_wait: Option<Duration>,
        message: &NewMessage,
    ) -> Result<String, PublishError> {
        // The mark lasts only until the transaction ends, and the clause `IN_TRANSACTION` tests for
        // it. So outside a transaction, the select below calls nothing and returns no row.
        mark_transaction(transaction).await?;
        if let Some(bytes) = needed_payload_max(message) {
            // Raise the limit until the transaction ends, unless the caller's own is higher.
            let limit = format!(
                "greatest(nullif(current_setting('outboxd.payload_max', true), '')::bigint, {bytes})"
            );
            let allow = AssertSqlSafe(format!(
                "select set_config('outboxd.payload_max', {limit}::text, true)"
            ));
            sqlx::raw_sql(allow).execute(&mut **transaction).await?;
        }
        // These parameters are the delay, the maximum wait and the expiry.
        let times =
            [6, 7, 8].map(|number| format!("${number} * interval '1 millisecond'")).join(", ");
        let function = outbox.postgres_name("replace");
        let select = format!(
            "select {function}($1, $2, $3::json, $4, $5::jsonb, {times})::text {IN_TRANSACTION}"
        );
        let query = bind_arguments!(
            sqlx::query_scalar(AssertSqlSafe(select)),
            replace_key,
            max_wait,
            message
        )
        .persistent(outbox.prepared);
        query
            .fetch_optional(&mut **transaction)
            .await?
            .ok_or_else(PublishError::outside_transaction)
    }
}

impl Replaces for MySql {
    async fn replace(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        replace_key: &str,
        max_wait: Option<Duration>,
        message: &NewMessage,
    ) -> Result<String, PublishError> {
        mysql::require_transaction(transaction).await?;
        // The limit is a session variable, so save the caller's value and restore it after the
        // call, even if that fails.
        let raised_limit = needed_payload_max(message);
        if let Some(bytes) = raised_limit {
            let allow = format!(
                "set @outboxd_callers_max = @outboxd_payload_max, @outboxd_payload_max = {bytes}"
            );
            sqlx::raw_sql(AssertSqlSafe(allow)).execute(&mut **transaction).await?;
        }
        let call = format!("call {}(?, ?, ?, ?, ?, ?, ?, ?)", outbox.mysql_name("replace"));
        let called =
            bind_arguments!(sqlx::query(AssertSqlSafe(call)), replace_key, max_wait, message)
                .execute(&mut **transaction)
                .await;
        if raised_limit.is_some() {
            sqlx::raw_sql("set @outboxd_payload_max = @outboxd_callers_max")
                .execute(&mut **transaction)
                .await?;
        }
        called?;
        // The routine leaves the new message's ID in this session variable.
        let id: Vec<u8> = sqlx::query_scalar("select cast(@outbox_id as binary)")
            .fetch_one(&mut **transaction)
            .await?;
        Ok(String::from_utf8_lossy(&id).into_owned())
    }
}

impl Replaces for Sqlite {
    async fn replace(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        replace_key: &str,
        max_wait: Option<Duration>,
        message: &NewMessage,
    ) -> Result<String, PublishError> {
        sqlite::require_transaction(transaction).await?;
        let columns =
            "topic, replace_key, payload, key, headers, delay_ms, max_wait_ms, expires_ms";
        // The insert fires a trigger, which publishes the message and notes its ID in
        // `replacements`.
        let insert = format!(
            "insert into {} ({columns}) values (?, ?, ?, ?, ?, ?, ?, ?)",
            outbox.sqlite_name("replace")
        );
        bind_arguments!(sqlx::query(AssertSqlSafe(insert)), replace_key, max_wait, message)
            .execute(&mut **transaction)
            .await?;
        let select = format!(
            "select message_id from {} where topic = ? and replace_key = ?",
            outbox.sqlite_name("replacements")
        );
        let query = sqlx::query_scalar(AssertSqlSafe(select))
            .bind(message.topic.clone())
            .bind(replace_key.to_owned());
        Ok(query.fetch_one(&mut **transaction).await?)
    }
}
