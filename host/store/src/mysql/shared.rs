//! What the outboxes with one MySQL URL share: connections and the batched poll.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use sqlx::mysql::MySqlConnection;

use super::connect::{Group, settings};
use super::driver::connector;
use super::literal::{Sql, fill};
use super::wake::PAUSE;
use super::{MySql, Statements};
use crate::connections::{Connections, Opener};
use crate::row::milliseconds;
use crate::servers::SharedDatabase;
use crate::servers::admission::Class;
use crate::servers::budget::{Budget, Slot};
use crate::servers::poll::{Member, POLL_LOCK_TIMEOUT, Poller, Probe};
use crate::servers::pool::{Borrower, DatabasePool, ServerPool, new_id};
use crate::statement::Names;
use crate::text::Text;
use crate::way::Way;
use crate::{Notify, Store, StoreError, StoreOptions};

/// The time between two logins for polls, if the server has more databases than connections.
const RECONNECT_PAUSE: Duration = Duration::from_millis(10);

/// The share of the interval for each outbox of a server, until the interval reaches the poll interval.
const INTERVAL_PER_OUTBOX: Duration = Duration::from_millis(5);

type Pool = Arc<DatabasePool<MySqlConnection>>;

pub(crate) struct Shared {
    pool: Pool,
    /// For the statements that name no table.
    sql: Arc<Statements>,
    poller: Poller<Polls>,
}

impl Shared {
    /// Opens no connection yet.
    pub(crate) fn new(
        options: &StoreOptions,
        server: Arc<ServerPool<MySqlConnection>>,
        poll_interval: Duration,
    ) -> Result<Self, StoreError> {
        let connector = connector(options)?;
        let open: Opener<MySqlConnection> = Box::new(move || {
            let connector = connector.clone();
            Box::pin(async move { Ok(connector.open().await?.connection) })
        });
        let way = Way::to_server(options.connection_age_max, Instant::now());
        let pool = DatabasePool::new(server, open, way, options.give_up_after());
        let sql = Arc::new(Statements::new(&Names::mysql(&options.table)));
        let impatient = StoreOptions { lock_timeout: POLL_LOCK_TIMEOUT, ..options.clone() };
        let group = group(&pool, &impatient, &sql, new_id(), Class::Poll);
        let polls = Polls { pool: pool.clone(), group, notify: options.notify };
        Ok(Shared { pool, sql, poller: Poller::start(polls, poll_interval) })
    }
}

fn group(pool: &Pool, options: &StoreOptions, sql: &Arc<Statements>, outbox: u64, class: Class) -> Group {
    let settings = settings(sql, options.statement_timeout, options.lock_timeout).to_string();
    let borrower =
        Borrower::new(pool, outbox, class, settings.into(), options.connections_max, options.give_up_after());
    Group::over(Connections::Shared(borrower), options, sql)
}

#[async_trait]
impl SharedDatabase for Shared {
    fn store(&self, options: &StoreOptions, member: Arc<Member>) -> Result<Store, StoreError> {
        let (id, sql) = (new_id(), Arc::new(Statements::new(&Names::mysql(&options.table))));
        self.poller.add(&member, sql.batched_poll.clone());
        let group = |options: &StoreOptions, class| group(&self.pool, options, &sql, id, class);
        Ok(Store::over(Arc::new(MySql::assemble(options, sql.clone(), Some(member), group))))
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
        let group = group(&self.pool, options, &self.sql, new_id(), Class::Admin);
        let mut rows: Vec<(Text, Text, bool)> =
            group.rows(fill!(self.sql.database_identity, options.table.schema())).await?;
        let (server, database, ignores_case) = rows.pop().ok_or(sqlx::Error::RowNotFound)?;
        let table = format!("{:?}", (database.0, options.table.table()));
        Ok(format!("mysql {} {}", server.0, if ignores_case { table.to_lowercase() } else { table }))
    }
}

struct Polls {
    pool: Pool,
    group: Group,
    notify: Notify,
}

#[async_trait]
impl Probe for Polls {
    type Part = Arc<str>;

    fn interval(&self, outboxes: usize) -> Duration {
        let on_server = u32::try_from(outboxes * self.pool.databases()).unwrap_or(u32::MAX);
        match self.notify {
            Notify::Listen => INTERVAL_PER_OUTBOX.saturating_mul(on_server).max(PAUSE),
            Notify::PollOnly => Duration::MAX,
        }
    }

    async fn turn(&self) {
        self.pool.turn_to_poll(RECONNECT_PAUSE).await;
    }

    async fn probe(&self, parts: &[Arc<str>], horizon: Duration) -> Result<Vec<Option<i64>>, StoreError> {
        let each = parts.iter().zip(0_i64..).map(|(part, index)| fill!(part, index, milliseconds(horizon)));
        let each: Vec<Sql> = each.collect();
        let polled = self.group.run(move |session| {
            session.require_writable();
            each.into_iter().for_each(|statement| session.queue(statement));
            Box::pin(session.send::<(i64, i64)>())
        });
        let found = polled.await?;
        let mark_of = |index: i64| found.iter().find(|(of, _)| *of == index).map(|(_, mark)| *mark);
        Ok((0_i64..).take(parts.len()).map(mark_of).collect())
    }
}
