//! The table may have any name, because every statement quotes it.

use outboxd_core::{LeaseStatus, Transition, quoted};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::delivery::WakeCause;
use outboxd_store::{Listening, Migrated, Notify, Store, StoreOptions, TableName, migrate};
use sqlx::AssertSqlSafe;

use crate::backend::{LAPSES_MAX, LEASE, TestStore, lane, settlement};

const ODD: [&str; 14] = [
    "outbox",
    "Outbox",
    "OUTBOX",
    "billing",
    "\"select\"",
    "\"with space\"",
    "\"quo\"\"te\"",
    "\"it's\"",
    "\"a.b\"",
    "\"; drop schema shop cascade; --\"",
    "\"$$\"",
    "\"{table}{control}\"",
    "\"back\\slash\"",
    "日本語_früh",
];

/// Publishes, claims, settles and lists in that table, and in no other.
async fn assert_round_trip(options: &StoreOptions, payload: &str) {
    let name = &options.table;
    assert_eq!(
        migrate(options).await.unwrap_or_else(|error| panic!("{name}: {error}")),
        Migrated { from: 0, to: 10 }
    );
    let store = Store::connect(options).await.unwrap();
    let message = outboxd_client::NewMessage::from_json("t", payload).dedup_key("d");
    for _ in 0..2 {
        outboxd_test_support::sql::publish(
            &options.url,
            &name.to_string(),
            1 << 20,
            vec![message.clone()],
        )
        .await
        .unwrap();
    }
    assert_eq!(store.outbox.due_topics().await.unwrap().topics.len(), 1, "{name}");
    let claims =
        store.outbox.claim_oldest(&[lane("t", 5)], LEASE, LAPSES_MAX).await.unwrap().claims;
    assert_eq!(claims.len(), 1, "{name}");
    assert_eq!(claims[0].message.payload.as_bytes(), payload.as_bytes(), "{name}");
    let settled =
        store.outbox.settle(&[settlement(&claims[0], Transition::Delivered)]).await.unwrap();
    assert_eq!(settled, [LeaseStatus::Held]);
    store.admin.pause("t").await.unwrap();
    assert_eq!(store.admin.stats().await.unwrap()[0].delivered, 1, "{name}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn odd_names_work_on_postgres_beside_each_other() {
    let store = TestStore::postgres().await;
    let long = ["x".repeat(63), format!("{}y", "x".repeat(62)), "é".repeat(31)];
    for name in ODD.iter().copied().chain(long.iter().map(String::as_str)) {
        let table = TableName::parse(name).unwrap();
        // `outbox` in `public` is a decoy with other columns.
        let schema = if name == "outbox" { "odd" } else { "public" };
        let table = TableName::parse(&format!("{schema}.{}", quoted(table.table()))).unwrap();
        store.execute(&format!("create schema if not exists {}", quoted(schema))).await.unwrap();
        let options = StoreOptions { table, notify: Notify::PollOnly, ..store.options.clone() };
        assert_round_trip(&options, &format!("{:?}", "odd")).await;
    }
}

#[tokio::test]
async fn odd_names_work_on_sqlite_beside_each_other() {
    let store = TestStore::sqlite().await;
    // SQLite's names ignore case.
    for name in ODD.iter().copied().filter(|name| !name.eq_ignore_ascii_case("outbox")) {
        let options =
            StoreOptions { table: TableName::parse(name).unwrap(), ..store.options.clone() };
        assert_round_trip(&options, "{\"a\":  1}").await;
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn odd_names_work_on_mysql_beside_each_other() {
    let store = TestStore::mysql().await;
    let long = "x".repeat(63);
    // The names of procedures and checks ignore case.
    for name in ODD
        .into_iter()
        .filter(|name| !name.eq_ignore_ascii_case("outbox"))
        .chain(["\"a`?1\"", &long])
    {
        assert_round_trip(
            &StoreOptions { table: TableName::parse(name).unwrap(), ..store.options.clone() },
            "[1.0]",
        )
        .await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn odd_schemas_work() {
    let store = TestStore::postgres().await;
    for schema in ["Sales", "sa.les", "quo\"te", "; drop schema shop cascade; --", "日本"] {
        store.execute(&format!("create schema {}", quoted(schema))).await.unwrap();
        let table = TableName::parse(&format!("{}.outbox", quoted(schema))).unwrap();
        assert_round_trip(
            &StoreOptions { table, notify: Notify::PollOnly, ..store.options.clone() },
            "1",
        )
        .await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn names_are_quoted_as_the_server_quotes_them() {
    let store = TestStore::postgres().await;
    let mut connection = store.postgres_connection().await;
    for name in ODD.map(|name| TableName::parse(name).unwrap()) {
        let sql = format!(
            "select {} from (select 1 as {}) as t",
            quoted(name.table()),
            quoted(name.table())
        );
        sqlx::query(AssertSqlSafe(sql)).execute(&mut connection).await.unwrap();
        let (same,): (bool,) = sqlx::query_as("select quote_ident($1) in ($1, $2)")
            .bind(name.table())
            .bind(quoted(name.table()))
            .fetch_one(&mut connection)
            .await
            .unwrap();
        assert!(same, "{name}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn neither_search_path_nor_role_settings_affect_the_store() {
    let store = TestStore::postgres().await;
    store
        .execute(
            "create schema evil;
             create table evil.outbox (like shop.outbox including all);
             create role odd superuser login;
             alter role odd set search_path = evil, public;
             alter role odd set default_transaction_isolation = 'serializable';
             alter role odd set bytea_output = 'escape';
             alter role odd set synchronous_commit = off;
             alter role odd set timezone = 'Asia/Kathmandu';
             alter role odd set intervalstyle = 'sql_standard';
             alter role odd set datestyle = 'German'",
        )
        .await
        .unwrap();
    let url = store.options.url.replace("user=postgres", "user=odd");
    let table = TableName::parse("shop.second").unwrap();
    assert_round_trip(
        &StoreOptions { url, table, notify: Notify::PollOnly, ..store.options.clone() },
        "[1]",
    )
    .await;
    store.execute("drop owned by odd; drop role odd").await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn another_tables_messages_wake_nobody() {
    let store = TestStore::postgres().await;
    let other =
        StoreOptions { table: TableName::parse("shop.other").unwrap(), ..store.options.clone() };
    migrate(&other).await.unwrap();
    let other = Store::connect(&other).await.unwrap();
    while other.admin.listening() != Listening::Yes {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    while other.outbox.wait_for_work(std::time::Duration::from_millis(500)).await != WakeCause::Poll
    {
    }

    store.publish_one(crate::backend::draft("a")).await;

    assert_eq!(
        other.outbox.wait_for_work(std::time::Duration::from_millis(300)).await,
        WakeCause::Poll
    );
}

#[test]
fn a_password_appears_in_no_error_and_no_debug_output() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        for url in [
            "postgres://u:hunter2@127.0.0.1:1/db",
            "postgres://u:hunter2@nowhere.invalid/db",
            "postgres://u:hunter2@[::1/db",
            "postgres://u:hunter2@127.0.0.1:99999/db",
            "mysql://u:hunter2@[::1/db",
            "oracle://u:hunter2@h/db",
            "hunter2",
        ] {
            let options = StoreOptions {
                url: url.into(),
                notify: Notify::PollOnly,
                ..StoreOptions::default()
            };
            assert!(!format!("{options:?}").contains("hunter2"));
            let error = match Store::connect(&options).await {
                Err(error) => error,
                Ok(store) => store.admin.ping().await.unwrap_err(),
            };
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
            let error = migrate(&options).await.unwrap_err();
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
        }
    });
}
