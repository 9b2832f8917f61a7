//! What the outboxes in one PostgreSQL database share: connections, the batched poll and the listener.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection, Row};
use tokio::sync::OnceCell;
use tracing::{Instrument as _, Span};

use super::connect::{Group, Parts};
use super::driver::{PgConnector, connector, listen_connector};
use super::migrate::{inspect, is_outdated};
use super::session::shared_opener;
use super::settings::{Purpose, switch_to};
use super::shared_listener::SharedListener;
use super::vacuum::Vacuum;
use super::{Postgres, Statements, notices};
use crate::connections::{Connections, Opener, Writable as _, hang_up};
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
use crate::{Migrated, Notify, Pooler, Prepare, Store, StoreError, StoreOptions};

/// The time between two logins for polls, if the server has more databases than connections. Each one starts a process.
const RECONNECT_PAUSE: Duration = Duration::from_millis(40);

type Pool = Arc<DatabasePool<PgConnection>>;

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
        server: Arc<ServerPool<PgConnection>>,
        listen_server: Arc<ServerPool<PgConnection>>,
        poll_interval: Duration,
    ) -> Result<Self, StoreError> {
        let new_pool = |server: Arc<ServerPool<PgConnection>>, connector: PgConnector, pooler| {
            let open = shared_opener(connector.clone(), pooler, server.budget().spare.clone());
            let open = if pooler == Pooler::None { after_first_response(connector, open) } else { open };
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
            prepared: pooler == Pooler::None,
        };
        let listener = match options.notify {
            Notify::Listen => {
                Some(SharedListener::new(options, listens, group(&pool, options, new_id(), Purpose::Sleepers))?)
            }
            Notify::PollOnly => None,
        };
        Ok(Shared { pool, direct, poller: Poller::start(polls, poll_interval), listener })
    }

    /// Connections for statements that bring their own transaction.
    fn for_opening(&self, options: &StoreOptions) -> Connections<PgConnection> {
        borrow(&self.pool, options, options.pooler, new_id(), Purpose::People)
    }
}

/// Delays `open` until the database has responded once. Its check for a pooler holds the server's one spare connection, so
/// databases that accept a login and then hang would keep all others from being opened.
fn after_first_response(connector: PgConnector, open: Opener<PgConnection>) -> Opener<PgConnection> {
    let shared = Arc::new((connector, open, OnceCell::new()));
    Box::new(move || {
        let shared = shared.clone();
        Box::pin(async move {
            let (connector, open, responded) = &*shared;
            let ask = async {
                let mut connection = connector.open().await?.connection;
                connection.is_writable().await?;
                hang_up(connection);
                Ok::<_, StoreError>(())
            };
            responded.get_or_try_init(|| ask).await?;
            open().await
        })
    })
}

fn group(pool: &Pool, options: &StoreOptions, outbox: u64, purpose: Purpose) -> Group {
    Group::over(borrow(pool, options, options.pooler, outbox, purpose), options, purpose)
}

fn borrow(
    pool: &Pool,
    options: &StoreOptions,
    pooler: Pooler,
    outbox: u64,
    purpose: Purpose,
) -> Connections<PgConnection> {
    let class = match purpose {
        Purpose::Claims => Class::Claim,
        Purpose::Settles => Class::Settle,
        Purpose::Checkpoints => Class::Checkpoint,
        Purpose::People | Purpose::Sleepers => Class::Admin,
        Purpose::Polls => Class::Poll,
        Purpose::Vacuum => Class::Slow,
    };
    let settings = if pooler == Pooler::None { switch_to(options, purpose) } else { "".into() };
    Connections::Shared(Borrower::new(pool, outbox, class, settings, purpose.connections_max(options)))
}

#[async_trait]
impl SharedDatabase for Shared {
    fn store(&self, options: &StoreOptions, member: Arc<Member>) -> Result<Store, StoreError> {
        let (id, sql) = (new_id(), Statements::of(options));
        self.poller.add(&member, sql.poll.clone());
        let vacuums = self.direct.as_ref().map(|pool| borrow(pool, options, Pooler::None, id, Purpose::Vacuum));
        let parts = Parts {
            listener: self.listener.as_ref().map(|shared| shared.add(options, &sql, member.signal.clone())),
            vacuum: vacuums.map(|connections| Vacuum::over(connections, &sql)),
            signal: member.signal.clone(),
            member: Some(member),
            sql,
        };
        let store = Postgres::assemble(options, parts, |purpose| group(&self.pool, options, id, purpose));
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
        let query = sqlx::raw_sql(include_str!("sql/identity.sql"));
        let row = connections.run(move |connection| Box::pin(async move { query.fetch_one(connection).await })).await?;
        let database: String = row.try_get(0)?;
        let shard = options.shard.map(|shard| shard.id);
        Ok(format!("postgres {:?}", (database, options.table.schema_or_default(), options.table.table(), shard)))
    }

    async fn prepared(&self, options: &StoreOptions, prepare: Prepare) -> Result<Option<Migrated>, StoreError> {
        let (connections, options) = (self.for_opening(options), options.clone());
        // The warnings are logged in the statement's task, and must name the outbox.
        let span = Span::current();
        let read = connections.run(move |connection| {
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
    prepared: bool,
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
        let prepared = self.prepared;
        let polled = self.group.run(move |connection| {
            Box::pin(async move {
                let query = sqlx::query_scalar(AssertSqlSafe(sql)).persistent(prepared).bind(milliseconds(horizon));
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
