//! Cancel and replace apply to subscribers' and endpoints' copies as they do to an owner's
//! messages.

use std::time::Duration;

use outboxd_core::{
    Claim, Draft, EndpointCopy, FollowUp, Lineage, MessageId, Original, Settlement, Transition,
};
use outboxd_fakes::Shortcuts as _;

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, ids, lane, on_every_store, retry, settlement,
};
use crate::cancel::{COPIES, MINUTE, claim_copies, fan_out, undelivered_ids};

const ENDPOINT_COPIES: &str = "crm/@endpoints";

on_every_store! {
    a_cancel_counts_and_deletes_the_endpoint_copies_of_its_topic_and_key
    endpoint_copies_of_a_cancelled_copy_in_flight_are_never_claimed
    a_replace_deletes_dead_copies_and_a_cancel_leaves_them
    each_copy_of_a_version_at_its_maximum_wait_gets_one_attempt_however_late
    a_lagging_endpoint_keeps_one_version_at_its_maximum_wait_for_each_key
    a_cancelled_or_replaced_original_expires_so_that_a_replay_skips_it
    a_cancel_ends_the_series_of_a_message_in_flight_and_leaves_its_other_follow_ups
    the_store_reports_which_messages_in_flight_are_cancelled
}

async fn claim_topic(store: &TestStore, topic: &str) -> Vec<Claim> {
    store.outbox.claim_oldest(&[lane(topic, 9)], LEASE, LAPSES_MAX).await.unwrap().claims
}

async fn deliver(store: &TestStore, claim: &Claim, follow_ups: Vec<FollowUp>) {
    store
        .outbox
        .settle(&[Settlement { follow_ups, ..settlement(claim, Transition::Delivered) }])
        .await
        .unwrap();
}

/// Copies an original or a subscriber's copy for two endpoints.
async fn copy_for_endpoints(store: &TestStore, claim: &Claim) {
    let message = &claim.message;
    let id = claim.message.id.to_string();
    let of = Lineage::of(message).original();
    let original =
        of.unwrap_or(Original { id: &id, topic: &message.topic, key: message.key.as_deref() });
    let copy =
        |endpoint| EndpointCopy::new("crm", endpoint, "acme", original).via(of.map(|_| message.id));
    deliver(store, claim, ["ep_1", "ep_2"].map(copy).map(FollowUp::EndpointCopy).into()).await;
}

async fn replace(store: &TestStore, max_wait: Option<Duration>) -> MessageId {
    store.replace("a", draft(TOPIC), max_wait).await.unwrap()
}

async fn a_cancel_counts_and_deletes_the_endpoint_copies_of_its_topic_and_key(store: TestStore) {
    for (topic, key) in [(TOPIC, "b"), ("other", "a")] {
        store.publish_one(draft(topic).key(key)).await;
        copy_for_endpoints(&store, &claim_topic(&store, topic).await[0]).await;
    }
    let others = undelivered_ids(&store).await;
    for by_id in [false, true] {
        let id = store.publish_keyed(&["a"]).await[0];
        copy_for_endpoints(&store, &store.claim_one().await).await;

        let found = if by_id { store.cancel_id(id).await } else { store.cancel(TOPIC, "a").await };

        assert_eq!(
            (found.unwrap(), undelivered_ids(&store).await),
            ([2, 0, 0], others.clone()),
            "by ID: {by_id}"
        );
    }
}

async fn endpoint_copies_of_a_cancelled_copy_in_flight_are_never_claimed(store: TestStore) {
    for way in ["key", "ID", "replace"] {
        let id = replace(&store, None).await;
        deliver(&store, &store.claim_one().await, vec![FollowUp::Copy { topic: COPIES[0].into() }])
            .await;
        let in_flight = claim_copies(&store).await;
        match way {
            "key" => assert_eq!(store.cancel(TOPIC, "a").await.unwrap(), [0, 0, 1]),
            "ID" => assert_eq!(store.cancel_id(id).await.unwrap(), [0, 0, 1]),
            _ => assert_eq!(store.cancel_id(replace(&store, None).await).await.unwrap(), [1, 0, 0]),
        }
        store.complete_cancellations().await;

        copy_for_endpoints(&store, &in_flight[0]).await;

        assert_eq!(claim_topic(&store, ENDPOINT_COPIES).await, [], "{way}");
        store.complete_cancellations().await;
        assert_eq!(undelivered_ids(&store).await, [], "{way}");
    }
}

async fn a_replace_deletes_dead_copies_and_a_cancel_leaves_them(store: TestStore) {
    replace(&store, None).await;
    store.outbox.settle(&[fan_out(&store.claim_one().await)]).await.unwrap();
    let copies = claim_copies(&store).await;
    copy_for_endpoints(&store, &copies[0]).await;
    for claim in claim_topic(&store, ENDPOINT_COPIES).await.iter().chain(&copies[1..]) {
        store.settle_one(claim, dead()).await;
    }
    store.cancel(TOPIC, "a").await.unwrap();
    store.complete_cancellations().await;
    assert_eq!(undelivered_ids(&store).await.len(), 3);

    let latest = replace(&store, None).await;

    store.complete_cancellations().await;
    assert_eq!(undelivered_ids(&store).await, [latest]);
}

async fn each_copy_of_a_version_at_its_maximum_wait_gets_one_attempt_however_late(
    store: TestStore,
) {
    replace(&store, Some(Duration::ZERO)).await;
    store.outbox.settle(&[fan_out(&store.claim_one().await)]).await.unwrap();
    let failed = claim_topic(&store, COPIES[0]).await;
    store.settle_one(&failed[0], retry(Duration::ZERO)).await;

    replace(&store, Some(Duration::ZERO)).await;
    assert_eq!(claim_topic(&store, COPIES[0]).await, []);
    store.settle_one(&store.claim_one().await, Transition::Delivered).await;
    let latest = replace(&store, None).await;
    store.complete_cancellations().await;

    let lagging = claim_copies(&store).await;
    assert_eq!(Vec::from_iter(lagging.iter().map(|claim| &*claim.message.topic)), [COPIES[1]]);
    store.settle_one(&lagging[0], retry(Duration::ZERO)).await;
    assert_eq!(claim_copies(&store).await, []);
    store.complete_cancellations().await;
    assert_eq!(undelivered_ids(&store).await, [latest]);
}

async fn a_lagging_endpoint_keeps_one_version_at_its_maximum_wait_for_each_key(store: TestStore) {
    let mut versions = Vec::new();
    for key in ["a", "b"].repeat(4) {
        versions.push(store.replace(key, draft(TOPIC), Some(Duration::ZERO)).await.unwrap());
        copy_for_endpoints(&store, &store.claim_one().await).await;
        store.complete_cancellations().await;
    }

    let waiting = claim_topic(&store, ENDPOINT_COPIES).await;

    let original =
        |claim: &Claim| Lineage::of(&claim.message).original().unwrap().message_id().unwrap();
    let mut positions = Vec::from_iter(
        waiting.iter().map(|claim| versions.iter().position(|id| *id == original(claim))),
    );
    positions.sort();
    assert_eq!(positions, [0, 0, 1, 1, 6, 6, 7, 7].map(Some));
}

async fn a_cancelled_or_replaced_original_expires_so_that_a_replay_skips_it(store: TestStore) {
    let mut originals = Vec::new();
    for key in ["replaced", "cancelled", "by ID", "kept"] {
        originals.push(store.replace(key, draft(TOPIC), None).await.unwrap());
        store.outbox.settle(&[fan_out(&store.claim_one().await)]).await.unwrap();
    }

    store.replace("replaced", draft(TOPIC), None).await.unwrap();
    store.cancel(TOPIC, "cancelled").await.unwrap();
    store.cancel_id(originals[2]).await.unwrap();

    for moment in ["before a relay completes the cancellations", "afterwards"] {
        for (id, is_expired) in originals.iter().zip([true, true, true, false]) {
            let facts = store.admin.replay_facts(&[*id]).await.unwrap();
            assert_eq!(facts[0].is_expired, is_expired, "{moment}");
        }
        store.complete_cancellations().await;
    }
}

async fn a_cancel_ends_the_series_of_a_message_in_flight_and_leaves_its_other_follow_ups(
    store: TestStore,
) {
    let follow_up = |cause: &Claim, topic: &str, delay| {
        let draft = Draft {
            topic: topic.into(),
            key: Some("a".into()),
            payload: "1".into(),
            delay,
            ..Draft::default()
        };
        FollowUp::New(draft.caused_by(&cause.message, 9).unwrap())
    };
    store.publish_keyed(&["a"]).await;
    let first = store.claim_one().await;
    deliver(&store, &first, vec![follow_up(&first, TOPIC, Duration::ZERO)]).await;
    let second = store.claim_one().await;
    assert_eq!(store.cancel(TOPIC, "a").await.unwrap(), [0, 0, 1]);
    store.complete_cancellations().await;

    let next = [(TOPIC, Duration::ZERO), (TOPIC, MINUTE), ("write-back", Duration::ZERO)];
    deliver(&store, &second, next.map(|(topic, delay)| follow_up(&second, topic, delay)).into())
        .await;

    let new_series = store.publish_keyed(&["a"]).await;
    assert_eq!(ids(&store.claim(9).await), new_series);
    store.complete_cancellations().await;
    assert_eq!(
        (claim_topic(&store, "write-back").await.len(), undelivered_ids(&store).await.len()),
        (1, 2)
    );
}

async fn the_store_reports_which_messages_in_flight_are_cancelled(store: TestStore) {
    let cancelled = store.publish_keyed(&["cancelled", "kept"]).await[0];
    replace(&store, Some(Duration::ZERO)).await;
    let in_flight = ids(&store.claim(9).await);

    store.cancel(TOPIC, "cancelled").await.unwrap();
    replace(&store, None).await;

    assert_eq!(store.outbox.cancelled(&in_flight).await.unwrap(), [cancelled]);
}
