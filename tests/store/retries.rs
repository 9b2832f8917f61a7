//! What the failure policy needs from a store: claiming only first attempts, reading a message's
//! earlier attempts, making delayed retries due early, and publishing dead-letter events.

use std::time::Duration;

use outboxd_core::failure::{Carryover, DelayedMessage, Dependency, Pick, Previous, Wait};
use outboxd_core::{
    Claim, Draft, KEY_FAILURES_MAX, KeyPause, Lane, LeaseStatus, MessageId, Order, Reason,
    Settlement, State, Transition,
};
use outboxd_store::delivery::Waiting;
use outboxd_store::{ClaimTerms, Selection, SleeperPage};

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, ids, on_every_store, retry, settlement, write,
};
use crate::keys::BLOCK;
use crate::limits::{MINUTE, TWO_PER_KEY};

on_every_store! {
    a_claim_of_first_attempts_passes_any_number_of_due_retries
    a_claim_returns_what_the_last_result_noted
    delayed_retries_are_read_in_pages_and_woken_once
    repeated_holds_share_one_history_entry_and_are_found_behind_delayed_messages
    a_held_back_message_is_late_and_has_not_failed
    an_overdue_release_keeps_its_place_in_a_backlog
    a_throttled_repeat_pauses_its_ordered_key
    a_delay_that_an_operator_set_is_not_a_wait
    a_redriven_message_starts_a_new_retry_schedule
    a_failed_message_that_is_released_frees_its_limited_key
    held_retries_leave_half_of_a_keys_slots_to_first_attempts
    an_unclaimed_retry_leaves_its_keys_slot_to_a_first_attempt
    a_keys_probe_is_its_newest_first_attempt
    a_dead_letter_and_its_event_are_written_together_or_not_at_all
}

impl TestStore {
    async fn claim_picking(
        &self,
        pick: Pick,
        slots: u32,
        order: Order,
    ) -> (Vec<Claim>, Vec<Previous>) {
        let terms = ClaimTerms { lease: LEASE, lapses_max: LAPSES_MAX, pick };
        let claimed = self.outbox.claim(&[Lane::new(TOPIC, slots, order)], terms).await.unwrap();
        claimed.claims.into_iter().unzip()
    }

    /// Retries or releases a message, and stores why it waits.
    async fn delay_with_wait(&self, claim: &Claim, transition: Transition) -> Wait {
        let (Transition::Pending { after, .. } | Transition::Released { after, .. }) = transition
        else {
            panic!()
        };
        let wait = Wait {
            cause: Dependency::broker("mail"),
            delay_ms: after.as_millis() as u64,
            releases: 2,
            ..Wait::default()
        };
        let result = [Settlement { wait: Some(wait), ..settlement(claim, transition) }];
        assert_eq!(write(&*self.outbox, &result).await, [LeaseStatus::Held]);
        wait
    }

    async fn delayed_page(
        &self,
        after: Option<&DelayedMessage>,
        limit: u32,
    ) -> Vec<DelayedMessage> {
        let mut page = SleeperPage {
            topic: TOPIC,
            after: after.map(|last| last.position),
            within: 60 * MINUTE,
            limit,
        };
        loop {
            let found = self.outbox.waiting(Waiting::Failed, page).await.unwrap();
            // A page that reaches its bound on rows can be empty.
            if !found.messages.is_empty() || found.next.is_none() {
                return found.messages;
            }
            page.after = found.next;
        }
    }

    /// Fails the first attempt of every message of a topic, which leaves it due.
    async fn fail_all(&self, count: usize, order: Order) {
        let mut failed = Vec::new();
        while failed.len() < count {
            let claims = self.claim_picking(Pick::OLDEST, 500, order).await.0;
            self.outbox
                .settle(&Vec::from_iter(
                    claims.iter().map(|claim| settlement(claim, retry(MINUTE))),
                ))
                .await
                .unwrap();
            failed.extend(claims);
        }
        self.age(2 * MINUTE).await;
    }
}

fn delayed_ids(sleepers: &[DelayedMessage]) -> Vec<MessageId> {
    sleepers.iter().map(|sleeper| sleeper.position.id).collect()
}

fn released(after: Duration) -> Transition {
    Transition::Released { after, reason: Reason::Trap, error: "TypeError".into() }
}

async fn a_claim_of_first_attempts_passes_any_number_of_due_retries(store: TestStore) {
    for order in [Order::None, TWO_PER_KEY, BLOCK] {
        store.clear().await;
        // These are more messages than a claim by key reads at once.
        let keys: Vec<String> = (0..220).map(|number| number.to_string()).collect();
        store.publish_keyed(&Vec::from_iter(keys.iter().map(String::as_str))).await;
        store.fail_all(keys.len(), order).await;
        let new = store.publish_keyed(&["new", "newer"]).await;

        let (claims, pasts) = store.claim_picking(Pick::FirstAttempts, 4, order).await;
        assert_eq!(ids(&claims), new, "{order:?}");
        assert!(pasts.iter().all(|past| !past.is_retry && past.last.is_none()), "{order:?}");

        store.release_one(&claims[0], Duration::ZERO).await;
        store.delay_with_wait(&claims[1], released(Duration::ZERO)).await;
        assert_eq!(
            ids(&store.claim_picking(Pick::FirstAttempts, 4, order).await.0),
            new[..1],
            "{order:?}"
        );
        assert!(store.claim_picking(Pick::OLDEST, 1, order).await.1[0].is_retry, "{order:?}");
    }
}

async fn a_claim_returns_what_the_last_result_noted(store: TestStore) {
    store.publish_one(draft(TOPIC).expires(60 * MINUTE)).await;
    for (transition, was_fault) in
        [(retry(Duration::ZERO), false), (released(Duration::ZERO), true)]
    {
        let wait = store.delay_with_wait(&store.claim_one().await, transition).await;

        let (claims, mut pasts) = store.claim_picking(Pick::OLDEST, 1, Order::None).await;

        let Previous { is_retry: true, last: Some(last), expires_in: Some(left), .. } =
            pasts.remove(0)
        else {
            panic!()
        };
        assert_eq!((last.wait, last.was_fault), (Some(wait), was_fault));
        assert!(
            last.age < 5 * MINUTE && (55 * MINUTE..=60 * MINUTE).contains(&left),
            "{last:?} {left:?}"
        );
        store.release_one(&claims[0], Duration::ZERO).await;
    }
}

async fn delayed_retries_are_read_in_pages_and_woken_once(store: TestStore) {
    let published = store.publish(vec![draft(TOPIC); 5]).await;
    store.publish_one(draft(TOPIC).delay(MINUTE)).await;
    let claims = store.claim(5).await;
    for (claim, minutes) in claims.iter().zip([30, 20, 10, 90]) {
        store.delay_with_wait(claim, retry(minutes * MINUTE)).await;
    }

    let first = store.delayed_page(None, 2).await;
    let second = store.delayed_page(first.last(), 2).await;
    assert_eq!(
        (delayed_ids(&first), delayed_ids(&second)),
        (vec![published[2], published[1]], vec![published[0]])
    );
    assert_eq!(first[0].last.as_ref().unwrap().wait.unwrap().delay_ms, 600_000);

    let woken = [first[0].position, first[1].position];
    assert_eq!(store.outbox.wake(TOPIC, &woken, Duration::ZERO).await.unwrap(), 2);
    let claims = store.claim(9).await;
    assert_eq!(ids(&claims), published[1..3]);
    store.delay_with_wait(&claims[0], retry(5 * MINUTE)).await;
    assert_eq!(
        store.outbox.wake(TOPIC, &woken, Duration::ZERO).await.unwrap(),
        0,
        "one has moved, and one is in flight"
    );
}

async fn release_carrying(store: &TestStore, released: Settlement, carryover: Carryover) {
    let Transition::Released { after, .. } = released.transition else { panic!() };
    let wait = Some(Wait { delay_ms: after.as_millis() as u64, ..Wait::default() });
    store.outbox.release(&[Settlement { wait, carryover, ..released }]).await.unwrap();
}

async fn repeated_holds_share_one_history_entry_and_are_found_behind_delayed_messages(
    store: TestStore,
) {
    let relay = store.outbox.clone();
    let id = store.publish_one(draft(TOPIC)).await;
    store.publish(vec![draft(TOPIC).delay(20 * MINUTE); 2600]).await;
    let carryover = Carryover { held_back: true, throttled: 3, ..Carryover::default() };
    store.release_one(&store.claim_one().await, Duration::ZERO).await;
    for after in [Duration::ZERO, Duration::ZERO, 30 * MINUTE] {
        let held_back =
            Transition::Released { after, reason: Reason::Overload, error: "held back".into() };
        release_carrying(
            &store,
            settlement(&store.claim_one().await, held_back),
            carryover.clone(),
        )
        .await;
    }

    let bounds = SleeperPage { topic: TOPIC, after: None, within: 60 * MINUTE, limit: 10 };
    let mut page = relay.waiting(Waiting::HeldBack, bounds).await.unwrap();
    if page.next.is_some() {
        page = relay
            .waiting(Waiting::HeldBack, SleeperPage { after: page.next, ..bounds })
            .await
            .unwrap();
    }

    assert_eq!((delayed_ids(&page.messages), page.next), (vec![id], None));
    assert_eq!(delayed_ids(&store.delayed_page(None, 10).await), [id]);
    assert_eq!(store.admin.show(id).await.unwrap().unwrap().history.len(), 2);
    // Since it is overdue, it goes before a message that is already due.
    store.publish_one(draft(TOPIC)).await;
    relay.wake(TOPIC, &[page.messages[0].position], MINUTE).await.unwrap();
    let terms = ClaimTerms { lease: LEASE, lapses_max: LAPSES_MAX, pick: Pick::FirstAttempts };
    assert_eq!(
        relay.claim(&[Lane::new(TOPIC, 1, Order::None)], terms).await.unwrap().claims[0]
            .1
            .carryover,
        carryover
    );
}

/// Holds back the next message of the topic, which has been waiting for 20 minutes.
async fn hold_back(store: &TestStore, topic: &str) {
    let relay = store.outbox.clone();
    let terms = ClaimTerms { lease: LEASE, lapses_max: LAPSES_MAX, pick: Pick::OLDEST };
    let claimed = relay.claim(&[Lane::new(topic, 1, Order::None)], terms).await.unwrap();
    let error = outboxd_core::failure::HELD_BACK.into();
    let held_back = Transition::Released { after: 60 * MINUTE, reason: Reason::Overload, error };
    let released = settlement(&claimed.claims[0].0, held_back);
    let released = Settlement {
        wait: Some(Wait { delay_ms: 3_600_000, failing_ms: 1_200_000, ..Wait::default() }),
        carryover: Carryover { held_back: true, ..Carryover::default() },
        ..released
    };
    relay.release(&[released]).await.unwrap();
}

async fn failed_ids(store: &TestStore) -> Vec<MessageId> {
    let failed = outboxd_store::Search { failed: true, ..Default::default() };
    store.admin.scan(&failed, 5000, 9).await.unwrap().ids
}

async fn a_held_back_message_is_late_and_has_not_failed(store: TestStore) {
    let minutes = |age: Option<Duration>| age.map(|age| age.as_secs() / 60);
    store.publish_one(draft(TOPIC)).await;
    hold_back(&store, TOPIC).await;
    // With more than 1,000 messages, the statements read few histories.
    for scheduled in [1, 1100] {
        store.publish(vec![draft(TOPIC).delay(120 * MINUTE); scheduled]).await;

        let stats = store.admin.bounded_stats().await.unwrap().remove(0);
        let waits = store.admin.waits().await.unwrap().remove(0);

        let lag = minutes(stats.oldest_due_ms.map(Duration::from_millis));
        assert_eq!((lag, stats.last_error), (Some(20), None));
        assert_eq!([waits.held_back, waits.failed].map(minutes), [Some(20), None]);
    }
    assert_eq!(failed_ids(&store).await, []);

    let retried = store.publish_one(draft(TOPIC)).await;
    store.delay_with_wait(&store.claim_one().await, retry(Duration::ZERO)).await;
    hold_back(&store, TOPIC).await;

    assert_eq!(failed_ids(&store).await, [retried]);

    // A slow customer doesn't make the outbox late.
    let for_endpoints = outboxd_core::endpoint_topic("hooks");
    store.publish_one(draft(&for_endpoints)).await;
    hold_back(&store, &for_endpoints).await;

    let stats = store.admin.bounded_stats().await.unwrap();
    let waits = store.admin.waits().await.unwrap();
    let stats = stats.iter().find(|stats| stats.topic == for_endpoints).unwrap();
    let waits = waits.iter().find(|waits| waits.topic == for_endpoints).unwrap();
    assert_eq!((stats.oldest_due_ms, minutes(waits.held)), (None, Some(20)));
}

async fn an_overdue_release_keeps_its_place_in_a_backlog(store: TestStore) {
    let first = store.publish_one(draft(TOPIC)).await;
    store.publish_one(draft(TOPIC)).await;
    let release = settlement(&store.claim_one().await, released(Duration::ZERO));
    let release = Settlement { overdue_by: MINUTE, ..release };

    store.outbox.clone().release(&[release]).await.unwrap();

    assert_eq!(ids(&store.claim(1).await), [first]);
}

async fn a_throttled_repeat_pauses_its_ordered_key(store: TestStore) {
    let published = store.publish_keyed(&["a", "a"]).await;
    let claim = store.claim_picking(Pick::OLDEST, 4, BLOCK).await.0.remove(0);
    let rest = KeyPause {
        time: 10 * MINUTE,
        cause: Some(outboxd_core::KeyPauseCause::RetryAfter),
        failures: Some(KEY_FAILURES_MAX),
    };

    let repeat = Settlement { rest, ..settlement(&claim, released(10 * MINUTE)) };
    release_carrying(&store, repeat, Carryover { throttled: 1, ..Carryover::default() }).await;

    assert_eq!(store.admin.key_wait(TOPIC, "a").await.unwrap().pause.unwrap().0, "retry-after");
    store.age(11 * MINUTE).await;
    let again = store.claim_picking(Pick::OLDEST, 4, BLOCK).await.0;
    assert_eq!((ids(&again), again[0].attempt.0), (published[..1].to_vec(), 1));
}

async fn a_delay_that_an_operator_set_is_not_a_wait(store: TestStore) {
    let id = store.publish_one(draft(TOPIC)).await;
    store.delay_with_wait(&store.claim_one().await, retry(MINUTE)).await;

    let selection = Selection::Ids(vec![id]);
    store.admin.discard(&selection, 1).await.unwrap();
    store.admin.redrive(&selection, 1, 30 * MINUTE, Duration::ZERO).await.unwrap();

    let [DelayedMessage { last: None, .. }] = &store.delayed_page(None, 9).await[..] else {
        panic!("it could be woken")
    };
}

async fn a_redriven_message_starts_a_new_retry_schedule(store: TestStore) {
    let selection = Selection::Ids(vec![store.publish_one(draft(TOPIC)).await]);
    store.delay_with_wait(&store.claim_one().await, retry(MINUTE)).await;
    store.admin.discard(&selection, 1).await.unwrap();
    store.admin.redrive(&selection, 1, Duration::ZERO, Duration::ZERO).await.unwrap();

    let (_, pasts) = store.claim_picking(Pick::OLDEST, 1, Order::None).await;

    let [Previous { last: Some(last), .. }] = &pasts[..] else { panic!("{pasts:?}") };
    assert_eq!(last.wait, None);
}

async fn a_failed_message_that_is_released_frees_its_limited_key(store: TestStore) {
    let published = store.publish_keyed(&["a"; 4]).await;
    for claim in store.claim_by_key(9, TWO_PER_KEY).await {
        store.delay_with_wait(&claim, released(MINUTE)).await;
    }

    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), published[2..]);
    assert_eq!(store.show(published[0]).await.summary.attempts, 0);
}

async fn held_retries_leave_half_of_a_keys_slots_to_first_attempts(store: TestStore) {
    let old = store.publish_keyed(&["a"; 8]).await;
    store.fail_all(old.len(), TWO_PER_KEY).await;
    let mut running = store.claim_by_key(9, TWO_PER_KEY).await;
    assert_eq!(ids(&running), [old[0]], "retries leave one slot free");
    let new = store.publish_keyed(&["a"; 3]).await;
    running.extend(store.claim_by_key(9, TWO_PER_KEY).await);
    assert_eq!(ids(&running), [old[0], new[0]]);

    store
        .outbox
        .settle(&Vec::from_iter(running.iter().map(|claim| settlement(claim, retry(MINUTE)))))
        .await
        .unwrap();

    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), [old[1], new[1]]);
}

async fn an_unclaimed_retry_leaves_its_keys_slot_to_a_first_attempt(store: TestStore) {
    const ONE_PER_KEY: Order = Order::Limited { per_key: 1 };
    store.publish_keyed(&["a", "b"]).await;
    store.fail_all(2, ONE_PER_KEY).await;
    // Both retries get their key's slot, and only one starts.
    assert_eq!(store.claim_picking(Pick::OLDEST, 1, ONE_PER_KEY).await.0.len(), 1);
    store.publish_keyed(&["a", "b"]).await;

    let (first, pasts) = store.claim_picking(Pick::FirstAttempts, 9, ONE_PER_KEY).await;

    assert_eq!((first.len(), pasts[0].is_retry), (1, false));
    assert_eq!(store.claim_by_key(9, ONE_PER_KEY).await, [], "each key has one call");
    store.settle_one(&first[0], Transition::Delivered).await;
    assert_eq!(store.claim_by_key(9, ONE_PER_KEY).await[0].message.key, first[0].message.key);
}

async fn a_keys_probe_is_its_newest_first_attempt(store: TestStore) {
    let published = store.publish_keyed(&["a"; 9]).await;
    let rest = KeyPause { failures: Some(KEY_FAILURES_MAX), ..KeyPause::default() };
    for claim in store.claim_by_key(9, TWO_PER_KEY).await {
        store.settle_with(&claim, retry(MINUTE), rest.clone()).await;
    }

    assert_eq!(ids(&store.claim_by_key(9, TWO_PER_KEY).await), published[8..]);
}

async fn a_dead_letter_and_its_event_are_written_together_or_not_at_all(store: TestStore) {
    let id = store.publish_one(draft(TOPIC)).await;
    let stale = store.claim_one().await;
    store.age(2 * LEASE).await;
    let current = store.claim_one().await;
    let event =
        Draft { topic: TOPIC.into(), payload: r#"{"dead":true}"#.into(), ..Draft::default() };

    for (claim, status) in
        [(&stale, LeaseStatus::Lost), (&current, LeaseStatus::Held), (&current, LeaseStatus::Lost)]
    {
        let result = [Settlement { events: vec![event.clone()], ..settlement(claim, dead()) }];
        assert_eq!(store.outbox.settle(&result).await.unwrap(), [status]);
    }

    let [event] = &store.claim(9).await[..] else { panic!("one event was published") };
    assert_eq!(
        (store.state_of(id).await, event.message.payload.as_bytes()),
        (State::Dead, &br#"{"dead":true}"#[..])
    );
}
