//! Replicas and demoted primaries.

use std::fmt::Debug;
use std::time::Duration;

use outboxd_core::{LeaseStatus, State, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{
    Finished, OutboxError, Store, StoreOptions, TableName, migrate, migrate_explicitly,
};
use outboxd_test_support::mysql::TestMySql;

use super::{failures, run, texts, until};
use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, draft, held, lane, settlement};

#[track_caller]
fn assert_read_only_error<T: Debug>(result: Result<T, OutboxError>) {
    assert!(
        result
            .as_ref()
            .is_err_and(|error| error.is_unavailable() && error.reason().contains("read-only")),
        "{result:?}"
    );
}

/// The tests' account is `root`, which `read_only` does not stop.
#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_administrator_writes_nothing_once_the_server_is_read_only() {
    let server = TestMySql::start();
    let store = TestStore::mysql_on(&server).await;
    let outbox = &store.outbox;
    let admin = &store.admin;
    let lanes = [lane(TOPIC, 9)];
    store.publish(vec![draft(TOPIC); 2]).await;
    let claim = store.claim_one().await;
    let delivered = [settlement(&claim, Transition::Delivered)];
    store.execute("alter procedure outbox_publish_with comment 'old'").await.unwrap();
    let mut observer = store.mysql_connection().await;
    let content = "checksum table outbox, outbox_control; show tables; select routine_comment from information_schema.routines \
                   where routine_schema = database()";
    let before = texts(&mut observer, content).await;

    server.execute("set global read_only = 1").unwrap();

    assert_read_only_error(outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await);
    assert_read_only_error(outbox.due_topics().await);
    assert_read_only_error(outbox.renew(&[held(&claim)], LEASE).await);
    assert_read_only_error(outbox.settle(&delivered).await);
    assert_read_only_error(admin.purge(Finished::Delivered, Duration::ZERO, 10).await);
    assert_read_only_error(admin.pause(TOPIC).await);
    assert_read_only_error(admin.ping().await);
    assert_read_only_error(
        migrate(&StoreOptions { table: TableName::parse("new").unwrap(), ..store.options.clone() })
            .await,
    );
    let by_hand = outboxd_store::find_primary(&store.options).await.map(drop);
    assert!(by_hand.unwrap_err().to_string().contains("the server is read-only"));
    migrate(&store.options).await.expect("a relay starts, and waits");
    assert!(migrate_explicitly(&store.options).await.unwrap().1.pending.is_some());
    assert_eq!(texts(&mut observer, content).await, before);
    assert_eq!(store.state_of(claim.message.id).await, State::Processing, "reading still works");

    server.execute("set global read_only = 0").unwrap();
    assert_eq!(outbox.settle(&delivered).await.unwrap(), [LeaseStatus::Held]);

    // A switchover locks the tables first, so a claim can start on a primary and end on a replica.
    let patient =
        StoreOptions { lock_timeout: LEASE, statement_timeout: LEASE, ..store.options.clone() };
    let relay = Store::connect(&patient).await.unwrap().outbox;
    let mut operator = store.mysql_connection().await;
    run(&mut operator, "flush tables with read lock").await;
    let claiming = tokio::spawn(async move { relay.claim_oldest(&lanes, LEASE, LAPSES_MAX).await });
    let waiting =
        "select id from information_schema.processlist where state like 'Waiting for%lock'";
    until("the claim waits", async || !texts(&mut observer, waiting).await.is_empty()).await;
    run(&mut operator, "set global read_only = 1; unlock tables").await;
    assert_read_only_error(claiming.await.unwrap());
    assert_eq!(
        texts(&mut observer, "select attempts from outbox where state = 'pending'").await,
        ["0"]
    );
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_idle_relay_gives_up_all_its_connections_to_a_read_only_server() {
    let mut server = TestMySql::start();
    let store = TestStore::mysql_on(&server).await;
    let mut observer = store.mysql_connection().await;
    store.outbox.due_topics().await.unwrap();
    store.admin.stats().await.unwrap();
    let connections = "select id from information_schema.processlist where db = database() and id <> connection_id()";
    let old = texts(&mut observer, connections).await;

    run(&mut observer, "set global read_only = 1").await;
    assert_read_only_error(store.outbox.due_topics().await);
    store.admin.stats().await.unwrap();

    let are_closed =
        async || texts(&mut observer, connections).await.iter().all(|id| !old.contains(id));
    until("the connections are closed, so that the next ones follow the host name", are_closed)
        .await;
    drop(observer);

    // Aurora's readers set `innodb_read_only`.
    server.restart_with("innodb-read-only=1");
    assert_eq!(failures(&store.options).await, "writable: the server is read-only\n");
    assert_read_only_error(Store::connect(&store.options).await.unwrap().outbox.due_topics().await);
}
