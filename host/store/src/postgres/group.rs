//! A group of connections for one [`Purpose`], such as claims, with the settings for that purpose.
//!
//! A connection is *direct* if no pooler is in between (see `session.rs`). A direct connection gets
//! the settings once. On any other, each statement is wrapped in a transaction that sets them.

use std::sync::Arc;
use std::time::Instant;

use sqlx::AssertSqlSafe;
use sqlx::postgres::PgConnection;

use super::citus::guard::{Connect, Guard};
use super::driver::{PgConnector, application_name, connector};
use super::session::{Session, opener};
use super::settings::{self, Purpose};
use crate::connection_health::ConnectionHealth;
use crate::connections::Connections;
use crate::job::{Job, Output, Work, job};
use crate::{StoreError, StoreOptions};

/// Connections with the same settings.
pub(crate) struct Group {
    connections: Connections<Session>,
    /// The SQL that begins a transaction with the settings, for connections that aren't direct.
    begin: Arc<str>,
    /// Only set for a shard on Citus.
    guard: Option<Box<Guard>>,
}

/// When work is wrapped in a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transaction {
    Always,
    UnlessDirect,
}

impl Group {
    pub(super) fn new(
        options: &StoreOptions,
        connector: PgConnector,
        health: &ConnectionHealth,
        purpose: Purpose,
    ) -> Self {
        let name = if purpose == Purpose::Vacuum { "outboxd vacuum" } else { application_name() };
        let open = opener(connector, options.pooler, name, settings::session_sql(options, purpose));
        let connections = Connections::new(
            open,
            health.clone(),
            purpose.connections_max(options),
            options.client_timeout(),
        );
        Group::with_connections(connections, options, purpose)
    }

    pub(super) fn with_connections(
        connections: Connections<Session>,
        options: &StoreOptions,
        purpose: Purpose,
    ) -> Self {
        Group { connections, begin: settings::begin_sql(options, purpose), guard: None }
    }

    /// On Citus, makes each statement a transaction that locks the outbox's shard.
    pub(super) fn with_shard_guard(self, options: &StoreOptions, purpose: Purpose) -> Self {
        let Some(shard) = &options.shard else { return self };
        let connect: Connect = Box::new(move |options: &StoreOptions| {
            let health = ConnectionHealth::for_server(options.connection_age_max, Instant::now());
            Ok(Group::new(options, connector(options)?, &health, purpose).connections)
        });
        let guard = Guard::new(options, shard, self.begin.clone(), connect);
        Group { guard: Some(Box::new(guard)), ..self }
    }

    /// Runs `work` on a connection of this group. Behind a pooler it runs as one transaction, since
    /// only a transaction stays on one server connection.
    pub(crate) async fn run<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut PgConnection) -> Work<'c, T> + Send + 'static,
    {
        Ok(self.run_job(Transaction::UnlessDirect, job(work)).await?.take())
    }

    /// Runs `work`, which is several statements, as one transaction.
    pub(crate) async fn transact<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut PgConnection) -> Work<'c, T> + Send + 'static,
    {
        Ok(self.run_job(Transaction::Always, job(work)).await?.take())
    }

    /// Runs a statement that can't be part of a transaction. Behind a pooler it gets no settings,
    /// so only the relay's own timeout applies.
    pub(super) async fn execute_outside_transaction(
        &self,
        sql: Arc<str>,
    ) -> Result<(), StoreError> {
        let statement = sqlx::raw_sql(AssertSqlSafe(sql));
        self.connections
            .run(move |session| Box::pin(statement.execute(&mut session.connection)))
            .await
            .map(drop)
    }

    /// Runs `work`, in a transaction if it needs one. There is no rollback, because an error closes
    /// the connection, which ends the transaction too.
    async fn run_job(
        &self,
        transaction: Transaction,
        work: Job<PgConnection>,
    ) -> Result<Output, StoreError> {
        if let Some(guard) = &self.guard {
            return guard.run(&self.connections, work).await;
        }
        let begin = self.begin.clone();
        let on_session: Job<Session> = Box::new(move |session| {
            if session.is_direct && transaction == Transaction::UnlessDirect {
                return work(&mut session.connection);
            }
            Box::pin(async move {
                sqlx::raw_sql(AssertSqlSafe(session.begin(&begin)))
                    .execute(&mut session.connection)
                    .await?;
                let output = work(&mut session.connection).await?;
                sqlx::raw_sql("commit").execute(&mut session.connection).await?;
                Ok(output)
            })
        });
        self.connections.run_job(on_session).await
    }
}
