//! Registering schedules, and publishing each tick only once.

use std::time::Duration;

use futures::future::join_all;
use outboxd_core::{Draft, Transition};
use outboxd_store::{MessageFilter, OnDelivered, Tick};

use crate::backend::{TOPIC, TestStore, on_every_database, on_every_store};

const NAME: &str = "report/größe '?1\\";

on_every_store! {
    registering_keeps_the_last_tick_and_restarts_only_a_changed_timetable
    a_tick_is_an_ordinary_message
    only_one_of_several_racing_relays_publishes_a_tick
}

mod deleting {
    use super::*;

    on_every_database! { a_tick_is_not_published_again_after_its_message_was_deleted }
}

fn tick(at_ms: i64) -> Tick {
    let message = Draft {
        topic: TOPIC.into(),
        key: Some(NAME.into()),
        payload: "[1.0, \"ü\"]".into(),
        ..Draft::default()
    };
    Tick { schedule: NAME.into(), at_ms, message, expires_at_ms: None }
}

async fn count(store: &TestStore) -> usize {
    store.admin.list(&MessageFilter::default(), None, 100).await.unwrap().len()
}

async fn registering_keeps_the_last_tick_and_restarts_only_a_changed_timetable(store: TestStore) {
    let empty = store.admin.schedules().await.unwrap();
    assert!(empty.schedules.is_empty() && empty.now_ms > 1_700_000_000_000);
    assert!(!store.admin.publish_tick("", &tick(1000)).await.unwrap(), "it is not registered");
    for name in [NAME, "Report", "report"] {
        store.admin.register_schedule(name, "@daily (UTC)").await.unwrap();
    }
    assert!(store.admin.publish_tick("", &tick(1000)).await.unwrap());
    let before = store.admin.schedules().await.unwrap();
    let since_ms = before.get(NAME).unwrap().since_ms;
    assert!((empty.now_ms..=before.now_ms).contains(&since_ms));
    while store.admin.schedules().await.unwrap().now_ms <= before.now_ms {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    store.admin.register_schedule(NAME, "@daily (UTC)").await.unwrap();
    assert_eq!(store.admin.schedules().await.unwrap().schedules, before.schedules);
    store.admin.register_schedule(NAME, "@hourly (UTC)").await.unwrap();

    let after = store.admin.schedules().await.unwrap();
    let changed = after.get(NAME).unwrap();
    assert_eq!((&*changed.timetable, changed.last_tick_ms), ("@hourly (UTC)", Some(1000)));
    assert!(changed.since_ms > since_ms);
    assert_eq!(
        ["Report", "report"].map(|name| after.get(name).unwrap().last_tick_ms),
        [None, None]
    );
}

async fn a_tick_is_an_ordinary_message(store: TestStore) {
    store.admin.register_schedule(NAME, "@daily (UTC)").await.unwrap();
    let mut tick = Tick { expires_at_ms: Some(4_000_000_000_123), ..tick(1000) };
    tick.message.headers.insert("outboxd-schedule".into(), NAME.into());

    store.admin.publish_tick("", &tick).await.unwrap();

    let shown = store.show(store.claim_one().await.message.id).await;
    assert_eq!((shown.summary.key, shown.payload), (tick.message.key, Some(tick.message.payload)));
    assert_eq!(shown.headers, serde_json::json!({ "outboxd-schedule": NAME }));
    assert_eq!(shown.summary.expires_at_ms, tick.expires_at_ms);
}

async fn only_one_of_several_racing_relays_publishes_a_tick(store: TestStore) {
    let registered =
        join_all((0..4).map(|_| store.admin.register_schedule(NAME, "@daily (UTC)"))).await;
    registered.into_iter().for_each(Result::unwrap);

    for tick in (1..=10).map(tick) {
        let published = join_all((0..4).map(|_| store.admin.publish_tick("", &tick))).await;
        assert_eq!(
            published.into_iter().map(Result::unwrap).filter(|published| *published).count(),
            1
        );
    }

    assert!(
        !store.admin.publish_tick("", &tick(5)).await.unwrap(),
        "an earlier tick is never published"
    );
    assert_eq!(count(&store).await, 10);
}

async fn a_tick_is_not_published_again_after_its_message_was_deleted(store: TestStore) {
    let store = store.reconnect(|options| options.on_delivered = OnDelivered::Delete).await;
    store.admin.register_schedule(NAME, "@daily (UTC)").await.unwrap();
    store.admin.publish_tick("", &tick(1000)).await.unwrap();
    store.settle_one(&store.claim_one().await, Transition::Delivered).await;

    assert!(!store.another_relay().await.admin.publish_tick("", &tick(1000)).await.unwrap());
    assert_eq!(count(&store).await, 0);
}
