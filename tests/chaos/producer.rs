//! The applications that publish during a round. Each *sale* inserts a business row (an order) and
//! a message in one transaction, and many sales are rolled back. The producers record which commits
//! were confirmed, so that the checker knows which messages must arrive.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fastrand::Rng;
use outboxd_client::{NewMessage, Outbox, OutboxDatabase, PublishError, publish, publish_all};
use sqlx::{Connection, Transaction};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::stage::{ORDERED_TOPIC, RUNS_TOPIC, TOPIC};

const PAYLOAD: &str = r#"{"article":"lamp","price":42.50}"#;
/// A producer gives up on a connection or a transaction after this time.
const DATABASE_TIMEOUT: Duration = Duration::from_secs(6);

/// The results of all transactions, which the producers share.
#[derive(Default)]
pub struct CommitLog(Mutex<CommitResults>);

/// The IDs of the messages, by what the producer knows about their transaction.
#[derive(Default, Clone)]
pub struct CommitResults {
    /// The database confirmed the commit.
    pub committed: Vec<Uuid>,
    /// The commit was sent, but the connection was lost before its response.
    pub unknown: Vec<Uuid>,
    /// The transaction or savepoint was rolled back, or its commit never sent.
    pub rolled_back: Vec<Uuid>,
    /// The committed messages of each key, in the order of their transactions.
    pub in_order: HashMap<String, Vec<Uuid>>,
    /// The same for the topic with `batch.runs`.
    pub in_runs: HashMap<String, Vec<Uuid>>,
}

impl CommitLog {
    pub fn commits(&self) -> CommitResults {
        self.lock().clone()
    }

    pub fn committed(&self) -> usize {
        self.lock().committed.len()
    }

    /// Records the result that `producer.py` reports for one of its messages.
    pub fn record_reported(&self, result: &str, id: Uuid) {
        let mut commits = self.lock();
        match result {
            "committed" => commits.committed.push(id),
            "unknown" => commits.unknown.push(id),
            "rolled_back" => commits.rolled_back.push(id),
            other => panic!("{other:?} is no fate"),
        }
    }

    fn lock(&self) -> MutexGuard<'_, CommitResults> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How a sale's transaction ends.
#[derive(Clone, Copy)]
enum Ending {
    Commit,
    Rollback,
    /// The application dies, and its connection is lost during the transaction.
    Crash,
    /// A second sale is rolled back to a savepoint, and the first is kept.
    Savepoint,
}

impl Ending {
    /// 70% commit and 15% are undone. The other 15% commit after a rollback to a savepoint.
    fn random(rng: &mut Rng) -> Ending {
        match rng.u8(..100) {
            0..70 => Ending::Commit,
            70..80 => Ending::Rollback,
            80..85 => Ending::Crash,
            _ => Ending::Savepoint,
        }
    }
}

/// The interface that an application publishes with.
#[derive(Clone, Copy)]
enum Interface {
    /// The client, as an application in Rust uses it.
    Client,
    /// Plain SQL, as any language uses it: `outbox_publish` on a server, an INSERT on SQLite.
    Sql,
}

/// The SQL of a sale, for each database.
pub trait SalesDatabase: OutboxDatabase {
    fn execute(
        transaction: &mut Transaction<'_, Self>,
        sql: &'static str,
    ) -> impl Future<Output = Result<(), sqlx::Error>> + Send;

    /// Publishes in plain SQL, and returns the message's ID.
    fn publish_in_sql(
        transaction: &mut Transaction<'_, Self>,
        route: &Route,
    ) -> impl Future<Output = Result<String, sqlx::Error>> + Send;

    /// Inserts the business's row.
    fn insert_order(
        transaction: &mut Transaction<'_, Self>,
        message: Uuid,
    ) -> impl Future<Output = Result<(), sqlx::Error>> + Send;
}

macro_rules! impl_sales_database {
    ($database:ty, $publish:literal) => {
        impl SalesDatabase for $database {
            async fn execute(
                transaction: &mut Transaction<'_, Self>,
                sql: &'static str,
            ) -> Result<(), sqlx::Error> {
                sqlx::query(sql).execute(&mut **transaction).await.map(drop)
            }

            async fn publish_in_sql(
                transaction: &mut Transaction<'_, Self>,
                route: &Route,
            ) -> Result<String, sqlx::Error> {
                let query = sqlx::query_scalar($publish)
                    .bind(route.topic())
                    .bind(PAYLOAD)
                    .bind(route.key.clone());
                query.fetch_one(&mut **transaction).await
            }

            async fn insert_order(
                transaction: &mut Transaction<'_, Self>,
                message: Uuid,
            ) -> Result<(), sqlx::Error> {
                let query = sqlx::query("insert into orders (message) values ($1)")
                    .bind(message.to_string());
                query.execute(&mut **transaction).await.map(drop)
            }
        }
    };
}

impl_sales_database!(sqlx::Postgres, "select outbox_publish($1, $2::json, key => $3)::text");
impl_sales_database!(
    sqlx::Sqlite,
    "insert into outbox (topic, payload, key) values ($1, $2, $3) returning id"
);

impl SalesDatabase for sqlx::MySql {
    async fn execute(
        transaction: &mut Transaction<'_, Self>,
        sql: &'static str,
    ) -> Result<(), sqlx::Error> {
        sqlx::raw_sql(sql).execute(&mut **transaction).await.map(drop)
    }

    async fn publish_in_sql(
        transaction: &mut Transaction<'_, Self>,
        route: &Route,
    ) -> Result<String, sqlx::Error> {
        let call = sqlx::query("call outbox_publish_with(?, ?, ?, null, null, null, null)");
        call.bind(route.topic())
            .bind(PAYLOAD)
            .bind(route.key.clone())
            .execute(&mut **transaction)
            .await?;
        sqlx::query_scalar("select cast(@outbox_id as char)").fetch_one(&mut **transaction).await
    }

    async fn insert_order(
        transaction: &mut Transaction<'_, Self>,
        message: Uuid,
    ) -> Result<(), sqlx::Error> {
        let query =
            sqlx::query("insert into orders (message) values (?)").bind(message.to_string());
        query.execute(&mut **transaction).await.map(drop)
    }
}

/// Where a sale's messages go. With a key, they go to an ordered topic.
#[derive(Default)]
pub struct Route {
    key: Option<String>,
    is_for_runs: bool,
}

impl Route {
    fn topic(&self) -> &'static str {
        match self.key {
            Some(_) if self.is_for_runs => RUNS_TOPIC,
            Some(_) => ORDERED_TOPIC,
            None => TOPIC,
        }
    }
}

/// One application.
pub struct Producer {
    /// The key of its ordered messages.
    pub name: String,
    pub url: String,
    pub rng: Rng,
    pub commit_log: Arc<CommitLog>,
}

impl Producer {
    /// Makes sales until `stop` is cancelled. It slows down while `may_continue` returns false.
    pub async fn run<DB: SalesDatabase>(
        mut self,
        stop: CancellationToken,
        may_continue: impl Fn() -> bool,
    ) {
        let mut connection: Option<DB::Connection> = None;
        while !stop.is_cancelled() {
            let pause = if may_continue() { self.rng.u64(2..30) } else { 50 };
            stop.run_until_cancelled(tokio::time::sleep(Duration::from_millis(pause))).await;
            let open = match connection.take() {
                Some(open) => open,
                None => match timeout(DATABASE_TIMEOUT, DB::Connection::connect(&self.url)).await {
                    Ok(Ok(open)) => open,
                    _ => continue,
                },
            };
            let interface = if self.rng.bool() { Interface::Client } else { Interface::Sql };
            let end = Ending::random(&mut self.rng);
            // Only some messages are ordered, because a key delivers one at a time and has to keep
            // up.
            let kind = self.rng.u8(..8);
            let route = Route { key: (kind < 3).then(|| self.name.clone()), is_for_runs: kind > 0 };
            connection = self.sell::<DB>(open, interface, end, route).await;
        }
    }

    /// Runs one transaction, and returns the connection if it can be used again.
    async fn sell<DB: SalesDatabase>(
        &self,
        mut connection: DB::Connection,
        interface: Interface,
        end: Ending,
        route: Route,
    ) -> Option<DB::Connection> {
        let mut sale = Sale::default();
        let sold = timeout(
            DATABASE_TIMEOUT,
            transaction::<DB>(&mut connection, interface, end, &route, &mut sale),
        )
        .await;
        let done = matches!(sold, Ok(Ok(())));
        let mut commits = self.commit_log.lock();
        match sale.stage {
            SaleStage::Open => commits.rolled_back.extend(sale.kept),
            SaleStage::CommitSent if done => {
                if let Some(key) = route.key {
                    let keys = if route.is_for_runs {
                        &mut commits.in_runs
                    } else {
                        &mut commits.in_order
                    };
                    keys.entry(key).or_default().extend(&sale.kept);
                }
                commits.committed.extend(sale.kept);
            }
            SaleStage::CommitSent => commits.unknown.extend(sale.kept),
        }
        commits.rolled_back.extend(sale.undone);
        (done && !matches!(end, Ending::Crash)).then_some(connection)
    }
}

/// What a transaction has done so far. It is still available after an error or a timeout.
#[derive(Default)]
struct Sale {
    kept: Vec<Uuid>,
    undone: Vec<Uuid>,
    stage: SaleStage,
}

#[derive(Default, Clone, Copy)]
enum SaleStage {
    #[default]
    Open,
    CommitSent,
}

async fn transaction<DB: SalesDatabase>(
    connection: &mut DB::Connection,
    interface: Interface,
    end: Ending,
    route: &Route,
    sale: &mut Sale,
) -> Result<(), PublishError> {
    let mut transaction = connection.begin().await?;
    sale.kept.push(order::<DB>(&mut transaction, interface, route).await?);
    if let Ending::Savepoint = end {
        DB::execute(&mut transaction, "savepoint second").await?;
        // The ID is unknown until the insert has returned. If it never returns and the message is
        // stored anyway, the checker finds a message without an order.
        sale.undone.push(order::<DB>(&mut transaction, interface, route).await?);
        DB::execute(&mut transaction, "rollback to savepoint second").await?;
    }
    match end {
        Ending::Commit | Ending::Savepoint => {
            sale.stage = SaleStage::CommitSent;
            transaction.commit().await?;
        }
        Ending::Rollback => transaction.rollback().await?,
        // The connection is lost with the transaction open, without a rollback.
        Ending::Crash => std::mem::forget(transaction),
    }
    Ok(())
}

/// Inserts a message and the business row that it reports.
async fn order<DB: SalesDatabase>(
    transaction: &mut Transaction<'_, DB>,
    interface: Interface,
    route: &Route,
) -> Result<Uuid, PublishError> {
    let id = match interface {
        Interface::Client => {
            let mut message = NewMessage::from_json(route.topic(), PAYLOAD);
            if let Some(key) = &route.key {
                message = message.key(key);
            }
            publish(transaction, &Outbox::default(), message).await?.id
        }
        Interface::Sql => {
            let id = DB::publish_in_sql(transaction, route).await?;
            Uuid::parse_str(&id).map_err(|error| PublishError::Invalid(error.to_string()))?
        }
    };
    DB::insert_order(transaction, id).await?;
    Ok(id)
}

/// Publishes `count` messages of `bytes` bytes in one transaction, each with its order, and returns
/// their IDs.
pub async fn sell_large(url: &str, count: usize, bytes: usize) -> Vec<Uuid> {
    let mut connection = sqlx::PgConnection::connect(url).await.expect("connect");
    let mut transaction = connection.begin().await.expect("begin");
    let payload = format!("\"{}\"", "x".repeat(bytes));
    let messages = vec![NewMessage::from_json(TOPIC, payload); count];
    let published =
        publish_all(&mut transaction, &Outbox::default(), &messages).await.expect("publish");
    let ids: Vec<Uuid> = published.into_iter().map(|published| published.id).collect();
    for id in &ids {
        SalesDatabase::insert_order(&mut transaction, *id).await.expect("the order");
    }
    transaction.commit().await.expect("commit");
    // MySQL may hang up before TLS has been shut down.
    let _ = connection.close().await;
    ids
}

/// Makes `count` sales in one transaction, and returns the messages' IDs.
pub async fn sell_at_once<DB: SalesDatabase>(url: &str, count: usize) -> Vec<Uuid> {
    let mut connection = DB::Connection::connect(url).await.expect("connect");
    let mut transaction = connection.begin().await.expect("begin");
    let mut ids = Vec::with_capacity(count);
    for _ in 0..count {
        ids.push(
            order::<DB>(&mut transaction, Interface::Client, &Route::default())
                .await
                .expect("publish"),
        );
    }
    transaction.commit().await.expect("commit");
    // MySQL may hang up before TLS has been shut down.
    let _ = connection.close().await;
    ids
}
