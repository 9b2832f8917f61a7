//! An action changes the messages that were counted, and a filter is either applied or rejected.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{Request, StatusCode};
use outboxd_admin::Admin;
use outboxd_core::{Lane, MessageId, OnDead, Order, Reason, Settlement, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_store::OutboxAdmin as _;
use outboxd_store::delivery::DeliveryStore as _;
use serde_json::{Value, json};

use crate::router::{TestResponse, admin, fill_in, follow, get, post_json, send, submit};

const HOUR: Duration = Duration::from_secs(3600);

fn message(topic: &str) -> MemoryMessage {
    MemoryMessage { topic: topic.into(), payload: b"{}".into(), ..MemoryMessage::default() }
}

fn outbox() -> (Arc<MemoryStore>, Admin) {
    let store = Arc::new(MemoryStore::default());
    (store.clone(), admin(store, vec![], vec![]))
}

/// Ends an attempt of every due message of the topic.
async fn settle(store: &MemoryStore, topic: &str, order: Order, transition: Transition) {
    for claim in store.claim_oldest(&[Lane::new(topic, 100, order)], HOUR, 3).await.unwrap().claims
    {
        store.settle(&[Settlement::of(&claim, transition.clone())]).await.unwrap();
    }
}

fn dead() -> Transition {
    Transition::Dead { reason: Reason::Cancelled, error: "gone".into() }
}

async fn dead_letter(store: &MemoryStore, message: MemoryMessage) -> MessageId {
    let topic = message.topic.clone();
    let id = store.put(message);
    settle(store, &topic, Order::None, dead()).await;
    id
}

async fn act(admin: &Admin, action: &str, body: Value) -> Value {
    post_json(admin, &format!("/api/messages/actions/{action}"), body).await.json()
}

/// Submits the form of a confirmation page, and returns the page that follows.
pub async fn confirm(admin: &Admin, page: &TestResponse) -> TestResponse {
    follow(admin, &fill_in(admin, page, &[]).await).await
}

/// Encodes a query or a form as a browser does.
pub fn encode<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let escape = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    let pair = |(name, value): (&str, &str)| {
        format!("{name}={}", value.bytes().map(escape).collect::<String>())
    };
    pairs.into_iter().map(pair).collect::<Vec<_>>().join("&")
}

#[tokio::test]
async fn a_confirmation_covers_the_oldest_ten_thousand_and_nothing_that_came_later() {
    let (store, admin) = outbox();
    let put = |id| {
        store.put(MemoryMessage {
            id: Some(MessageId(uuid::Uuid::from_u128(id))),
            ..message("orders")
        })
    };
    let ids: Vec<MessageId> = (0..10_001).map(|n| put(2 * n + 1)).collect();
    let page = get(&admin, "/confirm/discard?topic=orders").await;
    let late = put(2);

    let done = confirm(&admin, &page).await;

    assert_eq!(page.texts(".question h1"), ["Discard the oldest 10,000 messages?"]);
    assert_eq!(
        done.texts(".notice"),
        ["Discarded: 10000. More messages may match: repeat the action."]
    );
    let left = get(&admin, "/api/messages?state=pending").await.json();
    assert_eq!(
        [&left[0]["id"], &left[1]["id"]],
        [&json!(ids[10_000].to_string()), &json!(late.to_string())]
    );
}

#[tokio::test]
async fn a_second_tab_changes_nothing_and_says_so() {
    let (store, admin) = outbox();
    dead_letter(&store, message("orders")).await;
    let second_tab = get(&admin, "/confirm/redrive").await;
    confirm(&admin, &get(&admin, "/confirm/redrive").await).await;

    let again = confirm(&admin, &second_tab).await;

    assert_eq!(
        again.texts(".notice"),
        ["Nothing was changed. Skipped: 1, which changed after they were counted."]
    );
}

#[tokio::test]
async fn dead_letters_are_discarded_by_filter_and_then_leave_their_list() {
    let (store, admin) = outbox();
    dead_letter(&store, message("orders")).await;
    store.put(message("orders"));
    let list = get(&admin, "/messages?state=dead").await;
    let page = get(&admin, &list.link("a[href*='confirm/discard']")).await;

    confirm(&admin, &page).await;

    assert_eq!(page.texts(".question button"), ["Discard 1 dead letter"]);
    let list = get(&admin, "/messages?state=dead").await;
    assert_eq!(list.texts("h2"), ["0 messages"]);
    assert_eq!(
        get(&admin, &list.link("a[href*='reason=discarded']")).await.texts("h2"),
        ["1 message"]
    );
    assert_eq!(get(&admin, "/messages?state=pending").await.texts("h2"), ["1 message"]);
    assert_eq!(get(&admin, "/api/messages?state=dead&failed=true").await.json(), json!([]));
}

#[tokio::test]
async fn a_refusal_never_advises_dropping_the_filter() {
    let (_, admin) = outbox();

    let refused = act(&admin, "retry-now", json!({ "where": { "state": "dead" } })).await;

    assert_eq!(
        refused["error"],
        "retry-now applies to pending messages, not to dead ones; use redrive for dead letters"
    );
}

#[tokio::test]
async fn expired_dead_letters_are_redriven_only_on_request() {
    let (store, admin) = outbox();
    let expiring = || MemoryMessage { expires: Some(HOUR), ..message("codes") };
    let named = dead_letter(&store, expiring()).await;
    dead_letter(&store, expiring()).await;
    dead_letter(&store, message("codes")).await;
    store.advance(HOUR * 2);

    let by_topic = act(&admin, "redrive", json!({ "topic": "codes" })).await;
    let by_id = act(&admin, "redrive", json!({ "ids": [named.to_string()] })).await;
    let page = get(&admin, "/confirm/redrive?topic=codes").await;
    let included = get(&admin, &page.link(".caveat a")).await;

    assert_eq!(by_topic, json!({ "changed": 1, "more": false, "expired_skipped": 2 }));
    assert_eq!(by_id, json!({ "changed": 1, "more": false, "expired": 1 }));
    assert_eq!(page.texts(".question h1"), ["No messages match"]);
    assert_eq!(
        included.texts("h1, .caveat"),
        ["Redrive 1 dead letter?", "1 expired message will be sent anyway."]
    );
    assert!(
        confirm(&admin, &included).await.texts(".notice")[0].contains("Sent although expired: 1.")
    );
}

#[tokio::test]
async fn a_retry_counts_scheduled_messages_and_can_exclude_them() {
    let (store, admin) = outbox();
    store.put(message("orders"));
    settle(
        &store,
        "orders",
        Order::None,
        Transition::Pending { after: HOUR, reason: Reason::Retry, error: "busy".into() },
    )
    .await;
    store.put(MemoryMessage { delay: HOUR * 24 * 30, ..message("orders") });

    let page = get(&admin, "/confirm/retry-now").await;
    let only_failed = get(&admin, &page.link(".caveat a")).await;
    confirm(&admin, &only_failed).await;

    assert!(page.texts(".caveat")[0].starts_with("1 scheduled message will be sent early."));
    assert_eq!(only_failed.texts("h1, .caveat"), ["Retry 1 pending message now?"]);
    let left = act(&admin, "retry-now", json!({ "all": true, "dry_run": true })).await;
    assert_eq!(left, json!({ "count": 1, "more": false, "scheduled": 1 }));
}

#[tokio::test]
async fn the_count_for_stopping_a_redrive_omits_the_head_of_a_key() {
    let (store, admin) = outbox();
    store.put(MemoryMessage { key: Some("a".into()), ..message("orders") });
    settle(&store, "orders", Order::ByKey { on_dead: OnDead::Block }, dead()).await;
    dead_letter(&store, message("mail")).await;
    act(&admin, "redrive", json!({ "all": true })).await;

    let counted = act(&admin, "stop-redrive", json!({ "all": true, "dry_run": true })).await;
    let stopped = act(&admin, "stop-redrive", json!({ "all": true })).await;

    assert_eq!((&counted["count"], &stopped["changed"]), (&json!(1), &json!(1)));
}

#[tokio::test]
async fn a_filter_is_applied_or_rejected() {
    let (store, admin) = outbox();
    for key in ["a", "b"] {
        dead_letter(&store, MemoryMessage { key: Some(key.into()), ..message("orders") }).await;
    }
    let redrive = "/api/messages/actions/redrive";
    let twice = Request::post(redrive)
        .header("host", "127.0.0.1:8787")
        .header("content-type", "application/json");
    let twice = twice.body(r#"{"where": {"header": "a=1", "header": "a=2"}}"#.into()).unwrap();

    assert_eq!(
        get(&admin, "/api/messages?key=a&_=1").await.json().as_array().map(Vec::len),
        Some(1)
    );
    assert_eq!(get(&admin, "/api/causes?cause=other").await.json()["groups"], json!([]));
    for path in [
        "/api/messages?kye=a",
        "/api/messages?failed=false",
        "/api/stats?topic=mail",
        "/api/failures?topic=mail",
        "/api/causes?key=a",
        "/api/activity?state=dead",
        "/api/keys?key=a",
        "/api/changes?who=ada",
        "/messages?kye=a",
        "/failures?key=a",
        "/confirm/redrive?kye=a",
        "/try?topik=a",
        "/keys?key=a",
        &format!("/api/messages?after={0}&after={0}", uuid::Uuid::nil()),
    ] {
        assert_eq!(get(&admin, path).await.status, StatusCode::BAD_REQUEST, "{path}");
    }
    for answer in [
        post_json(&admin, redrive, json!({ "topic": "", "where": { "state": "dead" } })).await,
        post_json(&admin, redrive, json!({ "reason": "", "all": true })).await,
        post_json(&admin, redrive, json!({ "all": true, "with_selection": true })).await,
        post_json(&admin, redrive, json!({ "all": true, "selection": "" })).await,
        post_json(&admin, redrive, json!({ "all": true, "selection": "AAAAAAAAAAAAAAAA" })).await,
        post_json(&admin, &format!("{redrive}?dry_run=true"), json!({ "all": true })).await,
        submit(&admin, "/do/messages/redrive", "all=true&key=a").await,
        send(&admin, twice).await,
    ] {
        assert_eq!(answer.status, StatusCode::BAD_REQUEST, "{}", answer.text);
    }
    assert_eq!(store.stats().await.unwrap()[0].dead, 2);
}

#[tokio::test]
async fn only_an_exact_topic_is_paused_but_any_is_resumed() {
    let (store, admin) = outbox();

    for topic in ["orders.*", "", "a\0", &"a".repeat(100_000)] {
        let answer =
            post_json(&admin, "/api/topics/actions/pause", json!({ "topic": topic })).await;
        assert!(
            answer.status == StatusCode::BAD_REQUEST && answer.text.len() < 200,
            "{}",
            answer.text
        );
    }

    store.pause("orders.*").await.unwrap();
    let resumed =
        post_json(&admin, "/api/topics/actions/resume", json!({ "topic": "orders.*" })).await;
    assert_eq!(resumed.json()["changed"], 1);
    assert!(store.stats().await.unwrap().is_empty());
}
