//! Publishing on MySQL and MariaDB, which have no `on conflict do nothing`.
//!
//! `insert ignore` is no substitute, because it would also skip a row that fails a check. Letting
//! an insert fail on a duplicate is costly too: it keeps locks until the commit, and on MySQL all
//! other publishers wait for them. So a message with a dedup key is looked up first, and inserted
//! alone.

use std::collections::HashMap;

use sqlx::mysql::MySqlDatabaseError;
use sqlx::{AssertSqlSafe, MySql, MySqlConnection, Row as _, Transaction};
use uuid::Uuid;

use crate::insert::{Inserts, Row, inserted};
use crate::{Insertion, NewMessage, Outbox, PublishError, Published};

/// The longest topic, key or dedup key that the table takes. Bytes.
const NAME_BYTES_MAX: usize = 1000;

/// The most bytes in one INSERT of several messages. A larger message is inserted alone, and is
/// compared with the server's `max_allowed_packet` first.
const INSERT_BYTES_MAX: usize = 1 << 20;

/// The room for a message's id, its times and the protocol's own fields. Bytes.
const ROW_BYTES: usize = 200;

/// The server's error for a savepoint that does not exist.
const SAVEPOINT_MISSING: u16 = 1305;

impl Inserts for MySql {
    async fn check(
        transaction: &mut Transaction<'_, Self>,
        messages: &[NewMessage],
    ) -> Result<(), PublishError> {
        if let Some((field, text)) = messages
            .iter()
            .flat_map(NewMessage::identifiers)
            .find(|(_, text)| text.len() > NAME_BYTES_MAX)
        {
            let bytes = text.len();
            return Err(PublishError::Invalid(format!(
                "the {field} has {bytes} bytes; MySQL and MariaDB take at most {NAME_BYTES_MAX}"
            )));
        }
        let largest_bytes = messages.iter().map(wire_size).max().unwrap_or(0);
        if largest_bytes <= INSERT_BYTES_MAX {
            return Ok(());
        }
        // The server ends the connection if a packet is too large.
        let allowed: u64 =
            sqlx::query_scalar("select @@max_allowed_packet").fetch_one(&mut **transaction).await?;
        if largest_bytes as u64 > allowed {
            return Err(PublishError::Invalid(format!(
                "the message takes {largest_bytes} bytes to send, more than the server's max_allowed_packet of {allowed}; raise that"
            )));
        }
        Ok(())
    }

    async fn insert(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        rows: &[Row<'_>],
    ) -> Result<HashMap<Uuid, Published>, PublishError> {
        // The transaction is borrowed, so no statement of the caller can end it between this check
        // and the inserts.
        let callers_insert_id = require_transaction(transaction).await?;
        let published = insert_unless_duplicate(transaction, outbox, rows).await;
        // Each insert generated a `seq`, which changed `LAST_INSERT_ID()`. Restore the caller's
        // value, even if an insert has failed.
        let restore = AssertSqlSafe(format!("do last_insert_id({callers_insert_id})"));
        let restored = sqlx::raw_sql(restore).execute(&mut **transaction).await;
        let published = published?;
        restored?;
        Ok(published)
    }

    async fn duplicate_of(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        topic: &str,
        dedup_key: &str,
    ) -> Result<Option<Uuid>, sqlx::Error> {
        let query = sqlx::query_scalar(AssertSqlSafe(outbox.mysql.duplicate_of.clone()));
        query
            .bind(topic.as_bytes())
            .bind(dedup_key.as_bytes())
            .fetch_optional(&mut **transaction)
            .await
    }
}

/// Fails if no transaction is open. Returns the session's `LAST_INSERT_ID()`.
///
/// `begin.sql` sets a savepoint and releases it. Outside a transaction, the savepoint is already
/// gone by then.
pub(crate) async fn require_transaction(
    connection: &mut MySqlConnection,
) -> Result<u64, PublishError> {
    match sqlx::raw_sql(include_str!("sql/mysql/begin.sql")).fetch_all(connection).await {
        Ok(rows) => Ok(rows.last().ok_or(sqlx::Error::RowNotFound)?.try_get(0)?),
        Err(error) => {
            let response = error
                .as_database_error()
                .and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>());
            Err(match response.map(MySqlDatabaseError::number) {
                Some(SAVEPOINT_MISSING) => PublishError::outside_transaction(),
                _ => error.into(),
            })
        }
    }
}

/// Inserts the rows whose dedup key is free. If another transaction took a row's key after the
/// caller's snapshot, that row is missing from the results.
async fn insert_unless_duplicate(
    connection: &mut MySqlConnection,
    outbox: &Outbox,
    mut rows: &[Row<'_>],
) -> Result<HashMap<Uuid, Published>, sqlx::Error> {
    let mut published = HashMap::new();
    while let Some(Row { id, message }) = rows.first() {
        let (batch, remaining) = rows.split_at(next_batch_size(rows));
        rows = remaining;
        // A message with a dedup key is alone in its batch, so only the first one is looked up.
        if let Some(dedup_key) = &message.dedup_key
            && let Some(holder_id) =
                find_holder(connection, outbox, &message.topic, dedup_key).await?
        {
            published.insert(*id, Published { id: holder_id, insertion: Insertion::Duplicate });
            continue;
        }
        match insert_batch(connection, outbox, batch).await {
            Ok(()) => published.extend(batch.iter().map(|row| inserted(row.id))),
            // Another transaction has taken the dedup key. The caller looks up its holder.
            Err(sqlx::Error::Database(error))
                if error.is_unique_violation() && message.dedup_key.is_some() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(published)
}

/// The bytes that an INSERT sends for a message.
fn wire_size(message: &NewMessage) -> usize {
    let names: usize = message.identifiers().map(|(_, text)| text.len()).sum();
    ROW_BYTES + names + message.payload.len() + message.headers_json().len()
}

/// Returns the number of rows for the next INSERT, at least one. It is a power of two, because each
/// different number needs its own prepared statement. A batch ends before a message that has a
/// dedup key or makes it too large. If that is the first message, it is inserted alone.
fn next_batch_size(rows: &[Row<'_>]) -> usize {
    let mut bytes = 0;
    let fitting = rows.iter().take_while(|row| {
        bytes += wire_size(row.message);
        row.message.dedup_key.is_none() && bytes <= INSERT_BYTES_MAX
    });
    let count = fitting.count().max(1);
    // Round down to a power of two.
    1 << count.ilog2()
}

/// Finds the message that holds a dedup key in the caller's snapshot, unless it has been deleted
/// since.
async fn find_holder(
    connection: &mut MySqlConnection,
    outbox: &Outbox,
    topic: &str,
    dedup_key: &str,
) -> Result<Option<Uuid>, sqlx::Error> {
    let sql = &outbox.mysql;
    let find = sqlx::query_as(AssertSqlSafe(sql.holder.clone()))
        .bind(topic.as_bytes())
        .bind(dedup_key.as_bytes());
    let found: Option<(Uuid, Option<i64>)> = find.fetch_optional(&mut *connection).await?;
    let Some((id, seq)) = found else { return Ok(None) };
    // Check that the holder still exists, with a locking read, because only that sees past the
    // snapshot. `holder.sql` has chosen the index whose lock delays others least: it returns a
    // `seq` only if the row should be locked by that.
    let lock = match seq {
        Some(seq) => sqlx::query(AssertSqlSafe(sql.lock_by_seq.clone())).bind(seq),
        None => sqlx::query(AssertSqlSafe(sql.lock_by_id.clone())).bind(id),
    };
    Ok(lock.fetch_optional(connection).await?.map(|_| id))
}

/// Inserts the rows with one statement. Strings are bound as bytes, so that the connection's
/// character set does not change them.
async fn insert_batch(
    connection: &mut MySqlConnection,
    outbox: &Outbox,
    rows: &[Row<'_>],
) -> Result<(), sqlx::Error> {
    let insert_one = &outbox.mysql.publish;
    // The statement's last line has the placeholders of one row.
    let placeholders = insert_one.lines().next_back().unwrap_or_default();
    let more_rows = format!(",{placeholders}").repeat(rows.len() - 1);
    let mut query = sqlx::query(AssertSqlSafe(format!("{insert_one}{more_rows}")));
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
