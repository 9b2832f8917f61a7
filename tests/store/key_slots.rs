//! When the next message of a key gets the key's slot, and which messages are held until then.

use std::time::Duration;

use outboxd_core::{Claim, Lane, Order, State, Transition};
use outboxd_fakes::Shortcuts as _;
use sqlx::Connection as _;
use uuid::Uuid;

use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, dead, ids, on_every_store, retry};
use crate::keys::{BLOCK, deliver_and_pause_key};

const MINUTE: Duration = Duration::from_secs(60);

on_every_store! {
    a_busy_relay_claims_the_held_message_of_a_key_that_was_freed
    a_busy_relay_claims_the_head_of_a_new_key_and_leaves_its_later_messages_pending
    a_message_of_a_paused_key_is_held
    a_key_whose_pause_has_ended_is_found_behind_many_finished_keys
}

impl TestStore {
    /// Claims as a relay does ahead of time, while all its slots are busy.
    pub async fn claim_ahead(&self, slots: u32, order: Order) -> Vec<Claim> {
        let lanes = [Lane { idle: 0, ..Lane::new(TOPIC, slots, order) }];
        self.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.unwrap().claims
    }
}

async fn a_busy_relay_claims_the_held_message_of_a_key_that_was_freed(store: TestStore) {
    let published = store.publish_keyed(&["a", "a", "a", "b", "b"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    assert_eq!(store.state_of(published[1]).await, State::Held);

    store.settle_one(&claims[0], Transition::Delivered).await;
    let next = store.claim_ahead(9, BLOCK).await;
    assert_eq!(ids(&next), [published[1]]);

    store.settle_one(&next[0], retry(Duration::ZERO)).await;
    store.settle_one(&claims[1], dead()).await;
    assert_eq!(
        ids(&store.claim_ahead(9, BLOCK).await),
        [published[1]],
        "it keeps its turn, and a dead one blocks its key"
    );
}

async fn a_busy_relay_claims_the_head_of_a_new_key_and_leaves_its_later_messages_pending(
    store: TestStore,
) {
    let published = store.publish_keyed(&["a"; 3]).await;

    let mut claims = Vec::new();
    for _ in 0..20 {
        claims.extend(store.claim_ahead(9, BLOCK).await);
    }

    assert_eq!(ids(&claims), published[..1]);
    assert_eq!(store.state_of(published[1]).await, State::Pending);
    store.settle_one(&claims[0], Transition::Delivered).await;
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), published[1..2]);
    assert_eq!(store.state_of(published[2]).await, State::Held);
}

async fn a_message_of_a_paused_key_is_held(store: TestStore) {
    store.publish_keyed(&["a"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    deliver_and_pause_key(&store, &claims[0], MINUTE).await;
    let waiting = store.publish_keyed(&["a", "a"]).await;

    for _ in 0..20 {
        assert_eq!(store.claim_ahead(9, BLOCK).await, []);
    }

    assert_eq!(store.state_of(waiting[1]).await, State::Held);
}

async fn a_key_whose_pause_has_ended_is_found_behind_many_finished_keys(store: TestStore) {
    for name in 0..20 {
        store.publish_keyed(&[&format!("finished {name:02}")]).await;
    }
    for claim in store.claim_by_key(20, BLOCK).await {
        store.settle_one(&claim, Transition::Delivered).await;
    }
    store.publish_keyed(&["rested", "rested"]).await;
    let claims = store.claim_by_key(1, BLOCK).await;
    deliver_and_pause_key(&store, &claims[0], Duration::from_secs(1)).await;
    store.age(MINUTE).await;

    assert_eq!(store.claim_by_key(1, BLOCK).await.len(), 1);
}

/// Claims of other relays lock rows like this, and so does a long transaction.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_claim_of_one_slot_finds_a_head_behind_others_that_are_locked() {
    let store = TestStore::postgres().await;
    let keys = ["a", "b", "c", "d", "e", "f"];
    store.publish_keyed(&keys).await;
    for order in [BLOCK, Order::Limited { per_key: 1 }] {
        let lanes = [Lane::new(TOPIC, 1, order)];
        store.assign_key_slots(order).await;
        let mut other = store.postgres_connection().await;
        let mut other = other.begin().await.unwrap();
        let locks = "select id from shop.outbox order by available_at, id limit 5 for update";
        let locked: Vec<Uuid> = sqlx::query_scalar(locks).fetch_all(&mut *other).await.unwrap();

        let claims = store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.unwrap().claims;

        assert_eq!(claims.len(), 1, "{order:?}");
        assert!(!locked.contains(&claims[0].message.id.0));
        other.rollback().await.unwrap();
        store.release_one(&claims[0], Duration::ZERO).await;
    }
}
