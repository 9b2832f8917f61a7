//! Runs the query with which an operator lists the names of outboxes. It uses a separate, read-only
//! connection.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _};
use outboxd_core::DatabaseKind;
use sqlx::mysql::MySqlRow;
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, Row as _};

use crate::error::with_timeout;
use crate::{OutboxError, StoreOptions, connect, mysql, postgres, sqlite};

/// The first column of each row. `None` is NULL.
type OutboxNames = Vec<Option<String>>;

/// Returns the first column of at most `rows_max` rows, as text. The server ends the query after
/// `options.statement_timeout`.
pub async fn query_names(
    options: &StoreOptions,
    query: &str,
    rows_max: usize,
) -> Result<OutboxNames, OutboxError> {
    let query = query.trim_end_matches(|char: char| char == ';' || char.is_whitespace());
    with_timeout(options.client_timeout(), async {
        match connect::kind(&options.url)? {
            DatabaseKind::Postgres => query_postgres(options, query, rows_max).await,
            DatabaseKind::MySql => query_mysql(options, query, rows_max).await,
            DatabaseKind::Sqlite => query_sqlite(options, query, rows_max).await,
        }
    })
    .await
}

/// Converts an error of the operator's query. The usual conversion would advise running a migration
/// if the query names a missing table.
fn query_error(error: sqlx::Error) -> OutboxError {
    match error.as_database_error().map(|error| error.message().to_owned()) {
        Some(message) => OutboxError::broken(message),
        None => error.into(),
    }
}

async fn query_postgres(
    options: &StoreOptions,
    query: &str,
    rows_max: usize,
) -> Result<OutboxNames, OutboxError> {
    let mut connection = postgres::connector(options)?.open().await?.connection;
    // Local settings also work behind a pooler.
    let begin = format!(
        "begin read only; set local statement_timeout = {}",
        options.statement_timeout.as_millis()
    );
    sqlx::raw_sql(AssertSqlSafe(begin)).execute(&mut connection).await?;
    // The line break keeps a `--` comment at the query's end from hiding the parenthesis.
    let query = format!(
        "select left(found.name::text, 200) from ({query}\n) as found (name) limit {rows_max}"
    );
    let names: sqlx::Result<OutboxNames> =
        sqlx::query_scalar(AssertSqlSafe(query)).persistent(false).fetch_all(&mut connection).await;
    let _ = sqlx::raw_sql("rollback").execute(&mut connection).await;
    let _ = connection.close().await;
    names.map_err(query_error)
}

/// The query is not wrapped, so that `show databases` works.
async fn query_mysql(
    options: &StoreOptions,
    query: &str,
    rows_max: usize,
) -> Result<OutboxNames, OutboxError> {
    let mut connection = mysql::connector(options)?.open().await?.connection;
    let ms = options.statement_timeout.as_millis();
    // Setting a user variable keeps a proxy from sharing this session with another client. Only
    // MySQL runs the text in `/*!80000 … */`, and only MariaDB that in `/*M! … */`.
    let settings = format!(
        "set @outboxd_session = 1; set session transaction read only; set sql_select_limit = {rows_max} \
         /*!80000 , max_execution_time = {ms} */ /*M! , max_statement_time = {ms} / 1000 */"
    );
    sqlx::raw_sql(AssertSqlSafe(settings)).execute(&mut connection).await?;
    let rows = sqlx::query(AssertSqlSafe(query.to_owned())).fetch(&mut connection).take(rows_max);
    let rows: sqlx::Result<Vec<MySqlRow>> = rows.try_collect().await;
    // If the limit was reached, just drop the connection. A clean close would wait for the unread
    // rows.
    let has_reached_limit = rows.as_ref().is_ok_and(|rows| rows.len() == rows_max);
    if !has_reached_limit {
        let _ = connection.close().await;
    }
    rows.map_err(query_error)?.iter().map(mysql_name).collect()
}

/// Reads the first column as text. It may be a string, a signed integer or an unsigned one.
fn mysql_name(row: &MySqlRow) -> Result<Option<String>, OutboxError> {
    let name = row.try_get::<Option<Vec<u8>>, _>(0).map(|name| name.as_deref().map(lossy_string));
    name.or_else(|_| row.try_get::<i64, _>(0).map(|number| Some(number.to_string())))
        .or_else(|_| row.try_get::<u64, _>(0).map(|number| Some(number.to_string())))
        .map_err(|_| {
            OutboxError::broken(
                "the first column is neither a string nor an integer; cast it to char",
            )
        })
}

async fn query_sqlite(
    options: &StoreOptions,
    query: &str,
    rows_max: usize,
) -> Result<OutboxNames, OutboxError> {
    let connect: SqliteConnectOptions = options.url.parse().map_err(OutboxError::invalid_url)?;
    let connect =
        connect.read_only(true).create_if_missing(false).busy_timeout(Duration::from_secs(2));
    let connect = connect.disable_statement_logging();
    let mut connection = connect.connect().await.map_err(|error| {
        // The file is not an outbox, so the advice to create it doesn't apply.
        let classified = sqlite::open_error(&error, connect.get_filename());
        if classified.is_shortage() { classified } else { query_error(error) }
    })?;
    // Otherwise an endless query would keep the connection's thread busy after its caller has given
    // up. SQLite calls the handler every 10,000 instructions, and ends the query if it returns
    // false.
    let deadline = Instant::now() + options.statement_timeout;
    connection.lock_handle().await?.set_progress_handler(10_000, move || Instant::now() < deadline);
    let rows = sqlx::query(AssertSqlSafe(query.to_owned())).fetch(&mut connection).take(rows_max);
    let rows: sqlx::Result<Vec<sqlx::sqlite::SqliteRow>> = rows.try_collect().await;
    let _ = connection.close().await;
    let rows = rows.map_err(|error| {
        if Instant::now() < deadline {
            query_error(error)
        } else {
            OutboxError::timed_out(options.statement_timeout)
        }
    })?;
    let mut names = OutboxNames::new();
    for row in rows {
        names.push(row.try_get_unchecked::<Option<Vec<u8>>, _>(0)?.as_deref().map(lossy_string));
    }
    Ok(names)
}

fn lossy_string(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
