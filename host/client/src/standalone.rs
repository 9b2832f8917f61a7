//! Publishes in a transaction of its own, for tools and operators.
//!
//! An application must not use it: its rows and its message would not share a transaction, and one
//! could be committed without the other.

use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use outboxd_core::{DatabaseKind, PostgresUrl, mysql_url, postgres_url};
use sqlx::mysql::MySqlConnectOptions;
use sqlx::postgres::PgConnectOptions;
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{ConnectOptions, Connection};

use crate::{NewMessage, Outbox, OutboxDatabase, PublishError, Published, publish_all};

/// The longest wait for another process that writes to the SQLite file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);

/// Publishes `messages` in one transaction of their own. `url` is `sqlite:PATH`, `postgres://…` or
/// `mysql://…`, `payload_max` in bytes.
pub async fn publish(
    url: &str,
    table: &str,
    payload_max: u64,
    messages: Vec<NewMessage>,
) -> Result<Vec<Published>, PublishError> {
    let mut messages = Some(messages);
    let mut published = Vec::new();
    let on_published = |more: Vec<Published>| {
        published = more;
        Ok(())
    };
    // All messages form a single batch.
    publish_batches(url, table, payload_max, || Ok(messages.take()), on_published).await?;
    Ok(published)
}

/// Publishes the batches that `next` returns until it returns `None`, all in one transaction.
/// `on_published` receives the results of each batch. An error from either callback rolls
/// everything back, so nothing is published unless this returns `Ok`.
pub async fn publish_batches(
    url: &str,
    table: &str,
    payload_max: u64,
    next: impl FnMut() -> Result<Option<Vec<NewMessage>>, PublishError>,
    on_published: impl FnMut(Vec<Published>) -> Result<(), PublishError>,
) -> Result<(), PublishError> {
    // A single transaction gains little from prepared statements, and a pooler could refuse them.
    let outbox = Outbox::new(table)?.payload_max(payload_max).behind_pooler();
    let unusable =
        |error| PublishError::Invalid(format!("the database URL cannot be used: {error}"));
    match DatabaseKind::of(url).map_err(PublishError::Invalid)? {
        DatabaseKind::Postgres => {
            // Called only for its check, which rejects a list of hosts.
            postgres_url(url).map_err(unusable)?;
            let mut parsed = PostgresUrl::parse_with(
                url,
                |name| std::env::var(name).ok(),
                |path| Path::new(path).exists(),
            )
            .map_err(unusable)?;
            let url = parsed.servers.swap_remove(0);
            let options = PgConnectOptions::from_str(&url)?.application_name("outboxd publish");
            // A pooler could refuse this startup parameter, which sqlx sends by default.
            let options = options.extra_float_digits(None);
            in_transaction(options.connect().await?, "begin", &outbox, next, on_published).await
        }
        DatabaseKind::MySql => {
            let url = mysql_url(url).map_err(unusable)?;
            let mut connection = MySqlConnectOptions::from_str(&url)?.connect().await?;
            // An administrator's account could write to a replica, where no relay would deliver the
            // messages.
            let is_read_only = sqlx::query_scalar("select concat(@@read_only) not in ('0', 'OFF')");
            if is_read_only.fetch_one(&mut connection).await? {
                let error = "the server is read-only; the database URL must lead to the primary";
                return Err(sqlx::Error::InvalidArgument(error.into()).into());
            }
            in_transaction(connection, "start transaction", &outbox, next, on_published).await
        }
        DatabaseKind::Sqlite => {
            let options = SqliteConnectOptions::from_str(url)?.busy_timeout(BUSY_TIMEOUT);
            if options.get_filename().as_os_str().is_empty() {
                let error =
                    "the database URL \"sqlite:\" names no file; write it as in sqlite:outbox.db";
                return Err(PublishError::Invalid(error.into()));
            }
            in_transaction(options.connect().await?, "begin immediate", &outbox, next, on_published)
                .await
        }
    }
}

async fn in_transaction<C>(
    mut connection: C,
    begin: &'static str,
    outbox: &Outbox,
    mut next: impl FnMut() -> Result<Option<Vec<NewMessage>>, PublishError>,
    mut on_published: impl FnMut(Vec<Published>) -> Result<(), PublishError>,
) -> Result<(), PublishError>
where
    C: Connection,
    C::Database: OutboxDatabase,
{
    let mut transaction = connection.begin_with(begin).await?;
    while let Some(messages) = next()? {
        on_published(publish_all(&mut transaction, outbox, &messages).await?)?;
    }
    transaction.commit().await?;
    // The messages are committed: an error while closing changes nothing.
    let _ = connection.close().await;
    Ok(())
}
