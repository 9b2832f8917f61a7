//! Publishing on MySQL and MariaDB, which have no `on conflict do nothing`.
//!
//! `insert ignore` would also skip a row that fails a check. An insert that meets a taken dedup key keeps locks until the commit, and
//! on MySQL all other publishers wait for them. A message with a dedup key is therefore looked up first, and inserted alone.

use std::collections::HashSet;

use sqlx::{AssertSqlSafe, MySql, MySqlConnection, Transaction};
use uuid::Uuid;

use crate::publish::{OutboxDatabase, Row, sealed};
use crate::{NewMessage, Outbox, PublishError};

/// The longest topic, key or dedup key that the table takes. Bytes.
const NAME_BYTES_MAX: usize = 1000;

/// The most that one INSERT of several messages sends. A larger message goes alone, and is compared with the server's
/// `max_allowed_packet` first. Bytes.
const INSERT_BYTES_MAX: usize = 1 << 20;

/// The room for a message's id, its times and the protocol's own fields. Bytes.
const ROW_BYTES: usize = 200;

impl sealed::Sealed for MySql {}

impl OutboxDatabase for MySql {
    async fn check(transaction: &mut Transaction<'_, Self>, messages: &[NewMessage]) -> Result<(), PublishError> {
        if let Some((field, text)) =
            messages.iter().flat_map(NewMessage::names).find(|(_, text)| text.len() > NAME_BYTES_MAX)
        {
            let bytes = text.len();
            return Err(PublishError::Invalid(format!(
                "the {field} has {bytes} bytes; MySQL and MariaDB take at most {NAME_BYTES_MAX}"
            )));
        }
        let Some(bytes) = messages.iter().map(size).max().filter(|bytes| *bytes > INSERT_BYTES_MAX) else {
            return Ok(());
        };
        // The server ends the connection if a packet is too large.
        let allowed: u64 = sqlx::query_scalar("select @@max_allowed_packet").fetch_one(&mut **transaction).await?;
        if bytes as u64 > allowed {
            return Err(PublishError::Invalid(format!(
                "the message takes {bytes} bytes to send, more than the server's max_allowed_packet of {allowed}; raise that"
            )));
        }
        Ok(())
    }

    async fn insert(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        rows: &[Row<'_>],
    ) -> Result<HashSet<Uuid>, sqlx::Error> {
        let mut inserted = HashSet::new();
        let mut rest = rows;
        while let Some(Row { message, .. }) = rest.first() {
            let (together, later) = rest.split_at(next_count(rest));
            rest = later;
            if let Some(dedup_key) = &message.dedup_key
                && holder(transaction, &outbox.mysql.duplicate_of, &message.topic, dedup_key).await?.is_some()
            {
                continue;
            }
            match insert_together(transaction, outbox, together).await {
                Ok(()) => inserted.extend(together.iter().map(|row| row.id)),
                Err(sqlx::Error::Database(error)) if error.is_unique_violation() && message.dedup_key.is_some() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(inserted)
    }

    async fn duplicate_of(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        topic: &str,
        dedup_key: &str,
    ) -> Result<Option<Uuid>, sqlx::Error> {
        let select = &outbox.mysql.duplicate_of;
        match holder(transaction, select, topic, dedup_key).await? {
            // Only a locking read sees a row that is newer than the transaction's snapshot.
            None => holder(transaction, &format!("{select} lock in share mode"), topic, dedup_key).await,
            found => Ok(found),
        }
    }
}

/// The bytes that an INSERT sends for a message.
fn size(message: &NewMessage) -> usize {
    let names: usize = message.names().map(|(_, text)| text.len()).sum();
    ROW_BYTES + names + message.payload.len() + message.headers_json().len()
}

/// The number of rows for the next INSERT, at least one. It is a power of two, since each number is a prepared statement of its own.
fn next_count(rows: &[Row<'_>]) -> usize {
    let mut bytes = 0;
    let fitting = rows.iter().take_while(|row| {
        bytes += size(row.message);
        row.message.dedup_key.is_none() && bytes <= INSERT_BYTES_MAX
    });
    1 << fitting.count().max(1).ilog2()
}

async fn holder(
    connection: &mut MySqlConnection,
    select: &str,
    topic: &str,
    dedup_key: &str,
) -> Result<Option<Uuid>, sqlx::Error> {
    let query = sqlx::query_scalar(AssertSqlSafe(select)).bind(topic.as_bytes()).bind(dedup_key.as_bytes());
    query.fetch_optional(connection).await
}

/// Texts are bound as bytes, which the connection's character set does not change.
async fn insert_together(
    connection: &mut MySqlConnection,
    outbox: &Outbox,
    rows: &[Row<'_>],
) -> Result<(), sqlx::Error> {
    let first = &outbox.mysql.publish;
    let further = format!(",{}", first.lines().next_back().unwrap_or_default()).repeat(rows.len() - 1);
    let mut query = sqlx::query(AssertSqlSafe(format!("{first}{further}")));
    for Row { id, message } in rows {
        query = query
            .bind(id)
            .bind(message.topic.as_bytes())
            .bind(message.key.as_deref().map(str::as_bytes))
            .bind(message.payload.as_bytes())
            .bind(message.headers_json().into_bytes())
            .bind(message.dedup_key.as_deref().map(str::as_bytes))
            .bind(message.delay_ms())
            .bind(message.expires_ms());
    }
    query.execute(connection).await.map(drop)
}
