//! What a handler writes besides its result: follow-ups, copies and checkpoints.

use std::time::Duration;

use outboxd_core::{
    CHECKPOINT_BYTES_MAX, Checkpoint, Claim, Draft, FollowUp, LeaseStatus, Settlement, State,
    Transition,
};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Finished, OnDelivered, Selection};

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, held, lane, on_every_store, retry, settlement,
};
use crate::keys::BLOCK;

const MINUTE: Duration = Duration::from_secs(60);
const PAYLOAD: &str = "{\"b\": 1.10,  \"a\": \"é'\\\\ 🙂\"}";
const NEXT: &str = "mail/order.created";

on_every_store! {
    a_follow_up_arrives_as_its_handler_wrote_it
    a_copy_is_its_original_under_another_topic_and_id
    a_message_that_is_deleted_leaves_its_follow_ups
    a_dedup_key_lasts_for_each_subscriber_until_its_copy_is_delivered
    a_copy_that_has_ended_or_expired_suppresses_no_new_one
    a_retry_and_a_dead_letter_publish_nothing
    a_lost_lease_publishes_nothing_and_a_lease_publishes_once
    follow_ups_of_one_key_keep_their_order
    a_batch_publishes_thousands_of_follow_ups_and_large_ones
    a_checkpoint_survives_retries_lease_expiries_and_a_redrive
    a_lost_lease_neither_saves_nor_loads_a_checkpoint
}

mod tables {
    use super::*;

    crate::backend::on_every_database! {
        a_refused_follow_up_leaves_its_message_unsettled_and_the_others_unpublished
        a_checkpoint_is_cleared_when_its_message_is_delivered
    }

    async fn a_refused_follow_up_leaves_its_message_unsettled_and_the_others_unpublished(
        store: TestStore,
    ) {
        let claim = claimed(&store).await;

        let settled = store
            .outbox
            .settle(&[settlement_with(
                &claim,
                Transition::Delivered,
                vec![copy(), new_message("", "{}")],
            )])
            .await;

        assert!(settled.as_ref().is_err_and(|error| error.is_refused()), "{settled:?}");
        assert_eq!(store.state_of(claim.message.id).await, State::Processing);
        assert_eq!(claim_follow_ups(&store).await, []);
    }

    async fn a_checkpoint_is_cleared_when_its_message_is_delivered(store: TestStore) {
        let claims = [claimed(&store).await, claimed(&store).await];
        for (claim, transition) in claims.iter().zip([Transition::Delivered, dead()]) {
            store.outbox.save(held(claim), &checkpoint(1)).await.unwrap();

            settle(&store, settlement_with(claim, transition, vec![])).await;
        }

        assert_eq!(
            store.execute("delete from outbox where checkpoint is not null").await.unwrap(),
            1
        );
        assert_eq!(store.state_of(claims[0].message.id).await, State::Delivered);
    }
}

fn new_message(topic: &str, payload: &str) -> FollowUp {
    FollowUp::New(Draft {
        topic: topic.into(),
        key: Some("k".into()),
        payload: payload.into(),
        ..Draft::default()
    })
}

fn copy() -> FollowUp {
    FollowUp::Copy { topic: NEXT.into() }
}

fn checkpoint(step: u32) -> Checkpoint {
    Checkpoint { step, bytes: (0..=255).cycle().take(CHECKPOINT_BYTES_MAX).collect() }
}

fn settlement_with(claim: &Claim, transition: Transition, follow_ups: Vec<FollowUp>) -> Settlement {
    Settlement { follow_ups, has_checkpoint: true, ..settlement(claim, transition) }
}

async fn claimed(store: &TestStore) -> Claim {
    store.publish_one(draft(TOPIC)).await;
    store.claim_one().await
}

async fn settle(store: &TestStore, settlement: Settlement) -> LeaseStatus {
    crate::backend::write(&*store.outbox, &[settlement]).await[0]
}

/// Claims the follow-ups that are due.
async fn claim_follow_ups(store: &TestStore) -> Vec<Claim> {
    store.outbox.claim_oldest(&[lane(NEXT, 2048)], LEASE, LAPSES_MAX).await.unwrap().claims
}

async fn a_follow_up_arrives_as_its_handler_wrote_it(store: TestStore) {
    let claim = claimed(&store).await;
    let header = ("a\"b".to_owned(), "ü\n".to_owned());
    let headers = [header.clone()].into();
    let draft = Draft {
        topic: NEXT.into(),
        key: Some("007".into()),
        payload: PAYLOAD.into(),
        headers,
        delay: MINUTE,
    };
    let never = Draft { delay: Duration::MAX, key: None, ..draft.clone() };

    settle(
        &store,
        settlement_with(
            &claim,
            Transition::Delivered,
            vec![FollowUp::New(draft), FollowUp::New(never)],
        ),
    )
    .await;

    assert_eq!(claim_follow_ups(&store).await, []);
    store.age(MINUTE).await;
    let [Claim { message, .. }] = &claim_follow_ups(&store).await[..] else { panic!("one is due") };
    assert_eq!(
        (message.key.as_deref(), message.payload.as_bytes()),
        (Some("007"), PAYLOAD.as_bytes())
    );
    assert_eq!(message.headers, [header]);
    assert_eq!(
        store.admin.missing_privileges(outboxd_store::Feature::FollowUps).await.unwrap(),
        None
    );
}

async fn a_copy_is_its_original_under_another_topic_and_id(store: TestStore) {
    let original = draft(TOPIC)
        .key("k")
        .payload(PAYLOAD)
        .headers(&[("a", "b")])
        .dedup_key("d")
        .expires(MINUTE * 9);
    let id = store.publish_one(original).await;
    store.age(MINUTE).await;
    let claim = store.claim_one().await;

    settle(&store, settlement_with(&claim, Transition::Delivered, vec![copy()])).await;

    let [Claim { message, attempt, .. }] = &claim_follow_ups(&store).await[..] else {
        panic!("one copy")
    };
    assert_eq!(
        (message.key.as_deref(), message.payload.as_bytes(), attempt.0),
        (Some("k"), PAYLOAD.as_bytes(), 1)
    );
    assert_eq!(
        Vec::from_iter(message.shown_headers().cloned()),
        [("a".into(), "b".into()), ("outboxd-original".into(), id.to_string())]
    );
    let copy = store.show(message.id).await.summary;
    let original = store.show(id).await.summary;
    assert_eq!(
        (copy.created_at_ms, copy.expires_at_ms),
        (original.created_at_ms, original.expires_at_ms)
    );
    assert_eq!(original.state, "delivered");
}

async fn a_message_that_is_deleted_leaves_its_follow_ups(store: TestStore) {
    let store = store.reconnect(|options| options.on_delivered = OnDelivered::Delete).await;
    let claim = claimed(&store).await;

    settle(
        &store,
        settlement_with(&claim, Transition::Delivered, vec![copy(), new_message(NEXT, "1")]),
    )
    .await;

    assert!(store.admin.show(claim.message.id).await.unwrap().is_none());
    assert_eq!(claim_follow_ups(&store).await.len(), 2);
}

/// Publishes an event with a dedup key, copies it for two subscribers and deletes the original.
async fn fan_out(store: &TestStore, payload: &str) {
    store.publish_one(draft(TOPIC).payload(payload).dedup_key("order-7").expires(MINUTE * 9)).await;
    let copies = vec![copy(), FollowUp::Copy { topic: "lake/order.created".into() }];
    assert_eq!(
        settle(store, settlement_with(&store.claim_one().await, Transition::Delivered, copies))
            .await,
        LeaseStatus::Held
    );
    store.admin.purge(Finished::Delivered, Duration::ZERO, 9).await.unwrap();
}

fn payloads(claims: &[Claim]) -> String {
    let mut payloads: Vec<_> = claims
        .iter()
        .map(|claim| String::from_utf8_lossy(claim.message.payload.as_bytes()))
        .collect();
    payloads.sort();
    payloads.join(" ")
}

async fn a_dedup_key_lasts_for_each_subscriber_until_its_copy_is_delivered(store: TestStore) {
    let store = store.reconnect(|options| options.on_delivered = OnDelivered::Delete).await;
    fan_out(&store, "1").await;
    fan_out(&store, "2").await;
    let first = claim_follow_ups(&store).await;
    assert_eq!(payloads(&first), "1");

    store.settle_one(&first[0], Transition::Delivered).await;
    fan_out(&store, "3").await;

    assert_eq!(payloads(&claim_follow_ups(&store).await), "3");
    let lake = store
        .outbox
        .claim_oldest(&[lane("lake/order.created", 9)], LEASE, LAPSES_MAX)
        .await
        .unwrap();
    assert_eq!(payloads(&lake.claims), "1");
}

async fn a_copy_that_has_ended_or_expired_suppresses_no_new_one(store: TestStore) {
    fan_out(&store, "1").await;
    let first = claim_follow_ups(&store).await.remove(0);
    store.settle_one(&first, dead()).await;
    fan_out(&store, "2").await;
    let second = claim_follow_ups(&store).await.remove(0);
    store.publish_one(draft(TOPIC).payload("3").dedup_key("order-7").expires(MINUTE)).await;
    store.settle_one(&second, Transition::Delivered).await;
    settle(&store, settlement_with(&store.claim_one().await, Transition::Delivered, vec![copy()]))
        .await;
    store.age(MINUTE * 2).await;
    store.admin.purge(Finished::Delivered, Duration::ZERO, 9).await.unwrap();

    fan_out(&store, "4").await;
    fan_out(&store, "5").await;
    store
        .admin
        .redrive(&Selection::Ids(vec![first.message.id]), 1, Duration::ZERO, Duration::ZERO)
        .await
        .unwrap();

    assert_eq!(payloads(&[second]), "2");
    assert_eq!(payloads(&claim_follow_ups(&store).await), "1 3 4");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_postgres_table_whose_dedup_keys_are_short_and_unique_by_themselves_takes_every_copy() {
    let store = TestStore::postgres().await;
    store
        .execute("alter table outbox alter dedup_key type varchar(36), add unique (dedup_key)")
        .await
        .unwrap();

    fan_out(&store, "1").await;
    fan_out(&store, "2").await;

    assert_eq!(store.execute("delete from outbox where state = 'pending'").await.unwrap(), 2);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_postgres_table_whose_dedup_keys_are_too_short_for_a_digest_takes_copies_without_one() {
    let store = TestStore::postgres().await;
    store.execute("alter table outbox alter dedup_key type varchar(31)").await.unwrap();

    fan_out(&store, "1").await;

    assert_eq!(
        store
            .execute("delete from outbox where state = 'pending' and dedup_key is null")
            .await
            .unwrap(),
        2
    );
}

async fn a_retry_and_a_dead_letter_publish_nothing(store: TestStore) {
    for transition in [retry(MINUTE), dead()] {
        let claim = claimed(&store).await;

        assert_eq!(
            settle(
                &store,
                settlement_with(&claim, transition, vec![copy(), new_message(NEXT, "1")])
            )
            .await,
            LeaseStatus::Held
        );
    }

    assert_eq!(claim_follow_ups(&store).await, []);
}

async fn a_lost_lease_publishes_nothing_and_a_lease_publishes_once(store: TestStore) {
    let stale = claimed(&store).await;
    store.age(LEASE * 2).await;
    let fresh = store.claim_one().await;

    for (claim, status, published) in [
        (&stale, LeaseStatus::Lost, 0),
        (&fresh, LeaseStatus::Held, 2),
        (&fresh, LeaseStatus::Lost, 0),
    ] {
        assert_eq!(
            settle(
                &store,
                settlement_with(claim, Transition::Delivered, vec![copy(), new_message(NEXT, "1")])
            )
            .await,
            status
        );
        assert_eq!(claim_follow_ups(&store).await.len(), published);
    }
}

async fn follow_ups_of_one_key_keep_their_order(store: TestStore) {
    store.publish_one(draft(TOPIC).key("k")).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    let payloads: Vec<String> = (0..12).map(|number| number.to_string()).collect();

    let follow_ups = payloads.iter().map(|payload| new_message(TOPIC, payload)).collect();
    settle(&store, settlement_with(&claims[0], Transition::Delivered, follow_ups)).await;

    for payload in payloads {
        let [claim] = &store.claim_by_key(9, BLOCK).await[..] else {
            panic!("{payload} does not come alone")
        };
        assert_eq!(claim.message.payload.as_bytes(), payload.as_bytes());
        store.settle_one(claim, Transition::Delivered).await;
    }
}

async fn a_batch_publishes_thousands_of_follow_ups_and_large_ones(store: TestStore) {
    let store = store.reconnect(|options| options.statement_timeout = MINUTE).await;
    store.publish(vec![draft(TOPIC); 500]).await;
    let follow_ups = vec![copy(), copy(), new_message(NEXT, "1"), new_message(NEXT, "2")];
    let claims = store.claim(500).await;
    let mut batch: Vec<_> = claims
        .iter()
        .map(|claim| settlement_with(claim, Transition::Delivered, follow_ups.clone()))
        .collect();
    batch[0].follow_ups.extend(vec![new_message(NEXT, &format!("{:?}", "\"".repeat(500_000))); 4]);

    let statuses = crate::backend::write(&*store.outbox, &batch).await;

    assert_eq!(statuses, [LeaseStatus::Held; 500]);
    assert_eq!(claim_follow_ups(&store).await.len(), 2004);
}

async fn a_checkpoint_survives_retries_lease_expiries_and_a_redrive(store: TestStore) {
    let first = claimed(&store).await;
    assert_eq!(store.outbox.saved(held(&first)).await.unwrap(), (LeaseStatus::Held, None));

    for step in [1, 2, 2] {
        assert_eq!(
            store.outbox.save(held(&first), &checkpoint(step)).await.unwrap(),
            LeaseStatus::Held
        );
    }
    store.age(LEASE * 2).await;
    for transition in [retry(Duration::ZERO), dead()] {
        settle(&store, settlement_with(&store.claim_one().await, transition, vec![])).await;
    }
    store
        .admin
        .redrive(&Selection::Ids(vec![first.message.id]), 1, Duration::ZERO, Duration::ZERO)
        .await
        .unwrap();

    let last = store.claim_one().await;
    assert_eq!(
        store.outbox.saved(held(&last)).await.unwrap(),
        (LeaseStatus::Held, Some(checkpoint(2)))
    );
}

async fn a_lost_lease_neither_saves_nor_loads_a_checkpoint(store: TestStore) {
    let stale = claimed(&store).await;
    store.age(LEASE * 2).await;
    let fresh = store.claim_one().await;
    store.outbox.save(held(&fresh), &checkpoint(2)).await.unwrap();

    assert_eq!(store.outbox.save(held(&stale), &checkpoint(1)).await.unwrap(), LeaseStatus::Lost);
    assert_eq!(
        settle(&store, settlement_with(&stale, Transition::Delivered, vec![])).await,
        LeaseStatus::Lost
    );

    assert_eq!(store.outbox.saved(held(&stale)).await.unwrap(), (LeaseStatus::Lost, None));
    assert_eq!(
        store.outbox.saved(held(&fresh)).await.unwrap(),
        (LeaseStatus::Held, Some(checkpoint(2)))
    );
}
