//! Replays, which send delivered messages again.

use std::time::Duration;

use outboxd_core::{Checkpoint, MessageId, State, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Finished, NewCopy, Requeue};
use uuid::Uuid;

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, held, ids, lane, on_every_store, retry,
};
use crate::keys::BLOCK;

const MINUTE: Duration = Duration::from_secs(60);
const COPIES: &str = "mail/order.created";

on_every_store! {
    a_redriven_message_keeps_its_delay_but_not_its_backoff
    a_discard_undoes_a_replay_that_has_had_no_attempt
    a_requeued_message_keeps_its_id_bytes_and_dedup_key_and_starts_over
    only_a_message_in_the_expected_state_is_requeued
    requeued_messages_of_an_ordered_key_go_ahead_in_their_order
    a_copy_is_inserted_once_and_only_while_its_original_exists
    a_message_is_either_purged_or_requeued
}

fn requeue_of(id: MessageId) -> Requeue {
    Requeue { id, state: State::Delivered, frees_dedup_key: false, after: Duration::ZERO }
}

async fn requeue(store: &TestStore, messages: &[Requeue]) -> u64 {
    store.admin.requeue(messages).await.unwrap()
}

async fn deliver_all(store: &TestStore) {
    let claims = store.claim(1000).await;
    let delivered =
        claims.iter().map(|claim| crate::backend::settlement(claim, Transition::Delivered));
    crate::backend::write(&*store.outbox, &Vec::from_iter(delivered)).await;
}

async fn a_requeued_message_keeps_its_id_bytes_and_dedup_key_and_starts_over(store: TestStore) {
    let message =
        draft(TOPIC).binary(&[0, 255, 10], "application/x-test").dedup_key("d").expires(MINUTE);
    let id = store.publish_one(message.clone()).await;
    store.settle_one(&store.claim_one().await, retry(Duration::ZERO)).await;
    let last = store.claim_one().await;
    store.outbox.save(held(&last), &Checkpoint { step: 1, bytes: vec![1] }).await.unwrap();
    store.settle_one(&last, Transition::Delivered).await;
    store.age(MINUTE * 2).await;
    let replays = &store.admin;
    assert!(replays.replay_facts(&[id]).await.unwrap()[0].is_expired);
    let delivered_at_ms = store.show(id).await.summary.delivered_at_ms.unwrap();
    assert!(replays.oldest_delivery().await.unwrap().unwrap().abs_diff(delivered_at_ms) <= 1);

    assert_eq!(requeue(&store, &[Requeue { after: MINUTE, ..requeue_of(id) }]).await, 1);

    assert_eq!(store.claim(1).await, []);
    let waiting = store.show(id).await;
    assert_eq!(
        (waiting.summary.delivered_at_ms, waiting.summary.expires_at_ms, waiting.history.len()),
        (None, None, 2)
    );
    assert_eq!(store.admin.checkpoint(id).await.unwrap(), None);
    assert_eq!(replays.oldest_delivery().await.unwrap(), None);
    assert_eq!(store.publish_one(message).await, id);
    store.age(MINUTE).await;
    let claim = store.claim_one().await;
    assert_eq!(
        (claim.message.id, claim.attempt.0, claim.message.payload.as_bytes()),
        (id, 1, &[0, 255, 10][..])
    );
}

async fn only_a_message_in_the_expected_state_is_requeued(store: TestStore) {
    let id = store.publish_one(draft(TOPIC).dedup_key("d")).await;
    let claim = store.claim_one().await;
    assert_eq!(requeue(&store, &[requeue_of(id), requeue_of(MessageId(Uuid::max()))]).await, 0);
    store.settle_one(&claim, dead()).await;
    assert_eq!(requeue(&store, &[requeue_of(id)]).await, 0);

    assert_eq!(
        requeue(&store, &[Requeue { state: State::Dead, frees_dedup_key: true, ..requeue_of(id) }])
            .await,
        1
    );

    let message = store.show(id).await;
    assert_eq!(
        (&*message.summary.state, message.summary.dead_at_ms, message.dedup_key),
        ("pending", None, None)
    );
}

async fn requeued_messages_of_an_ordered_key_go_ahead_in_their_order(store: TestStore) {
    let mut published = store.publish(vec![draft(TOPIC).key("k"); 3]).await;
    let deliver = async |count| {
        let mut order = Vec::new();
        for _ in 0..count {
            let claims = store.claim_by_key(9, BLOCK).await;
            order.extend(ids(&claims));
            store.settle_one(&claims[0], Transition::Delivered).await;
        }
        order
    };
    assert_eq!(deliver(3).await, published);
    let replayed: Vec<Requeue> = published.iter().rev().copied().map(requeue_of).collect();
    published.push(store.publish_one(draft(TOPIC).key("k")).await);

    requeue(&store, &replayed).await;

    assert_eq!(deliver(4).await, published);
}

async fn a_copy_is_inserted_once_and_only_while_its_original_exists(store: TestStore) {
    let original =
        draft(TOPIC).key("k").headers(&[("a", "b")]).binary(&[0, 255], "application/x-test");
    let id = store.publish_one(original.dedup_key("d").expires(MINUTE)).await;
    deliver_all(&store).await;
    store.age(MINUTE * 2).await;
    let header = ("x".to_owned(), "é'\\\"🙂".to_owned());
    let copy = |number: u128, original, key: Option<&str>| NewCopy {
        id: MessageId(Uuid::from_u128(number << 64)),
        original,
        topic: COPIES.into(),
        key: key.map(Into::into),
        headers: vec![header.clone()],
        after: Duration::ZERO,
    };
    let copies =
        [copy(2, id, None), copy(1, id, Some("007")), copy(3, MessageId(Uuid::max()), None)];
    let replays = &store.admin;

    let counts = [
        replays.insert_copies(&copies).await.unwrap(),
        replays.insert_copies(&copies).await.unwrap(),
    ];

    assert_eq!(counts, [2, 0]);
    let mut facts = replays.replay_facts(&copies.each_ref().map(|copy| copy.id)).await.unwrap();
    facts.sort_by_key(|facts| facts.seq);
    assert_eq!(Vec::from_iter(facts.iter().map(|facts| facts.id)), [copies[0].id, copies[1].id]);
    assert!(
        facts[0].headers.contains(&header) && facts[0].headers.contains(&("a".into(), "b".into()))
    );
    let first = store.show(copies[0].id).await.summary;
    let second = store.show(copies[1].id).await.summary;
    assert_eq!(
        (first.key.as_deref(), second.key.as_deref(), first.expires_at_ms),
        (Some("k"), Some("007"), None)
    );
    assert_eq!(first.created_at_ms, store.show(id).await.summary.created_at_ms);
    let claims =
        store.outbox.claim_oldest(&[lane(COPIES, 9)], LEASE, LAPSES_MAX).await.unwrap().claims;
    assert_eq!(
        Vec::from_iter(claims.iter().map(|claim| claim.message.payload.as_bytes())),
        [[0, 255]; 2]
    );
}

async fn a_message_is_either_purged_or_requeued(store: TestStore) {
    let published = store.publish(vec![draft(TOPIC); 200]).await;
    deliver_all(&store).await;
    store.age(MINUTE).await;
    let other = store.another_relay().await;
    let purge = async {
        let mut purged = 0;
        for _ in 0..20 {
            purged += other.admin.purge(Finished::Delivered, Duration::ZERO, 10).await.unwrap();
        }
        purged
    };
    let replay = async {
        let mut requeued = 0;
        for batch in published.chunks(10) {
            requeued +=
                requeue(&store, &Vec::from_iter(batch.iter().copied().map(requeue_of))).await;
        }
        requeued
    };

    let (purged, requeued) = tokio::join!(purge, replay);

    assert_eq!(purged + requeued, 200);
    assert_eq!(store.claim(1000).await.len() as u64, requeued);
}

async fn a_discard_undoes_a_replay_that_has_had_no_attempt(store: TestStore) {
    let published = store.publish_keyed(&["failed", "waiting"]).await;
    deliver_all(&store).await;
    let delivered = store.show(published[1]).await.summary;
    let requeue_of =
        |id, after| Requeue { id, state: State::Delivered, frees_dedup_key: false, after };
    requeue(&store, &[requeue_of(published[0], Duration::ZERO), requeue_of(published[1], LEASE)])
        .await;
    store.settle_one(&store.claim_one().await, retry(LEASE)).await;

    assert_eq!(
        store.admin.discard(&outboxd_store::Selection::Ids(published.clone()), 9).await.unwrap(),
        2
    );

    let restored = store.show(published[1]).await.summary;
    assert_eq!((&*restored.state, restored.attempts, restored.reason), ("delivered", 1, None));
    assert!(restored.delivered_at_ms.unwrap().abs_diff(delivered.delivered_at_ms.unwrap()) <= 1);
    assert_eq!(store.state_of(published[0]).await, State::Dead);
}

async fn a_redriven_message_keeps_its_delay_but_not_its_backoff(store: TestStore) {
    let published = store.publish(vec![draft(TOPIC), draft(TOPIC).delay(MINUTE)]).await;
    store.settle_one(&store.claim_one().await, retry(MINUTE)).await;
    let both = outboxd_store::Selection::Ids(published.clone());
    store.admin.discard(&both, 2).await.unwrap();

    assert_eq!(store.admin.redrive(&both, 2, Duration::ZERO, Duration::ZERO).await.unwrap(), 2);

    assert_eq!(ids(&store.claim(2).await), [published[0]]);
    store.age(MINUTE).await;
    assert!(ids(&store.claim(2).await).contains(&published[1]));
}
