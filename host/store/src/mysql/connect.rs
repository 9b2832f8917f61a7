//! Defines the [`MySql`] store, and the groups of connections that run its statements.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sqlx::mysql::MySqlRow;

use super::Statements;
use super::connection::{NamedConnection, opener};
use super::driver::connector;
use super::literal::{Sql, fill};
use super::session::{IDLE_TIMEOUT_S, Readable, Session, server_error, whole_seconds};
use super::wake::NewMessagePoll;
use crate::admin::purge::Undeletable;
use crate::claiming::ClaimState;
use crate::connections::SETTLE_LOCK_TIMEOUT;
use crate::error::mysql_error;
use crate::job::{Output, Work};
use crate::refusals::RefusalLog;
use crate::row::milliseconds;
use crate::servers::admission::Class;
use crate::servers::poll::Member;
use crate::servers::pool::{Connections, DatabasePool, ServerPool, new_id};
use crate::statement::Names;
use crate::wake::Signal;
use crate::{Notify, OnDelivered, OutboxError, Privileges, StoreOptions};

/// The delay before retrying a transaction that timed out on a lock or lost a deadlock.
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// An outbox in MySQL or MariaDB.
///
/// Each kind of work has its own group of connections, so that slow claims, handlers' checkpoints
/// and operators' commands can't delay settles and lease renewals.
pub(crate) struct MySql {
    pub(super) sql: Arc<Statements>,
    pub(super) privileges: Privileges,
    pub(super) claims: Arc<Group>,
    /// For polls for due messages that read past many old row versions, and therefore need a longer
    /// statement timeout than claims have.
    pub(super) long_sweeps: Group,
    pub(super) settles: Group,
    pub(super) checkpoints: Group,
    pub(super) admin: Group,
    /// How long a transaction may be idle before the server closes its connection.
    pub(super) idle_timeout: Duration,
    pub(super) payload_max: u64,
    pub(super) endpoint_keys: crate::EndpointKeys,
    pub(super) on_delivered: OnDelivered,
    /// Wakes the relay when a message may be due.
    pub(super) signal: Arc<Signal>,
    /// MySQL has no notifications, so this task polls for new messages and raises `signal`.
    pub(super) new_message_poll: Option<NewMessagePoll>,
    /// Set if the process has many outboxes, and this one shares its poll with others.
    pub(super) member: Option<Arc<Member>>,
    /// Logs the rows that the database rejects, at most once a minute.
    pub(super) refusals: RefusalLog,
    /// Lets purges skip the finished messages that the database refuses to delete.
    pub(super) undeletable: Undeletable,
    pub(super) claim_state: ClaimState,
}

impl MySql {
    /// Creates the store without connecting. Connections are opened when statements need them.
    pub(crate) fn connect(options: &StoreOptions) -> Result<Self, OutboxError> {
        let sql = Arc::new(Statements::new(&Names::mysql(&options.table)));
        let pool =
            DatabasePool::new(ServerPool::for_one_outbox(), opener(connector(options)?), options);
        let outbox_id = new_id();
        let group =
            |options: &StoreOptions, class| Group::new(&pool, options, &sql, outbox_id, class);
        let no_shared_poll = None;
        Ok(Self::assemble(options, sql.clone(), no_shared_poll, group))
    }

    /// Builds the store. `group` creates the connections for each [`Class`] of work. The class sets
    /// a statement's priority while connections are scarce.
    pub(super) fn assemble(
        options: &StoreOptions,
        sql: Arc<Statements>,
        member: Option<Arc<Member>>,
        group: impl Fn(&StoreOptions, Class) -> Group,
    ) -> Self {
        // A settle gives up on a lock early. It gets one more connection, so that other settles and
        // renewals continue while it waits.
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
            admin: group(options, Class::Admin),
            sql,
            idle_timeout: options.statement_timeout,
            payload_max: options.payload_max,
            endpoint_keys: options.endpoint_keys.clone(),
            on_delivered: options.on_delivered,
            signal: member.as_ref().map(|member| member.signal.clone()).unwrap_or_default(),
            new_message_poll: (options.notify == Notify::Listen).then(NewMessagePoll::default),
            member,
            refusals: RefusalLog::default(),
            undeletable: Undeletable::default(),
            claim_state: Default::default(),
        }
    }
}

/// A closure that runs statements on a session. Unlike a [`Job`](crate::job::Job), it can run again
/// after a deadlock.
type RepeatableJob = Box<dyn for<'s, 'c> FnMut(&'s mut Session<'c>) -> Work<'s, Output> + Send>;

/// Connections with the same settings.
pub(super) struct Group {
    connections: Connections<NamedConnection>,
    sql: Arc<Statements>,
    lock_timeout: Duration,
    statement_timeout: Duration,
}

impl Group {
    /// Borrows connections from `pool`, with the timeouts of `options`. See [`Connections::new`].
    pub(super) fn new(
        pool: &Arc<DatabasePool<NamedConnection>>,
        options: &StoreOptions,
        sql: &Arc<Statements>,
        outbox_id: u64,
        class: Class,
    ) -> Self {
        let StoreOptions { statement_timeout, lock_timeout, connections_max, .. } = *options;
        let settings = settings(sql, statement_timeout, lock_timeout).to_string().into();
        let connections = Connections::new(
            pool,
            outbox_id,
            class,
            settings,
            connections_max,
            options.client_timeout(),
        );
        Group { connections, sql: sql.clone(), lock_timeout, statement_timeout }
    }

    /// Runs `work` on a connection of this group and sends the statements that it left queued.
    /// After a deadlock or a locked row it rolls back and tries again, until the lock timeout.
    pub(super) async fn run<T, F>(&self, work: F) -> Result<T, OutboxError>
    where
        T: Send + 'static,
        F: for<'s, 'c> FnOnce(&'s mut Session<'c>) -> Work<'s, T> + Clone + Send + 'static,
    {
        // `Output` erases the result's type, so that `run_job` is compiled only once.
        let job: RepeatableJob = Box::new(move |session| Output::of(work.clone()(session)));
        Ok(self.run_job(job).await?.take())
    }

    async fn run_job(&self, mut work: RepeatableJob) -> Result<Output, OutboxError> {
        let sql = self.sql.clone();
        let lock_timeout = self.lock_timeout;
        // Below, returning `Err(..)` closes the connection, while `Ok(Err(..))` keeps it open.
        let running = self.connections.run(move |NamedConnection { connection, .. }| {
            Box::pin(async move {
                let mut session = Session::new(connection, &sql);
                let started = Instant::now();
                loop {
                    let result = match work(&mut session).await {
                        Ok(output) => session.send_raw().await.map(|_| output),
                        failed => failed,
                    };
                    let driver_error = match result {
                        Ok(output) => return Ok(Ok(output)),
                        Err(error) => error,
                    };
                    // The connection stays usable only after a lock conflict or a rejected row.
                    let store_error = server_error(&driver_error).map(mysql_error);
                    let Some(error) =
                        store_error.filter(|error| error.is_locked() || error.is_refused())
                    else {
                        return Err(driver_error);
                    };
                    // Roll back explicitly, since closing the connection would free its locks too
                    // late for the next try.
                    if session.roll_back().await.is_err() {
                        return Err(driver_error);
                    }
                    let may_retry = error.is_locked() && started.elapsed() < lock_timeout;
                    if !may_retry {
                        return Ok(Err(error));
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            })
        });
        running.await?
    }

    /// Runs `work` as one transaction.
    pub(super) async fn transact<T, F>(&self, work: F) -> Result<T, OutboxError>
    where
        T: Send + 'static,
        F: for<'s, 'c> FnOnce(&'s mut Session<'c>) -> Work<'s, T> + Clone + Send + 'static,
    {
        let idle_timeout = self.statement_timeout;
        self.run(move |session| {
            Box::pin(async move {
                session.begin(idle_timeout);
                let result = work(session).await?;
                session.commit();
                Ok(result)
            })
        })
        .await
    }

    pub(super) async fn rows<T: Readable>(&self, statement: Sql) -> Result<Vec<T>, OutboxError> {
        Ok(self.raw_rows(statement).await?.iter().map(T::from_row).collect::<Result<_, _>>()?)
    }

    async fn raw_rows(&self, statement: Sql) -> Result<Vec<MySqlRow>, OutboxError> {
        self.run(move |session| {
            session.queue(statement);
            Box::pin(session.send_raw())
        })
        .await
    }

    /// Runs a statement on a writable server and returns how many rows it matched.
    pub(super) async fn execute(&self, statement: Sql) -> Result<u64, OutboxError> {
        self.run(move |session| {
            session.require_writable();
            Box::pin(session.execute(statement))
        })
        .await
    }
}

/// Returns the SQL that applies a session's settings. The statement timeout is passed twice: in
/// milliseconds for itself, and in whole seconds for the server's network timeouts.
pub(super) fn settings(
    sql: &Statements,
    statement_timeout: Duration,
    lock_timeout: Duration,
) -> Sql {
    let statement_s = whole_seconds(statement_timeout);
    let lock_s = whole_seconds(lock_timeout);
    fill!(
        sql.set_up_session,
        milliseconds(statement_timeout).clamp(1, i32::MAX.into()),
        statement_s,
        lock_s,
        IDLE_TIMEOUT_S
    )
}
