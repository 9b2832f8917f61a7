//! The groups of connections to PostgreSQL.

use std::sync::Arc;
use std::time::Instant;

use sqlx::postgres::PgConnection;

use super::Statements;
use super::citus::guard::{Connect, Guard};
use super::driver::{PgConnector, connector};
use super::session::{Looked, opener};
use super::settings::{Purpose, settings};
use super::vacuum::Vacuum;
use super::wake::Listener;
use crate::admin::purge::Undeletable;
use crate::cancellations::LongLease;
use crate::claiming::ClaimState;
use crate::connections::{Connections, Opener};
use crate::effects::BinaryGate;
use crate::job::{Job, Output, Work, job};
use crate::refusals::Refusals;
use crate::servers::poll::Member;
use crate::wake::Signal;
use crate::way::Way;
use crate::{Notify, OnDelivered, Pooler, StoreError, StoreOptions};

/// The outbox in PostgreSQL. Groups of connections keep slow claims, handlers' checkpoints and people's commands from
/// delaying settles and renewals; the listener and the vacuum have one connection each.
pub(crate) struct Postgres {
    pub(crate) sql: Statements,
    pub(crate) claims: Group,
    pub(crate) settles: Group,
    pub(crate) checkpoints: Group,
    pub(crate) people: Group,
    /// Whether statements are prepared by name, once per connection. A pooler would mix the names up.
    pub(crate) prepared: bool,
    pub(crate) payload_max: i64,
    pub(crate) on_delivered: OnDelivered,
    pub(crate) signal: Arc<Signal>,
    pub(crate) listener: Option<Listener>,
    /// Its place in a batched poll, if it is one of many outboxes.
    pub(crate) member: Option<Arc<Member>>,
    pub(super) vacuum: Option<Arc<Vacuum>>,
    pub(crate) refusals: Refusals,
    pub(crate) left: Undeletable,
    pub(crate) claim_state: ClaimState,
    pub(crate) binary_gate: BinaryGate,
    pub(crate) long_lease: LongLease,
}

/// The parts that differ between a process's only outbox and one of many.
pub(super) struct Parts {
    pub(super) sql: Statements,
    pub(super) signal: Arc<Signal>,
    pub(super) listener: Option<Listener>,
    pub(super) member: Option<Arc<Member>>,
    pub(super) vacuum: Option<Arc<Vacuum>>,
}

impl Postgres {
    /// Opens no connection yet: each statement connects if it must.
    pub(crate) fn connect(options: &StoreOptions) -> Result<Self, StoreError> {
        let signal = Arc::new(Signal::default());
        let listener = match options.notify {
            Notify::Listen => Some(Listener::start(options, signal.clone())?),
            Notify::PollOnly => None,
        };
        let (connector, looked) = (connector(options)?, Looked::default());
        let way = Way::to_server(options.connection_age_max, Instant::now());
        let group = |purpose| Group::new(options, connector.clone(), &way, &looked, purpose);
        let (sql, vacuum) = (Statements::of(options), Vacuum::new(options, looked.clone())?);
        Ok(Self::assemble(options, Parts { sql, signal, listener, member: None, vacuum }, group))
    }

    pub(super) fn assemble(options: &StoreOptions, parts: Parts, group: impl Fn(Purpose) -> Group) -> Self {
        let Parts { sql, signal, listener, member, vacuum } = parts;
        let group = |purpose| group(purpose).guarded(options, purpose);
        Postgres {
            sql,
            claims: group(Purpose::Claims),
            settles: group(Purpose::Settles),
            checkpoints: group(Purpose::Checkpoints),
            people: group(Purpose::People),
            prepared: options.pooler == Pooler::None,
            payload_max: i64::try_from(options.payload_max).unwrap_or(i64::MAX),
            on_delivered: options.on_delivered,
            signal,
            listener,
            member,
            vacuum,
            refusals: Refusals::default(),
            left: Undeletable::default(),
            claim_state: Default::default(),
            binary_gate: BinaryGate::default(),
            long_lease: LongLease::default(),
        }
    }
}

/// Connections with the same settings.
pub(crate) struct Group {
    connections: Connections<PgConnection>,
    /// The text that begins the transaction around each statement; only behind a pooler.
    begin: Option<Arc<str>>,
    /// Only on a shard of Citus.
    guard: Option<Box<Guard>>,
}

impl Group {
    fn new(options: &StoreOptions, connector: PgConnector, way: &Way, looked: &Looked, purpose: Purpose) -> Self {
        let open: Opener<PgConnection> = match options.pooler {
            Pooler::None => opener(connector, |options| options, &settings(options, purpose), looked.clone()),
            Pooler::Transaction => Box::new(move || {
                let connector = connector.clone();
                Box::pin(async move { Ok(connector.open().await?.connection) })
            }),
        };
        let connections =
            Connections::new(open, way.clone(), purpose.connections_max(options), options.give_up_after());
        Group::over(connections, options, purpose)
    }

    pub(super) fn over(connections: Connections<PgConnection>, options: &StoreOptions, purpose: Purpose) -> Self {
        let begin = (options.pooler == Pooler::Transaction).then(|| {
            let mut begin = String::from("begin isolation level read committed");
            let settings = settings(options, purpose);
            for (name, value) in settings.iter().filter(|(name, _)| *name != "default_transaction_isolation") {
                begin.push_str(&format!("; set local {name} = '{value}'"));
            }
            Arc::from(begin)
        });
        Group { connections, begin, guard: None }
    }

    /// On Citus, makes each statement a transaction that locks the outbox's shard.
    fn guarded(self, options: &StoreOptions, purpose: Purpose) -> Self {
        let Some(shard) = &options.shard else { return self };
        let connect: Connect = Box::new(move |options: &StoreOptions| {
            let way = Way::to_server(options.connection_age_max, Instant::now());
            Ok(Group::new(options, connector(options)?, &way, &Looked::default(), purpose).connections)
        });
        let guard = Guard::new(options, shard, self.begin.as_deref().unwrap_or("begin"), connect);
        Group { guard: Some(Box::new(guard)), ..self }
    }

    /// Runs `work` on a connection of this group. Behind a pooler it is one transaction, since only that pins a server connection.
    pub(crate) async fn run<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut PgConnection) -> Work<'c, T> + Send + 'static,
    {
        Ok(self.run_job(self.begin.clone(), job(work)).await?.take())
    }

    /// Runs `work`, which is several statements, as one transaction.
    pub(crate) async fn transact<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut PgConnection) -> Work<'c, T> + Send + 'static,
    {
        let begin = self.begin.clone().unwrap_or_else(|| "begin".into());
        Ok(self.run_job(Some(begin), job(work)).await?.take())
    }

    /// Runs `work` in the transaction that `begin` starts, if any. An error closes the connection, which ends the transaction too.
    async fn run_job(&self, begin: Option<Arc<str>>, work: Job<PgConnection>) -> Result<Output, StoreError> {
        if let Some(guard) = &self.guard {
            return guard.run(&self.connections, work).await;
        }
        let Some(begin) = begin else { return self.connections.run_job(work).await };
        let transaction: Job<PgConnection> = Box::new(move |connection| {
            Box::pin(async move {
                sqlx::raw_sql(sqlx::AssertSqlSafe(begin)).execute(&mut *connection).await?;
                let output = work(&mut *connection).await?;
                sqlx::raw_sql("commit").execute(&mut *connection).await?;
                Ok(output)
            })
        });
        self.connections.run_job(transaction).await
    }
}
