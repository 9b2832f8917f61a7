//! A settle that claims the next messages of its ordered keys.

use std::time::Duration;

use outboxd_core::{
    Attempt, Claim, KeyPause, LeaseStatus, MessageId, Settlement, State, Transition,
};
use outboxd_store::delivery::Successors;
use outboxd_store::{OnDelivered, OutboxError};
use sqlx::Connection as _;

use crate::backend::{LEASE, TOPIC, TestStore, dead, draft, ids, on_every_store, settlement};
use crate::keys::{BLOCK, SKIP};

const MINUTE: Duration = Duration::from_secs(60);

on_every_store! {
    a_settle_claims_the_next_message_of_each_key
    a_successor_is_claimed_only_if_a_claim_could_take_it
    a_lost_lease_claims_no_successor
    successors_are_released_after_a_lost_response
    a_successor_that_was_cancelled_before_its_release_is_not_claimed
    a_key_that_failed_has_no_successor
}

mod databases {
    use super::{
        a_rejected_successor_leaves_the_settle_unwritten,
        a_settle_that_deletes_claims_successors_too,
    };

    crate::backend::on_every_database! {
        a_settle_that_deletes_claims_successors_too
        a_rejected_successor_leaves_the_settle_unwritten
    }
}

fn successes(claims: &[Claim]) -> Vec<Settlement> {
    let rest = KeyPause { failures: Some(0), ..KeyPause::default() };
    claims
        .iter()
        .map(|claim| Settlement { rest: rest.clone(), ..settlement(claim, Transition::Delivered) })
        .collect()
}

fn successors_of(claims: &[Claim]) -> Successors {
    Successors::new(Successors::possible(&successes(claims)), LEASE)
}

impl TestStore {
    async fn try_deliver(
        &self,
        claims: &[Claim],
        successors: &Successors,
    ) -> Result<Vec<Claim>, OutboxError> {
        let settled = self.outbox.clone().settle(&successes(claims), Some(successors)).await?;
        assert_eq!(settled.statuses.len(), claims.len());
        Ok(settled.successors.into_iter().map(|(claim, _)| claim).collect())
    }

    async fn deliver_and_claim(&self, claims: &[Claim]) -> Vec<Claim> {
        self.try_deliver(claims, &successors_of(claims)).await.expect("settle")
    }
}

async fn a_settle_claims_the_next_message_of_each_key(store: TestStore) {
    let published = store.publish_keyed(&["a", "b", "a", "c"]).await;
    let first = store.claim_by_key(9, BLOCK).await;
    let later =
        store.publish_one(draft(TOPIC).key("b").payload("[7]").headers(&[("a", "b")])).await;

    let next = store.deliver_and_claim(&first).await;

    assert_eq!(ids(&next), [published[2], later], "one was held, and one was pending");
    let Claim { message, attempt, order, lapses, key_failures, .. } = &next[1];
    assert_eq!((*attempt, *order, *lapses, *key_failures), (Attempt(1), BLOCK, 0, 0));
    assert_eq!((message.key.as_deref(), message.header("a")), (Some("b"), Some("b")));
    assert_eq!(message.payload, outboxd_core::Payload::Bytes(b"[7]".to_vec()));
    assert_eq!(store.state_of(published[0]).await, State::Delivered);
    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
    assert_eq!(store.deliver_and_claim(&next).await, []);
    assert_eq!(store.state_of(later).await, State::Delivered);
    assert_eq!(store.key_states().await, []);
}

async fn a_settle_that_deletes_claims_successors_too(store: TestStore) {
    let store = store.reconnect(|options| options.on_delivered = OnDelivered::Delete).await;
    let published = store.publish_keyed(&["a"; 3]).await;
    let mut claims = store.claim_by_key(9, BLOCK).await;

    for id in published {
        assert_eq!(ids(&claims), [id]);
        claims = store.deliver_and_claim(&claims).await;
        assert!(store.admin.show(id).await.unwrap().is_none());
    }

    assert_eq!(claims, []);
}

async fn a_successor_is_claimed_only_if_a_claim_could_take_it(store: TestStore) {
    store.publish_keyed(&["delayed", "paused topic", "not asked for"]).await;
    let delayed = store.publish_one(draft(TOPIC).key("delayed").delay(MINUTE)).await;
    let waiting = store.publish_keyed(&["paused topic", "not asked for"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;

    assert_eq!(store.deliver_and_claim(&claims[..1]).await, []);
    let other_topic = Successors::new(vec![outboxd_core::Lane::new("other", 1, BLOCK)], LEASE);
    assert_eq!(store.try_deliver(&claims[2..], &other_topic).await.unwrap(), []);
    store.admin.pause(TOPIC).await.unwrap();
    assert_eq!(store.deliver_and_claim(&claims[1..2]).await, []);

    store.admin.resume(TOPIC).await.unwrap();
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), waiting);
    assert_eq!(store.state_of(delayed).await, State::Pending);
}

async fn a_lost_lease_claims_no_successor(store: TestStore) {
    let published = store.publish_keyed(&["a"; 2]).await;
    let stale = store.claim_by_key(9, BLOCK).await;
    store.age(2 * LEASE).await;
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), published[..1]);

    assert_eq!(store.deliver_and_claim(&stale).await, []);

    assert_eq!(store.state_of(published[1]).await, State::Held);
}

async fn successors_are_released_after_a_lost_response(store: TestStore) {
    let published = store.publish_keyed(&["a", "b", "a", "b"]).await;
    let first = store.claim_by_key(9, BLOCK).await;
    let lost = successors_of(&first[..1]);
    store.try_deliver(&first[..1], &lost).await.unwrap();
    let known = store.deliver_and_claim(&first[1..]).await;

    assert_eq!(store.outbox.clone().release_successors(&lost).await.unwrap(), 1);

    let again = store.claim_by_key(9, BLOCK).await;
    assert_eq!(ids(&again), [published[2]]);
    assert_eq!((again[0].attempt, again[0].lapses), (Attempt(1), 0));
    assert_eq!(store.settle_one(&known[0], Transition::Delivered).await, LeaseStatus::Held);
}

async fn a_successor_that_was_cancelled_before_its_release_is_not_claimed(store: TestStore) {
    let published = store.publish_keyed(&["a"; 2]).await;
    let first = store.claim_by_key(9, BLOCK).await;
    let lost = successors_of(&first);
    store.try_deliver(&first, &lost).await.unwrap();
    store.cancel_id(published[1]).await.unwrap();

    assert_eq!(store.outbox.clone().release_successors(&lost).await.unwrap(), 1);

    assert_eq!(store.claim_by_key(9, BLOCK).await, []);
}

async fn a_key_that_failed_has_no_successor(store: TestStore) {
    store.publish_keyed(&["a", "b"]).await;
    let claims = store.claim_by_key(9, SKIP).await;
    let mut results = successes(&claims);
    assert_eq!(Successors::possible(&results)[0].slots, 2);

    results[1].transition = dead();

    assert_eq!(Successors::possible(&results), []);
}

async fn a_rejected_successor_leaves_the_settle_unwritten(store: TestStore) {
    let published = store.publish_keyed(&["a"; 2]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    reject_claims_of(&store, published[1]).await;

    let refused = store.try_deliver(&claims, &successors_of(&claims)).await;

    assert!(refused.as_ref().is_err_and(|error| error.is_refused()), "{refused:?}");
    assert_eq!(store.settle_one(&claims[0], Transition::Delivered).await, LeaseStatus::Held);
}

async fn reject_claims_of(store: &TestStore, id: MessageId) {
    let id = store.id_in_sql(id);
    let statement = match store.options.url.starts_with("sqlite") {
        true => format!(
            "create trigger reject before update on outbox when new.id = {id} and new.state = 'processing'
             begin select raise(abort, 'no'); end"
        ),
        false => format!("alter table outbox add constraint no_claim check (id <> {id} or state <> 'processing')"),
    };
    store.execute(&statement).await.unwrap();
}

/// The settle's statement begins before another relay holds a new message of the key, and gets the
/// key's lock after that.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_key_is_kept_if_a_message_was_held_during_its_settle() {
    let store = TestStore::postgres().await;
    store.publish_keyed(&["a"]).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    let mut other = store.postgres_connection().await;
    let mut observer = store.postgres_connection().await;
    let mut other = other.begin().await.unwrap();
    let hold = "insert into shop.outbox (topic, key, payload, state) select topic, key, '{}', 'held' from shop.outbox;
        update shop.outbox_keys set holds = holds + 1";
    sqlx::raw_sql(hold).execute(&mut *other).await.unwrap();
    let commit_when_awaited = async {
        let waits = "select exists (select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock')";
        while !sqlx::query_scalar::<_, bool>(waits).fetch_one(&mut observer).await.unwrap() {}
        other.commit().await.unwrap();
    };

    let results = successes(&claims);
    tokio::join!(crate::backend::write(&*store.outbox, &results), commit_when_awaited);

    assert_eq!(store.claim_by_key(9, BLOCK).await.len(), 1);
}
