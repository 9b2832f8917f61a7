//! Runs the test helpers' statements on a connection to any of the databases.

use std::future::Future;

use outboxd_core::DatabaseKind;
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, PgConnection, Row as _, SqliteConnection};

use crate::publish::sealed::Sealed;

/// The columns of a row, as strings.
pub(super) type Row = Vec<Option<String>>;

/// The connections that the test helpers take: [`PgConnection`], [`MySqlConnection`] and
/// [`SqliteConnection`].
pub trait TestConnection: Connection + Sealed + Sized {
    #[doc(hidden)]
    const KIND: DatabaseKind;

    /// Runs a statement without parameters.
    #[doc(hidden)]
    fn text_rows(&mut self, sql: String) -> impl Future<Output = sqlx::Result<Vec<Row>>> + Send;
}

macro_rules! test_connection {
    ($connection:ty, $kind:ident) => {
        impl Sealed for $connection {}

        impl TestConnection for $connection {
            const KIND: DatabaseKind = DatabaseKind::$kind;

            async fn text_rows(&mut self, sql: String) -> sqlx::Result<Vec<Row>> {
                // The servers send every value of an unprepared statement as text, and SQLite
                // converts it.
                let rows = sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(self).await?;
                rows.iter()
                    .map(|row| (0..row.len()).map(|column| row.try_get_unchecked(column)).collect())
                    .collect()
            }
        }
    };
}

test_connection!(PgConnection, Postgres);
test_connection!(MySqlConnection, MySql);
test_connection!(SqliteConnection, Sqlite);

pub(super) async fn query<C: TestConnection>(
    connection: &mut C,
    sql: &str,
) -> sqlx::Result<Vec<Row>> {
    connection.text_rows(sql.to_owned()).await
}
