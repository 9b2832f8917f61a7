//! Tenants' outboxes that share one [`Servers`], on real databases.

mod budget;
mod hung;
mod open;
mod pausing;
mod poll;

use std::time::Duration;

use outboxd_core::{Claim, LeaseStatus, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Prepare, ServerOptions, Servers, Store, StoreOptions, TableName};
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, PgConnection, SqliteConnection};
use tokio::time::timeout;

use crate::backend::{LAPSES_MAX, LEASE, TOPIC, lane, settlement};

const POLL: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(60);

/// The wait of a dormant relay, which no test sees the end of.
const FOREVER: Duration = Duration::from_secs(3600);

fn servers(connections_max: usize) -> Servers {
    Servers::new(ServerOptions { connections_max, poll_interval: POLL })
}

fn postgres() -> String {
    TestPostgres::shared().database()
}

fn mysql() -> String {
    TestMySql::shared().database()
}

fn options(url: &str, table: &str) -> StoreOptions {
    StoreOptions {
        url: url.into(),
        table: TableName::parse(table).expect("a name"),
        ..StoreOptions::default()
    }
}

/// A connection of the test itself.
enum Session {
    Postgres(PgConnection),
    MySql(MySqlConnection),
    Sqlite(SqliteConnection),
}

impl Session {
    async fn open(url: &str) -> Session {
        match url.split(':').next() {
            Some("postgres") => {
                Session::Postgres(PgConnection::connect(url).await.expect("connect"))
            }
            Some("mysql") => Session::MySql(MySqlConnection::connect(url).await.expect("connect")),
            _ => Session::Sqlite(SqliteConnection::connect(url).await.expect("connect")),
        }
    }

    async fn execute(&mut self, sql: &str) {
        let statements = sqlx::raw_sql(AssertSqlSafe(sql.to_owned()));
        let done = match self {
            Session::Postgres(connection) => statements.execute(connection).await.map(drop),
            Session::MySql(connection) => statements.execute(connection).await.map(drop),
            Session::Sqlite(connection) => statements.execute(connection).await.map(drop),
        };
        done.expect(sql);
    }

    async fn numbers(&mut self, sql: &str) -> Vec<i64> {
        let query = AssertSqlSafe(sql.to_owned());
        let rows = match self {
            Session::Postgres(connection) => sqlx::query_scalar(query).fetch_all(connection).await,
            Session::MySql(connection) => sqlx::query_scalar(query).fetch_all(connection).await,
            Session::Sqlite(connection) => sqlx::query_scalar(query).fetch_all(connection).await,
        };
        rows.expect(sql)
    }
}

struct Tenant {
    options: StoreOptions,
    store: Store,
}

impl Tenant {
    async fn open(servers: &Servers, options: StoreOptions) -> Tenant {
        let name = format!("{} {}", options.url, options.table);
        let (store, _) = servers.open(&name, &options, Prepare::Migrate).await.expect("open");
        Tenant { options, store }
    }

    /// Runs statements in which `{t}` is the table's name.
    async fn execute(&self, sql: &str) -> Session {
        let mut session = Session::open(&self.options.url).await;
        session.execute(&sql.replace("{t}", &self.options.table.to_string())).await;
        session
    }

    async fn publish(&self) {
        self.execute(&format!("insert into {{t}} (topic, payload) values ('{TOPIC}', '{{}}')"))
            .await;
    }

    /// Locks the table until the session is dropped.
    async fn lock(&self) -> Session {
        let is_mysql = self.options.url.starts_with("mysql");
        self.execute(if is_mysql { "lock tables {t} write" } else { "begin; lock table {t}" }).await
    }

    async fn woken(&self) {
        timeout(PATIENCE, self.store.outbox.wait_for_work(FOREVER))
            .await
            .expect("the outbox is woken");
    }

    /// Whether nothing wakes the outbox for several polls.
    async fn stays_asleep(&self) -> bool {
        timeout(5 * POLL, self.store.outbox.wait_for_work(FOREVER)).await.is_err()
    }

    /// Waits until earlier events no longer wake the outbox.
    async fn fall_asleep(&self) {
        timeout(PATIENCE, async { while !self.stays_asleep().await {} })
            .await
            .expect("the outbox falls asleep");
    }

    async fn claim(&self) -> Vec<Claim> {
        self.store
            .outbox
            .claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX)
            .await
            .expect("claim")
            .claims
    }

    /// Claims a message like a dormant relay, which only claims after it is woken.
    async fn claim_when_woken(&self) -> Claim {
        loop {
            self.woken().await;
            if let Some(claim) = self.claim().await.pop() {
                return claim;
            }
        }
    }

    async fn settle(&self, claim: &Claim, transition: Transition) {
        let statuses =
            self.store.outbox.settle(&[settlement(claim, transition)]).await.expect("settle");
        assert_eq!(statuses, [LeaseStatus::Held]);
    }

    async fn deliver_when_woken(&self) {
        self.settle(&self.claim_when_woken().await, Transition::Delivered).await;
    }
}

/// Opens outboxes in one database.
async fn tenants(servers: &Servers, url: &str, count: usize) -> Vec<Tenant> {
    let opens =
        (0..count).map(|number| Tenant::open(servers, options(url, &format!("outbox{number}"))));
    futures::future::join_all(opens).await
}

/// Runs each test body on PostgreSQL and MariaDB, with a function that creates a database.
macro_rules! on_both_servers {
    ($($body:ident)*) => {
        mod postgres {
            $(#[tokio::test]
            #[ignore = "needs PostgreSQL"]
            async fn $body() { super::$body($crate::servers::postgres).await })*
        }
        mod mysql {
            $(#[tokio::test]
            #[ignore = "needs MariaDB"]
            async fn $body() { super::$body($crate::servers::mysql).await })*
        }
    };
}
use on_both_servers;
