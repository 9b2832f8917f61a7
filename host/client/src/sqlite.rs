//! Publishing on SQLite. One statement inserts all messages, which it gets as a JSON array.

use std::collections::HashMap;

use serde_json::json;
use sqlx::{AssertSqlSafe, Sqlite, SqliteConnection, Transaction};
use uuid::Uuid;

use crate::insert::{Inserts, Row, inserted, parse_id};
use crate::{Outbox, PublishError, Published};

impl Inserts for Sqlite {
    async fn insert(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        rows: &[Row<'_>],
    ) -> Result<HashMap<Uuid, Published>, PublishError> {
        require_transaction(transaction).await?;
        let messages: Vec<_> = rows
            .iter()
            .map(|Row { id, message }| {
                json!({
                    "id": id.to_string(),
                    "topic": message.topic,
                    "key": message.key,
                    "payload": message.payload,
                    "headers": message.headers_json(),
                    "dedup_key": message.dedup_key,
                    "delay_ms": message.delay_ms(),
                    "expires_ms": message.expires_ms(),
                })
            })
            .collect();
        let ids: Vec<(String,)> = sqlx::query_as(AssertSqlSafe(outbox.sqlite.publish.clone()))
            .bind(json!(messages).to_string())
            .fetch_all(&mut **transaction)
            .await?;
        ids.iter().map(|(id,)| Ok(inserted(parse_id(id)?))).collect()
    }

    async fn duplicate_of(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        topic: &str,
        dedup_key: &str,
    ) -> Result<Option<Uuid>, sqlx::Error> {
        let found: Option<(String,)> =
            sqlx::query_as(AssertSqlSafe(outbox.sqlite.duplicate_of.clone()))
                .bind(topic.to_string())
                .bind(dedup_key.to_string())
                .fetch_optional(&mut **transaction)
                .await?;
        found.map(|(id,)| parse_id(&id)).transpose()
    }
}

/// Fails if no transaction is open. SQLite has no query for that, but `begin` fails inside a
/// transaction and leaves it intact.
pub(crate) async fn require_transaction(
    connection: &mut SqliteConnection,
) -> Result<(), PublishError> {
    match sqlx::raw_sql("begin; rollback").execute(connection).await {
        Ok(_) => Err(PublishError::outside_transaction()),
        Err(sqlx::Error::Database(error)) if error.message().contains("within a transaction") => {
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}
