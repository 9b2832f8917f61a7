//! The groups of connections to MySQL or MariaDB.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sqlx::mysql::{MySqlConnection, MySqlRow};

use super::Statements;
use super::driver::{MySqlConnector, connector};
use super::literal::{Sql, fill};
use super::session::{Readable, SILENCE_S_MAX, Session, answer, whole_seconds};
use super::wake::Probe;
use crate::admin::purge::Undeletable;
use crate::claiming::ClaimState;
use crate::connections::{Connections, Opener, SETTLE_LOCK_TIMEOUT};
use crate::effects::BinaryGate;
use crate::error::mysql_error;
use crate::job::{Output, Work};
use crate::refusals::Refusals;
use crate::row::milliseconds;
use crate::servers::admission::Class;
use crate::servers::poll::Member;
use crate::statement::Names;
use crate::wake::Signal;
use crate::way::Way;
use crate::{Notify, OnDelivered, Privileges, StoreError, StoreOptions};

/// The pause before another try of a transaction that met a lock or lost a deadlock.
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// The outbox in MySQL or MariaDB. Groups of connections keep slow claims, checkpoints and people's commands from
/// delaying settles and renewals.
pub(crate) struct MySql {
    pub(super) sql: Arc<Statements>,
    pub(super) privileges: Privileges,
    pub(super) claims: Arc<Group>,
    pub(super) long_sweeps: Group,
    pub(super) settles: Group,
    pub(super) checkpoints: Group,
    pub(super) people: Group,
    /// The longest silence within a transaction.
    pub(super) silence_max: Duration,
    pub(super) payload_max: u64,
    pub(super) on_delivered: OnDelivered,
    pub(super) signal: Arc<Signal>,
    pub(super) probe: Option<Probe>,
    /// Its place in a batched poll, if it is one of many outboxes.
    pub(super) member: Option<Arc<Member>>,
    pub(super) refusals: Refusals,
    pub(super) left: Undeletable,
    pub(super) claim_state: ClaimState,
    pub(super) binary_gate: BinaryGate,
}

impl MySql {
    /// Opens no connection yet: each statement connects if it must.
    pub(crate) fn connect(options: &StoreOptions) -> Result<Self, StoreError> {
        let (sql, connector) = (Arc::new(Statements::new(&Names::mysql(&options.table))), connector(options)?);
        let way = Way::to_server(options.connection_age_max, Instant::now());
        let group = |options: &StoreOptions, _: Class| Group::new(options, connector.clone(), &sql, &way);
        Ok(Self::assemble(options, sql.clone(), None, group))
    }

    pub(super) fn assemble(
        options: &StoreOptions,
        sql: Arc<Statements>,
        member: Option<Arc<Member>>,
        group: impl Fn(&StoreOptions, Class) -> Group,
    ) -> Self {
        let settles = StoreOptions {
            lock_timeout: options.lock_timeout.min(SETTLE_LOCK_TIMEOUT),
            connections_max: options.connections_max + 1,
            ..options.clone()
        };
        MySql {
            claims: Arc::new(group(options, Class::Claim)),
            long_sweeps: group(&options.for_long_sweeps(), Class::Slow),
            settles: group(&settles, Class::Settle),
            checkpoints: group(options, Class::Checkpoint),
            privileges: Privileges::mysql(options),
            people: group(options, Class::Admin),
            sql,
            silence_max: options.statement_timeout,
            payload_max: options.payload_max,
            on_delivered: options.on_delivered,
            signal: member.as_ref().map(|member| member.signal.clone()).unwrap_or_default(),
            probe: (options.notify == Notify::Listen).then(Probe::default),
            member,
            refusals: Refusals::default(),
            left: Undeletable::default(),
            claim_state: Default::default(),
            binary_gate: BinaryGate::default(),
        }
    }
}

/// Like a [`Job`](crate::job::Job), but it can run again after a deadlock.
type RepeatableJob = Box<dyn for<'s, 'c> FnMut(&'s mut Session<'c>) -> Work<'s, Output> + Send>;

/// Connections with the same settings.
pub(super) struct Group {
    connections: Connections<MySqlConnection>,
    sql: Arc<Statements>,
    lock_timeout: Duration,
    statement_timeout: Duration,
}

impl Group {
    fn new(options: &StoreOptions, connector: MySqlConnector, sql: &Arc<Statements>, way: &Way) -> Self {
        let StoreOptions { statement_timeout, lock_timeout, connections_max, .. } = *options;
        let shared = (connector, sql.clone(), settings(sql, statement_timeout, lock_timeout));
        let open: Opener<MySqlConnection> = Box::new(move || {
            let (connector, sql, settings) = shared.clone();
            Box::pin(async move {
                let mut connection = connector.open().await?.connection;
                Session::new(&mut connection, &sql).change(settings).await?;
                Ok(connection)
            })
        });
        Group::over(Connections::new(open, way.clone(), connections_max, options.give_up_after()), options, sql)
    }

    pub(super) fn over(
        connections: Connections<MySqlConnection>,
        options: &StoreOptions,
        sql: &Arc<Statements>,
    ) -> Self {
        let StoreOptions { statement_timeout, lock_timeout, .. } = *options;
        Group { connections, sql: sql.clone(), lock_timeout, statement_timeout }
    }

    /// Runs `work` on a connection of this group and sends the statements that it left queued. After a deadlock or a locked
    /// row it rolls back and tries again, until the lock timeout.
    pub(super) async fn run<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'s, 'c> FnOnce(&'s mut Session<'c>) -> Work<'s, T> + Clone + Send + 'static,
    {
        Ok(self.run_job(Box::new(move |session| Output::of(work.clone()(session)))).await?.take())
    }

    async fn run_job(&self, mut work: RepeatableJob) -> Result<Output, StoreError> {
        let (sql, lock_timeout) = (self.sql.clone(), self.lock_timeout);
        let tried = self.connections.run(move |connection| {
            Box::pin(async move {
                let (mut session, started) = (Session::new(connection, &sql), Instant::now());
                loop {
                    let done = match work(&mut session).await {
                        Ok(done) => session.send_raw().await.map(|_| done),
                        failed => failed,
                    };
                    let said = done.as_ref().err().and_then(answer).map(mysql_error);
                    let Some(error @ (StoreError::Locked(_) | StoreError::Refused(_))) = said else {
                        return done.map(Ok);
                    };
                    // A closed connection would free its locks too late for the next try.
                    if session.roll_back().await.is_err() {
                        return done.map(Ok);
                    }
                    if matches!(error, StoreError::Refused(_)) || started.elapsed() >= lock_timeout {
                        return Ok(Err(error));
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            })
        });
        tried.await?
    }

    /// Runs `work` as one transaction.
    pub(super) async fn transact<T, F>(&self, work: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: for<'s, 'c> FnOnce(&'s mut Session<'c>) -> Work<'s, T> + Clone + Send + 'static,
    {
        let silence_max = self.statement_timeout;
        self.run(move |session| {
            Box::pin(async move {
                session.begin(silence_max);
                let done = work(session).await?;
                session.commit();
                Ok(done)
            })
        })
        .await
    }

    pub(super) async fn rows<T: Readable>(&self, statement: Sql) -> Result<Vec<T>, StoreError> {
        Ok(self.raw_rows(statement).await?.iter().map(T::from_row).collect::<Result<_, _>>()?)
    }

    async fn raw_rows(&self, statement: Sql) -> Result<Vec<MySqlRow>, StoreError> {
        self.run(move |session| {
            session.queue(statement);
            Box::pin(session.send_raw())
        })
        .await
    }

    /// Runs a statement on a writable server and returns how many rows it matched.
    pub(super) async fn change(&self, statement: Sql) -> Result<u64, StoreError> {
        self.run(move |session| {
            session.require_writable();
            Box::pin(session.change(statement))
        })
        .await
    }
}

/// The statements that set a session up.
pub(super) fn settings(sql: &Statements, statement_timeout: Duration, lock_timeout: Duration) -> Sql {
    let (statement_s, lock_s) = (whole_seconds(statement_timeout), whole_seconds(lock_timeout));
    fill!(
        sql.set_up_session,
        milliseconds(statement_timeout).clamp(1, i32::MAX.into()),
        statement_s,
        lock_s,
        SILENCE_S_MAX
    )
}
