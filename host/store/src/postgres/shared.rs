//! What the outboxes in one PostgreSQL database share: connections, the batched poll and the listener.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection, Row};
use tracing::{Instrument as _, Span};

use super::connect::Parts;
use super::driver::{PgConnector, application_name, connector, listen_connector};
use super::group::Group;
use super::migrate::{inspect, is_outdated};
use super::session::{Session, opener};
use super::settings::{Purpose, switch_to};
use super::shared_listener::SharedListener;
use super::vacuum::Vacuum;
use super::{Postgres, Statements, notices};
use crate::connections::Connections;
use crate::error::READ_ONLY;
use crate::migrate::require_version_min;
use crate::row::milliseconds;
use crate::servers::SharedDatabase;
use crate::servers::admission::Class;
use crate::servers::budget::{Budget, Slot};
use crate::servers::poll::{Member, Poller, Probe};
use crate::servers::pool::{Borrower, DatabasePool, ServerPool, new_id};
use crate::statement::Names;
use crate::way::Way;
use crate::{Migrated, Pooler, Prepare, Store, StoreError, StoreOptions};

/// The time between two logins for polls, if the server has more databases than connections. Each one starts a process.
const RECONNECT_PAUSE: Duration = Duration::from_millis(40);

type Pool = Arc<DatabasePool<Session>>;

pub(crate) struct Shared {
    pool: Pool,
    /// The connections that bypass a pooler in transaction mode, if there are any.
    direct: Option<Pool>,
    poller: Poller<Polls>,
    listener: Option<SharedListener>,
}

impl Shared {
    /// Opens no connection yet. `listen_server` is the server of the URL for LISTEN.
    pub(crate) fn new(
        options: &StoreOptions,
        server: Arc<ServerPool<Session>>,
        listen_server: Arc<ServerPool<Session>>,
        poll_interval: Duration,
    ) -> Result<Self, StoreError> {
        let new_pool = |server: Arc<ServerPool<Session>>, connector: PgConnector, pooler| {
            let open = opener(connector, pooler, application_name(), "".into());
            let way = Way::to_server(options.connection_age_max, Instant::now());
            DatabasePool::new(server, open, way, options.give_up_after())
        };
        let pool = new_pool(server, connector(options)?, options.pooler);
        let listens = match options.listen_url {
            Some(_) => new_pool(listen_server, listen_connector(options)?, Pooler::None),
            None => pool.clone(),
        };
        let direct = match options.pooler {
            Pooler::None => Some(pool.clone()),
            Pooler::Transaction => options.listen_url.is_some().then(|| listens.clone()),
        };
        // Behind a pooler every poll is planned again, which takes ten times as long as running it.
        let (polled, pooler) = direct.clone().map_or((pool.clone(), Pooler::Transaction), |pool| (pool, Pooler::None));
        let polls = Polls {
            group: group(&polled, &StoreOptions { pooler, ..options.clone() }, new_id(), Purpose::Polls),
            pool: polled,
        };
        let listen = || SharedListener::new(options, listens, group(&pool, options, new_id(), Purpose::Sleepers));
        let listener = options.listens().then(listen).transpose()?;
        Ok(Shared { pool, direct, poller: Poller::start(polls, poll_interval), listener })
    }

    /// Connections for statements that bring their own transaction.
    fn for_opening(&self, options: &StoreOptions) -> Connections<Session> {
        borrow(&self.pool, options, new_id(), Purpose::People)
    }
}

fn group(pool: &Pool, options: &StoreOptions, outbox: u64, purpose: Purpose) -> Group {
    Group::over(borrow(pool, options, outbox, purpose), options, purpose)
}

fn borrow(pool: &Pool, options: &StoreOptions, outbox: u64, purpose: Purpose) -> Connections<Session> {
    let class = match purpose {
        Purpose::Claims => Class::Claim,
        Purpose::Settles => Class::Settle,
        Purpose::Checkpoints => Class::Checkpoint,
        Purpose::People | Purpose::Sleepers => Class::Admin,
        Purpose::Polls => Class::Poll,
        Purpose::Vacuum => Class::Slow,
    };
    let settings = if options.pooler == Pooler::None { switch_to(options, purpose) } else { "".into() };
    Connections::Shared(Borrower::new(
        pool,
        outbox,
        class,
        settings,
        purpose.connections_max(options),
        options.give_up_after(),
    ))
}

#[async_trait]
impl SharedDatabase for Shared {
    fn store(&self, options: &StoreOptions, member: Arc<Member>) -> Result<Store, StoreError> {
        let (id, sql) = (new_id(), Statements::of(options));
        self.poller.add(&member, sql.batched_poll.clone());
        let unpooled = StoreOptions { pooler: Pooler::None, ..options.clone() };
        let vacuums = self.direct.as_ref().map(|pool| group(pool, &unpooled, id, Purpose::Vacuum));
        let parts = Parts {
            listener: self.listener.as_ref().map(|shared| shared.add(options, &sql, member.signal.clone())),
            vacuum: vacuums.map(|group| Vacuum::over(group, &sql)),
            signal: member.signal.clone(),
            member: Some(member),
            sql,
        };
        let store = Postgres::assemble(options, parts, |options, purpose| group(&self.pool, options, id, purpose));
        Ok(Store::over(Arc::new(store)))
    }

    fn budget(&self) -> &Budget {
        self.pool.budget()
    }

    async fn vacancy(&self, class: Class) -> Slot {
        self.pool.vacancy(class).await
    }

    async fn responds(&self, limit: Duration) -> Result<(), StoreError> {
        self.pool.responds(limit).await
    }

    async fn identity(&self, options: &StoreOptions) -> Result<String, StoreError> {
        let connections = self.for_opening(options);
        let query = sqlx::raw_sql(include_str!("sql/connection/database_identity.sql"));
        let row = connections.run(move |session| Box::pin(query.fetch_one(&mut session.connection))).await?;
        let database: String = row.try_get(0)?;
        let shard = options.shard.map(|shard| shard.id);
        Ok(format!("postgres {:?}", (database, options.table.schema_or_default(), options.table.table(), shard)))
    }

    async fn prepared(&self, options: &StoreOptions, prepare: Prepare) -> Result<Option<Migrated>, StoreError> {
        let (connections, options) = (self.for_opening(options), options.clone());
        // The warnings are logged in the statement's task, and must name the outbox.
        let span = Span::current();
        let read = connections.run(move |Session { connection, .. }| {
            Box::pin(async move {
                let version = unchanged_version(&mut *connection, &options, prepare).instrument(span).await;
                // This sends the rollback of a transaction that failed.
                connection.ping().await?;
                Ok(version)
            })
        });
        read.await?
    }
}

/// Returns the schema's version, or `None` if a migration has work to do.
async fn unchanged_version(
    connection: &mut PgConnection,
    options: &StoreOptions,
    prepare: Prepare,
) -> Result<Option<Migrated>, StoreError> {
    // Behind a pooler, the session has no lock timeout.
    let mut transaction = connection.begin().await?;
    let limit = format!("set local lock_timeout = {}", milliseconds(options.lock_timeout));
    sqlx::raw_sql(AssertSqlSafe(limit)).execute(&mut *transaction).await?;
    let inspected = async {
        let comparison = inspect(&mut transaction, &options.table).await?;
        let (version, names) = (comparison.plan()?, Names::postgres(&options.table));
        let migrates =
            prepare == Prepare::Migrate && (version.from < version.to || is_outdated(&mut transaction, &names).await?);
        Ok::<_, StoreError>((!migrates).then_some((version, comparison)))
    }
    .await;
    transaction.rollback().await?;
    let Some((version, comparison)) = inspected? else { return Ok(None) };
    let version = require_version_min(version, options)?;
    comparison.log();
    notices::tell(connection, options).await;
    Ok(Some(version))
}

struct Polls {
    pool: Pool,
    group: Group,
}

#[async_trait]
impl Probe for Polls {
    type Part = Arc<str>;

    async fn turn(&self) {
        self.pool.turn_to_poll(RECONNECT_PAUSE).await;
    }

    async fn probe(&self, parts: &[Arc<str>], horizon: Duration) -> Result<Vec<Option<i64>>, StoreError> {
        let mut sql = String::from("select array[");
        for part in parts {
            sql.push_str(part);
            sql.push(',');
        }
        sql.push_str("current_setting('transaction_read_only') = 'off']");
        let polled = self.group.run(move |connection| {
            Box::pin(async move {
                let query = sqlx::query_scalar(AssertSqlSafe(sql)).bind(milliseconds(horizon));
                let mut found: Vec<bool> = query.fetch_one(connection).await?;
                match found.pop() {
                    Some(true) => Ok(found),
                    // This error also closes the idle connections, since the URL may lead to a new primary by now.
                    _ => Err(sqlx::Error::Io(std::io::Error::other(READ_ONLY))),
                }
            })
        });
        Ok(polled.await?.into_iter().map(|is_due| is_due.then_some(0)).collect())
    }
}
