//! What the store records and looks up for plugin deploys: proofs that a version has delivered, the
//! backlog of a key, and messages without an attempt.

use std::time::Duration;

use outboxd_core::KeyBacklog::{Empty, MayHaveKey, OtherKeys};
use outboxd_core::{MessageId, Transition};

use crate::backend::{TOPIC, TestStore, dead, draft, on_every_database, retry};
use crate::keys::BLOCK;

const MINUTE: Duration = Duration::from_secs(60);
const EARLIER: MessageId = MessageId(uuid::Uuid::nil());
const LATER: MessageId = MessageId(uuid::Uuid::max());

on_every_database! {
    each_plugin_keeps_its_latest_proofs_and_nothing_else_reads_them
    a_key_has_a_backlog_until_its_last_message_has_ended
    a_backlog_that_is_too_long_to_read_may_have_any_key
    unattempted_messages_are_the_recent_ones_that_no_plugin_has_seen
}

async fn each_plugin_keeps_its_latest_proofs_and_nothing_else_reads_them(store: TestStore) {
    let deploys = store.admin.deploys().unwrap();
    deploys.add_proof("mail", "m").await.unwrap();
    for id in ["g", "f", "e", "d", "c", "b", "a", "a"] {
        deploys.add_proof("crm", id).await.unwrap();
    }

    assert_eq!(store.admin.complete_cancellations(100).await.unwrap(), 0);
    assert!(
        store.admin.environments().await.unwrap().is_empty()
            && store.admin.stats().await.unwrap().is_empty()
    );
    store.admin.stamp(None).await.unwrap();
    let mut proofs = deploys.proofs().await.unwrap();
    proofs.sort();
    assert_eq!(proofs, ["a", "b", "c", "d", "e", "m"]);
}

async fn a_key_has_a_backlog_until_its_last_message_has_ended(store: TestStore) {
    let deploys = store.admin.deploys().unwrap();
    let backlogs = async || {
        [
            deploys.key_backlog(TOPIC, "a", LATER).await.unwrap(),
            deploys.key_backlog(TOPIC, "b", LATER).await.unwrap(),
        ]
    };
    store
        .publish(vec![draft(TOPIC).key("a"), draft(TOPIC).key("a"), draft("other").key("b")])
        .await;

    for transition in [Transition::Delivered, dead()] {
        assert_eq!(backlogs().await, [MayHaveKey, OtherKeys]);
        let claims = store.claim_by_key(10, BLOCK).await;
        assert_eq!(backlogs().await, [MayHaveKey, OtherKeys]);
        assert_eq!(deploys.key_backlog(TOPIC, "a", EARLIER).await.unwrap(), OtherKeys);
        store.settle_one(&claims[0], transition).await;
    }

    assert_eq!(backlogs().await, [MayHaveKey, OtherKeys], "the dead letter blocks its key");
    store.admin.skip_key(TOPIC, "a").await.unwrap();
    assert_eq!(backlogs().await, [Empty; 2]);
}

async fn a_backlog_that_is_too_long_to_read_may_have_any_key(store: TestStore) {
    store.publish(vec![draft(TOPIC).key("a"); 1000]).await;

    assert_eq!(
        store.admin.deploys().unwrap().key_backlog(TOPIC, "b", LATER).await.unwrap(),
        MayHaveKey
    );
}

async fn unattempted_messages_are_the_recent_ones_that_no_plugin_has_seen(store: TestStore) {
    store.publish(vec![draft(TOPIC).key("a"); 2]).await;
    store.age(2 * MINUTE).await;
    let held = store.publish_one(draft(TOPIC).key("a")).await;
    store.settle_one(&store.claim_by_key(10, BLOCK).await[0], retry(Duration::ZERO)).await;
    let pending =
        store.publish(vec![draft(TOPIC), draft(TOPIC).delay(MINUTE), draft("other")]).await[0];

    let untried =
        store.admin.deploys().unwrap().unattempted_messages(TOPIC, MINUTE, 10).await.unwrap();

    assert_eq!(untried, [held.min(pending), held.max(pending)]);
}
