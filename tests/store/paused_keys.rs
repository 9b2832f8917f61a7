//! Keys that are paused: at the request of a target, a plugin or an operator, by the circuit
//! breaker, or by a rate limit. The type `KeyPause` describes such a pause.

use std::time::Duration;

use outboxd_core::{
    Claim, KEY_FAILURES_MAX, KeyPause, KeyPauseCause, Lane, LeaseStatus, Order, Settlement, State,
    Transition,
};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Changed, KeyFilter, KeyState};

use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, ids, on_every_store, retry, settlement};
use crate::keys::{BLOCK, SKIP, key_state};
use crate::limits::{MINUTE, TWO_PER_KEY};

on_every_store! {
    a_key_that_an_operator_pauses_is_not_claimed_until_it_is_resumed
    no_message_of_a_paused_limited_key_is_claimed
    a_key_continues_after_its_pause_while_another_of_its_calls_still_runs
    an_open_circuit_breaker_sends_one_probe_and_closes_when_it_succeeds
    a_failed_probe_keeps_the_circuit_breaker_open
    a_keys_consecutive_failures_are_stored_for_all_relays
    failures_of_concurrent_calls_count_as_one
    an_ordered_key_keeps_its_head_while_its_circuit_breaker_is_open
    messages_held_for_a_paused_key_do_not_make_their_topic_due
    an_operator_can_resume_a_limited_key_early
    results_of_a_key_that_are_settled_together_are_combined
    a_key_reports_the_cause_of_its_longest_pause
    topics_that_wait_only_for_a_per_key_rate_limit_are_listed
    a_fenced_settle_does_not_advance_a_key_whose_pause_has_ended
}

impl TestStore {
    /// Settles a failed call, records `failures` consecutive failures, and pauses the key for a
    /// minute.
    async fn fail(&self, claim: &Claim, failures: u32) {
        let rest = KeyPause {
            time: MINUTE,
            cause: Some(KeyPauseCause::Failures),
            failures: Some(failures),
        };
        self.settle_with(claim, retry(Duration::ZERO), rest).await;
    }
}

async fn no_message_of_a_paused_limited_key_is_claimed(store: TestStore) {
    let published = store.publish_keyed(&["a", "a", "a", "b"]).await;
    let lanes = [Lane::new(TOPIC, 1, TWO_PER_KEY)];
    let first = store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.unwrap().claims;
    assert_eq!(ids(&first), published[..1], "the second has its turn too, but is not claimed yet");

    let rest = KeyPause { time: MINUTE, cause: Some(KeyPauseCause::RetryAfter), failures: Some(0) };
    store.settle_with(&first[0], Transition::Delivered, rest).await;

    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), [published[3]]);
    assert_eq!(store.state_of(published[1]).await, State::Held);
    let paused = KeyFilter { topic: None, state: Some(KeyState::Paused) };
    let [key] = &store.admin.keys(&paused, 9).await.unwrap()[..] else { panic!("one key rests") };
    assert_eq!((key.key.as_str(), key.reason.as_deref(), key.depth), ("a", Some("retry-after"), 2));
    assert!(key.due_in_ms.is_some_and(|ms| (1..=60_000).contains(&ms)), "{key:?}");
    assert_eq!(store.admin.stats().await.unwrap()[0].resting_keys, 1);

    store.age(2 * MINUTE).await;
    assert_eq!(store.admin.stats().await.unwrap()[0].resting_keys, 0);

    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(ids(&claims)[..2], published[1..3]);
    assert_eq!(claims[0].attempt.0, 1, "rest spends no attempt");
}

async fn a_key_continues_after_its_pause_while_another_of_its_calls_still_runs(store: TestStore) {
    let published = store.publish_keyed(&["a"; 3]).await;
    let lanes = [Lane::new(TOPIC, 9, TWO_PER_KEY)];
    let claims = store.outbox.claim_oldest(&lanes, 10 * MINUTE, LAPSES_MAX).await.unwrap().claims;
    let rest = KeyPause { time: MINUTE, cause: Some(KeyPauseCause::Plugin), failures: Some(0) };
    store.settle_with(&claims[0], Transition::Delivered, rest).await;
    let late = store.publish_keyed(&["a"]).await;
    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, []);
    assert_eq!(store.state_of(late[0]).await, State::Held);

    store.age(2 * MINUTE).await;

    assert_eq!(store.outbox.due_topics().await.unwrap().topics.len(), 1, "somebody looks");
    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), published[2..]);
}

async fn an_open_circuit_breaker_sends_one_probe_and_closes_when_it_succeeds(store: TestStore) {
    let published = store.publish_keyed(&["a"; 4]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    store.settle_one(&claims[1], Transition::Delivered).await;
    store.fail(&claims[0], KEY_FAILURES_MAX).await;
    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, []);
    store.age(2 * MINUTE).await;

    let tries = store.claim_by_key(9, TWO_PER_KEY).await;

    assert_eq!((ids(&tries), tries[0].key_failures), (vec![published[3]], KEY_FAILURES_MAX));
    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, [], "one call tries it alone");
    store
        .settle_with(
            &tries[0],
            Transition::Delivered,
            KeyPause { failures: Some(0), ..KeyPause::default() },
        )
        .await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!((ids(&claims), claims[0].key_failures), (vec![published[0], published[2]], 0));
}

async fn a_failed_probe_keeps_the_circuit_breaker_open(store: TestStore) {
    store.publish_keyed(&["a"; 4]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    store.fail(&claims[0], KEY_FAILURES_MAX).await;
    store.fail(&claims[1], KEY_FAILURES_MAX).await;

    for failures in KEY_FAILURES_MAX + 1..KEY_FAILURES_MAX + 4 {
        assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, []);
        store.age(2 * MINUTE).await;
        let tries = store.claim_by_key(9, TWO_PER_KEY).await;
        assert_eq!((tries.len(), tries[0].key_failures), (1, failures - 1));
        store.fail(&tries[0], failures).await;
    }
}

async fn a_keys_consecutive_failures_are_stored_for_all_relays(store: TestStore) {
    store.publish_keyed(&["a"; 6]).await;
    let failed = |failures| KeyPause { failures: Some(failures), ..KeyPause::default() };
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    store.settle_with(&claims[0], retry(MINUTE), failed(1)).await;
    // This result says nothing about the target, so the count must not change.
    store.settle_with(&claims[1], retry(MINUTE), KeyPause::default()).await;

    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(claims.iter().map(|claim| claim.key_failures).collect::<Vec<_>>(), [1, 1]);
    store.settle_with(&claims[0], retry(MINUTE), failed(2)).await;
    store.settle_with(&claims[1], Transition::Delivered, failed(0)).await;

    assert!(store.claim_by_key(9, TWO_PER_KEY).await.iter().all(|claim| claim.key_failures == 0));
}

async fn failures_of_concurrent_calls_count_as_one(store: TestStore) {
    store.publish_keyed(&["a"; 3]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    for claim in &claims {
        let failures = Some(claim.key_failures + 1);
        store.settle_with(claim, retry(MINUTE), KeyPause { failures, ..KeyPause::default() }).await;
    }

    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await[0].key_failures, 1);
}

async fn an_ordered_key_keeps_its_head_while_its_circuit_breaker_is_open(store: TestStore) {
    let published = store.publish_keyed(&["a", "a"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    let rest = KeyPause {
        time: MINUTE,
        cause: Some(KeyPauseCause::Failures),
        failures: Some(KEY_FAILURES_MAX),
    };
    store.settle_with(&claims[0], retry(MINUTE), rest).await;

    assert_eq!(store.key_states().await, [key_state("a", KeyState::Paused, 1)]);
    assert_eq!(
        store.admin.keys(&KeyFilter::default(), 9).await.unwrap()[0].reason.as_deref(),
        Some("failures")
    );
    assert_eq!(store.admin.resume_key(TOPIC, "a").await.unwrap(), Changed::Yes);
    let again = store.claim_by_key(9, BLOCK).await;
    assert_eq!((ids(&again), again[0].key_failures), (published[..1].to_vec(), KEY_FAILURES_MAX));
}

async fn messages_held_for_a_paused_key_do_not_make_their_topic_due(store: TestStore) {
    store.publish_keyed(&["a"; 50]).await;
    let claims = store.claim_by_key(1, TWO_PER_KEY).await;
    store.fail(&claims[0], KEY_FAILURES_MAX).await;
    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, []);

    assert_eq!(store.outbox.due_topics().await.unwrap().topics, [], "nothing can start");
}

async fn an_operator_can_resume_a_limited_key_early(store: TestStore) {
    let published = store.publish_keyed(&["a"; 3]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    store
        .settle_with(
            &claims[0],
            Transition::Delivered,
            KeyPause { time: MINUTE, cause: Some(KeyPauseCause::Plugin), failures: Some(0) },
        )
        .await;
    assert_eq!(store.claim_by_key(9, TWO_PER_KEY).await, []);

    assert_eq!(store.admin.resume_key(TOPIC, "a").await.unwrap(), Changed::Yes);

    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), published[2..]);
    assert_eq!(store.admin.resume_key(TOPIC, "a").await.unwrap(), Changed::No);
}

async fn results_of_a_key_that_are_settled_together_are_combined(store: TestStore) {
    store.publish_keyed(&["a"; 4]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    let tells = |claim, time, cause, failures| {
        let rest = KeyPause { time, cause: Some(cause), failures: Some(failures) };
        Settlement { rest, ..settlement(claim, Transition::Delivered) }
    };

    let longer = tells(&claims[0], MINUTE, KeyPauseCause::Plugin, 0);
    let shorter = tells(&claims[1], MINUTE / 2, KeyPauseCause::RetryAfter, KEY_FAILURES_MAX);
    store.outbox.settle(&[longer, shorter]).await.unwrap();

    let keys = store.admin.keys(&KeyFilter::default(), 9).await.unwrap();
    assert_eq!(keys[0].reason.as_deref(), Some("plugin"), "the longest rest says why");
    store.age(2 * MINUTE).await;
    let next = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(
        next.iter().map(|claim| claim.key_failures).collect::<Vec<_>>(),
        [0, 0],
        "one success ends the row"
    );
}

async fn a_key_reports_the_cause_of_its_longest_pause(store: TestStore) {
    store.publish_keyed(&["a"; 3]).await;
    let claims = store.claim_by_key(9, TWO_PER_KEY).await;
    let rest = |time, cause| KeyPause { time, cause: Some(cause), failures: Some(0) };
    store
        .settle_with(&claims[0], Transition::Delivered, rest(MINUTE, KeyPauseCause::RetryAfter))
        .await;

    store
        .settle_with(&claims[1], Transition::Delivered, rest(MINUTE / 2, KeyPauseCause::Rate))
        .await;

    assert_eq!(
        store.admin.keys(&KeyFilter::default(), 9).await.unwrap()[0].reason.as_deref(),
        Some("retry-after")
    );
    assert_eq!(store.admin.stats().await.unwrap()[0].resting_keys, 1);
    assert_eq!(store.admin.spaced().await.unwrap(), []);
}

async fn topics_that_wait_only_for_a_per_key_rate_limit_are_listed(store: TestStore) {
    const ONE_PER_KEY: Order = Order::Limited { per_key: 1 };
    store.publish_keyed(&["a", "a", "b", "c", "c"]).await;
    let claims = store.claim_by_key(9, ONE_PER_KEY).await;
    let spaced = KeyPause { time: MINUTE, cause: Some(KeyPauseCause::Rate), failures: Some(0) };
    let asked =
        KeyPause { time: MINUTE / 2, cause: Some(KeyPauseCause::Plugin), failures: Some(0) };
    // The second key has no message left, and the third is paused at its plugin's request.
    for (claim, rest) in claims.iter().zip([spaced.clone(), spaced, asked]) {
        store.settle_with(claim, Transition::Delivered, rest).await;
    }

    let rate_limited = store.admin.spaced().await.unwrap();

    assert!(rate_limited.len() == 1 && rate_limited[0].topic == TOPIC, "{rate_limited:?}");
    assert!(
        rate_limited[0].wait > MINUTE / 2
            && rate_limited[0].wait <= MINUTE + Duration::from_millis(1),
        "{rate_limited:?}"
    );
    store.admin.pause(TOPIC).await.unwrap();
    assert_eq!(store.admin.spaced().await.unwrap(), [], "a person paused it");
    store.admin.resume(TOPIC).await.unwrap();
    store.age(2 * MINUTE).await;
    assert_eq!(store.admin.spaced().await.unwrap(), [], "it may go on");
}

async fn a_fenced_settle_does_not_advance_a_key_whose_pause_has_ended(store: TestStore) {
    let published = store.publish_keyed(&["a", "a"]).await;
    let first = &store.claim_by_key(9, SKIP).await[0];
    store
        .settle_with(first, Transition::Delivered, KeyPause { time: MINUTE, ..KeyPause::default() })
        .await;
    store.age(2 * MINUTE).await;

    assert_eq!(store.settle_one(first, Transition::Delivered).await, LeaseStatus::Lost);

    assert_eq!(store.state_of(published[1]).await, State::Held);
    assert_eq!(ids(&store.claim_by_key(9, SKIP).await), [published[1]]);
}

async fn a_key_that_an_operator_pauses_is_not_claimed_until_it_is_resumed(store: TestStore) {
    let published = store.publish_keyed(&["a", "a"]).await;
    store.assign_key_slots(BLOCK).await;

    for key in ["a", "new"] {
        store.admin.pause_key(TOPIC, key, MINUTE).await.unwrap();
    }

    store.publish_keyed(&["new"]).await;
    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
    store.admin.resume_key(TOPIC, "a").await.unwrap();
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), published[..1]);
}
