//! What the page of an unfinished message says that it waits for.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::plugins::Route;
use outboxd_core::{
    KeyPause, KeyPauseCause, Lane, MessageId, OnDead, Order, Reason, Settlement, Transition,
};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_store::delivery::DeliveryStore as _;
use outboxd_store::{OutboxAdmin as _, Selection};

use crate::overview::OneParked;
use crate::router::{admin, get};

const HOUR: Duration = Duration::from_secs(3600);
const ORDERED: Order = Order::ByKey { on_dead: OnDead::Block };

struct Ordered;

impl outboxd_fakes::Routes for Ordered {
    fn route(&self, topic: &str) -> Option<Route> {
        Some(Route { order: ORDERED, ..OneParked.route(topic)? })
    }
}

fn message(topic: &str, key: Option<&str>) -> MemoryMessage {
    MemoryMessage {
        topic: topic.into(),
        key: key.map(Into::into),
        payload: b"{}".to_vec(),
        ..MemoryMessage::default()
    }
}

async fn settle_first(store: &MemoryStore, topic: &str, transition: Transition, rest: KeyPause) {
    let claim = store
        .claim_oldest(&[Lane::new(topic, 2, ORDERED)], HOUR, u32::MAX)
        .await
        .unwrap()
        .claims
        .remove(0);
    store.settle(&[Settlement { rest, ..Settlement::of(&claim, transition) }]).await.unwrap();
}

async fn waits(store: &Arc<MemoryStore>, id: MessageId) -> String {
    let mut admin = admin(store.clone(), store.stats().await.unwrap(), vec![]);
    admin.handlers = outboxd_fakes::plugins(Arc::new(Ordered));
    get(&admin, &format!("/messages/{id}")).await.texts("#live-waits").concat()
}

async fn assert_waits(store: &Arc<MemoryStore>, id: MessageId, parts: &[&str]) {
    let waits = waits(store, id).await;
    assert!(parts.iter().all(|part| waits.contains(part)), "{parts:?} are not all in {waits:?}");
}

#[tokio::test]
async fn a_new_message_waits_for_a_slot_its_delay_its_topic_or_a_plugin() {
    let store = Arc::new(MemoryStore::default());
    store.pause("paused").await.unwrap();

    for (message, part) in [
        (message("orders", None), "A free slot of its plugin."),
        (
            MemoryMessage { delay: HOUR, ..message("orders", None) },
            "The delay that it was published with.",
        ),
        (message("paused", None), "resume its paused topic"),
        (message("unrouted", None), "A plugin for its topic."),
        (message("parked", None), "New messages are still tried"),
    ] {
        assert_waits(&store, store.put(message), &[part]).await;
    }
}

#[tokio::test]
async fn a_failed_message_waits_for_its_retry_and_the_next_one_for_its_key() {
    let store = Arc::new(MemoryStore::default());
    let [head, next] = [(); 2].map(|()| store.put(message("orders", Some("a"))));
    let retry =
        Transition::Pending { after: HOUR, reason: Reason::Deadline, error: "too slow".into() };

    settle_first(
        &store,
        "orders",
        retry,
        KeyPause { time: HOUR, cause: Some(KeyPauseCause::Failures), failures: Some(5) },
    )
    .await;

    assert_waits(
        &store,
        head,
        &["with reason deadline", "at the latest", "circuit breaker is open"],
    )
    .await;
    assert_waits(
        &store,
        next,
        &["head of its key's queue, which is waiting too", "circuit breaker is open"],
    )
    .await;
}

#[tokio::test]
async fn a_dead_letter_waits_for_nothing_until_it_is_redriven_and_blocks_the_next_message() {
    let store = Arc::new(MemoryStore::default());
    let [head, next] = [(); 2].map(|()| store.put(message("orders", Some("a"))));

    settle_first(
        &store,
        "orders",
        Transition::Dead { reason: Reason::Cancelled, error: "gone".into() },
        KeyPause::default(),
    )
    .await;

    assert_eq!(waits(&store, head).await, "");
    assert_waits(&store, next, &["blocks the key"]).await;
    store.redrive(&Selection::Ids(vec![head]), 1, HOUR, Duration::ZERO).await.unwrap();
    assert_waits(&store, head, &["Its place in a redrive"]).await;
}
