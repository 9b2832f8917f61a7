//! The demo's database, with the shop's `orders` table and the outbox.
//!
//! By default it is a new SQLite file. If `--database` names a server, the demo creates its own
//! schema (PostgreSQL) or its own tables (MySQL) there, and drops them at the end.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, anyhow};
use outboxd_client::{NewMessage, Outbox, OutboxDatabase, publish};
use outboxd_core::DatabaseKind;
use outboxd_store::{Primary, StoreOptions, find_primary};
use sqlx::mysql::{MySqlConnectOptions, MySqlPool, MySqlPoolOptions};
use sqlx::postgres::{PgConnectOptions, PgPool, PgPoolOptions};
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePool, SqlitePoolOptions};
use sqlx::{AssertSqlSafe, Executor, Transaction};
use tokio::time::timeout;
use uuid::Uuid;

use super::shop::{Order, TOPIC};

/// How a transaction ends after all its rows have been written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TransactionEnd {
    Commit,
    RollBack,
}

/// The number of messages in the outbox, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MessageCounts {
    /// Neither delivered nor dead.
    pub(super) waiting: usize,
    pub(super) dead: usize,
    /// Messages that took more than one attempt.
    pub(super) retried: usize,
}

pub(super) struct Database {
    pool: Pool,
    url: String,
    /// Name of the outbox table, with its schema on PostgreSQL.
    table: String,
    outbox: Outbox,
}

enum Pool {
    Sqlite(SqlitePool),
    Postgres { pool: PgPool, schema: String },
    MySql(MySqlPool),
}

impl Database {
    /// Prepares the database: a new schema on PostgreSQL, a new table prefix on MySQL, and
    /// otherwise a new SQLite file in `folder`.
    pub(super) async fn prepare(url: Option<&str>, folder: &Path) -> anyhow::Result<Self> {
        // The user's own SQLite file is not used, because it has no schemas to keep the demo's
        // tables apart.
        let server = url.filter(|url| DatabaseKind::of(url) != Ok(DatabaseKind::Sqlite));
        if let Some(url) = server {
            match try_connection(url).await? {
                Primary::Postgres(options) => return Self::postgres(url, options).await,
                Primary::MySql(options) => return Self::mysql(url, options),
                Primary::Sqlite(_) => {}
            }
        }
        Self::sqlite(&folder.join("shop.db")).await
    }

    async fn sqlite(file: &Path) -> anyhow::Result<Self> {
        let options = SqliteConnectOptions::new()
            .filename(file)
            .create_if_missing(true)
            .journal_mode(SqliteJournalMode::Wal)
            .busy_timeout(Duration::from_secs(30));
        let pool = SqlitePoolOptions::new().max_connections(1).connect_with(options).await;
        let pool = Pool::Sqlite(pool.with_context(|| format!("cannot create {file:?}"))?);
        Self::new(pool, format!("sqlite:{}", file.display()), "outbox".into())
    }

    async fn postgres(url: &str, options: PgConnectOptions) -> anyhow::Result<Self> {
        // Notices are silenced, since dropping the schema in the end would print one for each
        // table.
        let options =
            options.application_name("outboxd demo").options([("client_min_messages", "warning")]);
        let pool = PgPoolOptions::new().max_connections(2).connect_lazy_with(options);
        let schema = format!("outboxd_demo_{:08x}", fastrand::u32(..));
        let create = AssertSqlSafe(format!("create schema {schema}"));
        pool.execute(create).await.context("cannot create a schema for the demo")?;
        let table = format!("{schema}.outbox");
        Self::new(Pool::Postgres { pool, schema }, url.to_owned(), table)
    }

    /// A schema is a database in MySQL, and few users may create one. The demo's tables get a
    /// prefix instead.
    fn mysql(url: &str, options: MySqlConnectOptions) -> anyhow::Result<Self> {
        let pool = MySqlPoolOptions::new().max_connections(2).connect_lazy_with(options);
        Self::new(
            Pool::MySql(pool),
            url.to_owned(),
            format!("outboxd_demo_{:08x}", fastrand::u32(..)),
        )
    }

    fn new(pool: Pool, url: String, table: String) -> anyhow::Result<Self> {
        Ok(Database { pool, url, outbox: Outbox::new(&table)?, table })
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    pub(super) fn table(&self) -> &str {
        &self.table
    }

    /// Creates the shop's own table.
    pub(super) async fn create_orders_table(&self) -> anyhow::Result<()> {
        let columns = "(number integer primary key, customer text not null, cents bigint not null)";
        match &self.pool {
            Pool::Sqlite(pool) => {
                pool.execute(AssertSqlSafe(format!("create table orders {columns}"))).await?;
            }
            Pool::Postgres { pool, schema } => {
                pool.execute(AssertSqlSafe(format!("create table {schema}.orders {columns}")))
                    .await?;
            }
            Pool::MySql(pool) => {
                let create = format!(
                    "create table {}_orders {columns} engine = InnoDB charset utf8mb4",
                    self.table
                );
                pool.execute(AssertSqlSafe(create)).await?;
            }
        }
        Ok(())
    }

    /// Writes an order and its message in one transaction, which then commits or rolls back.
    /// Returns the message's ID.
    pub(super) async fn place_order(
        &self,
        order: &Order,
        end: TransactionEnd,
    ) -> anyhow::Result<Uuid> {
        let message = NewMessage::new(TOPIC, &order.payload());
        match &self.pool {
            Pool::Sqlite(pool) => {
                let mut tx = pool.begin_with("begin immediate").await?;
                sqlx::query("insert into orders (number, customer, cents) values (?, ?, ?)")
                    .bind(order.number)
                    .bind(&order.customer)
                    .bind(order.cents)
                    .execute(&mut *tx)
                    .await?;
                self.publish_and_end(tx, message, end).await
            }
            Pool::Postgres { pool, schema } => {
                let mut tx = pool.begin().await?;
                let insert = format!(
                    "insert into {schema}.orders (number, customer, cents) values ($1, $2, $3)"
                );
                sqlx::query(AssertSqlSafe(insert))
                    .bind(i64::from(order.number))
                    .bind(&order.customer)
                    .bind(order.cents)
                    .execute(&mut *tx)
                    .await?;
                self.publish_and_end(tx, message, end).await
            }
            Pool::MySql(pool) => {
                let mut tx = pool.begin().await?;
                let insert = format!(
                    "insert into {}_orders (number, customer, cents) values (?, ?, ?)",
                    self.table
                );
                let insert =
                    sqlx::query(AssertSqlSafe(insert)).bind(order.number).bind(&order.customer);
                insert.bind(order.cents).execute(&mut *tx).await?;
                self.publish_and_end(tx, message, end).await
            }
        }
    }

    /// Publishes an order's message and ends its transaction.
    async fn publish_and_end<DB: OutboxDatabase>(
        &self,
        mut tx: Transaction<'_, DB>,
        message: NewMessage,
        end: TransactionEnd,
    ) -> anyhow::Result<Uuid> {
        let id = publish(&mut tx, &self.outbox, message).await?.id;
        match end {
            TransactionEnd::Commit => tx.commit().await?,
            TransactionEnd::RollBack => tx.rollback().await?,
        }
        Ok(id)
    }

    /// Counts the messages in the outbox.
    pub(super) async fn count_messages(&self) -> anyhow::Result<MessageCounts> {
        let query =
            format!("select state, attempts > 1, count(*) from {} group by 1, 2", self.table());
        let rows: Vec<(String, bool, i64)> = match &self.pool {
            Pool::Sqlite(pool) => sqlx::query_as(AssertSqlSafe(query)).fetch_all(pool).await?,
            Pool::Postgres { pool, .. } => {
                sqlx::query_as(AssertSqlSafe(query)).fetch_all(pool).await?
            }
            Pool::MySql(pool) => sqlx::query_as(AssertSqlSafe(query)).fetch_all(pool).await?,
        };
        let mut counts = MessageCounts::default();
        for (state, was_retried, count) in rows {
            let count = usize::try_from(count)?;
            match state.as_str() {
                "delivered" => {}
                "dead" => counts.dead += count,
                _ => counts.waiting += count,
            }
            if was_retried {
                counts.retried += count;
            }
        }
        Ok(counts)
    }

    /// Removes the demo's schema or tables from a server's database.
    pub(super) async fn clean_up(&self) -> anyhow::Result<()> {
        match &self.pool {
            Pool::Sqlite(pool) => pool.close().await,
            Pool::Postgres { pool, schema } => {
                let drop = AssertSqlSafe(format!("drop schema if exists {schema} cascade"));
                pool.execute(drop).await.with_context(|| format!("cannot drop schema {schema}"))?;
            }
            Pool::MySql(pool) => {
                let table = &self.table;
                let drop = AssertSqlSafe(format!(
                    "drop table if exists {table}, {table}_control, {table}_keys, {table}_versions, {table}_orders;
                     drop table if exists {table}_interventions, {table}_tallies, {table}_schedules;
                     drop table if exists {table}_replacements, {table}_endpoints, {table}_limits;
                     drop view if exists {table}_endpoint_deliveries;
                     drop procedure if exists {table}_endpoint_add;
                     drop procedure if exists {table}_endpoint_update;
                     drop procedure if exists {table}_endpoint_configure;
                     drop procedure if exists {table}_endpoint_rotate;
                     drop procedure if exists {table}_endpoint_disable;
                     drop procedure if exists {table}_endpoint_enable;
                     drop procedure if exists {table}_endpoint_delete;
                     drop procedure if exists {table}_endpoint_test;
                     drop procedure if exists {table}_replace;
                     drop procedure if exists {table}_cancel;
                     drop procedure if exists {table}_cancel_id;
                     drop procedure if exists {table}_publish_binary;
                     drop view if exists {table}_readable;
                     drop procedure if exists {table}_publish;
                     drop procedure if exists {table}_publish_with"
                ));
                pool.execute(drop)
                    .await
                    .with_context(|| format!("cannot drop the tables {table}*"))?;
            }
        }
        Ok(())
    }
}

/// Connects once outside the pool, which would report every error as a timeout.
async fn try_connection(url: &str) -> anyhow::Result<Primary> {
    DatabaseKind::of(url).map_err(anyhow::Error::msg)?;
    let options = StoreOptions { url: url.to_owned(), ..StoreOptions::default() };
    let found = timeout(Duration::from_secs(10), find_primary(&options))
        .await
        .context("the database does not respond")?;
    found.map_err(|error| anyhow!("cannot connect to the database: {error}"))
}
