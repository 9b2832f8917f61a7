//! Waking an idle relay when a message is published.
//!
//! On PostgreSQL, producers only send a notification while a relay is registered as idle in the
//! table `outbox_sleepers`. A busy relay unregisters, so that producers don't pay for
//! notifications.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_core::TableName;
use outboxd_store::delivery::DeliveryStore;
use outboxd_store::delivery::WakeCause;
use outboxd_store::{Notify, migrate};
use sqlx::Connection as _;

use crate::backend::{TOPIC, TestStore, draft, on_every_store};

on_every_store! {
    a_publish_wakes_a_relay_that_waits
    a_publish_while_nobody_waits_is_kept_for_the_next_wait
    a_wait_ends_when_its_time_is_up
}

const LONG: Duration = Duration::from_secs(20);

/// Waits until the listener is up, and consumes the notifications that are pending.
async fn drain_notifications(store: &TestStore) {
    store.outbox.wait_for_work(Duration::from_secs(5)).await;
    while store.outbox.wait_for_work(Duration::from_millis(200)).await != WakeCause::Poll {}
}

/// Waits as a relay does until a publish ends a wait; other wakes are ignored.
async fn notified(outbox: &dyn DeliveryStore) -> WakeCause {
    let notified = async { while outbox.wait_for_work(100 * LONG).await == WakeCause::Poll {} };
    tokio::time::timeout(3 * LONG, notified).await.map_or(WakeCause::Poll, |()| WakeCause::Publish)
}

async fn a_publish_wakes_a_relay_that_waits(store: TestStore) {
    store.publish_one(draft(TOPIC)).await;
    drain_notifications(&store).await;
    let outbox = store.outbox.clone();
    let waiting = tokio::spawn(async move { notified(&*outbox).await });
    tokio::task::yield_now().await;

    store.publish_one(draft(TOPIC)).await;

    assert_ne!(waiting.await.unwrap(), WakeCause::Poll);
}

#[tokio::test]
async fn a_publish_wakes_a_relay_that_opened_a_link_to_the_sqlite_file() {
    let store = TestStore::sqlite().await;
    let folder = tempfile::tempdir().unwrap();
    let link = folder.path().join("link.db");
    std::os::unix::fs::symlink(store.options.url.strip_prefix("sqlite:").unwrap(), &link).unwrap();
    let store = store.reconnect(|options| options.url = format!("sqlite:{}", link.display())).await;

    a_publish_wakes_a_relay_that_waits(store).await;
}

async fn a_publish_while_nobody_waits_is_kept_for_the_next_wait(store: TestStore) {
    drain_notifications(&store).await;
    store.publish_one(draft(TOPIC)).await;

    assert_ne!(notified(&*store.outbox).await, WakeCause::Poll);
}

async fn a_wait_ends_when_its_time_is_up(store: TestStore) {
    let store = store.reconnect(|options| options.notify = Notify::PollOnly).await;

    assert_eq!(store.outbox.wait_for_work(Duration::from_millis(30)).await, WakeCause::Poll);
}

/// Waits until a relay has registered as idle.
pub async fn until_a_relay_is_idle(store: &TestStore) {
    for _ in 0..500 {
        if idle_relays(store).await > 0 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("no relay says that it sleeps");
}

/// The number of relays that producers see as idle.
async fn idle_relays(store: &TestStore) -> i64 {
    let sql = "select count(*) from shop.outbox_sleepers, shop.outbox_asleep
        where until > now() and last_value > extract(epoch from now()) * 1000";
    sqlx::query_scalar(sql).fetch_one(&mut store.postgres_connection().await).await.unwrap()
}

/// Makes a relay busy, and waits until only `left` relays are registered as idle.
async fn become_busy(store: &TestStore, relay: &Arc<dyn DeliveryStore>, left: i64) {
    relay.clone().pause_notifications();
    let deadline = Instant::now() + LONG;
    while idle_relays(store).await != left {
        assert!(Instant::now() < deadline, "{left} relays should be idle");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The test lasts longer than a single registration is valid.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_idle_relay_that_is_notified_constantly_still_renews_its_registration() {
    let store = TestStore::postgres().await;
    drain_notifications(&store).await;
    until_a_relay_is_idle(&store).await;
    let notify = format!("notify {}", outboxd_core::quoted(&store.options.table.channel()));
    let until = Instant::now() + Duration::from_secs(17);

    while Instant::now() < until {
        store.execute(&notify).await.unwrap();
        assert_eq!(idle_relays(&store).await, 1);
        store.outbox.wait_for_work(Duration::from_secs(1)).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_busy_relay_unregisters_and_is_not_notified() {
    let store = TestStore::postgres().await;
    store.outbox.wait_for_work(Duration::from_millis(30)).await;
    until_a_relay_is_idle(&store).await;
    let mut other = sqlx::postgres::PgListener::connect(&store.options.url).await.unwrap();
    other.listen(&store.options.table.channel()).await.unwrap();

    store.publish(vec![draft(TOPIC); 3]).await;
    tokio::time::timeout(LONG, other.recv()).await.expect("a sleeping relay is notified").unwrap();
    become_busy(&store, &store.outbox, 0).await;
    while tokio::time::timeout(Duration::from_millis(300), other.recv()).await.is_ok() {}

    store.publish(vec![draft(TOPIC); 3]).await;
    assert!(
        tokio::time::timeout(Duration::from_millis(300), other.recv()).await.is_err(),
        "nobody sleeps"
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_relay_that_becomes_busy_does_not_unregister_another_idle_relay() {
    let store = TestStore::postgres().await;
    let other = store.another_relay().await;
    let wait = Duration::from_millis(30);
    store.outbox.wait_for_work(wait).await;
    other.outbox.wait_for_work(wait).await;
    let until = async |count: i64| {
        let deadline = Instant::now() + LONG;
        while idle_relays(&store).await != count {
            assert!(Instant::now() < deadline, "{count} relays should sleep");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    until(2).await;

    // Each relay becomes busy once, so it doesn't matter which one registered last.
    for relay in [&store.outbox, &other.outbox] {
        become_busy(&store, relay, 1).await;
        relay.wait_for_work(wait).await;
        until(2).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_transaction_notifies_once_and_a_delayed_message_does_not_notify() {
    let store = TestStore::postgres().await;
    store.outbox.wait_for_work(Duration::from_millis(30)).await;
    until_a_relay_is_idle(&store).await;
    let mut other = sqlx::postgres::PgListener::connect(&store.options.url).await.unwrap();
    other.listen(&store.options.table.channel()).await.unwrap();

    store.publish_one(draft(TOPIC).delay(LONG)).await;
    assert!(
        tokio::time::timeout(Duration::from_millis(300), other.recv()).await.is_err(),
        "it is not due"
    );
    store.publish(vec![draft(TOPIC); 500]).await;

    tokio::time::timeout(LONG, other.recv()).await.expect("notified").unwrap();
    assert!(tokio::time::timeout(Duration::from_millis(300), other.recv()).await.is_err(), "once");
}

/// `set constraints` runs the wake trigger early, so the first transaction stands for a commit that
/// waits for the disk.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn of_overlapping_commits_only_one_notifies_and_the_relay_polls_again_for_the_others() {
    let store = TestStore::postgres().await;
    drain_notifications(&store).await;
    until_a_relay_is_idle(&store).await;
    let mut other = sqlx::postgres::PgListener::connect(&store.options.url).await.unwrap();
    other.listen(&store.options.table.channel()).await.unwrap();
    let publish = "begin; insert into shop.outbox (topic, payload) values ('a', '{}');
        set constraints all immediate";
    let mut first = store.postgres_connection().await;
    let mut second = store.postgres_connection().await;
    sqlx::raw_sql(publish).execute(&mut first).await.unwrap();
    sqlx::raw_sql(publish).execute(&mut second).await.unwrap();
    while tokio::time::timeout(Duration::from_millis(1100), store.outbox.wait_for_work(LONG))
        .await
        .is_ok()
    {}

    sqlx::raw_sql("commit").execute(&mut first).await.unwrap();
    assert_ne!(notified(&*store.outbox).await, WakeCause::Poll);
    sqlx::raw_sql("commit").execute(&mut second).await.unwrap();

    let recheck = tokio::time::timeout(LONG, store.outbox.wait_for_work(100 * LONG)).await;
    assert_eq!(recheck, Ok(WakeCause::Poll));
    let last = format!("select pg_notify('{}', 'last')", store.options.table.channel());
    store.execute(&last).await.unwrap();
    assert_eq!(other.recv().await.unwrap().payload(), "");
    assert_eq!(other.recv().await.unwrap().payload(), "last", "the second commit notified");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn of_overlapping_commits_for_different_outboxes_only_two_notify() {
    let store = TestStore::postgres().await;
    let mut listener = sqlx::postgres::PgListener::connect(&store.options.url).await.unwrap();
    let mut options = store.options.clone();
    let mut producers = Vec::new();
    for name in ["shop.first", "shop.second", "shop.third"] {
        options.table = TableName::parse(name).unwrap();
        migrate(&options).await.unwrap();
        listener.listen(&options.table.channel()).await.unwrap();
        producers.push((name, store.postgres_connection().await));
    }
    for (name, producer) in &mut producers {
        let publish = format!(
            "select setval('{name}_asleep', 9000000000000000);
             begin; insert into {name} (topic, payload) values ('a', '{{}}');
             set constraints all immediate"
        );
        sqlx::raw_sql(sqlx::AssertSqlSafe(publish)).execute(producer).await.unwrap();
    }

    for (_, producer) in &mut producers {
        sqlx::raw_sql("commit").execute(producer).await.unwrap();
    }

    store.execute("select pg_notify('outboxd:shop.first', 'last')").await.unwrap();
    assert_eq!(listener.recv().await.unwrap().channel(), "outboxd:shop.first");
    assert_eq!(listener.recv().await.unwrap().channel(), "outboxd:shop.second");
    assert_eq!(listener.recv().await.unwrap().payload(), "last", "the third commit notified");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_relay_that_becomes_idle_polls_again_for_messages_that_committed_meanwhile() {
    let store = TestStore::postgres().await;
    drain_notifications(&store).await;
    let mut most = 0;
    for _ in 0..60 {
        become_busy(&store, &store.outbox, 0).await;

        // The relay is busy, so the publish sends no notification. The relay then becomes idle, and
        // polls a few more times.
        store.publish_one(draft(TOPIC)).await;
        let mut polls = 0;
        let started = Instant::now();
        while started.elapsed() < Duration::from_secs(1) {
            store.outbox.wait_for_work(Duration::from_secs(1)).await;
            polls += 1;
        }

        // The limit allows for the eight polls, and as many again for signals that the listener
        // itself raises.
        assert!(polls <= 16, "{polls}");
        most = most.max(polls);
        if most >= 8 {
            return;
        }
    }
    // On a busy machine two polls may merge into one, but not every time.
    panic!("{most} looks at most");
}

/// The producer publishes through a function that has more privileges than its role.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_producer_that_may_not_even_see_the_schema_wakes_a_relay() {
    let store = TestStore::postgres().await;
    store
        .execute(
            "create role stranger login;
             create function public.sell() returns uuid language sql security definer
             as $$ select shop.outbox_publish('order.created', '{}') $$",
        )
        .await
        .unwrap();
    let mut connection =
        sqlx::PgConnection::connect(&store.options.url.replace("user=postgres", "user=stranger"))
            .await
            .unwrap();
    drain_notifications(&store).await;
    until_a_relay_is_idle(&store).await;

    sqlx::raw_sql("begin; create temp table sold (); select public.sell(); commit")
        .execute(&mut connection)
        .await
        .unwrap();

    assert_ne!(notified(&*store.outbox).await, WakeCause::Poll);
    store.execute("drop owned by stranger; drop role stranger").await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_producer_that_may_only_insert_wakes_a_relay() {
    let store = TestStore::postgres().await;
    store.execute("create role producer login").await.unwrap();
    store
        .execute("grant usage on schema shop to producer; grant insert on outbox to producer")
        .await
        .unwrap();
    let mut connection =
        sqlx::PgConnection::connect(&store.options.url.replace("user=postgres", "user=producer"))
            .await
            .unwrap();
    drain_notifications(&store).await;
    until_a_relay_is_idle(&store).await;

    let sql = "insert into shop.outbox (topic, payload) values ('order.created', '{}')";
    sqlx::query(sql).execute(&mut connection).await.unwrap();

    assert_ne!(notified(&*store.outbox).await, WakeCause::Poll);
    store.execute("drop owned by producer; drop role producer").await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_role_with_the_documented_privileges_publishes_by_client_and_by_sql() {
    const PAGE: &str = include_str!("../../docs/reference/sql.md");
    let (_, grant) = PAGE.split_once("A producer needs `").expect("the producer's grant");
    let (grant, _) = grant.split_once('`').expect("its end");
    let store = TestStore::postgres().await;
    store
        .execute(&format!(
            "create role seller login; grant usage on schema shop to seller; {grant} to seller"
        ))
        .await
        .unwrap();
    let mut connection =
        sqlx::PgConnection::connect(&store.options.url.replace("user=postgres", "user=seller"))
            .await
            .unwrap();

    let outbox = outboxd_client::Outbox::of(store.options.table.clone());
    let message = || outboxd_client::NewMessage::from_json(TOPIC, "{}").dedup_key("order-7");
    for _ in 0..2 {
        let mut transaction = connection.begin().await.unwrap();
        outboxd_client::publish(&mut transaction, &outbox, message()).await.unwrap();
        transaction.commit().await.unwrap();
    }
    let sql = "begin; create temp table sold (); select shop.outbox_publish('order.created', '{}', dedup_key => 'order-8'); commit";
    sqlx::raw_sql(sql).execute(&mut connection).await.unwrap();

    assert_eq!(store.claim(5).await.len(), 2);
    store.execute("drop owned by seller; drop role seller").await.unwrap();
}
