//! Migrated outboxes on one PostgreSQL server, and their messages.

use std::time::{Duration, Instant};

use outboxd_store::{StoreOptions, TableName};
use outboxd_test_support::postgres::TestPostgres;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};
use tokio::time::sleep;

use crate::stage::PAYLOAD;

const PATIENCE: Duration = Duration::from_secs(600);

/// The application name of the benchmark's own connections is empty.
const RELAYS_CONNECTIONS: &str =
    "select count(*) from pg_stat_activity where application_name like 'outboxd%'";

pub struct Tenants {
    /// The URL of each database, and the tables in it.
    databases: Vec<(String, Vec<String>)>,
}

impl Tenants {
    /// The outbox of a configuration with a single `database`.
    pub async fn single(server: &TestPostgres) -> Self {
        Self::databases(server, 1).await
    }

    pub async fn databases(server: &TestPostgres, count: usize) -> Self {
        Self::migrated(
            (0..count).map(|_| (server.database(), vec!["public.outbox".to_owned()])).collect(),
        )
        .await
    }

    pub async fn schemas(server: &TestPostgres, count: usize) -> Self {
        let url = server.database();
        execute(
            &mut connect(&url).await,
            (0..count).map(|number| format!("create schema t{number};")).collect(),
        )
        .await;
        Self::migrated(vec![(url, (0..count).map(|number| format!("t{number}.outbox")).collect())])
            .await
    }

    async fn migrated(databases: Vec<(String, Vec<String>)>) -> Self {
        let tenants = Tenants { databases };
        for (url, table) in tenants.all() {
            let table = TableName::parse(table).expect("a name");
            let options = StoreOptions { url: url.to_owned(), table, ..StoreOptions::default() };
            outboxd_store::migrate(&options).await.expect("the outbox is migrated");
        }
        tenants
    }

    fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        self.databases.iter().flat_map(|(url, tables)| {
            tables.iter().map(move |table| (url.as_str(), table.as_str()))
        })
    }

    pub fn count(&self) -> usize {
        self.all().count()
    }

    pub fn configuration(&self, name: &str) -> String {
        if self.count() == 1 {
            return format!("database = {:?}\n", self.databases[0].0);
        }
        let entry = |(number, (url, table)): (usize, (&str, &str))| {
            format!("[outboxes.{name}{number}]\ndatabase = {url:?}\ntable = {table:?}\n")
        };
        self.all().enumerate().map(entry).collect()
    }

    /// Publishes this many messages in each outbox.
    pub async fn fill(&self, messages: u64) {
        for (url, tables) in &self.databases {
            let mut connection = connect(url).await;
            for table in tables {
                execute(&mut connection, insert(table, messages)).await;
            }
        }
    }

    /// Waits until no outbox has an undelivered message.
    pub async fn wait_until_delivered(&self) {
        let deadline = Instant::now() + PATIENCE;
        for (url, tables) in &self.databases {
            let mut connection = connect(url).await;
            for table in tables {
                // The order makes it use the index of due messages.
                let waiting = format!(
                    "select 1::float8 from {table} where state in ('pending', 'processing')
                    order by topic desc, available_at desc limit 1"
                );
                while !numbers(&mut connection, waiting.clone()).await.is_empty() {
                    assert!(Instant::now() < deadline, "{table} is not delivered");
                    sleep(Duration::from_millis(200)).await;
                }
            }
        }
    }

    /// The time from the first delivery to the last.
    pub async fn delivery_seconds(&self) -> f64 {
        let times = self
            .select_from_all(
                "extract(epoch from unnest(array[min(delivered_at), max(delivered_at)]))",
                "true",
            )
            .await;
        times.iter().copied().fold(f64::MIN, f64::max)
            - times.iter().copied().fold(f64::MAX, f64::min)
    }

    /// Publishes messages one by one to outboxes at random, and returns the milliseconds until each
    /// was settled.
    pub async fn latencies(&self, messages: usize, pause: Duration) -> Vec<f64> {
        let mut open = (0, connect(&self.databases[0].0).await);
        let since =
            numbers(&mut open.1, "select extract(epoch from now())::float8".into()).await[0];
        for _ in 0..messages {
            let index = fastrand::usize(..self.databases.len());
            let (url, tables) = &self.databases[index];
            if index != open.0 {
                open = (index, connect(url).await);
            }
            execute(&mut open.1, insert(&tables[fastrand::usize(..tables.len())], 1)).await;
            sleep(pause).await;
        }
        self.wait_until_delivered().await;
        let is_new = format!("created_at >= to_timestamp({since})");
        let latencies = self
            .select_from_all("extract(epoch from delivered_at - created_at) * 1000", &is_new)
            .await;
        assert_eq!(latencies.len(), messages);
        latencies
    }

    /// Selects a number from the matching messages of all outboxes.
    async fn select_from_all(&self, number: &str, condition: &str) -> Vec<f64> {
        let mut all = Vec::new();
        for (url, tables) in &self.databases {
            let mut connection = connect(url).await;
            for table in tables {
                all.extend(
                    numbers(
                        &mut connection,
                        format!("select ({number})::float8 from {table} where {condition}"),
                    )
                    .await,
                );
            }
        }
        all
    }
}

/// The most connections that the server lists for relays at any moment of `duration`.
pub async fn connections_max(server: &TestPostgres, duration: Duration) -> i64 {
    let mut connection = connect(&server.url()).await;
    let started = Instant::now();
    let mut most = 0;
    while started.elapsed() < duration {
        let count: i64 = sqlx::query_scalar(RELAYS_CONNECTIONS)
            .fetch_one(&mut connection)
            .await
            .expect("counted");
        most = most.max(count);
        sleep(Duration::from_millis(100)).await;
    }
    most
}

fn insert(table: &str, messages: u64) -> String {
    format!(
        "insert into {table} (topic, payload) select 't0', '{PAYLOAD}' from generate_series(1, {messages})"
    )
}

async fn connect(url: &str) -> PgConnection {
    PgConnection::connect(url).await.expect("connects")
}

async fn execute(connection: &mut PgConnection, statements: String) {
    sqlx::raw_sql(AssertSqlSafe(statements)).execute(connection).await.expect("executed");
}

async fn numbers(connection: &mut PgConnection, query: String) -> Vec<f64> {
    sqlx::query_scalar(AssertSqlSafe(query))
        .persistent(false)
        .fetch_all(connection)
        .await
        .expect("queried")
}
