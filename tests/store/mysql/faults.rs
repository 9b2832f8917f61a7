//! Locks, deadlocks, and servers and relays that freeze or die.

use std::time::Duration;

use outboxd_core::{LeaseStatus, Reason, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Selection, Store, StoreOptions};
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::proxy::{Behavior, Proxy};

use super::{assert_round_trip, run, texts, until};
use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, draft, ids, lane, settlement};
use crate::keys::BLOCK;

const LONG: Duration = Duration::from_secs(600);

/// Waits until a connection to the store's database runs a statement that contains `text`.
async fn until_one_runs(store: &TestStore, text: &str) {
    let sql = format!(
        "select id from information_schema.processlist
         where db = database() and id <> connection_id() and instr(info, '{text}')"
    );
    let mut watching = store.mysql_connection().await;
    until(text, async || !texts(&mut watching, &sql).await.is_empty()).await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_relay_that_freezes_during_a_claim_locks_its_messages_only_for_a_lease_and_uses_no_attempt()
 {
    let store = TestStore::mysql().await;
    store.publish_one(draft(TOPIC)).await;
    let proxy = Proxy::for_socket(TestMySql::shared().socket());
    let url = TestMySql::url_through(&proxy, &store.options.url);
    let options =
        StoreOptions { url, statement_timeout: LONG, lock_timeout: LONG, ..store.options.clone() };
    let frozen = Store::connect(&options).await.unwrap();
    store.execute("lock tables outbox write").await.unwrap();
    let claiming = tokio::spawn(async move {
        frozen.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE / 6, LAPSES_MAX).await
    });
    until_one_runs(&store, "skip locked").await;

    proxy.behave(Behavior::Blackhole);
    store.execute("unlock tables").await.unwrap();

    let mut watching = store.mysql_connection().await;
    let mut is_hidden = async || {
        texts(&mut watching, "select state from outbox for update skip locked").await.is_empty()
    };
    // Wait until the claim has read. Otherwise `is_hidden` could lock the row first, and the claim
    // would skip it.
    let running =
        "select id from information_schema.processlist where db = database() and command = 'Query'";
    let mut beside = store.mysql_connection().await;
    until("the claim has read", async || texts(&mut beside, running).await.len() == 1).await;
    assert!(is_hidden().await);
    until("the lock is gone", async || !is_hidden().await).await;
    assert_eq!(store.claim_one().await.attempt.0, 1);
    proxy.behave(Behavior::Forward);
    assert!(claiming.await.unwrap().as_ref().is_err_and(|error| error.is_unavailable()));
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_server_that_is_frozen_killed_or_read_only_is_unavailable_until_it_is_back() {
    let server = TestMySql::start();
    let store = TestStore::mysql_on(&server).await;
    let user = "create user relay@localhost; grant select, insert, update, delete on *.* to relay@localhost";
    server.execute(user).unwrap();
    let id = store.publish_one(draft(TOPIC)).await;
    let delivered = [settlement(&store.claim_one().await, Transition::Delivered)];
    let url = store.options.url.replace("root@", "relay@");
    let options =
        StoreOptions { url, statement_timeout: Duration::from_secs(1), ..store.options.clone() };
    let relay = Store::connect(&options).await.unwrap();
    let is_unavailable = async || {
        relay.outbox.settle(&delivered).await.as_ref().is_err_and(|error| error.is_unavailable())
    };

    server.execute("set global read_only = 1").unwrap();
    assert!(is_unavailable().await);
    server.freeze();
    assert!(is_unavailable().await);
    server.kill();
    assert!(is_unavailable().await);
    server.restart();

    until("the settle is written", async || !is_unavailable().await).await;
    assert_eq!(relay.admin.show(id).await.unwrap().unwrap().summary.state, "delivered");
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_producers_open_transaction_blocks_no_relay_and_its_message_is_claimed_after_the_commit()
{
    let store = TestStore::mysql().await;
    let mut producer = store.mysql_connection().await;
    run(
        &mut producer,
        &format!("begin; call outbox_publish_with('{TOPIC}', '1', 'k', null, 'd', null, null)"),
    )
    .await;

    assert_round_trip(&store).await;
    assert_eq!(store.claim(9).await, []);
    assert_eq!(
        store.admin.purge(outboxd_store::Finished::Delivered, Duration::ZERO, 9).await.unwrap(),
        1
    );
    run(&mut producer, "commit").await;

    assert_eq!(store.claim_by_key(9, BLOCK).await.len(), 1);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_locked_row_holds_up_only_its_own_result_and_its_own_key() {
    let store = TestStore::mysql().await;
    let published = store.publish_keyed(&["a", "b", "c", "b", "b", "c"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    let delivered: Vec<_> =
        claims.iter().map(|claim| settlement(claim, Transition::Delivered)).collect();
    let mut forgotten = store.mysql_connection().await;
    run(&mut forgotten, "begin").await;
    for id in [published[0], published[3]] {
        run(
            &mut forgotten,
            &format!("select 1 from outbox where id = {} for update", store.id_in_sql(id)),
        )
        .await;
    }

    assert!(store.outbox.settle(&delivered).await.as_ref().is_err_and(|error| error.is_locked()));
    assert_eq!(store.outbox.settle(&delivered[1..]).await.unwrap(), [LeaseStatus::Held; 2]);
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [published[5]]);
    run(&mut forgotten, "rollback").await;

    assert_eq!(store.outbox.settle(&delivered[..1]).await.unwrap(), [LeaseStatus::Held]);
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [published[3]]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_message_is_not_claimed_while_it_or_its_key_is_locked() {
    let store = TestStore::mysql().await;
    let published = store.publish_keyed(&["a"]).await;
    store.assign_key_slots(BLOCK).await;

    for table in ["outbox", "outbox_keys"] {
        store.execute(&format!("begin; select * from {table} for update")).await.unwrap();
        assert_eq!(store.claim_by_key(9, BLOCK).await, []);
        store.execute("rollback").await.unwrap();
    }

    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), published);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_transaction_that_loses_a_deadlock_is_tried_again() {
    let patient = |options: &mut StoreOptions| {
        options.lock_timeout = LONG;
        options.statement_timeout = LONG;
    };
    let store = TestStore::mysql().await.reconnect(patient).await;
    let published = store.publish_keyed(&["a"]).await;
    store.assign_key_slots(BLOCK).await;
    // The server ends the transaction that has written less.
    let writes = "insert into outbox (topic, payload) values ('other', '1');".repeat(50);
    store.execute(&format!("begin; {writes} update outbox_keys set failures = 1")).await.unwrap();
    let admin = store.admin.clone();
    let discarding =
        tokio::spawn(async move { admin.discard(&Selection::Ids(published), 1).await });
    until_one_runs(&store, "hex(head)").await;

    store.execute("update outbox set lapses = 1; commit").await.unwrap();

    assert_eq!(discarding.await.unwrap().unwrap(), 1);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn results_that_are_larger_than_a_packet_together_are_written() {
    let store =
        TestStore::mysql().await.reconnect(|options| options.statement_timeout = LONG).await;
    store.publish(vec![draft(TOPIC); 1200]).await;
    let died = |claim: &outboxd_core::Claim| {
        let error = format!("{} '\\{}", claim.message.id, "€".repeat(3000));
        settlement(claim, Transition::Dead { reason: Reason::Cancelled, error })
    };
    let results: Vec<_> = store.claim(1200).await.iter().map(died).collect();

    assert_eq!(store.outbox.settle(&results).await.unwrap(), [LeaseStatus::Held; 1200]);

    assert_eq!(store.admin.stats().await.unwrap()[0].dead, 1200);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_session_of_a_statement_that_timed_out_is_ended_and_no_other() {
    let store = TestStore::mysql().await;
    let proxy = Proxy::for_socket(TestMySql::shared().socket());
    let url = TestMySql::url_through(&proxy, &store.options.url);
    let options =
        StoreOptions { url, statement_timeout: Duration::from_secs(2), ..store.options.clone() };
    let relay = Store::connect(&options).await.unwrap();
    let mut watching = store.mysql_connection().await;
    let list = "select concat(id) from information_schema.processlist where db = database()";
    let others = texts(&mut watching, list).await;
    relay.outbox.due_topics().await.unwrap();
    let session =
        texts(&mut watching, list).await.into_iter().find(|id| !others.contains(id)).unwrap();

    proxy.half_open();
    relay.outbox.due_topics().await.unwrap_err();
    assert!(texts(&mut watching, list).await.contains(&session));
    relay.outbox.due_topics().await.unwrap();

    until("the session ends", async || !texts(&mut watching, list).await.contains(&session)).await;
}
