//! Blocking SQL on a test's database.

use sqlx::{AssertSqlSafe, Connection as _, MySqlConnection, PgConnection, SqliteConnection};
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
    Session::open(database).and_then(|mut session| session.execute(sql)).expect("the statements succeed");
}

/// Returns the number that a query selects.
pub fn number(database: &str, sql: &str) -> i64 {
    Session::open(database).and_then(|mut session| session.number(sql)).expect("the query succeeds")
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

    pub(crate) fn number(&mut self, sql: &str) -> sqlx::Result<i64> {
        on_connection!(self, |connection| sqlx::query_scalar(AssertSqlSafe(sql)).fetch_one(connection))
    }
}
