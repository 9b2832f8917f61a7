//! Test helpers that create the outbox table and check what was published. They do not need the
//! outboxd binary.
//!
//! Each takes a connection, or `&mut *transaction` to see the messages that are not committed yet.

mod connection;
mod expected;
mod schema;

use std::collections::BTreeMap;

use outboxd_core::{DatabaseKind, binary};

pub use self::connection::TestConnection;
use self::connection::{Row, query};
pub use self::expected::{Expected, Message};
use self::schema::{literal, qualified};
use crate::insert::parse_id;
use crate::missing_table::{is_missing_table, with_advice};
use crate::{Outbox, PublishError, TableName};

/// Creates the outbox as `outboxd migrate` does, unless it exists. On MySQL, creating it commits an
/// open transaction.
pub async fn create_outbox<C: TestConnection>(
    connection: &mut C,
    outbox: &Outbox,
) -> Result<(), PublishError> {
    // The locks make parallel tests wait for each other.
    if C::KIND == DatabaseKind::MySql {
        query(connection, "do get_lock('outboxd create_outbox', 60)").await?;
        let created = create(connection, &outbox.table).await;
        let released = query(connection, "do release_lock('outboxd create_outbox')").await;
        created?;
        released?;
        return Ok(());
    }
    let mut transaction = connection.begin().await?;
    if C::KIND == DatabaseKind::Postgres {
        query::<C>(
            &mut transaction,
            "select pg_advisory_xact_lock(hashtextextended('outboxd create_outbox', 0))",
        )
        .await?;
    }
    create::<C>(&mut transaction, &outbox.table).await?;
    Ok(transaction.commit().await?)
}

/// Deletes all messages and endpoints.
pub async fn clear_outbox<C: TestConnection>(
    connection: &mut C,
    outbox: &Outbox,
) -> Result<(), PublishError> {
    let table = &outbox.table;
    if !exists(connection, table, &table.derived("versions")).await?
        && exists(connection, table, table.table()).await?
    {
        return Err(PublishError::Invalid(format!(
            "table {:?} is not an outbox of outboxd, so nothing was deleted; pass the outbox's table",
            table.to_string()
        )));
    }
    query_table(connection, outbox, "delete from {table}").await?;
    let endpoints = outbox.table.derived("endpoints");
    if exists(connection, &outbox.table, &endpoints).await? {
        query(
            connection,
            &format!("delete from {}", qualified(C::KIND, &outbox.table, &endpoints)),
        )
        .await?;
    }
    Ok(())
}

/// Returns the messages that match, oldest first.
pub async fn published<C: TestConnection>(
    connection: &mut C,
    outbox: &Outbox,
    expected: Expected,
) -> Result<Vec<Message>, PublishError> {
    Ok(read_messages(connection, outbox)
        .await?
        .into_iter()
        .filter(|message| expected.matches(message))
        .collect())
}

/// Asserts that exactly one message matches, or [`Expected::count`] of them, and returns the first.
///
/// # Panics
///
/// If another number of messages match, or the outbox cannot be read.
pub async fn assert_published<C: TestConnection>(
    connection: &mut C,
    outbox: &Outbox,
    expected: Expected,
) -> Message {
    assert!(expected.count > 0, "count is 0; pass at least 1, or call assert_not_published");
    assert_count(connection, outbox, expected).await.swap_remove(0)
}

/// Asserts that no message matches.
///
/// # Panics
///
/// If a message matches, or the outbox cannot be read.
pub async fn assert_not_published<C: TestConnection>(
    connection: &mut C,
    outbox: &Outbox,
    expected: Expected,
) {
    assert_count(connection, outbox, expected.count(0)).await;
}

async fn assert_count<C: TestConnection>(
    connection: &mut C,
    outbox: &Outbox,
    expected: Expected,
) -> Vec<Message> {
    let messages = read_messages(connection, outbox)
        .await
        .unwrap_or_else(|error| panic!("cannot read the outbox: {error}"));
    expected.check(messages).unwrap_or_else(|failure| panic!("{failure}"))
}

async fn create<C: TestConnection>(
    connection: &mut C,
    table: &TableName,
) -> Result<(), PublishError> {
    if C::KIND == DatabaseKind::Sqlite
        && let Some(schema) = table.schema()
        && schema != "main"
    {
        let error =
            format!("table {table}: SQLite has no schema {schema:?}; write the table's name alone");
        return Err(PublishError::Invalid(error));
    }
    let messages = table.table();
    let versions = table.derived("versions");
    let has_messages_table = exists(connection, table, messages).await?;
    let has_versions_table = exists(connection, table, &versions).await?;
    if has_messages_table != has_versions_table {
        let (present, absent) = if has_messages_table {
            (messages, versions.as_str())
        } else {
            (versions.as_str(), messages)
        };
        return Err(PublishError::Invalid(format!(
            "table {present:?} exists without {absent:?}; drop it, pass another table, or run \"outboxd migrate\""
        )));
    }
    if !has_messages_table {
        for statement in schema::statements(C::KIND, table) {
            query(connection, &statement).await?;
        }
    }
    Ok(())
}

/// Whether a table called `name` exists in the schema of `table`.
async fn exists<C: TestConnection>(
    connection: &mut C,
    table: &TableName,
    name: &str,
) -> sqlx::Result<bool> {
    let quoted = qualified(C::KIND, table, name);
    if C::KIND == DatabaseKind::Postgres {
        // Selecting from a missing table would abort the transaction.
        let sql = format!("select 1 where to_regclass({}) is not null", literal(&quoted));
        return Ok(!query(connection, &sql).await?.is_empty());
    }
    match query(connection, &format!("select 1 from {quoted} limit 0")).await {
        Err(sqlx::Error::Database(error)) if is_missing_table(&*error, name) => Ok(false),
        result => result.map(|_| true),
    }
}

async fn read_messages<C: TestConnection>(
    connection: &mut C,
    outbox: &Outbox,
) -> Result<Vec<Message>, PublishError> {
    let sql = match C::KIND {
        DatabaseKind::Postgres => include_str!("../sql/postgres/messages.sql"),
        DatabaseKind::MySql => include_str!("../sql/mysql/messages.sql"),
        DatabaseKind::Sqlite => include_str!("../sql/sqlite/messages.sql"),
    };
    Ok(query_table(connection, outbox, sql)
        .await?
        .into_iter()
        .map(decode_message)
        .collect::<Result<_, _>>()?)
}

/// Runs a statement in which `{table}` stands for the outbox table.
async fn query_table<C: TestConnection>(
    connection: &mut C,
    outbox: &Outbox,
    sql: &str,
) -> Result<Vec<Row>, PublishError> {
    let sql = sql.replace("{table}", &qualified(C::KIND, &outbox.table, outbox.table.table()));
    query(connection, &sql).await.map_err(|error| with_advice(error.into(), &outbox.table))
}

/// Decodes a row of `messages.sql`. Its columns are the ID, topic, payload, key, headers, dedup
/// key, and delay in microseconds.
fn decode_message(row: Row) -> sqlx::Result<Message> {
    let text = |column: usize| row[column].as_deref().unwrap_or_default();
    let mut headers: BTreeMap<String, String> =
        serde_json::from_str(text(4)).map_err(sqlx::Error::decode)?;
    headers.remove(outboxd_core::REPLACE_KEY_HEADER);
    let content_type = headers.remove(binary::CONTENT_TYPE_HEADER);
    let is_binary = content_type.is_some();
    let stored_payload = text(2);
    let bytes = is_binary.then(|| binary::decode(stored_payload.into()));
    let json = if is_binary { "null" } else { stored_payload };
    Ok(Message {
        id: parse_id(text(0))?,
        topic: text(1).into(),
        payload: serde_json::from_str(json).map_err(sqlx::Error::decode)?,
        bytes,
        content_type,
        key: row[3].clone(),
        headers,
        dedup_key: row[5].clone(),
        delay: std::time::Duration::from_micros(text(6).parse().unwrap_or(0)),
    })
}

/// Runs the example that the testing guide links to as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../../../../tests/clients/examples/testing.md")]
struct Guide;
