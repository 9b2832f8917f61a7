//! A key with one message waits neither for other keys' backlogs nor for rows that an application
//! has locked.

use std::time::{Duration, Instant};

use outboxd_core::{Claim, Lane, Order, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_test_support::stage::PATIENCE;
use sqlx::{AssertSqlSafe, Connection as _};

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, on_every_database, on_every_server, settlement, write,
};
use crate::keys::BLOCK;
use crate::large::numbers;

on_every_database! {
    a_lone_message_overtakes_the_backlogs_of_other_keys
    a_busy_relay_finds_a_lone_message_behind_keys_whose_heads_are_in_flight
}

mod locks {
    use super::*;

    on_every_server! { a_message_is_found_between_locked_rows_at_both_ends }
}

const ORDERS: [Order; 2] = [BLOCK, Order::Limited { per_key: 2 }];

impl TestStore {
    /// Inserts `count` messages, a multiple of 1,000, that are due after all earlier ones.
    async fn fill_keys(&self, prefix: &str, keys: u64, count: u64) {
        let key = format!("'{prefix}' || (n % {keys})");
        let key = if self.is_mysql() { format!("concat('{prefix}', n % {keys})") } else { key };
        let fill = format!(
            "insert into outbox (topic, \"key\", payload) select '{TOPIC}', {key}, '1' from {}",
            numbers(count)
        );
        self.execute(&fill).await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    /// Delivers as a relay does until it has claimed the key `lone`. Returns how many messages came
    /// first.
    async fn deliver_until_lone(&self, order: Order) -> usize {
        let began = Instant::now();
        let mut delivered = 0;
        loop {
            let claims = self
                .outbox
                .claim_oldest(&[Lane::new(TOPIC, 8, order)], LEASE, LAPSES_MAX)
                .await
                .unwrap()
                .claims;
            write(
                &*self.outbox,
                &Vec::from_iter(
                    claims.iter().map(|claim| settlement(claim, Transition::Delivered)),
                ),
            )
            .await;
            if claims.iter().any(|claim: &Claim| claim.message.key.as_deref() == Some("lone")) {
                return delivered;
            }
            delivered += claims.len();
            assert!(began.elapsed() < PATIENCE, "{order:?}: the lone message is never claimed");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

async fn a_lone_message_overtakes_the_backlogs_of_other_keys(store: TestStore) {
    for order in ORDERS {
        for (backlog, messages_behind, first_max) in
            [(3000, 0, 1000), (3000, 1000, 1000), (0, 0, 100)]
        {
            store.clear().await;
            store.fill_keys("busy", 25, backlog).await;
            // These alone fit into one window.
            let keys = Vec::from_iter((0..180).map(|n| format!("busy{}", n % 25)));
            store.publish_keyed(&Vec::from_iter(keys.iter().map(String::as_str))).await;
            store.publish_keyed(&["lone"]).await;
            store.fill_keys("busy", 25, messages_behind).await;

            let first = store.deliver_until_lone(order).await;

            assert!(
                first < first_max,
                "{order:?}: it waited for {first} messages, with {messages_behind} behind it"
            );
        }
    }
}

async fn a_busy_relay_finds_a_lone_message_behind_keys_whose_heads_are_in_flight(store: TestStore) {
    store.fill_keys("busy", 25, 3000).await;
    let lanes = [Lane { idle: 0, ..Lane::new(TOPIC, 100, BLOCK) }];
    let claim = async || store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.unwrap().claims;
    // Rows of one statement are due in a random order on MySQL and SQLite, so most heads are beyond
    // the oldest window there.
    let deadline = Instant::now() + PATIENCE;
    let mut heads = claim().await.len();
    while heads < 25 && !store.is_postgres() && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(20)).await;
        heads += claim().await.len();
    }
    assert_eq!(heads, 25);
    store.publish_keyed(&["lone"]).await;

    let deadline = Instant::now() + PATIENCE;
    while !claim().await.iter().any(|claim| claim.message.key.as_deref() == Some("lone")) {
        assert!(Instant::now() < deadline, "the lone message is never claimed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn a_message_is_found_between_locked_rows_at_both_ends(store: TestStore) {
    for order in ORDERS {
        store.clear().await;
        store.fill_keys("old", 500, 1000).await;
        store.publish_keyed(&["lone"]).await;
        store.fill_keys("new", 500, 1000).await;
        let lock = "select id from outbox where \"key\" <> 'lone' for update";
        let claim = async || assert_eq!(store.deliver_until_lone(order).await, 0);

        if store.is_mysql() {
            let mut application = store.mysql_connection().await;
            // Only this level leaves the rows unlocked that don't match.
            let begin = format!("set transaction isolation level read committed; begin; {lock}");
            sqlx::raw_sql(AssertSqlSafe(begin.replace("outbox", "outbox force index (primary)")))
                .execute(&mut application)
                .await
                .unwrap();
            claim().await;
            sqlx::raw_sql("rollback").execute(&mut application).await.unwrap();
        } else {
            let mut application = store.postgres_connection().await;
            let mut application = application.begin().await.unwrap();
            sqlx::raw_sql(AssertSqlSafe(lock.replace("outbox", "shop.outbox")))
                .execute(&mut *application)
                .await
                .unwrap();
            claim().await;
            application.rollback().await.unwrap();
        }

        let deadline = Instant::now() + PATIENCE;
        while store.claim_ahead(8, order).await.is_empty() {
            assert!(
                Instant::now() < deadline,
                "{order:?}: the unlocked messages are never claimed"
            );
        }
    }
}
