//! Publishes to an outbox on Citus, through the SQL function `publish_citus`. A message's *tenant*
//! is here its value of the distribution column, which selects its shard.

use std::collections::HashMap;

use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Database, PgConnection, Postgres};
use uuid::Uuid;

use crate::insert::{Row, parse_id};
use crate::routines::{IN_TRANSACTION, mark_transaction};
use crate::{Insertion, NewMessage, Outbox, PublishError, Published};

/// Rejects a tenant on a database that would ignore it.
pub(crate) fn check<DB: Database>(messages: &[NewMessage]) -> Result<(), PublishError> {
    if DB::NAME != Postgres::NAME && messages.iter().any(|message| message.tenant.is_some()) {
        return Err(PublishError::Invalid(
            "a tenant requires an outbox on Citus; leave it out".into(),
        ));
    }
    Ok(())
}

/// Inserts the rows, and returns the result of each by its ID. For a duplicate, the function
/// returns the ID of the existing message.
pub(crate) async fn insert(
    connection: &mut PgConnection,
    outbox: &Outbox,
    rows: &[Row<'_>],
) -> Result<HashMap<Uuid, Published>, PublishError> {
    let messages = Value::from_iter(rows.iter().map(as_json)).to_string();
    let select = format!(
        "select id from {}($1::text::json) as id {IN_TRANSACTION}",
        outbox.postgres_name("publish_citus")
    );
    mark_transaction(&mut *connection).await?;
    let query =
        sqlx::query_scalar(AssertSqlSafe(select)).bind(messages).persistent(outbox.prepared);
    let ids: Vec<String> = query.fetch_all(connection).await?;
    // `IN_TRANSACTION` is a `where` clause that requires the setting from `mark_transaction`. That
    // lasts only until the transaction ends, so outside one, nothing is inserted or returned.
    if ids.len() != rows.len() {
        return Err(PublishError::outside_transaction());
    }
    let mut published = HashMap::new();
    for (row, id) in rows.iter().zip(ids) {
        let id = parse_id(&id)?;
        let insertion = if id == row.id { Insertion::Inserted } else { Insertion::Duplicate };
        published.insert(row.id, Published { id, insertion });
    }
    Ok(published)
}

fn as_json(Row { id, message }: &Row<'_>) -> Value {
    json!({
        "id": id.to_string(),
        "tenant": message.tenant,
        "topic": message.topic,
        "key": message.key,
        "payload": message.payload,
        "headers": message.all_headers(),
        "dedup_key": message.dedup_key,
        "delay_ms": message.delay_ms(),
        "expires_ms": message.expires_ms(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_postgres_takes_a_tenant() {
        let messages =
            [NewMessage::from_json("a", "1"), NewMessage::from_json("a", "1").tenant(42)];

        assert!(
            check::<Postgres>(&messages).is_ok() && check::<sqlx::Sqlite>(&messages[..1]).is_ok()
        );
        assert!(
            check::<sqlx::Sqlite>(&messages).is_err() && check::<sqlx::MySql>(&messages).is_err()
        );
    }
}
