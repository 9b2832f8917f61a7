//! Searching for messages: the search terms, the limit on how many messages are searched, and how
//! the results report that limit.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use outboxd_core::MessageId;
use outboxd_fakes::{MemoryMessage, MemoryStore};
use serde_json::json;

use crate::router::{admin, get, post_json};

fn put(store: &MemoryStore, payload: &str, id: Option<&str>) -> String {
    let id = id.map(|id| MessageId(id.parse().expect("an id")));
    store
        .put(MemoryMessage {
            id,
            topic: "orders".into(),
            payload: payload.into(),
            ..MemoryMessage::default()
        })
        .to_string()
}

#[tokio::test]
async fn a_search_says_where_it_stopped_and_still_shows_older_undelivered_matches() {
    let store = Arc::new(MemoryStore::default());
    let old = put(&store, r#"{"order": "No-1042"}"#, None);
    (0..20_000).for_each(|_| drop(put(&store, "{}", None)));
    let admin = admin(store, vec![], vec![]);

    let page = get(&admin, "/messages?text=no-1042").await;
    let found = get(&admin, "/api/search?text=no-1042").await.json();
    let older = get(&admin, &page.link("[rel=next]")).await;

    assert!(page.texts(".caveat")[0].starts_with("Only the newest 20,000 messages were searched."));
    assert_eq!(page.link(".rows .title"), format!("/messages/{old}"));
    assert_eq!((&found["searched"], &found["count"]), (&json!(20_000), &json!(0)));
    assert_eq!(found["older_undelivered"][0]["id"], old);
    assert_eq!(older.texts("h2, .caveat, [rel=next]"), ["1 older message"]);
    assert_eq!(get(&admin, "/messages").await.texts("h2, .caveat"), ["More than 10,000 messages"]);
    let discarded = post_json(
        &admin,
        "/api/messages/actions/discard",
        json!({ "where": { "text": "no-1042" } }),
    )
    .await;
    assert_eq!(discarded.json()["changed"], 1, "an action searches every window");
}

#[tokio::test]
async fn the_start_or_the_end_of_an_id_finds_its_message() {
    let store = Arc::new(MemoryStore::default());
    let id = put(&store, "{}", Some("019b76da-a800-7abc-8def-0123456789ab"));
    put(&store, "{}", Some("019b76db-a800-7abc-8def-0123456789ac"));
    let admin = admin(store, vec![], vec![]);

    for term in [
        "id=019B76DA",
        "id=456789ab",
        "id=8def0123456789ab",
        "text=456789ab",
        &format!("text=+{id}"),
    ] {
        let found = get(&admin, &format!("/api/search?{term}")).await.json();

        assert_eq!(
            (&found["count"], &found["messages"][0]["id"]),
            (&json!(1), &json!(id)),
            "{term}"
        );
    }
}

#[tokio::test]
async fn a_search_filters_by_time_and_explains_an_invalid_term() {
    let store = Arc::new(MemoryStore::default());
    put(&store, "{}", None);
    store.advance(Duration::from_secs(7200));
    let later = put(&store, "{}", None);
    let admin = admin(store, vec![], vec![]);

    let found = get(&admin, "/api/search?since=2026-01-01T01:00&state=dead,pending").await.json();

    assert_eq!((&found["count"], &found["messages"][0]["id"]), (&json!(1), &json!(later)));
    for (term, said) in [
        ("since=soon", "is not a time"),
        ("since=1h&until=2h", "since must be before until"),
        ("header=tenant", "NAME=VALUE"),
        ("id=abc", "8 digits"),
        ("key=%00", "NUL"),
        ("text=a&text=b", "twice"),
        ("kye=7", "is not one of"),
    ] {
        let refused = get(&admin, &format!("/api/search?{term}")).await;
        assert!(
            refused.status == StatusCode::BAD_REQUEST && refused.text.contains(said),
            "{term}: {}",
            refused.text
        );
    }
    for terms in [json!({ "kye": "7" }), json!({ "key": [] }), json!({ "state": "delivered" })] {
        let refused = post_json(
            &admin,
            "/api/messages/actions/discard",
            json!({ "all": true, "where": terms }),
        )
        .await;
        assert_eq!(refused.status, StatusCode::BAD_REQUEST, "{terms}");
    }
}

#[tokio::test]
async fn every_page_names_its_environment_its_database_and_the_version() {
    let admin = admin(Arc::new(MemoryStore::default()), vec![], vec![]);

    for path in [
        "/",
        "/failures",
        "/messages",
        "/keys",
        "/changes",
        "/try",
        "/confirm/redrive",
        "/messages/wrong",
    ] {
        let named = get(&admin, path).await.texts(".environment, footer");

        assert_eq!(named, ["staging", "memory · table outbox · outboxd 0"], "{path}");
    }
}
