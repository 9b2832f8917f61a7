//! The resources that all outboxes in one PostgreSQL database share: the connections, the listener,
//! and the *batched poll*, which checks many outboxes for due work in one statement.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection, Row};
use tracing::{Instrument as _, Span};

use super::connect::Parts;
use super::driver::{application_name, listen_connector};
use super::group::{Group, Pool, pool};
use super::migrate::{are_routines_outdated, inspect_schema};
use super::session::{Session, opener};
use super::settings::Purpose;
use super::shared_listener::SharedListener;
use super::vacuum::Vacuum;
use super::{Postgres, Statements, startup_checks};
use crate::error::READ_ONLY;
use crate::row::milliseconds;
use crate::schema::Caller;
use crate::servers::SharedDatabase;
use crate::servers::admission::Class;
use crate::servers::budget::{Budget, Slot};
use crate::servers::poll::{Member, Poller, Probe};
use crate::servers::pool::{Connections, DatabasePool, ServerPool, new_id};
use crate::statement::Names;
use crate::{Migrated, OutboxError, Pooler, Prepare, Store, StoreOptions};

/// The delay between two new connections for polls, when the server has more databases than the
/// relay may have connections. Each new connection starts a server process.
const RECONNECT_DELAY: Duration = Duration::from_millis(40);

pub(crate) struct Shared {
    pool: Pool,
    /// The connections that bypass a pooler in transaction mode, if there are any.
    direct: Option<Pool>,
    poller: Poller<BatchedPoll>,
    /// Receives the notifications of all outboxes on one connection, unless the relay only polls.
    listener: Option<SharedListener>,
}

impl Shared {
    /// Creates the shared resources without connecting. `listen_server` is the pool of the server
    /// in the URL for LISTEN.
    pub(crate) fn new(
        options: &StoreOptions,
        server: Arc<ServerPool<Session>>,
        listen_server: Arc<ServerPool<Session>>,
        poll_interval: Duration,
    ) -> Result<Self, OutboxError> {
        let pool = pool(server, options)?;
        let listen_pool = match options.listen_url {
            Some(_) => {
                let open = opener(listen_connector(options)?, Pooler::None, application_name());
                DatabasePool::new(listen_server, open, options)
            }
            None => pool.clone(),
        };
        let direct = match options.pooler {
            Pooler::None => Some(pool.clone()),
            // The URL for LISTEN has to bypass the pooler.
            Pooler::Transaction if options.listen_url.is_some() => Some(listen_pool.clone()),
            Pooler::Transaction => None,
        };
        // Polls prefer direct connections. Behind a pooler every poll is planned again, which takes
        // ten times as long as running it.
        let (poll_pool, pooler) = match &direct {
            Some(direct) => (direct.clone(), Pooler::None),
            None => (pool.clone(), Pooler::Transaction),
        };
        let polls = BatchedPoll {
            group: Group::new(
                &poll_pool,
                &StoreOptions { pooler, ..options.clone() },
                new_id(),
                Purpose::Polls,
            ),
            pool: poll_pool,
        };
        let listener = if options.listens() {
            // Producers notify only while a relay is registered as idle in their outbox.
            let registrations = Group::new(&pool, options, new_id(), Purpose::IdleRegistrations);
            Some(SharedListener::new(options, listen_pool, registrations)?)
        } else {
            None
        };
        Ok(Shared { pool, direct, poller: Poller::start(polls, poll_interval), listener })
    }

    /// Returns connections for the checks that run when an outbox is opened. They begin their own
    /// transactions.
    fn startup_connections(&self, options: &StoreOptions) -> Connections<Session> {
        Group::new(&self.pool, options, new_id(), Purpose::Admin).connections
    }
}

#[async_trait]
impl SharedDatabase for Shared {
    /// Creates an outbox's store. `member` represents the outbox in the batched poll, which wakes
    /// it through `member.signal`.
    fn store(&self, options: &StoreOptions, member: Arc<Member>) -> Result<Store, OutboxError> {
        let outbox_id = new_id();
        let sql = Statements::of(options);
        self.poller.add(&member, sql.batched_poll.clone());
        // A vacuum can't run in a transaction, so it needs a direct connection.
        let unpooled = StoreOptions { pooler: Pooler::None, ..options.clone() };
        let vacuum_group = self
            .direct
            .as_ref()
            .map(|pool| Group::new(pool, &unpooled, outbox_id, Purpose::Vacuum));
        let parts = Parts {
            listener: self
                .listener
                .as_ref()
                .map(|shared| shared.add(options, &sql, member.signal.clone())),
            vacuum: vacuum_group.map(|group| Vacuum::with_group(group, &sql)),
            signal: member.signal.clone(),
            member: Some(member),
            sql,
        };
        let store = Postgres::assemble(options, parts, |options, purpose| {
            Group::new(&self.pool, options, outbox_id, purpose)
        });
        Ok(Store::from_backend(Arc::new(store)))
    }

    fn budget(&self) -> &Budget {
        self.pool.budget()
    }

    async fn reserve_slot(&self, class: Class) -> Slot {
        self.pool.reserve_slot(class).await
    }

    async fn responds(&self, limit: Duration) -> Result<(), OutboxError> {
        self.pool.responds(limit).await
    }

    /// Names the database, the table and the shard, whichever URL leads to them.
    async fn identity(&self, options: &StoreOptions) -> Result<String, OutboxError> {
        let connections = self.startup_connections(options);
        let query = sqlx::raw_sql(include_str!("sql/connection/database_identity.sql"));
        let row = connections
            .run(move |session| Box::pin(query.fetch_one(&mut session.connection)))
            .await?;
        let database: String = row.try_get(0)?;
        let shard = options.shard.map(|shard| shard.id);
        Ok(format!(
            "postgres {:?}",
            (database, options.table.schema_or_default(), options.table.table(), shard)
        ))
    }

    async fn prepare_without_migration(
        &self,
        options: &StoreOptions,
        prepare: Prepare,
    ) -> Result<Option<Migrated>, OutboxError> {
        let connections = self.startup_connections(options);
        let options = options.clone();
        // The warnings are logged in the statement's task, and must name the outbox.
        let span = Span::current();
        let checked = connections.run(move |Session { connection, .. }| {
            Box::pin(async move {
                let version = version_if_up_to_date(&mut *connection, &options, prepare)
                    .instrument(span)
                    .await;
                // sqlx only queues the rollback of a failed transaction, and this sends it.
                connection.ping().await?;
                Ok(version)
            })
        });
        // The outer error is the connection's, and the inner one is the check's.
        checked.await?
    }
}

/// Returns the schema's version, or `None` if a migration has work to do.
async fn version_if_up_to_date(
    connection: &mut PgConnection,
    options: &StoreOptions,
    prepare: Prepare,
) -> Result<Option<Migrated>, OutboxError> {
    // Behind a pooler, the session has no lock timeout.
    let mut transaction = connection.begin().await?;
    let limit = format!("set local lock_timeout = {}", milliseconds(options.lock_timeout));
    sqlx::raw_sql(AssertSqlSafe(limit)).execute(&mut *transaction).await?;
    // The block keeps an error from skipping the rollback.
    let inspected = async {
        let comparison = inspect_schema(&mut transaction, &options.table).await?;
        let caller = match prepare {
            Prepare::Check => Caller::VersionCheck,
            Prepare::Migrate => Caller::StartingRelay,
        };
        let plan = comparison.plan(caller)?;
        let names = Names::postgres(&options.table);
        let is_behind = plan.from < plan.to;
        let needs_migration = prepare == Prepare::Migrate
            && (is_behind || are_routines_outdated(&mut transaction, &names).await?);
        Ok::<_, OutboxError>(if needs_migration { None } else { Some((plan, comparison)) })
    }
    .await;
    transaction.rollback().await?;
    let Some((plan, comparison)) = inspected? else { return Ok(None) };
    comparison.log();
    startup_checks::run_and_log(connection, options).await?;
    Ok(Some(plan))
}

/// Runs the batched poll.
struct BatchedPoll {
    pool: Pool,
    group: Group,
}

#[async_trait]
impl Probe for BatchedPoll {
    /// An SQL expression for whether one outbox has work.
    type Part = Arc<str>;

    async fn wait_before_round(&self) {
        self.pool.throttle_poll_reconnect(RECONNECT_DELAY).await;
    }

    /// Returns `Some` for each outbox that has work due within `horizon` from now.
    async fn probe(
        &self,
        parts: &[Arc<str>],
        horizon: Duration,
    ) -> Result<Vec<Option<i64>>, OutboxError> {
        // The array has one boolean for each outbox, and a last one that says whether the server is
        // writable.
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
                let is_writable = found.pop();
                match is_writable {
                    Some(true) => Ok(found),
                    // This error also closes the idle connections, since the URL may lead to a new
                    // primary by now.
                    _ => Err(sqlx::Error::Io(std::io::Error::other(READ_ONLY))),
                }
            })
        });
        // The number in `Some` may change to tell the poller that the work is new. This statement
        // can't tell new work from old, so the number is always 0.
        Ok(polled.await?.into_iter().map(|is_due| is_due.then_some(0)).collect())
    }
}
