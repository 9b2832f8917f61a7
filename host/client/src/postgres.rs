//! Publishing on PostgreSQL. One statement inserts all messages, which it gets as an array for each
//! column.

use std::collections::HashMap;

use sqlx::{AssertSqlSafe, Postgres, Transaction};
use uuid::Uuid;

use crate::insert::{Inserts, Row, inserted, parse_id};
use crate::{Outbox, PublishError, Published};

/// Publishing must fail outside a transaction, but `publish.sql` can't detect one that has written
/// nothing yet. It then inserts nothing, sets a marker that lasts until the transaction ends, and
/// returns this instead of IDs.
const MARKED: &str = "marked";

impl Inserts for Postgres {
    async fn insert(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        rows: &[Row<'_>],
    ) -> Result<HashMap<Uuid, Published>, PublishError> {
        let messages = || rows.iter().map(|row| row.message);
        // Only messages for an outbox on Citus have a tenant.
        if messages().any(|message| message.tenant.is_some()) {
            return crate::citus::insert(transaction, outbox, rows).await;
        }
        // A second run finds the first run's marker, unless no transaction is open.
        for _ in 0..2 {
            let ids: Vec<(String,)> =
                sqlx::query_as(AssertSqlSafe(outbox.postgres.publish.clone()))
                    .bind(rows.iter().map(|row| row.id).collect::<Vec<_>>())
                    .bind(messages().map(|message| message.topic.as_str()).collect::<Vec<_>>())
                    .bind(messages().map(|message| message.key.as_deref()).collect::<Vec<_>>())
                    .bind(messages().map(|message| message.payload.as_str()).collect::<Vec<_>>())
                    .bind(messages().map(|message| message.headers_json()).collect::<Vec<_>>())
                    .bind(
                        messages().map(|message| message.dedup_key.as_deref()).collect::<Vec<_>>(),
                    )
                    .bind(messages().map(|message| message.delay_ms()).collect::<Vec<_>>())
                    .bind(messages().map(|message| message.expires_ms()).collect::<Vec<_>>())
                    .persistent(outbox.prepared)
                    .fetch_all(&mut **transaction)
                    .await?;
            if ids.iter().all(|(id,)| id != MARKED) {
                return ids.iter().map(|(id,)| Ok(inserted(parse_id(id)?))).collect();
            }
        }
        Err(PublishError::outside_transaction())
    }

    async fn duplicate_of(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        topic: &str,
        dedup_key: &str,
    ) -> Result<Option<Uuid>, sqlx::Error> {
        let found: Option<(String,)> =
            sqlx::query_as(AssertSqlSafe(outbox.postgres.duplicate_of.clone()))
                .bind(topic)
                .bind(dedup_key)
                .persistent(outbox.prepared)
                .fetch_optional(&mut **transaction)
                .await?;
        found.map(|(id,)| parse_id(&id)).transpose()
    }
}
