//! Waking an idle relay when a message is published.
//!
//! On PostgreSQL, producers only send a notification while a relay is registered as idle in the
//! table `outbox_sleepers`. A busy relay unregisters, so that producers don't pay for
//! notifications.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_store::{Notify, OutboxStore, Wake};
use sqlx::Connection as _;
use tokio_util::sync::CancellationToken;

use crate::backend::{LAPSES_MAX, TOPIC, TestStore, draft, lane, on_every_store};

on_every_store! {
    a_publish_wakes_a_relay_that_waits
    a_publish_while_nobody_waits_is_kept_for_the_next_wait
    a_wait_ends_when_its_time_is_up
}

const LONG: Duration = Duration::from_secs(20);

/// Waits until the listener is up, and consumes the notifications that are pending.
async fn drain_notifications(store: &TestStore) {
    store.outbox.wait_for_work(Duration::from_secs(5)).await;
    while store.outbox.wait_for_work(Duration::from_millis(200)).await == Wake::Notify {}
}

/// Waits as a relay does until a publish ends a wait; other wakes are ignored.
async fn notified(outbox: &dyn OutboxStore) -> Wake {
    let notified = async { while outbox.wait_for_work(100 * LONG).await != Wake::Notify {} };
    tokio::time::timeout(3 * LONG, notified).await.map_or(Wake::Poll, |()| Wake::Notify)
}

async fn a_publish_wakes_a_relay_that_waits(store: TestStore) {
    store.publish_one(draft(TOPIC)).await;
    drain_notifications(&store).await;
    let outbox = store.outbox.clone();
    let waiting = tokio::spawn(async move { notified(&*outbox).await });
    tokio::task::yield_now().await;

    store.publish_one(draft(TOPIC)).await;

    assert_eq!(waiting.await.unwrap(), Wake::Notify);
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

    assert_eq!(notified(&*store.outbox).await, Wake::Notify);
}

async fn a_wait_ends_when_its_time_is_up(store: TestStore) {
    let store = store.reconnect(|options| options.notify = Notify::PollOnly).await;

    assert_eq!(store.outbox.wait_for_work(Duration::from_millis(30)).await, Wake::Poll);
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

/// Claims as a busy relay does, until only `left` relays are registered as idle.
async fn claim_until_idle_count_is(store: &TestStore, relay: &dyn OutboxStore, left: i64) {
    let deadline = Instant::now() + LONG;
    while idle_relays(store).await != left {
        assert!(Instant::now() < deadline, "{left} relays should sleep");
        store.publish(vec![draft(TOPIC); 200]).await;
        let claims = async || {
            for _ in 0..50 {
                relay.claim(&[lane(TOPIC, 1)], LONG, LAPSES_MAX).await.unwrap();
            }
        };
        tokio::join!(claims(), claims(), claims(), claims());
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_relay_that_claims_now_and_then_stays_registered_as_idle() {
    let store = TestStore::postgres().await;
    drain_notifications(&store).await;
    until_a_relay_is_idle(&store).await;

    for _ in 0..10 {
        idle_briefly(&store).await;
        store.publish_one(draft(TOPIC)).await;
        store.claim_one().await;
        assert_eq!(idle_relays(&store).await, 1);
    }
}

/// Waits as an idle relay does for a while.
async fn idle_briefly(store: &TestStore) {
    let until = Instant::now() + Duration::from_millis(30);
    while Instant::now() < until {
        store.outbox.wait_for_work(Duration::from_millis(30)).await;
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
    claim_until_idle_count_is(&store, &*store.outbox, 0).await;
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
        claim_until_idle_count_is(&store, &**relay, 1).await;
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
    assert_eq!(notified(&*store.outbox).await, Wake::Notify);
    sqlx::raw_sql("commit").execute(&mut second).await.unwrap();

    let recheck = tokio::time::timeout(LONG, store.outbox.wait_for_work(100 * LONG)).await;
    assert_eq!(recheck, Ok(Wake::Poll));
    let last = format!("select pg_notify('{}', 'last')", store.options.table.channel());
    store.execute(&last).await.unwrap();
    assert_eq!(other.recv().await.unwrap().payload(), "");
    assert_eq!(other.recv().await.unwrap().payload(), "last", "the second commit notified");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_relay_that_becomes_idle_polls_again_for_messages_that_committed_meanwhile() {
    let store = TestStore::postgres().await;
    drain_notifications(&store).await;
    let mut most = 0;
    for _ in 0..60 {
        claim_until_idle_count_is(&store, &*store.outbox, 0).await;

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

    assert_eq!(notified(&*store.outbox).await, Wake::Notify);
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

    assert_eq!(notified(&*store.outbox).await, Wake::Notify);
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

/// Measures what the wake trigger costs producers while a relay is busy, and prints their commit
/// rate relative to the rate without the trigger. Measurements with and without it alternate on
/// open connections, so that a busy machine slows both. A NOTIFY in every commit would leave a
/// third of the rate at best, which fails the test. `OUTBOXD_BENCH_SLICES=15` measures more
/// carefully.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "compares times, which needs a quiet machine; tests/long runs it"]
async fn publishing_beside_a_busy_relay_does_not_notify_in_every_commit() {
    let slices = std::env::var("OUTBOXD_BENCH_SLICES")
        .ok()
        .and_then(|slices| slices.parse().ok())
        .unwrap_or(3);
    for count in [16, 64] {
        // Neighbours on the machine may slow one slice; a NOTIFY in every commit slows all of them.
        let mut ratio = 0.0f64;
        for _ in 0..3 {
            ratio = ratio.max(relative_commit_rate(count, slices).await);
            if ratio > 0.45 {
                break;
            }
        }
        assert!(ratio > 0.45, "{ratio}");
    }
}

const SLICE: Duration = Duration::from_millis(500);

/// Returns the commit rate of `count` producers with the wake trigger, relative to the rate without
/// it.
async fn relative_commit_rate(count: usize, slices: usize) -> f64 {
    let stores = [TestStore::postgres().await, TestStore::postgres().await];
    stores[1].execute("drop trigger outboxd_wake on outbox").await.unwrap();
    let end = CancellationToken::new();
    let relays =
        stores.each_ref().map(|store| tokio::spawn(claim_until(store.outbox.clone(), end.clone())));
    let mut arms = Vec::new();
    for store in &stores {
        arms.push(Producers::connect(&store.options.url, count).await);
    }
    let mut rates = [Vec::new(), Vec::new()];
    for slice in 0..=slices {
        for (producers, rates) in arms.iter_mut().zip(&mut rates) {
            let rate = producers.commits(SLICE).await;
            // The first slice only warms up plans and caches.
            if slice > 0 {
                rates.push(rate);
            }
        }
    }
    let median = |rates: &mut Vec<f64>| {
        rates.sort_by(f64::total_cmp);
        rates[rates.len() / 2]
    };
    let [with, without] = rates.each_mut().map(median);
    end.cancel();
    for relay in relays {
        let claimed = relay.await.unwrap();
        assert!(claimed > 0, "the relay was at work");
    }
    println!(
        "{count} producers: {with:.0} commits/s with the wake, {without:.0} without: {:.2}",
        with / without
    );
    with / without
}

/// Claims like a relay that always has work and never becomes idle. Returns how many messages it
/// claimed.
async fn claim_until(outbox: Arc<dyn OutboxStore>, end: CancellationToken) -> usize {
    let mut claimed = 0;
    // The pause stands for the time in which calls end and slots come free.
    while end.run_until_cancelled(tokio::time::sleep(Duration::from_millis(5))).await.is_some() {
        claimed += outbox.claim(&[lane("a", 16)], LONG, LAPSES_MAX).await.unwrap().claims.len();
    }
    claimed
}

struct Producers(Vec<sqlx::PgConnection>);

impl Producers {
    async fn connect(url: &str, count: usize) -> Self {
        let mut connections = Vec::new();
        for _ in 0..count {
            connections.push(sqlx::PgConnection::connect(url).await.unwrap());
        }
        Producers(connections)
    }

    /// Measures commits per second, each of which publishes one message.
    async fn commits(&mut self, during: Duration) -> f64 {
        let deadline = Instant::now() + during;
        let mut tasks = Vec::new();
        for mut connection in self.0.drain(..) {
            tasks.push(tokio::spawn(async move {
                let mut count = 0u32;
                while Instant::now() < deadline {
                    let sql = "insert into shop.outbox (topic, payload) values ('a', '{}')";
                    sqlx::query(sql).execute(&mut connection).await.unwrap();
                    count += 1;
                }
                (connection, count)
            }));
        }
        let mut sum = 0;
        for task in tasks {
            let (connection, count) = task.await.unwrap();
            self.0.push(connection);
            sum += count;
        }
        f64::from(sum) / during.as_secs_f64()
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_relay_that_is_woken_for_other_relays_messages_asks_for_no_notifications_for_a_while() {
    let store = TestStore::postgres().await;
    drain_notifications(&store).await;
    until_a_relay_is_idle(&store).await;
    let notify = format!(
        "select pg_notify('{}', n::text) from generate_series(1, 50) as n",
        store.options.table.channel()
    );
    let deadline = Instant::now() + Duration::from_secs(60);

    while idle_relays(&store).await > 0 {
        assert!(Instant::now() < deadline, "producers still notify");
        store.execute(&notify).await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    until_a_relay_is_idle(&store).await;
}
