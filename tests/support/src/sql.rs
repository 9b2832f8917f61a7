//! SQL on a test's database.

use std::time::Duration;

use outboxd_client::{NewMessage, Outbox, PublishError, Published, publish_all};
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _};
use tokio::runtime::{Builder, Runtime};

use crate::proxy::Proxy;

/// Returns a URL with a TCP address, since some drivers know no Unix sockets.
pub fn tcp_url(proxy: &Proxy, database: &str) -> String {
    proxy.postgres_url(database_name(database))
}

/// Finds the name of a test's database in its URL.
pub fn database_name(url: &str) -> &str {
    url.split(['/', '?']).find(|part| part.starts_with("test")).expect("a database's name")
}

/// Runs SQL statements.
pub fn execute(database: &str, sql: &str) {
    Session::open(database)
        .and_then(|mut session| session.execute(sql))
        .expect("the statements succeed");
}

/// Publishes messages in a transaction of their own. `payload_max` is in bytes.
pub async fn publish(
    url: &str,
    table: &str,
    payload_max: u64,
    messages: Vec<NewMessage>,
) -> Result<Vec<Published>, PublishError> {
    let outbox = Outbox::new(table)?.payload_max(payload_max).behind_pooler();
    macro_rules! publish_on {
        ($options:expr, $begin:literal) => {{
            let mut connection = $options.connect().await?;
            let mut transaction = connection.begin_with($begin).await?;
            let published = publish_all(&mut transaction, &outbox, &messages).await?;
            transaction.commit().await?;
            connection.close().await?;
            Ok(published)
        }};
    }
    match url.split(':').next() {
        Some("sqlite") => publish_on!(
            url.parse::<SqliteConnectOptions>()?.busy_timeout(Duration::from_secs(10)),
            "begin immediate"
        ),
        Some("mysql") => publish_on!(url.parse::<MySqlConnectOptions>()?, "start transaction"),
        // A pooler refuses this startup parameter.
        _ => publish_on!(url.parse::<PgConnectOptions>()?.extra_float_digits(None), "begin"),
    }
}

/// Returns the number that a query selects.
pub fn number(database: &str, sql: &str) -> i64 {
    Session::open(database).and_then(|mut session| session.number(sql)).expect("the query succeeds")
}

/// Returns the rows of every table, one on each line after the table's name.
pub fn dump(database: &str) -> String {
    let columns = match database.split(':').next() {
        Some("sqlite") => {
            "select t.name, c.name from sqlite_schema as t, pragma_table_info(t.name) as c where t.type = 'table'"
        }
        // A view would repeat its table's rows.
        Some("mysql") => {
            "select table_name, column_name from information_schema.columns where table_schema = database()
            and table_name not in (select table_name from information_schema.views where table_schema = database())"
        }
        _ => {
            "select table_name::text, column_name::text from information_schema.columns where table_schema = 'public'"
        }
    };
    let mut session = Session::open(database).expect("a connection");
    let mut tables = std::collections::BTreeMap::<String, Vec<String>>::new();
    let is_mysql = database.starts_with("mysql");
    for (table, column) in session.pairs(columns) {
        tables.entry(table).or_default().push(if is_mysql {
            format!("cast(`{column}` as binary)")
        } else {
            column
        });
    }
    let mut lines = Vec::new();
    for (table, columns) in tables {
        let rows = session.pairs(&format!(
            "select '{table}', concat_ws(' ', {}) from {table}",
            columns.join(", ")
        ));
        lines.extend(
            rows.into_iter().map(|(table, row)| format!("{table} {}", row.replace('\n', " "))),
        );
    }
    lines.join("\n")
}

/// A connection to any of the three databases.
pub struct Session {
    connection: Connection,
    runtime: Runtime,
}

enum Connection {
    Sqlite(SqliteConnection),
    MySql(MySqlConnection),
    Postgres(PgConnection),
}

macro_rules! on_connection {
    ($session:ident, |$connection:ident| $work:expr) => {
        match &mut $session.connection {
            Connection::Sqlite($connection) => $session.runtime.block_on($work),
            Connection::MySql($connection) => $session.runtime.block_on($work),
            Connection::Postgres($connection) => $session.runtime.block_on($work),
        }
    };
}

impl Session {
    pub fn open(url: &str) -> sqlx::Result<Session> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let connection = match url.split(':').next() {
            Some("sqlite") => Connection::Sqlite(runtime.block_on(SqliteConnection::connect(url))?),
            Some("mysql") => Connection::MySql(runtime.block_on(MySqlConnection::connect(url))?),
            _ => Connection::Postgres(runtime.block_on(PgConnection::connect(url))?),
        };
        Ok(Session { connection, runtime })
    }

    pub fn execute(&mut self, sql: &str) -> sqlx::Result<()> {
        on_connection!(self, |connection| async {
            sqlx::raw_sql(AssertSqlSafe(sql)).execute(connection).await.map(drop)
        })
    }

    fn pairs(&mut self, sql: &str) -> Vec<(String, String)> {
        use sqlx::Row as _;
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        on_connection!(self, |connection| async {
            let rows = sqlx::query(AssertSqlSafe(sql))
                .fetch_all(connection)
                .await
                .expect("the query succeeds");
            rows.iter()
                .map(|row| (text(row.get_unchecked(0)), text(row.get_unchecked(1))))
                .collect()
        })
    }

    pub fn number(&mut self, sql: &str) -> sqlx::Result<i64> {
        on_connection!(self, |connection| sqlx::query_scalar(AssertSqlSafe(sql))
            .fetch_one(connection))
    }
}
