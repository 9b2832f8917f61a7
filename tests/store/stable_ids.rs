//! A copy or a tick that is published again has the same ID, and no other message has it.

use std::collections::BTreeSet;
use std::time::Duration;

use outboxd_core::{Draft, FollowUp, Lineage, Message, MessageId, Settlement, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{NewCopy, Tick};

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, draft, lane, on_every_database, settlement, write,
};

const CRM: &str = "crm/orders";

on_every_database! {
    a_copys_id_depends_on_its_original_its_time_and_its_subscriber
    a_copy_is_cancelled_by_its_stable_id
    a_copy_that_was_stored_without_a_stable_id_keeps_the_id_of_its_row
    a_ticks_id_depends_on_its_outbox_its_schedule_and_its_time
}

async fn fan_out(store: &TestStore, topic: &str) {
    let delivered = settlement(&store.claim_one().await, Transition::Delivered);
    write(
        &*store.outbox,
        &[Settlement { follow_ups: vec![FollowUp::Copy { topic: topic.into() }], ..delivered }],
    )
    .await;
}

async fn claim_copy(store: &TestStore, topic: &str) -> Message {
    store
        .outbox
        .claim_oldest(&[lane(topic, 1)], LEASE, LAPSES_MAX)
        .await
        .unwrap()
        .claims
        .remove(0)
        .message
}

/// Returns the ID that a subscriber sees, and undoes the fan-out.
async fn lost_copy(store: &TestStore, topic: &str) -> MessageId {
    fan_out(store, topic).await;
    let id = claim_copy(store, topic).await.shown_id();
    store.execute(&format!("delete from outbox where topic = '{topic}'")).await.unwrap();
    store
        .execute(
            "update outbox set state = 'pending', delivered_at = null, available_at = created_at",
        )
        .await
        .unwrap();
    id
}

async fn a_copys_id_depends_on_its_original_its_time_and_its_subscriber(store: TestStore) {
    let original = store.publish_one(draft(TOPIC)).await;

    let first = lost_copy(&store, CRM).await;

    assert_eq!(lost_copy(&store, CRM).await, first);
    assert_ne!(lost_copy(&store, "lake/orders").await, first);
    let replayed = NewCopy {
        id: MessageId(uuid::Uuid::now_v7()),
        original,
        topic: CRM.into(),
        key: None,
        headers: vec![Lineage::header_of_copies(original)],
        after: Duration::ZERO,
    };
    store.admin.insert_copies(&[replayed]).await.unwrap();
    assert_eq!(claim_copy(&store, CRM).await.shown_id(), first);
    store.age(Duration::from_secs(1)).await;
    assert_ne!(lost_copy(&store, CRM).await, first, "a producer has reused the ID");
}

async fn a_copy_is_cancelled_by_its_stable_id(store: TestStore) {
    store.publish_one(draft(TOPIC)).await;
    let waiting = lost_copy(&store, CRM).await;
    fan_out(&store, CRM).await;
    store.publish_one(draft(TOPIC)).await;
    fan_out(&store, CRM).await;

    assert_eq!(store.cancel_id(waiting).await.unwrap(), [1, 0, 0]);
    assert_eq!(store.cancel_id(claim_copy(&store, CRM).await.shown_id()).await.unwrap(), [0, 0, 1]);
}

async fn a_copy_that_was_stored_without_a_stable_id_keeps_the_id_of_its_row(store: TestStore) {
    store.publish_one(draft(TOPIC)).await;
    fan_out(&store, CRM).await;
    let remove_header = match store.is_postgres() {
        true => "update outbox set headers = headers - 'outboxd-stable-id'",
        false => r#"update outbox set headers = json_remove(headers, '$."outboxd-stable-id"')"#,
    };
    store.execute(remove_header).await.unwrap();

    let waiting = claim_copy(&store, CRM).await;

    assert_eq!(waiting.shown_id(), waiting.id);
}

async fn a_ticks_id_depends_on_its_outbox_its_schedule_and_its_time(store: TestStore) {
    let lost_tick = async |outbox: &str, schedule: &str, at_ms| {
        let headers = [("outboxd-scheduled-at".into(), "then".into())].into();
        let message =
            Draft { topic: TOPIC.into(), payload: "1".into(), headers, ..Draft::default() };
        let tick = Tick { schedule: schedule.into(), at_ms, message, expires_at_ms: None };
        // The second time, the message exists although its schedule has forgotten it.
        for _ in 0..2 {
            store.admin.register_schedule(schedule, "@daily").await.unwrap();
            assert!(store.admin.publish_tick(outbox, &tick).await.unwrap());
            store.execute("delete from outbox_schedules").await.unwrap();
        }
        let ids = [lost_copy(&store, CRM).await, store.claim_one().await.message.id];
        assert_eq!(store.execute("delete from outbox").await.unwrap(), 1);
        ids
    };

    let first = lost_tick("eu", "report", 1000).await;

    assert_eq!(lost_tick("eu", "report", 1000).await, first);
    let mut all = vec![
        first,
        lost_tick("us", "report", 1000).await,
        lost_tick("eu", "digest", 1000).await,
        lost_tick("eu", "report", 2000).await,
    ];
    store.admin.stamp(Some("staging")).await.unwrap();
    all.push(lost_tick("eu", "report", 1000).await);
    store.execute("delete from outbox_control").await.unwrap();
    all.push(lost_tick("eu", "report", 1000).await);
    assert_eq!(BTreeSet::from_iter(all.concat()).len(), 12);
}
