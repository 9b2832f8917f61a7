//! Topics that are limited by key. Each key has a number of slots, and a message needs one of them
//! to be claimed.

use std::time::Duration;

use outboxd_core::{
    Claim, KeyPause, LeaseStatus, MessageId, Order, Reason, Settlement, State, Transition,
};
use outboxd_fakes::Unaudited as _;
use outboxd_store::{Changed, KeyState, Selection};

use crate::backend::{
    LEASE, TOPIC, TestStore, dead, draft, ids, on_every_store, retry, settlement,
};
use crate::keys::{BLOCK, key_state};

pub const MINUTE: Duration = Duration::from_secs(60);
pub const TWO_PER_KEY: Order = Order::Limited { per_key: 2 };

on_every_store! {
    a_limited_key_has_no_more_messages_in_flight_than_its_limit
    each_key_has_its_own_limit_and_messages_without_a_key_have_none
    a_claim_is_filled_whether_its_keys_have_many_messages_or_one
    messages_that_wait_for_their_key_go_in_publish_order
    a_message_that_waits_for_a_retry_frees_its_slot
    a_dead_message_of_a_limited_key_blocks_nothing
    a_message_keeps_its_slot_after_a_release_or_a_lease_expiry
    messages_that_are_settled_together_each_free_a_slot
    a_discarded_message_frees_its_slot
    a_backlog_of_a_limited_key_does_not_delay_other_keys
    a_limited_key_is_deleted_when_empty_but_kept_while_a_retry_waits
    held_messages_become_due_when_their_topic_is_no_longer_limited
    a_topic_may_switch_between_limited_and_ordered
    a_slot_is_freed_if_its_message_is_held_as_the_topic_becomes_ordered
    a_slot_is_freed_if_its_message_died_while_the_topic_was_ordered
    a_discard_after_a_switch_to_ordered_starts_no_second_call_of_the_key
    discarding_a_delayed_slot_holder_after_a_switch_to_ordered_starts_no_second_call
    a_blocked_key_stays_blocked_after_its_topic_becomes_limited
}

mod databases {
    use super::skipping_a_key_frees_the_slots_of_messages_that_were_deleted_by_hand;

    crate::backend::on_every_database! {
        skipping_a_key_frees_the_slots_of_messages_that_were_deleted_by_hand
    }
}

impl TestStore {
    pub async fn settle_with(&self, claim: &Claim, transition: Transition, rest: KeyPause) {
        let settled = Settlement { rest, ..settlement(claim, transition) };
        assert_eq!(self.outbox.settle(&[settled]).await.unwrap(), [LeaseStatus::Held]);
    }
}

fn sorted(mut ids: Vec<MessageId>) -> Vec<MessageId> {
    ids.sort();
    ids
}

async fn a_limited_key_has_no_more_messages_in_flight_than_its_limit(store: TestStore) {
    let published = store.publish_keyed(&["a"; 5]).await;

    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(ids(&claims), published[..2]);
    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, [], "two of the key are under way");
    assert_eq!(store.state_of(published[4]).await, State::Held);
    store.settle_one(&claims[1], Transition::Delivered).await;

    let next = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(
        (ids(&next), next[0].attempt.0),
        (published[2..3].to_vec(), 1),
        "waiting spends no attempt"
    );
}

async fn each_key_has_its_own_limit_and_messages_without_a_key_have_none(store: TestStore) {
    let published = store.publish_keyed(&["a", "a", "a", "b"]).await;
    let free = store.publish(vec![draft(TOPIC), draft(TOPIC), draft(TOPIC)]).await;

    let claims = store.claim_by_key(9, TWO_PER_KEY).await;

    assert_eq!(ids(&claims), [&published[..2], &published[3..], &free[..]].concat());
}

async fn a_claim_is_filled_whether_its_keys_have_many_messages_or_one(store: TestStore) {
    for per_key in [1, 10] {
        let keys = Vec::from_iter((0..60 * per_key).map(|n| format!("{per_key}-{}", n % 60)));
        store.publish_keyed(&Vec::from_iter(keys.iter().map(String::as_str))).await;

        let claims = store.claim_by_key(60, Order::Limited { per_key: 10 }).await;

        assert_eq!(claims.len(), 60);
    }
}

async fn messages_that_wait_for_their_key_go_in_publish_order(store: TestStore) {
    let published = store.publish_keyed(&["a"; 6]).await;
    let mut claims = store.claim_by_key(9, TWO_PER_KEY).await;

    for waiting in &published[2..] {
        store.settle_one(&claims.remove(0), Transition::Delivered).await;
        let next = store.claim_by_key(9, TWO_PER_KEY).await;
        assert_eq!(ids(&next), [*waiting]);
        claims.extend(next);
    }
}

async fn a_message_that_waits_for_a_retry_frees_its_slot(store: TestStore) {
    let published = store.publish_keyed(&["a"; 3]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;

    store.settle_one(&claims[0], retry(MINUTE)).await;

    let third = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(ids(&third), [published[2]]);
    store.settle_one(&claims[1], Transition::Delivered).await;
    store.age(2 * MINUTE).await;
    let expired = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(ids(&expired), [published[2]], "its lease expired, and retries leave one slot free");
    store.settle_one(&expired[0], Transition::Delivered).await;
    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), [published[0]]);
}

async fn a_dead_message_of_a_limited_key_blocks_nothing(store: TestStore) {
    let published = store.publish_keyed(&["a"; 4]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;

    store.settle_one(&claims[0], dead()).await;
    store.settle_one(&claims[1], dead()).await;

    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), published[2..]);
    assert_eq!(store.admin.stats().await.unwrap()[0].blocked_keys, 0);
}

async fn a_message_keeps_its_slot_after_a_release_or_a_lease_expiry(store: TestStore) {
    let published = store.publish_keyed(&["a"; 4]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;

    store.release_one(&claims[0], Duration::ZERO).await;

    let again = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(ids(&again), [published[0]]);
    store.age(2 * LEASE).await;
    let lapsed = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(ids(&lapsed), published[..2]);
    assert_eq!(store.settle_one(&again[0], Transition::Delivered).await, LeaseStatus::Lost);
    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, [], "a fenced settle lets nothing go on");
}

async fn messages_that_are_settled_together_each_free_a_slot(store: TestStore) {
    let published = store.publish_keyed(&["a"; 4]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;

    let settlements: Vec<_> =
        claims.iter().map(|claim| settlement(claim, Transition::Delivered)).collect();
    store.outbox.settle(&settlements).await.unwrap();

    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), published[2..]);
}

async fn a_discarded_message_frees_its_slot(store: TestStore) {
    let published = store.publish_keyed(&["a"; 4]).await;
    store.claim_by_key(9, TWO_PER_KEY).await;

    store.admin.discard(&Selection::Ids(vec![published[0], published[2]]), 9).await.unwrap();

    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), [published[3]]);
}

async fn a_backlog_of_a_limited_key_does_not_delay_other_keys(store: TestStore) {
    store.publish_keyed(&["busy"; 900]).await;
    let last = store.publish_keyed(&["healthy"]).await;

    let claims = store.claim_by_key(4, TWO_PER_KEY).await;

    assert_eq!((claims.len(), ids(&claims)[2]), (3, last[0]));
    let stats = store.admin.stats().await.unwrap();
    assert_eq!((stats[0].held, stats[0].processing, stats[0].pending), (898, 3, 0));
}

async fn a_limited_key_is_deleted_when_empty_but_kept_while_a_retry_waits(store: TestStore) {
    store.publish_keyed(&["a", "b"]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    store.settle_one(&claims[0], Transition::Delivered).await;
    store
        .settle_with(
            &claims[1],
            retry(MINUTE),
            KeyPause { failures: Some(3), ..KeyPause::default() },
        )
        .await;

    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, []);

    assert_eq!(store.key_states().await, [key_state("b", KeyState::Waiting, 0)]);
    assert_eq!(store.outbox.due_topics().await.unwrap().topics, [], "nothing can start");
    store.age(2 * MINUTE).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(claims[0].key_failures, 3);
    store.settle_one(&claims[0], dead()).await;
    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, []);
    assert_eq!(store.key_states().await, []);
}

async fn held_messages_become_due_when_their_topic_is_no_longer_limited(store: TestStore) {
    let published = store.publish_keyed(&["a"; 5]).await;
    store.claim_by_key(9, TWO_PER_KEY).await;

    while store.admin.unorder(TOPIC, 2).await.unwrap() > 0 {}

    assert_eq!(store.admin.ordered_topics().await.unwrap(), Vec::<String>::new());
    assert_eq!(ids(&store.claim(9).await), published[2..]);
}

async fn a_topic_may_switch_between_limited_and_ordered(store: TestStore) {
    let published = store.publish_keyed(&["a"; 6]).await;
    let mut delivered = Vec::new();
    for order in [BLOCK, TWO_PER_KEY, BLOCK, TWO_PER_KEY] {
        for claim in store.claim_by_key(1, order).await {
            store.settle_one(&claim, Transition::Delivered).await;
            delivered.push(claim.message.id);
        }
    }
    for _ in 0..6 {
        for claim in store.claim_by_key(9, TWO_PER_KEY).await {
            store.settle_one(&claim, Transition::Delivered).await;
            delivered.push(claim.message.id);
        }
    }

    assert_eq!(sorted(delivered), published);
}

async fn a_slot_is_freed_if_its_message_is_held_as_the_topic_becomes_ordered(store: TestStore) {
    let published = store.publish_keyed(&["a"; 3]).await;
    store.assign_key_slots(TWO_PER_KEY).await;
    let first = store.claim_by_key(9, BLOCK).await;
    assert_eq!(ids(&first), published[..1]);

    store.settle_one(&first[0], Transition::Delivered).await;

    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), published[1..]);
}

async fn a_slot_is_freed_if_its_message_died_while_the_topic_was_ordered(store: TestStore) {
    let published = store.publish_keyed(&["a"; 2]).await;
    let first = store.claim_by_key(9, Order::Limited { per_key: 1 }).await;
    let died = Settlement { order: BLOCK, ..settlement(&first[0], dead()) };
    assert_eq!(store.outbox.settle(&[died]).await.unwrap(), [LeaseStatus::Held]);

    assert_eq!(store.admin.skip_key(TOPIC, "a").await.unwrap(), Changed::Yes);

    assert_eq!(ids(&store.claim_by_key(9, Order::Limited { per_key: 1 }).await), published[1..]);
}

async fn skipping_a_key_frees_the_slots_of_messages_that_were_deleted_by_hand(store: TestStore) {
    let published = store.publish_keyed(&["a"; 4]).await;
    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), published[..2]);

    store.execute("delete from outbox where state = 'processing'").await.unwrap();

    assert_eq!(store.admin.skip_key(TOPIC, "a").await.unwrap(), Changed::Yes);
    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), published[2..]);
}

async fn a_discard_after_a_switch_to_ordered_starts_no_second_call_of_the_key(store: TestStore) {
    let published = store.publish_keyed(&["a"; 3]).await;
    store.assign_key_slots(TWO_PER_KEY).await;
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), published[..1]);

    store.admin.discard(&Selection::Ids(vec![published[1]]), 1).await.unwrap();

    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
    assert_eq!(store.state_of(published[2]).await, State::Held);
}

async fn discarding_a_delayed_slot_holder_after_a_switch_to_ordered_starts_no_second_call(
    store: TestStore,
) {
    let published = store.publish_keyed(&["a"; 3]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(ids(&claims), published[..2]);
    // Both messages keep their slots when they are released. The second isn't due for a minute.
    for (claim, after) in claims.iter().zip([Duration::ZERO, MINUTE]) {
        let released =
            Transition::Released { after, reason: Reason::Interrupted, error: "a stop".into() };
        store.outbox.release(&[settlement(claim, released)]).await.unwrap();
    }
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), published[..1]);

    store.admin.discard(&Selection::Ids(vec![published[1]]), 1).await.unwrap();

    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
}

async fn a_blocked_key_stays_blocked_after_its_topic_becomes_limited(store: TestStore) {
    let published = store.publish_keyed(&["a"; 2]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    store.settle_with(&claims[0], dead(), KeyPause::default()).await;

    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, []);
    let more = store.publish_keyed(&["a"]).await;
    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, []);

    assert_eq!(store.key_states().await, [key_state("a", KeyState::Blocked, 2)]);
    assert_eq!(store.admin.skip_key(TOPIC, "a").await.unwrap(), Changed::Yes);
    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), [published[1], more[0]]);
}
