//! Tests that need a newer PostgreSQL than Debian's. `tests/long postgresql` runs the whole suite
//! on the newest one.

use std::time::Duration;

use outboxd_store::{Verdict, examine};
use outboxd_test_support::postgres::TestPostgres;
use sqlx::{Connection as _, PgConnection};

use crate::backend::{TOPIC, TestStore, draft};

#[tokio::test]
#[ignore = "needs PostgreSQL 17; tests/long postgresql runs it"]
async fn a_full_notify_queue_is_found_and_fails_no_producer() {
    // The queue can be made this small only from version 17 on; before, it has 8 GB.
    let start = || TestPostgres::start_with(&["max_notify_queue_pages=64"]);
    let server = tokio::task::spawn_blocking(start).await.unwrap();
    let store = TestStore::postgres_on(&server).await;
    store.outbox.wait_for_work(Duration::from_millis(30)).await;
    crate::wake::until_a_relay_is_idle(&store).await;
    let mut idler = PgConnection::connect(&store.options.url).await.unwrap();
    sqlx::raw_sql("listen elsewhere").execute(&mut idler).await.unwrap();
    sqlx::raw_sql("begin; select 1").execute(&mut idler).await.unwrap();
    let fill = "select pg_notify('elsewhere', repeat('x', 7900))";
    while store.execute(fill).await.is_ok() {}

    store.publish_one(draft(TOPIC)).await;

    assert_eq!(store.claim(1).await.len(), 1);
    let findings = examine(&store.options, Duration::from_secs(60)).await.unwrap();
    let queue = findings.iter().find(|finding| finding.check == "notify queue").expect("said");
    assert_eq!(queue.verdict, Verdict::Fail, "{queue:?}");
    assert!(tokio::task::spawn_blocking(|| drop(server)).await.is_ok());
}
