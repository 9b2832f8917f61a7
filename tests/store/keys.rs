//! Topics that are ordered by key. Only the first message of a key, its head, can be claimed.

use std::time::Duration;

use outboxd_core::failure::Pick;
use outboxd_core::{
    Claim, KeyPause, KeyPauseCause, Lane, LeaseStatus, MessageId, OnDead, Order, Settlement, State,
    Transition,
};
use outboxd_store::delivery::Claimed;
use outboxd_store::{Changed, ClaimTerms, KeyFilter, KeyState};

use crate::backend::{
    LEASE, TOPIC, TestStore, dead, draft, ids, on_every_store, retry, settlement,
};

const MINUTE: Duration = Duration::from_secs(60);
pub const BLOCK: Order = Order::ByKey { on_dead: OnDead::Block };
pub const SKIP: Order = Order::ByKey { on_dead: OnDead::Skip };

on_every_store! {
    messages_of_a_key_come_one_at_a_time_in_publish_order
    keys_do_not_wait_for_each_other
    messages_without_a_key_are_not_ordered
    a_message_that_waits_for_a_retry_holds_the_later_ones_of_its_key
    a_message_published_with_a_delay_holds_the_later_ones_of_its_key
    a_released_message_stays_the_head_of_its_key
    a_message_whose_lease_expired_stays_the_head_of_its_key
    a_held_message_is_not_due_but_its_free_key_is
    a_key_is_paused_as_long_as_its_settlement_says
    a_key_stays_paused_even_if_it_has_no_messages
    an_operator_can_resume_a_key_early
    no_key_of_a_paused_topic_is_claimed
    held_messages_become_due_when_their_topic_is_no_longer_ordered
    a_topic_may_become_ordered_while_messages_are_in_flight
    a_message_whose_lease_was_lost_as_its_topic_became_ordered_is_not_forgotten
    ordering_may_be_turned_off_and_on_again_while_a_message_is_in_flight
    a_key_without_messages_is_deleted
    a_claim_says_which_messages_block_their_key
    a_relay_without_ordering_frees_the_key_of_a_message_that_it_delivers
    a_backlog_of_one_key_does_not_delay_other_keys
}

mod databases {
    use super::{
        a_claim_has_searched_a_topic_unless_it_held_many_messages,
        a_message_that_is_deleted_on_delivery_lets_its_key_continue,
        messages_with_the_same_timestamp_come_in_insert_order,
    };

    crate::backend::on_every_database! {
        messages_with_the_same_timestamp_come_in_insert_order
        a_message_that_is_deleted_on_delivery_lets_its_key_continue
        a_claim_has_searched_a_topic_unless_it_held_many_messages
    }
}

impl TestStore {
    pub async fn publish_keyed(&self, keys: &[&str]) -> Vec<MessageId> {
        self.publish(keys.iter().map(|key| draft(TOPIC).key(key)).collect()).await
    }

    pub async fn key_states(&self) -> Vec<(String, String, u64)> {
        let keys = self.admin.keys(&KeyFilter::default(), 100).await.expect("keys");
        let mut keys: Vec<_> =
            keys.into_iter().map(|key| (key.key, key.state, key.depth)).collect();
        keys.sort();
        keys
    }
}

pub fn key_state(key: &str, state: KeyState, depth: u64) -> (String, String, u64) {
    (key.into(), state.as_str().into(), depth)
}

async fn messages_of_a_key_come_one_at_a_time_in_publish_order(store: TestStore) {
    let published = store.publish_keyed(&["a"; 5]).await;

    for id in published {
        let claims = store.claim_by_key(5, BLOCK).await;
        assert_eq!(ids(&claims), [id]);
        assert_eq!(
            store.claim_by_key(5, BLOCK).await,
            [],
            "another one of the same key is under way"
        );
        assert_eq!(store.settle_one(&claims[0], Transition::Delivered).await, LeaseStatus::Held);
    }
    assert_eq!(store.claim_by_key(5, BLOCK).await, []);
}

async fn keys_do_not_wait_for_each_other(store: TestStore) {
    let published = store.publish_keyed(&["a", "a", "b", "b", "c"]).await;

    let claims = store.claim_by_key(9, BLOCK).await;
    assert_eq!(ids(&claims), [published[0], published[2], published[4]]);

    store.settle_one(&claims[1], Transition::Delivered).await;
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [published[3]]);
}

async fn messages_without_a_key_are_not_ordered(store: TestStore) {
    let published = store.publish(vec![draft(TOPIC), draft(TOPIC), draft(TOPIC).key("a")]).await;

    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), published);
}

async fn a_message_that_waits_for_a_retry_holds_the_later_ones_of_its_key(store: TestStore) {
    let published = store.publish_keyed(&["a", "a", "b"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    store.settle_one(&claims[0], retry(MINUTE)).await;
    store.settle_one(&claims[1], Transition::Delivered).await;

    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
    assert_eq!(store.state_of(published[1]).await, State::Held);
    store.age(2 * MINUTE).await;

    let again = store.claim_by_key(9, BLOCK).await;
    assert_eq!((ids(&again), again[0].attempt.0), (vec![published[0]], 2));
    store.settle_one(&again[0], Transition::Delivered).await;
    let next = store.claim_by_key(9, BLOCK).await;
    assert_eq!(
        (ids(&next), next[0].attempt.0),
        (vec![published[1]], 1),
        "waiting spends no attempt"
    );
}

async fn a_message_published_with_a_delay_holds_the_later_ones_of_its_key(store: TestStore) {
    let delayed = store.publish_one(draft(TOPIC).key("a").delay(MINUTE)).await;
    let next = store.publish_one(draft(TOPIC).key("a")).await;

    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
    store.age(2 * MINUTE).await;

    let claims = store.claim_by_key(9, BLOCK).await;
    assert_eq!(ids(&claims), [delayed]);
    store.settle_one(&claims[0], Transition::Delivered).await;
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [next]);
}

async fn a_released_message_stays_the_head_of_its_key(store: TestStore) {
    let published = store.publish_keyed(&["a", "a"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;

    store.release_one(&claims[0], Duration::ZERO).await;

    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [published[0]]);
}

async fn a_message_whose_lease_expired_stays_the_head_of_its_key(store: TestStore) {
    let published = store.publish_keyed(&["a", "a"]).await;
    let lost = store.claim_by_key(9, BLOCK).await;
    store.age(2 * LEASE).await;

    let claims = store.claim_by_key(9, BLOCK).await;

    assert_eq!((ids(&claims), claims[0].lapsed), (vec![published[0]], true));
    assert_eq!(store.settle_one(&lost[0], Transition::Delivered).await, LeaseStatus::Lost);
    assert_eq!(store.claim_by_key(9, BLOCK).await, [], "a fenced settle lets nothing go on");
}

async fn a_held_message_is_not_due_but_its_free_key_is(store: TestStore) {
    store.publish_keyed(&["a", "a"]).await;
    let due = async || store.outbox.due_topics().await.unwrap().topics.len();
    let claims = store.claim_by_key(9, BLOCK).await;
    assert_eq!(due().await, 0, "nothing can start");

    store.settle_one(&claims[0], Transition::Delivered).await;

    store.age(MINUTE).await;
    assert_eq!(due().await, 1, "the key may go on");
    let claims = store.claim_by_key(9, BLOCK).await;
    store.settle_one(&claims[0], Transition::Delivered).await;
    store.claim_by_key(9, BLOCK).await;
    assert_eq!(due().await, 0, "nothing is left");
}

/// Settles a message as delivered, and pauses its key for this long.
pub async fn deliver_and_pause_key(store: &TestStore, claim: &Claim, rest: Duration) {
    let rest = KeyPause { time: rest, cause: Some(KeyPauseCause::Plugin), failures: Some(0) };
    let settled = Settlement { rest, ..settlement(claim, Transition::Delivered) };
    assert_eq!(store.outbox.settle(&[settled]).await.unwrap(), [LeaseStatus::Held]);
}

pub async fn a_key_is_paused_as_long_as_its_settlement_says(store: TestStore) {
    let published = store.publish_keyed(&["a", "a", "a", "b", "b"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    deliver_and_pause_key(&store, &claims[0], 10 * MINUTE).await;
    store.settle_one(&claims[1], Transition::Delivered).await;

    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [published[4]], "the other key goes on");
    let late = store.publish_keyed(&["a"]).await;
    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
    assert_eq!(store.state_of(late[0]).await, State::Held);
    let paused = KeyFilter { topic: None, state: Some(KeyState::Paused) };
    let [key] = &store.admin.keys(&paused, 9).await.unwrap()[..] else { panic!("one key rests") };
    assert_eq!((key.key.as_str(), key.head.as_ref(), key.depth), ("a", None, 3));
    assert_eq!(key.reason.as_deref(), Some("plugin"), "it says why");
    assert!(key.due_in_ms.is_some_and(|ms| (1..=600_000).contains(&ms)), "{key:?}");
    store.age(LEASE / 2).await;
    assert_eq!(store.outbox.due_topics().await.unwrap().topics, [], "nothing can start");

    store.age(10 * MINUTE).await;

    assert_eq!(store.outbox.due_topics().await.unwrap().topics.len(), 1);
    let claims = store.claim_by_key(9, BLOCK).await;
    let next =
        claims.iter().find(|claim| claim.message.id == published[1]).expect("it is its turn");
    assert_eq!(next.attempt.0, 1, "rest spends no attempt");
}

async fn a_key_stays_paused_even_if_it_has_no_messages(store: TestStore) {
    store.publish_keyed(&["a"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    deliver_and_pause_key(&store, &claims[0], MINUTE).await;
    assert_eq!(store.claim_by_key(9, BLOCK).await, []);

    let late = store.publish_keyed(&["a"]).await;

    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
    store.age(2 * MINUTE).await;
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), late);
}

async fn an_operator_can_resume_a_key_early(store: TestStore) {
    let published = store.publish_keyed(&["a", "a", "a"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    let resume = async || store.admin.resume_key(TOPIC, "a").await.unwrap();
    assert_eq!(resume().await, Changed::No, "it neither rests nor waits");
    deliver_and_pause_key(&store, &claims[0], MINUTE).await;

    assert_eq!(resume().await, Changed::Yes);

    let claims = store.claim_by_key(9, BLOCK).await;
    assert_eq!(ids(&claims), [published[1]]);
    store.settle_one(&claims[0], retry(MINUTE)).await;
    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
    assert_eq!(resume().await, Changed::Yes);
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [published[1]]);
    assert_eq!(store.admin.resume_key(TOPIC, "other").await.unwrap(), Changed::No);
}

async fn no_key_of_a_paused_topic_is_claimed(store: TestStore) {
    let published = store.publish_keyed(&["a", "a"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    store.settle_one(&claims[0], Transition::Delivered).await;

    store.admin.pause(TOPIC).await.unwrap();
    assert_eq!(store.outbox.due_topics().await.unwrap().topics, []);
    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
    store.admin.resume(TOPIC).await.unwrap();

    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [published[1]]);
}

async fn held_messages_become_due_when_their_topic_is_no_longer_ordered(store: TestStore) {
    let published = store.publish_keyed(&["a", "a", "a", "b"]).await;
    let claims = store.claim_by_key(1, BLOCK).await;
    store.settle_one(&claims[0], dead()).await;
    assert_eq!(store.admin.ordered_topics().await.unwrap(), [TOPIC]);

    let mut rounds = 0;
    while store.admin.unorder(TOPIC, 1).await.unwrap() > 0 {
        rounds += 1;
        assert!(rounds < 20, "it ends");
    }

    assert_eq!(store.admin.ordered_topics().await.unwrap(), Vec::<String>::new());
    assert_eq!(ids(&store.claim(9).await), published[1..]);
}

async fn claim_once(store: &TestStore, order: Order) -> Claimed {
    let terms = ClaimTerms { lease: LEASE, lapses_max: 3, pick: Pick::OLDEST };
    store.outbox.clone().claim(&[Lane::new(TOPIC, 16, order)], terms).await.unwrap()
}

async fn a_claim_says_which_messages_block_their_key(store: TestStore) {
    for (order, expected) in [
        (Order::None, vec![]),
        (BLOCK, vec!["three", "two"]),
        (Order::Limited { per_key: 2 }, vec!["three", "three"]),
    ] {
        store.clear().await;
        store.publish_keyed(&["one", "two", "two", "three", "three", "three"]).await;

        let claims = claim_once(&store, order).await.claims;

        let blocking = claims.iter().filter(|(_, previous)| previous.blocks_key);
        let mut keys = Vec::from_iter(blocking.filter_map(|(claim, _)| claim.message.key.clone()));
        keys.sort();
        assert_eq!(keys, expected, "{order:?}");
    }
}

async fn a_claim_has_searched_a_topic_unless_it_held_many_messages(store: TestStore) {
    for (count, expected) in [(5, 1), (300, 0)] {
        store.clear().await;
        store.publish_keyed(&vec!["a"; count]).await;

        assert_eq!(
            claim_once(&store, BLOCK).await.searched_topics.len(),
            expected,
            "{count} messages"
        );
    }
}

/// During a deploy, only some relays know that the topic is ordered.
async fn a_relay_without_ordering_frees_the_key_of_a_message_that_it_delivers(store: TestStore) {
    let published = store.publish_keyed(&["a", "a"]).await;
    assert_eq!(store.assign_key_slots(BLOCK).await, published[..1]);
    let unordered = store.claim_one().await;

    assert_eq!(store.settle_one(&unordered, Transition::Delivered).await, LeaseStatus::Held);

    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), published[1..]);
}

async fn a_topic_may_become_ordered_while_messages_are_in_flight(store: TestStore) {
    let published = store.publish_keyed(&["a", "a", "a"]).await;
    let before = store.claim(1).await;
    assert_eq!(ids(&before), published[..1]);

    let claims = store.claim_by_key(9, BLOCK).await;
    assert_eq!(ids(&claims), [published[1]]);
    store.age(2 * LEASE).await;

    // The first message's lease has expired too. Neither message may block the other permanently.
    let again = store.claim_by_key(9, BLOCK).await;
    assert_eq!(ids(&again), [published[1]]);
    store.settle_one(&again[0], Transition::Delivered).await;
    let first = store.claim_by_key(9, BLOCK).await;
    assert_eq!((ids(&first), first[0].attempt.0), (vec![published[0]], 2));
    store.settle_one(&first[0], Transition::Delivered).await;
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [published[2]]);
}

async fn a_message_whose_lease_was_lost_as_its_topic_became_ordered_is_not_forgotten(
    store: TestStore,
) {
    let published = store.publish_keyed(&["a"]).await;
    store.claim(1).await;
    store.age(2 * LEASE).await;

    let mut claims = Vec::new();
    for _ in 0..5 {
        claims.extend(store.claim_by_key(9, BLOCK).await);
    }

    assert_eq!(ids(&claims), published);
}

async fn ordering_may_be_turned_off_and_on_again_while_a_message_is_in_flight(store: TestStore) {
    let published = store.publish_keyed(&["a", "a"]).await;
    store.assign_key_slots(BLOCK).await;
    let between = store.claim(1).await;
    assert_eq!(ids(&between), published[..1]);
    assert_eq!(store.claim_by_key(9, BLOCK).await, []);

    store.settle_one(&between[0], Transition::Delivered).await;

    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [published[1]]);
}

async fn a_key_without_messages_is_deleted(store: TestStore) {
    store.publish_keyed(&["a", "b"]).await;
    for claim in store.claim_by_key(9, BLOCK).await {
        store.settle_one(&claim, Transition::Delivered).await;
    }

    assert_eq!(store.key_states().await, []);
    assert_eq!(store.admin.ordered_topics().await.unwrap(), Vec::<String>::new());
}

async fn a_backlog_of_one_key_does_not_delay_other_keys(store: TestStore) {
    store.publish_keyed(&["hung"; 900]).await;
    let last = store.publish_keyed(&["healthy"]).await;

    let claims = store.claim_by_key(4, BLOCK).await;

    assert_eq!((claims.len(), ids(&claims)[1]), (2, last[0]));
    let stats = store.admin.stats().await.unwrap();
    assert_eq!((stats[0].held, stats[0].processing, stats[0].pending), (899, 2, 0));
    assert_eq!(store.outbox.due_topics().await.unwrap().topics, [], "a held message is not due");
}

async fn messages_with_the_same_timestamp_come_in_insert_order(store: TestStore) {
    // The ids have the opposite order: only the order of the inserts counts.
    let id = |place: u32| format!("00000000-0000-7000-8000-{:012}", 10 - place);
    let in_sql = |place| store.id_in_sql(outboxd_core::MessageId(id(place).parse().unwrap()));
    let rows: Vec<String> =
        (0..5).map(|place| format!("({}, '{TOPIC}', 'a', '{{}}')", in_sql(place))).collect();
    store
        .execute(&format!(
            "insert into outbox (id, topic, \"key\", payload) values {}",
            rows.join(", ")
        ))
        .await
        .unwrap();

    for place in 0..5 {
        let claims = store.claim_by_key(9, BLOCK).await;
        assert_eq!(
            claims.iter().map(|claim| claim.message.id.to_string()).collect::<Vec<_>>(),
            [id(place)]
        );
        store.settle_one(&claims[0], Transition::Delivered).await;
    }
}

async fn a_message_that_is_deleted_on_delivery_lets_its_key_continue(store: TestStore) {
    let published = store.publish_keyed(&["a", "a"]).await;
    let store =
        store.reconnect(|options| options.on_delivered = outboxd_store::OnDelivered::Delete).await;
    let claims = store.claim_by_key(9, BLOCK).await;

    store.settle_one(&claims[0], Transition::Delivered).await;

    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), [published[1]]);
    assert!(store.admin.show(published[0]).await.unwrap().is_none());
}
