//! A connection of the pool, whose session another connection can end.

use std::sync::Arc;

use async_trait::async_trait;
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;
use uuid::Uuid;

use super::driver::MySqlConnector;
use super::session::server_error;
use crate::connections::{DatabaseConnection, Opener, close_at_once};
use crate::connector::Driver as _;

/// The error of `kill` for a session that has already ended.
const UNKNOWN_THREAD: u16 = 1094;

pub(crate) struct NamedConnection {
    pub(super) connection: MySqlConnection,
    /// The name of a lock that only this session holds. Its connection ID could not identify it,
    /// since another session may have that after a restart or a failover.
    name: Option<String>,
}

pub(super) fn opener(connector: MySqlConnector) -> Opener<NamedConnection> {
    Box::new(move || {
        let connector = connector.clone();
        Box::pin(async move {
            let mut connection = connector.open().await?.connection;
            let name = format!("outboxd session {}", Uuid::new_v4().simple());
            let lock = sqlx::raw_sql(AssertSqlSafe(format!("select get_lock('{name}', 0)")));
            let name = match lock.execute(&mut connection).await {
                Ok(_) => Some(name),
                // Some Galera clusters don't allow named locks.
                Err(sqlx::Error::Database(_)) => None,
                Err(error) => return Err(error.into()),
            };
            Ok(NamedConnection { connection, name })
        })
    })
}

#[async_trait]
impl DatabaseConnection for NamedConnection {
    async fn is_writable(&mut self) -> sqlx::Result<bool> {
        self.connection.is_writable().await
    }

    async fn set_up(&mut self, settings: Arc<str>) -> sqlx::Result<()> {
        sqlx::raw_sql(AssertSqlSafe(settings)).execute(&mut self.connection).await.map(drop)
    }

    fn end_session_sql(&self) -> Option<String> {
        let name = self.name.as_ref()?;
        Some(format!(
            "set @outboxd_abandoned = coalesce(is_used_lock('{name}'), 0); kill connection @outboxd_abandoned"
        ))
    }

    async fn end_other_session(&mut self, sql: String) -> sqlx::Result<()> {
        let has_ended = |error: &sqlx::Error| {
            server_error(error).is_some_and(|error| error.number() == UNKNOWN_THREAD)
        };
        match sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut self.connection).await {
            Err(error) if !has_ended(&error) => Err(error),
            _ => Ok(()),
        }
    }

    fn close_without_waiting(self) {
        close_at_once(self.connection);
    }
}
