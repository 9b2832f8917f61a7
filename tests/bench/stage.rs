//! The database server of the benchmark, and outboxes that are filled for a measurement.

use outboxd_store::{OnDelivered, SqliteSynchronous, Store, StoreOptions};
use outboxd_test_support::postgres::TestPostgres;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, SqliteConnection};
use tempfile::TempDir;

/// A server, and a folder for SQLite files.
pub struct Stage {
    pub postgres: TestPostgres,
    pub folder: TempDir,
}

/// A migrated outbox of its own.
pub struct Outbox {
    pub url: String,
    pub options: StoreOptions,
}

/// About 150 bytes of JSON: the usual size of an event.
pub const PAYLOAD: &str = include_str!("payload.json").trim_ascii_end();

impl Stage {
    pub fn start() -> Stage {
        // The settings are those of a small server whose commits wait for the disk.
        let settings = ["shared_buffers=256MB", "max_wal_size=4GB", "max_connections=200"];
        Stage {
            postgres: TestPostgres::start_with(&settings),
            folder: tempfile::tempdir().expect("a temporary folder"),
        }
    }

    pub async fn postgres(&self, on_delivered: OnDelivered) -> Outbox {
        Outbox::migrated(StoreOptions {
            url: self.postgres.database(),
            on_delivered,
            ..StoreOptions::default()
        })
        .await
    }

    /// Makes an SQLite outbox that deletes delivered messages.
    pub async fn sqlite(&self, sqlite_synchronous: SqliteSynchronous) -> Outbox {
        let file = self.folder.path().join(format!("{}.db", uuid::Uuid::now_v7()));
        let url = format!("sqlite:{}", file.display());
        let on_delivered = OnDelivered::Delete;
        Outbox::migrated(StoreOptions {
            url,
            on_delivered,
            sqlite_synchronous,
            ..StoreOptions::default()
        })
        .await
    }
}

/// Why a key's messages are held: a dead letter blocks it, or its circuit breaker has paused it.
#[derive(Clone, Copy)]
pub enum HoldReason {
    Blocked,
    Paused,
}

impl Outbox {
    pub async fn migrated(options: StoreOptions) -> Outbox {
        outboxd_store::migrate(&options).await.expect("the outbox is migrated");
        Outbox { url: options.url.clone(), options }
    }

    pub fn is_sqlite(&self) -> bool {
        self.url.starts_with("sqlite:")
    }

    pub async fn store(&self) -> Store {
        Store::connect(&self.options).await.expect("the store opens")
    }

    /// Fills the outbox with messages, spread over the topics `t0`, `t1`, …
    pub async fn fill(&self, messages: u64, topics: u64) {
        if !self.is_sqlite() {
            return self.fill_postgres(messages, topics, None, PAYLOAD).await;
        }
        let mut connection = self.sqlite_connection().await;
        let fill =
            "with recursive n (n) as (select 0 union all select n + 1 from n where n + 1 < ?1)
            insert into outbox (topic, payload) select 't' || (n % ?2), ?3 from n";
        let fill = sqlx::query(fill).bind(messages as i64).bind(topics as i64).bind(PAYLOAD);
        fill.execute(&mut connection).await.expect("filled");
        sqlx::query("pragma wal_checkpoint(truncate)")
            .execute(&mut connection)
            .await
            .expect("checkpointed");
    }

    /// Fills the outbox with messages of topic `t0`, spread over the keys `k0`, `k1`, …
    pub async fn fill_keys(&self, messages: u64, keys: u64) {
        self.fill_postgres(messages, 1, Some(keys), PAYLOAD).await;
    }

    pub async fn fill_postgres(
        &self,
        messages: u64,
        topics: u64,
        keys: Option<u64>,
        payload: &str,
    ) {
        let fill = "insert into outbox (topic, key, payload)
            select 't' || (n % $2), 'k' || (n % $3), $4::json from generate_series(0, $1 - 1) as n";
        let fill = sqlx::query(fill)
            .bind(messages as i64)
            .bind(topics as i64)
            .bind(keys.map(|keys| keys as i64));
        fill.bind(payload).execute(&mut self.connection().await).await.expect("filled");
        self.sql("vacuum analyze outbox").await;
        self.sql("checkpoint").await;
    }

    /// Fills the outbox with held messages of topic `t0`, spread over a thousand keys that are
    /// blocked or paused.
    pub async fn fill_held(&self, messages: u64, keys: HoldReason) {
        let fill = "insert into outbox (topic, key, payload, state)
            select 't0', 'stands' || (n % 1000), $2::json, 'held' from generate_series(0, $1 - 1) as n";
        let fill = sqlx::query(fill).bind(messages as i64).bind(PAYLOAD);
        fill.execute(&mut self.connection().await).await.expect("filled");
        match keys {
            HoldReason::Blocked => {
                self.sql(
                    "insert into outbox (topic, key, payload, state, dead_at)
                     select 't0', 'stands' || n, '{}', 'dead', now() from generate_series(0, 999) as n",
                )
                .await;
                let keys = "insert into outbox_keys (topic, key, head) select topic, key, id from outbox where state = 'dead'";
                self.sql(keys).await;
            }
            HoldReason::Paused => {
                self.sql(
                    "insert into outbox_keys (topic, key, free_at, cause, failures)
                     select 't0', 'stands' || n, now() + interval '1 day', 'failures', 5 from generate_series(0, 999) as n",
                )
                .await;
            }
        }
        self.sql("vacuum analyze outbox_keys").await;
    }

    pub async fn connection(&self) -> PgConnection {
        PgConnection::connect(&self.url).await.expect("connects")
    }

    async fn sqlite_connection(&self) -> SqliteConnection {
        SqliteConnection::connect(&self.url).await.expect("connects")
    }

    pub async fn sql(&self, statement: &str) {
        let mut connection = self.connection().await;
        sqlx::query(AssertSqlSafe(statement.to_string()))
            .execute(&mut connection)
            .await
            .expect("executed");
    }
}
