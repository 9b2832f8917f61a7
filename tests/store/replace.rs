//! Replace keys: a new message supersedes the earlier ones with the same key.

use std::time::Duration;

use outboxd_core::{Lane, MessageId, Transition};
use outboxd_fakes::Shortcuts as _;

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, ids, on_every_store, retry,
};
use crate::cancel::{COPIES, MINUTE, claim_copies, fan_out, undelivered_ids};
use crate::keys::BLOCK;

on_every_store! {
    a_replacement_is_a_new_message_and_supersedes_only_its_replace_key
    a_delay_starts_again_with_each_replacement
    a_message_that_reaches_its_maximum_wait_is_not_replaced_before_its_first_attempt
    a_replacement_without_a_delay_keeps_its_place_in_the_queue
    a_message_in_flight_finishes_first_and_is_not_retried
    a_replacement_unblocks_a_key_whose_head_waits_or_is_dead
    a_message_past_its_maximum_wait_that_fails_does_not_block_the_latest
    a_replacement_unblocks_a_subscriber_whose_copy_is_dead
    a_replacement_supersedes_waiting_copies
    a_replace_key_is_purged_only_after_its_message_is_finished
}

async fn replace(store: &TestStore, delay: u32, max_wait: Option<u32>) -> MessageId {
    store
        .replace("r", draft(TOPIC).delay(MINUTE * delay), max_wait.map(|minutes| MINUTE * minutes))
        .await
        .unwrap()
}

async fn a_replacement_is_a_new_message_and_supersedes_only_its_replace_key(store: TestStore) {
    store.publish_one(draft(TOPIC).key("r")).await;
    store.replace("r", draft("other"), None).await.unwrap();
    store.replace("R", draft(TOPIC).key("r"), None).await.unwrap();
    let first = store.replace("r", draft(TOPIC).payload("1"), None).await.unwrap();
    assert_eq!(store.show(first).await.summary.key.as_deref(), Some("r"));

    let latest =
        draft(TOPIC).payload("[2,  \"é\"]").key("tenant").headers(&[("a", "ß")]).expires(MINUTE);
    let latest = store.replace("r", latest, None).await.unwrap();

    let left = undelivered_ids(&store).await;
    assert!(left.len() == 4 && !left.contains(&first), "{left:?}");
    assert!(store.show(latest).await.summary.expires_at_ms.is_some());
    let message =
        store.claim(9).await.into_iter().find(|claim| claim.message.id == latest).unwrap().message;
    assert_eq!(
        (message.payload.as_bytes(), message.key.as_deref()),
        ("[2,  \"é\"]".as_bytes(), Some("tenant"))
    );
    assert_eq!(Vec::from_iter(message.shown_headers()), [&("a".to_owned(), "ß".to_owned())]);
}

async fn a_delay_starts_again_with_each_replacement(store: TestStore) {
    let mut latest = Vec::new();
    for _ in 0..4 {
        latest = vec![replace(&store, 3, None).await];
        store.age(MINUTE * 2).await;
        assert_eq!(store.claim(9).await, []);
    }

    store.age(MINUTE * 2).await;

    assert_eq!(ids(&store.claim(9).await), latest);
}

async fn a_message_that_reaches_its_maximum_wait_is_not_replaced_before_its_first_attempt(
    store: TestStore,
) {
    let mut overdue = Vec::new();
    for _ in 0..3 {
        assert_eq!(store.claim(9).await, []);
        overdue = vec![replace(&store, 3, Some(5)).await];
        store.age(MINUTE * 2).await;
    }

    replace(&store, 3, Some(5)).await;
    let latest = replace(&store, 3, Some(5)).await;

    store.complete_cancellations().await;
    let claims = store.claim(9).await;
    assert_eq!(ids(&claims), overdue);
    // Once it has failed, it is superseded like any other.
    store.settle_one(&claims[0], retry(MINUTE)).await;
    assert!(undelivered_ids(&store).await.contains(&latest));
    let latest = replace(&store, 3, Some(5)).await;
    assert_eq!(undelivered_ids(&store).await, [latest]);
}

async fn a_replacement_without_a_delay_keeps_its_place_in_the_queue(store: TestStore) {
    replace(&store, 0, None).await;
    store.age(MINUTE).await;
    store.publish_one(draft(TOPIC)).await;
    store.age(MINUTE).await;

    let latest = replace(&store, 0, None).await;

    assert_eq!(store.claim_one().await.message.id, latest);
}

async fn a_message_in_flight_finishes_first_and_is_not_retried(store: TestStore) {
    for end in [Transition::Delivered, retry(Duration::ZERO), dead()] {
        replace(&store, 0, None).await;
        let in_flight = store.claim_by_key(9, BLOCK).await.remove(0);
        replace(&store, 0, None).await;
        let latest = replace(&store, 0, None).await;
        store.complete_cancellations().await;
        assert_eq!(store.claim_by_key(9, BLOCK).await, []);

        store.settle_one(&in_flight, end).await;
        store.complete_cancellations().await;

        let claims = store.claim_by_key(9, BLOCK).await;
        assert_eq!(ids(&claims), [latest]);
        store.settle_one(&claims[0], Transition::Delivered).await;
        assert_eq!(undelivered_ids(&store).await, []);
    }
}

async fn a_replacement_unblocks_a_key_whose_head_waits_or_is_dead(store: TestStore) {
    replace(&store, 0, None).await;
    let mut claims = store.claim_by_key(9, BLOCK).await;
    for end in [retry(MINUTE), dead()] {
        store.settle_one(&claims[0], end).await;

        let latest = replace(&store, 0, None).await;

        assert_eq!(undelivered_ids(&store).await, [latest]);
        store.complete_cancellations().await;
        claims = store.claim_by_key(9, BLOCK).await;
        assert_eq!(ids(&claims), [latest]);
    }
}

async fn a_message_past_its_maximum_wait_that_fails_does_not_block_the_latest(store: TestStore) {
    for end in [retry(MINUTE), dead()] {
        let spared = replace(&store, 3, Some(0)).await;
        let latest = replace(&store, 0, None).await;
        store.complete_cancellations().await;
        let claims = store.claim_by_key(9, BLOCK).await;
        assert_eq!(ids(&claims), [spared]);

        store.settle_one(&claims[0], end).await;

        store.complete_cancellations().await;
        let claims = store.claim_by_key(9, BLOCK).await;
        assert_eq!(ids(&claims), [latest]);
        store.settle_one(&claims[0], Transition::Delivered).await;
    }
}

async fn a_replacement_unblocks_a_subscriber_whose_copy_is_dead(store: TestStore) {
    let lanes = [Lane::new(COPIES[0], 9, BLOCK)];
    for payload in ["1", "2"] {
        store.replace("r", draft(TOPIC).payload(payload), None).await.unwrap();
        store.complete_cancellations().await;
        store.outbox.settle(&[fan_out(&store.claim_one().await)]).await.unwrap();

        let copies = store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.unwrap().claims;

        assert_eq!(copies[0].message.payload.as_bytes(), payload.as_bytes());
        store.settle_one(&copies[0], dead()).await;
    }
}

async fn a_replacement_supersedes_waiting_copies(store: TestStore) {
    for payload in ["1", "2", "3"] {
        store.replace("r", draft(TOPIC).payload(payload), None).await.unwrap();
        store.outbox.settle(&[fan_out(&store.claim_one().await)]).await.unwrap();
    }

    let copies = claim_copies(&store).await;

    assert_eq!(
        copies.iter().map(|copy| copy.message.payload.as_bytes()).collect::<Vec<_>>(),
        [b"3", b"3"]
    );
    store.complete_cancellations().await;
    assert_eq!(undelivered_ids(&store).await, ids(&copies));
}

async fn a_replace_key_is_purged_only_after_its_message_is_finished(store: TestStore) {
    replace(&store, 0, None).await;
    store.age(MINUTE * 2).await;
    assert_eq!(store.admin.purge_replacements(MINUTE, 9).await.unwrap(), 0);

    store.settle_one(&store.claim_one().await, Transition::Delivered).await;

    assert_eq!(store.admin.purge_replacements(MINUTE * 3, 9).await.unwrap(), 0);
    assert_eq!(store.admin.purge_replacements(MINUTE, 9).await.unwrap(), 1);
}

mod bad_input {
    use super::*;

    crate::backend::on_every_database! {
        an_invalid_replacement_gets_one_line_and_supersedes_nothing
    }

    async fn an_invalid_replacement_gets_one_line_and_supersedes_nothing(store: TestStore) {
        let first = replace(&store, 0, None).await;

        for (key, message, error) in [
            (
                "r",
                draft(TOPIC).dedup_key("d"),
                "a replace key cannot be combined with a dedup key; use one of them",
            ),
            ("", draft(TOPIC), "the replace key is empty"),
        ] {
            assert_eq!(store.replace(key, message, None).await.unwrap_err().to_string(), error);
        }
        // These databases keep what a failed statement has done so far, or can be told to skip an
        // invalid row.
        if store.is_mysql() {
            let call = format!(
                "begin; call outbox_replace('{TOPIC}', 'r', '{{', null, null, null, null, null)"
            );
            assert!(store.execute(&call).await.is_err());
            store.execute("commit").await.unwrap();
        } else if store.options.url.starts_with("sqlite") {
            let insert = format!(
                "insert or ignore into outbox_replace (topic, replace_key, payload) values ('{TOPIC}', 'r', '{{')"
            );
            assert!(store.execute(&insert).await.is_err());
        } else {
            let call = format!("select outbox_replace('{TOPIC}', 'r', '1', dedup_key => 'd')");
            assert!(
                store.execute(&call).await.unwrap_err().to_string().contains("cannot be combined")
            );
        }

        store.complete_cancellations().await;
        assert_eq!(ids(&store.claim(9).await), [first]);
    }
}
