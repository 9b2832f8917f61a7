//! Queries on the test's database: the outbox, and the producers' table `orders`.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use sqlx::{Connection, MySqlConnection, PgConnection, SqliteConnection};
use uuid::Uuid;

/// A message's row.
#[derive(Clone, Debug)]
pub struct Row {
    pub state: String,
    pub reason: Option<String>,
    pub attempts: i64,
    pub delivered_at: Option<SystemTime>,
    /// The results of its settled attempts, oldest first.
    pub results: Vec<String>,
    /// The number of the attempt that was settled last.
    pub settled_attempt: Option<i64>,
    /// As JSON.
    pub history: String,
}

/// The orders and the messages that the database contains after a round.
#[derive(Default)]
pub struct DatabaseContents {
    pub orders: HashSet<Uuid>,
    pub rows: HashMap<Uuid, Row>,
}

impl DatabaseContents {
    /// Returns one line for each message.
    pub fn histories(&self) -> String {
        let line = |(id, row): (&Uuid, &Row)| {
            format!("{id} is {} after {} attempts: {}\n", row.state, row.attempts, row.history)
        };
        self.rows.iter().map(line).collect()
    }

    /// Corrects the delivery times from a server whose clock was off by whole hours. It assumes
    /// that every delivery was within half an hour of `now`.
    pub fn correct_clock_offset(&mut self, now: SystemTime) {
        const HOUR: Duration = Duration::from_secs(3600);
        for at in self.rows.values_mut().filter_map(|row| row.delivered_at.as_mut()) {
            while *at > now + HOUR / 2 {
                *at -= HOUR;
            }
            while *at + HOUR / 2 < now {
                *at += HOUR;
            }
        }
    }
}

type Columns = (String, String, Option<String>, i64, Option<i64>, String);

const POSTGRES_ROWS: &str = "select id::text, state, reason, attempts::bigint,
    (extract(epoch from delivered_at) * 1000)::bigint, history::text from outbox";
const SQLITE_ROWS: &str = "select id, state, reason, attempts, delivered_at, history from outbox";
const MYSQL_ROWS: &str = "select id, state, reason, attempts,
    timestampdiff(microsecond, '1970-01-01', delivered_at) div 1000, history from outbox_readable";
const ORDERS: &str = "select message from orders";
const CREATE_ORDERS: &str = "create table orders (message varchar(36) primary key)";
const UNFINISHED: &str = "select count(*) from outbox where state not in ('delivered', 'dead')";

/// Opens a connection to any of the three databases, and returns the rows of a query.
macro_rules! query_rows {
    ($url:expr, $query:expr) => {
        match $url.split(':').next() {
            Some("sqlite") => query_rows!($url, $query, SqliteConnection),
            Some("mysql") => query_rows!($url, $query, MySqlConnection),
            _ => query_rows!($url, $query, PgConnection),
        }
    };
    ($url:expr, $query:expr, $connection:ty) => {
        async {
            let mut connection = <$connection>::connect($url).await?;
            let rows = $query.fetch_all(&mut connection).await?;
            // MySQL may hang up before TLS has been shut down.
            let _ = connection.close().await;
            Ok::<_, sqlx::Error>(rows)
        }
        .await
    };
}

/// Creates the business's table.
pub async fn create_orders(url: &str) {
    query_rows!(url, sqlx::query_as::<_, ()>(CREATE_ORDERS)).expect("create the orders");
}

/// The errors of the messages' last attempts, on PostgreSQL.
pub async fn last_errors(url: &str) -> String {
    let mut connection = PgConnection::connect(url).await.expect("connect");
    let query = sqlx::query_scalar::<_, String>(
        "select coalesce(string_agg(last_error, ' '), '') from outbox",
    );
    let errors = query.fetch_one(&mut connection).await.expect("the errors");
    connection.close().await.expect("close");
    errors
}

/// The number of unfinished messages.
pub async fn unfinished(url: &str) -> Result<i64, sqlx::Error> {
    Ok(query_rows!(url, sqlx::query_scalar::<_, i64>(UNFINISHED))?[0])
}

/// The number of messages in the topic `ticks`, and of the different ticks that their headers name.
pub async fn ticks(url: &str) -> Result<(i64, i64), sqlx::Error> {
    const TICKS: &str =
        "select count(*), count(distinct headers) from outbox where topic = 'ticks'";
    Ok(query_rows!(url, sqlx::query_as::<_, (i64, i64)>(TICKS))?[0])
}

/// The state of one message, or "away" while the database is down.
pub async fn state(url: &str, id: Uuid) -> String {
    const STATE: &str = "select state from outbox where id::text = $1";
    const SQLITE_STATE: &str = "select state from outbox where id = ?1";
    let state = if url.starts_with("sqlite") {
        let Ok(mut connection) = SqliteConnection::connect(url).await else { return "away".into() };
        sqlx::query_scalar(SQLITE_STATE).bind(id.to_string()).fetch_one(&mut connection).await
    } else {
        let Ok(mut connection) = PgConnection::connect(url).await else { return "away".into() };
        sqlx::query_scalar(STATE).bind(id.to_string()).fetch_one(&mut connection).await
    };
    state.unwrap_or_else(|_| "away".into())
}

pub async fn read(url: &str) -> DatabaseContents {
    let rows = match url.split(':').next() {
        Some("sqlite") => SQLITE_ROWS,
        Some("mysql") => MYSQL_ROWS,
        _ => POSTGRES_ROWS,
    };
    let orders = query_rows!(url, sqlx::query_scalar::<_, String>(ORDERS)).expect("orders");
    let rows = query_rows!(url, sqlx::query_as::<_, Columns>(rows)).expect("rows");
    let id = |text: &str| Uuid::parse_str(text).expect("an id");
    DatabaseContents {
        orders: orders.iter().map(|text| id(text)).collect(),
        rows: rows.into_iter().map(|columns| (id(&columns.0), row(columns))).collect(),
    }
}

/// Returns the result of `pragma integrity_check` on an SQLite file, which is "ok" if it is intact.
pub async fn integrity(url: &str) -> String {
    let mut connection = SqliteConnection::connect(url).await.expect("connect");
    let result = sqlx::query_scalar("pragma integrity_check")
        .fetch_one(&mut connection)
        .await
        .expect("a check");
    connection.close().await.expect("close");
    result
}

fn row((_, state, reason, attempts, delivered_ms, history): Columns) -> Row {
    let entries: Vec<Value> = serde_json::from_str(&history).expect("a history");
    let results = entries
        .iter()
        .map(|entry| entry["result"].as_str().unwrap_or_default().to_owned())
        .collect();
    let settled_attempt = entries.last().and_then(|entry| entry["attempt"].as_i64());
    let at = |ms: i64| UNIX_EPOCH + Duration::from_millis(u64::try_from(ms).unwrap_or_default());
    Row {
        state,
        reason,
        attempts,
        delivered_at: delivered_ms.map(at),
        results,
        settled_attempt,
        history,
    }
}
