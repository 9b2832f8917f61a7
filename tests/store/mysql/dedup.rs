//! Dedup keys: the producer's snapshot, and the locks that looking up a key leaves behind.

use outboxd_client::{NewMessage, Outbox, publish};
use outboxd_core::{LeaseStatus, Transition};
use sqlx::{Connection, MySql, Transaction};

use super::{run, texts};
use crate::backend::{TOPIC, TestStore, draft, ids};

#[derive(Clone, Copy, Debug)]
enum By {
    Procedure,
    Client,
}

impl By {
    /// Publishes with the dedup key "k" and returns the message's id.
    async fn publish(self, transaction: &mut Transaction<'_, MySql>) -> String {
        let call = format!(
            "call outbox_publish_with('{TOPIC}', '2', null, null, 'k', null, null); select @outbox_id"
        );
        let message = NewMessage::from_json(TOPIC, "2").dedup_key("k");
        match self {
            By::Procedure => texts(transaction, &call).await.remove(0),
            By::Client => {
                publish(transaction, &Outbox::default(), message).await.unwrap().id.to_string()
            }
        }
    }
}

/// Each publisher, with and without a later message, which decides how the key's holder is locked.
const CASES: [(By, usize); 4] =
    [(By::Procedure, 0), (By::Procedure, 1), (By::Client, 0), (By::Client, 1)];

/// Publishes on another connection, and fails if that has to wait for a lock.
async fn publish_beside(store: &TestStore, dedup_key: &str) {
    let insert = format!(
        "insert into outbox (topic, payload, dedup_key) values ('other', '1', {dedup_key})"
    );
    store.execute(&format!("set innodb_lock_wait_timeout = 1; {insert}")).await.expect(dedup_key);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_message_deleted_after_the_snapshot_frees_its_key_and_other_publishers_continue() {
    let store = TestStore::mysql().await;
    let mut producer = store.mysql_connection().await;
    for (by, later) in CASES {
        // InnoDB locks the gaps beside a key that is inserted again. This key keeps that gap away
        // from messages without one.
        publish_beside(&store, &format!("'a{by:?}{later}'")).await;
        let first = store.publish_one(draft(TOPIC).dedup_key("k")).await;
        store.publish(vec![draft(TOPIC); later]).await;
        let mut transaction = producer.begin().await.unwrap();
        run(&mut transaction, "select count(*) from outbox").await;
        store.execute(&format!("delete from outbox where topic = '{TOPIC}'")).await.unwrap();

        let second = by.publish(&mut transaction).await;

        assert_ne!(second, first.to_string(), "{by:?}");
        publish_beside(&store, "null").await;
        transaction.commit().await.unwrap();
        assert_eq!(store.claim_one().await.message.id.to_string(), second);
        store.execute(&format!("delete from outbox where topic = '{TOPIC}'")).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_open_duplicate_blocks_no_publisher_and_delays_at_most_its_own_message() {
    let store = TestStore::mysql().await;
    let mut producer = store.mysql_connection().await;
    for (by, later) in CASES {
        store.execute("truncate outbox").await.unwrap();
        let first = store.publish_one(draft(TOPIC).dedup_key("k")).await;
        store.publish(vec![draft("later"); later]).await;
        let mut transaction = producer.begin().await.unwrap();

        assert_eq!(by.publish(&mut transaction).await, first.to_string(), "{by:?}");

        for dedup_key in ["null", "'a'", "'z'"] {
            publish_beside(&store, dedup_key).await;
        }
        let other = store.publish_one(draft(TOPIC)).await;
        let mut claims = store.claim(9).await;
        assert!(
            ids(&claims).contains(&other) && (later == 0 || ids(&claims).contains(&first)),
            "{by:?}"
        );
        for claim in &claims {
            assert_eq!(store.settle_one(claim, Transition::Delivered).await, LeaseStatus::Held);
        }
        transaction.commit().await.unwrap();
        claims.extend(store.claim(9).await);
        assert_eq!(claims.len(), 2, "{by:?}");
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn duplicates_do_not_postpone_an_overdue_message() {
    let store = TestStore::mysql().await;
    let mut producer = store.mysql_connection().await;
    for by in [By::Procedure, By::Client] {
        store.clear().await;
        let first = store.publish_one(draft(TOPIC).dedup_key("k")).await;
        store.age(std::time::Duration::from_secs(11)).await;
        let mut transaction = producer.begin().await.unwrap();

        by.publish(&mut transaction).await;

        assert_eq!(ids(&store.claim(9).await), [first], "{by:?}");
        transaction.rollback().await.unwrap();
    }
}
