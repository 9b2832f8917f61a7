//! What changes while a long transaction holds a snapshot open, so that dead rows pile up. Claims
//! then start reading at a *bound* behind those rows, and a *sweep* finds the messages before it.
//! The store also names who holds the snapshot.

use std::time::{Duration, Instant};

use outboxd_core::{OnDead, Order, Transition};
use outboxd_store::Tally;
use outboxd_store::delivery::Scan;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::stage::PATIENCE;

use crate::backend::{TOPIC, TestStore, draft, on_every_server, settlement, write};
use crate::large::numbers;

on_every_server! {
    messages_and_keys_before_the_bound_are_claimed_while_a_snapshot_is_open
    a_topic_that_went_quiet_before_the_relay_started_gets_a_bound
}

impl TestStore {
    /// Polls and claims as a relay does, until it has delivered `count` messages.
    async fn deliver(&self, order: Order, mut count: usize) {
        let deadline = Instant::now() + PATIENCE;
        while count > 0 {
            assert!(Instant::now() < deadline, "{count} messages are stranded");
            if self.outbox.due_topics().await.unwrap().topics.is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
                continue;
            }
            let claims = self.claim_by_key(200, order).await;
            write(
                &*self.outbox,
                &Vec::from_iter(
                    claims.iter().map(|claim| settlement(claim, Transition::Delivered)),
                ),
            )
            .await;
            count -= claims.len();
        }
    }
}

fn fill(count: u64) -> String {
    format!("insert into outbox (topic, payload) select '{TOPIC}', '1' from {}", numbers(count))
}

/// Makes a sweep slow enough for bounds to be used, and returns the session that holds the
/// snapshot.
async fn pile_up_dead_entries(store: &TestStore) -> TestStore {
    let report = TestStore::another_connection(store).await;
    let begin = match store.is_mysql() {
        true => "start transaction with consistent snapshot",
        false => "begin isolation level repeatable read; select 1",
    };
    report.execute(begin).await.unwrap();
    store
        .execute(&format!("{}; update outbox set state = 'delivered'", fill(80_000)))
        .await
        .unwrap();
    report
}

async fn a_topic_that_went_quiet_before_the_relay_started_gets_a_bound(store: TestStore) {
    let _report = pile_up_dead_entries(&store).await;
    store
        .admin
        .add_tallies(&[Tally { topic: TOPIC.into(), delivered: 80_000, ..Tally::default() }], &[])
        .await
        .unwrap();
    let relay = store.outbox.clone();

    for _ in 0..3 {
        assert_eq!(relay.live_topics(Scan::Full).await.unwrap(), []);
    }

    // Only a bounded poll lists an empty topic, with the time up to which it has read.
    assert_eq!(relay.live_topics(Scan::Quick).await.unwrap(), [(-1000, TOPIC.into())]);
    store.publish_one(draft(TOPIC)).await;
    store.deliver(Order::None, 1).await;
}

async fn messages_and_keys_before_the_bound_are_claimed_while_a_snapshot_is_open(store: TestStore) {
    let _report = pile_up_dead_entries(&store).await;
    store.execute(&fill(2000)).await.unwrap();
    store.deliver(Order::None, 2000).await;
    a_quick_scan_lists_later_messages_unless_they_are_paused(&store).await;

    for topic in [TOPIC, "new"] {
        let old = format!(
            "insert into outbox (topic, payload, available_at) values ('{topic}', '1', '2001-01-01')"
        );
        store.execute(&old).await.unwrap();
    }
    store.publish_one(draft(TOPIC)).await;

    assert!(store.outbox.due_topics().await.unwrap().topics.iter().any(|due| &*due.topic == "new"));
    store.deliver(Order::None, 2).await;

    // Only its key makes a held message due.
    let key = if store.is_mysql() { "`key`" } else { "key" };
    let held = format!(
        "insert into outbox (topic, {key}, payload, state) values ('{TOPIC}', 'a', '1', 'held');
         insert into outbox_keys (topic, {key}, free_at) values ('{TOPIC}', 'a', '2001-01-01')"
    );
    store.execute(&held).await.unwrap();
    store.deliver(Order::ByKey { on_dead: OnDead::Block }, 1).await;
}

async fn a_quick_scan_lists_later_messages_unless_they_are_paused(store: &TestStore) {
    store.publish_one(draft(TOPIC).delay(Duration::from_secs(3600))).await;
    let live = async |scan| store.outbox.clone().live_topics(scan).await.unwrap();

    assert!(matches!(&live(Scan::Quick).await[..], [(..=-1000, topic)] if topic == TOPIC));
    assert!(matches!(&live(Scan::Full).await[..], [(..=-3_000_000, topic)] if topic == TOPIC));

    store.admin.pause(TOPIC).await.unwrap();
    assert_eq!(live(Scan::Quick).await, []);
    store.admin.resume(TOPIC).await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_replication_slot_that_holds_vacuum_back_is_named_with_its_age() {
    let primary = TestPostgres::start();
    let store = TestStore::postgres_on(&primary).await;
    primary.execute("select pg_create_physical_replication_slot('replica', true)");
    let standby = primary.standby();
    standby.execute("alter system set hot_standby_feedback = on");
    standby.execute("alter system set primary_slot_name = 'replica'");
    standby.execute("select pg_reload_conf()");
    let deadline = Instant::now() + PATIENCE;
    while store.execute("select from pg_replication_slots where xmin is not null").await.unwrap()
        == 0
    {
        assert!(Instant::now() < deadline, "the standby sends no feedback");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    standby.kill();

    let delivered = "insert into outbox (topic, payload, state, delivered_at) values ('a', '1', 'delivered', now() - interval '1 hour')";
    store.execute(delivered).await.unwrap();
    let holder = store.admin.oldest_snapshot().await.unwrap().unwrap();

    assert!(
        holder.holder.starts_with("the replication slot 'replica'") && holder.age_s >= Some(3600.0),
        "{holder:?}"
    );
}

/// A trigger that sleeps stands in for the dead index entries that make a poll slow.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_sweep_that_outlasts_the_timeout_gets_more_time() {
    let store = TestStore::postgres().await;
    store.publish_one(crate::backend::draft("orders")).await;
    let slow = "create function slow() returns trigger language plpgsql as $$ begin perform pg_sleep(0.5); return null; end $$;
        create trigger slow before delete on outbox_control for each statement execute function slow()";
    store.execute(slow).await.unwrap();
    let store = store
        .reconnect(|options| options.statement_timeout = std::time::Duration::from_millis(400))
        .await;

    let first = store.outbox.due_topics().await;
    let second = store.outbox.due_topics().await;

    assert!(first.unwrap_err().to_string().contains("57014"));
    assert_eq!(second.unwrap().topics[0].topic, "orders");
}
