//! The fixture that the store's tests share.
//!
//! A [`TestStore`] is an empty outbox in memory, SQLite, PostgreSQL or MariaDB. The `on_every_*`
//! macros turn each test body that takes one into a test for each database, such as
//! `claim::sqlite::NAME`. Instead of sleeping, tests let time pass with [`TestStore::age`].

use std::sync::Arc;
use std::time::Duration;

use outboxd_client::{
    NewMessage, Outbox, OutboxDatabase, PublishError, ReplaceKey, cancel, cancel_id, publish_all,
    replace,
};
use outboxd_core::{
    AttemptRecord, Claim, Lane, Lease, LeaseStatus, MessageId, Order, Reason, Settlement, State,
    Transition,
};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::{MemoryCancelled, MemoryStore};
use outboxd_store::ErrorClass;
use outboxd_store::delivery::DeliveryStore;
use outboxd_store::{
    MessageDetail, OnDelivered, OutboxAdmin, OutboxError, Store, StoreOptions, TableName, migrate,
};
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::{TestPostgres, block_on};
use outboxd_test_support::template::Template;
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, PgConnection, SqliteConnection};
use tempfile::TempDir;
use tokio::sync::{Mutex, MutexGuard};

pub use crate::draft::{Draft, draft};

pub const LEASE: Duration = Duration::from_secs(30);
pub const TOPIC: &str = "order.created";

/// A limit on lease expiries that is too high to exclude any message from a claim.
pub const LAPSES_MAX: u32 = u32::MAX;

static MIGRATED: Template = Template::new(|url| drop(block_on(migrated(url.into()))));

/// Runs each test body on every store.
macro_rules! on_every_store {
    ($($body:ident)*) => {
        mod memory {
            $(#[tokio::test] async fn $body() { super::$body($crate::backend::TestStore::memory().await).await })*
        }
        mod sqlite {
            $(#[tokio::test] async fn $body() { super::$body($crate::backend::TestStore::sqlite().await).await })*
        }
        mod mysql {
            $(#[tokio::test]
            #[ignore = "needs MariaDB"]
            async fn $body() { super::$body($crate::backend::TestStore::mysql().await).await })*
        }
        mod postgres {
            $(#[tokio::test]
            #[ignore = "needs PostgreSQL"]
            async fn $body() { super::$body($crate::backend::TestStore::postgres().await).await })*
        }
    };
}

/// Runs each test body on SQLite, MariaDB and PostgreSQL, for behaviour that has no meaning in
/// memory.
macro_rules! on_every_database {
    ($($body:ident)*) => {
        mod sqlite {
            $(#[tokio::test] async fn $body() { super::$body($crate::backend::TestStore::sqlite().await).await })*
        }
        mod mysql {
            $(#[tokio::test]
            #[ignore = "needs MariaDB"]
            async fn $body() { super::$body($crate::backend::TestStore::mysql().await).await })*
        }
        mod postgres {
            $(#[tokio::test]
            #[ignore = "needs PostgreSQL"]
            async fn $body() { super::$body($crate::backend::TestStore::postgres().await).await })*
        }
    };
}

/// Runs each test body on MariaDB and PostgreSQL, on several threads so that relays can race.
macro_rules! on_every_server {
    ($($body:ident)*) => {
        mod mysql {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
            #[ignore = "needs MariaDB"]
            async fn $body() { super::$body($crate::backend::TestStore::mysql().await).await })*
        }
        mod postgres {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
            #[ignore = "needs PostgreSQL"]
            async fn $body() { super::$body($crate::backend::TestStore::postgres().await).await })*
        }
    };
}
pub(crate) use {on_every_database, on_every_server, on_every_store};

/// An outbox that belongs to one test. It starts empty, and has helpers to publish, claim and
/// settle messages.
pub struct TestStore {
    pub outbox: Arc<dyn DeliveryStore>,
    pub admin: Arc<dyn OutboxAdmin>,
    pub options: StoreOptions,
    backend: Backend,
    /// The test's own connection to the table, opened once.
    raw: Mutex<Option<RawConnection>>,
}

enum RawConnection {
    Sqlite(SqliteConnection),
    Postgres(PgConnection),
    MySql(MySqlConnection),
}

enum Backend {
    Memory(Arc<MemoryStore>),
    Sqlite(#[allow(dead_code, reason = "the folder lives as long as the store")] TempDir),
    Postgres,
    MySql,
}

/// Runs a client's function in a transaction of its own on the test's connection, and commits
/// unless it fails.
macro_rules! in_transaction {
    ($store:expr, |$open:ident, $outbox:ident| $call:expr) => {{
        let $outbox = &Outbox::of($store.options.table.clone());
        match &mut *$store.raw().await {
            Some(RawConnection::Sqlite(connection)) => in_transaction!(@on connection, $open, $call),
            Some(RawConnection::Postgres(connection)) => in_transaction!(@on connection, $open, $call),
            Some(RawConnection::MySql(connection)) => in_transaction!(@on connection, $open, $call),
            None => unreachable!("memory has its own way"),
        }
    }};
    (@on $connection:ident, $open:ident, $call:expr) => {{
        let mut transaction = $connection.begin().await.expect("begin");
        let $open = &mut transaction;
        let result = $call.await;
        if result.is_ok() { transaction.commit().await } else { transaction.rollback().await }.expect("end");
        result
    }};
}

impl TestStore {
    pub async fn memory() -> Self {
        Self::memory_with(StoreOptions::default()).await
    }

    async fn memory_with(options: StoreOptions) -> Self {
        let memory = Arc::new(MemoryStore::new(options.payload_max, options.on_delivered));
        let store = Store::from_backend(memory.clone());
        TestStore {
            outbox: store.outbox,
            admin: store.admin,
            options,
            backend: Backend::Memory(memory),
            raw: Mutex::new(None),
        }
    }

    pub async fn sqlite() -> Self {
        // Put the file on a RAM disk if the machine has one. These tests don't need durability.
        let folder =
            tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a folder");
        Self::connect(options(MIGRATED.sqlite(folder.path())), Backend::Sqlite(folder)).await
    }

    pub async fn postgres() -> Self {
        Self::connect(options(MIGRATED.postgres()), Backend::Postgres).await
    }

    pub async fn postgres_on(server: &TestPostgres) -> Self {
        Self::postgres_at(server.database()).await
    }

    /// Makes an outbox in an existing, empty database.
    pub async fn postgres_at(url: String) -> Self {
        Self::connect(migrated(url).await, Backend::Postgres).await
    }

    pub async fn mysql() -> Self {
        Self::mysql_on(TestMySql::shared()).await
    }

    pub async fn mysql_on(server: &TestMySql) -> Self {
        Self::connect(migrated(server.database()).await, Backend::MySql).await
    }

    pub fn is_mysql(&self) -> bool {
        matches!(self.backend, Backend::MySql)
    }

    pub fn is_postgres(&self) -> bool {
        self.options.url.starts_with("postgres")
    }

    /// Formats an ID as an SQL literal for this database.
    pub fn id_in_sql(&self, id: MessageId) -> String {
        if self.is_mysql() { format!("x'{}'", id.0.simple()) } else { format!("'{id}'") }
    }

    async fn connect(options: StoreOptions, backend: Backend) -> Self {
        let store = Store::connect(&options).await.expect("connect");
        TestStore {
            outbox: store.outbox,
            admin: store.admin,
            options,
            backend,
            raw: Mutex::new(None),
        }
    }

    /// Opens the same outbox with other options, as another relay would. A store in memory is
    /// replaced by a new, empty one.
    pub async fn reconnect(self, change: impl FnOnce(&mut StoreOptions)) -> Self {
        let mut options = self.options.clone();
        change(&mut options);
        if let Backend::Memory(_) = self.backend {
            return Self::memory_with(options).await;
        }
        Self::connect(options, self.backend).await
    }

    /// Opens another relay on the same outbox.
    pub async fn another_relay(&self) -> Store {
        match &self.backend {
            Backend::Memory(memory) => Store::from_backend(memory.clone()),
            _ => Store::connect(&self.options).await.expect("connect"),
        }
    }

    /// Empties the outbox, and opens it as a relay that remembers no earlier claim.
    pub async fn reset(&mut self) {
        if matches!(self.backend, Backend::Memory(_)) {
            *self = Self::memory_with(self.options.clone()).await;
        } else {
            self.clear().await;
            let store = self.another_relay().await;
            self.outbox = store.outbox;
            self.admin = store.admin;
        }
    }

    /// Opens the same outbox with a separate connection, so that a test can keep a transaction open
    /// on it. Works only on MariaDB and PostgreSQL.
    pub async fn another_connection(store: &TestStore) -> Self {
        let backend = if store.is_mysql() { Backend::MySql } else { Backend::Postgres };
        Self::connect(store.options.clone(), backend).await
    }

    /// Publishes messages in a transaction that contains nothing else.
    pub async fn publish(&self, messages: Vec<Draft>) -> Vec<MessageId> {
        match &self.backend {
            Backend::Memory(memory) => {
                messages.into_iter().map(|draft| memory.put(draft.in_memory())).collect()
            }
            _ => {
                let messages: Vec<NewMessage> =
                    messages.into_iter().map(Draft::new_message).collect();
                self.publish_new(&messages).await
            }
        }
    }

    async fn publish_new(&self, messages: &[NewMessage]) -> Vec<MessageId> {
        let outbox = Outbox::of(self.options.table.clone()).payload_max(u64::MAX);
        match &mut *self.raw().await {
            Some(RawConnection::Sqlite(connection)) => {
                commit(
                    connection.begin_with("begin immediate").await.expect("begin"),
                    &outbox,
                    messages,
                )
                .await
            }
            Some(RawConnection::Postgres(connection)) => {
                commit(connection.begin().await.expect("begin"), &outbox, messages).await
            }
            Some(RawConnection::MySql(connection)) => {
                commit(connection.begin().await.expect("begin"), &outbox, messages).await
            }
            None => unreachable!("memory has its own way"),
        }
    }

    pub async fn publish_one(&self, draft: Draft) -> MessageId {
        self.publish(vec![draft]).await[0]
    }

    /// Cancels by key. Returns how many messages were never attempted, were attempted, and are in
    /// flight.
    pub async fn cancel(&self, topic: &str, key: &str) -> Result<[u64; 3], PublishError> {
        if let Backend::Memory(memory) = &self.backend {
            let MemoryCancelled { cancelled, attempted, in_flight } = memory.cancel(topic, key);
            return Ok([cancelled, attempted, in_flight]);
        }
        let found = in_transaction!(self, |open, outbox| cancel(open, outbox, topic, key))?;
        Ok([found.cancelled, found.attempted, found.in_flight])
    }

    pub async fn cancel_id(&self, id: MessageId) -> Result<[u64; 3], PublishError> {
        if let Backend::Memory(memory) = &self.backend {
            let MemoryCancelled { cancelled, attempted, in_flight } = memory.cancel_id(id);
            return Ok([cancelled, attempted, in_flight]);
        }
        let found = in_transaction!(self, |open, outbox| cancel_id(open, outbox, id.0))?;
        Ok([found.cancelled, found.attempted, found.in_flight])
    }

    pub async fn replace(
        &self,
        key: &str,
        draft: Draft,
        max_wait: Option<Duration>,
    ) -> Result<MessageId, PublishError> {
        if let Backend::Memory(memory) = &self.backend {
            return Ok(memory.replace(key, draft.in_memory(), max_wait));
        }
        let key = max_wait.into_iter().fold(ReplaceKey::new(key), ReplaceKey::max_wait);
        Ok(MessageId(
            in_transaction!(self, |open, outbox| replace(open, outbox, key, draft.new_message()))?
                .id,
        ))
    }

    /// Completes cancellations as a relay does in the background.
    pub async fn complete_cancellations(&self) {
        while self.admin.complete_cancellations(1000).await.expect("complete cancellations") > 0 {}
    }

    /// Makes everything in the table older by `by`, as if that time had passed.
    pub async fn age(&self, by: Duration) {
        let ms = by.as_millis();
        const TIMES: [&str; 5] =
            ["available_at", "expires_at", "created_at", "delivered_at", "dead_at"];
        let by = match &self.backend {
            Backend::Memory(memory) => return memory.advance(by),
            Backend::Sqlite(_) => ms.to_string(),
            Backend::Postgres => format!("interval '{ms} milliseconds'"),
            Backend::MySql => format!("interval {ms}000 microsecond"),
        };
        let sets = TIMES.map(|column| format!("{column} = {column} - {by}")).join(", ");
        let sql = format!(
            "update outbox set {sets}; update outbox_keys set free_at = free_at - {by};
             update outbox_replacements set first_at = first_at - {by}, due_at = due_at - {by}"
        );
        self.execute(&sql).await.expect("age");
    }

    /// Returns the test's own connection, or `None` for a store in memory.
    async fn raw(&self) -> MutexGuard<'_, Option<RawConnection>> {
        let mut raw = self.raw.lock().await;
        if raw.is_none() {
            *raw = match &self.backend {
                Backend::Memory(_) => None,
                Backend::MySql => Some(RawConnection::MySql(self.mysql_connection().await)),
                Backend::Sqlite(_) => Some(RawConnection::Sqlite(self.sqlite_connection().await)),
                Backend::Postgres => {
                    let mut connection = self.postgres_connection().await;
                    sqlx::query("set search_path = shop")
                        .execute(&mut connection)
                        .await
                        .expect("set the path");
                    Some(RawConnection::Postgres(connection))
                }
            };
        }
        raw
    }

    pub async fn sqlite_connection(&self) -> SqliteConnection {
        let mut connection = SqliteConnection::connect(&self.options.url).await.expect("connect");
        sqlx::query("pragma busy_timeout = 10000")
            .execute(&mut connection)
            .await
            .expect("set the timeout");
        connection
    }

    pub async fn postgres_connection(&self) -> PgConnection {
        PgConnection::connect(&self.options.url).await.expect("connect")
    }

    /// Opens a connection on which double quotes mark an identifier such as `"key"`, as on the
    /// other databases.
    pub async fn mysql_connection(&self) -> MySqlConnection {
        let mut connection = MySqlConnection::connect(&self.options.url).await.expect("connect");
        let quotes = "set sql_mode = concat(@@sql_mode, ',ANSI_QUOTES')";
        sqlx::raw_sql(quotes).execute(&mut connection).await.expect("set the mode");
        connection
    }

    /// Runs SQL on the test's own connection, and returns the number of affected rows. Panics for a
    /// store in memory.
    pub async fn execute(&self, sql: &str) -> Result<u64, sqlx::Error> {
        let query = sqlx::raw_sql(AssertSqlSafe(sql.to_string()));
        match &mut *self.raw().await {
            Some(RawConnection::Sqlite(connection)) => {
                Ok(query.execute(connection).await?.rows_affected())
            }
            Some(RawConnection::Postgres(connection)) => {
                Ok(query.execute(connection).await?.rows_affected())
            }
            Some(RawConnection::MySql(connection)) => {
                Ok(query.execute(connection).await?.rows_affected())
            }
            None => unreachable!("there is no SQL in memory"),
        }
    }

    /// Empties the outbox.
    pub async fn clear(&self) {
        match &self.backend {
            Backend::Memory(memory) => memory.clear(),
            _ => {
                self.execute("delete from outbox").await.expect("clear");
                self.execute("delete from outbox_control").await.expect("clear");
                self.execute("delete from outbox_keys").await.expect("clear");
                self.execute("delete from outbox_replacements").await.expect("clear");
                self.execute("delete from outbox_schedules").await.expect("clear");
                self.execute("delete from outbox_endpoints").await.expect("clear");
            }
        }
    }

    /// Claims up to `slots` messages of [`TOPIC`], without ordering or limits by key.
    pub async fn claim(&self, slots: u32) -> Vec<Claim> {
        self.outbox
            .claim_oldest(&[lane(TOPIC, slots)], LEASE, LAPSES_MAX)
            .await
            .expect("claim")
            .claims
    }

    /// Claims messages of [`TOPIC`] as a topic that is ordered or limited by key. Like a relay, it
    /// claims again while the store reports that there may be more.
    pub async fn claim_by_key(&self, slots: u32, order: Order) -> Vec<Claim> {
        let mut claims: Vec<Claim> = Vec::new();
        for round in 0.. {
            assert!(round < 20, "claiming never ends");
            let lanes = [Lane::new(TOPIC, slots - claims.len() as u32, order)];
            let claimed = self.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.expect("claim");
            claims.extend(claimed.claims);
            if !claimed.more {
                break;
            }
        }
        claims.sort_by_key(|claim| claim.message.id);
        claims
    }

    /// Gives waiting messages their keys' slots, but leaves them pending. It claims and then
    /// releases them, because a released message keeps its slot.
    pub async fn assign_key_slots(&self, order: Order) -> Vec<MessageId> {
        let claims = self.claim_by_key(9, order).await;
        for claim in &claims {
            self.release_one(claim, Duration::ZERO).await;
        }
        ids(&claims)
    }

    pub async fn claim_one(&self) -> Claim {
        let mut claims = self.claim(1).await;
        assert_eq!(claims.len(), 1, "one message is due");
        claims.remove(0)
    }

    pub async fn settle_one(&self, claim: &Claim, transition: Transition) -> LeaseStatus {
        self.outbox.settle(&[settlement(claim, transition)]).await.expect("settle")[0]
    }

    pub async fn release_one(&self, claim: &Claim, after: Duration) -> LeaseStatus {
        let transition = Transition::Released {
            after,
            reason: Reason::Interrupted,
            error: "the relay stops".into(),
        };
        self.outbox.release(&[settlement(claim, transition)]).await.expect("release")[0]
    }

    pub async fn show(&self, id: MessageId) -> MessageDetail {
        self.admin.show(id).await.expect("show").expect("the message is there")
    }

    pub async fn state_of(&self, id: MessageId) -> State {
        State::parse(&self.show(id).await.summary.state).expect("a state")
    }
}

async fn commit<DB: OutboxDatabase>(
    mut transaction: sqlx::Transaction<'_, DB>,
    outbox: &Outbox,
    messages: &[NewMessage],
) -> Vec<MessageId> {
    let published = publish_all(&mut transaction, outbox, messages).await.expect("publish");
    transaction.commit().await.expect("commit");
    published.into_iter().map(|published| MessageId(published.id)).collect()
}

/// Creates the outbox in an empty database.
async fn migrated(url: String) -> StoreOptions {
    if url.starts_with("postgres") {
        create_decoy_tables(&url).await;
    }
    let options = options(url);
    migrate(&options).await.expect("migrate");
    options
}

/// Creates the schema `shop` for the outbox, and tables with the same names in `public`. A
/// statement that omits the schema then uses one of those and fails.
async fn create_decoy_tables(url: &str) {
    let mut connection = PgConnection::connect(url).await.expect("connect");
    let sql =
        "create schema shop; create table public.outbox (decoy text); create table public.outbox_control (decoy text);
         create table public.outbox_keys (decoy text)";
    sqlx::raw_sql(sql).execute(&mut connection).await.expect("create the decoys");
}

/// Tests share the server and the cores, which can make a statement on a large table several times
/// slower. Those that are about the statement timeout set their own.
fn options(url: String) -> StoreOptions {
    let statement_timeout = Duration::from_secs(60);
    let table =
        TableName::parse(if url.starts_with("postgres") { "shop.outbox" } else { "outbox" })
            .expect("a name");
    StoreOptions {
        url,
        table,
        on_delivered: OnDelivered::Keep,
        statement_timeout,
        ..StoreOptions::default()
    }
}

pub fn lane(topic: &str, slots: u32) -> Lane {
    Lane::new(topic, slots, Order::None)
}

pub fn held(claim: &Claim) -> Lease {
    Lease { id: claim.message.id, lease_id: claim.lease_id }
}

pub fn settlement(claim: &Claim, transition: Transition) -> Settlement {
    let record =
        AttemptRecord { took: Duration::from_millis(12), ..AttemptRecord::of(claim.attempt) };
    Settlement { record, ..Settlement::of(claim, transition) }
}

/// Settles or releases results. Like a relay, it retries when it times out waiting for a locked
/// row.
pub async fn write(outbox: &dyn DeliveryStore, settlements: &[Settlement]) -> Vec<LeaseStatus> {
    for _ in 0..1_000 {
        let written = match settlements.first().map(|one| &one.transition) {
            Some(Transition::Released { .. }) => outbox.release(settlements).await,
            _ => outbox.settle(settlements).await,
        };
        match written {
            Err(error) if error.is_locked() => {}
            answer => return answer.expect("written"),
        }
    }
    panic!("a row stays locked")
}

pub fn retry(after: Duration) -> Transition {
    Transition::Pending { after, reason: Reason::Retry, error: "try later".into() }
}

pub fn dead() -> Transition {
    Transition::Dead { reason: Reason::Cancelled, error: "gone".into() }
}

pub fn ids(claims: &[Claim]) -> Vec<MessageId> {
    claims.iter().map(|claim| claim.message.id).collect()
}

/// Returns the text of the error, which must have this class.
#[track_caller]
pub fn reason_of<T>(class: ErrorClass, result: Result<T, OutboxError>) -> String {
    let error = result.err().expect("it fails");
    assert_eq!(error.class(), class, "{error}");
    error.reason()
}
