//! Cancelling messages by key and by ID.

use std::time::Duration;

use outboxd_core::{
    Claim, FollowUp, KeyPause, KeyPauseCause, Lane, LeaseStatus, MessageId, Order, Settlement,
    State, Transition,
};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{KeyFilter, MessageFilter};

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, ids, lane, on_every_store, retry, settlement,
};
use crate::keys::BLOCK;

pub const MINUTE: Duration = Duration::from_secs(60);
pub const COPIES: [&str; 2] = ["crm/order.created", "mail/order.created"];

on_every_store! {
    a_cancel_counts_waiting_attempted_and_in_flight_messages_of_its_key_alone
    a_cancel_by_id_leaves_finished_messages_and_ignores_unknown_ones
    a_message_in_flight_gets_no_further_attempt_however_its_attempt_ends
    a_message_in_flight_may_still_be_delivered
    a_cancel_finds_a_message_under_a_long_or_an_expired_lease
    a_cancelled_head_frees_its_key
    a_head_in_flight_keeps_its_key_until_its_attempt_ends
    a_cancel_covers_copies_but_no_topic_that_looks_like_theirs
    a_cancel_covers_a_copy_that_is_held_for_a_paused_key
    copies_of_a_message_that_was_in_flight_are_never_claimed
    a_cancel_frees_the_dedup_key_and_does_not_affect_later_messages
}

/// Returns the sorted IDs of all messages that are not delivered.
pub async fn undelivered_ids(store: &TestStore) -> Vec<MessageId> {
    let all = store.admin.list(&MessageFilter::default(), None, 1000).await.unwrap();
    let mut left: Vec<_> = all
        .iter()
        .filter(|one| one.state != "delivered")
        .map(|one| MessageId(one.id.parse().unwrap()))
        .collect();
    left.sort_unstable();
    left
}

/// The result of a fan-out to two subscribers.
pub fn fan_out(claim: &Claim) -> Settlement {
    let follow_ups = COPIES.map(|topic| FollowUp::Copy { topic: topic.into() }).to_vec();
    Settlement { follow_ups, ..settlement(claim, Transition::Delivered) }
}

pub async fn claim_copies(store: &TestStore) -> Vec<Claim> {
    store
        .outbox
        .claim_oldest(&COPIES.map(|topic| lane(topic, 9)), LEASE, LAPSES_MAX)
        .await
        .unwrap()
        .claims
}

async fn a_cancel_counts_waiting_attempted_and_in_flight_messages_of_its_key_alone(
    store: TestStore,
) {
    store.publish_keyed(&["a", "a"]).await;
    let claims = store.claim(2).await;
    store.settle_one(&claims[0], retry(MINUTE)).await;
    let later = || draft(TOPIC).key("a").delay(MINUTE * 600);
    store.publish(vec![draft(TOPIC).key("a"), later(), later()]).await;
    let others =
        store.publish(vec![draft(TOPIC).key("A"), draft(TOPIC), draft("other").key("a")]).await;

    assert_eq!(store.cancel(TOPIC, "a").await.unwrap(), [3, 1, 1]);

    assert_eq!(undelivered_ids(&store).await, [&ids(&claims)[1..], &others[..]].concat());
    assert_eq!(store.cancel(TOPIC, "a").await.unwrap(), [0, 0, 1]);
    assert_eq!(store.cancel(TOPIC, "none").await.unwrap(), [0, 0, 0]);
}

async fn a_cancel_by_id_leaves_finished_messages_and_ignores_unknown_ones(store: TestStore) {
    let published = store.publish(vec![draft(TOPIC); 4]).await;
    for transition in [Transition::Delivered, dead()] {
        store.settle_one(&store.claim_one().await, transition).await;
    }

    for (number, found) in [(0, 0), (1, 0), (2, 1), (2, 0)] {
        assert_eq!(store.cancel_id(published[number]).await.unwrap(), [found, 0, 0], "{number}");
    }

    store.complete_cancellations().await;
    assert_eq!(store.state_of(published[0]).await, State::Delivered);
    assert_eq!(undelivered_ids(&store).await, [published[1], published[3]]);
}

async fn a_message_in_flight_gets_no_further_attempt_however_its_attempt_ends(store: TestStore) {
    for order in [Order::None, BLOCK, Order::Limited { per_key: 2 }] {
        for end in ["retry", "release", "lease expiry", "dead"] {
            store.publish_keyed(&["a"]).await;
            let claim = store.claim_by_key(9, order).await.remove(0);
            assert_eq!(store.cancel(TOPIC, "a").await.unwrap(), [0, 0, 1]);
            store.complete_cancellations().await;

            match end {
                "retry" => assert_eq!(
                    store.settle_one(&claim, retry(Duration::ZERO)).await,
                    LeaseStatus::Held
                ),
                "release" => {
                    assert_eq!(store.release_one(&claim, Duration::ZERO).await, LeaseStatus::Held)
                }
                "dead" => assert_eq!(store.settle_one(&claim, dead()).await, LeaseStatus::Held),
                _ => store.age(LEASE * 2).await,
            }

            assert_eq!(store.claim_by_key(9, order).await, [], "{order:?}, {end}");
            store.complete_cancellations().await;
            assert_eq!(undelivered_ids(&store).await, [], "{order:?}, {end}");
        }
    }
}

async fn a_message_in_flight_may_still_be_delivered(store: TestStore) {
    let id = store.publish_one(draft(TOPIC)).await;
    let claim = store.claim_one().await;
    assert_eq!(store.cancel_id(id).await.unwrap(), [0, 0, 1]);

    assert_eq!(store.settle_one(&claim, Transition::Delivered).await, LeaseStatus::Held);

    assert_eq!(store.admin.complete_cancellations(9).await.unwrap(), 1);
    assert_eq!(store.admin.complete_cancellations(9).await.unwrap(), 0);
    assert_eq!(store.state_of(id).await, State::Delivered);
}

async fn a_cancel_finds_a_message_under_a_long_or_an_expired_lease(store: TestStore) {
    store.publish_keyed(&["a"]).await;
    store.claim_one().await;
    store.age(MINUTE * 600).await;
    assert_eq!(store.cancel(TOPIC, "a").await.unwrap(), [0, 0, 1]);

    store.publish_keyed(&["b"]).await;
    store.outbox.claim_oldest(&[lane(TOPIC, 1)], MINUTE * 600, LAPSES_MAX).await.unwrap();
    assert_eq!(store.cancel(TOPIC, "b").await.unwrap(), [0, 0, 1]);
}

async fn a_cancelled_head_frees_its_key(store: TestStore) {
    for order in [BLOCK, Order::Limited { per_key: 1 }] {
        let published = store.publish_keyed(&["a", "a"]).await;
        assert_eq!(store.assign_key_slots(order).await, published[..1]);

        assert_eq!(store.cancel_id(published[0]).await.unwrap(), [0, 1, 0]);
        store.complete_cancellations().await;

        assert_eq!(store.outbox.due_topics().await.unwrap().topics.len(), 1);
        let next = store.claim_by_key(9, order).await;
        assert_eq!(ids(&next), published[1..], "{order:?}");
        store.settle_one(&next[0], Transition::Delivered).await;
        store.claim_by_key(9, order).await;
        assert!(store.admin.keys(&KeyFilter::default(), 9).await.unwrap().is_empty());
    }
}

async fn a_head_in_flight_keeps_its_key_until_its_attempt_ends(store: TestStore) {
    store.publish_keyed(&["a", "a"]).await;
    let head = store.claim_by_key(9, BLOCK).await.remove(0);
    assert_eq!(store.cancel(TOPIC, "a").await.unwrap(), [1, 0, 1]);
    let later = store.publish_keyed(&["a"]).await;

    store.complete_cancellations().await;
    assert_eq!(store.claim_by_key(9, BLOCK).await, []);

    store.settle_one(&head, retry(MINUTE)).await;
    store.complete_cancellations().await;
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), later);
}

async fn a_cancel_covers_copies_but_no_topic_that_looks_like_theirs(store: TestStore) {
    let own = store.publish_one(draft("shop/order.created").key("a")).await;
    for by_id in [false, true] {
        let id = store.publish_keyed(&["a"]).await[0];
        store.outbox.settle(&[fan_out(&store.claim_one().await)]).await.unwrap();
        let in_flight = store
            .outbox
            .claim_oldest(&[lane(COPIES[0], 1)], LEASE, LAPSES_MAX)
            .await
            .unwrap()
            .claims;

        let found = if by_id { store.cancel_id(id).await } else { store.cancel(TOPIC, "a").await };

        assert_eq!(found.unwrap(), [1, 0, 1], "by ID: {by_id}");
        store.settle_one(&in_flight[0], retry(Duration::ZERO)).await;
        assert_eq!(claim_copies(&store).await, []);
        store.complete_cancellations().await;
        assert_eq!(undelivered_ids(&store).await, [own]);
    }
}

async fn a_cancel_covers_a_copy_that_is_held_for_a_paused_key(store: TestStore) {
    for _ in 0..2 {
        store.publish_keyed(&["a"]).await;
        let copy = vec![FollowUp::Copy { topic: COPIES[0].into() }];
        store
            .outbox
            .settle(&[Settlement { follow_ups: copy, ..fan_out(&store.claim_one().await) }])
            .await
            .unwrap();
    }
    let first = store
        .outbox
        .claim_oldest(&[Lane::new(COPIES[0], 9, BLOCK)], LEASE, LAPSES_MAX)
        .await
        .unwrap()
        .claims;
    let rest = KeyPause { time: MINUTE, cause: Some(KeyPauseCause::Plugin), failures: None };
    store
        .outbox
        .settle(&[Settlement { rest, ..settlement(&first[0], Transition::Delivered) }])
        .await
        .unwrap();
    assert_eq!(store.state_of(undelivered_ids(&store).await[0]).await, State::Held);

    assert_eq!(store.cancel(TOPIC, "a").await.unwrap(), [1, 0, 0]);
}

async fn copies_of_a_message_that_was_in_flight_are_never_claimed(store: TestStore) {
    store.publish_keyed(&["a"]).await;
    let original = store.claim_one().await;
    assert_eq!(store.cancel(TOPIC, "a").await.unwrap(), [0, 0, 1]);

    store.outbox.settle(&[fan_out(&original)]).await.unwrap();

    assert_eq!(undelivered_ids(&store).await.len(), 2);
    loop {
        assert_eq!(claim_copies(&store).await, []);
        if store.admin.complete_cancellations(1).await.unwrap() == 0 {
            break;
        }
    }
    assert_eq!(undelivered_ids(&store).await, []);
}

async fn a_cancel_frees_the_dedup_key_and_does_not_affect_later_messages(store: TestStore) {
    let reminder = || draft(TOPIC).key("a").dedup_key("d");
    let mut published = vec![store.publish_one(reminder()).await];
    store.cancel(TOPIC, "a").await.unwrap();
    published.push(store.publish_one(reminder()).await);
    let in_flight = store.claim_one().await;
    store.cancel(TOPIC, "a").await.unwrap();

    published.push(store.publish_one(reminder()).await);

    assert!(published[0] != published[1] && published[1] != published[2]);
    store.settle_one(&in_flight, retry(Duration::ZERO)).await;
    store.complete_cancellations().await;
    assert_eq!(ids(&store.claim(9).await), published[2..]);
}

mod own_ids {
    use super::*;

    crate::backend::on_every_database! {
        the_id_of_a_deleted_message_can_be_used_again
    }

    async fn the_id_of_a_deleted_message_can_be_used_again(store: TestStore) {
        for key in ["a", "b"] {
            let id = store.publish_keyed(&["a", "a"]).await[0];
            store.assign_key_slots(BLOCK).await;
            store.cancel_id(id).await.unwrap();
            let values = format!("({}, '{TOPIC}', '{key}', '1')", store.id_in_sql(id));
            store
                .execute(&format!(
                    "insert into outbox (id, topic, \"key\", payload) values {values}"
                ))
                .await
                .unwrap();

            store.complete_cancellations().await;

            let mut delivered = 0;
            for _ in 0..2 {
                for claim in store.claim_by_key(9, BLOCK).await {
                    delivered += u32::from(
                        store.settle_one(&claim, Transition::Delivered).await == LeaseStatus::Held,
                    );
                }
            }
            assert_eq!((delivered, undelivered_ids(&store).await), (2, vec![]), "{key}");
        }
    }
}
