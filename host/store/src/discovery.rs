//! Runs an operator's query for the names of outboxes, on a connection of its own that cannot write.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _};
use outboxd_core::DatabaseKind;
use sqlx::mysql::MySqlRow;
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, Row as _};

use crate::error::within;
use crate::{StoreError, StoreOptions, connect, mysql, postgres};

/// The first column of each row. `None` is NULL.
type Names = Vec<Option<String>>;

/// Returns the first column of at most `rows_max` rows, as text. The server ends the query after
/// `options.statement_timeout`.
pub async fn query_names(options: &StoreOptions, query: &str, rows_max: usize) -> Result<Names, StoreError> {
    let query = query.trim_end_matches(|char: char| char == ';' || char.is_whitespace());
    within(options.give_up_after(), async {
        match connect::kind(&options.url)? {
            DatabaseKind::Postgres => of_postgres(options, query, rows_max).await,
            DatabaseKind::MySql => of_mysql(options, query, rows_max).await,
            DatabaseKind::Sqlite => of_sqlite(options, query, rows_max).await,
        }
    })
    .await
}

/// The usual conversion would advise to migrate if the query names a missing table.
fn failed(error: sqlx::Error) -> StoreError {
    match error.as_database_error().map(|error| error.message().to_owned()) {
        Some(message) => StoreError::Broken(message),
        None => error.into(),
    }
}

async fn of_postgres(options: &StoreOptions, query: &str, rows_max: usize) -> Result<Names, StoreError> {
    let mut connection = postgres::connector(options)?.open().await?.connection;
    // Local settings also work behind a pooler.
    let begin = format!("begin read only; set local statement_timeout = {}", options.statement_timeout.as_millis());
    sqlx::raw_sql(AssertSqlSafe(begin)).execute(&mut connection).await?;
    let query = format!("select left(found.name::text, 200) from ({query}\n) as found (name) limit {rows_max}");
    let names: sqlx::Result<Names> =
        sqlx::query_scalar(AssertSqlSafe(query)).persistent(false).fetch_all(&mut connection).await;
    let _ = sqlx::raw_sql("rollback").execute(&mut connection).await;
    let _ = connection.close().await;
    names.map_err(failed)
}

/// The query is not wrapped, so that `show databases` works.
async fn of_mysql(options: &StoreOptions, query: &str, rows_max: usize) -> Result<Names, StoreError> {
    let mut connection = mysql::connector(options)?.open().await?.connection;
    let ms = options.statement_timeout.as_millis();
    // As in set_up_session.sql, the variable keeps a proxy from lending this session to another client.
    let settings = format!(
        "set @outboxd_session = 1; set session transaction read only; set sql_select_limit = {rows_max} \
         /*!80000 , max_execution_time = {ms} */ /*M! , max_statement_time = {ms} / 1000 */"
    );
    sqlx::raw_sql(AssertSqlSafe(settings)).execute(&mut connection).await?;
    let rows = sqlx::query(AssertSqlSafe(query.to_owned())).fetch(&mut connection).take(rows_max);
    let rows: sqlx::Result<Vec<MySqlRow>> = rows.try_collect().await;
    // Closing would wait for the rows that were not read.
    if !rows.as_ref().is_ok_and(|rows| rows.len() == rows_max) {
        let _ = connection.close().await;
    }
    rows.map_err(failed)?.iter().map(mysql_name).collect()
}

fn mysql_name(row: &MySqlRow) -> Result<Option<String>, StoreError> {
    let name = row.try_get::<Option<Vec<u8>>, _>(0).map(|name| name.as_deref().map(text));
    name.or_else(|_| row.try_get::<i64, _>(0).map(|number| Some(number.to_string())))
        .or_else(|_| row.try_get::<u64, _>(0).map(|number| Some(number.to_string())))
        .map_err(|_| StoreError::Broken("the first column is neither a string nor an integer; cast it to char".into()))
}

async fn of_sqlite(options: &StoreOptions, query: &str, rows_max: usize) -> Result<Names, StoreError> {
    let connect: SqliteConnectOptions = options.url.parse().map_err(StoreError::invalid_url)?;
    let connect = connect.read_only(true).create_if_missing(false).busy_timeout(Duration::from_secs(2));
    let mut connection = connect.disable_statement_logging().connect().await.map_err(failed)?;
    // Otherwise an endless query would keep the connection's thread busy after its caller has given up.
    let deadline = Instant::now() + options.statement_timeout;
    connection.lock_handle().await?.set_progress_handler(10_000, move || Instant::now() < deadline);
    let rows = sqlx::query(AssertSqlSafe(query.to_owned())).fetch(&mut connection).take(rows_max);
    let rows: sqlx::Result<Vec<sqlx::sqlite::SqliteRow>> = rows.try_collect().await;
    let _ = connection.close().await;
    let mut names = Names::new();
    for row in rows.map_err(|error| {
        if Instant::now() < deadline { failed(error) } else { StoreError::late(options.statement_timeout) }
    })? {
        names.push(row.try_get_unchecked::<Option<Vec<u8>>, _>(0)?.as_deref().map(text));
    }
    Ok(names)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
