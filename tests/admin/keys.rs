//! The keys of topics that are ordered or limited by key, in the admin UI and the API.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use outboxd_core::{
    KeyPause, KeyPauseCause, Lane, MessageId, OnDead, Order, Reason, Settlement, Transition,
};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_store::delivery::DeliveryStore as _;
use outboxd_store::{OutboxAdmin as _, Selection};
use serde_json::{Value, json};

use crate::router::{admin, fill_in, follow, get, post_json, submit};

/// A topic with a key that a dead letter blocks, and one message behind it.
async fn blocked() -> (Arc<MemoryStore>, MessageId) {
    let store = Arc::new(MemoryStore::default());
    for _ in 0..2 {
        let key = Some("a".into());
        store.put(MemoryMessage {
            topic: "orders".into(),
            key,
            payload: b"{}".to_vec(),
            ..MemoryMessage::default()
        });
    }
    let lanes = [Lane::new("orders", 2, Order::ByKey { on_dead: OnDead::Block })];
    let claim = store
        .claim_oldest(&lanes, Duration::from_secs(30), u32::MAX)
        .await
        .expect("in memory")
        .claims
        .remove(0);
    let transition =
        Transition::Dead { reason: Reason::Cancelled, error: "the account is closed".into() };
    let settlement = Settlement::of(&claim, transition);
    store.settle(&[settlement]).await.expect("in memory");
    (store, claim.message.id)
}

/// The field of a form that names a key of the topic, and the dead letter that blocked it.
fn chosen(key: &str, dead_letter: Option<MessageId>) -> String {
    let dead_letter = dead_letter.map(|id| id.to_string());
    let key = json!({ "topic": "orders", "key": key, "dead_letter": dead_letter });
    format!("chosen={key}&back=%2Fkeys")
}

#[tokio::test]
async fn a_form_unblocks_the_selected_keys() {
    let (store, head) = blocked().await;
    let admin = admin(store, vec![], vec![]);
    let fields = format!("{}&{}", chosen("other", None), chosen("a", Some(head)));

    let question = follow(&admin, &submit(&admin, "/confirm/skip", &fields).await).await;
    let answer = fill_in(&admin, &question, &[]).await;

    assert_eq!(question.texts("h1"), ["Skip 1 dead letter?"]);
    assert_eq!(answer.location, "/keys?done=skip&changed=1&more=false");
    let without_ticks = submit(&admin, "/confirm/skip", "back=/keys").await;
    assert_eq!(without_ticks.location, "/keys?done=nothing-ticked");
}

#[tokio::test]
async fn the_ui_shows_what_blocks_a_key_and_a_form_redrives_it() {
    let (store, head) = blocked().await;
    let admin = admin(store.clone(), store.stats().await.expect("in memory"), vec![]);

    assert!(get(&admin, "/").await.text.contains("/keys?topic=orders&amp;state=blocked"));
    let page = get(&admin, "/keys?state=blocked").await.text;
    for text in [
        "the account is closed",
        "cancelled",
        "queued behind the head: 1",
        &format!("/messages/{head}"),
    ] {
        assert!(page.contains(text), "{text} is not in {page}");
    }
    assert!(get(&admin, "/keys?state=waiting").await.text.contains("No keys match."));

    let redrive = submit(&admin, "/do/messages/redrive", &format!("id={head}&back=%2Fkeys")).await;
    assert_eq!(redrive.location, "/keys?done=redrive&changed=1&more=false");
    let skip = submit(&admin, "/do/keys/skip", &chosen("a", Some(head))).await;
    assert!(get(&admin, &skip.location).await.text.contains("Nothing was skipped"));
}

#[tokio::test]
async fn a_form_unblocks_one_key() {
    let (store, head) = blocked().await;
    let admin = admin(store.clone(), store.stats().await.expect("in memory"), vec![]);

    let answer = submit(&admin, "/do/keys/skip", &chosen("a", Some(head))).await;

    assert_eq!(answer.location, "/keys?done=skip&changed=1&more=false");
    assert!(
        get(&admin, &answer.location)
            .await
            .text
            .contains("The key is unblocked. Its dead letter stays dead.")
    );
    assert_eq!(store.stats().await.expect("in memory")[0].blocked_keys, 0);
}

#[tokio::test]
async fn a_form_ends_the_wait_of_a_key() {
    let (store, head) = blocked().await;
    let one = Selection::Ids(vec![head]);
    store.redrive(&one, 1, Duration::from_secs(600), Duration::ZERO).await.expect("in memory");
    let admin = admin(store.clone(), vec![], vec![]);
    assert!(get(&admin, "/keys?state=waiting").await.text.contains(", due in "));

    let answer = submit(&admin, "/do/keys/resume-key", &chosen("a", None)).await;

    assert!(get(&admin, &answer.location).await.text.contains("The key is resumed."));
    assert_eq!(store.due_topics().await.expect("in memory").topics.len(), 1);
}

#[tokio::test]
async fn the_ui_shows_why_a_limited_key_is_paused_and_a_form_resumes_it() {
    let store = Arc::new(MemoryStore::default());
    let put = || {
        let key = Some("a".into());
        store.put(MemoryMessage {
            topic: "orders".into(),
            key,
            payload: b"{}".to_vec(),
            ..MemoryMessage::default()
        })
    };
    put();
    let lanes = [Lane::new("orders", 1, Order::Limited { per_key: 2 })];
    let claim = store
        .claim_oldest(&lanes, Duration::from_secs(30), u32::MAX)
        .await
        .expect("in memory")
        .claims
        .remove(0);
    let rest = KeyPause {
        time: Duration::from_secs(600),
        cause: Some(KeyPauseCause::RetryAfter),
        failures: Some(5),
    };
    store
        .settle(&[Settlement { rest, ..Settlement::of(&claim, Transition::Delivered) }])
        .await
        .expect("in memory");
    put();
    let admin = admin(store.clone(), vec![], vec![]);

    let page = get(&admin, "/keys?state=paused").await.text;
    for text in ["retry-after", ", due in ", "queued behind the head: 1", "Deliver now"] {
        assert!(page.contains(text), "{text} is not in {page}");
    }
    assert!(!page.contains("head of the queue"), "a limited key has no head: {page}");

    let answer = submit(&admin, "/do/keys/resume-key", &chosen("a", None)).await;

    assert!(get(&admin, &answer.location).await.text.contains("The key is resumed."));
    assert!(get(&admin, "/keys?state=paused").await.text.contains("No keys match."));
}

#[tokio::test]
async fn the_api_lists_keys_and_skips_one() {
    let (store, head) = blocked().await;
    let admin = admin(store, vec![], vec![]);

    let keys: Value =
        serde_json::from_str(&get(&admin, "/api/keys?topic=orders&limit=5").await.text)
            .expect("JSON");
    assert_eq!(keys[0]["state"], "blocked");
    assert_eq!(
        (&keys[0]["key"], &keys[0]["head"], &keys[0]["depth"]),
        (&json!("a"), &json!(head.to_string()), &json!(1))
    );

    let skip = json!({ "topic": "orders", "key": "a" });
    assert_eq!(
        post_json(&admin, "/api/keys/actions/skip", skip.clone()).await.text,
        r#"{"changed":1,"more":false}"#
    );
    assert_eq!(
        post_json(&admin, "/api/keys/actions/skip", skip).await.text,
        r#"{"changed":0,"more":false}"#
    );
    assert_eq!(get(&admin, "/api/keys?state=odd").await.status, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn the_api_skips_a_second_dead_letter_within_a_minute_only_by_its_id() {
    let (store, first) = blocked().await;
    let admin = admin(store.clone(), vec![], vec![]);
    let skip = async |message: Option<MessageId>| {
        let mut request = json!({ "topic": "orders", "key": "a" });
        if let Some(id) = message {
            request["message"] = id.to_string().into();
        }
        post_json(&admin, "/api/keys/actions/skip", request).await
    };
    let kill_next = async || {
        store
            .put(MemoryMessage { key: Some("a".into()), ..crate::fan_out::message("orders", &[]) });
        let lanes = [Lane::new("orders", 1, Order::ByKey { on_dead: OnDead::Block })];
        let claims = store.claim_oldest(&lanes, Duration::from_secs(30), 3).await.unwrap().claims;
        let death = crate::fan_out::dead(Reason::Cancelled);
        store.settle(&[Settlement::of(&claims[0], death)]).await.unwrap();
        claims[0].message.id
    };
    assert_eq!(skip(None).await.json()["changed"], 1);
    let second = kill_next().await;

    let repeat = skip(None).await;

    assert!(repeat.status == 409 && repeat.text.contains(&second.to_string()), "{}", repeat.text);
    assert_eq!(skip(Some(first)).await.json()["changed"], 0);
    assert_eq!(skip(Some(second)).await.json()["changed"], 1);
    let third = kill_next().await;
    store.advance(Duration::from_secs(61));
    assert_eq!(skip(None).await.json()["changed"], 1);
    let log = admin.store.interventions(9).await.unwrap();
    let named = Vec::from_iter(log.iter().filter_map(|entry| entry.what.rsplit(' ').next()));
    assert_eq!(named, [third, second, first].map(|id| id.to_string()));
}
