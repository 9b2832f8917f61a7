//! Opens connections, and keeps their settings away from other clients.
//!
//! A pooler may lend a server connection to another client after each transaction, and no test reliably detects that. So a
//! connection gets session settings and named statements only if it is proven to be direct. On any other, each statement runs in
//! a transaction that has the settings.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgRow};
use sqlx::{AssertSqlSafe, ConnectOptions, Connection, FromRow, Row as _};
use tokio::time::timeout;
use uuid::Uuid;

use super::driver::PgConnector;
use crate::connections::{Opener, Writable};
use crate::connector::Opened;
use crate::table::literal;
use crate::{Pooler, StoreError};

/// How often two connections' backends are compared. A busy pooler lends them at random.
const COMPARISONS: usize = 16;
const SECOND_CLIENT_WITHIN: Duration = Duration::from_secs(2);

pub(crate) struct Session {
    pub(super) connection: PgConnection,
    /// The backend was started for this connection.
    pub(super) is_direct: bool,
}

impl Session {
    /// Opens a connection that the server lists as `name`.
    async fn open(connector: &PgConnector, pooler: Pooler, name: &str) -> Result<Session, StoreError> {
        if pooler == Pooler::None {
            let (session, _) = Session::probe(connector, name).await?;
            if session.is_direct {
                return Ok(session);
            }
            session.hang_up();
        }
        // Without its cache, the driver names no statement. A pooler would mix up the names.
        let unnamed = |options: PgConnectOptions| options.application_name(name).statement_cache_capacity(0);
        Ok(Session { connection: connector.open_with(&unnamed).await?.connection, is_direct: false })
    }

    /// Opens a connection and finds out whether it is direct. Also returns the options that lead to the same server.
    ///
    /// The startup message has a random application name, which becomes the backend's default. A pooler starts its backends
    /// itself, and passes a client's name on with `set`.
    pub(super) async fn probe(connector: &PgConnector, name: &str) -> Result<(Session, PgConnectOptions), StoreError> {
        let marker = format!("outboxd connecting {}", Uuid::new_v4().simple());
        let marked = |options: PgConnectOptions| options.application_name(&marker);
        let Opened { mut connection, server } = connector.open_with(&marked).await?;
        let rename_if_direct = format!(
            "select set_config('application_name', {}, false) where set_config('application_name', null, true) = '{marker}'",
            literal(name)
        );
        let renamed = sqlx::raw_sql(AssertSqlSafe(rename_if_direct)).fetch_all(&mut connection).await?;
        Ok((Session { connection, is_direct: !renamed.is_empty() }, server.options.application_name(name)))
    }

    /// Whether a pooler was seen to lend this connection's backend to another, or another backend to it. `options` lead to the
    /// same server.
    pub(super) async fn is_shared(&mut self, options: &PgConnectOptions) -> Result<bool, StoreError> {
        if self.is_direct {
            return Ok(false);
        }
        let own = backend(&mut self.connection).await?;
        let mut other = timeout(SECOND_CLIENT_WITHIN, options.connect()).await.ok().and_then(Result::ok);
        let mut is_shared = false;
        for _ in 0..COMPARISONS {
            // Most poolers lend the backend that was released last. A full pool in session mode has none for a second client.
            if let Some(connection) = &mut other {
                match timeout(SECOND_CLIENT_WITHIN, backend(connection)).await {
                    Ok(Ok(lent)) => is_shared = lent == own,
                    _ => other = None,
                }
            }
            // Asking twice in a row finds the poolers whose backends take turns.
            is_shared =
                is_shared || backend(&mut self.connection).await? != own || backend(&mut self.connection).await? != own;
            if is_shared {
                break;
            }
        }
        other.into_iter().for_each(Writable::hang_up);
        Ok(is_shared)
    }

    /// Returns the statement that begins a transaction. `with_settings` is the one that also applies the settings.
    pub(super) fn begin<'a>(&self, with_settings: &'a str) -> &'a str {
        if self.is_direct { "begin" } else { with_settings }
    }
}

#[async_trait]
impl Writable for Session {
    async fn is_writable(&mut self) -> sqlx::Result<bool> {
        self.connection.is_writable().await
    }

    async fn set_up(&mut self, settings: Arc<str>) -> sqlx::Result<()> {
        if self.is_direct && !settings.is_empty() { self.connection.set_up(settings).await } else { Ok(()) }
    }

    fn hang_up(self) {
        self.connection.hang_up();
    }
}

/// Opens connections, and applies `settings` to the direct ones.
pub(super) fn opener(
    connector: PgConnector,
    pooler: Pooler,
    name: &'static str,
    settings: Arc<str>,
) -> Opener<Session> {
    Box::new(move || {
        let connector = connector.clone();
        let settings = settings.clone();
        Box::pin(async move {
            let mut session = Session::open(&connector, pooler, name).await?;
            session.set_up(settings).await?;
            Ok(session)
        })
    })
}

async fn backend(connection: &mut PgConnection) -> Result<i32, sqlx::Error> {
    // The query must be one message: a prepared one takes two, and a pooler may lend another backend for each.
    sqlx::raw_sql("select pg_backend_pid()").fetch_one(connection).await?.try_get(0)
}

/// Runs a query without parameters in a transaction of its own: otherwise a pooler may lend the backend to another
/// client between the messages of one query.
pub(super) async fn ask<T>(connection: &mut PgConnection, sql: Arc<str>) -> Result<Option<T>, StoreError>
where
    T: for<'r> FromRow<'r, PgRow> + Send + Unpin,
{
    let mut asked = connection.begin().await?;
    let answer = sqlx::query_as(AssertSqlSafe(sql)).persistent(false).fetch_optional(&mut *asked).await;
    // The transaction must end after an error too.
    asked.rollback().await?;
    Ok(answer?)
}
